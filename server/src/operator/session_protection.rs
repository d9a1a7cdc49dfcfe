//! Describes the protection of sessions for `hlth` and `status`.

use crate::dispatch::services::Services;
use oxkeeper_admin_api::health::{Rollback, Sessions};
use oxkeeper_proto::KeyRecord;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Blocker, SessionProtection, Sid};

pub(super) fn describe(
    services: &Services,
    protection: SessionProtection,
    record: Option<KeyRecord>,
    tree: &Tree,
) -> Sessions {
    let config = &services.config;
    let is_member = config.ensemble.is_some();
    let name = |sid: Sid| if is_member { format!("server {sid}") } else { "this server".into() };
    let rollback = |reason: Option<String>| {
        config.compatible_with.map(|_| Rollback {
            keeps_sessions: reason.is_none(),
            reason: reason.unwrap_or_default(),
        })
    };

    if services.schemes.passwords().has_secret_file() {
        let reason = "ZooKeeper rejects the passwords of oxkeeper.session.secretFile".to_owned();
        let rollback = rollback(Some(reason));
        return Sessions { is_protected: true, rollback, ..Sessions::default() };
    }

    let is_protected = |session| record.is_some_and(|record| record.protects(session));
    let undrained = |sid| {
        format!(
            "{} has not yet served with oxkeeper.compatibleWith for maxSessionTimeout",
            name(sid)
        )
    };
    Sessions {
        is_protected: protection.blocker.is_none(),
        prevented_by: protection.blocker.filter(|_| is_member).map(|(sid, _)| sid.0),
        reason: protection
            .blocker
            .map(|(sid, blocker)| format!("{} {}", name(sid), predicate(blocker)))
            .unwrap_or_default(),
        unprotected: tree.sessions().filter(|(session, _)| !is_protected(*session)).count() as u64,
        rollback: rollback(protection.undrained.map(undrained)),
    }
}

fn predicate(blocker: Blocker) -> &'static str {
    match blocker {
        Blocker::Old => "runs ZooKeeper, or Oxkeeper before 0.9.0",
        Blocker::RecentlyOld => "ran ZooKeeper, or Oxkeeper before 0.9.0, until a moment ago",
        Blocker::CompatibleWith => "has oxkeeper.compatibleWith",
        Blocker::Absent => "has not joined",
        Blocker::NotStored => "has not stored the session key",
    }
}
