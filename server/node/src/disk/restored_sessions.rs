//! Decides which sessions survive the AdminServer's `restore`, and removes the others from the
//! uploaded snapshot. A client is not told that a restore has removed its lock, unless its session
//! expires.

use oxkeeper_proto::SessionId;
use oxkeeper_store::RealDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotEncoder, SnapshotReader};
use oxkeeper_tree::Tree;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::path::Path;

/// A snapshot's body begins with the number of sessions. Each then has its id and its timeout.
const COUNT_BYTES: usize = size_of::<i32>();
const SESSION_BYTES: usize = size_of::<i64>() + size_of::<i32>();

/// A session's ephemeral znodes: each path with its `czxid`, `mzxid` and `aversion`.
type Ephemerals = BTreeMap<String, (i64, i64, i32)>;

/// The sessions of a snapshot.
#[derive(Debug)]
pub(super) struct RestoredSessions(BTreeMap<SessionId, Ephemerals>);

impl RestoredSessions {
    pub(super) fn of(snapshot: &Tree) -> Self {
        let sessions = snapshot.sessions().map(|(session, _)| session);
        Self(sessions.map(|session| (session, ephemerals(snapshot, session))).collect())
    }

    /// Returns the sessions whose ephemerals differ in the tree that the snapshot replaces. Those
    /// that this tree lacks count too: after a wipe, nothing shows what their clients have created.
    pub(super) fn changed_from(&self, replaced: &Tree) -> BTreeSet<SessionId> {
        let changed = self.0.iter().filter(|(session, restored)| {
            replaced.session_timeout_ms(**session).is_none()
                || ephemerals(replaced, **session) != **restored
        });
        changed.map(|(session, _)| *session).collect()
    }
}

fn ephemerals(tree: &Tree, session: SessionId) -> Ephemerals {
    let entry = |path: String| {
        let stat = tree.get(&path)?.stat();
        Some((path, (stat.czxid, stat.mzxid, stat.aversion)))
    };
    tree.ephemerals(session).filter_map(entry).collect()
}

/// Copies a verified snapshot, whose body has `body_bytes`, without some sessions. The digest does
/// not cover sessions, and a start deletes the ephemerals of missing ones.
///
/// # Errors
/// A file cannot be read or written.
pub(super) fn copy_without(
    sessions: &BTreeSet<SessionId>,
    from: &Path,
    body_bytes: u64,
    to: &File,
    compression: Compression,
) -> io::Result<()> {
    let mut body = SnapshotReader::open(&RealDisk::shared(), from)?.take(body_bytes);
    let mut count = [0; COUNT_BYTES];
    body.read_exact(&mut count)?;

    let mut kept = Vec::new();
    for _ in 0..i32::from_be_bytes(count) {
        let mut entry = [0; SESSION_BYTES];
        body.read_exact(&mut entry)?;
        let id = i64::from_be_bytes(*entry.first_chunk().expect("an entry begins with its id"));
        if !sessions.contains(&SessionId(id)) {
            kept.push(entry);
        }
    }

    let mut encoder = SnapshotEncoder::new(BufWriter::new(to), compression)?;
    encoder.write_all(&(kept.len() as i32).to_be_bytes())?;
    encoder.write_all(kept.as_flattened())?;
    io::copy(&mut body, &mut encoder)?;
    encoder.finish(body.into_inner().finish()?)?.flush()?;
    to.sync_all()
}
