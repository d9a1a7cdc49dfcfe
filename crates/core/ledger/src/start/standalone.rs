//! Carries out the verdict on a standalone server's files.

#[cfg(test)]
mod tests;

use super::{Start, StartError};
use crate::members::clear_config_znode;
use log::{info, warn};
use oxkeeper_proto::{Bump, Zxid};
use oxkeeper_store::disk::is_no_space;
use oxkeeper_store::recovery::verdict::{MismatchAction, ProvenLoss, StandaloneVerdict};
use oxkeeper_store::{Corrupt, Refusal, Store};
use oxkeeper_tree::NoopSink;
use oxkeeper_zab::bumped_epoch;
use std::io;

/// A digest mismatch that has not stopped the start of a standalone server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandaloneMismatch {
    /// A transaction whose digest differs.
    pub zxid: Zxid,
    /// Whether it is in `oxkeeper.epochs`, and so reported until an operator accepts it. Otherwise
    /// no start after the next transaction notices it.
    pub is_recorded: bool,
}

impl Start<'_> {
    pub(super) fn finish_standalone(
        &mut self,
        verdict: &StandaloneVerdict,
        needs_snapshot: bool,
    ) -> Result<(), StartError> {
        if let Some(zxid) = verdict.replaced_at() {
            warn!(
                "The transaction at zxid {zxid} differs from the one in oxkeeper.epochs: the \
                 transaction logs were replaced since this server last ran"
            );
        }

        // The operator's decisions become durable before `initialize` is removed, and a mismatch
        // before a snapshot hides it.
        let store = &self.started.store;
        for loss in verdict.accepted_losses() {
            accept_loss(loss, store).map_err(Refusal::Io)?;
        }
        if let Some(action) = verdict.mismatch() {
            self.started.mismatch = handle_mismatch(action, store).map_err(Refusal::Io)?;
        }

        clear_config_znode(&mut self.started.tree);

        // Neither ZooKeeper nor Oxkeeper starts from a log without a snapshot
        // (`snapshot-before-log`). No transaction records the deletion of the orphans, so only a
        // snapshot makes it durable (`snapshot-after-unlogged-delete`).
        let had_orphans = self.delete_orphans();
        if needs_snapshot || (had_orphans && !self.is_dry_run) {
            self.write_snapshot()?;
        }
        if self.options.applied.is_none() && !self.is_dry_run {
            self.bump_epoch()?;
        }
        Ok(self.started.store.record_standalone(verdict)?)
    }

    /// Deletes the ephemeral znodes without a session, and returns whether there were any. In an
    /// ensemble, the leader does that with a transaction (`orphans-are-logged`).
    fn delete_orphans(&mut self) -> bool {
        let tree = &mut self.started.tree;
        let orphaned = tree.orphaned_owners();
        for owner in &orphaned {
            info!("Deleting orphaned ephemeral znodes: session {owner} no longer exists");
            tree.kill_session(*owner, tree.last_zxid(), &mut NoopSink);
        }
        !orphaned.is_empty()
    }

    /// Moves a restored server to a later epoch, so that clients that saw later zxids can connect.
    /// The server has no epoch files, so a snapshot makes that epoch durable.
    fn bump_epoch(&mut self) -> io::Result<()> {
        let marker = self.started.store.restore_marker().filter(|it| it.bump == Bump::Always);
        let restored = self.started.tree.last_zxid();
        let bumped = marker.map(|marker| Zxid::new(bumped_epoch(marker, self.options.wall_ms), 0));
        let Some(zxid) = bumped.filter(|zxid| *zxid > restored) else { return Ok(()) };

        info!("Restored to zxid {restored}; continuing after zxid {zxid}");
        self.started.tree.set_last_zxid(zxid);
        match self.write_snapshot() {
            // A server must start on a full disk, to serve reads.
            Err(error) if is_no_space(&error) => {
                warn!(
                    "Cannot raise the epoch after the restore: {error}. Restart the clients that \
                     are refused because they have seen a later zxid than {restored}"
                );
                self.started.tree.set_last_zxid(restored);
                Ok(())
            }
            written => written,
        }
    }
}

/// Makes sure that a loss which the operator has accepted stops no later start.
fn accept_loss(loss: &ProvenLoss, store: &Store) -> Result<(), Corrupt> {
    warn!("{} Accepting the data as it is, because the file `initialize` exists.", loss.reason());
    match loss {
        ProvenLoss::Rescued { snapshot, .. } => snapshot.give_up(store).map_err(|error| Corrupt {
            reason: format!("Cannot rename {}: {error}.", snapshot.path.display()),
            remedy: "Move it to another directory, keep it, and restart.".to_owned(),
        }),
        // `MismatchAction::Accept` records it.
        ProvenLoss::Digests(_) => Ok(()),
    }
}

/// Returns the mismatch that the server has to report.
fn handle_mismatch(
    action: MismatchAction,
    store: &Store,
) -> Result<Option<StandaloneMismatch>, Corrupt> {
    let (zxid, is_recorded) = match action {
        MismatchAction::Accept(mismatch) => {
            warn!("Accepting the digest mismatch, because the file `initialize` exists");
            return store.epochs().accept_mismatch(mismatch).map(|()| None);
        }
        MismatchAction::Record(digests) => match store.epochs().report_mismatch(digests.first) {
            Ok(()) => (digests.first, true),
            // A server must start on a full disk, to serve reads.
            Err(error) => {
                warn!("Cannot record the digest mismatch: {}", error.reason);
                (digests.last.zxid, false)
            }
        },
        MismatchAction::ReportRecorded(zxid) => (zxid, true),
        MismatchAction::Report(zxid) => (zxid, false),
    };
    Ok(Some(StandaloneMismatch { zxid, is_recorded }))
}
