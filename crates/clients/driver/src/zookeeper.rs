//! A blocking client for Rust programs.

use crate::handle::{lock, to_log_crate};
use crate::{Batch, Delivery, Handle, Sink};
use oxkeeper_base::unpoisoned;
use oxkeeper_client::reply::{self, MultiResult};
use oxkeeper_client::{
    AclRef, AddWatchMode, Completion, CreateMode, Level, LogEvent, Operation, PendingRequests,
    State, SubmitError, TableKind, WatcherId, WatchesToRemove, text_of_wire, wire_text,
};
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, JuteError, OpCode, SessionId};
use std::borrow::Cow;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server has refused the request, or the connection was lost; see [`ErrorCode`].
    #[error("{name} ({number})", name = .0.name().unwrap_or("error"), number = (.0).0)]
    Code(ErrorCode),
    /// The reply cannot be decoded.
    #[error("cannot decode the reply: {0}")]
    BadReply(JuteError),
    /// The connect string is invalid.
    #[error("{0}")]
    Hosts(oxkeeper_client::HostError),
    /// The system could not create a thread or a poll.
    #[error("{0}")]
    Io(std::io::Error),
}

impl Error {
    /// Returns the code of the server, or the one that the C client has for this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Code(code) => *code,
            Self::BadReply(_) => ErrorCode::MARSHALLING_ERROR,
            Self::Hosts(_) => ErrorCode::BAD_ARGUMENTS,
            Self::Io(_) => ErrorCode::SYSTEM_ERROR,
        }
    }
}

impl From<JuteError> for Error {
    fn from(error: JuteError) -> Self {
        Self::BadReply(error)
    }
}

/// A change of a watched znode, or of the session's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Number of an [`oxkeeper_proto::EventType`], or -1 for a change of the session's state.
    pub kind: i32,
    /// The session's new state, or for a watch event the state that the server has sent.
    pub state: State,
    /// Path of the znode without the chroot; empty for the session.
    pub path: String,
    /// zxid of the change; -1 if the server does not send it.
    pub zxid: i64,
}

/// An entry of an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    /// Bits of [`oxkeeper_proto::perms`].
    pub perms: i32,
    /// Authentication scheme, such as `world` or `digest`.
    pub scheme: String,
    /// Identity within the scheme.
    pub id: String,
}

impl Acl {
    /// Returns the ACL that allows everything to everybody.
    pub fn open() -> Vec<Self> {
        vec![Self {
            perms: oxkeeper_proto::perms::ALL,
            scheme: "world".to_string(),
            id: "anyone".to_string(),
        }]
    }
}

/// An identity of the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Authentication scheme, such as `ip`, `digest` or `sasl`.
    pub scheme: String,
    /// The identity within the scheme; for `digest` without the password hash.
    pub user: String,
}

/// The result of one operation in a multi or multiRead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MultiOutcome {
    /// Path of the new znode without the chroot, and its Stat if that was requested.
    Created(String, Option<Stat>),
    /// The znode was deleted.
    Deleted,
    /// New Stat of the znode.
    Set(Stat),
    /// The version matches.
    Checked,
    /// Result of a getData. Null data is `None`.
    Data(Option<Vec<u8>>, Stat),
    /// The names that a getChildren has found.
    Children(Vec<String>),
    /// This operation or another one has failed, see [`MultiResult::Error`].
    Error(ErrorCode),
}

/// A callback for log lines.
type OnLog = Box<dyn FnMut(Level, &LogEvent, &str) + Send>;

/// Configures and starts a [`ZooKeeper`].
pub struct Builder {
    options: crate::StartOptions,
    on_event: Box<dyn FnMut(Event) + Send>,
    on_log: Option<OnLog>,
}

impl Builder {
    /// Creates a builder. The connect string is that of Java's client: `host:port,host/chroot`.
    ///
    /// # Errors
    /// The connect string is invalid, or names no server.
    pub fn new(connect_string: &str, session_timeout_ms: i32) -> Result<Self, Error> {
        let parsed = oxkeeper_client::ConnectString::parse_like_java(connect_string)
            .map_err(Error::Hosts)?;
        if parsed.hosts.is_empty() {
            return Err(Error::Hosts(oxkeeper_client::HostError::NoHosts));
        }

        let seed = std::hash::BuildHasher::hash_one(
            &std::collections::hash_map::RandomState::new(),
            connect_string,
        );
        let client =
            oxkeeper_client::Options::new(parsed.hosts, parsed.chroot, session_timeout_ms, seed);
        let options = crate::StartOptions {
            security: crate::Security::of_process(),
            ..crate::StartOptions::new(client)
        };
        Ok(Self { options, on_event: Box::new(|_| {}), on_log: None })
    }

