//! Restores from one snapshot without transaction logs, such as a download from the AdminServer.
//!
//! Oxkeeper's snapshots show the tree at exactly one zxid. ZooKeeper's are fuzzy if clients wrote
//! while they were taken, and only a log replay could make them consistent. The digest at the end
//! of the file tells the two apart.

use super::{Point, Restored, with_notes};
use crate::access::Readers;
use crate::{Failure, archive, loss, snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_store::RealDisk;
use oxkeeper_store::names::VERSION_DIRECTORY;
use oxkeeper_tree::CHARSET_EXPLANATION;
use std::path::{Path, PathBuf};

/// A snapshot with valid checksums.
pub struct SnapshotFile {
    /// Its content.
    pub state: Restored,
    /// The evidence that it is fuzzy, if there is any.
    pub inconsistency: Option<String>,
}

impl SnapshotFile {
    /// Explains [`Restored::is_unverified`] for a snapshot without logs.
    pub fn unverified_note() -> String {
        format!(
            "Digest not verified: {CHARSET_EXPLANATION}. The snapshot may be fuzzy if ZooKeeper \
             wrote it while clients were writing"
        )
    }

    /// Loads and verifies a file.
    ///
    /// # Errors
    /// It is unreadable, truncated or corrupt.
    pub fn load(path: &Path) -> Result<Self, Failure> {
        let to_failure = |reason| Failure::unexpected(format!("{}: {reason}", path.display()));
        let mut loaded = snapshot::load(path)?;
        let end = loaded.end.clone().map_err(to_failure)?;
        let mut notes = Vec::new();

        // A download may have any name, such as snapshot.20261229, whose number is no zxid. So
        // ignore a name that contradicts the last zxid in the file. Servers name a snapshot above
        // its last zxid only at the start of an epoch (counter 0), or when they restore it in place
        // (in `version-2`).
        let is_of_server = path.parent().is_some_and(|it| it.ends_with(VERSION_DIRECTORY));
        if !is_of_server
            && let (Some(name_zxid), Some(last)) = (loaded.name_zxid, end.last_zxid)
            && name_zxid.counter() != 0
            && (name_zxid > last || name_zxid.epoch() < last.epoch())
        {
            notes.push(format!(
                "Ignoring zxid {name_zxid} in the file name; the snapshot has {last}"
            ));
            loaded.name_zxid = None;
        }

        // A file that is truncated between two sections has valid checksums, but no last zxid.
        let declared = loaded.name_zxid.or(end.last_zxid).ok_or_else(|| {
            to_failure(
                "the snapshot has no last zxid. It is truncated, or it was written before \
                 ZooKeeper 3.9 and needs its original name, snapshot.<zxid>"
                    .to_owned(),
            )
        })?;

        // Raise the zxid to the version of the dynamic configuration. Downloads in an archive are
        // named after a zxid that includes this version, and a lower one would look like a data
        // loss.
        let config = loaded.tree.get(oxkeeper_proto::path::CONFIG);
        let version = config.map_or(Zxid::ZERO, |node| Zxid(node.stat().mzxid));
        let zxid = snapshot::first_exact_zxid(&RealDisk::shared(), path, &loaded)?.max(version);
        let mut tree = loaded.tree;
        tree.set_last_zxid(zxid);

        // A server that has applied no transaction writes a digest of zeros.
        let digest = end.digest.filter(|it| it.version == DIGEST_VERSION && it.zxid > Zxid::ZERO);
        let is_unverified =
            tree.has_non_ascii_path() && digest.is_some_and(|it| it.digest != tree.digest());
        let usable_digest = if is_unverified { None } else { digest };
        let inconsistency = match usable_digest {
            Some(stored) => (stored.digest != tree.digest()).then(|| {
                format!("expected digest {:#x}, computed {:#x}", stored.digest, tree.digest())
            }),
            // Without a usable digest, a change after the declared zxid shows that the snapshot is
            // fuzzy. A zxid with counter 0 does not: the first configuration has the zxid of an
            // epoch's start, which is no transaction.
            None if zxid > declared && zxid.counter() != 0 => {
                Some(format!("begun at zxid {declared}, ended at {zxid}"))
            }
            None if is_unverified => {
                notes.push(Self::unverified_note());
                None
            }
            None => {
                notes.push("The snapshot has no digest; only its checksums were verified".into());
                None
            }
        };

        let snapshot = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let readers = Readers::of_path(path).unwrap_or(Readers::Owner);
        let state = Restored {
            is_unverified,
            may_lack_changes: is_unverified,
            notes,
            ..Restored::new(tree, zxid, snapshot, readers)
        };
        Ok(Self { state, inconsistency })
    }
}

/// Restores a snapshot file, or the newest one of an [`archive`].
pub(super) fn build(from: &Path, point: Point, ignore_digests: bool) -> Result<Restored, Failure> {
    let path = if from.is_file() { from.to_owned() } else { newest_in(from)? };
    let SnapshotFile { mut state, inconsistency } = SnapshotFile::load(&path)?;
    let entries = if from.is_file() { Vec::new() } else { archive::list(from)? };

    if point != Point::End && point != Point::Zxid(state.zxid) {
        let reason = format!(
            "{} holds only the state at zxid {}. Remove --to-zxid or --to-time, and select a \
             snapshot with --from FILE",
            path.display(),
            state.zxid
        );
        return Err(Failure::usage(with_choices(&reason, &entries)));
    }
    if !entries.is_empty() {
        state.notes.extend(archive::Exempt::read(from)?.warning(&entries));
    }

    if let Some(evidence) = inconsistency {
        let reason = format!("{} is a fuzzy snapshot ({evidence})", path.display());
        if !ignore_digests {
            return Err(Failure::unexpected(format!(
                "{reason}. Restore from a directory that also has the transaction logs, or accept \
                 partly applied transactions with --ignore-digests"
            )));
        }
        state.notes.push(reason);
    }
    Ok(state)
}

/// Appends the available snapshots to an error message, because the container image has no `ls`
/// with which the user could list them.
fn with_choices(reason: &str, entries: &[archive::Entry]) -> String {
    let choices: Vec<_> = entries.iter().map(|it| format!("available: {}", it.name())).collect();
    with_notes(reason, &choices)
}

/// Returns the newest snapshot of an archive.
fn newest_in(directory: &Path) -> Result<PathBuf, Failure> {
    let refuse = |reason: &str, entries: &[archive::Entry]| {
        Err(Failure::unexpected(with_choices(
            &format!("{} {reason}", directory.display()),
            entries,
        )))
    };

    if matches!(directory.try_exists(), Ok(false)) {
        let siblings = directory.parent().and_then(|parent| archive::list(parent).ok());
        return refuse("does not exist", &siblings.unwrap_or_default());
    }

    let entries = archive::list(directory)?;
    // The operator has given up the states before an acknowledged loss.
    let is_given_up = |entry: &archive::Entry| loss::is_acknowledged(&directory.join(entry.name()));
    let current = &entries[entries.iter().rposition(is_given_up).map_or(0, |last| last + 1)..];
    match entries.last() {
        None => {
            refuse("is not a backup or dataDir: it has no version-2 and no saved snapshot", &[])
        }
        Some(newest) if current.iter().any(|entry| entry.zxid > newest.zxid) => refuse(
            "has an older snapshot with a higher zxid than its newest, which may have been taken \
             after a data loss. Select a file by name",
            &entries,
        ),
        Some(newest) => Ok(directory.join(newest.name())),
    }
}
