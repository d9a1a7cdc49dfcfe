//! Holds a scripted conversation with one server: named connections, requests, and a transcript of
//! every reply. Two servers behave alike if their transcripts are equal.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use oxkeeper_testkit::Wait;

use crate::clients::connection::{ConnectRequest, ConnectResponse, Connection, ReceiveError};
use crate::clients::mask::{Masks, is_secret_session, session_password};
use crate::clients::wire::{self, ReplyHeader, Request, hex, op, op_name, render_reply, request};
use crate::servers::subject::applied_zxid;

/// Time to wait for a reply before the transcript records its absence.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// Sessions with a shorter timeout may expire during `after_send`, milliseconds.
const SHORT_SESSION_MS: i32 = 5000;
/// Number of missing replies after which the script stops waiting for more.
const MAX_MISSING_REPLIES: u32 = 3;

/// An open connection of a script, with its session.
pub struct OpenConnection {
    pub connection: Connection,
    pub session: i64,
    pub password: Vec<u8>,
    next_xid: i32,
    events: Vec<(i64, String)>,
}

/// One server as a script uses it.
pub struct ScriptRunner {
    pub address: SocketAddr,
    /// The leader, if the server is a learner. Java's leader checks requests against the old ACL
    /// until it has applied a setACL, which may be after the learner has replied, so the next
    /// request waits for that.
    pub leader: Option<SocketAddr>,
    pub names: Masks,
    pub transcript: Vec<String>,
    pub connections: BTreeMap<String, OpenConnection>,
    /// Runs whenever bytes have been sent on an open connection, before the replies are read.
    /// It is dropped at the first short session, since the script then races against a timeout.
    pub after_send: Box<dyn FnMut() + Send + Sync>,
    /// Sessions without a connection, by the name that the script gave them.
    saved_sessions: BTreeMap<String, (i64, Vec<u8>)>,
    /// Sessions that are not known to have ended, oldest first.
    open_sessions: Vec<i64>,
    /// The first password of each session.
    passwords: BTreeMap<i64, Vec<u8>>,
    missing_replies: u32,
}

/// A reply, parsed and raw.
#[derive(Clone, Debug)]
pub struct Reply {
    pub header: ReplyHeader,
    pub frame: Vec<u8>,
}

impl ScriptRunner {
    /// Finds the zxid that the transcript counts from, by opening and closing a session.
    pub fn begin(address: SocketAddr) -> ScriptRunner {
        let mut script_runner = ScriptRunner {
            address,
            leader: None,
            names: Masks::new(0),
            transcript: Vec::new(),
            connections: BTreeMap::new(),
            after_send: Box::new(|| {}),
            saved_sessions: BTreeMap::new(),
            open_sessions: Vec::new(),
            passwords: BTreeMap::new(),
            missing_replies: 0,
        };
        script_runner.connect("probe");
        let reply = script_runner.call("probe", &request::without_body(op::CLOSE_SESSION));
        let base = reply.map_or(0, |reply| reply.header.zxid);
        script_runner.connections.clear();
        script_runner.transcript.clear();
        script_runner.names = Masks::new(base);
        script_runner
    }

    /// Adds a label to the transcript, which locates a difference in a table of cases.
    pub fn note(&mut self, text: impl Into<String>) {
        self.transcript.push(text.into());
    }

    /// Returns true after too many missing replies: the rest of the transcript has no meaning.
    pub fn is_unresponsive(&self) -> bool {
        self.missing_replies >= MAX_MISSING_REPLIES
    }

    /// Opens a session with the default timeout of 30 s.
    pub fn connect(&mut self, name: &str) {
        self.connect_with(name, &ConnectRequest::default());
    }

