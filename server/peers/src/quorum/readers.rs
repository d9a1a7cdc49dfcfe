//! Reads the quorum connections, and decodes packets and snapshots into inputs for the core.
//!
//! A *link* is one quorum connection. An *outgoing* link is one that this server has dialled, so it
//! leads to its leader or observer master. An accepted link is *unidentified* until the learner has
//! sent its server id. A *turn* is one iteration of the peer thread's loop.

use super::link::{Link, is_outgoing};
use super::links::Links;
use super::progress::{CatchUpReports, Progress};
use crate::host::Host;
use crate::socket::listen::warn_evicted;
use log::debug;
use oxkeeper_ledger::{Incoming, LinkReader, is_snapshot_write_error};
use oxkeeper_net::mio::event::{Event, Source};
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::Store;
use oxkeeper_zab::packet::LearnerInfo;
use oxkeeper_zab::{LinkId, PacketKind, Sid};
use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

const SCRATCH_BYTES: usize = 256 << 10;
/// The limit on reading from one link in one turn, so that a busy one does not hold up the others.
const TURN_BYTES: usize = 4 << 20;
/// The allowance for the other fields of a packet, in addition to its transaction.
const PACKET_OVERHEAD_BYTES: usize = 64 << 10;
/// Limit for packets of a learner that is not identified yet. The first one has some tens of bytes.
const UNIDENTIFIED_BYTES: usize = 16 << 10;

/// The receiving side of the open links, which belongs to the peer thread.
pub(crate) struct Readers {
    links: Arc<Links>,
    store: Arc<Mutex<Store>>,
    max_packet_bytes: usize,
    readers: HashMap<LinkId, Reader>,
    by_token: HashMap<Token, LinkId>,
    /// Links that may have bytes to read.
    ready: VecDeque<LinkId>,
    /// The leader sends faster than our disk writes, and is not read until the log has caught up.
    is_leader_paused: bool,
    scratch: Vec<u8>,
}

struct Reader {
    link: Arc<Link>,
    token: Token,
    input: LinkReader,
    progress: CatchUpReports,
    /// Whether the socket may have unread bytes. If so, the link is in `Readers::ready`.
    is_readable: bool,
    /// The other side has closed the connection. Reading continues until it returns the end.
    is_closed_by_peer: bool,
}

/// Whether a link has more to read after its turn.
enum ReadOutcome {
    Empty,
    More,
}

