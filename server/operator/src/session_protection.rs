//! Describes the protection of sessions for `hlth` and `status`.

use oxkeeper_admin_api::health::{Rollback, Sessions};
use oxkeeper_proto::{KeyRecord, SessionId};
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Blocker, SessionProtection, Sid};

pub(super) fn describe(
    services: &Services,
    protection: SessionProtection,
    record: Option<KeyRecord>,
    is_set_on_all: bool,
    tree: &Tree,
) -> Sessions {
    let config = &services.config;
    let is_member = config.ensemble.is_some();
    let name = |sid: Sid| if is_member { format!("server {sid}") } else { "this server".into() };
    let has_option = config.compatible_with.is_some();
    let has_snapshot = unpoisoned(services.readable_after.lock()).is_some();
    let rollback = |reason: Option<String>| Rollback {
        keeps_sessions: reason.is_none(),
        reason: reason.unwrap_or_default(),
        version: config.compatible_with.map(|version| version.to_string()),
        has_snapshot,
        is_set_on_all,
    };

    if services.schemes.passwords().has_secret_file() {
        let reason = "ZooKeeper rejects the passwords of oxkeeper.session.secretFile".to_owned();
        let rollback = has_option.then(|| rollback(Some(reason)));
        return Sessions { is_protected: true, rollback, ..Sessions::default() };
    }

    let is_protected = |session| record.is_some_and(|record| record.protects(session));

    // Under an old leader, each server reports only on itself. So it must do that even without the
    // option, and its drain cannot begin; but the tree shows whether it needs one.
    let has_old_server = matches!(protection.blocker, Some((_, Blocker::Old)));
    let has_secret_sessions = || tree.sessions().any(|(session, _)| session.range().is_some());
    let undrained = protection.undrained.filter(|_| !has_old_server || has_secret_sessions());
    let undrained = undrained.map(|sid| {
        let is_own = config.ensemble.as_ref().is_none_or(|ensemble| ensemble.my_id == sid);
        format!(
            "{} {}has not yet served with oxkeeper.compatibleWith for maxSessionTimeout",
            name(sid),
            if has_old_server || is_own { "" } else { "is down, or " }
        )
    });
    let obstacle = unverifiable_sessions(record, tree).or(undrained);
    let reports_rollback = has_option || (has_old_server && obstacle.is_some());

    Sessions {
        is_protected: protection.blocker.is_none(),
        prevented_by: protection.blocker.filter(|_| is_member).map(|(sid, _)| sid.0),
        reason: protection
            .blocker
            .map(|(sid, blocker)| format!("{} {}", name(sid), predicate(blocker)))
            .unwrap_or_default(),
        unprotected: tree.sessions().filter(|(session, _)| !is_protected(*session)).count() as u64,
        rollback: reports_rollback.then(|| rollback(obstacle)),
    }
}

/// Describes the secret sessions that the key does not cover. Their clients keep whatever password
/// they have, and ZooKeeper rejects a secret one.
fn unverifiable_sessions(record: Option<KeyRecord>, tree: &Tree) -> Option<String> {
    let is_unverifiable = |session: &SessionId| {
        session.range().is_some() && !record.is_some_and(|record| record.covers(*session))
    };
    let count = tree.sessions().map(|(session, _)| session).filter(is_unverifiable).count();
    (count > 0).then(|| {
        format!("the key of {count} sessions is missing; restart their clients before a rollback")
    })
}

fn predicate(blocker: Blocker) -> &'static str {
    match blocker {
        Blocker::Old => "runs ZooKeeper",
        Blocker::RecentlyOld => "ran ZooKeeper until a moment ago",
        Blocker::CompatibleWith => "has oxkeeper.compatibleWith",
        Blocker::Absent => "has not joined",
        Blocker::NotStored => "has not stored the session key",
        Blocker::Restarted => "has just started, and waits for any ZooKeeper observer",
    }
}
