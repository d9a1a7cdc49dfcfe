//! A session whose calls fail as those of Java's class `ZooKeeper` do: it validates paths, and its
//! errors contain the path that Java's exceptions name.
//!
//! Commands make the driver's calls through [`Session::call`] and [`Session::write`]. Only a call
//! in which Java's client differs from the driver has a method here.

pub(crate) mod changes;
pub(crate) mod initial_connect;

use crate::formats::credentials::Credentials;
use crate::formats::failure::{ABANDONED, CANCELLED, CallError, Failure};
use crate::formats::path;
use crate::formats::text;
use crate::session::changes::Changes;
use crate::session::initial_connect::InitialConnect;
use crate::terminal::console::Console;
use crate::terminal::interrupt;
use oxkeeper_base::unpoisoned;
use oxkeeper_driver::client::{
    AclRef, AddWatchMode, ConnectString, CreateMode, Operation, State, SubmitError, TableKind,
    WatchesToRemove, reply, wire_text,
};
use oxkeeper_driver::{Acl, Builder, Error, Event, Pending, Properties, Security, ZooKeeper};
use oxkeeper_proto::records::{DeleteRequest, GetEphemeralsRequest, Stat};
use oxkeeper_proto::{ErrorCode, OpCode, Record};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The version with which a write succeeds whatever version the znode has.
pub(crate) const ANY_VERSION: i32 = -1;
/// The TTL of a znode that does not expire.
pub(crate) const NO_TTL: i64 = -1;

/// The result of a call.
pub(crate) type CallResult<T> = Result<T, CallError>;

/// How to connect.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// Connect string: `host:port,host:port/chroot`
    pub servers: String,
    /// Session timeout to ask for.
    pub timeout_ms: i32,
    /// Whether to accept a read-only server.
    pub can_be_read_only: bool,
    /// Whether to wait for the connection, and fail if there is none within the session timeout.
    pub waits_for_connection: bool,
    /// TLS and SASL.
    pub security: Security,
    /// The client properties from which `security` was made.
    pub properties: Properties,
    /// Digest credentials for every session.
    pub credentials: Option<Credentials>,
}

impl Target {
    /// Returns the prefix that the driver adds to each path.
    pub(crate) fn chroot(&self) -> &str {
        self.servers.find('/').map_or("", |at| &self.servers[at..])
    }

    /// Returns a path as the server sees it, with the chroot.
    pub(crate) fn server_path(&self, path: &str) -> String {
        match (self.chroot().trim_end_matches('/'), path) {
            (chroot, "/") if !chroot.is_empty() => chroot.to_owned(),
            (chroot, path) => format!("{chroot}{path}"),
        }
    }

    /// Returns the length of a request that the server is expected to accept. A client's
    /// `jute.maxbuffer` is often raised only for long responses, so it can only lower the default.
    pub(crate) fn max_request_bytes(&self) -> usize {
        let property = self.properties.get("jute.maxbuffer");
        let own = property.and_then(|text| oxkeeper_java_text::number::decode(text).ok());
        own.unwrap_or(usize::MAX).min(oxkeeper_proto::jute::DEFAULT_MAX_BUFFER as usize)
    }
}

pub(crate) struct Session {
    zk: Arc<ZooKeeper>,
    changes: Mutex<Changes>,
    last_login: Mutex<Option<Credentials>>,
    console: Arc<Console>,
    is_closed: AtomicBool,
    initial_connect: Arc<InitialConnect>,
}

impl Session {
    /// Starts a session, and waits for the connection if the target asks for it.
    ///
    /// # Errors
    /// The connect string is invalid, or there is no connection in time.
    pub(crate) fn open(target: &Target, console: &Arc<Console>) -> Result<Self, Failure> {
        reject_dns_srv(&target.servers)?;
        check_servers(&target.servers)?;

        // Hadoop distributions give every user a JAAS file that uses the ticket cache, even a user
        // without a ticket. Java's client then continues without SASL, and so does this one. Each
        // `connect` checks again, because the user may have run `kinit` since.
        let mut security = target.security.clone();
        if let Some(reason) = security.disable_sasl_without_ticket() {
            console.error(&format!(
                "oxkeeper cli: no valid Kerberos ticket, continuing without SASL; run kinit to \
                 authenticate ({reason})"
            ));
        }

        let initial_connect = Arc::new(InitialConnect::new(console.clone()));
        let zk = start_client(target, security, console, &initial_connect)?;
        let zk = Arc::new(zk);
        interrupt::set_client(&zk);

        let session = Self {
            zk,
            changes: Mutex::default(),
            last_login: Mutex::default(),
            console: console.clone(),
            is_closed: AtomicBool::new(false),
            initial_connect,
        };
        if let Some(Credentials(credentials)) = &target.credentials {
            // If the server refuses the credentials, an event follows and all commands fail.
            let _ = session.zk.send_auth("digest", credentials.as_bytes());
        }

        let wait = Duration::from_millis(u64::try_from(target.timeout_ms).unwrap_or(0));
        // The event callback prints the connection event before it ends this wait, so the event
        // precedes the command's output.
        if target.waits_for_connection
            && !session.initial_connect.wait_for_connection(wait)
            && !interrupt::is_pending()
        {
            if session.state() == State::AuthFailed {
                return Err(CallError::Keeper(ErrorCode::AUTH_FAILED, None).into());
            }
            session.close();
            let loss = CallError::Keeper(ErrorCode::CONNECTION_LOSS, None).text();
            let exception = "org.apache.zookeeper.KeeperException$ConnectionLossException";
            return Err(Failure::Uncaught(format!("java.io.IOException: {exception}: {loss}")));
        }
        Ok(session)
    }

