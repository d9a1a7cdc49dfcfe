//! Reloads of members (`docs/internals/reload.md`): at random moments among all other faults, and
//! of one member after the other in the quiet time, where no client may notice.
//!
//! All decisions come from a random stream of their own, so a run without reloads is the same as if
//! this module were not there.

use super::holders::{Holder, UNNOTICED_MS};
use super::quiet_time::{Disturbed, INTERVAL_MS};
use super::*;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::reload::{Connection, State};
use oxkeeper_replica::request::ConnId;
use oxkeeper_zab::Departure;

/// The mean number of steps between two reloads.
const STEPS_BETWEEN: u64 = 100;
/// A member that has not come to rest in so many steps goes on.
const TIMEOUT_STEPS: usize = 300;
/// In the quiet time a member hands over, comes to rest and rejoins within this time each.
const QUIET_BOUND_MS: u64 = 1000;

/// How far the reload of a member is.
pub(super) enum Reload {
    /// The old process reads no more requests, and waits for the last answers.
    Draining { until_step: usize },
    /// The new process loads its files. The sockets are open.
    Loading(Handed),
}

/// What the old process has left.
pub(super) struct Handed {
    bytes: Vec<u8>,
    /// Front and slot of each connection, and when the new process has to close it.
    deadlines: Vec<((usize, u32), u64)>,
    /// The clients with global sessions, each with the timeout that counts for it.
    holders: Vec<(usize, i64, u64)>,
}

/// Returns whether the members of a seed are reloaded.
pub(super) fn has_reloads(seed: u64) -> bool {
    Random::new(seed ^ 0x004e_10af).one_in(6)
}

/// Returns the front and the slot that a connection had in the old process.
fn old_place(connection: &Connection) -> (usize, u32) {
    let (front, slot) = connection.extra.split_first().expect("the export has put it there");
    (usize::from(*front), u32::from_be_bytes(slot.try_into().expect("four bytes")))
}

impl Cluster {
    /// Now and then tells a member to reload.
    pub(super) fn draw_reload(&mut self) {
        if !self.scenario.reloads || self.is_growing || !self.reloading.one_in(STEPS_BETWEEN) {
            return;
        }
        // Mostly the member of a connected client, since one without clients has little to lose.
        let first = self.reloading.below(CLIENTS as u64) as usize;
        let mut clients = (first..first + CLIENTS).map(|index| index % CLIENTS);
        let host = match clients.find(|index| self.pace_of(*index).is_some()) {
            _ if self.reloading.one_in(8) => self.reloading.below(self.hosts.len() as u64) as usize,
            Some(index) => self.at[index],
            None => return,
        };
        if !self.is_awake(host) || self.hosts[host].javas_life.is_some() {
            return;
        }
        // A leader that cannot hand over is reloaded as it is.
        if !self.reloading.one_in(4) {
            self.hand_over_before_reload(host);
        }
        self.begin_reload(host);
    }

    /// Advances all reloads.
    pub(super) fn continue_reloads(&mut self) {
        for host in 0..self.hosts.len() {
            match self.hosts[host].reload {
                Some(Reload::Draining { until_step }) if self.is_awake(host) => {
                    // Sometimes the log is left behind, so that the files lack what clients saw.
                    let is_hasty = self.reloading.one_in(200);
                    if self.is_healing || self.report.steps >= until_step {
                        self.give_up_reload(host);
                    } else if self.reloading.one_in(4) && self.try_exec(host, is_hasty) {
                        let longest_ms = [5, 20, 200, 1500, 8000][self.reloading.below(5) as usize];
                        let pause_ms = self.reloading.below(longest_ms);
                        self.hosts[host].restart_at_ms = self.now.mono_ms + pause_ms;
                    }
                }
                Some(Reload::Loading(_)) if !self.is_healing && self.reloading.one_in(1500) => {
                    let power_cut = self.reloading.one_in(2).then(|| self.reloading.bits());
                    self.report.reloads.crashed += 1;
                    self.end(host, power_cut);
                }
                Some(Reload::Loading(_)) => self.watch_deadlines(host),
                Some(Reload::Draining { .. }) | None => {}
            }
        }
    }