    /// Gives access to all options of the client.
    pub fn options(&mut self) -> &mut crate::StartOptions {
        &mut self.options
    }

    /// Sets the callback for events of watches and of the session. It runs on the client's thread,
    /// and must not call blocking methods of the same client. If it panics and unwinds, the client
    /// continues.
    #[must_use]
    pub fn on_event(mut self, mut on_event: impl FnMut(Event) + Send + 'static) -> Self {
        self.on_event = Box::new(move |event| run_callback(|| on_event(event)));
        self
    }

    /// Sets a callback for log lines. By default they go to the `log` crate.
    #[must_use]
    pub fn on_log(self, mut on_log: impl FnMut(Level, &str) + Send + 'static) -> Self {
        self.on_log_event(move |level, _, text| on_log(level, text))
    }

    /// Works like [`Self::on_log`], and also says what each line reports. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn on_log_event(
        mut self,
        mut on_log: impl FnMut(Level, &LogEvent, &str) + Send + 'static,
    ) -> Self {
        self.on_log =
            Some(Box::new(move |level, event, text| run_callback(|| on_log(level, event, text))));
        self
    }

    /// Sets TLS and SASL, in place of [`crate::Security::of_process`].
    #[must_use]
    pub fn security(mut self, security: crate::Security) -> Self {
        self.options.security = security;
        self
    }

    /// Sets whether the client may connect to a server that has no quorum and serves only reads.
    #[must_use]
    pub fn can_be_read_only(mut self, can_be_read_only: bool) -> Self {
        self.options.client.can_be_read_only = can_be_read_only;
        self
    }

    /// Resumes an existing session instead of creating one. [`Handle::session`] has both values.
    #[must_use]
    pub fn session(mut self, session: SessionId, password: [u8; 16]) -> Self {
        self.options.client.session = session;
        self.options.client.password = password;
        self
    }

    /// Starts the client without waiting for a connection.
    ///
    /// # Errors
    /// The system cannot create a poll or a thread.
    pub fn start(self) -> Result<ZooKeeper, Error> {
        let shared = Arc::new(Shared {
            slots: Mutex::default(),
            state: Mutex::new(State::NotConnected),
            changed: Condvar::new(),
        });
        let sink = WaitingCallers {
            shared: Arc::clone(&shared),
            on_event: self.on_event,
            on_log: self.on_log,
        };

        let mut options = self.options;
        options.client.default_watcher = SESSION_WATCHER;
        let handle = Handle::start(options, Box::new(sink)).map_err(Error::Io)?;
        Ok(ZooKeeper { handle, shared, next_tag: AtomicU64::new(1) })
    }
}

/// Keeps a panic from stopping the client's thread, for which callers would then wait forever. Java's
/// client does the same for an exception in a watcher. The panic hook has reported the panic.
fn run_callback(callback: impl FnOnce()) {
    drop(catch_unwind(AssertUnwindSafe(callback)));
}

/// The watcher id for session events. Both ids lead to the same `on_event` callback.
const SESSION_WATCHER: WatcherId = WatcherId(0);
/// The watcher id for all znode watches.
const NODE_WATCHER: WatcherId = WatcherId(1);

/// The body of a request's reply, or its error.
type Outcome = Result<Vec<u8>, ErrorCode>;

struct Shared {
    /// Requests without a reply, by their tags.
    slots: Mutex<HashMap<u64, Arc<Slot>>>,
    state: Mutex<State>,
    /// Notified when `state` changes.
    changed: Condvar,
}

/// The slot in which a caller waits for the result of its request.
#[derive(Default)]
struct Slot {
    outcome: Mutex<Option<Outcome>>,
    completed: Condvar,
}

impl Slot {
    fn complete(&self, outcome: Outcome) {
        *lock(&self.outcome) = Some(outcome);
        self.completed.notify_all();
    }
}

