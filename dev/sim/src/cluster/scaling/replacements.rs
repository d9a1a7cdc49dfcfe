//! Replaces the volumes of some servers with empty or restored ones, just after a crash of all. The
//! last server keeps its data, so no acknowledged write may be lost.

use super::*;
use crate::server_parts;
use oxkeeper_store::mark_as_new_member;

/// How long servers that must wait are watched.
const WATCH_MS: u64 = 20_000;

impl Scaling {
    /// Runs the replacements of one seed.
    ///
    /// # Panics
    /// At the first violation.
    pub fn replace_volumes(seed: u64) {
        let mut it = Self::new(seed);
        it.roll_out();
        it.size = if it.random.one_in(4) { 5 } else { 3 };
        it.roll_out();
        let minority = it.size / 2;
        let last = it.size - 1;
        let backup = it.cluster.hosts[last].disk.fork();

        it.crash_after_writes();
        let first = it.random.below(last as u64) as usize;
        let bump = [0, 1, 1000][it.random.below(3) as usize];
        it.restore(first, &backup, bump);
        it.crash_after_writes();
        it.wipe(first);
        it.roll_out();

        it.crash_after_writes();
        if it.random.one_in(2) {
            for host in 0..=minority {
                it.wipe(host);
            }
            it.expect_no_service(0..=minority);
        } else {
            for host in 0..=minority {
                it.restore(host, &backup, 1000);
            }
            it.expect_no_service(last..=last);
            it.expect_no_service(0..=minority);
            for host in 0..=minority {
                it.wipe(host);
            }
        }
        it.roll_out();
    }

    fn crash_after_writes(&mut self) {
        let wanted = self.cluster.oracle.acknowledged + 10;
        self.run_until("no writes", |it| {
            for host in 0..it.size {
                it.create(host);
            }
            it.cluster.oracle.acknowledged >= wanted
                && it.cluster.oracle.has_all_commits(it.size - 1)
        });
        for host in 0..self.size {
            self.kill(host);
        }
    }

    fn kill(&mut self, host: usize) {
        self.cluster.stop_server(host, None);
        self.cluster.fault_count += 1;
        self.pods[host] = None;
    }

    fn wipe(&mut self, host: usize) {
        self.kill(host);
        self.cluster.hosts[host].disk = layout::empty_disk(false);
        self.cluster.oracle.note_wiped(host);
    }

    /// Leaves what `oxkeeper restore` does, in the old directory or in a new one.
    fn restore(&mut self, host: usize, backup: &SimDisk, bump: u32) {
        let open = |disk: SimDisk| {
            start::read_history(&(Arc::new(disk) as DiskRef), StartRole::Standalone)
                .expect("intact")
        };
        let (_, mut tree, _) = open(backup.fork());
        if bump > 0 {
            tree.set_last_zxid(Zxid::new(tree.last_zxid().epoch() + bump, 0));
        }
        let staging = layout::empty_disk(false);
        server_parts::write_snapshot(&mut open(staging.clone()).0, &mut tree).expect("no faults");
        let snapshot = format!("snapshot.{:x}", tree.last_zxid());

        if self.random.one_in(2) {
            self.wipe(host);
        }
        let disk = &self.cluster.hosts[host].disk;
        file_faults::remove_files(disk, file_faults::is_log_or_snapshot);
        let shared: DiskRef = Arc::new(disk.clone());
        mark_as_new_member(&shared, &layout::directories(disk).snapshots()).expect("no faults");
        file_faults::put_files(disk, &file_faults::read_files(&staging), |name| name == snapshot);
        self.cluster.oracle.note_files_replaced(host);
    }

    fn expect_no_service(&mut self, started: std::ops::RangeInclusive<usize>) {
        for host in started {
            self.create(host);
        }

        let end_ms = self.cluster.now.mono_ms + WATCH_MS;
        while self.cluster.now.mono_ms < end_ms {
            self.step();
            let mut members = self.cluster.hosts.iter().filter_map(|host| host.member.as_ref());
            assert!(
                !members.any(|it| it.is_serving),
                "must wait: {}",
                self.cluster.describe_members()
            );
        }
    }
}
