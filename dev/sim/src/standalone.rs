//! Simulates a standalone server under client load, disk faults and power cuts, all determined by
//! one seed.

mod repairs;

use crate::client::{Client, ClientEvent, ConnectionState};
use crate::model::ClickHouseCounts;
use crate::observations::Observations;
use crate::oracle::Oracle;
use crate::process::Process;
use crate::random::Random;
use crate::reactors::{ConnectionEvent, DEFAULT_FRONTS};
use crate::read_your_writes::ReadYourWritesChecker;
use crate::server_parts::{ExitReason, draw_slices};
use crate::torn_checksum::is_torn_checksum;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::DiskRef;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_tree::{Tree, TreeOptions};
use std::sync::Arc;

const CLIENTS: usize = 5;
/// The number of starts in a row that may fail.
const MAX_FAILED_STARTS: usize = 50;

/// The mean number of steps between two faults of each kind; 0 for never.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The power fails, and a part of the data that was not fsynced is left.
    pub power_cut: u64,
    /// kill -9.
    pub kill: u64,
    /// SIGTERM.
    pub terminate: u64,
    /// A later fsync fails.
    pub sync: u64,
    /// A later write fails.
    pub write: u64,
    /// The disk is full, or has space again.
    pub space: u64,
}

impl Faults {
    /// Draws kinds and rates, so that no two runs are alike and none has everything.
    pub fn draw(random: &mut Random) -> Self {
        let mut rate = |one_in: u64, steps: u64| {
            if random.one_in(one_in) { 0 } else { steps / 2 + random.below(steps) }
        };
        Self {
            power_cut: rate(4, 150),
            kill: rate(2, 200),
            terminate: rate(2, 600),
            sync: rate(2, 200),
            write: rate(2, 300),
            space: rate(2, 80),
        }
    }
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub steps: usize,
    pub acknowledged: usize,
    pub refusals: usize,
    pub starts: usize,
    pub power_cuts: usize,
    pub log_failures: usize,
    pub failed_starts: usize,
    pub snapshots: usize,
    /// Events of watches.
    pub watch_events: usize,
    /// Connections that a client has closed because nothing came in.
    pub client_timeouts: usize,
    /// Runs that have ended with a refused start, see `is_torn_checksum`.
    pub inconclusive: usize,
    /// The cases of ClickHouse Keeper's dialect that were compared with the model.
    pub clickhouse_cases: ClickHouseCounts,
}

impl std::ops::AddAssign for Report {
    fn add_assign(&mut self, other: Self) {
        self.steps += other.steps;
        self.acknowledged += other.acknowledged;
        self.refusals += other.refusals;
        self.starts += other.starts;
        self.power_cuts += other.power_cuts;
        self.log_failures += other.log_failures;
        self.failed_starts += other.failed_starts;
        self.snapshots += other.snapshots;
        self.watch_events += other.watch_events;
        self.client_timeouts += other.client_timeouts;
        self.inconclusive += other.inconclusive;
        self.clickhouse_cases += other.clickhouse_cases;
    }
}

/// The simulated server and its clients.
pub struct Standalone {
    seed: u64,
    random: Random,
    faults: Faults,
    disk: SimDisk,
    process: Option<Process>,
    clients: Vec<Client>,
    oracle: Oracle,
    read_checker: ReadYourWritesChecker,
    now: Now,
    is_full: bool,
    report: Report,
}

impl Standalone {
    /// Returns a server with an empty directory, and clients without sessions.
    pub fn new(seed: u64, faults: Option<Faults>) -> Self {
        let mut random = Random::new(seed);
        let drawn = Faults::draw(&mut random);
        let reference = Tree::new(TreeOptions { extended_types: true, ..TreeOptions::default() });
        Self {
            seed,
            faults: faults.unwrap_or(drawn),
            clients: (0..CLIENTS)
                .map(|index| {
                    Client::new(index, 1, random.bits(), false).with_extensions_for_seed(seed)
                })
                .collect(),
            random,
            disk: SimDisk::new(),
            process: None,
            oracle: Oracle::new(reference),
            read_checker: ReadYourWritesChecker::default(),
            now: Now { mono_ms: 86_400_000, wall_ms: 1_700_000_000_000 },
            is_full: false,
            report: Report::default(),
        }
    }