/// The sink that hands results to waiting callers.
struct WaitingCallers {
    shared: Arc<Shared>,
    on_event: Box<dyn FnMut(Event) + Send>,
    on_log: Option<OnLog>,
}

impl WaitingCallers {
    fn complete(&self, completion: Completion<'_>) {
        // The request may have been abandoned, or submitted directly through the handle.
        let Some(slot) = lock(&self.shared.slots).remove(&completion.tag) else { return };

        // The reply to a failed multi has a body, which shows the operation that failed.
        let has_multi_results = matches!(completion.op, OpCode::MULTI | OpCode::MULTI_READ)
            && !completion.body.is_empty();
        if completion.error == ErrorCode::OK || has_multi_results {
            slot.complete(Ok(completion.body.to_vec()));
        } else {
            slot.complete(Err(completion.error));
        }
    }

    fn set_state(&self, state: State) {
        *lock(&self.shared.state) = state;
        self.shared.changed.notify_all();
    }
}

impl Sink for WaitingCallers {
    fn deliver(&mut self, batch: &mut Batch) {
        for delivery in batch.iter() {
            match delivery {
                Delivery::Completed(completion) => self.complete(completion),
                Delivery::Watch(event) => {
                    let path = text_of_wire(event.path).into_owned();
                    (self.on_event)(Event {
                        kind: event.kind,
                        state: State::from_code(event.state),
                        path,
                        zxid: event.zxid,
                    });
                }
                Delivery::Session(event) => {
                    self.set_state(event.state);
                    (self.on_event)(Event {
                        kind: -1,
                        state: event.state,
                        path: String::new(),
                        zxid: -1,
                    });
                }
                Delivery::Closed => self.set_state(State::Closed),
            }
        }
    }

    fn log(&mut self, level: Level, text: &str) {
        self.log_event(level, &LogEvent::Other, text);
    }

    fn log_event(&mut self, level: Level, event: &LogEvent, text: &str) {
        match &mut self.on_log {
            Some(on_log) => on_log(level, event, text),
            None => to_log_crate(level, text),
        }
    }
}

/// A request in flight. Dropping it does not cancel the request.
pub struct Pending(Arc<Slot>);

impl Pending {
    /// Waits for the reply, and returns its body for [`oxkeeper_client::reply`].
    ///
    /// # Errors
    /// The server has refused the request, or the connection was lost.
    pub fn wait(self) -> Result<Vec<u8>, Error> {
        let mut outcome = lock(&self.0.outcome);
        loop {
            match outcome.take() {
                Some(outcome) => return outcome.map_err(Error::Code),
                None => outcome = unpoisoned(self.0.completed.wait(outcome)),
            }
        }
    }
}

/// A client with blocking calls. Paths have no chroot. A call returns with the reply, or when the
/// connection is lost; there is no other time limit.
pub struct ZooKeeper {
    handle: Handle,
    shared: Arc<Shared>,
    next_tag: AtomicU64,
}

type Answer<T> = Result<T, Error>;

#[allow(
    clippy::missing_errors_doc,
    reason = "every call fails with the server's error or the connection's"
)]
impl ZooKeeper {
    /// Connects with default options; see [`Builder`] for others.
    pub fn connect(connect_string: &str, session_timeout_ms: i32) -> Answer<Self> {
        Builder::new(connect_string, session_timeout_ms)?.start()
    }

    /// Returns the asynchronous interface of this client. Tags from 2^63 on are free for its users.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Waits until the client is connected, the session is over, or the time has passed. Returns
    /// the state.
    pub fn wait_connected(&self, timeout: Duration) -> State {
        let state = lock(&self.shared.state);
        let is_waiting = |state: &mut State| !state.is_connected() && !state.is_over();
        let waited = self.shared.changed.wait_timeout_while(state, timeout, is_waiting);
        *unpoisoned(waited).0
    }

    /// Returns the state of the session.
    pub fn state(&self) -> State {
        self.handle.state()
    }

    /// Submits a request without waiting for the reply. Requests complete in order.
    pub fn send(&self, operation: &Operation<'_>) -> Answer<Pending> {
        self.start_request(|tag| self.handle.submit(tag, operation))
    }

