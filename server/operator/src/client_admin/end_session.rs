//! Implements the admin commands `disconnect` and `endsession`.
//!
//! Closing a session immediately would pass its locks on while their holder is still working. So
//! all servers first close the connection and ban the session from reconnecting, which looks like a
//! network failure to the client. Once the client must have noticed ([`DisconnectTracker`]), one
//! server resumes the session over a socket pair and sends an ordinary `closeSession`. This also
//! works if the leader runs ZooKeeper.
//!
//! None of this is persisted. If the coordinating server stops, the bans expire and the session
//! survives. A reload preserves both bans and pending requests.
//!
//! If the server that received the command stops before the delay is over, the session is not
//! closed, and the other members let the client reconnect after 20 s.

use super::fan_out::{self, FanOut};
use super::handlers::format_identities;
use super::{ClientAdmin, parse_session, session_of};
use crate::loopback::{self, ChangeError};
use crate::refusal::Refusal;
use log::{info, warn};
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::client_admin::{self as api, ClosedConnections};
use oxkeeper_admin_api::members::{Close, Disconnect, DisconnectResponse};
use oxkeeper_auth::Identity;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::operator_identity;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::session_log::{SessionActivity, SessionLogEntry};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, OnceLock};
use std::thread::{self, Thread};
use std::time::Duration;

/// Limit on pending `endsession` requests per server.
const MAX_TERMINATIONS: usize = 32;
/// Interval for renewing the bans.
const BAN_RENEWAL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a ban lasts without renewal.
const BAN_MS: u64 = 20_000;
/// An `endsession` is abandoned after two session timeouts plus this time.
const GIVE_UP_MS: u64 = 30_000;

type MemberResponse = fan_out::MemberResponse<DisconnectResponse>;

/// The requested action.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndAction {
    /// Closes connections, and leaves their sessions open.
    Disconnect,
    /// Closes the session once its client has had time to notice the disconnect.
    End,
    /// Closes the session without waiting until its client has noticed.
    EndNow,
}

/// The caller of an action.
pub(crate) struct Operator<'a> {
    pub ids: &'a [Identity],
    pub address: IpAddr,
    /// [`SessionId::NONE`] over HTTP.
    pub session: SessionId,
}

impl Operator<'_> {
    fn name(&self) -> String {
        let address = self.address.to_canonical();
        match format_identities(self.ids) {
            names if names.is_empty() => address.to_string(),
            names => format!("{} from {address}", names.join(",")),
        }
    }
}

/// Tracks when the client of a banned session must have noticed that it is disconnected.
#[derive(Clone, Copy)]
struct DisconnectTracker {
    timeout_ms: u64,
    /// Since when no responding server has had a connection for the session.
    since_ms: u64,
    /// Whether the client has tried to resume the session after `since_ms`, which proves that it
    /// has noticed the disconnect.
    has_returned: bool,
    /// Whether all members have answered every round of ban requests after `since_ms`.
    is_complete: bool,
}

impl DisconnectTracker {
    fn begin(now_ms: u64, timeout_ms: u64) -> Self {
        Self { timeout_ms, since_ms: now_ms, has_returned: false, is_complete: true }
    }

    /// Processes the responses of a round that finished at `now_ms`.
    fn record_responses(&mut self, now_ms: u64, answers: &[MemberResponse], is_complete: bool) {
        let responses = || answers.iter().map(|answer| &answer.response);
        if responses().any(|response| response.count != 0) {
            // A server still had a connection, so the wait starts again. A reconnect attempt that
            // is reported in the same round is ignored: it may be older than that connection, and
            // then does not prove that the client has noticed this disconnect.
            let timeouts =
                responses().filter_map(|response| u64::try_from(response.timeout_ms).ok());
            *self = Self::begin(now_ms, timeouts.fold(self.timeout_ms, u64::max));
        } else {
            self.has_returned |= responses().any(|response| response.has_returned);
        }
        self.is_complete &= is_complete;
    }

