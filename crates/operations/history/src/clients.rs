//! Attributes history events to clients. Uses the recorded session metadata to find the address and
//! identities behind a change, and who closed a session.
//!
//! A *note* is an entry of a server's session log ([`SessionLogEntry`]).
//!
//! A server's *horizon* is the last zxid in its directory. Its notes say nothing about later
//! transactions, even if they show a connection as still open.
//!
//! Transactions are matched to connections by time, which has limits:
//!
//! - If a client authenticates up to 2 ms after a write, `history` and the console show that
//!   identity for the write.
//! - Clock skew between a server and the leader can hide the client of a write just after a connect
//!   or just before a disconnect.
//! - Until a server notices that its client has moved, writes through another server are attributed
//!   to the old connection. Pass `--clients-from` for all servers to avoid this.
//!
//! A session shows as *closed* if the cxid of its `closeSession` shows that a client requested it,
//! and otherwise as *expired*. A close by `endsession` is attributed to the operator only on the
//! server that received the command.

use crate::entry::TxnPosition;
use crate::error::Error;
use crate::files::{History, Source};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_store::session_log::{Client, SessionActivity, SessionLogEntry, SessionLogIndex};
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

/// The tolerance when the time of a note is compared with that of a transaction. Transactions get
/// their time from a clock that is read less often, so their time can lag. A connection whose note
/// is up to this much later than a transaction may therefore still have sent it.
pub(crate) const CLOCK_TOLERANCE_MS: i64 = 2;
/// The cache is emptied when it has this many sessions and connections.
const MAX_CACHED: usize = 20_000;
/// The horizon of the server whose logs are searched. Its notes apply to every transaction found.
const NO_HORIZON: Zxid = Zxid(i64::MAX);

/// The last connection of a session that had begun by the time of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedConnection {
    /// Milliseconds since 1970, by the clock of its server.
    pub begin_ms: i64,
    /// The connection's client, with the identities that it had at the time of the transaction.
    /// `None` if the connection was already closed at that time.
    pub client: Option<Arc<Client>>,
    /// The zxid in the last reply on the connection. `None` unless the server has recorded it
    /// together with the disconnect.
    pub last_zxid: Option<Zxid>,
}

/// The session logs of all servers in a search, decoded per session on demand.
pub(crate) struct Clients {
    index: SessionLogIndex,
    /// For each file of the index, the last zxid in the directory of its server.
    horizons: Vec<Zxid>,
    /// Directories whose notes cannot be read, with the reason.
    read_errors: Vec<String>,
    cache: RefCell<SessionCache>,
}

/// The sessions whose notes are decoded already.
#[derive(Default)]
struct SessionCache {
    sessions: BTreeMap<SessionId, Rc<SessionClients>>,
    /// The number of sessions and of their clients, which [`MAX_CACHED`] bounds.
    count: usize,
}

/// The notes of one session.
#[derive(Default)]
pub(crate) struct SessionClients {
    /// Its connections in the order in which they began.
    connections: Vec<Connection>,
    /// The name of the operator who has ended the session, if one has.
    pub ended_by: Option<String>,
}

struct Connection {
    /// The time of the connect, in milliseconds since 1970.
    begin_ms: i64,
    /// The time of the disconnect, in milliseconds since 1970; `None` if none was noted.
    end_ms: Option<i64>,
    /// See [`LoggedConnection::last_zxid`].
    last_zxid: Option<Zxid>,
    /// The last zxid of the connection's server. A killed server records no disconnect, so a
    /// connection without `end_ms` counts as open only up to this zxid.
    horizon: Zxid,
    /// The client's states, oldest first, each with the time in milliseconds from which it applies.
    /// Each authentication adds a state with more identities. Never empty.
    clients: Vec<(i64, Arc<Client>)>,
}

impl Connection {
    /// Returns the client as it was when it connected.
    fn first_client(&self) -> &Arc<Client> {
        let (_, client) = &self.clients[0];
        client
    }
}

