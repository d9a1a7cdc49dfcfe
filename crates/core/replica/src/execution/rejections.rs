//! Logs the writes that Oxkeeper rejects although ZooKeeper would attempt them. The client gets
//! only an error code, so a rate-limited warning gives the operator the cause and the remedy.

use crate::wire::clickhouse::max_removal_bytes;
use log::warn;
use oxkeeper_base::log_limiter::{LogLimiter, Suppressed};
use oxkeeper_proto::SessionId;

/// For each reason, at most this many different sessions are logged in one interval of
/// `INTERVAL_MS`. Each of them is logged only once in that interval.
const MAX_SESSIONS: usize = 5;
const INTERVAL_MS: u64 = 10_000;

/// Why a write is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectionReason {
    /// The paths of the session's ephemerals would not fit into the transaction that closes it.
    Ephemerals,
    /// The ACL of a new znode would not fit into a transaction.
    AclOfCreate,
    /// The ACL of a `setACL` would not fit into a transaction.
    AclOfSetAcl,
    /// The transaction would be too long.
    Transaction,
    /// The session cannot own an ephemeral znode, because its id, stored as `ephemeralOwner`, would
    /// be read as the marker of a container or TTL znode.
    SessionLikeOwner,
    /// `createTTL` without the flag of a TTL node.
    TtlWithoutFlag,
    /// A quota for the root.
    QuotaOfRoot,
    /// The new data of a `zookeeper_stats` znode, which holds a quota's usage, cannot be parsed.
    QuotaUsage,
    /// A recursive removal would log too many deletes.
    Removal,
    /// The parent's sequence counter is at its limit, and a sibling has the number.
    SequenceNumber,
    /// The disk is full.
    DiskFull,
}

impl RejectionReason {
    const COUNT: usize = Self::DiskFull as usize + 1;

    fn text(self, limit_bytes: i32) -> String {
        let limit = format!("{limit_bytes} bytes (jute.maxbuffer plus its extrasize)");
        match self {
            Self::Ephemerals => format!(
                "too many ephemeral znodes (QuotaExceeded): their paths in the closeSession \
                 transaction would exceed {limit}. Spread the znodes over more sessions, or, on \
                 all servers, raise jute.maxbuffer or set closeSessionTxn.enabled=false"
            ),
            Self::AclOfCreate | Self::AclOfSetAcl => format!(
                "the ACL would exceed {limit} after expanding the auth scheme to the client's \
                 identities. Use fewer ACL entries or identities, or raise jute.maxbuffer on all \
                 servers"
            ),
            Self::Transaction => format!(
                "the transaction would exceed {limit}. Split the request, or raise jute.maxbuffer \
                 on all servers"
            ),
            Self::SessionLikeOwner => {
                "cannot create an ephemeral znode, because this session id as ephemeralOwner would \
                 denote a container or TTL znode. Give the server that created the session a myid \
                 below 255, or below 128 with emulate353TTLNodes"
                    .to_owned()
            }
            Self::TtlWithoutFlag => {
                "createTTL with a non-TTL create mode would crash a ZooKeeper server. Use \
                 PERSISTENT_WITH_TTL or PERSISTENT_SEQUENTIAL_WITH_TTL"
                    .to_owned()
            }
            Self::QuotaOfRoot => {
                "a quota on the root znode would prevent ZooKeeper from starting. Set quotas on \
                 znodes below the root"
                    .to_owned()
            }
            Self::QuotaUsage => {
                "invalid data for a zookeeper_stats znode, which ZooKeeper could not parse. Let \
                 the server maintain this znode, or write count=NUMBER,bytes=NUMBER"
                    .to_owned()
            }
            Self::Removal => format!(
                "removeRecursive needs a transaction of more than {} bytes, so it fails with \
                 NotEmpty. Delete the znodes in smaller batches; ClickHouse does so automatically",
                max_removal_bytes(limit_bytes.unsigned_abs() as usize)
            ),
            Self::SequenceNumber => format!(
                "the parent's sequence counter has stopped at {}, and a sibling already has the \
                 sequence number (NodeExists). The health check sequence-counter names the parent; \
                 stop its clients, then delete and recreate it",
                i32::MAX
            ),
            Self::DiskFull => {
                "the transaction log disk is full. Free some space; writes then resume \
                 automatically"
                    .to_owned()
            }
        }
    }
}

/// What was logged for one reason in the current interval.
#[derive(Default)]
struct ReasonLog {
    limiter: LogLimiter<INTERVAL_MS>,
    sessions: Vec<SessionId>,
}

/// Logs rejected writes, with a rate limit for each reason.
#[derive(Default)]
pub(crate) struct RejectionLog([ReasonLog; RejectionReason::COUNT]);

impl RejectionLog {
    /// Logs a rejection, unless this session or too many others were logged for the same reason
    /// recently.
    #[cold]
    pub(crate) fn log(
        &mut self,
        now_ms: u64,
        session: SessionId,
        reason: RejectionReason,
        limit_bytes: i32,
    ) {
        let Some(suppressed) = self.admit(now_ms, session, reason) else { return };
        warn!("Rejected a request of session {session}: {}{suppressed}", reason.text(limit_bytes));
    }

    /// Returns the number of suppressed rejections if this one is to be logged.
    fn admit(
        &mut self,
        now_ms: u64,
        session: SessionId,
        reason: RejectionReason,
    ) -> Option<Suppressed> {
        let ReasonLog { limiter, sessions } = &mut self.0[reason as usize];
        if !limiter.is_suppressing(now_ms) {
            sessions.clear();
        }

        if sessions.len() == MAX_SESSIONS || sessions.contains(&session) {
            limiter.add_suppressed(1);
            return None;
        }

        sessions.push(session);
        // The first session starts the limiter's interval. Up to `MAX_SESSIONS` different sessions
        // are logged within it, so the later ones bypass the limiter.
        if sessions.len() == 1 { limiter.pass(now_ms) } else { Some(limiter.take_suppressed()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_log_lines_are_rate_limited_per_session_and_reason() {
        let mut rejections = RejectionLog::default();
        let mut admit = |now_ms, id, reason| {
            rejections.admit(now_ms, SessionId(id), reason).map(|suppressed| suppressed.0)
        };
        let lines: Vec<_> =
            [1, 1, 1, 2, 3, 4, 5, 6, 1].map(|id| admit(7, id, RejectionReason::Ephemerals)).into();
        assert_eq!(lines, [Some(0), None, None, Some(2), Some(0), Some(0), Some(0), None, None]);
        assert_eq!(
            admit(8, 1, RejectionReason::DiskFull),
            Some(0),
            "each reason has its own lines"
        );
        assert_eq!(admit(6 + INTERVAL_MS, 6, RejectionReason::Ephemerals), None);
        assert_eq!(admit(7 + INTERVAL_MS, 1, RejectionReason::Ephemerals), Some(3));
    }
}
