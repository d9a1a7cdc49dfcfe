//! Executes Zab's storage operations on an ensemble member: appends transactions, writes epochs,
//! truncates the log and installs snapshots. Each step of a role change runs once everything before
//! it is durable. After a failure the state of the files is unknown, and the process must exit.
//!
//! A *step* is a [`DiskStep`], and the *running tree* is the server's in-memory tree. A leader's
//! snapshot and the log after it are *staged* while they are on disk but ignored by recovery. They
//! are *adopted* when they replace the old files at the end of the synchronisation.

use crate::mismatch_log::MismatchLog;
use crate::open::resume_recorded_mismatch;
use crate::receive::Received;
use crate::replay::{replay, set_snapshot_zxid, write_tree_snapshot};
use crate::running_tree::RunningTree;
use log::{info, warn};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::{Milestone, Zxid, mutant};
use oxkeeper_store::disk::{is_no_space, is_temporary};
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_store::{AppendError, LogOptions, OpenError, Store, Synced, TxnLog};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::DiskStep;
use std::fmt;
use std::fmt::Display;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

/// The options of a ledger.
#[derive(Clone, Debug)]
pub struct LedgerOptions {
    /// The options of the trees that the ledger loads.
    pub tree: TreeOptions,
    /// The options of the transaction log.
    pub log: LogOptions,
}

/// A failure after which the state of the files is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct LedgerError {
    /// What failed.
    pub reason: String,
}

impl LedgerError {
    fn new(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string() }
    }
}

/// The effect of a step on the running tree.
#[derive(Debug)]
pub enum StepOutcome {
    /// The running tree remains valid.
    Unchanged,
    /// This tree replaces the running tree.
    Replaced(Box<Tree>),
    /// A leader's history has replaced ours.
    Adopted {
        /// The last zxid of the adopted history. The leader's snapshot may be fuzzy and contain
        /// effects of transactions up to this one, so the digests in them must not be compared.
        through: Zxid,
        /// The new names of the old files, the oldest first.
        set_aside: Vec<String>,
        /// The digest mismatch that the old history had; see [`Ledger::note_mismatch`].
        mismatch: Option<Zxid>,
        /// Whether the tree is now an unconfirmed copy of the leader's (`copy-is-no-witness`).
        is_copy: bool,
    },
    /// The truncation was refused, and nothing has changed. The caller must pass `TruncateRefused`
    /// to the core. The ledger ignores further steps and appends until the core answers with
    /// [`DiskStep::Resume`].
    TruncateRefused,
    /// The leader's snapshot cannot be used, and its link must be closed. The old history remains
    /// valid, and nothing is executed before [`DiskStep::AbandonSnapshot`].
    SnapshotRefused {
        /// Why the snapshot cannot be used, as text for the server log.
        reason: String,
        /// The tree of the old history, if the running one was released.
        reloaded: Option<Box<Tree>>,
    },
    /// An epoch file cannot be written until an operator frees space or corrects permissions.
    /// Repeat this step before any later one.
    Blocked(io::Error),
}

/// The files of a member.
pub struct Ledger {
    store: Arc<Mutex<Store>>,
    /// The open transaction log. `None` only while a step replaces it.
    log: Option<TxnLog>,
    options: LedgerOptions,
    /// After a refused step, everything that was queued after it assumes that it succeeded. Steps
    /// and appends are ignored until this step shows that the core has seen the refusal.
    ignores_until: Option<DiskStep>,
    /// The zxid of a leader's snapshot that is staged: on disk, but not yet part of our history.
    staged: Option<Zxid>,
    /// Whether that snapshot has content which this member cannot verify.
    is_staged_copy: bool,
    /// The digest mismatch of the history that the staged one is to replace.
    mismatch: Option<Zxid>,
}

impl Ledger {
    /// Returns a ledger that continues the history in these files.
    ///
    /// # Errors
    /// When the directory of the log cannot be read.
    pub fn new(store: Arc<Mutex<Store>>, options: LedgerOptions) -> io::Result<Self> {
        let log = lock(&store).txn_log(options.log.clone())?;
        Ok(Self {
            store,
            log: Some(log),
            options,
            ignores_until: None,
            staged: None,
            is_staged_copy: false,
            mismatch: None,
        })
    }

    /// Returns the transaction log.
    pub fn log(&mut self) -> &mut TxnLog {
        self.log.as_mut().expect("a log between two steps")
    }

    /// Whether the caller must drop appends, because the core queued them before it learned that a
    /// step was refused.
    pub fn is_ignoring_appends(&self) -> bool {
        self.ignores_until.is_some()
    }

    /// Appends transactions, see [`TxnLog::append`].
    ///
    /// # Errors
    /// When the transactions could not be written to the log.
    pub fn append<P: AsRef<[u8]>>(&mut self, payloads: &[P]) -> Result<(), AppendError> {
        self.log().append(payloads)
    }