    /// Runs `steps` steps with faults, then repairs everything and checks that the clients make
    /// progress.
    ///
    /// # Panics
    /// At the first violation, with a message that names it.
    pub fn run(mut self, steps: usize) -> Report {
        for _ in 0..steps {
            self.report.steps += 1;
            self.draw_faults();
            if !self.step() {
                return self.finish();
            }
        }
        self.heal();
        self.finish()
    }

    fn finish(mut self) -> Report {
        for client in &mut self.clients {
            client.observations.end_watches();
        }
        if self.report.inconclusive == 0 {
            let clients: Vec<&Observations> =
                self.clients.iter().map(|client| &client.observations).collect();
            self.report.clickhouse_cases = self.oracle.replay(&clients);
        }

        self.read_checker.check(|name| self.oracle.zxid_of(name));
        self.report.acknowledged = self.oracle.acknowledged;
        self.report.refusals = self.oracle.refusals;
        self.report.watch_events = self.clients.iter().map(|client| client.watch_events).sum();
        self.report.client_timeouts = self.clients.iter().map(|client| client.timeouts).sum();
        self.report
    }

    fn heal(&mut self) {
        self.faults = Faults::default();
        self.disk.set_capacity(None);
        self.is_full = false;
        self.stop_server(None);

        let before = self.oracle.acknowledged;
        for _ in 0..400 {
            if !self.step() {
                return;
            }
            // A server does work that is due at once. With a tick only now and then, and the
            // smallest slices, clients would give up before their writes had a turn.
            if let Some(process) = &mut self.process {
                process.tick(self.now);
                self.deliver_replies();
            }
        }

        assert!(
            self.oracle.acknowledged > before,
            "seed {}: healed and yet no progress",
            self.seed
        );
        let committed = self.process.as_ref().and_then(Process::record_last_commit);
        self.stop_server(None);
        if !self.start() {
            return;
        }

        repairs::check_lost_logs(&self.disk, committed.unwrap_or_default(), &mut self.random);
        repairs::check_restore(&self.disk, &mut self.random);
    }

    fn draw_faults(&mut self) {
        let Faults { power_cut, kill, terminate, sync, write, space } = self.faults;
        if self.random.one_in(power_cut) {
            self.report.power_cuts += 1;
            let seed = self.random.bits();
            self.stop_server(Some(seed));
        }
        if self.random.one_in(kill) {
            self.stop_server(None);
        }
        if self.random.one_in(terminate)
            && let Some(process) = self.process.take()
        {
            // What the reactors have sent counts. The log's last replies are not sent any more.
            let _ = process.close(self.now);
            self.stop_server(None);
        }

        if self.random.one_in(sync) {
            self.disk.fail_sync(self.random.below(6));
        }
        if self.random.one_in(write) {
            self.disk.fail_write(self.random.below(10));
        }

        if self.random.one_in(space) {
            self.is_full = !self.is_full;
            let room = self.random.below(24 << 10);
            self.disk.set_capacity(self.is_full.then(|| self.disk.used_bytes() + room));
            let now = self.now;
            if let Some(process) =
                self.process.as_mut().filter(|process| !self.is_full && process.is_disk_full())
            {
                process.note_space_available(now);
                self.deliver_replies();
            }
        }
    }

    /// Ends the process, with a power cut if there is a seed for it.
    fn stop_server(&mut self, power_cut: Option<u64>) {
        self.process = None;
        self.disk.crash();
        if let Some(seed) = power_cut {
            self.disk.power_cut(seed);
        }

        let now_ms = self.now.mono_ms;
        for client in &mut self.clients {
            client.connection_lost(now_ms);
        }
    }

