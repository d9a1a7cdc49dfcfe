//! Gives a restore's verdict on a state that another tool has read in part, as an export does.

use super::rebuild::{Rebuild, Refusal};
use crate::chain::Chain;
use crate::{Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::walk::Files;

/// A state that `restore` would accept.
pub struct CheckedState {
    /// The name of the snapshot that leads to it.
    pub snapshot: String,
    /// Whether a digest confirms it.
    pub is_confirmed: bool,
    /// Whether it was accepted only because digests were ignored.
    pub is_overridden: bool,
    /// Messages for the operator.
    pub notes: Vec<String>,
}

/// Checks the state at a zxid. It loads the whole tree only if the digests do not match at once.
/// `option` is the one with which the user can choose another zxid.
///
/// # Errors
/// A restore of that state would fail.
pub fn check_state(
    files: &Files,
    zxid: Zxid,
    ignores_digests: bool,
    option: &str,
    progress: OnProgress<'_>,
) -> Result<CheckedState, Failure> {
    if let Some(snapshot) = files.snapshots.iter().rfind(|file| file.zxid <= zxid)
        && let Some(reach) = (Chain { files, snapshot, until: Some(zxid) }).verify(progress)
        && reach.last == zxid
    {
        return Ok(CheckedState {
            snapshot: snapshot.name.clone(),
            is_confirmed: reach.has_digest,
            is_overridden: false,
            notes: Vec::new(),
        });
    }

    let to_failure = |refusal: Refusal| refusal.into_failure(option);
    let state =
        Rebuild { files, ignores_digests, progress }.state(Some(zxid)).map_err(to_failure)?;
    if let Some(refusal) = state.unverified_refusal().filter(|_| !ignores_digests) {
        return Err(to_failure(refusal));
    }

    let is_overridden = state.mismatch.is_some() || state.may_lack_changes;
    Ok(CheckedState {
        snapshot: state.snapshot,
        is_confirmed: state.digests_matched > 0 && !is_overridden,
        is_overridden,
        notes: state.notes,
    })
}
