//! Runs members with little memory and a much larger log: a starting server, a leader and a
//! returning learner must each read it in parts. The limit is a control group where possible, else
//! RLIMIT_DATA of each process.

mod rejoin;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, POLL, Plan};
use oxkeeper_compat_tests::servers::reload::Installation;
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter, oxkeeper_binary};

const MEGABYTE: u64 = 1 << 20;
/// Limit of a member's peak memory.
const MAX_BYTES: u64 = 64 * MEGABYTE;
/// A control group also counts pages of written files and the kernel's socket buffers.
const GROUP_BYTES: u64 = MAX_BYTES + 32 * MEGABYTE;

const WRITES: usize = 10_000;
const DATA_BYTES: usize = 20_000;

/// Returns a value of `/proc/<process>/status` in bytes.
fn memory(process: u32, line: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("a running server");
    let found = status.lines().find_map(|found| found.strip_prefix(line)).expect("it has memory");
    found.split_whitespace().next().and_then(|number| number.parse::<u64>().ok()).expect("a number")
        * 1024
}

/// Limits the memory of processes.
enum MemoryLimit {
    /// Control groups below this directory, one for each process.
    Groups { parent: PathBuf, limit: &'static str },
    /// RLIMIT_DATA, which counts the writable memory of one process, used or not.
    Data { bytes: u64 },
}

impl MemoryLimit {
    /// `idle_data_bytes` is the data size of an idle server. `probe` is unique to the test.
    fn new(probe: &str, idle_data_bytes: u64) -> MemoryLimit {
        let mounts = fs::read_to_string("/proc/mounts").expect("readable");
        let own = fs::read_to_string("/proc/self/cgroup").expect("readable");
        let of = |is_mine: &dyn Fn(&str) -> bool| {
            own.lines().find(|line| is_mine(line)).and_then(|line| line.rsplit(':').next())
        };
        for mount in mounts
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>())
            .filter(|mount| mount.len() > 3)
        {
            let (limit, path) = match mount[2] {
                "cgroup2" => ("memory.max", of(&|line| line.starts_with("0::"))),
                "cgroup" if mount[3].split(',').any(|option| option == "memory") => {
                    ("memory.limit_in_bytes", of(&|line| line.split(':').nth(1) == Some("memory")))
                }
                _ => continue,
            };
            let own_group = Path::new(mount[1]).join(path.unwrap_or("/").trim_start_matches('/'));
            // A sibling of our own group, since in version 2 a group with processes has no
            // children.
            let parent = if own_group == Path::new(mount[1]) {
                own_group.clone()
            } else {
                own_group.parent().expect("below the mount").to_owned()
            };
            let limit = MemoryLimit::Groups { parent, limit };
            let is_usable = limit.prepare(probe, GROUP_BYTES).is_ok_and(|command| {
                Command::new("sh").args(["-c", &command]).status().expect("sh runs").success()
            });
            limit.remove(probe);
            if is_usable {
                return limit;
            }
        }
        MemoryLimit::Data { bytes: idle_data_bytes + MAX_BYTES }
    }

    fn group(parent: &Path, name: &str) -> PathBuf {
        parent.join(format!("oxkeeper-memory-{}-{name}", std::process::id()))
    }

    /// Returns a command with which a shell limits itself. This process must stay unlimited, since
    /// the servers of other tests would inherit its limit.
    fn prepare(&self, name: &str, group_bytes: u64) -> std::io::Result<String> {
        match self {
            MemoryLimit::Groups { parent, limit, .. } => {
                let group = Self::group(parent, name);
                if !group.exists() {
                    fs::create_dir(&group)?;
                }
                fs::write(group.join(limit), group_bytes.to_string())?;
                Ok(format!("echo $$ > {:?}", group.join("cgroup.procs")))
            }
            MemoryLimit::Data { bytes } => Ok(format!("ulimit -S -d {}", bytes / 1024)),
        }
    }

    fn remove(&self, name: &str) {
        if let MemoryLimit::Groups { parent, .. } = self {
            let _ = fs::remove_dir(Self::group(parent, name));
        }
    }
}

