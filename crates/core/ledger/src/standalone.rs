//! Decides whether a standalone server may serve its recovered data. Startup and `preflight` share
//! this verdict.
//!
//! No leader can supply what such a server has lost, and its first snapshot or transaction would
//! hide the loss. So it refuses to start, before it writes either, until an operator has found the
//! data or has accepted the loss with the file `initialize`.

use crate::replayed_digests::ReplayedDigests;
use log::warn;
use oxkeeper_proto::Zxid;
use oxkeeper_store::format::epoch_record::AcceptedMismatch;
use oxkeeper_store::snapshot::SnapshotDigest;
use oxkeeper_store::store::MixedLogs;
use oxkeeper_store::store::integrity::RescueSnapshot;
use oxkeeper_store::{Corrupt, Store};
use oxkeeper_tree::{DigestMismatch, Tree};

const OVERRIDE: &str = "Only if you accept the loss: create the file `initialize` in dataLogDir \
                        (or dataDir, if that is not set) and restart.";

/// A proof that the recovered data is incomplete.
#[derive(Debug)]
pub enum ProvenLoss {
    /// The server has saved a later state when it exited.
    Rescued {
        /// That state.
        snapshot: RescueSnapshot,
        /// The last zxid of the recovered data.
        last: Zxid,
    },
    /// Several digests differ, and no later one matches.
    Digests {
        /// The first of these mismatches.
        first: DigestMismatch,
        /// The last one.
        last: DigestMismatch,
    },
}

/// Checks the data of a standalone server after the whole log was replayed, and changes nothing.
/// `snapshot_digest` is the digest section of the loaded snapshot. Returns the losses that the file
/// `initialize` overrides; a start must [accept](ProvenLoss::accept) each.
///
/// # Errors
/// The data is incomplete, and there is no `initialize` file.
pub fn check_standalone(
    store: &Store,
    tree: &Tree,
    snapshot_digest: Option<SnapshotDigest>,
    digests: &ReplayedDigests,
) -> Result<Vec<ProvenLoss>, Corrupt> {
    let findings = store.startup_findings();
    let last = findings.last.max(Zxid::ZERO);

    // The newest rescue snapshot is reported first, because it is also the remedy for the rest.
    let newer = store.rescue_snapshots().into_iter().filter(|snapshot| snapshot.zxid > last);
    let mut losses: Vec<_> = newer.map(|snapshot| ProvenLoss::Rescued { snapshot, last }).collect();
    if losses.is_empty() {
        check_one_history(store)?;
        store.epochs().check_standalone(findings, store.log_summary())?;
    }
    losses.extend(lasting_mismatch(store, tree, snapshot_digest, digests));

    match losses.first() {
        Some(loss) if !findings.is_initialized => {
            Err(Corrupt { reason: loss.reason(), remedy: format!("{} {OVERRIDE}", loss.remedy()) })
        }
        _ => Ok(losses),
    }
}

/// Refuses files of two servers. The hash of the last committed transaction is no proof by itself,
/// because ZooKeeper may have continued a restored history since it was recorded.
fn check_one_history(store: &Store) -> Result<(), Corrupt> {
    let Some(committed) = store.epochs().standalone_evidence().last_committed else {
        return Ok(());
    };
    let last = store.log_summary().last;
    let mark = if committed.zxid == last.zxid { last.mark } else { store.mark_at(committed.zxid) };
    let is_different = mark.differs(committed.mark);

    // Data that ends early is refused anyway, but mixed files need another remedy.
    if (is_different || committed.zxid > last.zxid)
        && !store.startup_findings().is_initialized
        && let Some(MixedLogs { zxid, paths: [first, second] }) = store.find_mixed_logs()
    {
        return Err(Corrupt {
            reason: format!(
                "The data directory has files of two different histories: {} and {} hold different \
                 transactions at zxid {zxid}.",
                first.display(),
                second.display()
            ),
            remedy: "If you have unpacked or copied a backup over existing files: move the \
                     version-2 directories aside, keep them, and unpack it again."
                .to_owned(),
        });
    }

    if is_different {
        warn!(
            "The transaction at zxid {} differs from the one in oxkeeper.epochs: the transaction \
             logs were replaced since this server last ran",
            committed.zxid
        );
    }
    Ok(())
}