    /// Whether appended transactions belong to a leader's history that is not complete.
    pub fn is_staging(&self) -> bool {
        self.staged.is_some()
    }

    /// Notes before [`DiskStep::InstallSnapshot`] whether the old history has a digest mismatch. If
    /// so, the purge keeps its files longer.
    pub fn note_mismatch(&mut self, mismatch: Option<Zxid>) {
        // Otherwise the caller knows only about the staged tree.
        if !self.is_staging() {
            self.mismatch = mismatch;
        }
    }

    /// Makes the appended transactions durable.
    ///
    /// # Errors
    /// When the transactions may not be durable.
    pub fn sync(&mut self) -> Result<Synced, LedgerError> {
        self.log().sync().map_err(LedgerError::new)
    }

    /// Closes the log and writes the clean marker, so that the next start need not rewrite the end
    /// of the log.
    ///
    /// # Errors
    /// When the end of the log may not be durable.
    pub fn close(mut self) -> Result<(), LedgerError> {
        self.close_log()
    }

    /// Executes a step. Everything that was appended before must be durable. `received` is the
    /// leader's snapshot, if one has arrived, and `applied` is the last zxid of the running tree.
    /// The ledger calls `release` when the caller may free the running tree to make room for its
    /// replacement. After that call, the result contains a new tree or is an error.
    ///
    /// # Errors
    /// When the step has failed, and the state of the files is unknown.
    pub fn step(
        &mut self,
        step: DiskStep,
        received: Option<Received>,
        applied: Zxid,
        release: &mut dyn FnMut(),
    ) -> Result<StepOutcome, LedgerError> {
        if let Some(awaited) = self.ignores_until {
            // `CommitEpoch` shows that the core has processed NEWLEADER before it learned that the
            // snapshot was refused. The core has given up the old history, and would vote and serve
            // as if it had the leader's. Only a restart corrects that.
            if awaited == DiskStep::AbandonSnapshot && matches!(step, DiskStep::CommitEpoch(_)) {
                return Err(LedgerError::new(
                    "cannot complete the sync without the leader's snapshot. The local data is \
                     unchanged; restart the server",
                ));
            }
            if step != awaited {
                return Ok(StepOutcome::Unchanged);
            }
            self.ignores_until = None;
        }

        let running = RunningTree::new(applied, release);
        match step {
            DiskStep::SaveAccepted(epoch) => {
                let store = self.store();
                let has_lost_log = !matches!(store.lost_log(), Ok(None));
                epoch_outcome("acceptedEpoch", store.epochs().set_accepted(epoch, has_lost_log))
            }
            DiskStep::AnnounceEpoch(epoch) => {
                // The first transaction of a later epoch is logged next, so check now that no log
                // file was removed. A new epoch may follow any zxid. Once that transaction is
                // logged, a start after a crash could no longer see that the end of the earlier
                // epoch is missing, and would serve a history with a hole.
                self.check_logs()?;
                epoch_outcome("currentEpoch.tmp", self.store().epochs().announce_current(epoch))
            }
            DiskStep::CommitEpoch(epoch) => self.commit_epoch(epoch),
            DiskStep::Truncate(to) => self.truncate(to, running),
            DiskStep::InstallSnapshot(zxid) => self.install(zxid, received, running),
            DiskStep::AbandonSnapshot => self.abandon(running),
            DiskStep::Barrier(_) | DiskStep::Resume => Ok(StepOutcome::Unchanged),
        }
    }

    /// Makes `epoch` the current epoch, at the end of a catch-up or before leading.
    fn commit_epoch(&mut self, epoch: i64) -> Result<StepOutcome, LedgerError> {
        debug_assert!(self.log().is_durable(), "durable-before-acknowledged: history, then epoch");
        debug_assert!(
            self.log()
                .last_appended()
                .is_none_or(|last| last.0 <= 0 || i64::from(last.epoch()) <= epoch),
            "epochs-in-order: no transaction is of a later epoch than the current one"
        );

        // The history comes before the epoch. Elections prefer the higher current epoch, so after a
        // crash in the other order this member could win with its old history, and committed
        // transactions would be lost (`vote-epoch-is-proven`).
        let Some(adopted) = self.adopt()? else {
            self.check_logs()?;
            return epoch_outcome("currentEpoch", self.store().epochs().set_current(epoch));
        };

        self.store()
            .epochs()
            .set_current(epoch)
            .map_err(|e| LedgerError::new(format!("cannot write currentEpoch: {e}")))?;
        Ok(adopted)
    }

