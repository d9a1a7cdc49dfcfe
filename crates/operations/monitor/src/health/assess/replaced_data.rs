//! The health check `data-replaced`. After a digest mismatch, a member replaces its data with the
//! leader's snapshot. Even a quorum may be wrong, if one of its voters had to copy a wrong leader,
//! so the old files may have the only copy of some writes. A restored member also
//! replaces its data if its leader was not restored to the same state.

use super::{DraftFinding, age_ms};
use crate::health::{Facts, Kind, Severity};
use oxkeeper_proto::Zxid;
use oxkeeper_zab::Obstacle;

pub(super) const RETENTION_MS: u64 = 24 * 3_600_000;
/// The message names only this many of the newest files. Without purging, there can be thousands.
const MAX_NAMED_FILES: usize = 4;

const REMEDY: &str = "find out why the data differed, and whether these files have writes that the \
                      leader lacks: see docs/runbooks/corrupt-data.md";

/// A replacement of this server's data by the leader's snapshot, after a digest mismatch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedData {
    /// When the files were replaced.
    pub replaced_ms: u64,
    /// A transaction after which the digests differed.
    pub mismatch: Zxid,
    /// The new names of the old files, the oldest first.
    pub set_aside: Vec<String>,
}

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    let ReplacedData { replaced_ms, mismatch, set_aside } = facts.replaced_data.as_ref()?;
    if age_ms(facts, *replaced_ms) >= RETENTION_MS {
        return None;
    }

    let (older, named) = set_aside.split_at(set_aside.len().saturating_sub(MAX_NAMED_FILES));
    let mut message = format!(
        "this server replaced its data with the leader's after a digest mismatch at zxid \
         {mismatch}; the old files in version-2 are {}",
        named.join(", ")
    );
    if !older.is_empty() {
        message += &format!(", and {} more with the same suffix", older.len());
    }

    let draft = DraftFinding::new(Kind::DataReplaced, Severity::Warning, message, REMEDY);
    // Findings with different subjects count as different findings. With the zxid as the subject, a
    // second replacement is logged even while the first is still reported.
    Some(draft.since(*replaced_ms).with_subject(mismatch.to_string()))
}

pub(super) fn undone_restore(zxid: Zxid) -> DraftFinding {
    let message = format!(
        "the restore of this server was undone: its state at zxid {zxid} was replaced by the \
         leader's data, which is not known to begin with that restore"
    );
    let remedy = format!(
        "to return to the restored state, {}. To keep the leader's data, restart this server",
        Obstacle::REBUILD
    );
    DraftFinding::new(Kind::DataReplaced, Severity::Warning, message, remedy)
}

#[cfg(test)]
mod tests {
    use super::super::tests::standalone_facts;
    use super::*;

    fn message_after(elapsed_ms: u64, files: usize) -> Option<String> {
        let mut facts = standalone_facts();
        facts.replaced_data = Some(ReplacedData {
            replaced_ms: facts.now.mono_ms,
            mismatch: Zxid(0x2a),
            set_aside: (1..=files).map(|number| format!("f{number}")).collect(),
        });
        facts.now.mono_ms += elapsed_ms;
        finding(&facts).map(|draft| draft.message)
    }

    #[test]
    fn replaced_data_is_reported_for_a_day_with_the_newest_files() {
        let message = message_after(86_399_999, 2).expect("a warning");
        assert!(message.ends_with("0x2a; the old files in version-2 are f1, f2"), "{message}");
        assert_eq!(message_after(86_400_000, 2), None);

        let message = message_after(0, 6).expect("a warning");
        assert!(message.ends_with("f3, f4, f5, f6, and 2 more with the same suffix"), "{message}");
    }
}
