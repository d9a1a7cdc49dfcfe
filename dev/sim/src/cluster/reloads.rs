//! Reloads of members (`docs/internals/reload.md`): at random moments among all other faults, and
//! of one member after the other in the quiet phase, where no client may notice.
//!
//! All decisions come from a random stream of their own, so a run without reloads is the same as if
//! this module were not there.

use super::idle_clients::{IdleClient, MIN_KEPT_TIMEOUT_MS};
use super::quiet_phase::{Aborted, INTERVAL_MS};
use super::*;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::reload::{Connection, State};
use oxkeeper_replica::wire::request::ConnId;
use oxkeeper_zab::AfterTransfer;

/// The mean number of steps between two reloads.
const STEPS_BETWEEN: u64 = 100;
/// A reload is aborted if the member has not quiesced within this many steps.
const TIMEOUT_STEPS: usize = 300;
/// In the quiet phase a member transfers leadership, quiesces and rejoins within this time each.
const QUIET_BOUND_MS: u64 = 1000;

/// How far the reload of a member is.
pub(super) enum Reload {
    /// The old process reads no more requests, and waits for the last answers.
    Draining { until_step: usize },
    /// The new process loads its files. The sockets are open.
    Loading(Handoff),
}

/// What the old process has left.
pub(super) struct Handoff {
    bytes: Vec<u8>,
    /// Front and slot of each connection, and when the new process has to close it.
    deadlines: Vec<((usize, u32), u64)>,
    /// The clients with global sessions, each with the timeout that counts for it.
    idle_clients: Vec<(usize, i64, u64)>,
}

/// Returns whether the members of a seed are reloaded.
pub(super) fn has_reloads(seed: u64) -> bool {
    Random::new(seed ^ 0x004e_10af).one_in(6)
}

/// Returns the front and the slot that a connection had in the old process.
fn old_slot(connection: &Connection) -> (usize, u32) {
    let (front, slot) = connection.extra.split_first().expect("the export has put it there");
    (usize::from(*front), u32::from_be_bytes(slot.try_into().expect("four bytes")))
}

impl Cluster {
    /// Now and then tells a member to reload.
    pub(super) fn maybe_reload(&mut self) {
        if !self.scenario.reloads || !self.reload_random.one_in(STEPS_BETWEEN) {
            return;
        }

        // Mostly the member of a connected client, since one without clients has little to lose.
        let first = self.reload_random.below(CLIENTS as u64) as usize;
        let mut clients = (first..first + CLIENTS).map(|index| index % CLIENTS);
        let host = match clients.find(|index| self.request_timing(*index).is_some()) {
            _ if self.reload_random.one_in(8) => {
                self.reload_random.below(self.hosts.len() as u64) as usize
            }
            Some(index) => self.client_hosts[index],
            None => return,
        };

        if !self.is_running(host) || self.hosts[host].java_mode.is_some() {
            return;
        }
        // A leader that cannot transfer leadership is reloaded as it is.
        if !self.reload_random.one_in(4) {
            self.transfer_before_reload(host);
        }
        self.begin_reload(host);
    }

    /// Advances all reloads.
    pub(super) fn continue_reloads(&mut self) {
        for host in 0..self.hosts.len() {
            match self.hosts[host].reload {
                Some(Reload::Draining { until_step }) if self.is_running(host) => {
                    // Sometimes the log is left behind, so that the files lack what clients saw.
                    let skips_log_flush = self.reload_random.one_in(200);
                    if self.is_healing || self.report[Counter::Steps] >= until_step {
                        self.abort_reload(host);
                    } else if self.reload_random.one_in(4) && self.try_exec(host, skips_log_flush) {
                        let longest_ms =
                            [5, 20, 200, 1500, 8000][self.reload_random.below(5) as usize];
                        let pause_ms = self.reload_random.below(longest_ms);
                        self.hosts[host].restart_at_ms = self.now.mono_ms + pause_ms;
                    }
                }
                Some(Reload::Loading(_)) if !self.is_healing && self.reload_random.one_in(1500) => {
                    let power_cut = self.reload_random.one_in(2).then(|| self.reload_random.bits());
                    self.report[Counter::CrashedReloads] += 1;
                    self.stop_server(host, power_cut);
                }
                Some(Reload::Loading(_)) => self.enforce_deadlines(host),
                Some(Reload::Draining { .. }) | None => {}
            }
        }
    }

