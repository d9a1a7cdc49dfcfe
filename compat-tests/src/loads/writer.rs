//! A client of the ensemble tests that creates numbered nodes.

use crate::clients::client::Client;
use crate::clients::wire::request;
use crate::servers::ensemble::Ensemble;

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
