//! The session handshake: validates a `ConnectRequest` (connection throttle, read-only mode, last
//! seen zxid, password), asks the core to create or resume the session, and sends the
//! `ConnectResponse`.

use super::lease::Admission;
use super::session_listener::SessionEvent;
use super::{Connection, ConnectionOutputs, Context, Flow, Front, Stage, Wait};
use crate::core::Input;
use crate::execution::inbox::{AnsweredRequest, Service};
use crate::wire::frame;
use crate::wire::java_address::JavaAddress;
use crate::wire::request::{ConnId, Now};
use core::net::SocketAddr;
use log::{debug, info, warn};
use oxkeeper_auth::PasswordCheck;
use oxkeeper_proto::records::{ConnectRequest, ConnectResponse};
use oxkeeper_proto::{OpCode, Reader, Record, SessionId, Write as _, Zxid, mutant};

/// Maximum number of [`ClientAhead`] records that are stored until the server collects them.
const MAX_RECORDED_REFUSALS: usize = 256;
/// Length of a session's password.
const PASSWORD_BYTES: usize = 16;

/// A connect request that was refused because the client has seen a later zxid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAhead {
    /// The session to resume; [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    /// The zxid that the client has seen.
    pub seen: Zxid,
    /// Address of the client.
    pub peer: SocketAddr,
}

/// The core's answer to a connect request.
pub(super) struct SessionAnswer {
    /// The session; [`SessionId::NONE`] if the client's session is unknown.
    pub session: SessionId,
    /// Negotiated timeout, milliseconds.
    pub timeout_ms: i32,
    /// When a new session was requested, in monotonic milliseconds; `None` for a resumed one.
    pub created_ms: Option<u64>,
}

