//! What the notes on sessions say of an event: its client, and who has ended the session.

use crate::files::History;
use oxkeeper_proto::SessionId;
use oxkeeper_store::session_notes::{Book, Client, Fact, Note};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// Transactions get their time from a clock that is read less often than that of the notes. A
/// connection that is noted this much after a transaction may still have made it.
pub(crate) const ROUNDING_MS: i64 = 2;
/// The cache is emptied when it has this many sessions and connections.
const MOST_CACHED: usize = 20_000;

pub(crate) struct Clients {
    book: Book,
    /// Directories whose notes cannot be read, with the reason.
    unread: Vec<String>,
    /// The decoded sessions, and the number of them and their connections.
    cache: RefCell<(BTreeMap<SessionId, Rc<Known>>, usize)>,
}

/// The notes of one session.
#[derive(Default)]
pub(crate) struct Known {
    /// Its connections in the order in which they began.
    connections: Vec<Connection>,
    /// The operator who has ended it.
    pub ended_by: Option<String>,
}

struct Connection {
    begin_ms: i64,
    end_ms: Option<i64>,
    /// The client from each time on. Authentication adds identities. Never empty.
    clients: Vec<(i64, Arc<Client>)>,
}

impl History<'_> {
    /// Reads the notes when they are first needed.
    pub(crate) fn clients(&self) -> &Clients {
        self.clients.get_or_init(|| {
            let source = &self.source;
            // They are beside the logs, unless those were moved to another directory.
            let mut directories: Vec<&PathBuf> = vec![&source.snapshots, &source.logs];
            directories.extend(&source.notes);
            directories.dedup();
            let (mut book, mut unread) = (Book::default(), Vec::new());
            for directory in directories {
                if let Err(error) = book.add_directory(&self.disk, directory) {
                    unread.push(format!("{}: {error}", directory.display()));
                }
            }
            Clients { book, unread, cache: RefCell::default() }
        })
    }

    /// Returns the directories whose notes a search has failed to read, each with the reason. The
    /// search shows everything else.
    pub fn unread_notes(&self) -> &[String] {
        self.clients.get().map_or(&[], |clients| &clients.unread)
    }
}

impl Clients {
    pub fn notes(&self, session: SessionId) -> Vec<Note> {
        self.book.notes(session)
    }

    pub fn of(&self, session: SessionId) -> Rc<Known> {
        let (sessions, count) = &mut *self.cache.borrow_mut();
        if let Some(known) = sessions.get(&session) {
            return known.clone();
        }
        if *count > MOST_CACHED {
            (*sessions, *count) = Default::default();
        }
        let known = Rc::new(Known::from(self.notes(session)));
        *count += 1 + known.connections.iter().map(|it| it.clients.len()).sum::<usize>();
        sessions.insert(session, known.clone());
        known
    }
}

impl From<Vec<Note>> for Known {
    fn from(notes: Vec<Note>) -> Self {
        let mut known = Self::default();
        for Note { time_ms, fact, .. } in notes {
            match fact {
                Fact::Connected(client) => known.connect(time_ms, client),
                Fact::Identified(client) => match known.open_connection(client.address) {
                    Some(connection) => connection.clients.push((time_ms, client.into())),
                    None => known.connect(time_ms, client),
                },
                Fact::Disconnected(address) => {
                    if let Some(connection) = known.open_connection(address) {
                        connection.end_ms = Some(time_ms);
                    }
                }
                Fact::Ended { by } => {
                    known.ended_by = known.ended_by.filter(|name| !name.is_empty()).or(Some(by));
                }
                // A client's wish to close its session may get lost, so only the log tells a close
                // from an expiry.
                Fact::Closed => {}
            }
        }
        known
    }
}

impl Known {
    fn connect(&mut self, begin_ms: i64, client: Client) {
        let clients = vec![(begin_ms, client.into())];
        self.connections.push(Connection { begin_ms, end_ms: None, clients });
    }

    fn open_connection(&mut self, address: SocketAddr) -> Option<&mut Connection> {
        let mut open = self.connections.iter_mut().rev().filter(|it| it.end_ms.is_none());
        open.find(|it| it.clients[0].1.address == address)
    }

    /// Returns the client whose connection had the session at a time, with the identities that it
    /// had by then. Outside the noted connections the session may have been on another server.
    pub fn client_at(&self, time_ms: i64) -> Option<Arc<Client>> {
        let latest_ms = time_ms.saturating_add(ROUNDING_MS);
        let begun = self.connections.partition_point(|it| it.begin_ms <= latest_ms);
        let connection = &self.connections[begun.checked_sub(1)?];
        let is_open = connection.end_ms.is_none_or(|end_ms| time_ms <= end_ms);
        let (_, client) = connection.clients.iter().rfind(|(from_ms, _)| *from_ms <= latest_ms)?;
        is_open.then(|| client.clone())
    }

    /// Returns the client of the first noted connection, before any authentication.
    pub fn first_client(&self) -> Option<Arc<Client>> {
        self.connections.first().map(|connection| connection.clients[0].1.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_named_only_while_it_was_connected() {
        let client = |port, identities: &[&str]| Client {
            address: ([10, 0, 0, 7], port).into(),
            identities: identities.iter().map(|&identity| identity.to_owned()).collect(),
        };
        let (anonymous, alice, other) = (client(1, &[]), client(1, &["alice"]), client(2, &[]));
        let facts = [
            (100, Fact::Connected(anonymous.clone())),
            (150, Fact::Identified(alice.clone())),
            (200, Fact::Disconnected(alice.address)),
            (300, Fact::Connected(anonymous.clone())),
            // The server notices late that a connection was replaced.
            (400, Fact::Connected(other.clone())),
            (450, Fact::Disconnected(anonymous.address)),
        ];
        let notes = facts.map(|(time_ms, fact)| Note { session: SessionId(1), time_ms, fact });
        let known = Known::from(notes.to_vec());
        for (time_ms, expected) in [
            (90, None),
            (99, Some(&anonymous)),
            (140, Some(&anonymous)),
            (200, Some(&alice)),
            (201, None),
            (350, Some(&anonymous)),
            (420, Some(&other)),
            (900, Some(&other)),
        ] {
            assert_eq!(known.client_at(time_ms).as_deref(), expected, "at {time_ms}");
        }
    }
}