    /// Submits a request and waits for the reply. Returns its body for [`oxkeeper_client::reply`].
    pub fn call(&self, operation: &Operation<'_>) -> Answer<Vec<u8>> {
        self.submit_and_wait(|tag| self.handle.submit_now(tag, operation))
    }

    fn start_request(
        &self,
        submit: impl FnOnce(u64) -> Result<(), SubmitError>,
    ) -> Answer<Pending> {
        let tag = self.next_tag.fetch_add(1, Ordering::Relaxed);
        let slot = Arc::new(Slot::default());
        lock(&self.shared.slots).insert(tag, Arc::clone(&slot));

        match submit(tag) {
            Ok(()) => Ok(Pending(slot)),
            Err(error) => {
                lock(&self.shared.slots).remove(&tag);
                Err(Error::Code(error.code()))
            }
        }
    }

    fn submit_and_wait(
        &self,
        submit: impl FnOnce(u64) -> Result<(), SubmitError>,
    ) -> Answer<Vec<u8>> {
        if self.handle.is_own_thread() {
            // The call comes from a callback on the client's thread. Waiting would deadlock,
            // because that thread has to receive the reply.
            return Err(Error::Code(ErrorCode::INVALID_CALLBACK));
        }
        self.start_request(submit)?.wait()
    }

    fn client_path(&self, server_path: &[u8]) -> String {
        text_of_wire(self.handle.chroot().cut_or_keep(server_path)).into_owned()
    }

    fn create_with(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
        with_stat: bool,
    ) -> Answer<(String, Option<Stat>)> {
        let body =
            with_create(path, data, acl, mode, ttl_ms, with_stat, |create| self.call(create))?;
        let (path, stat) = reply::created(&body)?;
        Ok((self.client_path(path), stat))
    }

    /// Creates a znode and returns its path. `ttl_ms` is -1 for modes without a time to live.
    pub fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Answer<String> {
        Ok(self.create_with(path, data, acl, mode, ttl_ms, false)?.0)
    }

    /// Submits the request of [`Self::create`] without waiting for the reply.
    pub fn send_create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Answer<Pending> {
        with_create(path, data, acl, mode, ttl_ms, false, |create| self.send(create))
    }