    /// Starts the server, with several attempts if needed. Returns false if the directory looks
    /// corrupt after a mere power cut, which ends the run.
    fn start(&mut self) -> bool {
        for _ in 0..MAX_FAILED_STARTS {
            let disk: DiskRef = Arc::new(self.disk.clone());
            match Process::start(&disk, self.now, draw_slices(self.seed), self.random.bits()) {
                Ok((mut process, start)) => {
                    let incarnation = self.report.starts as u64;
                    process.set_keeper_extensions(
                        crate::client::clickhouse::is_enabled_in_process(self.seed, incarnation),
                    );
                    self.oracle.check_recovery(&start, process.tree());
                    self.process = Some(process);
                    self.report.starts += 1;
                    return true;
                }
                Err(ExitReason::Corrupt(reason)) if is_torn_checksum(&self.disk, &reason) => {
                    self.report.inconclusive += 1;
                    return false;
                }
                Err(ExitReason::Corrupt(reason)) => {
                    panic!("seed {}: nothing rots here, and yet: {reason}", self.seed)
                }
                Err(exit_reason) => {
                    self.report.failed_starts += 1;
                    self.check_exit(&exit_reason);
                    // A disk that stays full would prevent every start.
                    if self.is_full {
                        self.is_full = false;
                        self.disk.set_capacity(None);
                    }
                    let power_cut = self.random.one_in(2).then(|| self.random.bits());
                    self.stop_server(power_cut);
                }
            }
        }
        panic!("seed {}: does not start", self.seed);
    }

    /// Checks that an exit or a failed start names a fault that was injected.
    fn check_exit(&self, reason: &ExitReason) {
        let is_explained = reason.names_io_error() || (self.is_full && reason.names_full_disk());
        assert!(is_explained, "seed {}: the exit names no injected fault: {reason:?}", self.seed);
    }

    fn step(&mut self) -> bool {
        if self.process.is_none() && !self.start() {
            return false;
        }

        let passed_ms =
            if self.random.one_in(40) { self.random.below(3000) } else { self.random.below(10) };
        self.now.mono_ms += passed_ms;
        self.now.wall_ms += passed_ms as i64;
        let now = self.now;
        self.tick_clients();

        let process = self.process.as_mut().expect("started");
        let outcome = match self.random.below(100) {
            0..50 => {
                let client = self.random.below(CLIENTS as u64) as usize;
                self.client_step(client);
                Ok(())
            }
            50..65 => process.run_log_thread(now),
            65..78 => {
                process.drain(now, self.random.below(DEFAULT_FRONTS as u64) as usize);
                Ok(())
            }
            78..84 => {
                process.tick(now);
                Ok(())
            }
            84..88 => {
                process.preallocate_log();
                Ok(())
            }
            88..98 => {
                process.step_snapshot();
                Ok(())
            }
            98 => {
                process.record_last_commit();
                process.purge();
                Ok(())
            }
            _ => {
                let client = self.random.below(CLIENTS as u64) as usize;
                self.close_connection(client);
                Ok(())
            }
        };

        self.deliver_replies();
        if let Err(exit_reason) = outcome {
            self.check_exit(&exit_reason);
            self.report.log_failures += 1;
            let power_cut = self.random.one_in(2).then(|| self.random.bits());
            self.stop_server(power_cut);
        }
        true
    }

    /// Lets time pass for the clients.
    fn tick_clients(&mut self) {
        let now_ms = self.now.mono_ms;
        for index in 0..CLIENTS {
            if self.clients[index].next_timer_ms().is_some_and(|at| at <= now_ms) {
                self.clients[index].tick(now_ms);
                self.propagate_client_close(index);
            }
        }
    }

    /// Ends connections that clients have closed.
    fn propagate_client_close(&mut self, index: usize) {
        if let Some((front, slot)) = self.clients[index].take_closed_connection()
            && let Some(process) = self.process.as_mut()
        {
            process.close_connection(self.now, front, slot);
        }
    }

