//! Lists this server's client connections and their resource usage, for `cons`, `clts` and
//! `/api/clients`. Each client I/O thread is locked for a bounded number of connections at a time.

use super::Views;
use crate::slices::{self, ITEMS_PER_SLICE};
use oxkeeper_admin_api::clients::Clients;
use oxkeeper_monitor::clients::{Client, Selection};
use oxkeeper_monitor::four_letter::{ConnectionSession, ConnectionView};
use oxkeeper_monitor::json::pretty;
use oxkeeper_proto::{OpCode, SessionId, perms};
use oxkeeper_replica::front::{ConnectionInfo, Front};
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::ops::Range;

/// Calls `each` with the locked front of a reactor for each slice of its slots.
fn each_slice(reactor: &ReactorHandle, mut each: impl FnMut(&mut Front, Range<u32>)) {
    slices::walk(0, |first: u32, budget| {
        let mut front = unpoisoned(reactor.front.lock());
        let end = front.slot_count().min(first.saturating_add(*budget as u32));
        each(&mut front, first..end);
        (end < front.slot_count()).then_some(end)
    });
}

/// Returns the connections of a reactor, in the order of their slots.
pub(crate) fn connections_of(reactor: &ReactorHandle) -> Vec<ConnectionInfo> {
    let mut all = Vec::new();
    each_slice(reactor, |front, slots| all.extend(front.connections_in(slots)));
    all
}

impl Views {
    pub(super) fn connections(&self) -> impl Iterator<Item = ConnectionInfo> {
        self.dispatcher.reactors.iter().flat_map(connections_of)
    }

    pub(super) fn connection_count(&self) -> usize {
        let count = |reactor: &ReactorHandle| unpoisoned(reactor.front.lock()).connection_count();
        self.dispatcher.reactors.iter().map(count).sum()
    }

    /// Resets the connection statistics (`crst`).
    pub(crate) fn reset_connections(&self) {
        for reactor in &self.dispatcher.reactors {
            each_slice(reactor, |front, slots| front.reset_connection_stats(slots));
        }
    }

    /// Answers `clts`. Four-letter commands are unauthenticated, so identities are shown only if
    /// anonymous clients are accepted and have ADMIN on `/`.
    pub(crate) fn clts_response(&self) -> String {
        let schemes = &self.services.schemes;
        let is_open =
            |root: oxkeeper_tree::Node<'_>| schemes.permits(root.acl(), perms::ADMIN, &[]);
        let shows_identities =
            schemes.admits(&[]) && self.dispatcher.tree().get("/").is_some_and(is_open);
        pretty(&self.clients(Selection { shows_identities, ..Selection::default() })) + "\n"
    }

    /// Returns the resource usage of this server's clients.
    pub(crate) fn clients(&self, selection: Selection) -> Clients {
        // Held throughout, so that the samples behind the rates are taken in order.
        let mut rates = unpoisoned(self.rates.lock());

        let mut clients = Vec::new();
        for reactor in &self.dispatcher.reactors {
            let connections = connections_of(reactor);
            for (number, slice) in connections.chunks(ITEMS_PER_SLICE).enumerate() {
                if number > 0 {
                    slices::pause();
                }

                let tree = self.dispatcher.tree();
                let watches = reactor.shared.watches();
                clients.extend(slice.iter().map(|info| Client {
                    connection: connection_view(info),
                    identities: info.identities.clone(),
                    cpu_ns: info.stats.cpu_ns,
                    bytes_in: info.stats.received_bytes,
                    bytes_out: info.stats.sent_bytes,
                    unsent_bytes: info.unsent_bytes as u64,
                    delayed_ms: info.stats.delayed_ms,
                    watches: watches.watch_count_of(info.slot) as u64,
                    ephemerals: tree.ephemeral_count_and_bytes(info.session).0 as u64,
                }));
            }
        }
        rates.report(self.services.now(), &clients, selection)
    }
}

pub(super) fn connection_view(info: &ConnectionInfo) -> ConnectionView {
    let stats = &info.stats;
    let session = (info.session != SessionId::NONE).then(|| ConnectionSession {
        id: info.session,
        last_operation: stats.last_op.map_or("NA", OpCode::short_name),
        established_ms: info.established_ms,
        timeout_ms: info.timeout_ms,
        last_cxid: stats.last_cxid,
        last_zxid: stats.last_zxid,
        last_response_ms: stats.last_response_ms as i64,
        last_latency_ms: stats.last_latency_ms as i64,
        min_latency_ms: stats.latency.min_ms as i64,
        average_latency_ms: stats.latency.total_ms.checked_div(stats.latency.count).unwrap_or(0)
            as i64,
        max_latency_ms: stats.latency.max_ms as i64,
    });

    ConnectionView {
        address: info.peer,
        interest_ops: u32::from(info.session != SessionId::NONE && info.reading),
        is_on_secure_port: info.uses_secure_port,
        queued: info.queued as u64,
        received: stats.received,
        sent: stats.sent,
        session,
    }
}
