//! The health check `digest-mismatch` on an ensemble member: two members have different trees, and
//! no quorum has decided which is right.

use super::DraftFinding;
use crate::health::{Facts, Kind, Severity};
use oxkeeper_zab::DigestDispute;

const REMEDY: &str = "export the data of each member, then start all voters so that a quorum can \
                      decide. If all are running, choose the right data yourself: see \
                      docs/runbooks/corrupt-data.md";
const CHARSET_REMEDY: &str = "if every server has used UTF-8, the data differs: see \
                              docs/runbooks/corrupt-data.md";

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    facts.ensemble.as_ref()?.digest_dispute.as_ref().map(describe)
}

fn describe(dispute: &DigestDispute) -> DraftFinding {
    let DigestDispute { zxid, is_excusable, followers } = dispute;
    if *is_excusable {
        let message = format!(
            "digests not verified from zxid {zxid}: ZooKeeper may have hashed a non-ASCII path in \
             a charset other than UTF-8"
        );
        return DraftFinding::new(Kind::DigestMismatch, Severity::Warning, message, CHARSET_REMEDY);
    }

    let ids: Vec<String> = followers.iter().map(ToString::to_string).collect();
    let other = match &ids[..] {
        [] => "another member".to_owned(),
        [id] => format!("server {id}"),
        _ => format!("servers {}", ids.join(", ")),
    };
    let message = format!(
        "digest mismatch at zxid {zxid}: the data of this server differs from that of {other}, and \
         clients may read wrong data"
    );
    DraftFinding::new(Kind::DigestMismatch, Severity::Critical, message, REMEDY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Zxid;
    use oxkeeper_zab::Sid;

    #[test]
    fn a_dispute_is_critical_unless_a_charset_may_explain_it() {
        let dispute =
            DigestDispute { zxid: Zxid(0x2a), is_excusable: false, followers: vec![Sid(2)] };
        let draft = describe(&dispute);
        assert_eq!(draft.severity, Severity::Critical);
        assert!(draft.message.contains("0x2a") && draft.message.contains("of server 2,"));

        let excusable = DigestDispute { is_excusable: true, followers: Vec::new(), ..dispute };
        assert_eq!(describe(&excusable).severity, Severity::Warning);
    }
}
