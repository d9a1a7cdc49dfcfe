//! Helpers of the ensemble tests: a client that creates numbered nodes, and the checks after a
//! load.

use crate::client::Client;
use crate::consistency::{SyncGuarantee, find_violations};
use crate::ensemble::{Ensemble, read_tree};
use crate::recorded_load::{RecordedLoad, lost_writes_on_server};
use crate::subject::Subject;
use crate::wire::request;

/// Reads after a sync must be linearizable if no Java server can lead.
fn syncs(ensemble: &Ensemble) -> SyncGuarantee {
    let is_all_oxkeeper = ensemble.plan.voters.iter().all(|subject| *subject == Subject::Oxkeeper);
    if is_all_oxkeeper { SyncGuarantee::Linearizable } else { SyncGuarantee::AsJava }
}

/// Checks the history of a load and the trees of all running members.
///
/// # Panics
/// At any violation.
pub fn assert_consistent(ensemble: &Ensemble, load: RecordedLoad) {
    let running: Vec<usize> =
        ensemble.all_members().into_iter().filter(|index| ensemble.is_running(*index)).collect();
    assert_consistent_among(ensemble, load, &running);
}

/// As [`assert_consistent`], with the members that accept clients.
///
/// # Panics
/// At any violation.
pub fn assert_consistent_among(ensemble: &Ensemble, load: RecordedLoad, members: &[usize]) {
    let history = load.end();
    let mut violations = find_violations(&history, syncs(ensemble));
    for index in members {
        violations.extend(lost_writes_on_server(ensemble.address(*index), &history));
    }
    assert!(violations.is_empty(), "{}\n{}", ensemble.modes(), violations.join("\n"));
    let nodes = ensemble.assert_same_tree_on(members);
    let reconnections: u64 = history.summaries.iter().map(|summary| summary.reconnections).sum();
    println!(
        "  {} writes acknowledged, {} requests, {reconnections} reconnections, {nodes} nodes",
        history.acknowledged(),
        history.events.len()
    );
}

/// A session that creates numbered nodes.
pub struct SequentialWriter {
    pub client: Client,
    last_number: usize,
    pub prefix: &'static str,
    pub acknowledged: Vec<String>,
}

impl SequentialWriter {
    /// Opens a session at this member, and retries until it accepts one.
    ///
    /// # Panics
    /// If that takes too long.
    pub fn open(ensemble: &Ensemble, index: usize, prefix: &'static str) -> SequentialWriter {
        let client = ensemble.wait_for(format!("a session at server {}", index + 1), || {
            Client::try_connect_with(ensemble.address(index), None, 30_000)
        });
        SequentialWriter { client, last_number: 0, prefix, acknowledged: Vec::new() }
    }

    /// Continues in a new session at this member.
    ///
    /// # Panics
    /// As [`SequentialWriter::open`].
    pub fn reconnect(self, ensemble: &Ensemble, index: usize) -> SequentialWriter {
        SequentialWriter {
            acknowledged: self.acknowledged,
            last_number: self.last_number,
            ..SequentialWriter::open(ensemble, index, self.prefix)
        }
    }

    /// Sends `count` writes without waiting and returns their paths.
    pub fn send(&mut self, count: usize) -> Vec<String> {
        let paths: Vec<String> = (1..=count)
            .map(|offset| format!("/{}{:04}", self.prefix, self.last_number + offset))
            .collect();
        self.last_number += count;
        let requests: Vec<_> = paths.iter().map(|path| request::create(path, path)).collect();
        self.client.send_all(&requests);
        paths
    }

    /// Creates `count` nodes.
    ///
    /// # Panics
    /// If one of them is not acknowledged.
    pub fn write(&mut self, count: usize) {
        for path in self.send(count) {
            assert_eq!(self.client.receive().error, 0, "{path}");
            self.acknowledged.push(path);
        }
    }

    /// Sets the data of one node `count` times.
    ///
    /// # Panics
    /// As [`SequentialWriter::write`].
    pub fn overwrite(&mut self, path: &str, count: usize) {
        self.client.call_all_ok(&vec![request::set_data(path, Some(b"again"), -1); count]);
    }
}

/// Asserts that every running member has these nodes.
///
/// # Panics
/// If a node is missing.
pub fn assert_present(ensemble: &Ensemble, paths: &[String]) {
    for index in ensemble.all_members().into_iter().filter(|index| ensemble.is_running(*index)) {
        let tree = read_tree(ensemble.address(index));
        let missing: Vec<&String> = paths.iter().filter(|path| !tree.contains_key(*path)).collect();
        assert!(missing.is_empty(), "server {} lacks {missing:?}; {}", index + 1, ensemble.modes());
    }
}

/// What clients know after [`kill_leader_with_uncommitted_writes`].
pub struct DivergedWrites {
    /// Paths that were acknowledged.
    pub acknowledged: Vec<String>,
    /// Paths that only the former leader has logged.
    pub lost: Vec<String>,
}

/// Has the last one of three voters lead, log writes that nobody else gets, and die. The second one
/// leads afterwards.
///
/// Choose long ticks, so that a leader on ZooKeeper outlasts the silence of its followers.
pub fn kill_leader_with_uncommitted_writes(ensemble: &mut Ensemble) -> DivergedWrites {
    ensemble.start_with_leader(2);
    let mut writer = SequentialWriter::open(ensemble, 2, "before");
    writer.write(20);
    // Part of its log precedes the point of truncation.
    ensemble.assert_same_tree_on_all();
    // A commit needs only one follower. With unequal logs, the wrong one could win the election.
    writer.write(1);
    for follower in [0, 1] {
        ensemble.wait_until_logged(follower, writer.acknowledged[20].as_bytes());
    }
    // An Oxkeeper leader resigns as soon as its links are closed, so the followers are only paused
    // until it has logged the writes.
    ensemble.pause(0);
    ensemble.pause(1);
    let lost = writer.send(5);
    ensemble.wait_until_logged(2, lost[4].as_bytes());
    for index in [2, 0, 1] {
        ensemble.kill(index);
    }
    let marker = lost[4].as_bytes();
    assert!(
        !ensemble.has_logged(0, marker) && !ensemble.has_logged(1, marker),
        "no other member may have logged it"
    );
    ensemble.spawn(0);
    ensemble.start(1);
    assert_eq!(ensemble.wait_for_leader(), 1, "{}", ensemble.modes());
    DivergedWrites { acknowledged: writer.acknowledged, lost }
}