    fn is_running(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        host.member.is_some()
            && host.paused_until_ms <= self.now.mono_ms
            && host.paused_since_ms.is_none()
    }

    fn transfer_before_reload(&mut self, host: usize) {
        let member = self.hosts[host].member.as_ref();
        if member.is_some_and(|member| member.peer().can_transfer_leadership(None)) {
            self.last_transfer_step = self.report[Counter::Steps];
            self.deliver_inputs(
                host,
                vec![Input::TransferLeadership { departure: AfterTransfer::Follow, to: None }],
            );
        }
    }

    fn begin_reload(&mut self, host: usize) {
        let until_step = self.report[Counter::Steps] + TIMEOUT_STEPS;
        if let Host { member: Some(member), reload: reload @ None, .. } = &mut self.hosts[host] {
            trace!("{host}: comes to rest");
            member.reactors().quiesce(true);
            *reload = Some(Reload::Draining { until_step });
        }
    }

    fn abort_reload(&mut self, host: usize) {
        trace!("{host}: goes on without a reload");
        self.hosts[host].reload = None;
        if let Some(member) = &mut self.hosts[host].member {
            member.reactors().quiesce(false);
        }
        self.report[Counter::RefusedReloads] += 1;
    }

    /// Ends the old process if it can be exported. Returns whether it could.
    fn try_exec(&mut self, host: usize, skips_log_flush: bool) -> bool {
        let now = self.local_now(host);
        let Some(member) = self.hosts[host].member.as_mut() else { return false };
        for front in 0..member.reactors().count() {
            member.drain(now, front);
        }

        // Bytes for clients may be left. Everything else has to reach the simulator first.
        let is_idle = member.events.is_empty()
            && member.peer_steps.is_empty()
            && (skips_log_flush || !member.has_work());
        let Some(state) = is_idle.then(|| member.export(now)).flatten() else {
            self.process_outputs(host);
            return false;
        };
        trace!("{host}: is reloaded: {state:?}");

        let idle_client = |index: usize| {
            let (session, timeout_ms, _) =
                self.global_session(index).filter(|_| self.client_hosts[index] == host)?;
            Some((index, session, timeout_ms))
        };
        let idle_clients = (0..CLIENTS).filter_map(idle_client).collect();
        let deadlines: Vec<_> =
            state.connections.iter().map(|it| (old_slot(it), it.deadline_ms)).collect();

        self.end_process(host, None);
        for place in self.socket_slots(host) {
            if !deadlines.iter().any(|(carried, _)| *carried == place) {
                self.close_from_server(host, place.0, place.1);
            }
        }

        let handoff = Handoff { bytes: state.encode(), deadlines, idle_clients };
        self.hosts[host].reload = Some(Reload::Loading(handoff));
        true
    }

    /// Lets a process that is loading close the connections whose time is up. Clients continue
    /// asking.
    fn enforce_deadlines(&mut self, host: usize) {
        let Some(Reload::Loading(handoff)) = &self.hosts[host].reload else { return };
        let now_ms = self.local_now(host).mono_ms;
        let idle_clients = handoff.idle_clients.clone();

        let due = handoff.deadlines.iter().filter(|(_, deadline_ms)| *deadline_ms <= now_ms);
        for (front, slot) in due.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.report[Counter::MissedDeadlines] +=
                usize::from(self.socket_slots(host).contains(&(front, slot)));
            self.close_from_server(host, front, slot);
        }

