//! Connects the session key to the disk, and to the state machine that serves clients.

use super::{Peer, State};
use crate::config::options::SessionKeyOptions;
use crate::interface::output::Output;
use crate::interface::views::SessionProtection;
use crate::role::session_key::SessionKeyState;
use crate::wire::session_key::Blocker;
use oxkeeper_proto::{KeyPhase, KeyRecord, SessionId};

impl Peer {
    /// Takes part in agreeing on a session key. Call it before the first input. Without this call,
    /// other servers take this one for an old release.
    pub fn use_session_key(&mut self, now_ms: u64, options: SessionKeyOptions) {
        self.shared.session_key = Some(SessionKeyState::new(options));
        self.update_session_key(now_ms);
    }

    /// Returns this server's key record.
    pub fn session_key(&self) -> Option<KeyRecord> {
        self.shared.session_key.as_ref()?.record()
    }

    /// Answers [`Output::SaveSessionKey`]: the record is durable.
    pub fn confirm_session_key(&mut self, now_ms: u64, record: KeyRecord) {
        if let Some(state) = &mut self.shared.session_key {
            state.set_stored(Some(record));
            self.update_session_key(now_ms);
        }
    }

    /// Writes the record again, because its write has failed or its file is gone.
    pub fn save_session_key(&mut self) {
        let Some(state) = &mut self.shared.session_key else { return };
        state.set_stored(None);
        self.shared.outputs.extend(state.record().map(Output::SaveSessionKey));
    }

    /// Answers [`crate::ClientEvent::RangeWanted`] with the sessions in the tree.
    pub fn open_session_range(&mut self, now_ms: u64, sessions: impl Iterator<Item = SessionId>) {
        let mut used = [false; 256];
        for range in sessions.filter_map(SessionId::range) {
            used[usize::from(range)] = true;
        }
        if let State::Leading(leading) = &mut self.state {
            leading.update_session_key(now_ms, &mut self.shared, Some(&used));
        }
    }

    /// Returns the range of this server's new sessions, if they are secret.
    pub fn session_range(&self) -> Option<u8> {
        let state = self.shared.session_key.as_ref()?;
        let record = state.record().filter(|record| record.phase == KeyPhase::Open)?;
        // A blocker beside an open record means that the upstream knows no key.
        let is_agreed =
            (record.is_shared || self.is_standalone()) && state.announcement.blocker.is_none();
        (is_agreed && !state.options.has_compatible_with).then_some(record.range())
    }

    /// Returns whether [`crate::ClientEvent::RetireSecretPasswords`] has been emitted for the
    /// current record.
    pub fn has_retired_secret_passwords(&self) -> bool {
        self.shared.session_key.as_ref().is_some_and(SessionKeyState::has_begun_drain)
    }

    /// Returns whether the leader has announced that all members have `oxkeeper.compatibleWith`.
    pub fn is_rollback_prepared(&self) -> bool {
        let state = self.shared.session_key.as_ref();
        state.is_some_and(|state| state.announcement.is_rollback_prepared)
    }

    /// Describes the protection of sessions, if this server serves.
    pub fn session_protection(&self, now_ms: u64) -> Option<SessionProtection> {
        let state = self.shared.session_key.as_ref().filter(|_| self.is_serving())?;
        let me = self.shared.me();

        // An unlisted observer's option affects only its own sessions.
        let own = if state.options.has_compatible_with {
            Blocker::CompatibleWith
        } else {
            Blocker::NotStored
        };
        let blocker = state.announcement.blocker.unwrap_or((me, own));

        // This server knows better than the last announcement whether it is drained.
        let other = state.announcement.undrained.filter(|sid| *sid != me);
        Some(SessionProtection {
            blocker: self.session_range().is_none().then_some(blocker),
            undrained: match state.announcement.undrained {
                Some(sid) if sid == me && !self.is_standalone() => Some(me),
                _ => other.or((!state.is_drained(now_ms)).then_some(me)),
            },
        })
    }

    fn update_session_key(&mut self, now_ms: u64) {
        match &mut self.state {
            State::Leading(leading) => leading.update_session_key(now_ms, &mut self.shared, None),
            State::Following(following) => following.update_session_key(now_ms, &mut self.shared),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => {}
        }
    }
}
