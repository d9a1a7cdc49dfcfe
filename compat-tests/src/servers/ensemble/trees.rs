//! Reads the members' trees and compares them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use oxkeeper_testkit::TIMEOUT;

use super::{Ensemble, POLL};
use crate::clients::client::Client;
use crate::clients::connection::ConnectRequest;
use crate::clients::wire::{Reader, Request, op, request};
use crate::servers::subject::{OldRelease, Subject, four_letter};

impl Ensemble {
    /// Compares the trees of all running members node by node, and the digests that they recorded
    /// for each other. Returns the number of nodes.
    ///
    /// # Panics
    /// At the first difference.
    pub fn assert_same_tree_on_all(&self) -> usize {
        let running: Vec<usize> =
            self.all_members().into_iter().filter(|index| self.is_running(*index)).collect();
        self.assert_same_tree_on(&running)
    }

    /// As [`Ensemble::assert_same_tree_on_all`], for these members only: a leader may refuse
    /// clients.
    ///
    /// # Panics
    /// At the first difference.
    pub fn assert_same_tree_on(&self, running: &[usize]) -> usize {
        let mut trees: Vec<Tree> =
            running.iter().map(|index| read_tree(self.address(*index))).collect();
        if self.plan.has_3_4() {
            // It has the child `config` on 3.4 only after a snapshot from a later version.
            for tree in &mut trees {
                tree.remove("/zookeeper");
            }
        }
        for (index, tree) in running.iter().zip(&trees).skip(1) {
            if let Some(difference) = difference(&trees[0], tree) {
                panic!(
                    "servers {} and {} differ: {difference}; {}",
                    running[0] + 1,
                    index + 1,
                    self.modes()
                );
            }
        }
        let mut digests: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut mismatches = BTreeSet::new();
        let has_java = self.plan.voters.iter().any(|subject| *subject != Subject::Oxkeeper);
        for &index in running {
            // A snapshot from a Java server contains changes after the zxid in its name, so a Java
            // learner finds the digests of the transactions in between wrong, and `hash` may list one.
            let count = self.mntr(index).get("digest_mismatches_count").cloned();
            if !has_java || self.members[index].server.subject == Subject::Oxkeeper {
                mismatches.extend(count);
            } else if count.is_some_and(|count| count != "0") {
                continue;
            }
            // Each server keeps the digests of recent zxids that are a multiple of 128.
            let has_digests = !matches!(
                self.members[index].server.subject,
                Subject::Old(release) if release < OldRelease::V3_6_4
            );
            let hashes = has_digests.then(|| four_letter(self.address(index), b"hash").ok());
            for line in hashes.flatten().unwrap_or_default().lines() {
                let (zxid, digest) =
                    line.split_once(": ").unwrap_or_else(|| panic!("hash: {line:?}"));
                digests.entry(zxid.to_owned()).or_default().insert(digest.to_owned());
            }
        }
        // Java's leader announces wrong digests for some rare transactions. All of our servers that
        // ran at the time count them alike.
        if has_java {
            mismatches.insert("0".to_owned());
        }
        let is_consistent =
            mismatches.contains("0") && mismatches.len() <= 1 + usize::from(has_java);
        assert!(
            is_consistent,
            "members count different digest mismatches: {mismatches:?}; {}",
            self.modes()
        );
        for (zxid, found) in &digests {
            assert_eq!(found.len(), 1, "digests at zxid {zxid}: {found:?}");
        }
        trees[0].len()
    }
}

/// A member's tree: for each path the bytes of data, Stat and ACL, and the names of the children.
pub type Tree = BTreeMap<String, Vec<u8>>;

/// Reads a member's whole tree through its client port, after a sync.
///
/// # Panics
/// If the member does not reply.
pub fn read_tree(address: SocketAddr) -> Tree {
    let connect = ConnectRequest { timeout_ms: 30_000, ..ConnectRequest::default() };
    // A Java server without a leader may never answer the connect request.
    let mut client = POLL.for_some(format!("a session at {address}"), || {
        Client::try_handshake(address, &connect, Duration::from_secs(5))
    });
    client.reply_timeout = TIMEOUT;
    client.call(&request::path(op::SYNC, "/"));
    let mut tree = Tree::new();
    let mut level = vec!["/".to_owned()];
    while !level.is_empty() {
        let mut next = Vec::new();
        for paths in level.chunks(100) {
            let requests: Vec<Request> = paths
                .iter()
                .flat_map(|path| {
                    [
                        request::read(op::DATA, path, false),
                        request::path(op::ACL, path),
                        request::read(op::CHILDREN, path, false),
                    ]
                })
                .collect();
            let replies = client.call_all(&requests);
            for (path, replies) in paths.iter().zip(replies.chunks(3)) {
                let names =
                    Reader::new(replies[2].body()).strings().ok().flatten().unwrap_or_default();
                let mut names: Vec<String> = names
                    .into_iter()
                    .flatten()
                    .map(|name| String::from_utf8_lossy(name).into_owned())
                    .collect();
                names.sort();
                let mut bytes = [replies[0].body(), replies[1].body()].concat();
                bytes.extend(names.join("/").into_bytes());
                // Its client addresses depend on the file that each member has read.
                if path != "/zookeeper/config" {
                    tree.insert(path.clone(), bytes);
                }
                let parent = if path == "/" { "" } else { path };
                next.extend(names.into_iter().map(|name| format!("{parent}/{name}")));
            }
        }
        level = next;
    }
    // The server may close the connection before it replies.
    let _ = client.try_call(&request::without_body(op::CLOSE_SESSION));
    tree
}

/// Describes the first difference between two trees.
pub fn difference(one: &Tree, other: &Tree) -> Option<String> {
    let paths: BTreeSet<&String> = one.keys().chain(other.keys()).collect();
    let show = |bytes: Option<&Vec<u8>>| {
        bytes.map_or("nothing".to_owned(), |bytes| bytes.escape_ascii().to_string())
    };
    let path = paths.into_iter().find(|path| one.get(*path) != other.get(*path))?;
    Some(format!("{path}: {} and {}", show(one.get(path)), show(other.get(path))))
}
