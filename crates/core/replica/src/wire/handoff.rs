//! The handoff state, which a reloading server passes to its new process, and the conditions for
//! exporting it. The core and the fronts each fill in their part, and [`crate::reload`] combines
//! them.

mod format;
mod state;

pub use format::{FormatError, VERSION};
pub use state::{Connection, ExportedRead, Paths, Serving, State, TrackedSession};

use oxkeeper_proto::SessionId;

/// Why a server cannot be exported at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Busy {
    /// Requests are in flight.
    #[error("client requests are still in flight")]
    Requests,
    /// Commits, outputs or items of an inbox have not been handled.
    #[error("committed transactions are still being processed")]
    Work,
    /// An election or a leadership transfer is in progress.
    #[error("a leader election or leadership transfer is in progress")]
    Election,
    /// The member's lease is not fresh.
    #[error("this server has had no recent contact with the quorum")]
    NoQuorumContact,
    /// A change of the ensemble is logged and not committed.
    #[error("a reconfiguration of the ensemble is in progress")]
    Reconfiguration,
}

/// The longest reload pause that a session tolerates. The minimum over all sessions limits the
/// reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PauseLimit {
    /// The longest pause in milliseconds. It lasts from when the old process stops reading the
    /// connection until the new process serves with a leader.
    pub pause_ms: u64,
    /// The session.
    pub session: SessionId,
    /// The session timeout, milliseconds.
    pub timeout_ms: i32,
}
