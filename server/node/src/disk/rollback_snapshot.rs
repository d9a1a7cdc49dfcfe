//! Prepares the data files for a rollback to the ZooKeeper version in `oxkeeper.compatibleWith`.
//!
//! That version may be unable to parse what was written without the option. It loads the newest
//! snapshot, and then decodes the whole log file that contains the snapshot's zxid. So it takes a
//! new log file, a transaction in that file, and a snapshot at or after that transaction.

use crate::disk::snapshots::SnapshotRequests;
use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::locks::unpoisoned;

pub(super) struct RollbackSnapshot {
    /// The last transaction that the old version may be unable to read; zero if there is none.
    unreadable_through: Zxid,
    /// Whether all members had the option at the last poll.
    was_prepared: bool,
}

impl RollbackSnapshot {
    /// Returns `None` without the option. The files do not tell how they were written, so all that
    /// exist now count as unreadable.
    pub(super) fn new(dispatcher: &Dispatcher) -> Option<Self> {
        dispatcher.services.config.compatible_with?;
        let unreadable_through = dispatcher.core().peer().last_logged();
        Some(Self { unreadable_through, was_prepared: false })
    }

    /// Takes the next step. Returns whether another one should follow soon.
    pub(super) fn poll(&mut self, dispatcher: &Dispatcher, snapshots: &SnapshotRequests) -> bool {
        let services = &dispatcher.services;
        if !services.status.get().is_serving() {
            return false;
        }

        self.update_unreadable(dispatcher);
        let store = unpoisoned(services.store.lock());
        let readable_log = store.first_log_after(self.unreadable_through);
        let is_complete = self.unreadable_through == Zxid::ZERO
            || readable_log.is_some_and(|first| first <= store.base_zxid());
        drop(store);

        *unpoisoned(services.readable_after.lock()) =
            is_complete.then_some(self.unreadable_through);
        if is_complete {
            return false;
        }

        let applied = dispatcher.tree().last_zxid();
        match readable_log {
            None => {
                services.log_gate.request_roll();
                dispatcher.handle(services.now(), [Input::EmptyTxn]);
            }
            Some(first) if first <= applied => snapshots.begin_after_pause(dispatcher),
            Some(_) => {}
        }
        !snapshots.has_failed() && !services.log_gate.is_blocked()
    }

    fn update_unreadable(&mut self, dispatcher: &Dispatcher) {
        let core = dispatcher.core();
        let peer = core.peer();

        // A leader without the option may send such transactions for months. A snapshot for each
        // would fill the disk, so they count only at the moment when all members have the option.
        let is_prepared = peer.is_rollback_prepared();
        if is_prepared
            && !self.was_prepared
            && let Some(zxid) = peer.last_incompatible_txn()
        {
            self.unreadable_through = self.unreadable_through.max(zxid);
        }
        self.was_prepared = is_prepared;

        // A truncation or a restore may have shortened the history.
        self.unreadable_through = self.unreadable_through.min(peer.last_logged());
    }
}
