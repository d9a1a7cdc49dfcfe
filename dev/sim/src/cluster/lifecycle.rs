//! Starts, kills and wipes the members of the ensemble.

use super::file_faults::{put_files, read_files, remove_files};
use super::*;

impl Cluster {
    /// Kills a member's process, with a power cut if there is a seed for it.
    pub(super) fn stop_server(&mut self, host: usize, power_cut: Option<u64>) {
        self.hosts[host].reload = None;
        self.drop_sockets(host);
        self.end_process(host, power_cut);
        for index in 0..CLIENTS {
            if self.client_hosts[index] == host {
                self.clients[index].connection_lost(self.now.mono_ms);
            }
        }
    }

    /// Does the same as [`Self::stop_server`], but leaves the connections of clients open.
    pub(super) fn end_process(&mut self, host: usize, power_cut: Option<u64>) {
        trace!("{host}: ends, power cut {}", power_cut.is_some());
        self.check_possible_loss(host);
        let member = self.hosts[host].member.take();
        if let Some(member) = &member {
            self.report.add_member_counts(member);
            self.hosts[host].has_deleted_files &= !member.repairs.is_reported;
        }

        if power_cut.is_some() {
            let phase = member.as_ref().map_or("down", |member| member.phase).to_owned();
            *self.report.power_cuts_by_phase.entry(phase).or_default() += 1;
            if let Some(operation) = self.hosts[host].disk.interrupted_operation() {
                *self.report.power_cuts_by_phase.entry(without_zxid(&operation)).or_default() += 1;
            }
        }

        self.passwords.forget_thefts(host);
        self.hosts[host].pending_disk_fault = None;
        self.hosts[host].paused_since_ms = None;
        self.hosts[host].listening_ports.clear();
        self.hosts[host].pending_connects.clear();
        self.hosts[host].unjoined.clear();
        self.hosts[host].disk.crash();
        if let Some(seed) = power_cut {
            self.hosts[host].disk.power_cut(seed);
        }

        if let Some(oxkeeper_files) = self.hosts[host].java_mode.take() {
            take_oxkeeper_files(&self.hosts[host].disk);
            put_files(&self.hosts[host].disk, &oxkeeper_files, |_| true);
        }

        self.hosts[host].restart_at_ms = self.now.mono_ms + self.random.below(3000);
        self.oracle.note_not_serving(host);
        self.drop_member_connections(host);
    }

    /// Drops the messages and links of a process that has exited, and tells the other members.
    fn drop_member_connections(&mut self, host: usize) {
        self.election.retain(|(from, to), _| *from != host && *to != host);
        self.heartbeats.retain(|(to, from), _| *from != host && *to != host);
        self.held_back.retain(|(from, to), _| *from != host && *to != host);
        self.last_sent.retain(|(from, _), _| *from != host);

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
            if !self.is_partitioned(host, other) {
                self.links.remove(&id);
                if was_open {
                    self.deliver_inputs(other, vec![Input::LinkDown { link: number }]);
                }
            }
        }

