//! Statistics about the packets of one link, for the AdminServer, the metrics and the log.

use oxkeeper_java_text::Zone;
pub(crate) use oxkeeper_monitor::admin::commands::LearnerTraffic;
use oxkeeper_monitor::logging::Timestamp;
use oxkeeper_monitor::metrics::{Metrics, Recorder, SummarySet};
use oxkeeper_proto::Zxid;
use oxkeeper_zab::{Packet, PacketKind, Sid};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Instant, SystemTime};

/// The packet counts of one link. As in ZooKeeper, received packets count only after the learner's
/// first ACK, and sent packets only after LEADERINFO.
#[derive(Default)]
pub(crate) struct PacketCounts {
    pub total_queued: u64,
    /// The zxid of the last queued packet that had one.
    pub last_zxid: Zxid,
    /// Whether the first ACK has been received.
    is_synchronised: bool,
    pub received: u64,
    pub requests: u64,
}

impl PacketCounts {
    pub(crate) fn receive(&mut self, kind: PacketKind) {
        self.received += u64::from(self.is_synchronised);
        self.requests += u64::from(self.is_synchronised && kind == PacketKind::REQUEST);
        self.is_synchronised |= kind == PacketKind::ACK;
    }

    pub(crate) fn queue(&mut self, packet: &Packet) {
        self.total_queued += u64::from(packet.kind != PacketKind::LEADERINFO);
        if packet.zxid > Zxid::ZERO {
            self.last_zxid = packet.zxid;
        }
    }
}

/// Measures how many packets wait for the socket of an identified learner, and for how long.
#[derive(Default)]
pub(crate) struct QueueMeter {
    /// Packets that the socket has not taken yet.
    pub packets: i64,
    /// When the oldest of them was queued.
    since: Option<Instant>,
    /// The metrics, with the label of the learner.
    recorder: Option<(Recorder, String)>,
}

impl QueueMeter {
    pub(crate) fn begin(&mut self, learner: Sid, metrics: &Metrics) {
        self.recorder = Some((metrics.recorder(), learner.0.to_string()));
    }

    pub(crate) fn add(&mut self) {
        if self.recorder.is_some() {
            self.packets += 1;
            self.since.get_or_insert_with(Instant::now);
        }
    }

    /// Records the number of packets that wait behind the first one. Call it before writing to the
    /// socket.
    pub(crate) fn record_size(&self) {
        if let Some((recorder, learner)) = &self.recorder
            && self.packets > 0
        {
            recorder.observe_for_key(SummarySet::LearnerHandlerQpSize, learner, self.packets - 1);
        }
    }

    /// Records how long the queue lasted, when the socket has taken all packets.
    pub(crate) fn finish(&mut self) {
        self.packets = 0;
        if let (Some(since), Some((recorder, learner))) = (self.since.take(), &self.recorder) {
            recorder.observe_for_key(
                SummarySet::LearnerHandlerQpTime,
                learner,
                since.elapsed().as_millis() as i64,
            );
        }
    }
}

/// The last packets of a link in each direction, oldest first (`messageTracker.*`). A
/// synchronisation counts as one packet when all of it has been sent.
pub(crate) struct PacketHistory {
    capacity: usize,
    sent: VecDeque<(SystemTime, PacketKind)>,
    received: VecDeque<(SystemTime, PacketKind)>,
}

impl PacketHistory {
    pub(crate) fn new(capacity: u32) -> Self {
        Self { capacity: capacity as usize, sent: VecDeque::new(), received: VecDeque::new() }
    }

    pub(crate) fn add_sent(&mut self, kind: PacketKind) {
        Self::add(self.capacity, &mut self.sent, kind);
    }

    pub(crate) fn add_received(&mut self, kind: PacketKind) {
        Self::add(self.capacity, &mut self.received, kind);
    }

    fn add(capacity: usize, packets: &mut VecDeque<(SystemTime, PacketKind)>, kind: PacketKind) {
        // Skip heartbeats. At ten per second, they would soon displace all other packets.
        if kind == PacketKind::BEAT {
            return;
        }
        if packets.len() >= capacity {
            packets.pop_front();
        }
        packets.push_back((SystemTime::now(), kind));
    }

    /// Logs the packets in the format of ZooKeeper's `MessageTracker`.
    pub(crate) fn log(&self, peer: SocketAddr) {
        let zone = Zone::local();
        for (direction, packets) in
            [("receivedBuffer from", &self.received), ("sentBuffer to", &self.sent)]
        {
            let level = if packets.is_empty() { log::Level::Info } else { log::Level::Warn };
            for line in Self::lines(direction, peer, packets, &zone) {
                log::log!(level, "{line}");
            }
        }
    }

    fn lines(
        direction: &str,
        peer: SocketAddr,
        packets: &VecDeque<(SystemTime, PacketKind)>,
        zone: &Zone,
    ) -> Vec<String> {
        if packets.is_empty() {
            return vec![format!("No buffered timestamps for messages {direction} {peer}")];
        }

        let head = format!("Last {} timestamps for messages {direction} {peer}:", packets.len());
        let each = packets.iter().map(|&(at, kind)| {
            let name = kind.name().unwrap_or("UNKNOWN");
            format!("{direction} {peer}  TimeStamp: {} Type: {name}", Timestamp(at, zone))
        });
        std::iter::once(head).chain(each).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn the_last_packets_are_listed_oldest_first() {
        let mut history = PacketHistory::new(2);
        for kind in [PacketKind::LEADERINFO, PacketKind::DIFF, PacketKind(99)] {
            history.add_sent(kind);
        }
        for (packet, at_ms) in history.sent.iter_mut().zip(1..) {
            packet.0 = UNIX_EPOCH + Duration::from_millis(at_ms);
        }
        let peer = SocketAddr::from(([127, 0, 0, 1], 2888));
        let lines = PacketHistory::lines("sentBuffer to", peer, &history.sent, &Zone::utc());
        let expected = [
            "Last 2 timestamps for messages sentBuffer to 127.0.0.1:2888:",
            "sentBuffer to 127.0.0.1:2888  TimeStamp: 1970-01-01 00:00:00,001 Type: DIFF",
            "sentBuffer to 127.0.0.1:2888  TimeStamp: 1970-01-01 00:00:00,002 Type: UNKNOWN",
        ];
        assert_eq!(lines, expected);
        let lines =
            PacketHistory::lines("receivedBuffer from", peer, &history.received, &Zone::utc());
        assert_eq!(
            lines,
            ["No buffered timestamps for messages receivedBuffer from 127.0.0.1:2888"]
        );
    }
}