    /// Returns when the session may be closed (see `docs/concepts/guarantees.md`). A client that
    /// tried to reconnect gets a quarter of its timeout to stop working. A client that missed the
    /// disconnect times out by itself after two thirds. A client of a partitioned server is
    /// disconnected when that server's lease expires, so the wait is then the full timeout.
    fn safe_to_close_ms(&self) -> u64 {
        self.since_ms
            + match (self.has_returned, self.is_complete) {
                (true, _) => self.timeout_ms.div_ceil(4),
                (false, true) => (self.timeout_ms * 2).div_ceil(3),
                (false, false) => self.timeout_ms,
            }
    }
}

/// A pending `endsession` request.
#[derive(Clone)]
struct Termination {
    tracker: DisconnectTracker,
    requested_by: String,
    give_up_ms: u64,
}

/// The pending `endsession` requests that this server coordinates.
#[derive(Default)]
pub(super) struct SessionTerminations {
    pending: Mutex<BTreeMap<SessionId, Termination>>,
    thread: OnceLock<Thread>,
}

impl SessionTerminations {
    pub(super) fn set_thread(&self, thread: Thread) {
        let _ = self.thread.set(thread);
    }

    pub(super) fn contains(&self, session: SessionId) -> bool {
        unpoisoned(self.pending.lock()).contains_key(&session)
    }
}

/// Returns the error for an unknown session.
pub(super) fn unknown_session(session: SessionId, fan_out: &FanOut<'_>) -> Refusal {
    let caveat = if fan_out.is_complete() {
        ""
    } else {
        " It may also be a local session on a server that did not respond."
    };
    Refusal::new(
        404,
        format!(
            "Session {session} not found: it was closed, has expired, or never existed.{caveat}"
        ),
    )
}

/// Merges the servers' lists of closed connections into the response.
fn closed_connections(answers: &[MemberResponse], fan_out: &FanOut<'_>) -> ClosedConnections {
    let closed = answers.iter().flat_map(|answer| {
        answer.response.closed.iter().map(|client| answer.with_member(client.clone()))
    });
    ClosedConnections {
        closed: closed.collect(),
        closed_count: answers.iter().map(|answer| answer.response.count).sum(),
        missing: fan_out.missing(),
        ending: None,
    }
}

fn ban_request(session: SessionId) -> Disconnect {
    Disconnect { session: Some(Session(session)), bar_ms: Some(BAN_MS), ..Disconnect::default() }
}

impl ClientAdmin {
    /// Executes an action on a session or, for a disconnect, an address. `admission` is the result
    /// of the port's own access checks. Every attempt is audited.
    ///
    /// # Errors
    /// The feature is disabled, the caller lacks ADMIN on `/`, or there is no such client.
    pub(crate) fn execute_end_action(
        &self,
        operator: &Operator<'_>,
        admission: Result<(), Refusal>,
        action: EndAction,
        target: &str,
    ) -> Result<ClosedConnections, Refusal> {
        let services = &self.dispatcher.services;
        let outcome = admission.and_then(|()| self.authorize(operator.ids)).and_then(|()| {
            if !services.config.operator.end_session_enabled {
                let text = "This command is disabled. Set oxkeeper.endSession.enabled=true in \
                            zoo.cfg to enable it.";
                return Err(Refusal::new(403, text));
            }
            if session_of(target) == Some(operator.session) {
                return Err(Refusal::new(
                    400,
                    "This is your own session: use the close command instead.",
                ));
            }
            match action {
                EndAction::Disconnect => self.disconnect(operator, target),
                EndAction::End | EndAction::EndNow => {
                    self.end(operator, parse_session(target)?, action)
                }
            }
        });

        if let Some(audit) = &services.audit {
            let name = if action == EndAction::Disconnect { "disconnect" } else { "endSession" };
            // Log the parsed target, not the raw text, so that a caller cannot inject audit fields.
            let target = match (address_of(target), session_of(target)) {
                (Some((host, Some(port))), _) => SocketAddr::new(host, port).to_string(),
                (Some((host, None)), _) => host.to_string(),
                (None, session) => session.map(|id| id.to_string()).unwrap_or_default(),
            };
            let operation = format!("{name}\ttarget={target}");
            audit.log_admin_operation(operator.ids, operator.address, &operation, outcome.is_ok());
        }
        outcome
    }

