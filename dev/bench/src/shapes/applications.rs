//! The loads of applications.
//!
//! Curator's are the requests that its version 5.7 sends. The others are models of what their
//! programs keep in ZooKeeper and of how they use it. Clients move in step: a write's events have
//! arrived before anybody reacts to them. So every server gets the same requests, and the length of
//! each reply is known.

use super::clients::Clients;
use super::request::Mode::{Ephemeral, EphemeralSequential, Persistent, Sequential};
use super::request::{
    Request, SEQUENCE_DIGITS, check, create, create_empty, create2, data, delete, delete_version,
    exists, get, list, multi, set,
};
use super::runner::Runner;
use crate::echo::DATA_BYTES;
use crate::report::grouped;
use std::io;

/// Returns a UUID as text, always the same for a number.
pub(super) fn uuid(number: usize) -> String {
    let hex = format!("{:032x}", fastrand::Rng::with_seed(number as u64).u128(..));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// Solr: the state of a collection changes, and all who watch it read it again.
pub(super) fn herd(runner: &mut Runner<'_>) -> io::Result<()> {
    const STATE_BYTES: usize = 500_000;
    let (sessions, path) = (runner.size(5000), format!("{}/state.json", runner.root));
    let mut clients = runner.connect_to_all(sessions)?;
    let read_all = |clients: &mut Clients, bytes| {
        (0..sessions).for_each(|session| clients.queue(session, [get(&path, bytes, true)]));
        clients.wait(0)
    };
    clients.queue(0, [create(&path, &data(DATA_BYTES), Persistent)]);
    clients.wait(0)?;
    clients.sync()?;
    read_all(&mut clients, DATA_BYTES)?;
    let title = format!("Solr: {} clients read 500 KB again", grouped(sessions));
    runner.measure_with_bystanders(("herd", title), &mut clients, |clients| {
        clients.queue(0, [set(&path, &data(STATE_BYTES))]);
        clients.wait(sessions)?;
        read_all(clients, STATE_BYTES)
    })?;
    clients.close()
}

/// Curator's `InterProcessMutex`. Whoever releases the lock asks for it again at once.
pub(super) fn lock(runner: &mut Runner<'_>) -> io::Result<()> {
    const HOST: &[u8] = b"10.20.30.40";
    let (contenders, root) = (runner.size(1000), runner.root.clone());
    let mut clients = runner.connect_to_all(contenders)?;
    // Attempts are numbered as the server numbers their znodes. The session of one is its number
    // modulo that of the contenders.
    let prefix = |attempt: usize| format!("{root}/_c_{}-lock-", uuid(attempt));
    let path = |attempt: usize| format!("{}{attempt:010}", prefix(attempt));
    let name_bytes = path(0).len() - root.len() - 1;
    let contend = |clients: &mut Clients, attempt: usize| {
        let own = create2(&prefix(attempt), HOST, EphemeralSequential);
        let all = list(&root, contenders.min(attempt + 1), name_bytes, false);
        let predecessor = attempt.checked_sub(1).map(|before| get(&path(before), HOST.len(), true));
        clients.queue(attempt % contenders, [own, all].into_iter().chain(predecessor));
        clients.wait(0)
    };
    (0..contenders).try_for_each(|attempt| contend(&mut clients, attempt))?;
    let title = format!("Curator: a lock with {} contenders", grouped(contenders));
    runner.repeat(("lock", title), &mut clients, usize::MAX, |clients, holder| {
        clients.queue(holder % contenders, [delete(&path(holder))]);
        clients.wait(1)?;
        clients.queue((holder + 1) % contenders, [list(&root, contenders - 1, name_bytes, false)]);
        clients.wait(0)?;
        contend(clients, holder + contenders)
    })?;
    clients.close()
}

/// Curator's `DistributedQueue`. Producers do not wait for their replies. The consumer watches the
/// queue, so each entry that it takes makes it list all others again.
pub(super) fn queue(runner: &mut Runner<'_>) -> io::Result<()> {
    const PRODUCERS: usize = 4;
    const ENTRY_BYTES: usize = 100;
    let (entries, root) = (runner.size(100_000) / PRODUCERS * PRODUCERS, runner.root.clone());
    let path = |entry: usize| format!("{root}/queue-{entry:010}");
    let all = |taken: usize| list(&root, entries - taken, "queue-".len() + SEQUENCE_DIGITS, true);
    let mut clients = runner.connect_to_all(PRODUCERS)?;
    let put = create2(&format!("{root}/queue-"), &data(ENTRY_BYTES), Sequential);
    let title = format!("Curator: {} entries are put into a queue", grouped(entries));
    runner.measure(("queue-put", title), &mut clients, |clients| {
        for producer in 0..PRODUCERS {
            clients.queue(producer, std::iter::repeat_n(put.clone(), entries / PRODUCERS));
        }
        clients.pipeline(100, 0)
    })?;
    clients.sync()?;
    clients.queue(0, [all(0)]);
    clients.wait(0)?;
    let title = "Curator: a consumer takes entries from that queue".to_string();
    let taken =
        runner.repeat(("queue-take", title), &mut clients, entries / 4, |clients, entry| {
            let path = path(entry);
            clients.queue(
                0,
                [get(&path, ENTRY_BYTES, false), delete_version(&path, 0), all(entry + 1)],
            );
            clients.wait(1)
        })?;
    clients.close()?;
    let mut cleaner = runner.connect_to_leader(1)?;
    cleaner.write_in_batches(0, (taken..entries).map(|entry| delete(&path(entry))))?;
    cleaner.close()
}

/// A replicated table of ClickHouse, with two replicas.
struct Table {
    path: String,
    /// The sessions of the replicas. The first one inserts.
    sessions: [usize; 2],
}

impl Table {
    const ENTRY_BYTES: usize = 230;
    const HEADER_BYTES: usize = 60;
    const POINTER: &[u8] = b"1000000";

    fn replica(&self, replica: usize, rest: &str) -> String {
        format!("{}/replicas/clickhouse-{replica}.analytics.svc.cluster.local{rest}", self.path)
    }

    fn skeleton(&self) -> Vec<Request> {
        let shared =
            ["", "/log", "/blocks", "/block_numbers", "/block_numbers/202601", "/replicas"];
        let own = ["", "/parts", "/queue", "/host", "/columns", "/log_pointer"];
        let shared = shared.iter().map(|rest| format!("{}{rest}", self.path));
        let own = (0..2).flat_map(|replica| own.map(|rest| self.replica(replica, rest)));
        shared.chain(own).map(|path| create(&path, Self::POINTER, Persistent)).collect()
    }

    /// The znodes that an insert leaves: its entry in the log, the hash of its block, and its part
    /// on each replica.
    fn traces(&self, insert: usize) -> [String; 4] {
        let mut random = fastrand::Rng::with_seed(insert as u64);
        let part = format!("/parts/202601_{insert:07}_{insert:07}_0");
        [
            format!("{}/log/log-{insert:010}", self.path),
            format!("{}/blocks/202601_{:020}_{:020}", self.path, random.u64(..), random.u64(..)),
            self.replica(0, &part),
            self.replica(1, &part),
        ]
    }

    /// Lists, on a replica, the directory of one of the traces.
    fn list(&self, clients: &mut Clients, replica: usize, trace: usize, names: usize) {
        let path = &self.traces(0)[trace];
        let (parent, name) = path.rsplit_once('/').expect("a path");
        clients.queue(self.sessions[replica], [list(parent, names, name.len(), trace == 0)]);
    }

    /// The first replica looks for a duplicate, takes a block number and commits the part. The same
    /// multi removes the traces of the oldest insert, which ClickHouse leaves to another thread.
    fn insert(&self, clients: &mut Clients, round: usize, kept: usize) {
        let [_, block, part, _] = self.traces(kept + round);
        let number = format!("{}/block_numbers/202601/block-", self.path);
        let reserve =
            [create_empty(&block), delete(&block), create(&number, b"", EphemeralSequential)];
        let commit = [
            create(&format!("{}/log/log-", self.path), &data(Self::ENTRY_BYTES), Sequential),
            delete(&format!("{number}{round:010}")),
            create(&block, &data(24), Persistent),
            create(&part, &data(Self::HEADER_BYTES), Persistent),
        ];
        let oldest = self.traces(round).map(|path| delete(&path));
        clients.queue(self.sessions[0], [multi(reserve), multi(commit.into_iter().chain(oldest))]);
    }

    /// Each replica copies the new entry of the log to its queue, and the second fetches the part.
    fn replicate(&self, clients: &mut Clients, round: usize, kept: usize) {
        let [entry, _, source, part] = self.traces(kept + round);
        for (replica, session) in self.sessions.into_iter().enumerate() {
            let (pointer, task) =
                (self.replica(replica, "/log_pointer"), self.replica(replica, "/queue/queue-"));
            self.list(clients, replica, 0, kept);
            let copy = create(&task, &data(Self::ENTRY_BYTES), Sequential);
            let pull = [
                get(&pointer, Self::POINTER.len(), false),
                get(&entry, Self::ENTRY_BYTES, false),
                multi([copy, set(&pointer, Self::POINTER)]),
            ];
            clients.queue(session, pull);
            if replica == 1 {
                let add = create(&part, &data(Self::HEADER_BYTES), Persistent);
                let fetch = [
                    exists(&source, false),
                    get(&self.replica(0, "/host"), Self::POINTER.len(), false),
                    multi([check(&self.replica(1, "/columns")), add]),
                ];
                clients.queue(session, fetch);
            }
            clients.queue(session, [delete(&format!("{task}{round:010}"))]);
            // The search for old blocks and parts.
            if round.is_multiple_of(10) {
                self.list(clients, replica, 1, kept);
                self.list(clients, replica, 2 + replica, kept);
            }
        }
    }
}

/// ClickHouse: inserts into replicated tables. The tables of a server share its session.
pub(super) fn clickhouse(runner: &mut Runner<'_>) -> io::Result<()> {
    const SESSIONS: usize = 16;
    const TABLES: usize = 32;
    let kept = runner.size(300);
    let table = |number: usize| Table {
        path: format!("{}/clickhouse-tables-{}-shard-{:02}", runner.root, uuid(number), number % 8),
        sessions: [2 * number % SESSIONS, 2 * number % SESSIONS + 1],
    };
    let tables: Vec<Table> = (0..TABLES).map(table).collect();
    let traces = |first: usize| {
        tables.iter().flat_map(move |table| (first..first + kept).flat_map(|at| table.traces(at)))
    };
    let mut clients = runner.connect_to_all(SESSIONS)?;
    clients.write_in_batches(0, tables.iter().flat_map(Table::skeleton))?;
    clients.write_in_batches(0, traces(0).map(|path| create(&path, &data(60), Persistent)))?;
    clients.sync()?;
    for table in &tables {
        (0..2).for_each(|replica| table.list(&mut clients, replica, 0, kept));
    }
    clients.wait(0)?;
    let title = format!("ClickHouse: inserts into {TABLES} tables with {kept} parts");
    let rounds =
        runner.repeat(("clickhouse", title), &mut clients, usize::MAX, |clients, round| {
            for table in &tables {
                table.insert(clients, round, kept);
            }
            clients.pipeline(TABLES * 2 / SESSIONS, 2 * TABLES)?;
            for table in &tables {
                table.replicate(clients, round, kept);
            }
            clients.pipeline(TABLES * 2 / SESSIONS, 0)
        })?;
    clients.close()?;
    let mut cleaner = runner.connect_to_leader(1)?;
    cleaner.write_in_batches(0, traces(rounds).map(|path| delete(&path)))?;
    cleaner.close()
}

/// Helix: the controller sends each participant a message. The participant changes one of its
/// current states, all of which the controller watches, and deletes the message.
pub(super) fn helix(runner: &mut Runner<'_>) -> io::Result<()> {
    const RESOURCES: usize = 50;
    const RECORD_BYTES: usize = 1000;
    let (participants, root) = (runner.size(200), runner.root.clone());
    let controller = participants;
    let instance = |at: usize| format!("{root}/participant-{at:04}.storage.example.com_12000");
    let messages = |at: usize| format!("{}/MESSAGES", instance(at));
    let states = |at: usize| format!("{}/CURRENTSTATES", instance(at));
    let state = |at: usize, turn: usize| format!("{}/resource-{:03}", states(at), turn % RESOURCES);
    let inbox = |at: usize, names: usize| list(&messages(at), names, uuid(0).len(), true);
    let record = data(RECORD_BYTES);
    let mut clients = runner.connect_to_all(participants + 1)?;
    for at in 0..participants {
        let directories = [instance(at), messages(at), states(at)].map(|path| create_empty(&path));
        let current = (0..RESOURCES).map(|turn| create(&state(at, turn), &record, Ephemeral));
        clients.queue(at, [multi(directories.into_iter().chain(current)), inbox(at, 0)]);
    }
    clients.wait(0)?;
    clients.sync()?;
    for at in 0..participants {
        clients.queue(controller, (0..RESOURCES).map(|turn| exists(&state(at, turn), true)));
    }
    clients.pipeline(100, 0)?;
    let title = format!(
        "Helix: transitions of {participants} participants with {} watched states",
        grouped(participants * RESOURCES)
    );
    runner.repeat(("helix", title), &mut clients, usize::MAX, |clients, turn| {
        let message = |at: usize| format!("{}/{}", messages(at), uuid(turn * participants + at));
        let everybody = || 0..participants;
        clients.queue(controller, everybody().map(|at| create(&message(at), &record, Persistent)));
        clients.pipeline(100, participants)?;
        for at in everybody() {
            let (message, state) = (message(at), state(at, turn));
            let read = [inbox(at, 1), get(&message, RECORD_BYTES, false), set(&message, &record)];
            let change = [get(&state, RECORD_BYTES, false), set(&state, &record)];
            clients
                .queue(at, read.into_iter().chain(change).chain([delete(&message), inbox(at, 0)]));
        }
        clients.wait(2 * participants)?;
        for state in everybody().map(|at| state(at, turn)) {
            clients.queue(controller, [exists(&state, true), get(&state, RECORD_BYTES, false)]);
        }
        clients.pipeline(100, 0)
    })?;
    clients.close()
}

/// Dubbo: one instance after the other withdraws its services and offers them again. Each time,
/// the consumers of these services list their providers, whose names are whole URLs.
pub(super) fn dubbo(runner: &mut Runner<'_>) -> io::Result<()> {
    /// Services of an application. Its instances consume those of the next application.
    const SERVICES: usize = 20;
    const APPLICATIONS: usize = 10;
    let (replicas, root) = (runner.size(50), runner.root.clone());
    let instances = replicas * APPLICATIONS;
    let services = |instance: usize| {
        let (root, application) = (&root, instance % APPLICATIONS);
        (0..SERVICES).map(move |at| format!("{root}/com.example.app{application}.Service{at:02}"))
    };
    let url = |instance: usize| {
        let options = "%26anyhost%3Dtrue%26side%3Dprovider%26methods%3Dfind%2Csave".repeat(4);
        format!("dubbo%3A%2F%2Fhost-{instance:06}%3A20880%3Fdubbo%3D2.0.2{options}")
    };
    let offers = |instance| services(instance).map(move |service| service + "/" + &url(instance));
    let offer = |instance| offers(instance).map(|path| create(&path, b"10.20.30.40", Ephemeral));
    let look_up = |clients: &mut Clients, consumer: usize, providers: usize| {
        let lists = services(consumer + 1).map(|path| list(&path, providers, url(0).len(), true));
        clients.queue(consumer, lists);
    };
    let mut clients = runner.connect_to_all(instances)?;
    clients.write_in_batches(
        0,
        (0..APPLICATIONS).flat_map(services).map(|path| create_empty(&path)),
    )?;
    (0..instances).for_each(|instance| clients.queue(instance, [multi(offer(instance))]));
    clients.wait(0)?;
    clients.sync()?;
    (0..instances).for_each(|consumer| look_up(&mut clients, consumer, replicas));
    clients.wait(0)?;
    let title = format!(
        "Dubbo: restarts among {instances} instances with {} ephemerals and as many watches",
        grouped(instances * SERVICES)
    );
    runner.repeat(("dubbo", title), &mut clients, usize::MAX, |clients, turn| {
        let instance = turn % instances;
        let withdraw: Vec<Request> = offers(instance).map(|path| delete(&path)).collect();
        for (writes, providers) in [(withdraw, replicas - 1), (offer(instance).collect(), replicas)]
        {
            clients.queue(instance, writes);
            clients.wait(replicas * SERVICES)?;
            let first = (instance + APPLICATIONS - 1) % APPLICATIONS;
            for consumer in (first..instances).step_by(APPLICATIONS) {
                look_up(clients, consumer, providers);
            }
            clients.wait(0)?;
        }
        Ok(())
    })?;
    clients.close()
}
