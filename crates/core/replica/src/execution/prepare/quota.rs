//! Checks a write against the quota of its subtree (`zookeeper.enforceQuota`).

use super::PrepareContext;
use crate::execution::overlay::OverQuota;
use oxkeeper_proto::{ErrorCode, path};
use oxkeeper_tree::{Node, StatsTrack};

/// The name of the node with the current usage of a subtree.
const QUOTA_USAGE: &str = "zookeeper_stats";
/// Limits of a quota for the whole tree. A Java server that loads one crashes on every startup.
pub(super) const QUOTA_LIMITS_OF_THE_ROOT: &str = "/zookeeper/quota/zookeeper_limits";

impl PrepareContext<'_> {
    /// Checks the quota above a node that grows by `bytes` and `count` nodes. A hard limit refuses
    /// the write, a soft one is only reported. As in Java, usage is that of the committed tree, and
    /// unreadable limits refuse everything.
    #[inline]
    pub(super) fn check_quota(
        &mut self,
        name: &str,
        bytes: i64,
        count: i64,
    ) -> Result<(), ErrorCode> {
        if self.options.enforce_quota {
            self.check_enforced_quota(name, bytes, count)
        } else {
            Ok(())
        }
    }

    fn check_enforced_quota(
        &mut self,
        name: &str,
        bytes: i64,
        count: i64,
    ) -> Result<(), ErrorCode> {
        let Some(root) = self.tree.quota_root(name) else { return Ok(()) };

        let read_stats = |node: Node<'_>| {
            StatsTrack::from_data(node.data()).map_err(|_| ErrorCode::MARSHALLING_ERROR)
        };

        let [Some(limit), usage] = self.tree.quota_nodes(root) else { return Ok(()) };
        let limit = read_stats(limit)?;
        // A limit is checked only if the write changes the quantity that it limits.
        let count_limit = Limit::of(limit.count(), limit.count_hard_limit()).filter(|_| count != 0);
        let byte_limit = Limit::of(limit.bytes(), limit.byte_hard_limit()).filter(|_| bytes != 0);
        if count_limit.is_none() && byte_limit.is_none() {
            return Ok(());
        }

        let Some(usage) = usage.map(read_stats).transpose()? else { return Ok(()) };
        // Each entry has: whether it is the byte quota, the limit, and the usage after this write.
        let checks = [
            (false, count_limit, usage.count().wrapping_add(count)),
            (true, byte_limit, usage.bytes().wrapping_add(bytes)),
        ];

        for (is_byte_quota, limit, usage) in checks {
            let Some(Limit { is_hard, value: limit }) = limit.filter(|limit| usage > limit.value)
            else {
                continue;
            };
            self.overlay.over_quota.push(OverQuota {
                name: name.to_owned(),
                root: root.to_string(),
                is_byte_quota,
                is_hard,
                usage,
                limit,
            });
            if is_hard {
                return Err(ErrorCode::QUOTA_EXCEEDED);
            }
        }
        Ok(())
    }
}

/// A limit of a quota. Only a hard one refuses writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limit {
    is_hard: bool,
    value: i64,
}

impl Limit {
    /// Returns the limit that applies: the hard one if it is set, else the soft one. -1 stands for
    /// none.
    fn of(soft: i64, hard: i64) -> Option<Self> {
        let is_hard = hard > -1;
        let value = if is_hard { hard } else { soft };
        (value > -1).then_some(Self { is_hard, value })
    }
}

/// Returns whether this node stores the usage of a quota.
pub(super) fn is_quota_usage(name: &str) -> bool {
    name.strip_prefix(path::QUOTA)
        .and_then(|rest| rest.strip_suffix(QUOTA_USAGE))
        .is_some_and(|root| root.starts_with('/') && root.ends_with('/'))
}