    fn disconnect(
        &self,
        operator: &Operator<'_>,
        target: &str,
    ) -> Result<ClosedConnections, Refusal> {
        let address = address_of(target);
        let session = session_of(target);
        if address.is_none() && session.is_none() {
            let text = "Invalid target: expected a session id (0x100000a2b3c0001), a client \
                        address and port (10.0.0.7:53306), or an IP address (10.0.0.7).";
            return Err(Refusal::new(400, text));
        }

        let mut fan_out = FanOut::new(self);
        let answers = fan_out.query_all(&Disconnect {
            bar_ms: None,
            session: session.map(Session),
            host: address.map(|(host, _)| host),
            port: address.and_then(|(_, port)| port),
            except: (operator.session != SessionId::NONE).then_some(operator.session.0),
        });

        let report = closed_connections(&answers, &fan_out);
        let target = target.trim();
        if report.closed_count == 0 {
            let which = if fan_out.is_complete() { "No server" } else { "No responding server" };
            return Err(Refusal::new(
                404,
                format!("{which} has a client connection that matches {target}."),
            ));
        }
        info!(
            "Closed {} connections matching {target} at the request of {}",
            report.closed_count,
            operator.name()
        );
        Ok(report)
    }

    fn end(
        &self,
        operator: &Operator<'_>,
        session: SessionId,
        action: EndAction,
    ) -> Result<ClosedConnections, Refusal> {
        if !self.dispatcher.services.status.get().is_serving() {
            return Err(Refusal::new(503, "This server has no leader: try another server."));
        }
        if unpoisoned(self.terminations.pending.lock()).len() >= MAX_TERMINATIONS {
            return Err(Refusal::new(
                429,
                format!(
                    "Too many pending endsession requests (limit {MAX_TERMINATIONS}): try again \
                     later."
                ),
            ));
        }

        let mut fan_out = FanOut::new(self);
        let requested_by = operator.name();
        let timeout_ms = self.dispatcher.tree().session_timeout_ms(session);
        let answers = fan_out.query_all(&match timeout_ms {
            Some(_) => ban_request(session),
            None => Disconnect { bar_ms: None, ..ban_request(session) },
        });
        let mut report = closed_connections(&answers, &fan_out);

        let owns_local_session = |answer: &&MemberResponse| answer.response.is_local;
        let within_ms = match (timeout_ms, answers.iter().find(owns_local_session)) {
            (None, None) => return Err(unknown_session(session, &fan_out)),
            // A local session has no ephemerals, and so no lock.
            (None, Some(home)) => {
                self.request_close(&mut fan_out, Some(home), session, &requested_by).map(|()| 0)
            }
            (Some(_), _) if action == EndAction::EndNow => self
                .request_close(&mut fan_out, closing_member(&answers), session, &requested_by)
                .map(|()| 0),
            (Some(timeout_ms), _) => {
                let now_ms = clock::now_ms();
                let mut tracker =
                    DisconnectTracker::begin(now_ms, timeout_ms.unsigned_abs().into());
                tracker.record_responses(now_ms, &answers, fan_out.is_complete());
                self.schedule_termination(now_ms, session, tracker, requested_by);
                Ok(tracker.timeout_ms)
            }
        };
        let within_ms = within_ms.map_err(|cause| {
            Refusal::new(503, format!("Cannot close session {session}: {cause}."))
        })?;

        report.ending = Some(api::TerminationStatus {
            session: Session(session),
            has_ended: within_ms == 0,
            within_ms,
            is_told_first: within_ms > 0 && !fan_out.has_unresponsive_member(),
        });
        Ok(report)
    }

    /// Leaves a disconnected session to the `EndSession` thread, which closes it when that is safe.
    fn schedule_termination(
        &self,
        now_ms: u64,
        session: SessionId,
        tracker: DisconnectTracker,
        requested_by: String,
    ) {
        info!(
            "Disconnected session {session} at the request of {requested_by}; it will be closed \
             once its client has had time to notice"
        );

        let give_up_ms = now_ms + 2 * tracker.timeout_ms + GIVE_UP_MS;
        let termination = Termination { tracker, requested_by, give_up_ms };
        unpoisoned(self.terminations.pending.lock()).entry(session).or_insert(termination);
        if let Some(thread) = self.terminations.thread.get() {
            thread.unpark();
        }
    }

