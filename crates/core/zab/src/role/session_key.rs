//! This server's copy of the session key, in any role. The leader decides how the record changes
//! (`leading/session_key.rs`); `docs/internals/sessions.md` has the design.

use crate::config::options::SessionKeyOptions;
use crate::config::quorum::Sid;
use crate::interface::output::{ClientEvent, Output};
use crate::wire::session_key::{KeyAnnouncement, KeyReport};
use log::warn;
use oxkeeper_proto::{KeyPhase, KeyRecord};
use std::collections::VecDeque;

/// How far this server is in replacing its clients' secret passwords, for a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Drain {
    NotStarted,
    /// The connections are closed. By this time, each client has reconnected or timed out.
    Until(u64),
    Done,
}

pub(crate) struct SessionKeyState {
    pub options: SessionKeyOptions,
    record: Option<KeyRecord>,
    /// The last record that was written to the disk.
    stored: Option<KeyRecord>,
    /// The last conclusion of a leader, which may be this server.
    pub announcement: KeyAnnouncement,
    drain: Drain,
}

impl SessionKeyState {
    pub(crate) fn new(options: SessionKeyOptions) -> Self {
        Self {
            record: options.stored,
            stored: options.stored,
            options,
            announcement: KeyAnnouncement::default(),
            drain: Drain::NotStarted,
        }
    }

    pub(crate) fn record(&self) -> Option<KeyRecord> {
        self.record
    }

    /// Takes a record, and writes it if it has changed.
    pub(crate) fn set_record(&mut self, record: KeyRecord, outputs: &mut VecDeque<Output>) {
        if self.record.is_some_and(|own| own.conflicts_with(&record)) {
            warn!(
                "Replacing the session key in oxkeeper.key with a different one, which the leader \
                 has chosen. One of the two is left over from another ensemble. Any sessions of \
                 the replaced key accept every password until they end"
            );
        }
        if self.record != Some(record) {
            self.record = Some(record);
            self.drain = Drain::NotStarted;
            outputs.push_back(Output::SaveSessionKey(record));
        }
    }

    /// Turns protection off.
    pub(crate) fn close(&mut self, outputs: &mut VecDeque<Output>) {
        if let Some(record) = self.record {
            self.set_record(record.close(), outputs);
        }
    }

    pub(crate) fn set_stored(&mut self, stored: Option<KeyRecord>) {
        self.stored = stored;
    }

    pub(crate) fn report(&self, now_ms: u64, me: Sid) -> KeyReport {
        KeyReport {
            sid: me,
            is_old: false,
            has_compatible_with: self.options.has_compatible_with,
            is_drained: self.is_drained(now_ms),
            is_stored: self.stored == self.record,
            record: self.record,
        }
    }

    pub(crate) fn is_drained(&self, now_ms: u64) -> bool {
        match self.drain {
            Drain::NotStarted => self.record.is_none(),
            Drain::Until(until_ms) => now_ms >= until_ms,
            Drain::Done => true,
        }
    }

    pub(crate) fn has_begun_drain(&self) -> bool {
        self.drain != Drain::NotStarted
    }

    /// Starts or finishes the drain. Call it only while the server serves clients.
    pub(crate) fn update_drain(&mut self, now_ms: u64, outputs: &mut VecDeque<Output>) {
        let is_wanted = self.options.has_compatible_with || self.announcement.is_rollback_prepared;
        let is_closed = self.record.is_some_and(|record| record.phase == KeyPhase::Closed);
        match self.drain {
            Drain::NotStarted if is_wanted && is_closed => {
                self.drain = Drain::Until(now_ms + self.options.max_session_ms);
                outputs.push_back(Output::Client(ClientEvent::RetireSecretPasswords));
            }
            Drain::Until(until_ms) if now_ms >= until_ms => self.drain = Drain::Done,
            _ => {}
        }
    }

    /// Forgets an unfinished drain at the end of a role. Clients cannot reconnect without a leader,
    /// and the next one restarts their timeouts.
    pub(crate) fn interrupt_drain(&mut self) {
        if self.drain != Drain::Done {
            self.drain = Drain::NotStarted;
        }
    }
}
