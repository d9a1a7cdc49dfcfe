//! What a server does between two elections: [`leading`] or [`following`], on [`shared`] state.
//!
//! A role returns its reason for ending to the peer, and never calls the election.

mod dispute;
pub(crate) mod following;
pub(crate) mod leading;
pub(crate) mod learner;
pub(crate) mod lost_disks;
pub(crate) mod master_selector;
pub(crate) mod observer_master;
pub(crate) mod old_learners;
mod probe;
pub(crate) mod session_key;
pub(crate) mod shared;
