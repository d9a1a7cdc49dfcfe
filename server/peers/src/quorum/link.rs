//! One quorum connection between a learner and its leader or observer master: the socket and its
//! send queue.
//!
//! Any thread may send. Only the peer thread reads (`readers`).
//!
//! A *synchronisation* is the DIFF, TRUNC or SNAP that a learner gets first. Packets that are
//! queued meanwhile are held back until it has been sent.

use super::packet_buffer::PacketBuffer;
use super::traffic::{LearnerTraffic, PacketCounts, PacketHistory, QueueMeter};
use crate::socket::transport::Transport;
use crate::timers::SYNC_CHECK_INTERVAL;
use log::warn;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_net::FlushOutcome;
use oxkeeper_proto::Zxid;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::packet::LearnerInfo;
use oxkeeper_zab::{
    DroppedProposals, LinkId, MembersChanged, Packet, PacketKind, PacketQueue, Sid,
};
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};

/// A learner with a longer queue is disconnected, and synchronised from the files when it
/// reconnects. The limit is this large because a learner that receives or writes a snapshot reads
/// nothing else for minutes. Queues share the memory of their transactions.
const MAX_QUEUE_BYTES: usize = 512 << 20;
/// Packets are encoded at once until this many encoded bytes wait for the socket. Later packets are
/// queued without being encoded. The limit is small because PINGs and ACKs can overtake queued
/// packets, but not encoded bytes.
const ENCODED_AHEAD_BYTES: usize = 128 << 10;
/// The thread that sends a synchronisation waits while more than this many of its bytes are unsent.
const SYNC_WINDOW_BYTES: usize = 4 << 20;

/// Returns whether this server has dialled the link, which then leads to its leader or observer
/// master.
pub(crate) fn is_outgoing(id: LinkId) -> bool {
    id.0 & LinkId::OUTGOING_BIT != 0
}

pub struct Link {
    pub(crate) id: LinkId,
    pub peer: SocketAddr,
    /// Whether TLS or SASL has authenticated the peer.
    pub is_authenticated: bool,
    /// Whether a read that does not fill its buffer has emptied the socket.
    pub(crate) is_emptied_by_short_read: bool,
    /// The learner at the other end, as its first packet says.
    learner: OnceLock<LearnerInfo>,
    /// When the link was opened, in Unix milliseconds.
    established_ms: i64,
    /// Locked during system calls. If both locks are needed, this one is taken before `state`.
    socket: Mutex<Socket>,
    /// Not locked while bytes are sent or read, since packets are queued under the core's lock.
    state: Mutex<State>,
    /// Notified when the socket has taken bytes or the link has failed.
    writable: Condvar,
}

struct Socket {
    stream: Transport,
    /// The encoded bytes that are being written to the socket.
    sending: PacketBuffer,
}

struct State {
    /// The number of bytes in [`Socket::sending`]. It is copied here so that it can be read without
    /// the socket's lock.
    sending_bytes: usize,
    /// Encoded packets, which are sent after [`Socket::sending`].
    out: PacketBuffer,
    /// Packets that are not encoded yet, which are sent after `out`.
    queue: PacketQueue,
    /// The queue is held back until the synchronisation has been sent.
    is_synchronising: bool,
    dropped: DroppedProposals,
    /// The link is closed when everything has been sent.
    is_closing: bool,
    has_failed: bool,
    /// A thread waits on [`Link::writable`]. Notifying is a system call even when none does.
    has_waiter: bool,
    meter: QueueMeter,
    counts: PacketCounts,
    history: Option<PacketHistory>,
}

