//! Loads a snapshot for the tools that print or compare it, and verifies it.

mod totals;

use self::totals::Totals;
use crate::Failure;
use oxkeeper_java_text::os_error_text;
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::snapshot_body::{ACL_ID_BYTES, BodyReader, LengthField, SESSION_BYTES};
use oxkeeper_proto::{SessionId, Zxid, java_string};
use oxkeeper_store::names;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotReader};
use oxkeeper_store::{DiskRef, RealDisk};
use oxkeeper_tree::snapshot::{Builder, Decoder, LoadError};
use oxkeeper_tree::{CHARSET_EXPLANATION, Tree, TreeOptions};
use std::io::{self, BufRead};
use std::path::Path;

/// A loaded snapshot.
pub struct Snapshot {
    /// Its state.
    pub tree: Tree,
    /// Sessions with their timeouts in milliseconds, in the order of the file.
    pub sessions: Vec<(SessionId, i32)>,
    /// zxid in the name of the file.
    pub name_zxid: Option<Zxid>,
    /// The sections after the nodes, or why they are invalid.
    pub end: Result<SnapshotEnd, String>,
}

/// Loads a snapshot, which may be compressed. Corruption after the nodes is reported in
/// [`Snapshot::end`] only, since Java's tools ignore it.
///
/// # Errors
/// The file cannot be read, or is not a snapshot.
pub fn load(path: &Path) -> Result<Snapshot, Failure> {
    load_from_disk(&RealDisk::shared(), path, TreeOptions::default())
}

pub(crate) fn load_from_disk(
    disk: &DiskRef,
    path: &Path,
    options: TreeOptions,
) -> Result<Snapshot, Failure> {
    let refused = |error: io::Error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            corrupt(path, &os_error_text(&error))
        }
        _ => Failure::of_file(path, &error),
    };
    if path.is_dir() {
        return Err(Failure::unexpected(format!(
            "{} is a directory; specify a snapshot file",
            path.display()
        )));
    }

    let mut reader = SnapshotReader::open(disk, path).map_err(refused)?;
    let mut tree =
        load_tree(&mut reader, options).map_err(|error| corrupt(path, &error.to_string()))?;
    let end = reader.finish().map_err(|error| os_error_text(&error));
    let sessions = read_sessions(disk, path).map_err(refused)?;

    let name_zxid = zxid_in_name(path);
    tree.set_last_zxid(name_zxid.unwrap_or(Zxid::ZERO));
    Ok(Snapshot { tree, sessions, name_zxid, end })
}

/// Decodes in pieces, because the reader then bounds the memory that a corrupt length can claim.
fn load_tree(reader: &mut SnapshotReader, options: TreeOptions) -> Result<Tree, LoadError> {
    let mut decoder = Decoder::new(options, |_| {});
    let mut builder = Builder::new(options);
    reader.decode_in_chunks(
        |reader, piece| decoder.next_piece(reader, piece),
        |piece| builder.add(piece),
    )?;
    builder.finish(|work| work())
}

fn zxid_in_name(path: &Path) -> Option<Zxid> {
    path.file_name().and_then(|name| names::snapshot_zxid(&name.to_string_lossy()))
}

fn corrupt(path: &Path, reason: &str) -> Failure {
    Failure::unexpected(format!(
        "{} is corrupt or not a snapshot: {reason}. Use another snapshot",
        path.display()
    ))
}

/// Reads the sessions in the order of the file, which the tree does not keep. Java prints them in
/// an order that depends on it.
fn read_sessions(disk: &DiskRef, file: &Path) -> io::Result<Vec<(SessionId, i32)>> {
    let mut sessions = Vec::new();
    Body::open(disk, file)?
        .sessions(|id, timeout_ms| sessions.push((SessionId(id), timeout_ms)))?;
    Ok(sessions)
}

/// Returns the highest zxid in the nodes of a snapshot, without loading it. If that transaction
/// wrote a znode's data, its time is known too.
pub(crate) fn latest_change(disk: &DiskRef, path: &Path) -> Result<(Zxid, Option<i64>), Failure> {
    let mut latest = (Zxid::ZERO, None);
    visit_nodes(disk, path, |znode, _, stat| latest = latest.max(last_change(znode, &stat)))
        .map_err(|error| corrupt(path, &os_error_text(&error)))?;
    Ok(latest)
}

