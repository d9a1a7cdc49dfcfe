//! Timers that outlive a connection: the report of a slow rebalance, client-side session expiry,
//! the request timeout, and the limit for unsent requests. `connection` has the timers of one
//! connection.
//!
//! A *rebalance* is a move to another server after the server list has changed. The watchers get no
//! `Connecting` event for it, unless the move fails or takes too long.

use super::{Client, NEVER_MS, Phase, QueuedOutput};
use crate::{Level, LogEvent, State};
use core::num::NonZeroU32;
use oxkeeper_proto::{ErrorCode, SessionId};
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// When to tell the watchers of a rebalance. It is set only while the client has left its
    /// server and the watchers still believe that it is connected.
    report_rebalance_ms: Option<u64>,
    /// The deadline of the unsent requests that were kept after a short connection attempt.
    fail_unsent_ms: Option<u64>,
    has_client_side_expiry: bool,
    request_timeout_ms: Option<NonZeroU32>,
    /// When a server last sent something for this session.
    last_contact_ms: u64,
}

impl Deadlines {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { last_contact_ms: now_ms, ..Self::default() }
    }

    pub(super) fn record_contact(&mut self, now_ms: u64) {
        self.last_contact_ms = now_ms;
    }

    pub(super) fn begin_rebalance(&mut self, report_ms: u64) {
        self.report_rebalance_ms = Some(report_ms);
    }

    /// Ends a move to another server. Returns whether the watchers were not told of it yet.
    pub(super) fn end_rebalance(&mut self) -> bool {
        self.report_rebalance_ms.take().is_some()
    }

    pub(super) fn clear_unsent(&mut self) {
        self.fail_unsent_ms = None;
    }
}

impl Client {
    /// Makes the client expire its session when no server has answered for 4/3 of the session
    /// timeout, as Java's client does. A client that has no session yet keeps trying.
    pub fn set_client_side_expiry(&mut self, is_enabled: bool) {
        self.deadlines.has_client_side_expiry = is_enabled;
    }

    /// Limits the time from submitting a request to its completion. An overdue request completes
    /// with `REQUEST_TIMEOUT`. Replies come in order, so the connection is dropped as in Java, and
    /// later requests complete with `CONNECTION_LOSS`.
    pub fn set_request_timeout_ms(&mut self, timeout_ms: Option<NonZeroU32>) {
        self.deadlines.request_timeout_ms = timeout_ms;
    }

    /// Returns whether unsent requests wait for another attempt after a short one has timed out.
    pub fn keeps_unsent(&self) -> bool {
        self.deadlines.fail_unsent_ms.is_some()
    }

    /// Keeps the unsent requests when an attempt is abandoned before the full read timeout.
    ///
    /// Apache's C client would wait that long for the server, so the requests fail only when the
    /// oldest has waited for the read timeout. They all fail together, so that no later request is
    /// executed after an earlier one has failed.
    pub(super) fn keep_unsent(&mut self) {
        let awaits_auth = self.credentials.iter().any(|credentials| credentials.waiting.is_some());
        let auth_since_ms = awaits_auth.then_some(self.link.last_received_ms);
        if let Some(since_ms) = self.requests.oldest_submitted_ms().or(auth_since_ms) {
            self.deadlines.fail_unsent_ms.get_or_insert(since_ms + self.session.read_timeout_ms());
        }
    }

    pub(super) fn next_deadline_ms(&self) -> u64 {
        if self.phase == Phase::Over {
            return NEVER_MS;
        }
        let deadlines = [
            self.deadlines.report_rebalance_ms,
            self.deadlines.fail_unsent_ms,
            self.expiry_ms(),
            self.request_due_ms(),
        ];
        deadlines.into_iter().flatten().min().unwrap_or(NEVER_MS)
    }

    fn expiry_ms(&self) -> Option<u64> {
        let can_expire = self.deadlines.has_client_side_expiry
            && self.phase != Phase::Open
            && self.session.id_to_resume() != SessionId::NONE;
        can_expire.then(|| self.deadlines.last_contact_ms + self.session.timeout_ms * 4 / 3)
    }

    fn request_due_ms(&self) -> Option<u64> {
        let timeout_ms = u64::from(self.deadlines.request_timeout_ms?.get());
        Some(self.requests.oldest_submitted_ms()? + timeout_ms)
    }

    pub(super) fn check_deadlines(&mut self) {
        let now_ms = self.now_ms;
        if now_ms < self.next_deadline_ms() {
            return;
        }

        let is_due = |deadline: Option<u64>| deadline.is_some_and(|due_ms| now_ms >= due_ms);
        if is_due(self.deadlines.report_rebalance_ms) {
            self.report_rebalance();
        }

        if is_due(self.expiry_ms()) {
            let id = self.session.id.0;
            let silent_ms = now_ms - self.deadlines.last_contact_ms;
            let text = format!("Session {id:#x} expired: no server answered for {silent_ms} ms");
            self.log(Level::Error, LogEvent::Other, text);
            self.end(State::Expired, ErrorCode::SESSION_EXPIRED);
        }

        if is_due(self.request_due_ms()) {
            self.fail_overdue_requests();
        }
        if is_due(self.deadlines.fail_unsent_ms) {
            self.fail_all(ErrorCode::OPERATION_TIMEOUT);
        }
    }

    /// See [`Self::set_request_timeout_ms`].
    fn fail_overdue_requests(&mut self) {
        let mut requests = VecDeque::new();
        while self.request_due_ms().is_some_and(|due_ms| self.now_ms >= due_ms) {
            requests.extend(self.requests.take_first());
        }
        self.outputs.push(QueuedOutput::Failed { requests, error: ErrorCode::REQUEST_TIMEOUT });
        let text = format!("Request timed out on server {}", self.server_text());
        self.log(Level::Error, LogEvent::Other, text);

        if self.phase == Phase::Open {
            self.disconnect(ErrorCode::CONNECTION_LOSS);
        } else {
            self.fail_all(ErrorCode::CONNECTION_LOSS);
        }
    }

    /// Sends the `Connecting` event for a rebalance, if the watchers have not been told of it yet.
    pub(super) fn report_rebalance(&mut self) {
        if self.deadlines.end_rebalance() {
            self.outputs.push(QueuedOutput::Session(State::Connecting));
        }
    }
}