impl Link {
    /// Creates a link. If `message_tracker_size` is set, the link remembers that many of the last
    /// packets in each direction, and logs them when it is closed.
    pub(crate) fn new(
        id: LinkId,
        peer: SocketAddr,
        stream: Transport,
        message_tracker_size: Option<u32>,
    ) -> Arc<Self> {
        let is_emptied_by_short_read = stream.is_emptied_by_short_read();
        let is_authenticated = stream.is_authenticated;
        let out = PacketBuffer::new(&stream);
        let socket = Mutex::new(Socket { sending: PacketBuffer::new(&stream), stream });
        let state = State {
            sending_bytes: 0,
            out,
            queue: PacketQueue::default(),
            is_synchronising: false,
            dropped: DroppedProposals::default(),
            is_closing: false,
            has_failed: false,
            has_waiter: false,
            meter: QueueMeter::default(),
            counts: PacketCounts::default(),
            history: message_tracker_size.map(PacketHistory::new),
        };

        let established_ms = clock::wall_ms();
        Arc::new(Self {
            id,
            peer,
            is_authenticated,
            is_emptied_by_short_read,
            learner: OnceLock::new(),
            established_ms,
            socket,
            state: Mutex::new(state),
            writable: Condvar::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        unpoisoned(self.state.lock())
    }

    fn socket(&self) -> MutexGuard<'_, Socket> {
        unpoisoned(self.socket.lock())
    }

    /// Records the learner at the other end. Later calls are ignored.
    pub(crate) fn identify(&self, learner: LearnerInfo, metrics: &Metrics) {
        if let Some(sid) = learner.sid
            && self.learner.set(learner).is_ok()
        {
            self.lock().meter.begin(Sid(sid), metrics);
        }
    }

    pub fn learner(&self) -> Option<Sid> {
        self.learner.get()?.sid.map(Sid)
    }

    pub(crate) fn with_stream<T>(&self, f: impl FnOnce(&mut Transport) -> T) -> T {
        f(&mut self.socket().stream)
    }

    /// # Errors
    /// Reading from the socket has failed or would block, or TLS has failed.
    pub(crate) fn read(&self, into: &mut [u8]) -> io::Result<usize> {
        self.socket().stream.read(into)
    }

    /// Counts a received packet.
    pub(crate) fn count_received(&self, kind: PacketKind) {
        let mut state = self.lock();
        state.counts.receive(kind);
        if let Some(history) = &mut state.history {
            history.add_received(kind);
        }
    }

    /// Adds a finished synchronisation to the history of packets.
    pub(crate) fn add_sync_to_packet_history(&self, kind: PacketKind) {
        if let Some(history) = &mut self.lock().history {
            history.add_sent(kind);
        }
    }

    /// Logs the last packets when the link has ended, if they were tracked.
    pub(crate) fn log_history(&self) {
        if let Some(history) = self.lock().history.take() {
            history.log(self.peer);
        }
    }

    pub fn traffic(&self) -> LearnerTraffic {
        let state = self.lock();
        let queued_packets = state.meter.packets.unsigned_abs();
        LearnerTraffic {
            established_ms: self.established_ms,
            queued_packets,
            queued_bytes: (state.unsent_bytes() + state.queue.bytes()) as u64,
            received: state.counts.received,
            sent: state.counts.total_queued.saturating_sub(queued_packets),
            requests: state.counts.requests,
            last_zxid: state.counts.last_zxid,
        }
    }

    /// Sets the counts of [`Self::traffic`] to zero. Packets that are queued now count when they
    /// have been sent.
    pub fn reset_traffic(&self) {
        let mut state = self.lock();
        let queued = state.meter.packets.unsigned_abs();
        state.counts.received = 0;
        state.counts.requests = 0;
        state.counts.total_queued = queued;
    }

    /// Queues a packet; [`Self::flush`] sends it.
    pub(crate) fn push(&self, packet: &Packet) {
        let state = &mut *self.lock();
        if state.has_failed {
            return;
        }

        state.meter.add();
        state.counts.queue(packet);
        if let Some(history) = &mut state.history {
            history.add_sent(packet.kind);
        }

        if !state.is_synchronising
            && state.queue.is_empty()
            && state.unsent_bytes() < ENCODED_AHEAD_BYTES
        {
            return state.out.push(packet);
        }

        state.queue.push(packet);
        if state.queue.bytes() > MAX_QUEUE_BYTES {
            warn!(
                "Dropping the quorum connection to {}: send queue is full ({} bytes)",
                self.peer,
                state.queue.bytes()
            );
            state.has_failed = true;
            state.queue = PacketQueue::default();
        }
    }

    /// Sends what the socket takes. Returns false if the link has failed.
    pub(crate) fn flush(&self) -> bool {
        let state = self.send(&mut self.socket());
        let is_alive = !state.has_failed;
        let has_waiter = state.has_waiter;
        drop(state);

        if has_waiter {
            self.writable.notify_all();
        }
        is_alive
    }

    /// Sends until the socket is full or nothing is left, also what other threads queue meanwhile.
    fn send(&self, Socket { stream, sending }: &mut Socket) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        if !state.has_failed && !state.is_synchronising {
            state.meter.record_size();
        }

        while !state.has_failed {
            if state.sending_bytes == 0 {
                state.refill(sending);
            }
            drop(state);
            let sent = sending.send(stream);
            state = self.lock();
            state.sending_bytes = sending.pending_bytes();

            match sent {
                Ok(FlushOutcome::Done) if state.out.pending_bytes() > 0 => {}
                Ok(FlushOutcome::Done) if state.is_synchronising => break,
                Ok(FlushOutcome::Done) if state.queue.is_empty() => {
                    state.meter.finish();
                    if state.is_closing {
                        state.has_failed = true;
                        let _ = stream.shutdown();
                    }
                    break;
                }
                Ok(FlushOutcome::Done) => {}
                Ok(FlushOutcome::WouldBlock) => break,
                Err(_) => state.has_failed = true,
            }
        }
        state
    }