/// Returns the highest zxid in a znode's Stat, with the mtime if that transaction created the znode
/// or wrote its data.
pub(crate) fn last_change(path: &str, stat: &StatPersisted) -> (Zxid, Option<i64>) {
    // Members write this znode without a transaction. Its mzxid is the version of their dynamic
    // configuration file, which can be far ahead after a wipe or a restore.
    if path == oxkeeper_proto::path::CONFIG {
        return (Zxid::ZERO, None);
    }

    (Zxid(stat.czxid.max(stat.mzxid)), Some(stat.mtime)).max((Zxid(stat.pzxid), None))
}

/// Passes the path, data and Stat of each znode to `visit`, and holds one znode at a time.
/// Finishing the returned reader verifies the checksums.
pub(crate) fn visit_nodes(
    disk: &DiskRef,
    file: &Path,
    mut visit: impl FnMut(&str, &[u8], StatPersisted),
) -> io::Result<SnapshotReader> {
    let mut body = Body::open(disk, file)?;
    let sessions = body.session_count()?;
    body.bytes(sessions.saturating_mul(SESSION_BYTES), None)?;
    body.acls(|_| false, |_, _| Ok(()))?;

    let mut path = Vec::new();
    let mut data = Vec::new();
    while body.next_path(&mut path)? {
        body.buffer(LengthField::Data, Some(&mut data))?;
        body.bytes(ACL_ID_BYTES, None)?;
        visit(&java_string::decode(&path), &data, body.stat()?);
    }
    Ok(body.0)
}

/// Reads the body of a snapshot without building its tree.
struct Body(SnapshotReader);

impl Body {
    fn open(disk: &DiskRef, file: &Path) -> io::Result<Self> {
        SnapshotReader::open(disk, file).map(Self)
    }

    fn session_count(&mut self) -> io::Result<usize> {
        Ok(self.length(LengthField::Sessions)?.unwrap_or(0))
    }
}

impl BodyReader for Body {
    type Error = io::Error;

    fn source(&mut self) -> &mut impl BufRead {
        &mut self.0
    }

    /// Takes any negative length for null. The checksums reveal a corrupt one.
    fn check_length(_: LengthField, value: i32) -> io::Result<Option<usize>> {
        Ok(usize::try_from(value).ok())
    }

    fn truncation_error() -> io::Error {
        io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot is truncated")
    }
}

/// Checks that an argument names a readable file.
///
/// # Errors
/// It does not. Message and exit code are Java's.
pub fn require_file(name: &str) -> Result<(), Failure> {
    let path = Path::new(name);
    let display_path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let display_path = display_path.display();
    let message = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            format!("Read permission is denied on the file '{display_path}'")
        }
        Err(_) => format!("File '{display_path}' does not exist."),
        Ok(metadata) => match std::fs::File::open(path) {
            Err(_) => format!("Read permission is denied on the file '{display_path}'"),
            Ok(_) if metadata.is_dir() => {
                format!("'{display_path}' is a directory. it must be a file.")
            }
            Ok(_) => return Ok(()),
        },
    };
    Err(Failure::usage(message))
}

/// The result of [`verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Number of nodes.
    pub nodes: usize,
    /// Number of sessions.
    pub sessions: usize,
    /// zxid in the name of the file.
    pub zxid: Option<Zxid>,
    /// Digest in the file.
    pub digest: Option<SnapshotDigest>,
    /// zxid up to which the log must be replayed before the state is exact. Java writes snapshots
    /// while transactions continue, so they may contain changes after the zxid in their name.
    pub first_exact_zxid: Zxid,
    /// Something unusual that does no harm.
    pub note: Option<String>,
    /// The first problem; `None` for a healthy snapshot.
    pub problem: Option<String>,
}

