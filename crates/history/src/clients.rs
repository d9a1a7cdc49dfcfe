//! What the notes on sessions say of an event: its client, and who has ended the session.

use crate::files::History;
use oxkeeper_proto::SessionId;
use oxkeeper_store::session_notes::{Book, Client, Fact, Note};
use std::cell::RefCell;
use std::collections::BTreeMap;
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
    /// Its connections by the time at which they began.
    connections: Vec<(i64, Arc<Client>)>,
    /// The operator who has ended it.
    pub ended_by: Option<String>,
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
        *count += 1 + known.connections.len();
        sessions.insert(session, known.clone());
        known
    }
}

impl From<Vec<Note>> for Known {
    fn from(notes: Vec<Note>) -> Self {
        let mut known = Self::default();
        for Note { time_ms, fact, .. } in notes {
            match fact {
                Fact::Connected(client) => known.connections.push((time_ms, client.into())),
                Fact::Identified(client) => {
                    let mut earlier = known.connections.iter_mut().rev();
                    match earlier.find(|(_, earlier)| earlier.address == client.address) {
                        Some((_, earlier)) => *earlier = client.into(),
                        None => known.connections.push((time_ms, client.into())),
                    }
                }
                Fact::Ended { by } => {
                    known.ended_by = known.ended_by.filter(|name| !name.is_empty()).or(Some(by));
                }
                // A client's wish to close its session may get lost, so only the log tells a close
                // from an expiry.
                Fact::Closed | Fact::Disconnected(_) => {}
            }
        }
        known
    }
}

impl Known {
    /// Returns the last connection up to a time. The first one also stands for the time before it:
    /// it is noted after the session was opened, and by another clock than the leader's.
    pub fn client_at(&self, time_ms: i64) -> Option<Arc<Client>> {
        let begun = self
            .connections
            .partition_point(|(begin_ms, _)| *begin_ms <= time_ms.saturating_add(ROUNDING_MS));
        self.connections.get(begun.saturating_sub(1)).map(|(_, client)| client.clone())
    }
}