    fn is_awake(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        host.member.is_some()
            && host.paused_until_ms <= self.now.mono_ms
            && host.paused_since_ms.is_none()
    }

    fn hand_over_before_reload(&mut self, host: usize) {
        let member = self.hosts[host].member.as_ref();
        if member.is_some_and(|member| member.peer().may_hand_over(None)) {
            self.asked_to_lead_at_step = self.report.steps;
            self.give(host, vec![Input::HandOver { departure: Departure::Follow, to: None }]);
        }
    }

    fn begin_reload(&mut self, host: usize) {
        let until_step = self.report.steps + TIMEOUT_STEPS;
        if let Host { member: Some(member), reload: reload @ None, .. } = &mut self.hosts[host] {
            trace!("{host}: comes to rest");
            member.reactors().quiesce(true);
            *reload = Some(Reload::Draining { until_step });
        }
    }

    fn give_up_reload(&mut self, host: usize) {
        trace!("{host}: goes on without a reload");
        self.hosts[host].reload = None;
        self.hosts[host].member.iter_mut().for_each(|member| member.reactors().quiesce(false));
        self.report.reloads.refused += 1;
    }

    /// Ends the old process if it can be exported. Returns whether it could.
    fn try_exec(&mut self, host: usize, is_hasty: bool) -> bool {
        let now = self.local_now(host);
        let Some(member) = self.hosts[host].member.as_mut() else { return false };
        (0..member.reactors().count()).for_each(|front| member.drain(now, front));
        // Bytes for clients may be left. Everything else has to reach the world first.
        let is_idle = member.events.is_empty()
            && member.peer_steps.is_empty()
            && (is_hasty || !member.has_work());
        let Some(state) = is_idle.then(|| member.export(now)).flatten() else {
            self.process_outputs(host);
            return false;
        };
        trace!("{host}: is reloaded: {state:?}");
        let holder = |index: usize| {
            let (session, timeout_ms, _) = self.holder(index).filter(|_| self.at[index] == host)?;
            Some((index, session, timeout_ms))
        };
        let holders = (0..CLIENTS).filter_map(holder).collect();
        let deadlines: Vec<_> =
            state.connections.iter().map(|it| (old_place(it), it.deadline_ms)).collect();
        self.end_process(host, None);
        for place in self.places(host) {
            if !deadlines.iter().any(|(carried, _)| *carried == place) {
                self.end_line(host, place.0, place.1);
            }
        }
        let handed = Handed { bytes: state.encode(), deadlines, holders };
        self.hosts[host].reload = Some(Reload::Loading(handed));
        true
    }

