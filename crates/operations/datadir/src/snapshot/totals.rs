//! Sums up a snapshot for verification, with or without building its tree.

use super::{Body, load_from_disk, visit_nodes};
use crate::Failure;
use oxkeeper_java_text::os_error_text;
use oxkeeper_store::DiskRef;
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_tree::TreeOptions;
use oxkeeper_tree::digest::node_digest;
use std::io;
use std::path::Path;

pub(super) struct Totals {
    pub nodes: usize,
    pub sessions: usize,
    pub digest: u64,
    /// Whether any path that the digest covers is not ASCII. A JVM may have hashed such a path in
    /// another charset.
    pub has_non_ascii_path: bool,
    /// The sections after the nodes, or why they are invalid.
    pub end: Result<SnapshotEnd, String>,
}

impl Totals {
    /// Computes the totals by loading the whole tree.
    pub(super) fn load(disk: &DiskRef, file: &Path) -> Result<Self, Failure> {
        let snapshot = load_from_disk(disk, file, TreeOptions::default())?;
        Ok(Self {
            // As in Java, `node_count` counts the root twice.
            nodes: snapshot.tree.node_count() - 1,
            sessions: snapshot.sessions.len(),
            digest: snapshot.tree.digest(),
            has_non_ascii_path: snapshot.tree.has_non_ascii_path(),
            end: snapshot.end,
        })
    }

    /// Computes the totals while holding one znode at a time.
    pub(super) fn scan(disk: &DiskRef, file: &Path) -> io::Result<Self> {
        let sessions = Body::open(disk, file)?.session_count()?;

        let mut nodes = 0;
        let mut digest = 0u64;
        let mut has_non_ascii_path = false;
        let reader = visit_nodes(disk, file, |path, data, stat| {
            nodes += 1;
            digest = digest.wrapping_add(node_digest(path, Some(data), &stat).0.into());
            // The digest does not cover the znodes below `/zookeeper`.
            has_non_ascii_path |= !path.is_ascii() && !path.starts_with("/zookeeper/");
        })?;

        let end = reader.finish().map_err(|error| os_error_text(&error));
        Ok(Self { nodes, sessions, digest, has_non_ascii_path, end })
    }
}
