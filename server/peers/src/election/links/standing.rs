//! Decides whether to dial the last known address of a server whose name no longer exists.
//!
//! That address may now belong to a server of another ensemble. An initial message names no
//! ensemble, so that server would take ours for its peer with the same id, and drop the real one.
//! But a faulty name server can also deny the name of a running server, so the address is still
//! tried whenever availability depends on it.

use super::remote::Remote;
use oxkeeper_zab::Sid;

/// This server's place in the ensemble, as far as dialling depends on it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Standing {
    pub is_serving: bool,
    /// The leader or observer master with which this server has an open quorum connection.
    pub upstream: Option<Sid>,
}

impl Standing {
    pub(super) fn may_try_old_address(self, sid: Sid, remote: Option<&Remote>) -> bool {
        !self.is_serving
            || self.upstream == Some(sid)
            || remote.is_some_and(|remote| remote.is_dial_needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serving_member_tries_an_old_address_only_for_its_leader_or_a_needed_dial() {
        let follower = Standing { is_serving: true, upstream: Some(Sid(3)) };
        let mut remote = Remote::default();
        assert!(Standing::default().may_try_old_address(Sid(1), Some(&remote)));
        assert!(follower.may_try_old_address(Sid(3), Some(&remote)));
        assert!(!follower.may_try_old_address(Sid(1), Some(&remote)));

        remote.is_dial_needed = true;
        assert!(follower.may_try_old_address(Sid(1), Some(&remote)));
    }
}