    /// Lets a process that is loading close the connections whose time is up. Clients go on asking.
    fn watch_deadlines(&mut self, host: usize) {
        let Some(Reload::Loading(handed)) = &self.hosts[host].reload else { return };
        let (now_ms, holders) = (self.local_now(host).mono_ms, handed.holders.clone());
        let due = handed.deadlines.iter().filter(|(_, deadline_ms)| *deadline_ms <= now_ms);
        for (front, slot) in due.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.report.reloads.late += usize::from(self.places(host).contains(&(front, slot)));
            self.end_line(host, front, slot);
        }
        for (index, session, timeout_ms) in holders {
            let is_same = self.at[index] == host && self.clients[index].session.0 == session;
            let Some(pace) = self.pace_of(index).filter(|_| is_same) else { continue };
            self.told.is_open(self.now.mono_ms, host, session, timeout_ms, pace);
            if self.clients[index].can_ask() && self.reloading.one_in(100) {
                let learned = self.oracle.highest_learned;
                self.clients[index].ask(self.now.mono_ms, &mut self.reloading, learned);
                self.send_frames(index);
            }
        }
    }

    /// Returns what a starting process is handed, without the connections that have ended since.
    pub(super) fn handed_state(&self, host: usize) -> Option<State> {
        let Some(Reload::Loading(handed)) = &self.hosts[host].reload else { return None };
        let mut state = State::decode(&handed.bytes).expect("the old process has written it");
        let places = self.places(host);
        state.connections.retain(|connection| places.contains(&old_place(connection)));
        Some(state)
    }

    /// Gives the sockets to the new process, which has these ids for them.
    pub(super) fn finish_reload(&mut self, host: usize, state: &State, ids: &[Option<ConnId>]) {
        self.hosts[host].reload = None;
        (0..CLIENTS).for_each(|index| self.let_go(index));
        let mut moves = Vec::new();
        for (connection, id) in state.connections.iter().zip(ids) {
            match id {
                Some(id) => moves.push((old_place(connection), *id, connection)),
                None => self.forget_line(host, old_place(connection)),
            }
        }
        self.move_sockets(host, &moves);
        let has_session = |(.., it): &&(_, _, &Connection)| it.session != SessionId::NONE;
        let counts = &mut self.report.reloads;
        counts.done += 1;
        counts.connections += moves.iter().filter(has_session).count();
        counts.watches += moves.iter().map(|(.., it)| it.watches.len()).sum::<usize>();
        let member = self.hosts[host].member.as_ref();
        counts.tails += usize::from(member.is_some_and(|it| it.peer().outstanding() > 0));
    }
}

/// The quiet time.
impl Cluster {
    /// Reloads one member after the other under load. None of its clients is disconnected, and all
    /// of them hear every change.
    pub(super) fn observe_reloads(&mut self, chance: &mut Random) -> Result<(), Disturbed> {
        self.report.reloads.rounds += 1;
        let mut holders = self.seat_holders(chance)?;
        if chance.one_in(3) {
            return self.observe_reload_in_partition(&holders, chance);
        }
        for sid in self.oracle.config().members.keys().copied().collect::<Vec<_>>() {
            let host = sid.0 as usize - 1;
            self.load_for(QUIET_BOUND_MS / 2, chance, &mut Vec::new())?;
            holders.retain(|holder| self.is_seated(holder));
            let is_watched = |holder: &&Holder| holder.host == host && self.must_stay(holder);
            let mut watched: Vec<Holder> = holders.iter().filter(is_watched).copied().collect();
            self.reload_quietly(host, chance, &mut watched)?;
            self.report.reloads.unnoticed += watched.len();
        }
        self.await_answers()?;
        self.work_for(QUIET_BOUND_MS, INTERVAL_MS)?;
        self.clients.iter_mut().for_each(|client| client.hearing.ended());
        let heard: Vec<&Hearing> = self.clients.iter().map(|client| &client.hearing).collect();
        self.oracle.replay(&heard);
        Ok(())
    }

    /// Returns whether a client must not notice the reload of its member. A snapshot ends
    /// connections (`only-forward`), and so does read-only mode. In a mixed run, the next process
    /// or leader may lack the flags that a client has read.
    fn must_stay(&self, holder: &Holder) -> bool {
        let options = &self.options;
        holder.timeout_ms >= UNNOTICED_MS
            && !crate::client::clickhouse::is_mixed(self.scenario.seed)
            && !options.force_snapshot_sync
            && options.read_only_after_ms.is_none_or(|after_ms| after_ms >= QUIET_BOUND_MS)
    }

