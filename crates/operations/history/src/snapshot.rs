//! Streams a snapshot file and keeps only the znodes that a history query selects.

use crate::entry::{Data, Kind, Value};
use crate::error::Error;
use crate::files::History;
use crate::query::Scope;
use crate::subtree::{Node, Retention, Subtree};
use oxkeeper_proto::owner::{CONTAINER_OWNER, TTL_MASK};
use oxkeeper_proto::snapshot_body::{BodyReader, LengthField};
use oxkeeper_proto::{AclEntry, SessionId, Zxid, acl, java_string, path};
use oxkeeper_store::snapshot::SnapshotReader;
use oxkeeper_store::walk::DataFile;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead};

/// The longest znode path, ACL scheme or ACL id that is accepted. A greater length counts as
/// corruption, so that a corrupt length field cannot cause a huge allocation.
const MAX_TEXT_BYTES: usize = 16 << 20;
/// The id of the ACL that allows everything, which is not in the table.
const OPEN_ACL: i64 = -1;

/// Which transactions a snapshot contains.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coverage {
    /// The latest zxid whose changes the snapshot contains. ZooKeeper writes a snapshot while
    /// transactions continue, so the state is exact only once the log is replayed up to here.
    pub exact_from: Zxid,
    /// The highest transaction zxid that appears in the snapshot and is not above the zxid in its
    /// name.
    pub last_change: Zxid,
}

/// Why a snapshot could not be read to its end.
enum Failure {
    /// This snapshot is of no use, but another one may be.
    File(io::Error),
    /// The search has run out of time or memory.
    Budget(Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Budget(error)
    }
}

