//! The health check `disks-lost`: this server has led a recovery in which a quorum had no data.

use super::replaced_data::RETENTION_MS;
use super::{DraftFinding, age_ms};
use crate::health::{Facts, Kind, Severity};
use oxkeeper_zab::PossibleLoss;

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    let loss = facts.possible_loss.filter(|it| age_ms(facts, it.noticed_ms) < RETENTION_MS)?;
    let draft =
        DraftFinding::new(Kind::DisksLost, Severity::Warning, loss.problem(), PossibleLoss::REMEDY);
    Some(draft.since(loss.noticed_ms))
}

#[cfg(test)]
mod tests {
    use super::super::tests::standalone_facts;
    use super::*;
    use oxkeeper_proto::Zxid;

    #[test]
    fn the_warning_names_the_zxid_and_lasts_a_day() {
        let mut facts = standalone_facts();
        facts.possible_loss = Some(PossibleLoss { after: Zxid(42), noticed_ms: facts.now.mono_ms });

        facts.now.mono_ms += 24 * 3_600_000 - 1;
        assert!(finding(&facts).unwrap().message.contains("after zxid 0x2a may be lost"));
        facts.now.mono_ms += 1;
        assert!(finding(&facts).is_none());
    }
}