    /// Closes the link when all queued packets have been sent.
    pub(crate) fn close_when_sent(&self) {
        self.lock().is_closing = true;
    }

    /// Closes the link now, and discards its queue.
    pub(crate) fn fail(&self) {
        let mut state = self.lock();
        state.has_failed = true;
        state.queue = PacketQueue::default();
        drop(state);
        let _ = self.socket().stream.shutdown();
        self.writable.notify_all();
    }

    /// Holds back all packets from now on, until [`Self::end_synchronisation`].
    pub(crate) fn begin_synchronisation(&self) {
        self.lock().is_synchronising = true;
    }

    /// Returns true if [`Self::send_synchronisation`] would not block. Otherwise waits until the
    /// socket takes bytes, at most for `SYNC_CHECK_INTERVAL`, and returns false so that the caller
    /// asks again.
    pub(crate) fn wait_for_room(&self) -> bool {
        let mut state = self.lock();
        if state.unsent_bytes() <= SYNC_WINDOW_BYTES || state.has_failed {
            return true;
        }

        state.has_waiter = true;
        let woken = self.writable.wait_timeout(state, SYNC_CHECK_INTERVAL);
        unpoisoned(woken).0.has_waiter = false;
        false
    }

    /// Sends a part of the synchronisation. Blocks while too many bytes are unsent.
    ///
    /// # Errors
    /// The link has failed.
    pub(crate) fn send_synchronisation(&self, bytes: &[u8]) -> io::Result<()> {
        while !self.wait_for_room() {}
        {
            let mut state = self.lock();
            if state.has_failed {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            state.out.push_bytes(bytes);
        }
        if self.flush() { Ok(()) } else { Err(io::ErrorKind::ConnectionAborted.into()) }
    }

    /// Sends the packets that were held back, except for the transactions up to `through`, which
    /// the synchronisation has delivered.
    ///
    /// # Errors
    /// The snapshot contains a reconfiguration, so the learner must synchronise again.
    pub(crate) fn end_synchronisation(&self, through: Zxid) -> Result<(), MembersChanged> {
        {
            let state = &mut *self.lock();
            state.dropped = state.queue.drop_through(through)?;
            state.is_synchronising = false;
        }
        self.flush();
        Ok(())
    }

    /// See [`DroppedProposals::implied_ack`].
    pub(crate) fn implied_ack(&self, packet: &Packet) -> Option<Packet> {
        // Other packets need not wait for the lock.
        if !DroppedProposals::are_acknowledged_by(packet) {
            return None;
        }
        self.lock().dropped.implied_ack(packet)
    }
}

impl State {
    /// Returns the encoded bytes that the socket has not taken.
    fn unsent_bytes(&self) -> usize {
        self.sending_bytes + self.out.pending_bytes()
    }