/// Checks a snapshot: header, nodes, checksums and digest.
///
/// # Errors
/// The file cannot be read. A file that is not a snapshot has a verdict.
pub fn verify(path: &Path) -> Result<Verdict, Failure> {
    verify_with(path, Totals::load)
}

/// Works like [`verify`], but holds one znode at a time. It cannot notice a duplicate path or a
/// missing parent in a file whose checksums and digest are right.
///
/// # Errors
/// As [`verify`].
pub fn verify_streaming(path: &Path) -> Result<Verdict, Failure> {
    verify_with(path, |disk, path| {
        Totals::scan(disk, path).map_err(|error| corrupt(path, &os_error_text(&error)))
    })
}

fn verify_with(
    path: &Path,
    read: fn(&DiskRef, &Path) -> Result<Totals, Failure>,
) -> Result<Verdict, Failure> {
    let disk = RealDisk::shared();
    if let Err(error) = std::fs::File::open(path) {
        return Err(Failure::of_file(path, &error));
    }

    let none = Verdict {
        nodes: 0,
        sessions: 0,
        zxid: None,
        digest: None,
        first_exact_zxid: Zxid::ZERO,
        note: None,
        problem: None,
    };
    let snapshot = match read(&disk, path) {
        Ok(snapshot) => snapshot,
        Err(failure) => return Ok(Verdict { problem: Some(failure.message), ..none }),
    };

    let end = snapshot.end.clone().unwrap_or_default();
    let name_zxid = zxid_in_name(path);
    let mut verdict = Verdict {
        nodes: snapshot.nodes,
        sessions: snapshot.sessions,
        zxid: name_zxid,
        digest: end.digest,
        first_exact_zxid: latest_zxid(&disk, path, name_zxid, end)?,
        note: None,
        problem: snapshot.end.as_ref().err().cloned(),
    };

    let Some(zxid) = verdict.zxid else {
        verdict.note = Some(
            "digest not verified: the name is not snapshot.<zxid>, so a server would ignore this \
             file. Use `oxkeeper restore --check --from FILE`"
                .to_owned(),
        );
        return Ok(verdict);
    };

    // A server that has applied no transaction writes a digest of zeros.
    let is_known = |digest: &SnapshotDigest| {
        digest.version == oxkeeper_proto::txn::DIGEST_VERSION && digest.zxid > Zxid::ZERO
    };
    if let Some(digest) = end.digest.filter(is_known) {
        let actual = snapshot.digest;
        if digest.digest == actual {
            // The digest is verified, and there is nothing to report.
        } else if digest.zxid < zxid {
            // The stored digest can be older than the snapshot's zxid. ZooKeeper updates its last
            // zxid before its digest, and after loading a fuzzy snapshot it has no digest until the
            // log is replayed.
            verdict.note = Some(format!(
                "digest not verified: it was recorded at zxid {}, before the last transaction",
                digest.zxid
            ));
        } else if verdict.first_exact_zxid > zxid || digest.zxid > zxid {
            verdict.note = Some(format!(
                "fuzzy snapshot with changes up to zxid {}: its digest can be verified only after \
                 the log is replayed",
                verdict.first_exact_zxid.max(digest.zxid)
            ));
        } else if snapshot.has_non_ascii_path {
            verdict.note = Some(format!("digest not verified: {CHARSET_EXPLANATION}"));
        } else {
            verdict.problem = verdict.problem.or(Some(format!(
                "digest mismatch: expected {:#x}, computed {actual:#x}. The file, or the memory \
                 of the server that wrote it, is corrupt",
                digest.digest
            )));
        }
    }
    Ok(verdict)
}

/// Returns the zxid up to which the log must be replayed before the state of a snapshot is exact.
pub(crate) fn first_exact_zxid(
    disk: &DiskRef,
    path: &Path,
    snapshot: &Snapshot,
) -> Result<Zxid, Failure> {
    let end = snapshot.end.clone().unwrap_or_default();
    latest_zxid(disk, path, snapshot.name_zxid, end)
}

