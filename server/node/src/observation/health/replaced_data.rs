//! Remembers a digest mismatch at startup, a recovery from lost disks, and that the leader's
//! snapshot has replaced the data after a mismatch or a restore.

use oxkeeper_ledger::StandaloneMismatch;
use oxkeeper_monitor::health::ReplacedData;
use oxkeeper_proto::Zxid;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{Peer, PossibleLoss};
use std::sync::{Mutex, OnceLock};

#[derive(Default)]
pub struct Replacements {
    /// The digest mismatch with which a standalone server has started.
    mismatch: Mutex<Option<StandaloneMismatch>>,
    /// The last replacement, for the health check `data-replaced`.
    last: Mutex<Option<ReplacedData>>,
    /// The [`Peer::undone_restore`] from before a reload.
    pub inherited_undone_restore: OnceLock<Zxid>,
    /// The [`Peer::possible_loss`] from before a reload.
    pub inherited_possible_loss: OnceLock<PossibleLoss>,
}

impl Replacements {
    /// Keeps the first mismatch: the new process of a reload knows whether it is recorded.
    pub fn record_mismatch(&self, mismatch: StandaloneMismatch) {
        unpoisoned(self.mismatch.lock()).get_or_insert(mismatch);
    }

    pub fn mismatch(&self) -> Option<StandaloneMismatch> {
        *unpoisoned(self.mismatch.lock())
    }

    pub(crate) fn record(&self, replaced: ReplacedData) {
        *unpoisoned(self.last.lock()) = Some(replaced);
    }

    /// Takes over the replacement from before a reload, unless there has been another since.
    pub fn inherit(&self, replaced: ReplacedData) {
        unpoisoned(self.last.lock()).get_or_insert(replaced);
    }

    pub fn undone_restore(&self, peer: &Peer) -> Option<Zxid> {
        peer.undone_restore().or(self.inherited_undone_restore.get().copied())
    }

    pub fn possible_loss(&self, peer: &Peer) -> Option<PossibleLoss> {
        peer.possible_loss().or(self.inherited_possible_loss.get().copied())
    }

    pub fn last(&self) -> Option<ReplacedData> {
        unpoisoned(self.last.lock()).clone()
    }
}