        for other in 0..self.hosts.len() {
            if other != host && !self.is_partitioned(host, other) {
                self.notify_election_link(other, host, false);
            }
        }
    }

    pub(super) fn start(&mut self, host: usize) {
        let seed = self.scenario.seed;
        for _ in 0..MAX_FAILED_STARTS {
            if std::mem::take(&mut self.hosts[host].has_deleted_files) {
                self.hosts[host].has_lost_data = true;
                self.hosts[host].has_replaced_files = true;
                self.oracle.note_files_replaced(host);
                self.report[Counter::FileReplacements] += 1;
            }

            if std::mem::take(&mut self.hosts[host].runs_java_next) {
                self.switch_to_java(host);
            }

            if self.hosts[host].java_mode.is_some() && self.hosts[host].reload.is_some() {
                // Java takes over no connections.
                self.stop_server(host, None);
                continue;
            }

            if !self.hosts[host].is_corrupt && verdicts::check_tools(&self.hosts[host].disk) {
                self.report[Counter::UnfinishedAdoptions] += 1;
            }

            let handoff = self.handoff_state(host);
            let Host { disk, has_lost_data, has_replaced_files, .. } = &self.hosts[host];
            // An operator who empties a corrupt directory also turns `db.autocreate` off.
            let is_emptied = *has_lost_data && !*has_replaced_files;
            let autocreate = if is_emptied { Some(false) } else { self.options.autocreate };
            let disk = mutants::disk(disk);

            let now = self.local_now(host);
            let draw = self.random.bits();
            let silence_ms =
                if self.hosts[host].java_mode.is_some() { 0 } else { self.options.silence_ms };
            let clickhouse_enabled = self.hosts[host].java_mode.is_none()
                && crate::client::clickhouse::is_enabled_in_process(seed, draw);
            let overload = (self.scenario.overload && !self.is_healing)
                .then_some(self.scenario.seed ^ now.mono_ms << 8 ^ host as u64);
            let release = if self.hosts[host].java_mode.is_some() {
                Release::Old
            } else {
                self.hosts[host].release
            };
            let started = Member::start(
                &disk,
                sid_of(host),
                &MemberOptions {
                    silence_ms,
                    clickhouse_enabled,
                    overload,
                    release,
                    autocreate,
                    ..self.options.clone()
                },
                now,
                draw,
                handoff.as_ref(),
            );

            if self.hosts[host].disk.interrupted_operation().is_some() {
                let power_cut = Some(self.random.bits());
                self.stop_server(host, power_cut);
                continue;
            }

            if let Err(reason) = &started {
                self.check_exit(host, reason);
            }
            match started {
                Ok((member, recovery)) => {
                    let Host { is_corrupt, has_replaced_files, .. } = self.hosts[host];
                    assert!(
                        !recovery.has_corrupt_snapshot || is_corrupt || has_replaced_files,
                        "seed {seed}: member {host} has a corrupt snapshot without an injected fault"
                    );

                    self.oracle.check_start(host, &recovery);
                    self.hosts[host].member = Some(member);
                    self.note_loaded_key(host);
                    self.hosts[host].contact.note_start(now.mono_ms, handoff.is_some());
                    if let Some(state) = &handoff {
                        self.finish_reload(host, state, &recovery.adopted);
                    }

                    self.hosts[host].oracle_answer = None;
                    self.report[Counter::Starts] += 1;
                    self.process_outputs(host);
                    self.read_oracle(host);
                    self.open_election_links(host);
                    return;
                }
                Err(ExitReason::Corrupt(reason))
                    if is_torn_checksum(&self.hosts[host].disk, &reason)
                        && !self.can_wipe_any_member() =>
                {
                    self.is_inconclusive = true;
                    return;
                }
                Err(ExitReason::Corrupt(reason)) => {
                    assert!(
                        !self.hosts[host].has_lost_data || self.hosts[host].has_replaced_files,
                        "seed {seed}: member {host} was emptied, and yet: {reason}"
                    );
                    self.wipe_data(host);
                }
                Err(_) => {
                    // A disk that stays full would prevent every start.
                    if std::mem::take(&mut self.hosts[host].is_full) {
                        self.hosts[host].disk.set_capacity(None);
                    }
                    let power_cut = self.random.one_in(2).then(|| self.random.bits());
                    self.stop_server(host, power_cut);
                }
            }
        }
        panic!("seed {seed}: member {host} does not start");
    }

    /// Lets Java run on the files of a member, and sometimes keeps it as the member.
    fn switch_to_java(&mut self, host: usize) {
        self.run_java(host);

        // Java would not notice what is missing.
        let is_intact = !(self.hosts[host].has_lost_data || self.hosts[host].is_corrupt);
        let any_has_foreign_files = self.hosts.iter().any(|host| host.has_foreign_files);
        if is_intact
            && self.faults.mean_interval(FaultKind::FileReplacement) > 0
            && self.random.one_in(2)
            && !any_has_foreign_files
        {
            self.hosts[host].java_mode = Some(take_oxkeeper_files(&self.hosts[host].disk));
            self.had_java = true;
            self.lease_checker.is_disabled = true;
        }
    }

    /// Returns whether the ensemble has a quorum without a member whose history is gone. During a
    /// reconfiguration two members may be all there are.
    pub(super) fn can_wipe_any_member(&self) -> bool {
        !self.options.reconfig_enabled && tolerates_any_voter_failure(self.oracle.config())
    }

    /// Lets an operator empty the directory, as the message says. A leader fills it again.
    pub(super) fn wipe_data(&mut self, host: usize) {
        self.report[Counter::Wipes] += 1;
        // The directory with zoo.cfg stays.
        let disk = layout::empty_disk(has_separate_logs(self.scenario.seed));
        ConfigFiles::copy(&self.hosts[host].disk, &disk);
        self.hosts[host].disk = disk;

        self.hosts[host].has_replaced_files = false;
        self.hosts[host].has_foreign_files = false;
        self.hosts[host].java_mode = None;
        self.hosts[host].is_corrupt = false;
        self.hosts[host].corrupt_files.clear();
        self.hosts[host].has_lost_data = true;
        self.hosts[host].is_full = false;
        self.oracle.note_wiped(host);
    }

    /// Lets Java run for a moment. At each start it takes a snapshot of the whole log, committed or
    /// not.
    pub(super) fn run_java(&mut self, host: usize) {
        let disk: DiskRef = Arc::new(self.hosts[host].disk.clone());
        // Java would use the operator's file itself.
        let is_initialized = disk.exists(&layout::initialize_file(&*disk)).unwrap_or(false);
        if self.hosts[host].is_corrupt || self.hosts[host].has_lost_data || is_initialized {
            return;
        }

        let Ok((mut store, mut tree, recovery)) = start::read_history(&disk, StartRole::Standalone)
        else {
            return;
        };

        let seed = self.scenario.seed;
        assert!(
            store.epochs().can_zookeeper_start(recovery.last),
            "seed {seed}: Java does not start on what member {host} has left at {}",
            recovery.last
        );

        self.oracle.check_start(host, &recovery);
        // The snapshot may exist although writing it has failed.
        self.oracle.note_java_snapshot(host, recovery.last);
        let _ = server_parts::write_snapshot(&mut store, &mut tree);
        self.hosts[host].disk.crash();
    }
}

/// Removes the files that only Oxkeeper has, as if Java had always been there, and returns them.
fn take_oxkeeper_files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    // Its temporary file alone would look like a rename that has lost the record.
    let is_oxkeeper = |name: &str| name.ends_with("oxkeeper.epochs");
    let oxkeeper_files =
        read_files(disk).into_iter().filter(|(name, _)| is_oxkeeper(name)).collect();
    remove_files(disk, is_oxkeeper);
    oxkeeper_files
}