        for (index, session, timeout_ms) in idle_clients {
            let is_same =
                self.client_hosts[index] == host && self.clients[index].session.0 == session;
            let Some(timing) = self.request_timing(index).filter(|_| is_same) else { continue };
            self.lease_checker.note_open_connection(
                self.now.mono_ms,
                host,
                session,
                timeout_ms,
                timing,
            );

            if self.clients[index].can_submit() && self.reload_random.one_in(100) {
                let max_seen_zxid = self.oracle.max_seen_zxid;
                self.clients[index].submit_random_request(
                    self.now.mono_ms,
                    &mut self.reload_random,
                    max_seen_zxid,
                );
                self.send_frames(index);
            }
        }
    }

    /// Returns what a starting process is handed, without the connections that have ended since.
    pub(super) fn handoff_state(&self, host: usize) -> Option<State> {
        let Some(Reload::Loading(handoff)) = &self.hosts[host].reload else { return None };
        let mut state = State::decode(&handoff.bytes).expect("the old process has written it");
        let socket_slots = self.socket_slots(host);
        state.connections.retain(|connection| socket_slots.contains(&old_slot(connection)));
        Some(state)
    }

    /// Gives the sockets to the new process, which has these ids for them.
    pub(super) fn finish_reload(&mut self, host: usize, state: &State, ids: &[Option<ConnId>]) {
        self.hosts[host].reload = None;
        for index in 0..CLIENTS {
            self.propagate_client_close(index);
        }

        let mut moves = Vec::new();
        for (connection, id) in state.connections.iter().zip(ids) {
            match id {
                Some(id) => moves.push((old_slot(connection), *id, connection)),
                None => self.drop_socket(host, old_slot(connection)),
            }
        }
        self.move_sockets(host, &moves);

        let has_session = |(.., it): &&(_, _, &Connection)| it.session != SessionId::NONE;
        let report = &mut self.report;
        report[Counter::Reloads] += 1;
        report[Counter::AdoptedConnections] += moves.iter().filter(has_session).count();
        report[Counter::AdoptedWatches] +=
            moves.iter().map(|(.., it)| it.watches.len()).sum::<usize>();
        let member = self.hosts[host].member.as_ref();
        report[Counter::ReloadsWithTail] +=
            usize::from(member.is_some_and(|it| it.peer().outstanding() > 0));
    }
}

/// The quiet phase.
impl Cluster {
    /// Reloads one member after the other under load. None of its clients is disconnected, and all
    /// of them hear every change.
    pub(super) fn check_rolling_reload(&mut self, random: &mut Random) -> Result<(), Aborted> {
        self.report[Counter::QuietReloads] += 1;
        let mut idle_clients = self.connect_idle_clients(random)?;
        if random.one_in(3) {
            return self.check_reload_in_partition(&idle_clients, random);
        }

        for sid in self.oracle.config().members.keys().copied().collect::<Vec<_>>() {
            let host = sid.0 as usize - 1;
            self.load_for(QUIET_BOUND_MS / 2, random, &mut Vec::new())?;
            idle_clients.retain(|idle_client| self.is_still_connected(idle_client));
            let is_watched =
                |idle_client: &&IdleClient| idle_client.host == host && self.must_stay(idle_client);
            let mut watched: Vec<IdleClient> =
                idle_clients.iter().filter(is_watched).copied().collect();
            self.reload_under_load(host, random, &mut watched)?;
            self.report[Counter::UndisturbedClients] += watched.len();
        }

        self.await_answers()?;
        self.run_fairly_for(QUIET_BOUND_MS, INTERVAL_MS)?;

        for client in &mut self.clients {
            client.observations.end_watches();
        }
        let clients: Vec<&Observations> =
            self.clients.iter().map(|client| &client.observations).collect();
        self.oracle.replay(&clients);
        Ok(())
    }

    /// Returns whether a client must not notice the reload of its member. A snapshot ends
    /// connections (`clients-never-go-back`), and so does read-only mode. In a mixed run, the next
    /// process or leader may lack the flags that a client has read.
    fn must_stay(&self, idle_client: &IdleClient) -> bool {
        let options = &self.options;
        idle_client.timeout_ms >= MIN_KEPT_TIMEOUT_MS
            && !crate::client::clickhouse::is_mixed_run(self.scenario.seed)
            && !options.force_snapshot_sync
            && options.read_only_after_ms.is_none_or(|after_ms| after_ms >= QUIET_BOUND_MS)
    }

