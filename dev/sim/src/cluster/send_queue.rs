//! The sending end of a quorum connection. As in the server, packets wait in a [`PacketQueue`]
//! while the socket is full or a synchronisation is being sent, and can overtake each other there.

use super::*;
use oxkeeper_zab::{DroppedProposals, MembersChanged, PacketKind, PacketQueue};

/// A link of limited bandwidth buffers at least the bytes of this time, so that it is not idle
/// between two steps.
const BUFFERED_MS: u64 = 50;

/// Returns the unsent bytes from which packets are queued. The last value is the server's, which
/// the small packets of a run seldom reach.
pub(super) fn draw_window_bytes(seed: u64) -> usize {
    [1, 256, 4096, 128 << 10][Random::new(seed ^ 0x5e4d_0e0e).below(4) as usize]
}

/// The packets that wait in one direction.
#[derive(Default)]
pub(super) struct SendQueue {
    packets: PacketQueue,
    /// Their kinds in the order of queueing, to count those that overtake.
    kinds: VecDeque<PacketKind>,
}

impl SendQueue {
    /// Takes the next packet, and whether it has overtaken another.
    fn pop(&mut self) -> Option<(Packet, bool)> {
        let packet = self.packets.pop()?;
        let position = self.kinds.iter().position(|kind| *kind == packet.kind).expect("queued");
        self.kinds.remove(position);
        Some((packet, position > 0))
    }

    /// Drops what a snapshot contains. Returns the number of those packets too.
    pub(super) fn drop_through(
        &mut self,
        through: Zxid,
    ) -> Result<(DroppedProposals, usize), MembersChanged> {
        let dropped = self.packets.drop_through(through)?;

        let before = self.kinds.len();
        let mut left = self.packets.clone();
        self.kinds = std::iter::from_fn(|| left.pop()).map(|packet| packet.kind).collect();
        Ok((dropped, before - self.kinds.len()))
    }
}

impl Cluster {
    /// Queues a packet, and sends what the socket takes.
    pub(super) fn enqueue(&mut self, id: u64, direction: usize, packet: &Packet) {
        let queue = &mut self.links.get_mut(&id).expect("the link is open").queues[direction];
        queue.packets.push(packet);
        queue.kinds.push_back(packet.kind);
        self.flush(id, direction);
    }

    /// Sends the queued packets of all links for which there is room.
    pub(super) fn flush_links(&mut self) {
        let has_packets = |link: &Link| link.queues.iter().any(|queue| !queue.packets.is_empty());
        let ids = self.links.iter().filter(|(_, link)| has_packets(link)).map(|(id, _)| *id);
        for id in ids.collect::<Vec<_>>() {
            self.flush(id, TO_LEADER);
            self.flush(id, TO_LEARNER);
        }
    }

    /// Sends queued packets until the socket is full.
    pub(super) fn flush(&mut self, id: u64, direction: usize) {
        while let Some(link) = self.links.get_mut(&id) {
            let latency = self.latency.between(link.leader.0, link.learner.0);
            let window_bytes = self.window_bytes.max((latency.bytes_per_ms * BUFFERED_MS) as usize);
            let is_held = direction == TO_LEARNER && link.pending_sync.is_some();
            let is_sender_open = link.open[1 - direction];
            if is_held
                || !is_sender_open
                || link.queues[direction].packets.is_empty()
                || link.in_transit(direction).is_full(self.now.mono_ms, latency, window_bytes)
            {
                return;
            }

            let (packet, has_overtaken) = link.queues[direction].pop().expect("it is not empty");
            self.report[Counter::Overtakings] += usize::from(has_overtaken);
            let mut bytes = Vec::new();
            packet.encode(&mut bytes);
            self.send_bytes(id, direction, bytes);
        }
    }
}
