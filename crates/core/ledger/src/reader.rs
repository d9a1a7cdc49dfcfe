//! Splits the input of a quorum connection into packets. The unframed snapshot that follows a SNAP
//! packet is streamed to a file.

use crate::receive::{Received, SnapshotReceiver};
use bytes::{Buf as _, BytesMut};
use oxkeeper_base::unpoisoned;
use oxkeeper_store::Store;
use oxkeeper_zab::{Packet, PacketKind};
use std::io;
use std::sync::Mutex;

/// Input up to this length is buffered at once. Longer input probably contains large packets.
const MAX_UNSPLIT_BYTES: usize = 60 << 10;
/// How much of longer input is buffered in order to find the length of the next packet.
const LOOKAHEAD_BYTES: usize = 8 << 10;
/// The length of a packet's fixed head: its type (4 bytes), zxid (8) and data length (4).
const HEAD_BYTES: usize = 16;
/// The space that is reserved for the `authinfo` identities, which follow a packet's data.
const TRAILER_BYTES: usize = 256;
/// The most memory that is reserved for packet data that has not arrived yet.
const MAX_RESERVED_BYTES: usize = 2 << 20;

/// What a [`LinkReader`] has decoded.
#[derive(Debug)]
pub enum Incoming {
    /// A packet.
    Packet(Packet),
    /// The complete snapshot that followed the last packet.
    Snapshot(Received),
}

/// Splits the bytes of a quorum connection into packets and snapshots.
#[derive(Default)]
pub struct LinkReader {
    /// Received bytes that do not form a complete packet yet.
    input: BytesMut,
    /// The snapshot whose body is arriving, if any.
    receiving: Option<SnapshotReceiver>,
}

impl LinkReader {
    /// Whether a snapshot is being received.
    pub fn is_receiving(&self) -> bool {
        self.receiving.is_some()
    }