    /// Checks that nobody has removed a log file while the server was running. After a restart the
    /// new epoch would vouch for transactions that are no longer on the disk.
    fn check_logs(&mut self) -> Result<(), LedgerError> {
        let Some(lost) = self.store().lost_log().map_err(LedgerError::new)? else { return Ok(()) };
        let snapshot = self.store().newest_own_zxid().map_err(LedgerError::new)?;
        if self.log().last_appended() <= snapshot {
            // The snapshot covers the whole log. The open file may be the removed one, so further
            // transactions go to a new file.
            return self.log().roll().map(drop).map_err(LedgerError::new);
        }
        Err(LedgerError::new(format!(
            "the transaction log with zxid {lost} was removed while the server was running. \
             Restart the server so that it gets the missing transactions from the leader"
        )))
    }

    /// Returns whether the directory holds no history at all, because a member has lost it and has
    /// not got a leader's yet.
    fn is_history_lost(&mut self) -> Result<bool, LedgerError> {
        let snapshot = self.store().newest_snapshot_bytes().map_err(LedgerError::new)?;
        Ok(snapshot == 0 && self.log().total_bytes() == 0)
    }

    fn last_logged(&self) -> Zxid {
        self.store().last_logged().unwrap_or(Zxid::ZERO)
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        lock(&self.store)
    }

    fn close_log(&mut self) -> Result<(), LedgerError> {
        self.log.take().map_or(Ok(()), |log| log.close().map_err(LedgerError::new))
    }

    fn reopen_log(&mut self) -> Result<(), LedgerError> {
        let log = self.store().txn_log(self.options.log.clone()).map_err(LedgerError::new)?;
        self.log = Some(log);
        let _ = self.log().create_reserve();
        Ok(())
    }

    /// Removes the transactions after `to` from the files and from the tree.
    fn truncate(
        &mut self,
        to: Milestone,
        mut running: RunningTree<'_>,
    ) -> Result<StepOutcome, LedgerError> {
        let zxid = to.zxid;
        let applied = running.last_zxid;
        warn!("Truncating log to get in sync with the leader {zxid}");

        // An open log would continue writing at its old offset, or into a file that is removed.
        self.close_log()?;
        let outcome = self.store().truncate(to);
        match outcome {
            Ok(()) => self.reopen_log()?,
            // The files do not reach back to this transaction, and nothing has changed.
            Err(OpenError::Corrupt(corrupt)) => {
                warn!("{corrupt}");
                self.reopen_log()?;
                self.ignores_until = Some(DiskStep::Resume);
                return Ok(StepOutcome::TruncateRefused);
            }
            Err(_) if mutant!(FailedCutIgnored) => {
                return self.reopen_log().map(|()| StepOutcome::Unchanged);
            }
            // Any other failure may have left the files half truncated, so the process must exit.
            Err(error) => return Err(LedgerError::new(error)),
        }

        // `truncated-everywhere`: a start applies the whole log, committed or not, so the tree may
        // contain what was just removed. Transactions cannot be undone: the tree is loaded again.
        if applied <= zxid || mutant!(TreeNotCut) {
            return Ok(StepOutcome::Unchanged);
        }

        running.release_if_recoverable(&self.store, zxid, &|| {});
        let tree = load_tree(&self.store(), self.options.tree)?;
        if tree.last_zxid() != zxid && !mutant!(SnapshotNotCut) {
            return Err(LedgerError::new(format!(
                "the data ends at zxid {} after truncation, expected {zxid}",
                tree.last_zxid()
            )));
        }
        info!("Reloaded the data tree after truncation to zxid {zxid}; it was at {applied}");
        Ok(StepOutcome::Replaced(Box::new(tree)))
    }

    /// Stages a leader's snapshot, and returns its tree. Further transactions go to a staged log.
    ///
    /// The snapshot may be older than transactions that this member has acknowledged; the leader
    /// sends those next. If the snapshot replaced the old files now, a crash before they arrive
    /// would lose them. So a start ignores staged files, and the old history counts until
    /// [`Ledger::adopt`] (`staged-until-complete`).
    fn install(
        &mut self,
        zxid: Zxid,
        received: Option<Received>,
        mut running: RunningTree<'_>,
    ) -> Result<StepOutcome, LedgerError> {
        self.close_log()?;
        let failed = |e: io::Error| {
            LedgerError::new(format!("cannot install snapshot {zxid} from the leader: {e}"))
        };

        let tree = match received.filter(|received| received.zxid == zxid) {
            Some(received) => match self.load_received(received, &mut running) {
                Ok(tree) => tree,
                // The disk is full, or the body is not a snapshot. The old history is intact.
                Err(e) if is_no_space(&e) || e.kind() == io::ErrorKind::InvalidData => {
                    return self.refuse_snapshot(zxid, failed(e).reason, &running);
                }
                Err(e) => return Err(failed(e)),
            },
            // The empty history needs no body from the leader.
            None if zxid == Zxid::ZERO => {
                let mut tree = Tree::new(self.options.tree);
                let writer = self.store().staged_snapshot_writer(zxid).map_err(failed)?;
                write_tree_snapshot(&mut tree, writer, SnapshotEnd::default()).map_err(failed)?;
                tree
            }
            None => {
                return Err(LedgerError::new(format!(
                    "snapshot {zxid} was not received from the leader"
                )));
            }
        };

        let log = self.store().staged_log(self.options.log.clone(), zxid);
        self.log = Some(log);
        self.staged = Some(zxid);
        self.is_staged_copy = !self.is_before_first_transaction(&tree);
        Ok(StepOutcome::Replaced(Box::new(tree)))
    }