    fn reload_under_load(
        &mut self,
        host: usize,
        random: &mut Random,
        watched: &mut Vec<IdleClient>,
    ) -> Result<(), Aborted> {
        // A leader may be elected again, and is then reloaded as it is.
        let serves = |cluster: &mut Self| {
            let member = cluster.hosts[host].member.as_ref();
            member.is_some_and(|it| it.is_serving && !it.peer().is_transferring_leadership())
        };
        self.transfer_before_reload(host);
        self.load_until("serves after its hand-over", random, watched, serves)?;

        let member = self.hosts[host].member.as_ref().ok_or(Aborted)?;
        // The server refuses a reload that it expects to take longer.
        let pause_ms = random.below(member.tolerance_ms().unwrap_or(QUIET_BOUND_MS) / 2);

        self.begin_reload(host);
        self.load_until("comes to rest", random, watched, |it| it.try_exec(host, false))?;
        self.load_for(pause_ms, random, watched)?;

        self.start_if_healthy(host)?;
        self.load_until("has rejoined", random, watched, serves)?;
        self.load_for(QUIET_BOUND_MS / 10, random, watched)
    }

    /// A member is partitioned while its new process loads, so that only the old lease covers its
    /// clients. [`crate::lease_checker`] checks the expiries.
    fn check_reload_in_partition(
        &mut self,
        idle_clients: &[IdleClient],
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let Some(idle_client) =
            idle_clients.iter().min_by_key(|idle_client| idle_client.timeout_ms)
        else {
            return Ok(());
        };

        let host = idle_client.host;
        self.begin_reload(host);
        self.load_until("comes to rest", random, &mut Vec::new(), |it| it.try_exec(host, false))?;

        for other in 0..self.hosts.len() {
            self.set_partitioned(host, other, true);
            self.set_partitioned(other, host, true);
        }
        for _ in 0..random.below(idle_client.timeout_ms) / INTERVAL_MS {
            self.run_fairly_for(INTERVAL_MS, INTERVAL_MS)?;
            self.enforce_deadlines(host);
        }

        self.start_if_healthy(host)?;
        self.run_fairly_for(
            lease::expiry_ms(idle_client.timeout_ms) + 3 * self.options.tick_ms,
            5 * INTERVAL_MS,
        )
    }

    fn start_if_healthy(&mut self, host: usize) -> Result<(), Aborted> {
        // Faults that were planned for the next start, or corruption that only a start finds.
        let Host { runs_java_next, is_corrupt, has_deleted_files, has_replaced_files, .. } =
            self.hosts[host];
        if runs_java_next || is_corrupt || has_deleted_files || has_replaced_files {
            return Err(Aborted);
        }
        self.start(host);
        Ok(())
    }

    fn load_until(
        &mut self,
        what: &str,
        random: &mut Random,
        watched: &mut Vec<IdleClient>,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), Aborted> {
        let limit_ms = self.now.mono_ms + self.sync_limit_ms() + 3 * QUIET_BOUND_MS;
        while !is_done(self) {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {}: no reloaded member {what}: {}",
                self.scenario.seed,
                self.describe_members()
            );
            self.load_for(INTERVAL_MS, random, watched)?;
        }
        Ok(())
    }

    /// Lets the connected clients make requests for a while, and checks that the watched ones keep
    /// their connections unless they close their sessions.
    fn load_for(
        &mut self,
        ms: u64,
        random: &mut Random,
        watched: &mut Vec<IdleClient>,
    ) -> Result<(), Aborted> {
        for _ in 0..ms.div_ceil(INTERVAL_MS) {
            for client in self
                .clients
                .iter_mut()
                .filter(|it| matches!(it.connection, ConnectionState::Up { .. }))
            {
                // A client that is done stays away once it is disconnected.
                client.is_done = false;
                if client.can_submit() && random.one_in(4) {
                    client.submit_random_request(
                        self.now.mono_ms,
                        random,
                        self.oracle.max_seen_zxid,
                    );
                }
                client.is_done = true;
            }

            self.run_fairly_for(INTERVAL_MS, INTERVAL_MS)?;
            for host in 0..self.hosts.len() {
                self.enforce_deadlines(host);
            }

            watched.retain(|idle_client| {
                self.clients[idle_client.index].session.0 == idle_client.session
            });
            if let Some(idle_client) =
                watched.iter().find(|idle_client| !self.is_still_connected(idle_client))
            {
                panic!(
                    "seed {}: {idle_client:?} has noticed a reload: {}",
                    self.scenario.seed,
                    self.describe_members()
                );
            }
        }
        Ok(())
    }
}
