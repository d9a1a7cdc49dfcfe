//! Starts and ends the processes of members.

use super::histories::{files, put, remove};
use super::*;

impl Cluster {
    /// Ends a member's process, with a power cut if there is a seed for it.
    pub(super) fn end(&mut self, host: usize, power_cut: Option<u64>) {
        self.hosts[host].reload = None;
        self.forget_sockets(host);
        self.end_process(host, power_cut);
        for index in 0..CLIENTS {
            if self.at[index] == host {
                self.clients[index].hung_up(self.now.mono_ms);
            }
        }
    }

    /// Does the same as [`Self::end`], but leaves the connections of clients open.
    pub(super) fn end_process(&mut self, host: usize, power_cut: Option<u64>) {
        trace!("{host}: ends, power cut {}", power_cut.is_some());
        let member = self.hosts[host].member.take();
        if let Some(member) = &member {
            self.report.count_clients(member);
            self.hosts[host].is_bare &= !member.repairs.is_reported;
        }
        if power_cut.is_some() {
            let moment = member.as_ref().map_or("down", |member| member.moment).to_owned();
            *self.report.power_gone.entry(moment).or_default() += 1;
            if let Some(operation) = self.hosts[host].disk.stopped_before() {
                *self.report.power_gone.entry(without_zxid(&operation)).or_default() += 1;
            }
        }
        (self.hosts[host].armed, self.hosts[host].paused_since_ms) = (None, None);
        self.hosts[host].listens.clear();
        self.hosts[host].hanging_dials.clear();
        self.hosts[host].disk.crash();
        if let Some(seed) = power_cut {
            self.hosts[host].disk.power_cut(seed);
        }
        if let Some(ours) = self.hosts[host].javas_life.take() {
            hide_ours(&self.hosts[host].disk);
            put(&self.hosts[host].disk, &ours, |_| true);
        }
        self.hosts[host].restart_at_ms = self.now.mono_ms + self.random.below(3000);
        self.oracle.retired(host);
        self.election.retain(|(from, to), _| *from != host && *to != host);
        self.beats.retain(|(to, from), _| *from != host && *to != host);
        self.held_back.retain(|(from, to), _| *from != host && *to != host);
        let ids: Vec<u64> = self
            .links
            .iter()
            .filter(|(_, l)| l.leader.0 == host || l.learner.0 == host)
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            let Some(link) = self.links.get_mut(&id) else { continue };
            let side = usize::from(link.learner.0 == host);
            link.open[side] = false;
            // The other side notices at once, or only by the silence if the way is cut.
            let (other, number) = if side == 0 { link.learner } else { link.leader };
            let was_open = link.open[1 - side];
            if !self.is_cut(host, other) {
                self.links.remove(&id);
                if was_open {
                    self.give(other, vec![Input::LinkDown { link: number }]);
                }
            }
        }
        for other in 0..self.hosts.len() {
            if other != host && !self.is_cut(host, other) {
                self.connect(other, host, false);
            }
        }
    }

    pub(super) fn start(&mut self, host: usize) {
        let seed = self.scenario.seed;
        for _ in 0..MAX_FAILED_STARTS {
            if std::mem::take(&mut self.hosts[host].is_bare) {
                (self.hosts[host].is_lost, self.hosts[host].is_odd) = (true, true);
                self.oracle.exchanged(host);
                self.report.exchanged += 1;
            }
            if std::mem::take(&mut self.hosts[host].is_javas_turn) {
                self.run_java(host);
                // Java would not notice what is missing.
                let is_sound = !(self.hosts[host].is_lost || self.hosts[host].is_rotten);
                let has_stranger = self.hosts.iter().any(|host| host.is_stranger);
                if is_sound
                    && self.faults.of(FaultKind::Files) > 0
                    && self.random.one_in(2)
                    && !has_stranger
                {
                    self.hosts[host].javas_life = Some(hide_ours(&self.hosts[host].disk));
                    (self.had_java, self.told.is_off) = (true, true);
                }
            }
            if self.hosts[host].javas_life.is_some() && self.hosts[host].reload.is_some() {
                // Java takes over no connections.
                self.end(host, None);
                continue;
            }
            let handed = self.handed_state(host);
            let Host { disk, is_lost, is_odd, .. } = &self.hosts[host];
            // An operator who empties a damaged directory also turns `db.autocreate` off.
            let (disk, was_more): (DiskRef, bool) = (mutants::disk(disk), *is_lost && !*is_odd);
            let (now, draw) = (self.local_now(host), self.random.bits());
            let silence_ms =
                if self.hosts[host].javas_life.is_some() { 0 } else { self.options.silence_ms };
            let clickhouse_enabled = self.hosts[host].javas_life.is_none()
                && crate::client::clickhouse::is_in_life(seed, draw);
            let strain = (self.scenario.strain && !self.is_healing)
                .then_some(self.scenario.seed ^ now.mono_ms << 8 ^ host as u64);
            let started = Member::start(
                &disk,
                sid_of(host),
                &MemberOptions { silence_ms, clickhouse_enabled, strain, ..self.options.clone() },
                now,
                draw,
                was_more,
                handed.as_ref(),
            );
            if self.hosts[host].disk.stopped_before().is_some() {
                let power_cut = Some(self.random.bits());
                self.end(host, power_cut);
                continue;
            }
            match started {
                Ok((member, begun)) => {
                    self.oracle.begun(host, &begun);
                    self.hosts[host].member = Some(member);
                    if let Some(state) = &handed {
                        self.finish_reload(host, state, &begun.adopted);
                    }
                    self.hosts[host].oracle_answer = None;
                    self.report.starts += 1;
                    self.process_outputs(host);
                    self.read_oracle(host);
                    self.open_election_links(host);
                    return;
                }
                Err(Death::Corrupt(reason))
                    if is_undecidable(&self.hosts[host].disk, &reason)
                        && !self.can_be_emptied() =>
                {
                    self.is_undecided = true;
                    return;
                }
                Err(Death::Corrupt(reason)) => {
                    let may_be = self.hosts[host].is_rotten
                        || self.hosts[host].is_odd
                        || is_undecidable(&self.hosts[host].disk, &reason);
                    assert!(
                        may_be,
                        "seed {seed}: nothing rots here, and yet member {host}: {reason}"
                    );
                    assert!(
                        !self.hosts[host].is_lost || self.hosts[host].is_odd,
                        "seed {seed}: member {host} was emptied, and yet: {reason}"
                    );
                    self.empty(host);
                }
                Err(death) => {
                    assert!(self.disks_fail, "seed {seed}: member {host}: {death:?}");
                    // A disk that stays full would prevent every start.
                    if std::mem::take(&mut self.hosts[host].is_full) {
                        self.hosts[host].disk.set_capacity(None);
                    }
                    let power_cut = self.random.one_in(2).then(|| self.random.bits());
                    self.end(host, power_cut);
                }
            }
        }
        panic!("seed {seed}: member {host} does not start");
    }

    /// Returns whether the ensemble has a quorum without a member whose history is gone. During a
    /// reconfiguration two members may be all there are.
    pub(super) fn can_be_emptied(&self) -> bool {
        !self.options.reconfig_enabled && any_can_be_spared(self.oracle.config())
    }

    /// Lets an operator empty the directory, as the message says. A leader fills it again.
    pub(super) fn empty(&mut self, host: usize) {
        self.report.refused += 1;
        // The directory with zoo.cfg stays.
        let disk = layout::empty_disk(has_separate_logs(self.scenario.seed));
        ConfigFiles::copy(&self.hosts[host].disk, &disk);
        self.hosts[host].disk = disk;
        (self.hosts[host].is_odd, self.hosts[host].is_stranger, self.hosts[host].javas_life) =
            (false, false, None);
        (self.hosts[host].is_rotten, self.hosts[host].is_lost, self.hosts[host].is_full) =
            (false, true, false);
        self.oracle.emptied(host);
    }

    /// Lets Java run for a moment. At each start it takes a snapshot of the whole log, committed or
    /// not.
    pub(super) fn run_java(&mut self, host: usize) {
        let disk: DiskRef = Arc::new(self.hosts[host].disk.clone());
        // Java would use the operator's file itself.
        let is_initialized = disk.exists(&layout::initialize(&*disk)).unwrap_or(false);
        if self.hosts[host].is_rotten || self.hosts[host].is_lost || is_initialized {
            return;
        }
        let Ok((mut store, mut tree, begun)) = machine::open(&disk, &OpenOptions::default()) else {
            return;
        };
        let seed = self.scenario.seed;
        assert!(
            store.epochs().suit_java(begun.last),
            "seed {seed}: Java does not start on what member {host} has left at {}",
            begun.last
        );
        self.oracle.begun(host, &begun);
        // The snapshot may exist although writing it has failed.
        self.oracle.java_was_here(host, begun.last);
        let _ = machine::first_snapshot(&mut store, &mut tree);
        self.hosts[host].disk.crash();
    }
}

/// Removes the files that only Oxkeeper has, as if Java had always been there, and returns them.
fn hide_ours(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let is_oxkeeper = |name: &str| name == "oxkeeper.epochs";
    let ours = files(disk).into_iter().filter(|(name, _)| is_oxkeeper(name)).collect();
    remove(disk, is_oxkeeper);
    ours
}