    /// Returns the state of the session.
    pub(crate) fn state(&self) -> State {
        if self.is_closed.load(Ordering::Relaxed) { State::Closed } else { self.zk.state() }
    }

    /// Returns the state for the prompt. A new session gets a moment to connect.
    pub(crate) fn state_for_prompt(&self) -> State {
        self.initial_connect.wait_for_prompt();
        self.state()
    }

    /// Returns whether the session is open or may still open.
    pub(crate) fn is_alive(&self) -> bool {
        !self.state().is_over()
    }

    /// Closes the session, and waits for the server's answer.
    pub(crate) fn close(&self) {
        if self.is_alive() && !self.is_closed.swap(true, Ordering::Relaxed) {
            let zk = self.zk.clone();
            let is_abandoned = interrupt::run(move || zk.close()).is_none();
            let error = is_abandoned.then_some(CallError::Keeper(ABANDONED, None));
            self.note_change("close", "", error.as_ref());

            self.console.event(Event {
                kind: text::SESSION_EVENT,
                state: State::Closed,
                path: String::new(),
                zxid: -1,
            });
        }
    }

    /// Validates a path, and reads it with a call of the driver.
    ///
    /// # Errors
    /// All calls fail with a [`CallError`].
    pub(crate) fn call<T>(
        &self,
        path: &str,
        call: impl FnOnce(&ZooKeeper) -> Result<T, Error>,
    ) -> CallResult<T> {
        check_path(path)?;
        let result = self.call_unchecked(path, call);
        interrupt::check()?;
        result
    }

    /// Like [`Self::call`], for a write. The result is recorded for the report of an interrupted
    /// command, and is returned even if a signal has arrived meanwhile.
    pub(crate) fn write<T>(
        &self,
        operation: &str,
        path: &str,
        call: impl FnOnce(&ZooKeeper) -> Result<T, Error>,
    ) -> CallResult<T> {
        check_path(path)?;
        let result = self.call_unchecked(path, call);
        self.note_change(operation, path, result.as_ref().err());
        result
    }

    /// Records the result of a write that does not use [`Self::write`].
    pub(crate) fn note_change(&self, operation: &str, target: &str, error: Option<&CallError>) {
        unpoisoned(self.changes.lock()).note(operation, target, error);
    }

    /// Sets what the command reports if it is interrupted, in place of the recorded writes.
    pub(crate) fn summarize_changes(&self, summary: String) {
        unpoisoned(self.changes.lock()).own_summary = Some(summary);
    }

    /// Returns the writes since the previous call.
    pub(crate) fn take_changes(&self) -> Changes {
        std::mem::take(&mut unpoisoned(self.changes.lock()))
    }

    /// Calls the driver without validating `path`. Errors contain `path`, unless it is empty.
    pub(crate) fn call_unchecked<T>(
        &self,
        path: &str,
        call: impl FnOnce(&ZooKeeper) -> Result<T, Error>,
    ) -> CallResult<T> {
        let may_send = self.initial_connect.wait();
        interrupt::check()?;
        let result =
            if may_send { call(&self.zk) } else { Err(Error::Code(ErrorCode::CONNECTION_LOSS)) };
        result.map_err(self.error_at(path))
    }

    /// Creates a znode, and returns its path. For a sequential znode, `path` may end with a slash.
    pub(crate) fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> CallResult<String> {
        path::validate(path, mode.is_sequential())?;
        check_acl(acl)?;
        let created = self.call_unchecked(path, |zk| zk.create(path, data, acl, mode, ttl_ms));
        self.note_change("create", created.as_deref().unwrap_or(path), created.as_ref().err());
        created
    }