    /// Swaps the next encoded bytes into `sending`, which must be empty.
    fn refill(&mut self, sending: &mut PacketBuffer) {
        while !self.is_synchronising
            && self.out.pending_bytes() < ENCODED_AHEAD_BYTES
            && let Some(packet) = self.queue.pop()
        {
            self.out.push(&packet);
        }
        std::mem::swap(&mut self.out, sending);
        self.sending_bytes = sending.pending_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use oxkeeper_zab::packet::AuthIds;

    /// A link, and the socket of its learner.
    fn link() -> (Arc<Link>, std::net::TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let stream = Transport::connect(address).expect("the port is open");
        let (learner, peer) = listener.accept().expect("a connection is waiting");
        (Link::new(LinkId(1), peer, stream, None), learner)
    }

    /// Sends until everything has been sent, and returns what the learner has received.
    fn deliver(link: &Link, mut learner: std::net::TcpStream) -> Vec<u8> {
        learner.set_nonblocking(true).expect("a socket");
        let (mut received, mut piece) = (Vec::new(), vec![0; 1 << 20]);
        loop {
            assert!(link.flush());
            match learner.read(&mut piece) {
                Ok(n) => received.extend_from_slice(&piece[..n]),
                Err(_) if link.traffic().queued_bytes == 0 => return received,
                Err(_) => std::thread::yield_now(),
            }
        }
    }

    #[test]
    fn learner_queues_share_transaction_payloads() {
        let payload = Bytes::from(vec![7; 1 << 20]);
        let links: Vec<_> = (0..4).map(|_| link()).collect();
        let packets: Vec<Packet> = (1..=40)
            .map(|zxid| Packet::with_data(PacketKind::INFORM, Zxid(zxid), payload.clone()))
            .collect();
        for packet in &packets {
            for (link, _) in &links {
                link.push(packet);
                assert!(link.flush());
            }
        }
        let mut expected = Vec::new();
        for packet in &packets {
            packet.encode(&mut expected);
        }
        for (link, learner) in links {
            let sending = link.socket().sending.bytes_outside(&payload);
            let state = link.lock();
            let own = sending + state.out.bytes_outside(&payload);
            assert!(own <= 1024, "{own} bytes were copied");
            assert!(state.queue.bytes() > 20 << 20);
            let mut queue = state.queue.clone();
            while let Some(packet) = queue.pop() {
                assert_eq!(packet.data.unwrap().as_ptr(), payload.as_ptr());
            }
            drop(state);
            assert!(deliver(&link, learner) == expected, "in order, each once");
        }
    }

    #[test]
    fn shared_and_copied_packets_arrive_intact_through_a_full_socket() {
        let (link, learner) = link();
        let data: Bytes = (0..700_001).map(|at| (at % 251) as u8).collect();
        let lengths = [0, 16_383, 16_384, 50_000, 9, 700_001, 20_000];
        let mut expected = Vec::new();
        for (number, length) in (0..140).zip(lengths.into_iter().cycle()) {
            let packet = Packet {
                auth: (number % 2 == 0).then(|| AuthIds::new(&[("ip", "::1")])),
                ..Packet::with_data(PacketKind::REQUEST, Zxid(number), data.slice(..length))
            };
            packet.encode(&mut expected);
            link.push(&packet);
            if number % 3 == 0 {
                assert!(link.flush());
            }
        }
        assert!(deliver(&link, learner) == expected);
    }

    /// As under the core's lock, one thread at a time queues, and each sends afterwards.
    #[test]
    fn packets_of_several_threads_arrive_in_the_order_of_the_queue() {
        let (link, learner) = link();
        let expected = Mutex::new(Vec::new());
        let push = |bytes| {
            let mut expected = unpoisoned(expected.lock());
            let packet = Packet::with_data(
                PacketKind::PROPOSAL,
                Zxid(expected.len() as i64),
                Bytes::from(vec![7; bytes]),
            );
            packet.encode(&mut expected);
            link.push(&packet);
        };
        // Queueing does not wait for the socket.
        link.with_stream(|_| push(1));
        std::thread::scope(|scope| {
            for bytes in [10, 1000, 10_000] {
                let (link, push) = (&link, &push);
                scope.spawn(move || {
                    for _ in 0..2000 {
                        push(bytes);
                        assert!(link.flush());
                    }
                });
            }
        });
        assert!(deliver(&link, learner) == *unpoisoned(expected.lock()), "in order, each once");
    }

    #[test]
    fn stalled_learner_is_dropped_at_the_queue_limit() {
        let payload = Bytes::from(vec![7; 16 << 20]);
        let (link, _learner) = link();
        let pushed = (1..100).take_while(|zxid| {
            link.push(&Packet::with_data(PacketKind::INFORM, Zxid(*zxid), payload.clone()));
            link.flush()
        });
        assert!((32..=34).contains(&pushed.count()));
        assert_eq!(
            link.traffic().queued_bytes,
            link.lock().unsent_bytes() as u64,
            "the queue has been freed"
        );
    }

    /// The snapshot was taken when 5 was committed; the synchronisation was to reach 3.
    #[test]
    fn proposals_contained_in_the_snapshot_are_skipped_and_count_as_acknowledged() {
        let (link, learner) = link();
        link.begin_synchronisation();
        let data = || Bytes::from_static(b"a transaction");
        let new_leader = Packet::new(PacketKind::NEWLEADER, Zxid::new(1, 0));
        let at = |counter| Zxid::new(1, counter);
        let proposal = |counter| Packet::with_data(PacketKind::PROPOSAL, at(counter), data());
        let commit = |counter| Packet::new(PacketKind::COMMIT, at(counter));
        let all = [
            new_leader.clone(),
            proposal(4),
            commit(4),
            proposal(5),
            proposal(6),
            commit(5),
            commit(6),
        ];
        for packet in &all {
            link.push(packet);
        }
        assert!(link.flush());
        assert_eq!(link.lock().unsent_bytes(), 0, "the packets are held back");
        link.end_synchronisation(at(5)).expect("no member has changed");
        let mut expected = Vec::new();
        for packet in [new_leader, proposal(6), commit(6)] {
            packet.encode(&mut expected);
        }
        assert_eq!(deliver(&link, learner), expected);
        let ack = |zxid| Packet::new(PacketKind::ACK, zxid);
        assert_eq!(
            link.implied_ack(&ack(at(2))),
            None,
            "Java's followers may acknowledge transactions before NEWLEADER"
        );
        assert_eq!(link.implied_ack(&ack(at(0))), Some(ack(at(5))));
        assert_eq!(link.implied_ack(&ack(at(0))), None, "once");
        // A snapshot cannot replace the packet that activates a configuration.
        link.begin_synchronisation();
        link.push(&Packet::with_data(PacketKind::COMMITANDACTIVATE, at(7), data()));
        assert!(link.end_synchronisation(at(7)).is_err());
    }
}
