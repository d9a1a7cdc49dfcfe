//! Records each session's client address and identities in `oxkeeper.sessions`, so that `oxkeeper
//! history` can show who made a change. Client I/O threads only push to a bounded queue; a
//! background thread writes the file.

use crate::dispatch::dispatcher::Dispatcher;
use log::warn;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::is_operator_identity;
use oxkeeper_replica::front::session_listener::{SessionEvent, SessionListener};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_store::session_log::{
    Client, FILE_BYTES, Queue, SessionActivity, SessionLogEntry, Writer,
};
use oxkeeper_store::{DiskRef, names};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The sleep after each write of the file. Records that arrive meanwhile are written together, and
/// the client I/O threads need not wake this thread for each of them.
const PAUSE: Duration = Duration::from_millis(100);

/// Converts connection events into session records.
pub struct SessionRecorder(pub Arc<Queue>);

impl SessionListener for SessionRecorder {
    fn on_event(
        &self,
        event: SessionEvent,
        session: SessionId,
        peer: SocketAddr,
        identities: &[Identity],
    ) {
        // `endsession` closes a session over an internal connection, which is not its client.
        if identities.iter().any(is_operator_identity) {
            return;
        }

        let address = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let client = || {
            let authenticated = identities.iter().filter(|identity| &*identity.scheme != "ip");
            let names = authenticated.map(|id| format!("{}:{}", id.scheme, user_name(id)));
            Client { address, identities: names.take(Client::MAX_IDENTITIES).collect() }
        };

        let activity = match event {
            SessionEvent::Connected => SessionActivity::Connected(client()),
            SessionEvent::Identified => SessionActivity::Identified(client()),
            SessionEvent::Closed => SessionActivity::Closed,
            SessionEvent::Disconnected { last_zxid } => {
                SessionActivity::Disconnected { address, last_zxid }
            }
        };
        self.0.push(&SessionLogEntry { session, time_ms: clock::now().wall_ms, activity });
    }
}

/// Returns the last modification time of the transaction logs in `directory`, in Unix milliseconds.
/// Call it before this process writes to them.
///
/// The connections of the previous process count as closed at that time: every transaction that
/// they made is in those logs, so a later transaction of the same session came through another
/// server.
pub fn last_logged_ms(directory: &Path) -> Option<i64> {
    /// The kernel stamps files with a clock that lags by up to a tick.
    const TICK_MS: i64 = 10;
    let logs = std::fs::read_dir(directory).ok()?.flatten();
    let logs = logs.filter(|log| log.file_name().to_str().is_some_and(names::is_standard_log_name));
    let newest = logs.filter_map(|log| log.metadata().ok()?.modified().ok()).max()?;
    Some(newest.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64 + TICK_MS)
}

/// Writes entries until the queue is closed.
pub fn run(dispatcher: &Dispatcher) {
    let services = &dispatcher.services;
    // The file is kept beside the transaction logs, so that the same directory permissions protect
    // both.
    let directory = services.config.log_dir();
    let mut writer = Writer::new(&(services.data.clone() as DiskRef), &directory, FILE_BYTES);
    // While the tree is being replaced, it is unknown which sessions exist, so all count as open.
    let is_open = |session| {
        let tree = dispatcher.tree();
        tree.is_placeholder() || tree.session_timeout_ms(session).is_some()
    };

    // The previous process may have been killed before it recorded its disconnects.
    let mut disconnects = services
        .earlier_connections_end_ms
        .map(|end_ms| writer.missing_disconnects(end_ms))
        .filter(|lines| !lines.is_empty());

    let mut has_warned = false;
    while let Some(lines) = disconnects.take().or_else(|| services.session_notes.take()) {
        if let Err(error) = writer.append(&lines, is_open)
            && !has_warned
        {
            has_warned = true;
            warn!(
                "Cannot write {}: {error}. Until this is fixed, `oxkeeper history` will not show \
                 the client addresses of new sessions",
                directory.join(names::SESSIONS).display()
            );
        }
        services.session_notes.pause(PAUSE);
    }
}