    /// Sets the data of a znode.
    pub(crate) fn set(&self, path: &str, data: &[u8], version: i32) -> CallResult<Stat> {
        self.write("set", path, |zk| zk.set(path, Some(data), version))
    }

    /// Deletes a znode.
    pub(crate) fn delete(&self, path: &str, version: i32) -> CallResult<()> {
        if path != "/" {
            return self.write("delete", path, |zk| zk.delete(path, version));
        }

        // As in Java's client, `/` here means the server's root, even with a chroot. A raw request
        // keeps the driver from adding the chroot. The server refuses to delete its root.
        let mut body = Vec::new();
        DeleteRequest { path: Some(path.into()), version }.write(&mut body);
        let operation = Operation::Raw { op: OpCode::DELETE, body: &body, watch: None };
        self.call(path, |zk| zk.call(&operation)).map(drop)
    }

    /// Sets the ACL of a znode.
    pub(crate) fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> CallResult<Stat> {
        check_path(path)?;
        check_acl(acl)?;
        self.write("setAcl", path, |zk| zk.set_acl(path, acl, version))
    }

    /// Sends a setACL without waiting.
    pub(crate) fn request_set_acl(
        &self,
        path: &str,
        acl: &[Acl],
        version: i32,
    ) -> CallResult<Pending> {
        let encoded: Vec<_> = acl
            .iter()
            .map(|entry| (entry.perms, wire_text(&entry.scheme), wire_text(&entry.id)))
            .collect();
        let entries: Vec<_> = encoded
            .iter()
            .map(|(perms, scheme, id)| AclRef { perms: *perms, scheme, id })
            .collect();
        self.send(&Operation::SetAcl { path: &wire_text(path), acl: Some(&entries), version }, path)
    }

    /// Requests the names of children without waiting.
    pub(crate) fn request_children(&self, path: &str, watch: bool) -> CallResult<Pending> {
        let watch = watch.then_some(Default::default());
        self.send(&Operation::GetChildren { path: &wire_text(path), watch, with_stat: false }, path)
    }

    /// Submits a request without waiting. Errors contain `path`.
    pub(crate) fn send(&self, operation: &Operation<'_>, path: &str) -> CallResult<Pending> {
        self.call_unchecked(path, |zk| zk.send(operation))
    }

    /// Waits until the server has everything that was committed before. Returns the result code.
    pub(crate) fn sync(&self, path: &str) -> CallResult<ErrorCode> {
        match self.call(path, |zk| zk.sync(path)) {
            Ok(_) => Ok(ErrorCode::OK),
            Err(CallError::Keeper(code, _)) if code != CANCELLED => Ok(code),
            Err(error) => Err(error),
        }
    }

    /// Changes the configuration of the ensemble, and returns the new one.
    pub(crate) fn reconfig(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        from_config: i64,
    ) -> CallResult<(Option<Vec<u8>>, Stat)> {
        // Java's exception has an empty path here, not a null one.
        let done =
            self.call_unchecked("", |zk| zk.reconfig(joining, leaving, members, from_config));
        self.note_change("reconfig", "", done.as_ref().err());
        done.map_err(|error| match error {
            CallError::Keeper(code, None) => CallError::Keeper(code, Some(String::new())),
            other => other,
        })
    }

    /// Returns the session's ephemeral znodes whose path begins with `prefix`. As in Java's client,
    /// prefix and paths include the chroot.
    pub(crate) fn ephemerals(&self, prefix: &str) -> CallResult<Vec<String>> {
        check_path(prefix)?;
        let mut body = Vec::new();
        GetEphemeralsRequest { prefix_path: Some(prefix.into()) }.write(&mut body);
        let pending = self
            .send(&Operation::Raw { op: OpCode::GET_EPHEMERALS, body: &body, watch: None }, "")?;
        self.await_names(pending, "")
    }

    /// Removes watches, and reports the events that Java's client creates for them. With `is_local`
    /// the client removes them even if the server does not answer.
    pub(crate) fn remove_watches(
        &self,
        path: &str,
        which: WatchesToRemove,
        is_local: bool,
    ) -> CallResult<()> {
        let tables =
            self.write("removewatches", path, |zk| zk.remove_watches(path, which, is_local))?;
        if tables.is_empty() {
            return Err(CallError::Keeper(ErrorCode::NO_WATCHER, Some(path.to_owned())));
        }

        let mut kinds: Vec<i32> = tables
            .iter()
            .map(|table| match table {
                TableKind::Child => text::CHILD_WATCH_REMOVED,
                TableKind::Data | TableKind::Exist => text::DATA_WATCH_REMOVED,
                TableKind::Persistent | TableKind::PersistentRecursive => {
                    text::PERSISTENT_WATCH_REMOVED
                }
            })
            .collect();
        kinds.dedup();

        let state = self.state();
        for kind in kinds {
            self.console.event(Event { kind, state, path: path.to_owned(), zxid: -1 });
        }
        Ok(())
    }