    /// Sends a custom connect request. A session that it opens gets the connection's name.
    pub fn connect_with(
        &mut self,
        name: &str,
        connect: &ConnectRequest,
    ) -> Option<ConnectResponse> {
        let mut connection = match Connection::open(self.address) {
            Ok(connection) => connection,
            // The server accepted and closed before this side was ready, which equals a close a
            // moment later. A reset after the end of the stream reads as a broken pipe.
            Err(error)
                if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) =>
            {
                self.note(format!(
                    "< {name} {:?} instead of a connect response",
                    ReceiveError::Closed
                ));
                return None;
            }
            Err(_) => {
                self.note(format!("< {name} CONNECTION REFUSED"));
                self.missing_replies += 1;
                return None;
            }
        };
        connection.send(&connect.frame());
        self.accept(name, connection)
    }

    /// Waits for the response to a connect request that has been sent.
    pub fn accept(&mut self, name: &str, mut connection: Connection) -> Option<ConnectResponse> {
        match connection.receive(REPLY_TIMEOUT) {
            Err(failure) => {
                self.note(format!("< {name} {failure:?} instead of a connect response"));
                if failure == ReceiveError::Timeout {
                    self.missing_replies += 1;
                }
                None
            }
            Ok(payload) => {
                let Ok(connected) = ConnectResponse::parse(&payload) else {
                    self.note(format!("< {name} unreadable connect response {}", hex(&payload)));
                    return None;
                };
                if connected.session != 0 {
                    if connected.timeout_ms < SHORT_SESSION_MS {
                        self.after_send = Box::new(|| {});
                    }
                    if !self.open_sessions.contains(&connected.session) {
                        self.open_sessions.push(connected.session);
                    }
                    self.names.name_session(connected.session, &format!("session-{name}"));
                }
                let is_password_valid = self.record_password(&connected);
                self.note(format!(
                    "< {name} connected protocol {} timeout {} session {} password {} rest {}",
                    connected.protocol_version,
                    connected.timeout_ms,
                    self.names.session(connected.session),
                    if is_password_valid { "good".to_owned() } else { hex(&connected.password) },
                    hex(&connected.rest),
                ));
                let open = OpenConnection {
                    connection,
                    session: connected.session,
                    password: connected.password.clone(),
                    next_xid: 1,
                    events: Vec::new(),
                };
                self.connections.insert(name.to_owned(), open);
                Some(connected)
            }
        }
    }

    /// Returns whether a response has a session and its right password: the derived one, unless the
    /// session is secret, and always the same.
    fn record_password(&mut self, connected: &ConnectResponse) -> bool {
        let ConnectResponse { session, ref password, .. } = *connected;
        let first = self.passwords.entry(session).or_insert_with(|| password.clone());
        let is_derived = *password == session_password(session);
        session != 0
            && password == first
            && password.len() == 16
            && is_derived != is_secret_session(session)
    }

    /// Moves the session of connection `from`, or the one kept under that name, to a new
    /// connection.
    pub fn reconnect(&mut self, name: &str, from: &str) -> Option<ConnectResponse> {
        let (session, password) = match (self.connections.get(from), self.saved_sessions.get(from))
        {
            (Some(open), _) => (open.session, open.password.clone()),
            (None, Some(saved_as)) => saved_as.clone(),
            (None, None) => (0, vec![0; 16]),
        };
        self.connect_with(
            name,
            &ConnectRequest { session, password: Some(password), ..ConnectRequest::default() },
        )
    }

    /// Closes the socket without closing the session.
    pub fn disconnect(&mut self, name: &str) {
        self.connections.remove(name);
    }

    /// Closes the socket and keeps the session for [`ScriptRunner::reconnect`].
    pub fn disconnect_and_save_session(&mut self, name: &str, saved_as: &str) {
        if let Some(open) = self.connections.remove(name) {
            self.saved_sessions.insert(saved_as.to_owned(), (open.session, open.password));
        }
    }

    /// As [`ScriptRunner::disconnect_and_save_session`], and waits until the server has closed its
    /// side.
    pub fn half_close_and_save_session(&mut self, name: &str, saved_as: &str) {
        if let Some(open) = self.connections.get_mut(name) {
            self.saved_sessions.insert(saved_as.to_owned(), (open.session, open.password.clone()));
            open.connection.shutdown_write();
        }
        self.expect_close(name);
    }

    /// Closes every session that the script left open, so that none expires during the next script.
    pub fn finish(&mut self) {
        self.transcript.push("(end)".to_owned());
        let mark = self.transcript.len();
        // A server that has stopped answering on some connections may still answer on new ones.
        if self.is_unresponsive() {
            self.connections.clear();
        }
        let missed = std::mem::take(&mut self.missing_replies);
        for session in std::mem::take(&mut self.open_sessions) {
            if self.missing_replies >= MAX_MISSING_REPLIES {
                break;
            }
            let holder = self
                .connections
                .iter()
                .find(|(_, open)| open.session == session)
                .map(|(name, _)| name.clone());
            let name = holder.unwrap_or_else(|| "finish".to_owned());
            if name == "finish" {
                let password = self.passwords.get(&session).cloned();
                self.connect_with(
                    "finish",
                    &ConnectRequest { session, password, ..ConnectRequest::default() },
                );
            }
            self.call(&name, &request::without_body(op::CLOSE_SESSION));
            self.connections.remove(&name);
        }
        self.missing_replies += missed;
        self.transcript.truncate(mark);
    }

    /// Runs a part of a script without the [`after_send`](Self::after_send) hook.
    pub fn without_after_send_hook(&mut self, part: impl FnOnce(&mut Self)) {
        let after_send = std::mem::replace(&mut self.after_send, Box::new(|| {}));
        part(self);
        self.after_send = after_send;
    }

    /// Waits for one event that no request of this connection causes.
    pub fn wait_for_event(&mut self, name: &str) {
        let Some(open) = self.connections.get_mut(name) else {
            return self.note(format!("< {name} NO CONNECTION"));
        };
        let text = match open.connection.receive(REPLY_TIMEOUT) {
            Ok(frame) => render_reply(op::PING, &frame, &self.names),
            Err(failure) => {
                self.missing_replies += 1;
                format!("{failure:?} instead of an event")
            }
        };
        self.note(format!("< {name} {text}"));
    }

    /// Sends a request with the connection's next xid and waits for its reply. Earlier events go to
    /// the transcript first.
    pub fn call(&mut self, name: &str, request: &Request) -> Option<Reply> {
        self.pipeline(name, std::slice::from_ref(request)).pop().flatten()
    }

    /// As [`ScriptRunner::call`], with a chosen xid.
    pub fn call_with_xid(&mut self, name: &str, xid: i32, request: &Request) -> Option<Reply> {
        self.pipeline_with_xids(name, &[(xid, request.clone())]).pop().flatten()
    }

    /// Sends several requests in one write and waits for all replies.
    pub fn pipeline(&mut self, name: &str, requests: &[Request]) -> Vec<Option<Reply>> {
        let mut first = 1;
        if let Some(open) = self.connections.get_mut(name) {
            first = open.next_xid;
            open.next_xid += requests.len() as i32;
        }
        let numbered: Vec<(i32, Request)> = (first..).zip(requests.iter().cloned()).collect();
        self.pipeline_with_xids(name, &numbered)
    }

    /// As [`ScriptRunner::pipeline`], with chosen xids.
    pub fn pipeline_with_xids(
        &mut self,
        name: &str,
        requests: &[(i32, Request)],
    ) -> Vec<Option<Reply>> {
        let mut bytes = Vec::new();
        for (xid, request) in requests {
            self.note(format!("> {name} {} {} (xid {xid})", op_name(request.op), request.label));
            bytes.extend(request.frame(*xid));
        }
        let Some(open) = self.connections.get_mut(name) else {
            self.note(format!("< {name} NO CONNECTION"));
            return vec![None; requests.len()];
        };
        open.connection.send(&bytes);
        (self.after_send)();
        let replies: Vec<Option<Reply>> =
            requests.iter().map(|(_, request)| self.reply(name, request.op)).collect();
        let acl_changes = requests
            .iter()
            .zip(&replies)
            .filter(|((_, request), _)| matches!(request.op, op::SET_ACL | op::MULTI));
        if let Some(zxid) =
            acl_changes.filter_map(|(_, reply)| Some(reply.as_ref()?.header.zxid)).max()
        {
            self.wait_for_leader(zxid);
        }
        replies
    }

    /// Waits until the leader has applied a transaction.
    fn wait_for_leader(&self, zxid: i64) {
        let Some(leader) = self.leader else { return };
        Wait::DEFAULT
            .every(Duration::from_millis(1))
            .until(format!("{zxid:#x} at the leader"), || {
                applied_zxid(leader).is_some_and(|applied| applied >= zxid)
            });
    }

    /// Sends bytes without waiting; `reply` or `expect_close` must follow.
    pub fn send(&mut self, name: &str, bytes: &[u8], label: &str) {
        self.note(format!("> {name} {label}"));
        if let Some(open) = self.connections.get_mut(name) {
            open.connection.send(bytes);
            (self.after_send)();
        }
    }

    /// Records everything up to and including the next reply, which belongs to an operation `code`.
    pub fn reply(&mut self, name: &str, code: i32) -> Option<Reply> {
        loop {
            let Some(open) = self.connections.get_mut(name) else {
                self.note(format!("< {name} NO CONNECTION"));
                return None;
            };
            let timeout = if self.missing_replies >= MAX_MISSING_REPLIES {
                Duration::from_millis(200)
            } else {
                REPLY_TIMEOUT
            };
            match open.connection.receive(timeout) {
                Err(failure) => {
                    self.flush_events(name);
                    self.note(format!("< {name} {failure:?}"));
                    if failure == ReceiveError::Timeout {
                        self.missing_replies += 1;
                    } else {
                        self.connections.remove(name);
                    }
                    return None;
                }
                Ok(frame) => {
                    let text = render_reply(code, &frame, &self.names);
                    match wire::reply_header(&frame) {
                        Ok(header) if header.xid == -1 => open.events.push((header.zxid, text)),
                        Ok(header) => {
                            self.flush_events(name);
                            self.note(format!("< {name} {text}"));
                            return Some(Reply { header, frame });
                        }
                        Err(_) => {
                            self.flush_events(name);
                            self.note(format!("< {name} {text}"));
                            return None;
                        }
                    }
                }
            }
        }
    }

    /// Records the received events in their order.
    fn flush_events(&mut self, name: &str) {
        let Some(open) = self.connections.get_mut(name) else {
            return;
        };
        for (_, text) in std::mem::take(&mut open.events) {
            self.transcript.push(format!("< {name} {text}"));
        }
    }

    /// Receives pending events by sending a ping: every event that has happened precedes the ping's
    /// reply.
    pub fn drain(&mut self, name: &str) {
        self.call_with_xid(name, -2, &request::ping());
    }

    /// As [`ScriptRunner::drain`], after the end of a session. Java deletes its ephemerals in the
    /// order of a hash set, so their events are sorted (`mask`, rule 6).
    pub fn receive_sorted_events(&mut self, name: &str) {
        let from = self.transcript.len() + 1;
        self.drain(name);
        let to = self.transcript.len().saturating_sub(1);
        if from < to {
            self.transcript[from..to].sort();
        }
    }

    /// Expects the server to close the connection, and records what it sends before.
    pub fn expect_close(&mut self, name: &str) {
        let timeout = if self.missing_replies >= MAX_MISSING_REPLIES {
            Duration::from_millis(200)
        } else {
            REPLY_TIMEOUT
        };
        loop {
            let Some(open) = self.connections.get_mut(name) else {
                self.note(format!("< {name} Closed"));
                return;
            };
            match open.connection.receive(timeout) {
                Ok(frame) => self.note(format!("< {name} unexpected {}", hex(&frame))),
                Err(ReceiveError::Timeout) => {
                    self.missing_replies += 1;
                    self.note(format!("< {name} STILL OPEN"));
                    return;
                }
                Err(ReceiveError::Closed) => {
                    let rest = hex(open.connection.incomplete_frame());
                    self.note(format!("< {name} Closed {rest}"));
                    self.connections.remove(name);
                    return;
                }
            }
        }
    }

    /// Authenticates as the super user of `Options::test_defaults`.
    pub fn add_superuser_auth(&mut self, name: &str) {
        self.call_with_xid(name, -4, &request::auth("digest", b"super:secret"));
    }

    /// Authenticates as the super user if the server has one. A server without one closes the
    /// connection, which is then reopened.
    pub fn try_superuser_auth(&mut self, name: &str) {
        self.add_superuser_auth(name);
        self.drain(name);
        if !self.connections.contains_key(name) {
            self.connect(name);
        }
    }

    /// Deletes a subtree and leaves nothing of that in the transcript, though it uses zxids.
    pub fn remove_tree(&mut self, name: &str, path: &str) {
        let mark = self.transcript.len();
        self.remove_below(name, path);
        self.transcript.truncate(mark);
    }

    fn remove_below(&mut self, name: &str, path: &str) {
        let Some(reply) = self.call(name, &request::read(op::CHILDREN, path, false)) else {
            return;
        };
        if reply.header.error != 0 {
            return;
        }
        let children = wire::Reader::new(&reply.frame[16..]).strings();
        let mut children: Vec<_> =
            children.ok().flatten().unwrap_or_default().into_iter().flatten().collect();
        children.sort_unstable();
        for child in children {
            let child = String::from_utf8_lossy(child);
            self.remove_below(name, &format!("{path}/{child}"));
        }
        self.call(name, &request::delete(path, -1));
    }
}