    fn client_step(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let now = self.now;
        match client.connection {
            ConnectionState::Down if client.connect_target.is_some() => {
                let front = self.random.below(DEFAULT_FRONTS as u64) as usize;
                let slot = self.process.as_mut().expect("started").accept(now, front);
                client.connect(now.mono_ms, front, slot);
            }
            ConnectionState::Up { .. } => {
                for _ in 0..1 + self.random.below(4) {
                    if client.can_submit() {
                        client.submit_random_request(
                            now.mono_ms,
                            &mut self.random,
                            self.oracle.max_seen_zxid,
                        );
                    }
                }
            }
            ConnectionState::Down | ConnectionState::Connecting { .. } => {}
        }
        self.send_frames(index);
    }

    /// Gives a client's frames to the server.
    fn send_frames(&mut self, index: usize) {
        while let Some((front, slot)) = self.clients[index].connection.place() {
            let Some(frame) = self.clients[index].take_frame(self.now.mono_ms) else { return };
            let process = self.process.as_mut().expect("started");

            let oracle = &self.oracle;
            let last = process.tree().last_zxid().0;
            let incarnation = self.report.starts as u64;
            self.read_checker.note_request(
                incarnation,
                self.clients[index].session,
                &frame,
                |name| oracle.zxid_of(name).is_some_and(|zxid| zxid <= last),
            );
            let flow = process.read_frame(self.now, front, slot, &frame);
            self.apply_flow(index, front, slot, flow);
        }
    }

    fn apply_flow(&mut self, index: usize, front: usize, slot: u32, flow: Flow) {
        match flow {
            Flow::Continue => {}
            Flow::Pause => self.clients[index].readable = false,
            Flow::Drop | Flow::Close => {
                self.deliver_replies();
                if self.clients[index].connection != ConnectionState::Down {
                    self.process.as_mut().expect("started").close_connection(self.now, front, slot);
                    self.clients[index].connection_lost(self.now.mono_ms);
                }
            }
        }
    }

    fn close_connection(&mut self, index: usize) {
        if let Some((front, slot)) = self.clients[index].connection.place() {
            self.process.as_mut().expect("started").close_connection(self.now, front, slot);
            self.clients[index].connection_lost(self.now.mono_ms);
        }
    }

    fn client_at(&self, front: usize, slot: u32) -> Option<usize> {
        self.clients.iter().position(|client| client.connection.place() == Some((front, slot)))
    }

    /// Gives the clients what the reactors have for them.
    fn deliver_replies(&mut self) {
        let Some(process) = self.process.as_mut() else { return };
        for event in process.events.drain(..) {
            self.oracle.handle_event(event);
        }

        for front in 0..DEFAULT_FRONTS {
            for output in self.process.as_mut().expect("started").take_events(self.now, front) {
                match output {
                    ConnectionEvent::Bytes(slot, bytes) => {
                        if let Some(index) = self.client_at(front, slot) {
                            for client_event in
                                self.clients[index].receive(self.now.mono_ms, &bytes)
                            {
                                self.check_client_event(client_event);
                            }
                            self.propagate_client_close(index);
                        }
                    }
                    ConnectionEvent::Evicted(..) | ConnectionEvent::KeptAlive(..) => {
                        unreachable!("there is no strain")
                    }
                    ConnectionEvent::Resume(slot) => {
                        if let Some(index) = self.client_at(front, slot) {
                            self.clients[index].readable = true;
                        }
                    }
                    ConnectionEvent::Close(slot) => {
                        if let Some(index) = self.client_at(front, slot) {
                            self.close_connection(index);
                        }
                    }
                }
            }
        }

        self.report.snapshots += self
            .process
            .as_mut()
            .map_or(0, |process| std::mem::take(&mut process.snapshots.finished));
    }

    fn check_client_event(&mut self, client_event: ClientEvent) {
        if let ClientEvent::Session(session) = client_event {
            assert_ne!(session, SessionId::NONE);
            let owners = self.clients.iter().filter(|client| client.session == session).count();
            assert_eq!(owners, 1, "seed {}: {session} was given to two clients", self.seed);
        }
        if let ClientEvent::Read { session, xid, zxid } = client_event {
            self.read_checker.note_reply(session, xid, zxid);
        }
        self.oracle.check_client_event(client_event);
    }
}