/// A digest mismatch that has not stopped the start of a standalone server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandaloneMismatch {
    /// A transaction whose digest differs.
    pub zxid: Zxid,
    /// Whether it is in `oxkeeper.epochs`, and so reported until an operator accepts it. Otherwise
    /// no start after the next transaction notices it.
    pub is_recorded: bool,
}

/// Returns the mismatch that a standalone server has to report, and records a persistent one. The
/// file `initialize` accepts it instead. Call this before that file is removed.
///
/// # Errors
/// The operator's decision cannot be recorded.
pub fn remember_mismatch(
    store: &Store,
    tree: &Tree,
    digests: &ReplayedDigests,
) -> Result<Option<StandaloneMismatch>, Corrupt> {
    let epochs = store.epochs();
    let record = epochs.standalone_evidence();
    let unaccepted =
        digests.mismatches.filter(|(_, last)| record.accepted_mismatch != Some(to_accepted(*last)));

    if store.startup_findings().is_initialized {
        if unaccepted.is_some() || record.reported_mismatch.is_some() {
            warn!("Accepting the digest mismatch, because the file `initialize` exists");
            epochs.accept_mismatch(unaccepted.map(|(_, last)| to_accepted(last)))?;
        }
        return Ok(None);
    }
    if let Some(zxid) = record.reported_mismatch {
        return Ok(Some(StandaloneMismatch { zxid, is_recorded: true }));
    }

    let Some((first, last)) = unaccepted else { return Ok(None) };
    let is_persistent = tree.open_mismatch().is_some_and(|run| run.is_persistent);
    if is_persistent && !may_be_charset(tree, last) {
        match epochs.report_mismatch(first.zxid) {
            Ok(()) => return Ok(Some(StandaloneMismatch { zxid: first.zxid, is_recorded: true })),
            // A server must start on a full disk, to serve reads.
            Err(error) => warn!("Cannot record the digest mismatch: {}", error.reason),
        }
    }
    Ok(Some(StandaloneMismatch { zxid: last.zxid, is_recorded: false }))
}

/// Returns whether a JVM's charset may explain the mismatches up to `last`. The tree assumes one
/// charset per epoch, but a standalone ZooKeeper continues the epoch of the server before it. Zxids
/// can hide a gap only where an epoch begins.
fn may_be_charset(tree: &Tree, last: DigestMismatch) -> bool {
    let follows_new_epoch = tree.unverified_epoch_start().is_some_and(|start| start <= last.zxid);
    tree.has_non_ascii_path() && !follows_new_epoch
}

/// Returns the mismatches at the end of the log, unless intact files can cause them.
fn lasting_mismatch(
    store: &Store,
    tree: &Tree,
    snapshot_digest: Option<SnapshotDigest>,
    digests: &ReplayedDigests,
) -> Option<ProvenLoss> {
    let (first, last) = digests.mismatches?;

    // ZooKeeper occasionally logs a wrong digest, and no later one may exist to correct it.
    let is_single = first.zxid == last.zxid;

    // Requests that are pipelined behind a wrong digest inherit it. No transaction can be missing
    // after a match in the same epoch, because the zxids would show that.
    let fuzzy_until = snapshot_digest.map(|digest| digest.zxid);
    let follows_match = digests
        .last_match
        .is_some_and(|zxid| Some(zxid) >= fuzzy_until && zxid.epoch() == last.zxid.epoch());

    // A replay cannot repair every fuzzy snapshot: a `pzxid` may stay outdated. The tree then
    // differs already from the snapshot's own digest, although no transaction is missing.
    let base = store.log_summary().snapshot_zxid;
    let is_fuzzy_snapshot = base.epoch() == last.zxid.epoch() && fuzzy_until == Some(first.zxid);

    let is_accepted =
        store.epochs().standalone_evidence().accepted_mismatch == Some(to_accepted(last));
    let has_other_cause =
        is_single || follows_match || may_be_charset(tree, last) || is_fuzzy_snapshot;
    let is_proven = !has_other_cause && !is_accepted;
    is_proven.then_some(ProvenLoss::Digests { first, last })
}

fn to_accepted(last: DigestMismatch) -> AcceptedMismatch {
    AcceptedMismatch { zxid: last.zxid, digest: last.actual }
}