    /// Asks a member to close the session.
    fn request_close(
        &self,
        fan_out: &mut FanOut<'_>,
        member: Option<&MemberResponse>,
        session: SessionId,
        requested_by: &str,
    ) -> Result<(), String> {
        let member = member.ok_or("no responding server is serving clients")?.member;
        let request = Close { session: Session(session) };
        let answer = fan_out
            .query_one(member, &request)
            .ok_or("the server that was asked to close it did not respond")?;
        answer.response.error.map_or(Ok(()), Err)?;
        self.record_termination(session, requested_by);
        Ok(())
    }

    /// Serialises the pending requests for a reload.
    pub fn export_terminations(&self) -> Value {
        let describe = |(session, termination): (&SessionId, &Termination)| {
            let Termination { tracker, requested_by, give_up_ms } = termination;
            let DisconnectTracker { timeout_ms, since_ms, has_returned, is_complete } = tracker;
            json!([
                session.0,
                requested_by,
                give_up_ms,
                timeout_ms,
                since_ms,
                has_returned,
                is_complete
            ])
        };
        unpoisoned(self.terminations.pending.lock()).iter().map(describe).collect()
    }

    /// Resumes the pending requests after a reload, unless the feature is now disabled.
    pub fn import_terminations(&self, exported: &Value) {
        let Some(thread) = self.terminations.thread.get() else { return };
        let terminations: Vec<_> = serde_json::from_value(exported.clone()).unwrap_or_default();
        for (session, requested_by, give_up_ms, timeout_ms, since_ms, has_returned, is_complete) in
            terminations
        {
            let tracker = DisconnectTracker { timeout_ms, since_ms, has_returned, is_complete };
            let termination = Termination { tracker, requested_by, give_up_ms };
            unpoisoned(self.terminations.pending.lock()).insert(SessionId(session), termination);
        }
        thread.unpark();
    }

    fn record_termination(&self, session: SessionId, requested_by: &str) {
        let services = &self.dispatcher.services;
        let activity = SessionActivity::Ended { by: requested_by.into() };
        services.session_notes.push(&SessionLogEntry {
            session,
            time_ms: services.now().wall_ms,
            activity,
        });
        info!("Closed session {session} at the request of {requested_by}");
    }

    /// Renews a session's ban, and closes the session when that is safe. Returns whether the
    /// request is finished.
    fn advance(&self, session: SessionId, termination: &mut Termination) -> bool {
        let is_serving = self.dispatcher.services.status.get().is_serving();
        if is_serving && self.dispatcher.tree().session_timeout_ms(session).is_none() {
            self.record_termination(session, &termination.requested_by);
            return true;
        }

        let mut fan_out = FanOut::new(self);
        let start_ms = clock::now_ms();
        let answers = fan_out.query_all(&ban_request(session));
        termination.tracker.record_responses(clock::now_ms(), &answers, fan_out.is_complete());

        // The responses prove only that the client had no connection when the round began, so the
        // deadline is compared with `start_ms` and not with the current time.
        let outcome = match start_ms >= termination.tracker.safe_to_close_ms() {
            true => self.request_close(
                &mut fan_out,
                closing_member(&answers),
                session,
                &termination.requested_by,
            ),
            false => Err("its client keeps reconnecting".to_owned()),
        };
        match outcome {
            Err(cause) if start_ms >= termination.give_up_ms => {
                warn!(
                    "Gave up closing session {session} (requested by {}): {cause}. The session is \
                     still open",
                    termination.requested_by
                );
                true
            }
            outcome => outcome.is_ok(),
        }
    }
}

/// Chooses the server that closes a global session: this one, unless it serves no clients.
fn closing_member(answers: &[MemberResponse]) -> Option<&MemberResponse> {
    answers.iter().find(|answer| answer.response.takes_clients)
}

