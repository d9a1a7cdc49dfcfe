//! Draws faults and injects them into the ensemble.

use super::*;
use oxkeeper_store::names;
use oxkeeper_zab::AfterTransfer;

impl Cluster {
    pub(super) fn draw_faults(&mut self) {
        let is_waiting = self
            .hosts
            .iter()
            .any(|host| host.is_isolated_leader && host.paused_until_ms > self.now.mono_ms);
        for (kind, name, ..) in FaultKind::ALL {
            if !self.fault_random.one_in(self.faults.mean_interval(kind)) {
                continue;
            }

            // The details of a fault do not depend on earlier faults.
            let mut random = Random::new(self.fault_random.bits());
            self.fault_count += 1;
            // Long enough for the others to find a leader.
            if self.scenario.skipped_faults.contains(&self.fault_count) || is_waiting {
                continue;
            }

            let host = random.below(self.hosts.len() as u64) as usize;
            if let Some(fault_log) = &self.fault_log {
                let line = format!("step {}: {name}, member {host}", self.report[Counter::Steps]);
                fault_log.lock().expect("no holder panics").push((self.fault_count, line));
            }
            trace!("{host}: fault: {name}");
            self.report.faults[kind as usize] += 1;

            self.inject_fault(kind, host, &mut random);
            self.sample_recovery(&mut random);
        }
    }

    pub(super) fn inject_fault(&mut self, kind: FaultKind, host: usize, random: &mut Random) {
        let now_ms = self.now.mono_ms;
        match kind {
            FaultKind::PowerCut => self.stop_server(host, Some(random.bits())),
            FaultKind::PowerCutDuringIo if random.one_in(3) => {
                self.hosts[host].disk.cut_power_before(random.below(60))
            }
            FaultKind::PowerCutAll => {
                for host in 0..self.hosts.len() {
                    self.stop_server(host, Some(random.bits()));
                }
            }
            FaultKind::Kill => self.stop_server(host, None),
            FaultKind::Pause => {
                self.hosts[host].paused_until_ms = now_ms + random.below(10_000);
                self.hosts[host].paused_since_ms.get_or_insert(now_ms);
                if random.one_in(4) {
                    self.hosts[host].pauses_left = 40;
                    // Long enough to be noticed.
                    let client = random.below(CLIENTS as u64) as usize;
                    self.disconnect_client(client);
                    self.clients[client].restart(now_ms);
                }
            }
            FaultKind::Partition if self.hosts[host].is_port_blocked => {
                self.set_port_blocked(host, false)
            }
            FaultKind::Partition if random.one_in(12) => self.set_port_blocked(host, true),
            FaultKind::Partition => self.toggle_partition(host, random),
            FaultKind::ConnectionReset => {
                let ids: Vec<u64> = self.links.keys().copied().collect();
                if !ids.is_empty() {
                    self.reset_link(ids[random.below(ids.len() as u64) as usize]);
                }
            }
            FaultKind::PowerCutDuringIo => self.hosts[host].pending_disk_fault = Some(kind),
            FaultKind::FsyncError | FaultKind::WriteError if random.one_in(2) => {
                self.hosts[host].pending_disk_fault = Some(kind)
            }
            FaultKind::FsyncError => self.hosts[host].disk.fail_sync(random.below(6)),
            FaultKind::WriteError => self.hosts[host].disk.fail_write(random.below(10)),
            FaultKind::SlowDisk => self.hosts[host].slow_until_ms = now_ms + random.below(3000),
            FaultKind::DiskFull => {
                let host = &mut self.hosts[host];
                host.is_full = !host.is_full;
                let room = random.below(24 << 10);
                host.disk.set_capacity(host.is_full.then(|| host.disk.used_bytes() + room));
            }
            FaultKind::ClockStep => {
                self.hosts[host].wall_offset_ms = random.below(20_000_000) as i64 - 10_000_000
            }
            FaultKind::Corruption => self.corrupt_byte(host, random),
            FaultKind::JavaRun => self.hosts[host].runs_java_next = true,
            FaultKind::PowerCutAtPoint => {
                match CrashPoint::ALL[random.below(CrashPoint::ALL.len() as u64) as usize] {
                    CrashPoint::During(phase) => {
                        self.hosts[host].power_cut_phases.insert(phase);
                    }
                    // For whichever member comes to it, since truncations are rare.
                    CrashPoint::AfterTruncation => {
                        for host in &mut self.hosts {
                            host.cuts_power_after_truncation = true;
                        }
                    }
                    CrashPoint::Rename(name) => self.hosts[host].disk.cut_power_before_rename(name),
                }
            }
            FaultKind::Isolation => self.isolates_next_leader = true,
            FaultKind::FileReplacement => self.inject_file_fault(host, random),
            FaultKind::LeadershipTransfer => {
                let to = random.one_in(2).then(|| sid_of(host));
                self.last_transfer_step = self.report[Counter::Steps];
                self.deliver_inputs(
                    host,
                    vec![Input::TransferLeadership { departure: AfterTransfer::Follow, to }],
                );
            }
            FaultKind::StuckRequests => self.begin_stuck_requests(random),
            FaultKind::Reconfig if random.one_in(6) => self.recreate_removed_server(host),
            // The request is sent by the next client that can submit one.
            FaultKind::Reconfig => self.pending_reconfig = Some(Random::new(random.bits())),
        }
    }