impl History<'_> {
    /// Returns the session logs of all servers in the search. The first call reads the files.
    pub(crate) fn clients(&self) -> &Clients {
        self.clients.get_or_init(|| {
            let source = &self.source;
            // The session log is beside the transaction logs. Search the snapshot directory too, in
            // case the logs were moved to a separate dataLogDir later.
            let mut directories = vec![(&source.snapshots, NO_HORIZON), (&source.logs, NO_HORIZON)];

            let mut read_errors = Vec::new();
            for directory in &source.notes {
                let other = Source::new(directory.clone(), directory.clone());
                let last = History::open(&other, self.budget).and_then(|other| other.last_zxid());
                if let Err(error) = &last
                    && !matches!(error, Error::Empty(_))
                {
                    read_errors.push(format!("{}: {error}", directory.display()));
                }
                directories.push((directory, last.unwrap_or_default()));
            }

            // If several directories have the same note, the index attributes it to the first one.
            // That must be the directory with the highest horizon.
            directories.sort_by_key(|(_, horizon)| Reverse(*horizon));
            directories.dedup_by_key(|(directory, _)| *directory);

            let mut index = SessionLogIndex::default();
            let mut horizons = Vec::new();
            for (directory, horizon) in directories {
                if let Err(error) = index.add_directory(&self.files.disk, directory) {
                    read_errors.push(format!("{}: {error}", directory.display()));
                }
                horizons.resize(index.file_count(), horizon);
            }

            Clients { index, horizons, read_errors, cache: RefCell::default() }
        })
    }

    /// Looks up the connection that a session had at a transaction. Reads no transaction log.
    pub fn connection_at(&self, session: SessionId, at: TxnPosition) -> Option<LoggedConnection> {
        self.clients().for_session(session).connection_at(at)
    }

    /// Returns one message for each directory whose session log could not be read. Such a failure
    /// does not fail the search, whose events then only lack the clients from that directory.
    pub fn session_log_errors(&self) -> &[String] {
        self.clients.get().map_or(&[], |clients| &clients.read_errors)
    }
}

impl Clients {
    pub(crate) fn notes(&self, session: SessionId) -> Vec<SessionLogEntry> {
        self.index.notes(session)
    }

    /// Returns the decoded notes of a session, from the cache if possible.
    pub(crate) fn for_session(&self, session: SessionId) -> Rc<SessionClients> {
        let SessionCache { sessions, count } = &mut *self.cache.borrow_mut();
        if let Some(known) = sessions.get(&session) {
            return known.clone();
        }

        if *count > MAX_CACHED {
            sessions.clear();
            *count = 0;
        }

        let notes = self.index.entries_with_files(session).into_iter();
        let known =
            Rc::new(SessionClients::new(notes.map(|(note, file)| (note, self.horizons[file]))));
        *count += 1 + known.connections.iter().map(|it| it.clients.len()).sum::<usize>();
        sessions.insert(session, known.clone());
        known
    }
}

impl SessionClients {
    /// Reads notes, each with the horizon of its server.
    fn new(notes: impl IntoIterator<Item = (SessionLogEntry, Zxid)>) -> Self {
        let mut known = Self::default();
        for (SessionLogEntry { time_ms, activity, .. }, horizon) in notes {
            match activity {
                SessionActivity::Connected(client) => known.connect(time_ms, horizon, client),
                SessionActivity::Identified(client) => {
                    let address = client.address;
                    // The note of the connect is missing, so let the connection begin with this
                    // note.
                    if known.open_connection(address).is_none() {
                        known.connect(time_ms, horizon, Client { address, identities: Vec::new() });
                    }
                    if let Some(connection) = known.open_connection(address) {
                        connection.clients.push((time_ms, client.into()));
                    }
                }
                SessionActivity::Disconnected { address, last_zxid } => {
                    if let Some(connection) = known.open_connection(address) {
                        connection.end_ms = Some(time_ms);
                        connection.last_zxid = last_zxid;
                    }
                }
                SessionActivity::Ended { by } => {
                    // Keep the first operator name that is not empty.
                    known.ended_by = known.ended_by.filter(|name| !name.is_empty()).or(Some(by));
                }
                // A client's request to close its session may get lost, so this note proves
                // nothing. Only the transaction log tells a close from an expiry.
                SessionActivity::Closed => {}
            }
        }
        known
    }

