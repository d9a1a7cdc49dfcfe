//! Collects the data for the `dump` command: sessions by expiry time and connections. It reads in
//! bounded slices, so that clients are not stalled.

use super::Views;
use crate::slices;
use oxkeeper_monitor::four_letter::{ConnectionBucket, SessionBucket, SessionsView};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::core::Core;
use oxkeeper_replica::core::sessions::{SessionTracker, deadline};
use oxkeeper_zab::Role;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const MIN_SESSION: SessionId = SessionId(i64::MIN);

impl Views {
    pub(super) fn sessions(&self) -> SessionsView {
        let is_learner = self.services.config.ensemble.is_some()
            && self.dispatcher.core().peer().role() != Role::Leading;
        let local = self.session_buckets(|core| core.local_sessions());
        if !is_learner {
            let global = self.session_buckets(|core| core.sessions());
            return SessionsView::Tracked { local, global: global.unwrap_or_default() };
        }

        let mut global = Vec::new();
        slices::walk(MIN_SESSION, |first, budget| {
            let tree = self.dispatcher.tree();
            let mut sessions = tree.sessions_from(first);
            global.extend(sessions.by_ref().take(*budget));
            sessions.next().map(|(id, _)| id)
        });
        SessionsView::Learner { local, global }
    }

    /// Returns the sessions of a tracker by their deadlines; `None` if the core has no such
    /// tracker.
    fn session_buckets(
        &self,
        tracker: impl Fn(&Core) -> Option<&SessionTracker>,
    ) -> Option<Vec<SessionBucket>> {
        let mut seen: Option<Vec<(SessionId, u64)>> = None;
        slices::walk((0, MIN_SESSION), |(first_ms, first), budget| {
            let core = self.dispatcher.core();
            let buckets = tracker(&core)?.buckets().skip_while(|(at_ms, _)| *at_ms < first_ms);
            let mut sessions = buckets.flat_map(|(at_ms, ids)| {
                let first = if at_ms == first_ms { first } else { MIN_SESSION };
                ids.range(first..).map(move |id| (*id, at_ms))
            });
            seen.get_or_insert_default().extend(sessions.by_ref().take(*budget));
            sessions.next().map(|(id, at_ms)| (at_ms, id))
        });

        // A session that was heard from during the walk has moved to a later bucket, and may have
        // been seen in both.
        let mut seen = seen?;
        seen.sort_unstable_by_key(|(id, at_ms)| (*id, Reverse(*at_ms)));
        seen.dedup_by_key(|(id, _)| *id);

        let mut buckets: BTreeMap<u64, Vec<SessionId>> = BTreeMap::new();
        for (id, at_ms) in seen {
            buckets.entry(at_ms).or_default().push(id);
        }

        let now = self.services.now();
        let bucket = |(at_ms, sessions): (u64, _)| SessionBucket {
            expires_ms: now.wall_ms + at_ms as i64 - now.mono_ms as i64,
            sessions,
        };
        Some(buckets.into_iter().map(bucket).collect())
    }

    /// Groups the connections by their idle deadline.
    pub(super) fn connection_buckets(&self) -> Vec<ConnectionBucket> {
        let now = self.services.now();
        let tick_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms).max(1);

        let mut buckets: BTreeMap<i64, Vec<_>> = BTreeMap::new();
        for connection in self.connections() {
            let timeout_ms = if connection.session == SessionId::NONE {
                tick_ms as i32
            } else {
                connection.timeout_ms
            };
            let at_ms = deadline(tick_ms, now.mono_ms, timeout_ms) as i64 - now.mono_ms as i64
                + now.wall_ms;
            buckets.entry(at_ms).or_default().push((connection.peer, connection.session));
        }

        buckets
            .into_iter()
            .map(|(expires_ms, connections)| ConnectionBucket { expires_ms, connections })
            .collect()
    }
}