    /// The next leader without an uncommitted proposal is partitioned. Its clients then send only
    /// syncs, since one behind a proposal that nobody acknowledges is never answered.
    pub(super) fn isolate_leader(&mut self) {
        for at in 0..self.hosts.len() {
            let host = &self.hosts[at];
            if !host.is_isolated_leader || host.paused_until_ms <= self.now.mono_ms {
                continue;
            }
            let is_behind = host
                .member
                .as_ref()
                .is_some_and(|member| member.tree().last_zxid().0 < self.oracle.max_seen_zxid);
            if is_behind || self.report[Counter::Steps] >= host.isolated_until_step {
                self.hosts[at].paused_until_ms = 0;
            } else if self.oracle.is_last_leader(at) {
                // Long enough to be noticed.
                self.now.mono_ms += self.options.tick_ms / 20;
            }
        }

        if !self.isolates_next_leader {
            return;
        }

        let leads = |host: &Host| {
            host.member.as_ref().is_some_and(|m| m.is_serving && m.peer().role() == Role::Leading)
        };
        let found = (0..self.hosts.len())
            .find(|host| leads(&self.hosts[*host]) && self.oracle.has_nothing_outstanding(*host));
        let Some(host) = found else { return };

        self.isolates_next_leader = false;
        for other in 0..self.hosts.len() {
            self.set_partitioned(host, other, true);
            self.set_partitioned(other, host, true);
        }

        trace!("{host}: cut off");
        self.hosts[host].paused_until_ms = u64::MAX;
        self.hosts[host].isolated_until_step = self.report[Counter::Steps] + 800;
        self.hosts[host].is_isolated_leader = true;
    }