    fn connect(&mut self, begin_ms: i64, horizon: Zxid, client: Client) {
        let clients = vec![(begin_ms, client.into())];
        self.connections.push(Connection {
            begin_ms,
            end_ms: None,
            last_zxid: None,
            horizon,
            clients,
        });
    }

    /// Returns the latest connection from `address` for which no disconnect was noted.
    fn open_connection(&mut self, address: SocketAddr) -> Option<&mut Connection> {
        let mut open = self.connections.iter_mut().rev().filter(|it| it.end_ms.is_none());
        open.find(|connection| connection.first_client().address == address)
    }

    /// Returns the client whose connection had the session at a transaction's time, with the
    /// identities that it had by then. Returns `None` if no noted connection was open, since the
    /// session may have been on another server.
    pub(crate) fn client_at(&self, at: TxnPosition) -> Option<Arc<Client>> {
        self.connection_at(at)?.client
    }

    fn connection_at(
        &self,
        TxnPosition { zxid, time_ms }: TxnPosition,
    ) -> Option<LoggedConnection> {
        let latest_ms = time_ms.saturating_add(CLOCK_TOLERANCE_MS);
        let started_count = self.connections.partition_point(|it| it.begin_ms <= latest_ms);
        let connection = &self.connections[started_count.checked_sub(1)?];

        // Rounding can also put a transaction one millisecond after the end of its connection.
        let is_open = (connection.end_ms)
            .map_or(zxid <= connection.horizon, |end_ms| time_ms <= end_ms.saturating_add(1));

        // Clients normally authenticate first and write at once, so an authentication within the
        // tolerance counts, although it may have followed the transaction.
        let authenticated = connection.clients.iter().rfind(|(from_ms, _)| *from_ms <= latest_ms);
        let (_, client) = authenticated.unwrap_or(&connection.clients[0]);
        Some(LoggedConnection {
            begin_ms: connection.begin_ms,
            client: is_open.then(|| client.clone()),
            last_zxid: connection.last_zxid,
        })
    }

    /// Returns the client of the first noted connection, before any authentication.
    pub(crate) fn initial_client(&self) -> Option<Arc<Client>> {
        self.connections.first().map(|connection| connection.first_client().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_attributed_to_a_client_only_while_it_was_connected() {
        let client = |port, identities: &[&str]| Client {
            address: ([10, 0, 0, 7], port).into(),
            identities: identities.iter().map(|&identity| identity.to_owned()).collect(),
        };
        let (anonymous, alice, other) = (client(1, &[]), client(1, &["alice"]), client(2, &[]));
        let facts = [
            (100, SessionActivity::Connected(anonymous.clone())),
            (150, SessionActivity::Identified(alice.clone())),
            (200, SessionActivity::Disconnected { address: alice.address, last_zxid: None }),
            (300, SessionActivity::Connected(anonymous.clone())),
            // The server notices late that a connection was replaced.
            (400, SessionActivity::Connected(other.clone())),
            (450, SessionActivity::Disconnected { address: anonymous.address, last_zxid: None }),
        ];
        let notes = facts.map(|(time_ms, activity)| SessionLogEntry {
            session: SessionId(1),
            time_ms,
            activity,
        });
        let known = SessionClients::new(notes.map(|note| (note, Zxid(7))));
        for (time_ms, expected) in [
            (90, None),
            (99, Some(&anonymous)),
            (147, Some(&anonymous)),
            (148, Some(&alice)),
            (151, Some(&alice)),
            (200, Some(&alice)),
            (201, Some(&alice)),
            (202, None),
            (350, Some(&anonymous)),
            (420, Some(&other)),
            (900, Some(&other)),
        ] {
            let client = known.client_at(TxnPosition { zxid: Zxid(7), time_ms });
            assert_eq!(client.as_deref(), expected, "at {time_ms}");
        }
        let beyond_the_logs = |time_ms| known.client_at(TxnPosition { zxid: Zxid(8), time_ms });
        assert_eq!((beyond_the_logs(200).as_deref(), beyond_the_logs(900)), (Some(&alice), None));
    }
}