/// Splits a transcript into steps, each with the lines that the server answered.
fn steps(transcript: &[String]) -> Vec<(&str, &[String])> {
    let mut starts: Vec<usize> =
        (0..transcript.len()).filter(|&index| !transcript[index].starts_with('<')).collect();
    if starts.first() != Some(&0) {
        starts.insert(0, 0);
    }
    let ends = starts.iter().skip(1).copied().chain([transcript.len()]);
    starts
        .iter()
        .zip(ends)
        .filter(|(from, to)| *from < to)
        .map(|(&from, to)| {
            let is_step = !transcript[from].starts_with('<');
            let step = if is_step { transcript[from].as_str() } else { "(start)" };
            (step, &transcript[from + usize::from(is_step)..to])
        })
        .collect()
}

/// Lists every step that the two servers answered differently; empty if they agree.
pub fn differences(reference: &[String], subject: &[String]) -> Vec<String> {
    let reference = steps(reference);
    let subject = steps(subject);
    let mut found = Vec::new();
    for index in 0..reference.len().max(subject.len()) {
        let actual = subject.get(index);
        let expected = reference.get(index);
        if actual == expected {
            continue;
        }
        let mut text = String::new();
        for (label, side) in [("reference", expected), ("subject  ", actual)] {
            match side {
                None => text += &format!("    {label} (nothing)\n"),
                Some((step, lines)) => {
                    if !text.contains(step) {
                        text += &format!("  {step}\n");
                    }
                    for line in *lines {
                        text += &format!("    {label} {line}\n");
                    }
                    if lines.is_empty() {
                        text += &format!("    {label} (no answer)\n");
                    }
                }
            }
        }
        found.push(text);
    }
    found
}