    /// Returns whether a snapshot is of a history without any transaction. Its zxid need not be 0,
    /// because ZooKeeper names the snapshot of an idle leader after its epoch.
    fn is_before_first_transaction(&self, tree: &Tree) -> bool {
        let new = Tree::new(self.options.tree);
        tree.last_zxid().counter() == 0
            && tree.node_count() == new.node_count()
            && tree.digest() == new.digest()
    }

    /// Records that a poll has confirmed the tree. After a failure, the next start needs another.
    pub fn confirm_copy(&self) {
        let epochs = self.store().epochs();
        if let Err(error) = epochs.clear_copy() {
            warn!("Cannot record in oxkeeper.epochs that the data is confirmed: {error}");
        }
    }

    /// Continues the old history after the leader's snapshot at `zxid` has proved unusable.
    fn refuse_snapshot(
        &mut self,
        zxid: Zxid,
        reason: String,
        running: &RunningTree<'_>,
    ) -> Result<StepOutcome, LedgerError> {
        self.reopen_log()?;
        self.staged = Some(zxid);
        self.ignores_until = Some(DiskStep::AbandonSnapshot);

        // If the running tree was freed, load the old tree now rather than in the next step. A
        // reload, a repair or a shutdown may come before that step, and must not find an empty
        // tree.
        let reload = || load_tree(&self.store(), self.options.tree).map(Box::new);
        let reloaded = running.is_released().then(reload).transpose()?;
        Ok(StepOutcome::SnapshotRefused { reason, reloaded })
    }

    /// Makes a leader's snapshot durable and loads its tree.
    fn load_received(&self, received: Received, running: &mut RunningTree<'_>) -> io::Result<Tree> {
        let zxid = received.zxid;
        received.writer.finish_unverified()?;

        let required = self.last_logged().max(running.last_zxid);
        running.release_if_recoverable(&self.store, required, &received.on_progress);

        let mut reader = self.store().staged_snapshot(zxid)?;
        let tree =
            crate::load::load_with_progress(&mut reader, self.options.tree, &received.on_progress);
        let mut tree =
            tree.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e.to_string()))?;
        reader.finish()?;

        tree.set_last_zxid(zxid);
        // A Java leader's snapshot is fuzzy: it is written while transactions are applied. Digests
        // can be compared again when the catch-up is complete (`StepOutcome::Adopted`).
        tree.expect_digest_at(Zxid(i64::MAX), None);
        Ok(tree)
    }

    /// Replaces the old history by the staged one, if there is one.
    fn adopt(&mut self) -> Result<Option<StepOutcome>, LedgerError> {
        let Some(zxid) = self.staged.take() else { return Ok(None) };
        let last = self.log().last_appended().unwrap_or(zxid).max(zxid);

        // The staged log must be durable first. From the first write of `adopt_staged` on, a start
        // after a crash completes the replacement with whatever the staged files contain.
        self.close_log()?;

        // The epoch is announced in `currentEpoch.tmp` before the replacement, too. A crash can
        // leave either history, and Java starts on neither unless an epoch file has the epoch of
        // its last transaction. The old history may depend on a higher announcement than the new
        // one, so the announced epoch is never lowered.
        let epochs = self.store().epochs();
        let announced = epochs.announced().map_err(LedgerError::new)?.unwrap_or(0);
        let epoch = i64::from(last.epoch()).max(announced);
        let is_copy = self.is_staged_copy;
        let written =
            if is_copy { epochs.announce_copy(epoch) } else { epochs.announce_current(epoch) };
        written.map_err(|e| LedgerError::new(format!("cannot write the epoch files: {e}")))?;

        let mismatch = self.mismatch.take();
        let mut store = self.store();
        let adopted = match mismatch {
            Some(_) => store.adopt_after_mismatch(last),
            None => store.adopt_staged(last),
        };
        drop(store);
        let set_aside = adopted
            .map_err(|e| LedgerError::new(format!("cannot install the leader's snapshot: {e}")))?;
        info!(
            "Replaced the local data with the leader's snapshot and transactions, up to zxid \
             {last}"
        );
        if !is_copy {
            self.confirm_copy();
        }

        self.reopen_log()?;
        Ok(Some(StepOutcome::Adopted { through: last, set_aside, mismatch, is_copy }))
    }

    /// Drops the staged history after a catch-up that did not finish. The running tree came from
    /// the staged snapshot, so the old one is loaded again (`staged-until-complete`).
    fn abandon(&mut self, mut running: RunningTree<'_>) -> Result<StepOutcome, LedgerError> {
        if self.staged.take().is_none() {
            return Ok(StepOutcome::Unchanged);
        }

        // The staged log is removed, so it is dropped without an fsync.
        self.log = None;
        self.store().drop_staged().map_err(|e| {
            LedgerError::new(format!("cannot discard the snapshot of an aborted sync: {e}"))
        })?;
        self.reopen_log()?;

        let tree = if self.is_history_lost()? {
            let mut tree = Tree::new(self.options.tree);
            tree.set_last_zxid(LOST_HISTORY_ZXID);
            tree
        } else {
            running.release_if_recoverable(&self.store, self.last_logged(), &|| {});
            load_tree(&self.store(), self.options.tree)?
        };
        info!(
            "Discarded the snapshot of an aborted sync; local data is unchanged at zxid {}",
            tree.last_zxid()
        );
        Ok(StepOutcome::Replaced(Box::new(tree)))
    }
}