    /// Lets a client ask for a reconfiguration, in one of the possible forms.
    pub(super) fn submit_reconfig(&mut self, index: usize, random: &mut Random) {
        let config = self.oracle.config().clone();
        let mut next = config.clone();
        let mut joining = Vec::new();
        let mut leaving = Vec::new();
        while next == config || next.voters().count() < 2 {
            next = config.clone();
            joining = Vec::new();
            leaving = Vec::new();
            for _ in 0..if random.one_in(4) { 2 } else { 1 } {
                let sid = 1 + random.below(self.hosts.len() as u64) as usize;
                let role =
                    if random.one_in(4) { MemberRole::Observer } else { MemberRole::Participant };
                if next.members.contains_key(&Sid(sid as i64)) && random.one_in(2) {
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
        let is_bulk = random.one_in(3) || (config.is_hierarchical() && !random.one_in(8));
        if is_bulk {
            next.groups.clear();
            next.weights.clear();
            if random.one_in(3) {
                next = with_random_groups(&next, random);
            }
        }

        let from_version = match random.below(8) {
            0 => config.version.cast_signed() - 1,
            1..4 => config.version.cast_signed(),
            _ => -1,
        };

        // A member whose history is gone has no vote, so an operator makes no ensemble that needs
        // it.
        let has_vote = |sid: Sid| {
            !self.hosts[sid.0 as usize - 1].has_lost_data
                && !self.hosts[sid.0 as usize - 1].is_corrupt
        };
        if !is_quorum_of(&next, has_vote) {
            return;
        }

        let joining = joining.join(",");
        let leaving = leaving.join(",");
        let now_ms = self.now.mono_ms;
        if is_bulk {
            self.clients[index].reconfigure(
                now_ms,
                None,
                None,
                Some(&reconfig_members(&next)),
                from_version,
            );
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

    /// Recreates a removed server with the current configuration. All others must know
    /// that it has left, since otherwise its vote, and so what it has forgotten, still counts.
    pub(super) fn recreate_removed_server(&mut self, host: usize) {
        let config = self.oracle.config();
        if config.members.contains_key(&sid_of(host)) {
            return;
        }
        let config = with_observer(config, host + 1);
        if !self.is_config_settled(Some(host)) {
            return;
        }

        self.stop_server(host, None);
        let disk = layout::empty_disk(has_separate_logs(self.scenario.seed));
        ConfigFiles::write_initial(&disk, &config, has_read_only_files(self.scenario.seed));
        let restart_at_ms = self.hosts[host].restart_at_ms;
        self.hosts[host] = Host {
            disk,
            restart_at_ms,
            wall_offset_ms: self.hosts[host].wall_offset_ms,
            ..Host::new()
        };

        self.oracle.note_recreated(host);
        self.report[Counter::RecreatedServers] += 1;
    }

    pub(super) fn toggle_partition(&mut self, from: usize, random: &mut Random) {
        let to = random.below(self.hosts.len() as u64) as usize;
        let cut = !self.partitions.get(&(from, to)).copied().unwrap_or(false);
        self.set_partitioned(from, to, cut);
        if random.one_in(2) {
            self.set_partitioned(to, from, cut);
        }

        if random.one_in(4) {
            let all: Vec<(usize, usize)> = self.partitions.keys().copied().collect();
            for (from, to) in all {
                self.set_partitioned(from, to, false);
            }
        }
    }

    /// Corrupts a byte of a file, on one member at a time. What it holds alone may be lost with it,
    /// so only what all others hold counts until it has caught up with a leader.
    pub(super) fn corrupt_byte(&mut self, host: usize, random: &mut Random) {
        let has_gap = |other: &Host| {
            other.member.as_ref().is_some_and(|member| member.peer().standing() == Standing::Gap)
        };
        let has_bad_files = |other: &Host| other.is_corrupt || has_gap(other);
        if self.hosts.iter().enumerate().any(|(at, other)| {
            other.has_lost_data || other.has_deleted_files || (at != host && has_bad_files(other))
        }) {
            return;
        }
        if self.options.reconfig_enabled
            && !(self.is_config_settled(None) && self.has_quorum_without(host))
        {
            return;
        }
        // Until the first leader, one server may have the only copy of an earlier history.
        if self.oracle.restore_point.is_some() && self.oracle.leaders_established == 0 {
            return;
        }

        self.stop_server(host, None);
        let disk = &self.hosts[host].disk;
        let listed = layout::data_directories(disk).into_iter().flat_map(|directory| {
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

        let (path, name) = &files[random.below(files.len() as u64) as usize];
        // Two epoch files with the same corruption look like Java's work, and two corrupt bytes in
        // a short log like an unfinished write.
        let is_fatal_twice = name.to_lowercase().contains("epoch") || name.starts_with("log.");
        if self.hosts[host].is_corrupt && is_fatal_twice {
            return;
        }

        // Most of a log is padding, so offsets are drawn from its data.
        let used =
            disk.open(path, OpenMode::Read).and_then(|file| end_of_data(&*file)).unwrap_or(0);
        let bit = 1 << random.below(8);
        let offset = random.below(used.max(1));

        // The record lists a promise as the next current epoch, so this change looks like the end
        // of a synchronisation (`docs/internals/lost-data.md`).
        if name == "currentEpoch" {
            let mut corrupted = disk.read(path).unwrap_or_default();
            if let Some(byte) = corrupted.get_mut(offset as usize) {
                *byte ^= bit;
            }
            if corrupted == file_faults::promised_epoch(disk).to_string().as_bytes() {
                return;
            }
        }

        trace!("{host}: byte {offset} of {name} rots");
        disk.corrupt_byte(path, offset, |byte| byte ^ bit);

        // A lowered number loses the promises that no other file has
        // (`docs/internals/lost-data.md`).
        if name == "acceptedEpoch"
            && let Some(epoch) = file_faults::highest_epoch_in_files(disk)
            && self.oracle.forget_promises_above(host, epoch)
        {
            self.report.note_excuse(Counter::LostPromise);
        }

        self.hosts[host].is_corrupt = true;
        self.hosts[host].corrupt_files.push(name.clone());

        // The next start finishes an interrupted snapshot installation before it reads the files.
        if files.iter().any(|(_, name)| name == names::ADOPTION_PLAN) {
            self.hosts[host].corrupt_files.push(exits::installed_name(name));
        }
    }
}