    fn reload_quietly(
        &mut self,
        host: usize,
        chance: &mut Random,
        watched: &mut Vec<Holder>,
    ) -> Result<(), Disturbed> {
        // A leader may be elected again, and is then reloaded as it is.
        let serves = |cluster: &mut Self| {
            let member = cluster.hosts[host].member.as_ref();
            member.is_some_and(|it| it.is_serving && !it.peer().is_handing_over())
        };
        self.hand_over_before_reload(host);
        self.load_until("serves after its hand-over", chance, watched, serves)?;
        let member = self.hosts[host].member.as_ref().ok_or(Disturbed)?;
        // The server refuses a reload that it expects to take longer.
        let pause_ms = chance.below(member.tolerance_ms().unwrap_or(QUIET_BOUND_MS) / 2);
        self.begin_reload(host);
        self.load_until("comes to rest", chance, watched, |it| it.try_exec(host, false))?;
        self.load_for(pause_ms, chance, watched)?;
        self.start_quietly(host)?;
        self.load_until("has rejoined", chance, watched, serves)?;
        self.load_for(QUIET_BOUND_MS / 10, chance, watched)
    }

    /// A member is cut off while its new process loads, so that only the old lease covers its
    /// clients. [`crate::told`] judges the expiries.
    fn observe_reload_in_partition(
        &mut self,
        holders: &[Holder],
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        let Some(holder) = holders.iter().min_by_key(|holder| holder.timeout_ms) else {
            return Ok(());
        };
        let host = holder.host;
        self.begin_reload(host);
        self.load_until("comes to rest", chance, &mut Vec::new(), |it| it.try_exec(host, false))?;
        for other in 0..self.hosts.len() {
            self.set_cut(host, other, true);
            self.set_cut(other, host, true);
        }
        for _ in 0..chance.below(holder.timeout_ms) / INTERVAL_MS {
            self.work_for(INTERVAL_MS, INTERVAL_MS)?;
            self.watch_deadlines(host);
        }
        self.start_quietly(host)?;
        self.work_for(
            lease::expiry_ms(holder.timeout_ms) + 3 * self.options.tick_ms,
            5 * INTERVAL_MS,
        )
    }

    fn start_quietly(&mut self, host: usize) -> Result<(), Disturbed> {
        // Faults that were planned for the next start, or damage that only a start finds.
        let Host { is_javas_turn, is_rotten, is_bare, is_odd, .. } = self.hosts[host];
        if is_javas_turn || is_rotten || is_bare || is_odd {
            return Err(Disturbed);
        }
        self.start(host);
        Ok(())
    }

    fn load_until(
        &mut self,
        what: &str,
        chance: &mut Random,
        watched: &mut Vec<Holder>,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), Disturbed> {
        let limit_ms = self.now.mono_ms + self.sync_limit_ms() + 3 * QUIET_BOUND_MS;
        while !is_done(self) {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {}: no reloaded member {what}: {}",
                self.scenario.seed,
                self.roles()
            );
            self.load_for(INTERVAL_MS, chance, watched)?;
        }
        Ok(())
    }

    /// Lets the connected clients make requests for a while, and checks that the watched ones keep
    /// their connections unless they close their sessions.
    fn load_for(
        &mut self,
        ms: u64,
        chance: &mut Random,
        watched: &mut Vec<Holder>,
    ) -> Result<(), Disturbed> {
        for _ in 0..ms.div_ceil(INTERVAL_MS) {
            for client in self.clients.iter_mut().filter(|it| matches!(it.line, Line::Up { .. })) {
                // A client that is done stays away once it is disconnected.
                client.is_done = false;
                if client.can_ask() && chance.one_in(4) {
                    client.ask(self.now.mono_ms, chance, self.oracle.highest_learned);
                }
                client.is_done = true;
            }
            self.work_for(INTERVAL_MS, INTERVAL_MS)?;
            (0..self.hosts.len()).for_each(|host| self.watch_deadlines(host));
            watched.retain(|holder| self.clients[holder.index].session.0 == holder.session);
            if let Some(holder) = watched.iter().find(|holder| !self.is_seated(holder)) {
                panic!(
                    "seed {}: {holder:?} has noticed a reload: {}",
                    self.scenario.seed,
                    self.roles()
                );
            }
        }
        Ok(())
    }
}
