//! A member's session key, and its answer to a thief.

use super::{Event, Member};
use crate::layout;
use crate::server_parts::{save_session_key, session_key_options};
use oxkeeper_auth::SessionPasswords;
use oxkeeper_proto::KeyRecord;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::{DiskRef, names};
use oxkeeper_zab::SessionKeyOptions;

/// What a member runs, as far as session passwords are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    Current,
    /// This release with `oxkeeper.compatibleWith`.
    Compatible,
    /// A release without the session key. Unlike a real one, it does not answer "expired" to a
    /// secret password, so that any such answer is a violation.
    Old,
}

impl Release {
    pub(super) fn key_options(self, disk: &DiskRef, seed: u64) -> Option<SessionKeyOptions> {
        let has_compatible_with = self == Self::Compatible;
        (self != Self::Old)
            .then(|| SessionKeyOptions { has_compatible_with, ..session_key_options(disk, seed) })
    }
}

/// What a front does with a thief's connect request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TheftOutcome {
    Accepted,
    Expired,
    Closed,
    /// The connection stays open, and the core answers or closes it.
    Pending,
}

impl Member {
    pub(crate) fn passwords(&self) -> &SessionPasswords {
        self.schemes.passwords()
    }

    pub(super) fn write_session_key(&mut self, record: KeyRecord) -> bool {
        let is_saved = save_session_key(&self.files.disk, &record);
        self.is_key_unsaved = !is_saved;
        self.events.push(Event::KeyWritten(is_saved.then_some(record)));
        is_saved
    }

    /// Writes the key again if that has failed or the file is gone, like the server.
    pub(super) fn repair_session_key(&mut self, now: Now) {
        let disk = &*self.files.disk;
        let exists = disk.exists(&layout::path_of(disk, names::SESSION_KEY)).unwrap_or(true);
        if self.is_key_unsaved || !exists {
            self.handle(now, vec![Input::SessionKeyLost]);
        }
    }

    /// Reads a thief's connect request on the first front. The core never hears of an
    /// accepted one, so that the session's client can continue.
    pub(crate) fn read_thief(&mut self, now: Now, slot: u32, request: &[u8]) -> TheftOutcome {
        let (flow, mut inputs) = self.reactors.read_frame(now, &self.tree, 0, slot, request);
        let outcome = match inputs.last() {
            Some(Input::ReopenSession { connection, .. }) if connection.slot == slot => {
                inputs.pop();
                TheftOutcome::Accepted
            }
            Some(Input::CheckSessionEnded { .. }) => TheftOutcome::Pending,
            _ if flow == Flow::Close => TheftOutcome::Expired,
            _ => TheftOutcome::Closed,
        };

        if outcome != TheftOutcome::Pending {
            self.reactors.close_connection(0, slot);
        }
        self.handle(now, inputs);
        outcome
    }
}
