//! Carries out the faults.

use super::*;
use oxkeeper_zab::Departure;

impl Cluster {
    pub(super) fn fault(&mut self) {
        if self.is_growing {
            // The first server has the history, and the others must hear of it before anything
            // fails.
            self.is_growing = self.oracle.leads == 0;
            return;
        }
        let is_waiting =
            self.hosts.iter().any(|host| host.is_quiet && host.paused_until_ms > self.now.mono_ms);
        for (kind, name, ..) in FaultKind::ALL {
            if !self.chance.one_in(self.faults.of(kind)) {
                continue;
            }
            // The details of a fault do not depend on earlier faults.
            let mut chance = Random::new(self.chance.bits());
            self.fault_count += 1;
            // Long enough for the others to find a leader.
            if self.scenario.without.contains(&self.fault_count) || is_waiting {
                continue;
            }
            let host = chance.below(self.hosts.len() as u64) as usize;
            if let Some(fault_log) = &self.fault_log {
                let line = format!("step {}: {name}, member {host}", self.report.steps);
                fault_log.lock().expect("no holder panics").push((self.fault_count, line));
            }
            trace!("{host}: fault: {name}");
            self.report.faults[kind as usize] += 1;
            self.inflict(kind, host, &mut chance);
            self.sample_recovery(&mut chance);
        }
    }

    pub(super) fn inflict(&mut self, kind: FaultKind, host: usize, chance: &mut Random) {
        let now_ms = self.now.mono_ms;
        match kind {
            FaultKind::PowerCut => self.end(host, Some(chance.bits())),
            FaultKind::PowerCutInside if chance.one_in(3) => {
                self.hosts[host].disk.stop_before(chance.below(60))
            }
            FaultKind::Blackout => {
                (0..self.hosts.len()).for_each(|host| self.end(host, Some(chance.bits())))
            }
            FaultKind::Kill => self.end(host, None),
            FaultKind::Pause => {
                self.hosts[host].paused_until_ms = now_ms + chance.below(10_000);
                self.hosts[host].paused_since_ms.get_or_insert(now_ms);
                if chance.one_in(4) {
                    self.hosts[host].stutters = 40;
                    // Long enough to be noticed.
                    let client = chance.below(CLIENTS as u64) as usize;
                    self.break_line(client);
                    self.clients[client].die(now_ms);
                }
            }
            FaultKind::Cut if self.hosts[host].is_port_blocked => {
                self.set_port_blocked(host, false)
            }
            FaultKind::Cut if chance.one_in(12) => self.set_port_blocked(host, true),
            FaultKind::Cut => self.change_cut(host, chance),
            FaultKind::Reset => {
                let ids: Vec<u64> = self.links.keys().copied().collect();
                if !ids.is_empty() {
                    self.reset(ids[chance.below(ids.len() as u64) as usize]);
                }
            }
            FaultKind::PowerCutInside => self.hosts[host].armed = Some(kind),
            FaultKind::Sync | FaultKind::Write if chance.one_in(2) => {
                self.hosts[host].armed = Some(kind)
            }
            FaultKind::Sync => self.hosts[host].disk.fail_sync(chance.below(6)),
            FaultKind::Write => self.hosts[host].disk.fail_write(chance.below(10)),
            FaultKind::Slow => self.hosts[host].slow_until_ms = now_ms + chance.below(3000),
            FaultKind::Space => {
                let host = &mut self.hosts[host];
                host.is_full = !host.is_full;
                let room = chance.below(24 << 10);
                host.disk.set_capacity(host.is_full.then(|| host.disk.used_bytes() + room));
            }
            FaultKind::Clock => {
                self.hosts[host].wall_offset_ms = chance.below(20_000_000) as i64 - 10_000_000
            }
            FaultKind::Rot => self.rot(host, chance),
            FaultKind::Java => self.hosts[host].is_javas_turn = true,
            FaultKind::PowerCutAt => {
                match Moment::ALL[chance.below(Moment::ALL.len() as u64) as usize] {
                    Moment::During(moment) => drop(self.hosts[host].awaited.insert(moment)),
                    // For whichever member comes to it, since truncations are rare.
                    Moment::AfterCut => {
                        self.hosts.iter_mut().for_each(|host| host.awaited_after_cut = true)
                    }
                    Moment::Rename(name) => self.hosts[host].disk.stop_before_rename(name),
                }
            }
            FaultKind::Isolation => self.isolation = true,
            FaultKind::Files => self.change_files(host, chance),
            FaultKind::HandOver => {
                let to = chance.one_in(2).then(|| sid_of(host));
                self.asked_to_lead_at_step = self.report.steps;
                self.give(host, vec![Input::HandOver { departure: Departure::Follow, to }]);
            }
            FaultKind::Errand => self.begin_errand(chance),
            FaultKind::Reconfig if chance.one_in(6) => self.replace(host),
            // The next client that can sends it.
            FaultKind::Reconfig => self.change = Some(Random::new(chance.bits())),
        }
    }

