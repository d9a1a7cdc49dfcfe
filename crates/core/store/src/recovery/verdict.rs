//! Decides what a server's files are worth: whether it may start on them, and with which vote.
//!
//! Zab is safe only while no member forgets, but a directory can be emptied, restored or copied.
//! [`judge`] is the one function that answers this, for the server, the tools and the simulator.
//! It touches no disk; [`crate::recovery::epochs`] writes its result.
//! `docs/internals/lost-data.md` has the rules.

mod member;
mod standalone;
#[cfg(test)]
mod tests;

pub use member::{MemberVerdict, TreeCheck};
pub use standalone::{MismatchAction, ProvenLoss, StandaloneVerdict};

use crate::recovery::evidence::{Evidence, Overrides, ReplayEvidence};
use crate::recovery::{Corrupt, Role};
use oxkeeper_proto::{Zxid, mutant};

/// The conditions under which a server starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A member starts even with incomplete data, because a leader can supply the rest.
    Member(Box<MemberVerdict>),
    /// A standalone server has all its data, or the operator has accepted the loss.
    Standalone(StandaloneVerdict),
}

/// Why a server does not start on its files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A file cannot be read or written. A later start may succeed.
    #[error("{0}")]
    Io(Corrupt),
    /// The files are corrupt or incomplete.
    #[error("{0}")]
    Invalid(Corrupt),
}

/// Judges a server's files. `replay` is `None` if no tree was loaded, so that the digests are
/// unknown.
///
/// # Errors
/// A member's epoch files are invalid or unreadable, or a standalone server has lost data.
pub fn judge(
    evidence: &Evidence,
    replay: Option<&ReplayEvidence>,
    overrides: Overrides,
) -> Result<Verdict, Refusal> {
    match evidence.role {
        Role::Member { .. } => {
            member::judge(evidence, replay, overrides).map(Box::new).map(Verdict::Member)
        }
        Role::Standalone => standalone::judge(evidence, replay, overrides)
            .map(Verdict::Standalone)
            .map_err(Refusal::Invalid),
    }
}

/// Refuses to let a former member serve alone beside its ensemble, where a lock could get two
/// holders (`member-does-not-serve-alone`).
///
/// This part of the verdict precedes every change of a file. It applies if
/// [`had_other_quorum`](super::former_member::had_other_quorum).
///
/// # Errors
/// The server has no other voter, and no override says that this is meant.
pub fn judge_lone_start(role: Role, overrides: Overrides) -> Result<(), Refusal> {
    if !role.is_alone() || overrides.allows_voting() || mutant!(MemberServesAlone) {
        return Ok(());
    }

    Err(Refusal::Invalid(Corrupt {
        reason: "This server was a member of an ensemble that can serve without it, but its \
                 configuration lists no other voter. If it served alone, a lock could have two \
                 holders."
            .to_owned(),
        remedy: "Restore the server list (the server.N lines or dynamicConfigFile) in zoo.cfg. \
                 Only if this server is meant to leave its ensemble: run `oxkeeper restore \
                 --new-members`, or create the file `initialize` in dataLogDir (or dataDir, if \
                 that is not set), or start once with db.autocreate=true and remove that option \
                 afterwards. See docs/runbooks/startup-failure.md."
            .to_owned(),
    }))
}

/// Returns the last zxid of the history, or -1 if the database is missing and must not be created.
///
/// This part of the verdict precedes the replay. A member that has lost all its data gets no empty
/// snapshot, which the next start would take for a complete history (`gap-has-no-vote`).
pub fn last_zxid(evidence: &Evidence, overrides: Overrides) -> Zxid {
    let must_have_data = overrides.autocreate == Some(false) || evidence.is_emptied();
    let is_lost = evidence.is_empty && must_have_data && !overrides.initialize;
    if is_lost { Zxid(-1) } else { evidence.logs.last.zxid }
}