fn latest_zxid(
    disk: &DiskRef,
    path: &Path,
    name_zxid: Option<Zxid>,
    end: SnapshotEnd,
) -> Result<Zxid, Failure> {
    let name_zxid = name_zxid.unwrap_or(Zxid::ZERO).max(end.last_zxid.unwrap_or(Zxid::ZERO));
    let (last_change, _) = latest_change(disk, path)?;
    Ok(last_change.max(name_zxid).max(end.digest.map_or(Zxid::ZERO, |digest| digest.zxid)))
}

/// A step of [`visit`].
pub(crate) enum Visit<'a> {
    /// Comes before the children of a node.
    Enter {
        path: &'a str,
        depth: usize,
        /// Whether it has children.
        is_parent: bool,
    },
    /// Comes after the children of a node that has some.
    Leave { depth: usize },
}

/// Visits the nodes of a subtree in the order of Java's tools. There is no recursion, since paths
/// may be very deep.
pub(crate) fn visit(tree: &Tree, from: &str, mut step: impl FnMut(Visit<'_>)) {
    let children = |path: &str| {
        let names =
            tree.get(path).map(|node| node.children().collect::<Vec<&str>>()).unwrap_or_default();
        // After loading, the names are in the order of the file, in which Java inserts them into
        // its tables.
        let mut names = crate::java_order::sort_like_hash_set(names, 8, |name| name);
        names.reverse();
        names
    };

    if tree.get(from).is_none() {
        return;
    }

    let mut path = from.to_owned();
    let top = children(&path);
    step(Visit::Enter { path: &path, depth: 0, is_parent: !top.is_empty() });
    // For each open parent the length of its path, and the children that are left.
    let mut open = vec![(path.len(), top)];
    while let Some((length, left)) = open.last_mut() {
        path.truncate(*length);
        let Some(name) = left.pop() else {
            open.pop();
            step(Visit::Leave { depth: open.len() });
            continue;
        };

        if path != "/" {
            path.push('/');
        }
        path.push_str(name);

        let below = children(&path);
        step(Visit::Enter { path: &path, depth: open.len(), is_parent: !below.is_empty() });
        if !below.is_empty() {
            open.push((path.len(), below));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_store::names::Compression;
    use oxkeeper_store::snapshot::SnapshotWriter;
    use std::io::Write as _;

    /// Verifies a snapshot of an empty tree with this digest, whose name has the zxid 0x57.
    fn snapshot_with(digest: SnapshotDigest) -> Verdict {
        let directory = tempfile::tempdir().unwrap();
        let mut tree = Tree::new(TreeOptions::default());
        let mut view = tree.begin_view();
        let mut writer = SnapshotWriter::create(
            &RealDisk::shared(),
            directory.path(),
            Zxid(0x57),
            Compression::None,
        )
        .unwrap();
        let mut chunk = Vec::new();
        while !view.next_chunk(&tree, &mut chunk, 1 << 20) {}
        writer.write_all(&chunk).unwrap();
        let end = SnapshotEnd { digest: Some(digest), last_zxid: None };
        let path = directory.path().join(writer.finish(end).unwrap().name);
        let verdict = verify(&path).unwrap();
        assert_eq!(verify_streaming(&path).unwrap(), verdict);
        verdict
    }

    /// Java updates the last zxid before the digest, so a healthy snapshot may have the digest from
    /// before its last transaction.
    #[test]
    fn only_a_digest_mismatch_at_the_last_zxid_fails_verification() {
        let wrong_digest = |zxid| SnapshotDigest {
            zxid: Zxid(zxid),
            version: oxkeeper_proto::txn::DIGEST_VERSION,
            digest: 1,
        };
        let same = snapshot_with(wrong_digest(0x57));
        assert!(
            same.problem.is_some_and(|problem| problem.contains("digest")),
            "another digest of the same zxid"
        );
        for (zxid, part) in [(0x56, "before the last transaction"), (0x58, "fuzzy snapshot")] {
            let verdict = snapshot_with(wrong_digest(zxid));
            assert_eq!(verdict.problem, None, "{zxid:#x}");
            assert!(
                verdict.note.as_deref().is_some_and(|note| note.contains(part)),
                "{zxid:#x}: {:?}",
                verdict.note
            );
        }
    }
}