impl Readers {
    /// `max_txn_bytes` is the limit for the transactions in packets.
    pub(crate) fn new(links: Arc<Links>, store: Arc<Mutex<Store>>, max_txn_bytes: usize) -> Self {
        Self {
            links,
            store,
            max_packet_bytes: max_txn_bytes.saturating_add(PACKET_OVERHEAD_BYTES),
            readers: HashMap::new(),
            by_token: HashMap::new(),
            ready: VecDeque::new(),
            is_leader_paused: false,
            scratch: vec![0; SCRATCH_BYTES],
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.readers.len()
    }

    pub(crate) fn is_leader_paused(&self) -> bool {
        self.is_leader_paused
    }

    /// Returns whether [`Self::read_ready`] has something to do at once.
    pub(crate) fn has_work(&self) -> bool {
        !self.ready.is_empty() && !self.is_leader_paused
    }

    pub(crate) fn add(&mut self, link: Arc<Link>, token: Token) {
        self.links.insert(link.clone());
        self.by_token.insert(token, link.id);
        let reader = Reader {
            token,
            input: LinkReader::default(),
            progress: CatchUpReports::default(),
            is_readable: false,
            is_closed_by_peer: false,
            link,
        };
        self.readers.insert(reader.link.id, reader);
    }

    /// Returns the accepted links whose learners have sent their ids.
    pub(crate) fn learners(&self) -> impl Iterator<Item = (Arc<Link>, Sid)> {
        self.readers.values().filter_map(|it| Some((it.link.clone(), it.link.learner()?)))
    }

    /// Returns the accepted links that have not identified themselves, the oldest first.
    pub(crate) fn unidentified(&self) -> Vec<(LinkId, SocketAddr)> {
        let mut unidentified: Vec<_> = self
            .readers
            .values()
            .filter(|Reader { link, .. }| !is_outgoing(link.id) && link.learner().is_none())
            .map(|reader| (reader.link.id, reader.link.peer))
            .collect();
        unidentified.sort_unstable_by_key(|(id, _)| id.0);
        unidentified
    }

    /// Closes the oldest unidentified links, so that there are at most `max` with a new one.
    pub(crate) fn limit_unidentified(
        &mut self,
        registry: &Registry,
        max: usize,
        inputs: &mut Vec<Input>,
    ) {
        let unidentified = self.unidentified();
        for (id, address) in &unidentified[..(unidentified.len() + 1).saturating_sub(max)] {
            warn_evicted(*address);
            self.fail(registry, *id, "evicted by a new connection", inputs);
        }
    }

    /// Handles an event of the poll. Returns false if the token is not one of a link.
    pub(crate) fn on_event(
        &mut self,
        registry: &Registry,
        event: &Event,
        inputs: &mut Vec<Input>,
    ) -> bool {
        let Some(id) = self.by_token.get(&event.token()).copied() else { return false };
        let Some(reader) = self.readers.get_mut(&id) else { return false };
        reader.is_closed_by_peer |= event.is_read_closed() || event.is_error();
        if event.is_writable() && !reader.link.flush() {
            self.fail(registry, id, "send failed", inputs);
            return true;
        }

        let is_readable = event.is_readable() || reader.is_closed_by_peer;
        if is_readable && !reader.is_readable {
            reader.is_readable = true;
            self.ready.push_back(id);
        }
        true
    }

    /// Handles bytes that have arrived with the handshake of a new link.
    pub(crate) fn feed(
        &mut self,
        registry: &Registry,
        id: LinkId,
        received: &[u8],
        inputs: &mut Vec<Input>,
    ) {
        let Some(reader) = self.readers.get_mut(&id).filter(|_| !received.is_empty()) else {
            return;
        };

        let store = is_outgoing(id).then_some(&*self.store);
        let max_bytes = if store.is_some() { self.max_packet_bytes } else { UNIDENTIFIED_BYTES };
        let links = &self.links;
        if let Err(error) = reader.input.feed(received, max_bytes, store, |incoming| {
            handle_incoming(links, &reader.link, &mut reader.progress, incoming, inputs)
        }) {
            self.fail_read(registry, id, &error, inputs);
        }
    }

    /// Reads each link that may have bytes, for one turn.
    pub(crate) fn read_ready(
        &mut self,
        registry: &Registry,
        host: &dyn Host,
        inputs: &mut Vec<Input>,
    ) {
        self.is_leader_paused = false;
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.pop_front() else { break };
            if is_outgoing(id) && host.is_log_behind() {
                self.is_leader_paused = true;
                // The leader's packets are waiting unread. Report progress, so that the core does
                // not take the leader for silent.
                inputs.push(Input::Progress { link: id });
                self.ready.push_back(id);
                continue;
            }

            match self.read(id, inputs) {
                Ok(ReadOutcome::More) => self.ready.push_back(id),
                Ok(ReadOutcome::Empty) => {}
                Err(error) => self.fail_read(registry, id, &error, inputs),
            }
        }
    }