    /// Returns whether the session has a persistent watch of this mode on the path.
    pub(crate) fn has_watch(&self, path: &str, mode: AddWatchMode) -> bool {
        let table = match mode {
            AddWatchMode::Persistent => TableKind::Persistent,
            AddWatchMode::PersistentRecursive => TableKind::PersistentRecursive,
        };
        self.zk.handle().watched(&wire_text(path)).contains(&table)
    }

    /// Removes a watch without waiting and without events, also after a signal.
    pub(crate) fn discard_watch(&self, path: &str, which: WatchesToRemove) {
        // Ask the server first, then remove the watch locally in any case. If the request fails,
        // the server drops its watch when the connection closes.
        for is_local in [false, true] {
            let _ =
                self.zk.handle().remove_watches(u64::MAX, &wire_text(path), which, None, is_local);
        }
    }

    /// Returns the credentials of the last `addauth digest`.
    pub(crate) fn last_login(&self) -> Option<Credentials> {
        unpoisoned(self.last_login.lock()).clone()
    }

    /// Sends credentials, and waits for the answer. Without a connection this fails, but the next
    /// connection still sends them, so that a script's later commands are authenticated.
    pub(crate) fn add_auth(&self, scheme: &str, credentials: &[u8]) -> CallResult<()> {
        if scheme == "digest" {
            let login = String::from_utf8_lossy(credentials).into_owned();
            *unpoisoned(self.last_login.lock()) = Some(Credentials(login));
        }

        let pending = self.zk.send_auth(scheme, credentials);
        let result = self.call_unchecked("", |_| pending?.wait().map(drop));
        if result.as_ref().is_err_and(|error| error.is(ErrorCode::AUTH_FAILED)) {
            self.initial_connect.wait_for_last_event();
        }
        result
    }

    /// Waits for a reply that is a list of names. Errors contain `path`.
    ///
    /// # Errors
    /// The request has failed.
    fn await_names(&self, pending: Pending, path: &str) -> CallResult<Vec<String>> {
        interrupt::check()?;
        let body = pending.wait().map_err(self.error_at(path))?;
        let (strings, _) = reply::strings(&body)
            .map_err(|_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.to_owned())))?;
        Ok(strings.map(|name| text::data(name).into_owned()).collect())
    }

    /// Returns a function that converts the driver's errors for a call with this path.
    pub(crate) fn error_at<'a>(&'a self, path: &'a str) -> impl Fn(Error) -> CallError + 'a {
        move |error| {
            CallError::Keeper(
                self.java_code(error.code()),
                (!path.is_empty()).then(|| path.to_owned()),
            )
        }
    }

    /// Returns what Java's client reports where the driver has a code of the C client.
    fn java_code(&self, code: ErrorCode) -> ErrorCode {
        java_code(code, self.initial_connect.has_connected(), self.state())
    }
}

fn start_client(
    target: &Target,
    security: Security,
    console: &Arc<Console>,
    initial_connect: &Arc<InitialConnect>,
) -> Result<ZooKeeper, Failure> {
    let console = console.clone();
    let for_events = initial_connect.clone();
    let for_log = initial_connect.clone();

    Builder::new(&target.servers, target.timeout_ms)
        .map_err(|error| Failure::uncaught("IllegalArgumentException", &error.to_string()))?
        .can_be_read_only(target.can_be_read_only)
        .security(security)
        .on_event(move |event| {
            let state = event.state;
            console.event(event);
            for_events.note_state(state);
        })
        .on_log_event(move |level, event, line| for_log.note_log(level, event, line))
        .start()
        .map_err(|error| Failure::refused(format!("cannot connect: {error}")))
}

fn java_code(code: ErrorCode, has_connected: bool, state: State) -> ErrorCode {
    match code {
        SubmitError::TLS | ErrorCode::OPERATION_TIMEOUT => ErrorCode::CONNECTION_LOSS,
        // No server's name can be resolved.
        ErrorCode::SYSTEM_ERROR if !has_connected => ErrorCode::CONNECTION_LOSS,
        SubmitError::INVALID_STATE | SubmitError::CLOSING if state == State::AuthFailed => {
            ErrorCode::AUTH_FAILED
        }
        SubmitError::INVALID_STATE | SubmitError::CLOSING => ErrorCode::SESSION_EXPIRED,
        code => code,
    }
}