impl ProvenLoss {
    /// Describes the loss.
    pub fn reason(&self) -> String {
        match self {
            Self::Rescued { snapshot, last } => format!(
                "The rescue snapshot is newer than the data: the data ends at zxid {last}, but \
                 this server saved zxid {} as {} when it exited.",
                snapshot.zxid,
                snapshot.path.display()
            ),
            Self::Digests { first, last } => format!(
                "Transactions are missing: the digest mismatch at zxid {} (expected {:#x}, \
                 computed {:#x}) lasts to the end of the log, at zxid {}.",
                first.zxid, first.announced, first.actual, last.zxid
            ),
        }
    }

    fn remedy(&self) -> String {
        match self {
            Self::Rescued { snapshot, .. } => format!(
                "Restore it with `oxkeeper restore --from {} --config ZOO_CFG --move-aside`, which \
                 discards any writes since that exit; see docs/runbooks/corrupt-data.md.",
                snapshot.path.display()
            ),
            Self::Digests { .. } => {
                "Copy the missing transaction log into version-2, or restore a backup; see \
                 docs/runbooks/corrupt-data.md."
                    .to_owned()
            }
        }
    }

    /// Makes the operator's decision durable, so that this loss stops no later start. Call it
    /// before `initialize` is removed.
    ///
    /// # Errors
    /// A file cannot be written or renamed.
    pub fn accept(&self, store: &Store) -> Result<(), Corrupt> {
        warn!(
            "{} Accepting the data as it is, because the file `initialize` exists.",
            self.reason()
        );
        match self {
            Self::Rescued { snapshot, .. } => snapshot.give_up(store).map_err(|error| Corrupt {
                reason: format!("Cannot rename {}: {error}.", snapshot.path.display()),
                remedy: "Move it to another directory, keep it, and restart.".to_owned(),
            }),
            Self::Digests { last, .. } => store.epochs().accept_mismatch(Some(to_accepted(*last))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{replay_to, set_snapshot_zxid, write_tree_snapshot};
    use oxkeeper_proto::records::{CreateTxn, TxnHeader};
    use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn, Txn, encode};
    use oxkeeper_store::disk::Disk as _;
    use oxkeeper_store::disk::sim::SimDisk;
    use oxkeeper_store::names::Compression;
    use oxkeeper_store::snapshot::SnapshotEnd;
    use oxkeeper_store::{Directories, DiskRef, LogOptions, OpenOptions, Opened};
    use oxkeeper_tree::{NoopSink, TreeOptions};
    use std::sync::Arc;

    /// What the log has of a transaction.
    #[derive(Clone, Copy)]
    enum Logged {
        Right,
        WrongDigest,
        NoDigest,
        /// Nothing. The next transaction begins an epoch, which hides that.
        Lost,
    }
    use Logged::{Lost, NoDigest, Right, WrongDigest};

    fn open(disk: &SimDisk) -> Opened<Tree> {
        let disk: DiskRef = Arc::new(disk.clone());
        let directories = Directories::single("/data");
        crate::open(&disk, &directories, &OpenOptions::default(), TreeOptions::default()).unwrap()
    }

    /// Writes an empty snapshot with this digest section, and a log that creates a znode with each
    /// transaction.
    fn write_files(prefix: &str, digest: Option<SnapshotDigest>, log: &[Logged]) -> SimDisk {
        let disk = SimDisk::new();
        let store = open(&disk).store;
        let mut tree = Tree::new(TreeOptions::default());
        let writer = store.snapshot_writer(Zxid::ZERO, Compression::None).unwrap();
        write_tree_snapshot(&mut tree, writer, SnapshotEnd { digest, last_zxid: None }).unwrap();

        let mut writer = store.txn_log(LogOptions::default()).unwrap();
        let mut zxid = Zxid(1);
        for (index, logged) in log.iter().enumerate() {
            let create = CreateTxn {
                path: Some(format!("/{prefix}{index}").into()),
                parent_c_version: index as i32 + 1,
                ..CreateTxn::default()
            };
            let txn = Txn::Create(create);
            let header = TxnHeader { zxid: zxid.0, kind: txn.op().0, ..TxnHeader::default() };
            let txn = LoggedTxn { header, txn, digest: None };
            tree.apply(&txn, &mut NoopSink);

            let digest = match logged {
                Right => Some(tree.digest()),
                WrongDigest => Some(tree.digest() + 1),
                NoDigest => None,
                Lost => {
                    zxid = Zxid::new(zxid.epoch() + 1, 1);
                    continue;
                }
            };
            writer.append(&[encode(&txn.header, &txn.txn, digest)]).unwrap();
            zxid = zxid.next();
        }
        writer.close().unwrap();
        disk
    }

    /// Starts a standalone server, which writes a snapshot at once.
    fn start(disk: &SimDisk) -> Result<Option<StandaloneMismatch>, Corrupt> {
        let Opened { store, snapshot, log, .. } = open(disk);
        let mut snapshot = snapshot.unwrap();
        let tree = &mut snapshot.state;
        set_snapshot_zxid(tree, snapshot.zxid, snapshot.digest);
        let digests = replay_to(tree, &store, &log, None, |_, _| {}, |_| {}).unwrap().digests;

        for loss in check_standalone(&store, tree, snapshot.digest, &digests)? {
            loss.accept(&store)?;
        }
        let mismatch = remember_mismatch(&store, tree, &digests)?;
        let zxid = tree.last_zxid();
        let digest = SnapshotDigest { zxid, version: DIGEST_VERSION, digest: tree.digest() };
        let end = SnapshotEnd { digest: Some(digest), last_zxid: Some(zxid) };
        write_tree_snapshot(tree, store.snapshot_writer(zxid, Compression::None).unwrap(), end)
            .unwrap();
        store.epochs().load_standalone(store.startup_findings(), store.log_summary())?;
        Ok(mismatch)
    }

    #[test]
    fn only_a_mismatch_that_lasts_and_has_no_other_cause_stops_the_start() {
        for (case, prefix, log, starts) in [
            ("a lost log", "a", &[Right, Lost, Right, Right][..], false),
            ("and an error record", "a", &[Right, Lost, Right, NoDigest, Right, NoDigest], false),
            ("and non-ASCII paths", "é", &[Right, Lost, Right, Right], false),
            ("a wrong last digest", "a", &[Right, WrongDigest], true),
            ("two single ones", "a", &[WrongDigest, Right, WrongDigest, NoDigest], true),
            ("pipelined ones", "a", &[Right, WrongDigest, WrongDigest, WrongDigest], true),
            ("and a lost log", "a", &[Right, WrongDigest, Lost, Right], false),
            ("a snapshot of another tree", "a", &[WrongDigest, WrongDigest], false),
            ("a later match", "a", &[WrongDigest, WrongDigest, Right], true),
            ("a JVM's charset", "é", &[WrongDigest, WrongDigest, WrongDigest], true),
            ("a JVM that continued the epoch", "é", &[Right, WrongDigest, WrongDigest], true),
        ] {
            let disk = write_files(prefix, None, log);
            for _ in 0..2 {
                assert_eq!(start(&disk).is_ok(), starts, "{case}");
            }
        }
    }

    #[test]
    fn a_fuzzy_snapshot_that_the_replay_cannot_repair_stops_no_start() {
        let fuzzy = SnapshotDigest { zxid: Zxid(2), version: DIGEST_VERSION, digest: 1 };
        let disk = write_files("a", Some(fuzzy), &[WrongDigest; 4]);

        start(&disk).unwrap();
    }

    #[test]
    fn a_persistent_mismatch_is_reported_until_it_is_accepted() {
        for (prefix, wrong, is_recorded) in [("a", 3, true), ("a", 2, false), ("é", 3, false)] {
            let disk = write_files(prefix, None, &[vec![Right], vec![WrongDigest; wrong]].concat());
            let is_reported = |disk| start(disk).unwrap().is_some_and(|it| it.is_recorded);
            assert_eq!(is_reported(&disk), is_recorded, "{prefix} {wrong}");

            // As after a purge, only the snapshot of the first start is left.
            let logs = std::path::Path::new("/data/version-2");
            disk.remove(&logs.join("log.1")).unwrap();
            assert_eq!(is_reported(&disk), is_recorded, "{prefix} {wrong}");

            disk.put("/data/initialize".as_ref(), b"");
            for _ in 0..2 {
                assert_eq!(start(&disk).unwrap(), None);
            }
        }
    }

    #[test]
    fn the_override_is_needed_only_once() {
        let disk = write_files("a", None, &[Right, Lost, Right, Right]);
        assert!(start(&disk).unwrap_err().remedy.contains("`initialize`"));

        disk.put("/data/initialize".as_ref(), b"");
        for _ in 0..3 {
            start(&disk).unwrap();
        }
    }
}