    /// The next leader without an uncommitted proposal is cut off. Its clients then send only
    /// syncs, since one behind a proposal that nobody acknowledges is never answered.
    pub(super) fn isolate(&mut self) {
        for at in 0..self.hosts.len() {
            let host = &self.hosts[at];
            if !host.is_quiet || host.paused_until_ms <= self.now.mono_ms {
                continue;
            }
            let is_behind = host
                .member
                .as_ref()
                .is_some_and(|member| member.tree().last_zxid().0 < self.oracle.highest_learned);
            if is_behind || self.report.steps >= host.quiet_until_step {
                self.hosts[at].paused_until_ms = 0;
            } else if self.oracle.is_last_leader(at) {
                // Long enough to be noticed.
                self.now.mono_ms += self.options.tick_ms / 20;
            }
        }
        if !self.isolation {
            return;
        }
        let leads = |host: &Host| {
            host.member.as_ref().is_some_and(|m| m.is_serving && m.peer().role() == Role::Leading)
        };
        let found = (0..self.hosts.len())
            .find(|host| leads(&self.hosts[*host]) && self.oracle.has_nothing_outstanding(*host));
        let Some(host) = found else { return };
        self.isolation = false;
        for other in 0..self.hosts.len() {
            self.set_cut(host, other, true);
            self.set_cut(other, host, true);
        }
        trace!("{host}: cut off");
        self.hosts[host].paused_until_ms = u64::MAX;
        self.hosts[host].quiet_until_step = self.report.steps + 800;
        self.hosts[host].is_quiet = true;
    }

    /// Lets a client ask for a reconfiguration, in one of the possible forms.
    pub(super) fn change_members(&mut self, index: usize, chance: &mut Random) {
        let config = self.oracle.config().clone();
        let (mut next, mut joining, mut leaving) = (config.clone(), Vec::new(), Vec::new());
        while next == config || next.voters().count() < 2 {
            (next, joining, leaving) = (config.clone(), Vec::new(), Vec::new());
            for _ in 0..if chance.one_in(4) { 2 } else { 1 } {
                let sid = 1 + chance.below(self.hosts.len() as u64) as usize;
                let role =
                    if chance.one_in(4) { MemberRole::Observer } else { MemberRole::Participant };
                if next.members.contains_key(&Sid(sid as i64)) && chance.one_in(2) {
                    next.members.remove(&Sid(sid as i64));
                    leaving.push(sid.to_string());
                } else {
                    let (sid, member) = member(sid, role);
                    joining.push(format!("server.{sid}={member}"));
                    next.members.insert(sid, member);
                }
            }
        }
        // With groups an incremental change is refused, which is tried now and then.
        let is_whole = chance.one_in(3) || (config.is_hierarchical() && !chance.one_in(8));
        if is_whole {
            (next.groups, next.weights) = Default::default();
            if chance.one_in(3) {
                next = in_groups(&next, chance);
            }
        }
        let from_version = match chance.below(8) {
            0 => config.version.cast_signed() - 1,
            1..4 => config.version.cast_signed(),
            _ => -1,
        };
        // A member whose history is gone has no vote, so an operator makes no ensemble that needs
        // it.
        let has_vote = |sid: Sid| {
            !self.hosts[sid.0 as usize - 1].is_lost && !self.hosts[sid.0 as usize - 1].is_rotten
        };
        if !decide(&next, has_vote) {
            return;
        }
        let (joining, leaving) = (joining.join(","), leaving.join(","));
        let now_ms = self.now.mono_ms;
        if is_whole {
            self.clients[index].reconfigure(now_ms, None, None, Some(&lines(&next)), from_version);
        } else {
            self.clients[index].reconfigure(
                now_ms,
                Some(joining.as_str()).filter(|text| !text.is_empty()),
                Some(leaving.as_str()).filter(|text| !text.is_empty()),
                None,
                from_version,
            );
        }
    }

