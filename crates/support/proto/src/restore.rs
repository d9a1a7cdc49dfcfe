//! What `oxkeeper restore` tells the server that starts on its result.

use crate::lineage::EpochStarts;
use crate::zxid::Zxid;

/// Describes a restored state on which no server has served yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreMarker {
    /// The restore point: the zxid of the restored snapshot.
    pub zxid: Zxid,
    /// The first transaction of each epoch of the source, as far as it is known.
    pub source_starts: EpochStarts,
    /// The time of the state in milliseconds since 1970, if it has one.
    pub time_ms: Option<i64>,
    /// The highest epoch of the replaced directories, and of any earlier marker in them.
    pub replaced_epoch: u32,
    /// Whether the server has to raise the epoch.
    pub bump: Bump,
}

/// Which servers raise the epoch after a restore, so that clients that saw later zxids can connect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bump {
    /// None, because the operator has chosen the epoch.
    #[default]
    Never,
    /// Only a leader. The sessions were kept, and a standalone server continues to refuse their
    /// clients if they have seen later writes.
    Leader,
    /// A leader or a standalone server.
    Always,
}