    fn read(&mut self, id: LinkId, inputs: &mut Vec<Input>) -> io::Result<ReadOutcome> {
        let Some(reader) = self.readers.get_mut(&id) else { return Ok(ReadOutcome::Empty) };
        // Only a leader sends snapshots, and the link to it was dialled.
        let store = is_outgoing(id).then_some(&*self.store);
        let is_unidentified = store.is_none() && reader.link.learner().is_none();
        let max_bytes = if is_unidentified { UNIDENTIFIED_BYTES } else { self.max_packet_bytes };

        let mut total_bytes = 0;
        while total_bytes < TURN_BYTES {
            let count = match reader.link.read(&mut self.scratch) {
                Ok(0) => {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "connection closed by peer",
                    ));
                }
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    reader.is_readable = false;
                    return Ok(ReadOutcome::Empty);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            total_bytes += count;

            let inputs_before = inputs.len();
            reader.input.feed(&self.scratch[..count], max_bytes, store, |incoming| {
                handle_incoming(&self.links, &reader.link, &mut reader.progress, incoming, inputs)
            })?;
            if let Some(transfer) = reader.progress.transfer() {
                transfer.report();
            }
            // The bytes belong to a long packet or a snapshot that is not complete yet. Report
            // progress, so that the core does not take the sender for silent.
            if reader.input.is_receiving() || inputs.len() == inputs_before {
                reader.progress.report_receipt();
                inputs.push(Input::Progress { link: id });
            }

            // A read that did not fill the buffer has emptied a plaintext socket, so another system
            // call can be saved. If the peer has closed the connection, continue until a read
            // returns the end of the stream, because no further poll event will come.
            if count < self.scratch.len()
                && reader.link.is_emptied_by_short_read
                && !reader.is_closed_by_peer
            {
                reader.is_readable = false;
                return Ok(ReadOutcome::Empty);
            }
        }
        Ok(ReadOutcome::More)
    }

    fn fail_read(
        &mut self,
        registry: &Registry,
        id: LinkId,
        error: &io::Error,
        inputs: &mut Vec<Input>,
    ) {
        if is_snapshot_write_error(error) {
            inputs.push(Input::SnapshotNotStored { link: id, error: error.to_string() });
        }
        self.fail(registry, id, &error.to_string(), inputs);
    }

    /// Closes a broken link and tells the core.
    pub(crate) fn fail(
        &mut self,
        registry: &Registry,
        id: LinkId,
        reason: &str,
        inputs: &mut Vec<Input>,
    ) {
        if let Some(reader) = self.readers.get(&id) {
            debug!("The link with {} is closed: {reason}", reader.link.peer);
            self.close(registry, id);
            inputs.push(Input::LinkDown { link: id });
        }
    }

    /// Closes a link that the core no longer knows.
    pub(crate) fn close(&mut self, registry: &Registry, id: LinkId) {
        self.links.remove(id);
        if let Some(reader) = self.readers.remove(&id) {
            self.by_token.remove(&reader.token);
            // The socket leaves the poll at the latest when it is closed.
            reader.link.with_stream(|stream| drop(stream.deregister(registry)));
            reader.link.fail();
            reader.link.log_history();
        }
    }

    /// Sends what the sockets take, and closes all links.
    pub(crate) fn close_all(&self) {
        for reader in self.readers.values() {
            reader.link.flush();
            reader.link.fail();
            reader.link.log_history();
        }
    }
}

/// Turns a packet or a received snapshot into inputs.
fn handle_incoming(
    links: &Arc<Links>,
    link: &Link,
    progress: &mut CatchUpReports,
    incoming: Incoming,
    inputs: &mut Vec<Input>,
) {
    match incoming {
        Incoming::Packet(packet) => {
            link.count_received(packet.kind);
            match packet.kind {
                PacketKind::FOLLOWERINFO | PacketKind::OBSERVERINFO => {
                    link.identify(LearnerInfo::decode(packet.data.as_deref()), &links.metrics)
                }
                _ => progress.handle_packet(links, link.id, &packet),
            }

            let implied = link.implied_ack(&packet);
            inputs.push(Input::Packet { link: link.id, packet });
            if let Some(packet) = implied {
                inputs.push(Input::Packet { link: link.id, packet });
            }
        }
        Incoming::Snapshot(mut received) => {
            let progress =
                progress.transfer().cloned().unwrap_or_else(|| Progress::local(links, link.id));
            received.on_progress = Box::new(move || progress.report());
            *unpoisoned(links.received_snapshot.lock()) = Some(received);
            inputs.push(Input::SnapshotReceived { link: link.id });
        }
    }
}