impl Front {
    /// Handles the first frame of a connection.
    pub(super) fn connect(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Flow {
        let mut r = Reader::with_max_length(bytes, self.options.max_length);
        let peer = JavaAddress(self.connections[context.slot as usize].peer);
        if self.service == Service::None {
            info!("Closing the connection from {peer}: ZooKeeperServer not running");
            return Flow::Drop;
        }
        // `check_version` logs why it refuses a client.
        if !self.check_version(context, bytes) {
            return Flow::Drop;
        }
        let Ok(request) = ConnectRequest::read(&mut r) else {
            warn!(
                "Closing the connection from {peer}: the first packet is not a valid connect \
                 request"
            );
            return Flow::Drop;
        };

        let admission =
            self.admission(context.now, self.negotiate_timeout(request.time_out), bytes);
        if admission == Admission::Refused {
            if let Some(suppressed) = self.log_limiters.no_quorum_contact.pass(context.now.mono_ms)
            {
                info!(
                    "Closing the connection from {peer}: this server has lost contact with the \
                     quorum. The client can use another server; check the network between the \
                     servers{suppressed}"
                );
            }
            return Flow::Drop;
        }
        let is_ahead = Zxid(request.last_zxid_seen) > context.tree.last_zxid();
        if matches!(self.service, Service::Waiting | Service::Kept)
            || admission == Admission::Waits
            || (is_ahead && self.is_applying_history())
        {
            return self.wait_for_leader(context.slot, request.time_out, bytes);
        }

        // Clients older than ZooKeeper 3.4 do not send this flag, and must not get one back.
        let can_be_read_only = r.boolean().ok();
        self.connections[context.slot as usize].supports_read_only = can_be_read_only.is_some();
        self.stats.connects += 1;
        if !self.admits(context, &request, can_be_read_only == Some(true)) {
            return Flow::Drop;
        }

        let timeout_ms = self.negotiate_timeout(request.time_out);
        self.connections[context.slot as usize].timeout_ms = timeout_ms;
        let session = SessionId(request.session_id);
        self.stats.revalidations += u64::from(session != SessionId::NONE);
        debug!(
            "Client attempting to {} session: session = 0x{:x}, zxid = 0x{:x}, timeout = {}, \
             address = {peer}",
            if session == SessionId::NONE { "establish new" } else { "renew" },
            request.session_id,
            request.last_zxid_seen,
            request.time_out
        );

        if self.service == Service::ReadOnly
            && let Some(refusal) = self.refuse_global_session(context, session)
        {
            return refusal;
        }
        if session != SessionId::NONE {
            return self.resume_session(context, session, request.passwd);
        }

        let connection = self.id(context.slot);
        self.connections[context.slot as usize].stage = Stage::Opening;
        self.submissions.push(Input::OpenSession { connection, timeout_ms });
        Flow::Pause
    }

    /// Returns whether a connect request may proceed. It is refused if the connection throttle
    /// rejects it, if the server is read-only and the client does not accept that, or if the client
    /// has seen a later zxid than this server.
    fn admits(
        &mut self,
        context: &Context<'_>,
        request: &ConnectRequest<'_>,
        can_be_read_only: bool,
    ) -> bool {
        let peer = JavaAddress(self.connections[context.slot as usize].peer);
        if !self.connections[context.slot as usize].is_admitted {
            match self.options.limits.admit(context.now.mono_ms, request.session_id != 0) {
                Ok(deficit) => self.stats.token_deficits.push(deficit),
                Err(_) => {
                    self.stats.throttled_connects += 1;
                    warn!(
                        "Closing the connection from {peer}: connection rate limit exceeded \
                         (connection_throttle_tokens)"
                    );
                    return false;
                }
            }
        }

        if self.service == Service::ReadOnly && !can_be_read_only {
            info!("Refusing session request for not-read-only client {peer}");
            return false;
        }

        let last_zxid = context.tree.last_zxid();
        let seen = Zxid(request.last_zxid_seen);
        if seen > self.synchronised_through(last_zxid) {
            info!(
                "Refusing session(0x{:x}) request for client {peer} as it has seen zxid 0x{:x} \
                 our last zxid is {last_zxid} client must try another server",
                request.session_id, request.last_zxid_seen,
            );
            if is_from_client(request) && self.stats.clients_ahead.len() < MAX_RECORDED_REFUSALS {
                let session = SessionId(request.session_id);
                self.stats.clients_ahead.push(ClientAhead { session, seen, peer: peer.0 });
            }
            return false;
        }

        // No transaction has the counter 0. An idle ZooKeeper leader gives such a zxid to clients.
        if seen > last_zxid
            && seen.counter() != 0
            && is_from_client(request)
            && let Some(suppressed) = self.log_limiters.later_zxid.pass(context.now.mono_ms)
        {
            warn!(
                "Client {peer} has seen zxid {seen}, but the ensemble's data ends at {last_zxid}. \
                 Unless the data was restored, or the client has used a read-only server or \
                 another ensemble, writes may have been lost{suppressed}"
            );
        }
        true
    }

    /// Returns the zxid up to which this server has every transaction of the ensemble.
    ///
    /// Once the leader's history is applied, that is at least the start of the leader's epoch, which a ZooKeeper
    /// leader also compares with. No other member has a transaction between `last_zxid` and that
    /// start, so a client that was refused for one would retry until the epoch's first write.
    fn synchronised_through(&self, last_zxid: Zxid) -> Zxid {
        match self.service {
            Service::Full { epoch } => last_zxid.max(Zxid(epoch << 32)),
            _ => last_zxid,
        }
    }

    /// Refuses a connect request in read-only mode if it needs a global session. Returns `None` if
    /// the handshake may continue.
    fn refuse_global_session(
        &mut self,
        context: &mut Context<'_>,
        session: SessionId,
    ) -> Option<Flow> {
        let peer = JavaAddress(self.connections[context.slot as usize].peer);
        if session == SessionId::NONE {
            if self.options.local_sessions {
                return None;
            }
            // Java sends the same header in place of a connect response, but leaves the connection
            // open.
            info!(
                "Refusing a new session for {peer}: read-only mode requires local sessions \
                 (localSessionsEnabled)"
            );
            return Some(self.refuse_write(context, 0, Flow::Close));
        }

        // Only global sessions are in the tree. For any other session, `?` returns `None`, and the
        // handshake continues.
        context.tree.session_timeout_ms(session)?;
        info!("Refusing global session reconnection in RO mode {peer}");
        Some(Flow::Drop)
    }

    /// Checks the password of a session and asks the core to resume it.
    fn resume_session(
        &mut self,
        context: &mut Context<'_>,
        session: SessionId,
        password: Option<&[u8]>,
    ) -> Flow {
        // Check the password before anything else happens to the session. ZooKeeper closes the
        // session's other connection first, which lets anyone disconnect a client.
        let is_in_tree = context.tree.session_timeout_ms(session).is_some();
        let password = password.unwrap_or_default();
        let check = self.schemes.passwords().check(session, password, is_in_tree);
        let is_secret = match check {
            PasswordCheck::Accepted { is_secret } => is_secret,
            PasswordCheck::Unverifiable => true,
            PasswordCheck::InDoubt if !mutant!(DoubtExpires) => {
                return self.refuse_doubtful_password(context, session, is_in_tree);
            }
            PasswordCheck::InDoubt | PasswordCheck::Wrong => {
                return self.refuse_wrong_password(context, session);
            }
        };

        if self.is_banned(context, session) {
            return Flow::Drop;
        }

        let id = self.id(context.slot);
        let connection = &mut self.connections[context.slot as usize];
        connection.stage = Stage::Opening;
        connection.session = session;
        connection.has_secret_password = is_secret;
        if check == PasswordCheck::Unverifiable {
            connection.password_to_echo = Some(password.try_into().unwrap_or_default());
        }
        let timeout_ms = connection.timeout_ms;
        self.submissions.push(Input::ReopenSession { connection: id, session, timeout_ms });
        Flow::Pause
    }

    /// Answers that the session has expired, as ZooKeeper does.
    fn refuse_wrong_password(&mut self, context: &mut Context<'_>, session: SessionId) -> Flow {
        let is_read_only = self.service == Service::ReadOnly;
        let connection = &mut self.connections[context.slot as usize];
        let peer = JavaAddress(connection.peer);
        warn!("Incorrect password from {peer} for session {session}");
        info!("Invalid session {session} for client {peer}, probably expired");

        write_connect_response(
            context.out,
            SessionId::NONE,
            [0; PASSWORD_BYTES],
            0,
            connection.supports_read_only.then_some(is_read_only),
        );
        connection.stage = Stage::Closing;
        self.count_sent(context.slot);
        Flow::Close
    }

    /// Closes the connection without an answer, so that a legitimate client tries another server.
    /// If the session may have ended, the core decides.
    fn refuse_doubtful_password(
        &mut self,
        context: &Context<'_>,
        session: SessionId,
        is_in_tree: bool,
    ) -> Flow {
        let id = self.id(context.slot);
        let connection = &mut self.connections[context.slot as usize];
        if let Some(suppressed) = self.log_limiters.doubtful_password.pass(context.now.mono_ms) {
            warn!(
                "Refusing session {session} to {}: its password is not the secret one, or this \
                 server lacks the session key{suppressed}",
                JavaAddress(connection.peer)
            );
        }
        if is_in_tree {
            return Flow::Drop;
        }

        connection.stage = Stage::Opening;
        self.submissions.push(Input::CheckSessionEnded { connection: id, session });
        Flow::Pause
    }

    /// Closes a connection whose client holds a secret password. A client that still waits for its
    /// connect response gets the derived password with that.
    pub(super) fn retire_secret_password(
        &mut self,
        id: ConnId,
        outputs: &mut impl ConnectionOutputs,
    ) {
        let holds_secret = |it: &&mut Connection| it.stage == Stage::Open && it.has_secret_password;
        if let Some(connection) = self.connection(id).filter(holds_secret) {
            info!(
                "Closing the connection of session {}, so that its client gets a password that \
                 survives a rollback (oxkeeper.compatibleWith)",
                connection.session
            );
            connection.mark_closed_by_server();
            outputs.close(id.slot);
        }
    }

    /// Returns the password of a connect response, and records whether it is secret. A client that
    /// has presented the derived password never gets the secret one, because anybody can compute
    /// the former.
    fn issue_password(&mut self, id: ConnId, answer: &SessionAnswer) -> [u8; PASSWORD_BYTES] {
        if let Some(password) = self.connection(id).and_then(|it| it.password_to_echo.take()) {
            return password;
        }

        let is_new = answer.created_ms.is_some();
        let may_be_secret = self.connection(id).is_some_and(|it| is_new || it.has_secret_password);
        let passwords = self.schemes.passwords();
        let secret = if may_be_secret { passwords.secret(answer.session) } else { None };
        let password = secret.unwrap_or_else(|| passwords.ordinary(answer.session));

        if let Some(connection) = self.connection(id) {
            connection.has_secret_password = secret.is_some();
        }
        password
    }

    /// Sends the core's answer to a connect request.
    pub(super) fn finish_handshake(
        &mut self,
        now: Now,
        id: ConnId,
        answer: SessionAnswer,
        outputs: &mut impl ConnectionOutputs,
    ) {
        let SessionAnswer { session, timeout_ms, created_ms } = answer;
        let is_valid = session != SessionId::NONE;
        let is_read_only = self.service == Service::ReadOnly;
        let tick_ms = self.options.tick_ms;
        let password =
            if is_valid { self.issue_password(id, &answer) } else { [0; PASSWORD_BYTES] };

        let Some(connection) = self.connection(id) else {
            // The client has disconnected meanwhile.
            if is_valid {
                self.submissions.push(Input::Detach { connection: id, session });
            }
            return;
        };

        write_connect_response(
            outputs.out(id.slot),
            session,
            password,
            timeout_ms,
            connection.supports_read_only.then_some(is_read_only),
        );

        if is_valid {
            debug!(
                "Established session {session} with negotiated timeout {timeout_ms} for client {}",
                JavaAddress(connection.peer)
            );
            connection.stage = Stage::Open;
            connection.session = session;
            connection.timeout_ms = timeout_ms;
            // The core set the session's deadline before this response was sent. So the first
            // request must touch the session, and must not be skipped as redundant.
            connection.last_touch.valid_until_ms =
                if mutant!(OpeningCounts) { now.mono_ms + tick_ms } else { 0 };
            outputs.resume(id.slot);
            self.notify_session_listener(id.slot, SessionEvent::Connected);
        } else {
            info!(
                "Invalid session {} for client {}, probably expired",
                connection.session,
                JavaAddress(connection.peer)
            );
            connection.session = SessionId::NONE;
            connection.stage = Stage::Closing;
            outputs.close(id.slot);
        }

        match created_ms {
            Some(received_ms) => {
                let answered = AnsweredRequest {
                    xid: 0,
                    op: OpCode::CREATE_SESSION,
                    zxid: 0,
                    received_ms,
                    write: false,
                };
                self.count_answered(id.slot, now, answered, &[], Some(Wait::Commit));
            }
            // Java does not count a resumed session as a request.
            None => self.count_sent(id.slot),
        }
    }
}

/// Distinguishes a client's request from a port scanner's probe for another protocol, such as SMB,
/// which also starts with a length and can decode with an arbitrary zxid.
fn is_from_client(request: &ConnectRequest<'_>) -> bool {
    match request.passwd.unwrap_or_default().len() {
        PASSWORD_BYTES => true,
        0 => request.protocol_version == 0 && request.time_out > 0,
        _ => false,
    }
}

fn write_connect_response(
    out: &mut Vec<u8>,
    session: SessionId,
    password: [u8; PASSWORD_BYTES],
    time_out: i32,
    is_read_only: Option<bool>,
) {
    frame::frame(out, |out| {
        ConnectResponse {
            protocol_version: 0,
            time_out,
            session_id: session.0,
            passwd: Some(&password),
        }
        .write(out);
        if let Some(is_read_only) = is_read_only {
            out.boolean(is_read_only);
        }
    });
}