/// Sorts strings as Java does, by UTF-16 units.
pub(crate) fn sort(names: &mut [String]) {
    if names.iter().all(|name| name.bytes().all(|byte| byte < 0xee)) {
        // UTF-8 and UTF-16 sort alike below U+E000, and only characters from U+E000 on have a UTF-8
        // byte of 0xee or more.
        names.sort_unstable();
    } else {
        names.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
    }
}

fn check_path(path: &str) -> CallResult<()> {
    Ok(path::validate(path, false)?)
}

/// Refuses an empty ACL. Java's client does not send it either, and its exception has no path.
pub(crate) fn check_acl(acl: &[Acl]) -> CallResult<()> {
    if acl.is_empty() { Err(CallError::Keeper(ErrorCode::INVALID_ACL, None)) } else { Ok(()) }
}

/// Rejects a `dns-srv://` connect string.
///
/// # Errors
/// The connect string has that scheme.
pub(crate) fn reject_dns_srv(servers: &str) -> Result<(), Failure> {
    ConnectString::reject_dns_srv(servers.as_bytes())
        .map_err(|error| Failure::refused(error.to_string()))
}

/// Refuses the connect strings that Java's constructor refuses, with its messages.
fn check_servers(servers: &str) -> Result<(), Failure> {
    let (hosts, chroot) = servers.split_at(servers.find('/').unwrap_or(servers.len()));
    let refuse = |message: &str| Err(Failure::uncaught("IllegalArgumentException", message));
    if chroot.len() > 1
        && let Err(error) = path::validate(chroot, false)
    {
        return refuse(&error.to_string());
    }

    let mut is_empty = true;
    for entry in hosts.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        is_empty = false;
        let port = match entry.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((_, rest)) => rest.strip_prefix(':').unwrap_or(""),
            None => entry.rsplit_once(':').map_or("", |(_, port)| port),
        };
        if port.is_empty() {
            continue;
        }
        match text::java_number::<i32>(port, 10) {
            Ok(number) if u16::try_from(number).is_ok() => {}
            Ok(number) => return refuse(&format!("port out of range:{number}")),
            Err(error) => return Err(text::uncaught(error)),
        }
    }
    if is_empty { refuse("A HostProvider may not be empty!") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_connect_strings_are_rejected_as_in_java() {
        for good in ["h", "h:1", "h:,g:2", "[::1]:5/a/b", "h:1/", " h:1 , g"] {
            assert_eq!(check_servers(good), Ok(()), "{good}");
        }
        for (bad, exception) in [
            ("", "IllegalArgumentException: A HostProvider may not be empty!"),
            (",/a", "IllegalArgumentException: A HostProvider may not be empty!"),
            ("h:1/a/", "IllegalArgumentException: Path must not end with / character"),
            ("h:x", "NumberFormatException: For input string: \"x\""),
            ("h:70000", "IllegalArgumentException: port out of range:70000"),
        ] {
            assert_eq!(
                check_servers(bad),
                Err(Failure::Uncaught(format!("java.lang.{exception}"))),
                "{bad}"
            );
        }
    }

    #[test]
    fn c_client_error_codes_map_to_java_codes() {
        for (code, has_connected, state, expected) in [
            (SubmitError::TLS, false, State::Lost, ErrorCode::CONNECTION_LOSS),
            (ErrorCode::OPERATION_TIMEOUT, true, State::Lost, ErrorCode::CONNECTION_LOSS),
            (ErrorCode::SYSTEM_ERROR, false, State::Lost, ErrorCode::CONNECTION_LOSS),
            (ErrorCode::SYSTEM_ERROR, true, State::Connected, ErrorCode::SYSTEM_ERROR),
            (SubmitError::INVALID_STATE, true, State::AuthFailed, ErrorCode::AUTH_FAILED),
            (SubmitError::CLOSING, true, State::Closed, ErrorCode::SESSION_EXPIRED),
            (ErrorCode::NO_NODE, true, State::Connected, ErrorCode::NO_NODE),
        ] {
            assert_eq!(java_code(code, has_connected, state), expected, "{code:?}");
        }
    }

    #[test]
    fn names_are_sorted_by_utf16_units() {
        let mut names = ["\u{ffee}", "\u{10000}", "b", "B", "a"].map(str::to_owned);
        sort(&mut names);
        assert_eq!(names, ["B", "a", "b", "\u{10000}", "\u{ffee}"]);
    }
}