    /// Takes received bytes, and passes whatever they complete to `on_incoming`. `max_length`
    /// bounds the data and each identity of a packet, and twice that bounds a whole packet. A
    /// snapshot is staged in `store`; a leader expects none and passes `None`.
    ///
    /// # Errors
    /// When the bytes are not packets, or the snapshot cannot be written. The link must be closed.
    pub fn feed(
        &mut self,
        mut bytes: &[u8],
        max_length: usize,
        store: Option<&Mutex<Store>>,
        mut on_incoming: impl FnMut(Incoming),
    ) -> io::Result<()> {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(self.reserve_next_piece(bytes.len()));
            self.feed_piece(piece, max_length, store, &mut on_incoming)?;
            bytes = rest;
        }
        Ok(())
    }

    /// Returns how many of the available bytes to buffer next. A large packet gets its memory in
    /// one step, because each growth of the buffer would copy it again.
    fn reserve_next_piece(&mut self, available_bytes: usize) -> usize {
        // Read the data length from the head of the incomplete packet, if the head has arrived.
        // `Packet::decode` has already checked this length against the limit.
        let length = self.input.get(HEAD_BYTES - 4..HEAD_BYTES).map_or(0, |mut it| it.get_i32());
        let packet_bytes = HEAD_BYTES + usize::try_from(length).unwrap_or(0) + TRAILER_BYTES;
        let missing_bytes = packet_bytes.saturating_sub(self.input.len()).min(MAX_RESERVED_BYTES);

        if packet_bytes > LOOKAHEAD_BYTES && missing_bytes > 0 {
            // A large packet is incomplete: reserve its memory, and take no more than fits.
            self.input.reserve(missing_bytes);
            missing_bytes.min(available_bytes)
        } else if available_bytes > MAX_UNSPLIT_BYTES && !self.is_receiving() {
            // Take only enough to see the length of the next packet, which may be large.
            LOOKAHEAD_BYTES
        } else {
            available_bytes
        }
    }

    fn feed_piece(
        &mut self,
        bytes: &[u8],
        max_length: usize,
        store: Option<&Mutex<Store>>,
        mut on_incoming: impl FnMut(Incoming),
    ) -> io::Result<()> {
        let remaining = self.feed_snapshot(bytes, &mut on_incoming)?;
        self.input.extend_from_slice(remaining);

        while self.receiving.is_none() {
            let decoded = Packet::decode(&mut self.input, max_length);
            let Some(packet) =
                decoded.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?
            else {
                break;
            };

            if packet.kind == PacketKind::SNAP
                && let Some(store) = store
            {
                let receiver = SnapshotReceiver::new(&unpoisoned(store.lock()), packet.zxid)?;
                on_incoming(Incoming::Packet(packet));
                self.receiving = Some(receiver);

                // The buffered bytes after the packet are the beginning of the snapshot.
                let rest = self.input.split();
                let remaining = self.feed_snapshot(&rest, &mut on_incoming)?;
                self.input.extend_from_slice(remaining);
            } else {
                on_incoming(Incoming::Packet(packet));
            }
        }

        if self.input.len() > max_length.saturating_mul(2).saturating_add(bytes.len()) {
            // `Packet::decode` limits each field, but not their sum: a packet may announce
            // thousands of identities, each within `max_length`.
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "quorum packet exceeds the size limit",
            ));
        }
        Ok(())
    }

    /// Takes a piece of a snapshot if one is being received. Returns the bytes after its end.
    fn feed_snapshot<'a>(
        &mut self,
        bytes: &'a [u8],
        on_incoming: &mut impl FnMut(Incoming),
    ) -> io::Result<&'a [u8]> {
        let Some(receiver) = &mut self.receiving else { return Ok(bytes) };
        let Some(end) = receiver.feed(bytes)? else { return Ok(&[]) };
        let receiver = self.receiving.take().expect("it was there just now");
        on_incoming(Incoming::Snapshot(receiver.finish()));
        Ok(&bytes[end..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Zxid;
    use oxkeeper_zab::packet::AuthIds;

    #[test]
    fn packets_of_any_size_survive_reads_of_any_size() {
        let data: bytes::Bytes = (0..2_200_000).map(|at| (at % 251) as u8).collect();
        let identity = "x".repeat(2 * TRAILER_BYTES);
        let packets = [0, 500_000, 3, 7_920, 7_921, 50_001, 2_200_000, 100].map(|length| Packet {
            auth: (length % 2 == 1).then(|| AuthIds::new(&[("x509", identity.as_str())])),
            ..Packet::with_data(PacketKind::REQUEST, Zxid(1), data.slice(..length))
        });
        let mut wire = Vec::new();
        for packet in &packets {
            packet.encode(&mut wire);
        }

        for read_bytes in [13, 1448, 65_483, 256 << 10, wire.len()] {
            let mut reader = LinkReader::default();
            let mut received = Vec::new();
            for read in wire.chunks(read_bytes) {
                let collect = |incoming| match incoming {
                    Incoming::Packet(packet) => received.push(packet),
                    Incoming::Snapshot(_) => panic!("no snapshot was sent"),
                };
                reader.feed(read, data.len(), None, collect).unwrap();
            }
            assert!(received == packets, "reads of {read_bytes} bytes");
        }
    }

    /// How much is buffered of a packet that is announced and never ends.
    #[test]
    fn a_packet_with_too_many_identities_is_refused() {
        const MAX: usize = 1 << 16;
        let mut reader = LinkReader::default();
        let count = |reader: &mut LinkReader, bytes: &[u8]| {
            reader.feed(bytes, MAX, None, |_| panic!("nothing is whole"))
        };
        let head =
            [&1i32.to_be_bytes()[..], &[0; 8], &(-1i32).to_be_bytes(), &10_000i32.to_be_bytes()]
                .concat();
        count(&mut reader, &head).expect("a packet may begin so");
        let identity = [&(MAX as i32).to_be_bytes()[..], &vec![b'x'; MAX]].concat();
        let taken = (0..20_000).take_while(|_| count(&mut reader, &identity).is_ok()).count();
        assert!(
            taken <= 3 && reader.input.len() <= 4 * identity.len(),
            "{taken} identities, {} bytes",
            reader.input.len()
        );
    }
}