impl History<'_> {
    /// Fills a blank subtree from a snapshot. The inner error says why the file cannot be used.
    pub(crate) fn read_snapshot(
        &self,
        file: &DataFile,
        subtree: &mut Subtree<'_>,
    ) -> Result<Result<Coverage, String>, Error> {
        let found = match self.read_nodes(file, subtree) {
            Ok(coverage) => Ok(coverage),
            Err(Failure::Budget(error)) => return Err(error),
            Err(Failure::File(error)) => Err(match error.kind() {
                io::ErrorKind::NotFound => format!("{} was purged during the search", file.name),
                io::ErrorKind::UnexpectedEof => format!("{} is incomplete or corrupt", file.name),
                _ => format!("{} cannot be read: {error}", file.name),
            }),
        };
        self.coverages.borrow_mut().insert(file.name.clone(), found.clone());
        Ok(found)
    }

    /// Returns what a snapshot contains; `None` if it cannot be read.
    pub(crate) fn coverage_of(&self, file: &DataFile) -> Result<Option<Coverage>, Error> {
        if let Some(known) = self.coverages.borrow().get(&file.name) {
            return Ok(known.clone().ok());
        }
        // No valid path contains a NUL, so this scope selects no znode.
        let empty_scope = Scope::node("\0");
        Ok(self
            .read_snapshot(file, &mut Subtree::new(&empty_scope, Retention::All, usize::MAX))?
            .ok())
    }

    /// Returns the newest snapshot in which a session is open.
    ///
    /// # Errors
    /// The budget is spent.
    pub fn last_snapshot_with(&self, session: SessionId) -> Result<Option<Zxid>, Error> {
        for file in self.files.snapshots.iter().rev() {
            let mut has_session = false;
            let read = |mut body: Body<'_>| body.sessions(|id, _| has_session |= id == session.0);
            match self.body(file).and_then(read) {
                Err(Failure::Budget(error)) => return Err(error),
                Ok(()) if has_session => return Ok(Some(file.zxid)),
                Ok(()) | Err(Failure::File(_)) => {}
            }
        }
        Ok(None)
    }

    fn body(&self, file: &DataFile) -> Result<Body<'_>, Failure> {
        self.charge_file_open()?;
        let reader = SnapshotReader::open(&self.files.disk, &self.files.snapshot_path(file))?;
        Ok(Body { history: self, reader })
    }

    fn read_nodes(&self, file: &DataFile, subtree: &mut Subtree<'_>) -> Result<Coverage, Failure> {
        let mut body = self.body(file)?;
        // Collect the session ids that look like a TTL, so that their ephemeral znodes are not
        // mistaken for TTL znodes.
        let mut ttl_like_sessions = BTreeSet::new();
        body.sessions(|id, _| ttl_like_sessions.extend(is_like_ttl(id).then_some(id)))?;
        // Skip the ACL table, which may be as large as the tree. `read_acls` reads it later, when
        // the ids of the wanted ACLs are known.
        body.acls(|_| false, |_, _| Ok(()))?;

        let mut paths_by_acl: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        let mut coverage = Coverage { exact_from: file.zxid, last_change: Zxid::ZERO };

        // Adds a zxid that appears in the snapshot to `coverage`. No transaction has counter 0, so
        // such a zxid is not a change.
        let mut observe = |zxid: Zxid| {
            coverage.exact_from = coverage.exact_from.max(zxid);
            if zxid <= file.zxid && zxid.counter() != 0 {
                coverage.last_change = coverage.last_change.max(zxid);
            }
        };

        let mut name = Vec::new();
        let mut data = Vec::new();
        while body.next_path(&mut name)? {
            // The root has the empty path.
            let path: &[u8] = if name.is_empty() { b"/" } else { &name };
            let is_wanted = subtree.scope.contains(path);
            let has_value = is_wanted && subtree.keep == Retention::All;
            let length = body.length(LengthField::Data)?;
            if has_value {
                subtree.check_budget(length.unwrap_or(0))?;
            }
            body.bytes(length.unwrap_or(0), has_value.then_some(&mut data))?;

            let acl = i64::from_be_bytes(body.array()?);
            let stat = body.stat()?;

            // Ignore the zxids of `/zookeeper/config`. Members write that znode without a
            // transaction, and use the configuration's version as its zxid.
            if path != path::CONFIG.as_bytes() {
                for zxid in [stat.czxid, stat.mzxid, stat.pzxid] {
                    observe(Zxid(zxid));
                }
            }

            let kind = match stat.ephemeral_owner {
                0 => Kind::Persistent,
                CONTAINER_OWNER => Kind::Container,
                id if is_like_ttl(id) && !ttl_like_sessions.contains(&id) => {
                    Kind::Ttl(id & TTL_MASK)
                }
                id => Kind::Ephemeral(SessionId(id)),
            };
            if !is_wanted || !subtree.retains(kind) {
                continue;
            }

            let path = java_string::decode(path);
            let mut value = Value::default();
            if has_value {
                value.data = Data::of(length.map(|_| &data[..]));
                match acl {
                    OPEN_ACL => value.acl = Some(acl::open()),
                    id => paths_by_acl.entry(id).or_default().push(path.to_string()),
                }
            }
            subtree.insert(&path, Node { value, kind, next_sequence: stat.cversion });
            subtree.check_budget(0)?;
        }

        let end = body.reader.finish()?;
        for zxid in end.last_zxid.into_iter().chain(end.digest.map(|digest| digest.zxid)) {
            observe(zxid);
        }

        if !paths_by_acl.is_empty() {
            self.read_acls(file, &paths_by_acl, subtree)?;
        }
        subtree.is_complete = true;
        Ok(coverage)
    }

    /// Reads the snapshot's ACL table, and gives the znodes in `paths_by_acl` their ACLs. The table
    /// of a fuzzy snapshot may lack an id. Such a znode's ACL stays unknown until the log sets it.
    fn read_acls(
        &self,
        file: &DataFile,
        paths_by_acl: &BTreeMap<i64, Vec<String>>,
        subtree: &mut Subtree<'_>,
    ) -> Result<(), Failure> {
        let mut body = self.body(file)?;
        body.sessions(|_, _| {})?;
        let assign = |id, entries: Vec<AclEntry>| {
            let list: oxkeeper_proto::AclList = entries.into();
            for path in &paths_by_acl[&id] {
                subtree.change(path, |value| value.acl = Some(list.clone()));
            }
            subtree.check_budget(0).map_err(Failure::Budget)
        };
        body.acls(|id| paths_by_acl.contains_key(&id), assign)
    }
}

/// Returns whether an `ephemeralOwner` has the prefix of a TTL znode: `0xff0000` in current
/// releases, or `0x800000` in ZooKeeper 3.5.3. A session id begins with its server's id, so the
/// sessions of servers 255 and 128 can have these prefixes too.
fn is_like_ttl(owner: i64) -> bool {
    matches!(owner as u64 >> 40, 0xff_0000 | 0x80_0000)
}

/// Decodes the fields of a snapshot's body, and counts the bytes against the budget.
struct Body<'a> {
    history: &'a History<'a>,
    reader: SnapshotReader,
}

impl BodyReader for Body<'_> {
    type Error = Failure;

    fn source(&mut self) -> &mut impl BufRead {
        &mut self.reader
    }

    fn check_length(field: LengthField, value: i32) -> Result<Option<usize>, Failure> {
        let is_text = matches!(field, LengthField::Path | LengthField::AclText);
        match usize::try_from(value) {
            Ok(length) if !is_text || length <= MAX_TEXT_BYTES => Ok(Some(length)),
            Err(_) if value == -1 => Ok(None),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "corrupt length field").into()),
        }
    }

    #[inline]
    fn charge(&self, bytes: usize) -> Result<(), Failure> {
        self.history.charge_bytes(bytes).map_err(Failure::Budget)
    }
}