/// Converts the result of writing an epoch file into an outcome. Epoch files are replaced
/// atomically, so a write that failed for a temporary reason can be repeated.
fn epoch_outcome(file: &str, written: io::Result<()>) -> Result<StepOutcome, LedgerError> {
    match written {
        Ok(()) => Ok(StepOutcome::Unchanged),
        Err(error) if is_temporary(&error) => Ok(StepOutcome::Blocked(error)),
        Err(error) => Err(LedgerError::new(format!("cannot write {file}: {error}"))),
    }
}

/// The last zxid of a member that has lost its data. It is below 0, the zxid of an empty database.
const LOST_HISTORY_ZXID: Zxid = Zxid(-1);

/// Loads the newest snapshot and replays the log after it.
///
/// # Errors
/// When either cannot be read.
pub fn load_tree(store: &Store, options: TreeOptions) -> Result<Tree, LedgerError> {
    let newest = store.newest_snapshot().map_err(LedgerError::new)?;
    let (zxid, mut reader) = newest.ok_or_else(|| {
        LedgerError::new(
            "no snapshot found: the data files were removed while the server was running",
        )
    })?;
    let path = reader.path().display().to_string();
    let failed = |error: &dyn Display| LedgerError::new(format!("cannot read {path}: {error}"));
    let mut tree = crate::load(&mut reader, options).map_err(|error| failed(&error))?;
    let end = reader.finish().map_err(|error| failed(&error))?;
    set_snapshot_zxid(&mut tree, zxid, end.digest);
    resume_recorded_mismatch(&mut tree, &store.reread_evidence(), zxid);

    let log = store.read_log(zxid).map_err(LedgerError::new)?;
    let mut mismatches = MismatchLog::default();
    replay(&mut tree, &log, |_, _| {}, |mismatch| mismatches.report_replayed(mismatch))?;
    Ok(tree)
}