    /// Makes a server that has left anew, with the configuration of today. All others must know
    /// that it has left, since otherwise its vote, and so what it has forgotten, still counts.
    pub(super) fn replace(&mut self, host: usize) {
        let config = self.oracle.config();
        if config.members.contains_key(&sid_of(host)) {
            return;
        }
        let config = with_observer(config, host + 1);
        if !self.is_settled(Some(host)) {
            return;
        }
        self.end(host, None);
        let disk = layout::empty_disk(has_separate_logs(self.scenario.seed));
        ConfigFiles::write_first(&disk, &config, has_read_only_files(self.scenario.seed));
        let restart_at_ms = self.hosts[host].restart_at_ms;
        self.hosts[host] = Host {
            disk,
            restart_at_ms,
            wall_offset_ms: self.hosts[host].wall_offset_ms,
            ..Host::new()
        };
        self.oracle.replaced(host);
        self.report.replaced += 1;
    }

    pub(super) fn change_cut(&mut self, from: usize, chance: &mut Random) {
        let to = chance.below(self.hosts.len() as u64) as usize;
        let cut = !self.cuts.get(&(from, to)).copied().unwrap_or(false);
        self.set_cut(from, to, cut);
        if chance.one_in(2) {
            self.set_cut(to, from, cut);
        }
        if chance.one_in(4) {
            let all: Vec<(usize, usize)> = self.cuts.keys().copied().collect();
            all.into_iter().for_each(|(from, to)| self.set_cut(from, to, false));
        }
    }

    /// Damages a byte of a file, on one member at a time. What it holds alone may be lost with it,
    /// so only what all others hold counts until it has caught up with a leader.
    pub(super) fn rot(&mut self, host: usize, chance: &mut Random) {
        let has_gap = |other: &Host| {
            other.member.as_ref().is_some_and(|member| member.peer().standing() == Standing::Gap)
        };
        let is_odd = |other: &Host| other.is_rotten || has_gap(other);
        if self
            .hosts
            .iter()
            .enumerate()
            .any(|(at, other)| other.is_lost || other.is_bare || (at != host && is_odd(other)))
        {
            return;
        }
        if self.options.reconfig_enabled && !(self.is_settled(None) && self.can_spare(host)) {
            return;
        }
        self.end(host, None);
        let disk = &self.hosts[host].disk;
        let listed = layout::of_history(disk).into_iter().flat_map(|directory| {
            let files = disk.list(&directory).unwrap_or_default();
            files
                .into_iter()
                .filter(|file| file.size > 0)
                .map(move |file| (directory.join(&file.name), file.name))
        });
        let files: Vec<_> = listed.collect();
        if files.is_empty() {
            return;
        }
        let (path, name) = &files[chance.below(files.len() as u64) as usize];
        // Two epoch files with the same damage look like Java's work, and two damaged bytes in a
        // short log like an unfinished write.
        let is_fatal_twice = name.to_lowercase().contains("epoch") || name.starts_with("log.");
        if self.hosts[host].is_rotten && is_fatal_twice {
            return;
        }
        // Most of a log is padding, so offsets are drawn from its data.
        let used = disk
            .open(path, OpenMode::Read)
            .and_then(|file| read_without_trailing_hole(&*file))
            .map_or(0, |(bytes, _)| bytes.len());
        let bit = 1 << chance.below(8);
        let offset = chance.below(used.max(1) as u64);
        trace!("{host}: byte {offset} of {name} rots");
        disk.rot(path, offset, |byte| byte ^ bit);
        self.hosts[host].is_rotten = true;
    }
}