/// Three members, each with its own limit.
struct LimitedEnsemble {
    ensemble: Ensemble,
    limit: MemoryLimit,
}

impl LimitedEnsemble {
    fn assert_small(&self, index: usize, what: &str) {
        let peak = memory(self.ensemble.members[index].server.process_id(), "VmHWM:");
        println!("{what}: {:.1} MB", peak as f64 / MEGABYTE as f64);
        assert!(peak <= MAX_BYTES, "{what} had {} MB", peak / MEGABYTE);
    }

    fn zxid(&self, index: usize) -> Option<String> {
        let text = four_letter(self.ensemble.address(index), b"srvr").ok()?;
        text.lines().find_map(|line| line.strip_prefix("Zxid: ")).map(str::to_owned)
    }

    fn wait_until_equal(&self, one: usize, other: usize) {
        let is_equal = || self.zxid(one).is_some_and(|zxid| Some(zxid) == self.zxid(other));
        assert!(POLL.holds(is_equal), "{:?} and {:?}", self.zxid(one), self.zxid(other));
    }
}

impl Drop for LimitedEnsemble {
    fn drop(&mut self) {
        for index in self.ensemble.all_members() {
            self.ensemble.members[index].server.kill();
            self.limit.remove(&index.to_string());
        }
    }
}

#[test]
fn startup_and_learner_sync_read_a_large_log_in_bounded_memory() {
    let mut ensemble = Ensemble::new("memory", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    // Measures the idle servers first.
    ensemble.start_all();
    let idle = ensemble
        .all_members()
        .into_iter()
        .map(|index| memory(ensemble.members[index].server.process_id(), "VmData:"));
    let limit = MemoryLimit::new("probe", idle.max().expect("there are three"));
    println!(
        "limited by {}",
        if matches!(limit, MemoryLimit::Data { .. }) { "RLIMIT_DATA" } else { "control groups" }
    );
    for index in ensemble.all_members() {
        assert_eq!(ensemble.terminate(index).code(), Some(0));
    }
    let mut members = LimitedEnsemble { ensemble, limit };
    // One member is no quorum; it serves with the second one.
    let LimitedEnsemble { ensemble, limit } = &mut members;
    for index in 0..3 {
        let command = limit.prepare(&index.to_string(), GROUP_BYTES).expect("a memory limit");
        let wrapper = format!("#!/bin/sh -e\n{command}\nexec {:?} \"$@\"\n", oxkeeper_binary());
        Installation::of(&mut ensemble.members[index].server).write(wrapper.as_bytes(), 0o755);
        ensemble.spawn(index);
    }
    for index in 0..3 {
        ensemble.wait_until_serving(index);
    }
    let leader = ensemble.wait_for_leader();
    let learner = (leader + 1) % 3;
    let other = (leader + 2) % 3;

    let mut client = Client::connect(members.ensemble.address(leader));
    client.call_ok(&request::create("/a", ""));
    members.wait_until_equal(learner, leader);
    assert_eq!(members.ensemble.terminate(learner).code(), Some(0));
    let batch = vec![request::set_data("/a", Some(&[b'x'; DATA_BYTES]), -1); 32];
    for _ in 0..WRITES.div_ceil(batch.len()) {
        client.call_all_ok(&batch);
    }
    drop(client);

    members.ensemble.start(learner);
    members.wait_until_equal(learner, leader);
    members.assert_small(learner, "the learner");
    members.assert_small(leader, "the leader");
    assert_eq!(members.ensemble.terminate(other).code(), Some(0));
    let logs =
        fs::read_dir(members.ensemble.members[other].server.data_directory().join("version-2"))
            .expect("it has files");
    let logs = logs.flatten().filter(|file| file.file_name().to_string_lossy().starts_with("log."));
    let log_bytes: u64 = logs.map(|file| file.metadata().expect("it is there").len()).sum();
    assert!(log_bytes > (WRITES * DATA_BYTES) as u64, "{log_bytes} bytes of log");
    members.ensemble.start(other);
    members.assert_small(other, "a start");
}