fn lock(store: &Mutex<Store>) -> MutexGuard<'_, Store> {
    unpoisoned(store.lock())
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Standing;
    use oxkeeper_store::disk::sim::SimDisk;
    use oxkeeper_store::names::Compression;
    use oxkeeper_store::{Directories, DiskRef, OpenOptions, Role};
    use oxkeeper_zab::DurableState;

    /// A member with a corrupt log must not end when its leader goes during the installation of a
    /// snapshot.
    #[test]
    fn a_member_without_a_history_survives_an_unfinished_snapshot() {
        let disk: DiskRef = Arc::new(SimDisk::new());
        let options = OpenOptions { autocreate_database: Some(false), ..OpenOptions::default() };
        let opened = Store::open(&disk, &Directories::single("/data"), &options, |_| {
            Err::<((), SnapshotEnd), _>("no snapshot".to_owned())
        })
        .expect("opens");
        assert_eq!(opened.last_zxid, LOST_HISTORY_ZXID);
        let options = LedgerOptions { tree: TreeOptions::default(), log: LogOptions::default() };
        let mut ledger = Ledger::new(Arc::new(Mutex::new(opened.store)), options).expect("lists");
        let installed = ledger
            .step(DiskStep::InstallSnapshot(Zxid::ZERO), None, LOST_HISTORY_ZXID, &mut || {})
            .expect("there is room");
        assert!(matches!(installed, StepOutcome::Replaced(tree) if tree.last_zxid() == Zxid::ZERO));
        let abandoned = ledger
            .step(DiskStep::AbandonSnapshot, None, Zxid::ZERO, &mut || {})
            .expect("nothing has to be there");
        assert!(matches!(abandoned, StepOutcome::Replaced(tree)
                if tree.last_zxid() == LOST_HISTORY_ZXID && tree.node_count() > 0));
    }

    #[test]
    fn a_corrupt_snapshot_is_named_wherever_it_is_corrupt() {
        for offset in [0, 20, 100] {
            let sim = SimDisk::new();
            let disk: DiskRef = Arc::new(sim.clone());
            let ledger = with_one_transaction(&disk);
            sim.corrupt_byte("/data/version-2/snapshot.0".as_ref(), offset, |it| it ^ 4);

            let error = load_tree(&ledger.store(), TreeOptions::default()).err().unwrap();
            assert!(error.reason.contains("/data/version-2/snapshot.0: "), "{offset}: {error}");
        }
    }

    fn open(disk: &DiskRef) -> oxkeeper_store::Opened<oxkeeper_tree::Tree> {
        let load = |reader: &mut _| oxkeeper_tree::snapshot::load(reader, TreeOptions::default());
        Store::open(disk, &Directories::single("/data"), &OpenOptions::default(), load)
            .expect("opens")
    }

    fn start_member(disk: &DiskRef) -> (Store, DurableState) {
        let mut options = crate::StartOptions::new(Directories::single("/data"), 0);
        options.open.role = Role::VOTER;
        let started = crate::start(disk, &options, &mut |_| {}).unwrap();
        let durable = started.durable_state(0).unwrap();
        (started.store, durable)
    }

    /// The creation of session 1.
    fn created(zxid: Zxid) -> Vec<u8> {
        [
            &1i64.to_be_bytes()[..],
            &[0; 4],
            &zxid.0.to_be_bytes(),
            &[0; 8],
            &(-10i32).to_be_bytes(),
            &[0, 0, 16, 0],
        ]
        .concat()
    }

    /// Receives the snapshot of an empty tree, or one that cannot be loaded.
    fn receive(ledger: &Ledger, zxid: Zxid, is_valid: bool) -> Received {
        let mut stream = crate::SnapshotStream::buffered(&mut Tree::new(TreeOptions::default()));
        // The file then has 4,096 bytes, so that its trailer needs a new sector.
        let node = [&b"\0\0\0\x04/a/b"[..], &3987i32.to_be_bytes(), &[0; 3987 + 68]].concat();
        let without_root = [&[0; 8][..], &node, b"\0\0\0\x01/"].concat();
        let body = if is_valid { stream.chunks.next().unwrap().unwrap() } else { without_root };

        let mut receiver = crate::SnapshotReceiver::new(&ledger.store(), zxid).unwrap();
        receiver.feed(&[&body[..], crate::receive::SIGNATURE].concat()).unwrap();
        receiver.finish()
    }

    #[test]
    fn the_old_tree_is_released_only_if_its_files_verify() {
        let zxid = Zxid::new(2, 5);
        for corrupt in [None, Some(("snapshot.0", 100)), Some(("log.100000001", 50))] {
            let sim = SimDisk::new();
            let disk: DiskRef = Arc::new(sim.clone());
            let mut ledger = with_one_transaction(&disk);
            if let Some((name, offset)) = corrupt {
                sim.corrupt_byte(format!("/data/version-2/{name}").as_ref(), offset, |it| it ^ 4);
            }

            let mut releases = 0;
            let mut release = || releases += 1;
            let received = Some(receive(&ledger, zxid, true));
            let install = DiskStep::InstallSnapshot(zxid);
            let installed = ledger.step(install, received, Zxid::new(1, 1), &mut release);
            assert!(matches!(installed, Ok(StepOutcome::Replaced(_))), "{installed:?}");
            let _ = ledger.step(DiskStep::AbandonSnapshot, None, zxid, &mut release);
            assert_eq!(releases, if corrupt.is_none() { 2 } else { 0 }, "{corrupt:?}");
        }
    }

    #[test]
    fn a_full_disk_fails_the_transfer_of_a_small_snapshot() {
        let sim = SimDisk::new();
        let disk: DiskRef = Arc::new(sim.clone());
        let ledger = with_one_transaction(&disk);
        let mut stream = crate::SnapshotStream::buffered(&mut Tree::new(TreeOptions::default()));
        let body = stream.chunks.next().unwrap().unwrap();

        let mut receiver = crate::SnapshotReceiver::new(&ledger.store(), Zxid::new(2, 5)).unwrap();
        sim.set_capacity(Some(0));
        let error = receiver.feed(&body).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(crate::is_snapshot_write_error(&error));
    }

    #[test]
    fn a_refused_snapshot_leaves_the_old_tree_and_cannot_be_adopted() {
        let old = Zxid::new(1, 1);
        let zxid = Zxid::new(2, 5);
        for is_disk_full in [false, true] {
            let sim = SimDisk::new();
            let disk: DiskRef = Arc::new(sim.clone());
            let mut ledger = with_one_transaction(&disk);
            let received = Some(receive(&ledger, zxid, false));
            sim.set_capacity(is_disk_full.then_some(0));

            let mut is_released = false;
            let install = DiskStep::InstallSnapshot(zxid);
            let outcome = ledger.step(install, received, old, &mut || is_released = true);
            let Ok(StepOutcome::SnapshotRefused { reloaded, .. }) = outcome else {
                panic!("{outcome:?}")
            };
            assert_eq!(is_released, !is_disk_full);
            assert_eq!(reloaded.map(|tree| tree.last_zxid()), is_released.then_some(old));

            assert!(ledger.step(DiskStep::CommitEpoch(2), None, old, &mut || {}).is_err());
            drop(ledger);
            sim.set_capacity(None);
            assert_eq!(open(&disk).last_zxid, old);
        }
    }

    #[test]
    fn a_reopened_log_continues_after_the_last_logged_zxid() {
        let unknown = Milestone { zxid: Zxid(7), ..Milestone::default() };
        for steps in [
            [DiskStep::Truncate(unknown), DiskStep::Resume],
            [DiskStep::InstallSnapshot(Zxid::ZERO), DiskStep::AbandonSnapshot],
        ] {
            let disk: DiskRef = Arc::new(SimDisk::new());
            let mut ledger = with_one_transaction(&disk);
            for step in steps {
                ledger.step(step, None, Zxid::new(1, 1), &mut || {}).expect("there is room");
            }
            assert_eq!(ledger.log().last_appended(), Some(Zxid::new(1, 1)), "{steps:?}");
            ledger.append(&[created(Zxid::new(1, 2))]).expect("it is the successor");
            ledger.close().expect("syncs");
            assert_eq!(open(&disk).last_zxid, Zxid::new(1, 2), "{steps:?}");
        }
    }

    #[test]
    fn an_epoch_is_saved_when_a_full_disk_has_space_again() {
        let sim = SimDisk::new();
        let disk: DiskRef = Arc::new(sim.clone());
        let mut ledger = with_one_transaction(&disk);
        ledger.step(DiskStep::CommitEpoch(1), None, Zxid::ZERO, &mut || {}).expect("there is room");

        // Committing the promised epoch would need no space, because its file is prepared.
        for step in
            [DiskStep::SaveAccepted(3), DiskStep::AnnounceEpoch(2), DiskStep::CommitEpoch(2)]
        {
            sim.set_capacity(Some(sim.used_bytes()));
            let outcome = ledger.step(step, None, Zxid::ZERO, &mut || {});
            assert!(matches!(outcome, Ok(StepOutcome::Blocked(_))), "{step:?}");
            sim.set_capacity(None);
            assert!(matches!(
                ledger.step(step, None, Zxid::ZERO, &mut || {}),
                Ok(StepOutcome::Unchanged)
            ));
        }
        drop(ledger);
        let (_, epochs) = start_member(&disk);
        assert_eq!((epochs.accepted, epochs.current), (3, 2));
    }

    fn with_one_transaction(disk: &DiskRef) -> Ledger {
        let options = LedgerOptions { tree: TreeOptions::default(), log: LogOptions::default() };
        let store = open(disk).store;
        let writer = store.snapshot_writer(Zxid::ZERO, Compression::None).expect("opens");
        write_tree_snapshot(&mut Tree::new(options.tree), writer, SnapshotEnd::default())
            .expect("writes");
        let mut ledger = Ledger::new(Arc::new(Mutex::new(store)), options).expect("lists");
        ledger
            .step(DiskStep::SaveAccepted(1), None, Zxid::ZERO, &mut || {})
            .expect("there is room");
        ledger.append(&[created(Zxid::new(1, 1))]).expect("there is room");
        ledger.sync().expect("syncs");
        ledger
    }

    #[test]
    fn a_member_with_a_corrupt_snapshot_before_an_election_has_no_vote_until_snap() {
        let sim = SimDisk::new();
        let disk: DiskRef = Arc::new(sim.clone());
        let mut ledger = with_one_transaction(&disk);
        let options = ledger.options.clone();
        let last = Zxid::new(2, 1);
        let writer = ledger.store().snapshot_writer(Zxid::new(1, 1), Compression::None).unwrap();
        write_tree_snapshot(&mut Tree::new(options.tree), writer, SnapshotEnd::default()).unwrap();
        ledger.step(DiskStep::SaveAccepted(2), None, Zxid::ZERO, &mut || {}).unwrap();
        ledger.append(&[created(Zxid::new(1, 2)), created(last)]).unwrap();
        ledger.close().unwrap();
        sim.corrupt_byte("/data/version-2/snapshot.100000001".as_ref(), 100, |byte| byte ^ 4);

        let standalone = OpenOptions::default();
        let opened = crate::open(&disk, &Directories::single("/data"), &standalone, options.tree);
        assert!(matches!(opened, Err(OpenError::Corrupt(_))));

        // Neither `initialize`, an aborted SNAP nor a restart gives the vote back.
        disk.open("/data/initialize".as_ref(), oxkeeper_store::disk::OpenMode::Create).unwrap();
        for end in [DiskStep::AbandonSnapshot, DiskStep::CommitEpoch(2)] {
            let (store, durable) = start_member(&disk);
            assert!(durable.standing == Standing::Gap && durable.has_diverged);

            let mut ledger = Ledger::new(Arc::new(Mutex::new(store)), options.clone()).unwrap();
            ledger.step(DiskStep::InstallSnapshot(Zxid::ZERO), None, last, &mut || {}).unwrap();
            ledger.step(end, None, Zxid::ZERO, &mut || {}).unwrap();
            let writer = ledger.store().snapshot_writer(last, Compression::None);
            assert_eq!(writer.is_err(), end == DiskStep::AbandonSnapshot);
        }

        let (_, durable) = start_member(&disk);
        assert!(durable.standing == Standing::Whole && !durable.has_diverged);
    }

    /// Otherwise a short history would win the next election by its epoch.
    #[test]
    fn no_epoch_is_claimed_for_a_log_that_was_removed() {
        assert_refused_after_the_log_was_removed(DiskStep::CommitEpoch(1));
    }

    /// Otherwise the first transaction of that epoch would hide the hole.
    #[test]
    fn no_later_epoch_is_logged_after_a_log_was_deleted() {
        assert_refused_after_the_log_was_removed(DiskStep::AnnounceEpoch(2));
    }

    fn assert_refused_after_the_log_was_removed(step: DiskStep) {
        let disk: DiskRef = Arc::new(SimDisk::new());
        let mut ledger = with_one_transaction(&disk);
        let directory = std::path::Path::new("/data/version-2");
        let logs: Vec<_> = disk
            .list(directory)
            .expect("lists")
            .into_iter()
            .filter(|entry| entry.name.starts_with("log."))
            .collect();
        for log in &logs {
            disk.remove(&directory.join(&log.name)).expect("is there");
        }
        assert_eq!(logs.len(), 1);
        let refused = ledger.step(step, None, Zxid::ZERO, &mut || {});
        assert!(refused.is_err_and(|error| error.to_string().contains("was removed")));
    }

    /// A member of epoch 1 has a part of a leader's history of epoch 3, which it has announced, and
    /// then gets an earlier history as a snapshot. After a power cut at any step the announced
    /// epochs must explain the records that are left.
    #[test]
    fn installing_a_shorter_history_survives_a_crash_at_any_step() {
        let (mut old, mut new) = (0, 0);
        for (nth, seed) in (0..40).flat_map(|nth| (0..4).map(move |seed| (nth, seed))) {
            let sim = SimDisk::new();
            let disk: DiskRef = Arc::new(sim.clone());
            let (store, _) = start_member(&disk);
            let options =
                LedgerOptions { tree: TreeOptions::default(), log: LogOptions::default() };
            let mut ledger = Ledger::new(Arc::new(Mutex::new(store)), options).expect("lists");
            for step in [
                DiskStep::SaveAccepted(1),
                DiskStep::CommitEpoch(1),
                DiskStep::SaveAccepted(4),
                DiskStep::AnnounceEpoch(3),
            ] {
                ledger.step(step, None, Zxid::ZERO, &mut || {}).expect("there is room");
            }
            let zxid = Zxid::new(3, 1);
            ledger.append(&[created(zxid)]).expect("there is room");
            ledger.sync().expect("syncs");
            for step in [DiskStep::SaveAccepted(6), DiskStep::InstallSnapshot(Zxid::ZERO)] {
                ledger.step(step, None, zxid, &mut || {}).expect("there is room");
            }
            sim.cut_power_before(nth);
            let outcome = ledger.step(DiskStep::CommitEpoch(6), None, Zxid::ZERO, &mut || {});
            drop(ledger);
            sim.power_cut(seed);
            let (_, epochs) = start_member(&disk);
            let last = epochs.last_zxid;
            if last == zxid {
                assert!(outcome.is_err() && epochs.current == 3, "{epochs:?}");
                old += 1;
            } else {
                assert!(
                    last == Zxid::ZERO && [1, 6].contains(&epochs.current),
                    "{last} {epochs:?}"
                );
                new += 1;
            }
        }
        assert!(old > 10 && new > 10, "{old} and {new}");
    }
}