    /// Creates a znode and returns its path and Stat (create2).
    pub fn create2(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Answer<(String, Stat)> {
        let (path, stat) = self.create_with(path, data, acl, mode, ttl_ms, true)?;
        Ok((path, stat.ok_or(Error::BadReply(JuteError::EndOfInput))?))
    }

    /// Deletes a znode. Version -1 matches any.
    pub fn delete(&self, path: &str, version: i32) -> Answer<()> {
        self.call(&Operation::Delete { path: &wire_text(path), version }).map(drop)
    }

    /// Returns the Stat of a znode, or `None` if it does not exist.
    pub fn exists(&self, path: &str, watch: bool) -> Answer<Option<Stat>> {
        match self.call(&Operation::Exists { path: &wire_text(path), watch: watcher(watch) }) {
            Ok(body) => Ok(Some(reply::stat(&body)?)),
            Err(Error::Code(ErrorCode::NO_NODE)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns data and Stat of a znode (getData).
    pub fn get(&self, path: &str, watch: bool) -> Answer<(Option<Vec<u8>>, Stat)> {
        data_of(&self.call(&Operation::GetData { path: &wire_text(path), watch: watcher(watch) })?)
    }

    /// Returns the configuration of the ensemble, the data of `/zookeeper/config`.
    pub fn get_config(&self, watch: bool) -> Answer<(Option<Vec<u8>>, Stat)> {
        data_of(&self.call(&Operation::GetConfig { watch: watcher(watch) })?)
    }

    /// Changes the data of a znode (setData). Version -1 matches any.
    pub fn set(&self, path: &str, data: Option<&[u8]>, version: i32) -> Answer<Stat> {
        let body = self.call(&Operation::SetData { path: &wire_text(path), data, version })?;
        Ok(reply::stat(&body)?)
    }

    /// Returns ACL and Stat of a znode (getACL).
    pub fn get_acl(&self, path: &str) -> Answer<(Vec<Acl>, Stat)> {
        let body = self.call(&Operation::GetAcl { path: &wire_text(path) })?;
        let (entries, stat) = reply::acl(&body)?;

        let acl = entries.iter().map(|entry| Acl {
            perms: entry.perms,
            scheme: text_of_wire(entry.scheme).into_owned(),
            id: text_of_wire(entry.id).into_owned(),
        });
        Ok((acl.collect(), stat))
    }

    /// Changes the ACL of a znode (setACL). Version -1 matches any.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Answer<Stat> {
        let acl = wire_acl(acl);
        let acl = acl_refs(&acl);
        let body =
            self.call(&Operation::SetAcl { path: &wire_text(path), acl: Some(&acl), version })?;
        Ok(reply::stat(&body)?)
    }

    /// Returns the names of the children, in the server's order, and the Stat of a znode
    /// (getChildren2).
    pub fn children(&self, path: &str, watch: bool) -> Answer<(Vec<String>, Stat)> {
        let body = self.call(&Operation::GetChildren {
            path: &wire_text(path),
            watch: watcher(watch),
            with_stat: true,
        })?;

        let (names, stat) = reply::strings(&body)?;
        let names = names.map(|name| text_of_wire(name).into_owned()).collect();
        Ok((names, stat.ok_or(Error::BadReply(JuteError::EndOfInput))?))
    }

    /// Waits until the server has applied all earlier writes of the ensemble (sync).
    pub fn sync(&self, path: &str) -> Answer<String> {
        let body = self.call(&Operation::Sync { path: &wire_text(path) })?;
        Ok(self.client_path(reply::path(&body)?))
    }

    /// Runs a multi or multiRead. A failed multi is `Ok`, too: its results show which operation has
    /// failed.
    pub fn multi(&self, operation: &Operation<'_>) -> Answer<Vec<MultiOutcome>> {
        let body = self.call(operation)?;
        let outcomes = reply::multi(&body)?.into_iter().map(|result| match result {
            MultiResult::Created { path, stat } => {
                MultiOutcome::Created(self.client_path(path), stat)
            }
            MultiResult::Deleted => MultiOutcome::Deleted,
            MultiResult::Set(stat) => MultiOutcome::Set(stat),
            MultiResult::Checked => MultiOutcome::Checked,
            MultiResult::Data(data, stat) => MultiOutcome::Data(data.map(<[u8]>::to_vec), stat),
            MultiResult::Children(names) => {
                MultiOutcome::Children(names.map(|name| text_of_wire(name).into_owned()).collect())
            }
            MultiResult::Error(code) => MultiOutcome::Error(code),
        });
        Ok(outcomes.collect())
    }

    /// Changes the members of the ensemble and returns the new configuration (reconfig).
    pub fn reconfig(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        from_config: i64,
    ) -> Answer<(Option<Vec<u8>>, Stat)> {
        let joining = joining.map(wire_text);
        let leaving = leaving.map(wire_text);
        let members = members.map(wire_text);

        let operation = Operation::Reconfig {
            joining: joining.as_deref(),
            leaving: leaving.as_deref(),
            members: members.as_deref(),
            from_config,
        };
        data_of(&self.call(&operation)?)
    }

    /// Returns the identities of the connection (whoAmI).
    pub fn who_am_i(&self) -> Answer<Vec<Identity>> {
        let body = self.call(&Operation::WhoAmI)?;
        let text = |bytes| text_of_wire(bytes).into_owned();
        Ok(reply::identities(&body)?
            .into_iter()
            .map(|(scheme, user)| Identity { scheme: text(scheme), user: text(user) })
            .collect())
    }

    /// Returns the session's ephemeral znodes whose path begins with `prefix` (getEphemerals).
    pub fn ephemerals(&self, prefix: &str) -> Answer<Vec<String>> {
        let body = self.call(&Operation::GetEphemerals { prefix: &wire_text(prefix) })?;
        Ok(reply::strings(&body)?.0.map(|path| self.client_path(path)).collect())
    }

    /// Returns the number of all descendants of a znode (getAllChildrenNumber).
    pub fn all_children_number(&self, path: &str) -> Answer<i32> {
        let body = self.call(&Operation::GetAllChildrenNumber { path: &wire_text(path) })?;
        Ok(reply::number(&body)?)
    }

    /// Adds a persistent watch (addWatch).
    pub fn add_watch(&self, path: &str, mode: AddWatchMode) -> Answer<()> {
        self.call(&Operation::AddWatch { path: &wire_text(path), mode, watcher: NODE_WATCHER })
            .map(drop)
    }

    /// Removes all watchers of a path and returns the kinds of the removed watches. With
    /// `is_local`, the client forgets its watches even if the request fails.
    pub fn remove_watches(
        &self,
        path: &str,
        which: WatchesToRemove,
        is_local: bool,
    ) -> Answer<Vec<TableKind>> {
        let path = wire_text(path);
        let mut tables = self.handle.watched(&path);
        tables.retain(|table| {
            matches!(
                (which, table),
                (WatchesToRemove::Any, _)
                    | (WatchesToRemove::Children, TableKind::Child)
                    | (WatchesToRemove::Data, TableKind::Data | TableKind::Exist)
                    | (WatchesToRemove::Persistent, TableKind::Persistent)
                    | (WatchesToRemove::PersistentRecursive, TableKind::PersistentRecursive)
            )
        });

        let removed =
            self.submit_and_wait(|tag| self.handle.remove_watches(tag, &path, which, None, false));
        match removed {
            Ok(_) => {}
            Err(_) if is_local && !tables.is_empty() => {
                // This has no completion, so the tag does not matter.
                self.handle
                    .remove_watches(0, &path, which, None, true)
                    .map_err(|error| Error::Code(error.code()))?;
            }
            Err(error) => return Err(error),
        }
        Ok(tables)
    }

    /// Adds credentials without waiting for the answer. They are sent before all later requests.
    pub fn send_auth(&self, scheme: &str, credentials: &[u8]) -> Answer<Pending> {
        self.start_request(|tag| self.handle.add_auth(tag, &wire_text(scheme), credentials))
    }

    /// Adds credentials and waits for the answer.
    pub fn add_auth(&self, scheme: &str, credentials: &[u8]) -> Answer<()> {
        self.submit_and_wait(|tag| self.handle.add_auth(tag, &wire_text(scheme), credentials))
            .map(drop)
    }

    /// Makes all outstanding calls and [`Pending`] requests return this error. The session stays
    /// open, and the server may still execute them; their replies are discarded.
    pub fn abandon_requests(&self, error: ErrorCode) {
        for (_, slot) in lock(&self.shared.slots).drain() {
            slot.complete(Err(error));
        }
    }

    /// Closes the session after all requests in flight, and waits up to 5 s for that.
    pub fn close(&self) {
        self.handle.close(PendingRequests::Await);
        self.handle.join(CLOSE_TIMEOUT);
    }
}

/// How long [`ZooKeeper::close`] waits for the client's thread to exit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

fn watcher(is_wanted: bool) -> Option<WatcherId> {
    is_wanted.then_some(NODE_WATCHER)
}

fn data_of(body: &[u8]) -> Answer<(Option<Vec<u8>>, Stat)> {
    let (data, stat) = reply::data(body)?;
    Ok((data.map(<[u8]>::to_vec), stat))
}

/// Passes the operation that creates a znode to `submit`.
fn with_create<T>(
    path: &str,
    data: Option<&[u8]>,
    acl: &[Acl],
    mode: CreateMode,
    ttl_ms: i64,
    with_stat: bool,
    submit: impl FnOnce(&Operation<'_>) -> T,
) -> T {
    let path = wire_text(path);
    let acl = wire_acl(acl);
    submit(&Operation::Create {
        path: &path,
        data,
        acl: Some(&acl_refs(&acl)),
        mode,
        ttl_ms,
        with_stat,
    })
}

/// The permissions, the encoded scheme and the encoded id of each ACL entry.
type WireAcl<'a> = Vec<(i32, Cow<'a, [u8]>, Cow<'a, [u8]>)>;

fn wire_acl(acl: &[Acl]) -> WireAcl<'_> {
    acl.iter().map(|entry| (entry.perms, wire_text(&entry.scheme), wire_text(&entry.id))).collect()
}

fn acl_refs<'a>(acl: &'a WireAcl<'_>) -> Vec<AclRef<'a>> {
    acl.iter().map(|(perms, scheme, id)| AclRef { perms: *perms, scheme, id }).collect()
}