/// Reads `HOST:PORT` or `HOST`, also with the slash that ZooKeeper prints before an address.
fn address_of(text: &str) -> Option<(IpAddr, Option<u16>)> {
    let text = text.trim().trim_start_matches('/');
    let (host, port) = match text.parse::<SocketAddr>() {
        Ok(address) => (address.ip(), Some(address.port())),
        Err(_) => (text.trim_matches(['[', ']']).parse::<IpAddr>().ok()?, None),
    };
    Some((host.to_canonical(), port))
}

/// Resumes a session on this member, and closes it.
pub(super) fn close_session(client_admin: &ClientAdmin, session: SessionId) -> Result<(), String> {
    let schemes = &client_admin.dispatcher.services.schemes;
    // The internal connection must satisfy `enforce.auth.schemes`.
    let enforced = ["digest", "sasl", "x509"].into_iter().filter(|name| schemes.enforces(name));
    let identities =
        enforced.map(|scheme| Identity::new(scheme, "")).chain([operator_identity()]).collect();

    let password = schemes.passwords().accepted(session);
    loopback::close_session(&client_admin.tasks, identities, session, &password).map_err(|error| {
        match error {
            ChangeError::Refused(code) => {
                format!("the leader rejected closeSession with {}", loopback::error_name(code))
            }
            ChangeError::Unreachable(error) => error.to_string(),
        }
    })
}

/// Drives the pending `endsession` requests until shutdown.
pub(super) fn run(client_admin: &ClientAdmin) {
    let pending = || unpoisoned(client_admin.terminations.pending.lock());
    while !client_admin.is_stopping() {
        let terminations = pending().clone();
        if terminations.is_empty() {
            thread::park();
            continue;
        }

        for (session, mut termination) in
            terminations.into_iter().filter(|_| !client_admin.is_stopping())
        {
            match client_admin.advance(session, &mut termination) {
                true => pending().remove(&session),
                false => pending().insert(session, termination),
            };
        }
        thread::park_timeout(BAN_RENEWAL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endsession_waits_until_the_client_must_have_noticed_the_disconnect() {
        let response = |count, timeout_ms, has_returned| DisconnectResponse {
            count,
            timeout_ms,
            has_returned,
            ..Default::default()
        };
        let closed = |timeout_ms| response(1, timeout_ms, false);
        let (quiet, returned, both) =
            (response(0, 0, false), response(0, 0, true), response(1, 0, true));
        // A round each second: the answer of one member, and whether all have answered.
        for (rounds, end_ms) in [
            (vec![(closed(12_000), true), (returned.clone(), true)], 3000),
            (vec![(closed(12_000), true), (quiet.clone(), true)], 8000),
            (vec![(closed(12_000), false), (quiet.clone(), true)], 12_000),
            (vec![(closed(12_000), false), (returned.clone(), false)], 3000),
            (vec![(closed(30_000), true)], 20_000),
            (vec![(closed(3000), true)], 8000),
            (vec![(quiet, true), (returned, true), (both, true)], 2000 + 8000),
        ] {
            let mut tracker = DisconnectTracker::begin(0, 12_000);
            for ((response, is_complete), second) in rounds.iter().zip(0..) {
                let answers = [MemberResponse { member: None, response: response.clone() }];
                tracker.record_responses(second * 1000, &answers, *is_complete);
            }
            assert_eq!(tracker.safe_to_close_ms(), end_ms, "{rounds:?}");
        }
    }

    #[test]
    fn client_addresses_are_parsed_in_all_printed_formats() {
        for (text, expected) in [
            ("10.0.0.7:53306", Some(("10.0.0.7", Some(53_306)))),
            ("/10.0.0.7:53306", Some(("10.0.0.7", Some(53_306)))),
            ("10.0.0.7", Some(("10.0.0.7", None))),
            ("/[0:0:0:0:0:0:0:1]:5", Some(("::1", Some(5)))),
            ("[::ffff:10.0.0.7]", Some(("10.0.0.7", None))),
            ("app.example.org", None),
            ("0x100000a2b3c0001", None),
        ] {
            let expected = expected.map(|(host, port)| (host.parse().expect("an address"), port));
            assert_eq!(address_of(text), expected, "{text}");
        }
    }
}
