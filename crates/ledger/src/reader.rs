//! Splits the input of a quorum connection into packets. The unframed snapshot that follows a SNAP
//! packet is streamed to a file.

use crate::receive::{Received, SnapshotReceiver};
use bytes::BytesMut;
use oxkeeper_base::unpoisoned;
use oxkeeper_store::Store;
use oxkeeper_zab::{Packet, PacketKind};
use std::io;
use std::sync::Mutex;

/// Something that has come in.
#[derive(Debug)]
pub enum Incoming {
    /// A packet.
    Packet(Packet),
    /// The whole snapshot behind the last packet.
    Snapshot(Received),
}

/// Splits the bytes of a link.
#[derive(Default)]
pub struct LinkReader {
    input: BytesMut,
    receiving: Option<SnapshotReceiver>,
}

impl LinkReader {
    /// Whether a snapshot is coming in.
    pub fn is_receiving(&self) -> bool {
        self.receiving.is_some()
    }

    /// Takes bytes. `max_length` bounds the data and each identity of a packet, and half of a
    /// packet. `store` takes a snapshot; a leader expects none and gives `None`.
    ///
    /// # Errors
    /// When the bytes are no packets, or the snapshot cannot be written. The link must be closed.
    pub fn feed(
        &mut self,
        bytes: &[u8],
        max_length: usize,
        store: Option<&Mutex<Store>>,
        mut arrived: impl FnMut(Incoming),
    ) -> io::Result<()> {
        let remaining = self.receive(bytes, &mut arrived)?;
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
                arrived(Incoming::Packet(packet));
                self.receiving = Some(receiver);
                let rest = self.input.split();
                let remaining = self.receive(&rest, &mut arrived)?;
                self.input.extend_from_slice(remaining);
            } else {
                arrived(Incoming::Packet(packet));
            }
        }
        if self.input.len() > max_length.saturating_mul(2).saturating_add(bytes.len()) {
            // A packet may announce thousands of identities, each within its own bound.
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "quorum packet exceeds the size limit",
            ));
        }
        Ok(())
    }

    /// Takes a piece of a snapshot if one is coming in. Returns the bytes behind it.
    fn receive<'a>(
        &mut self,
        bytes: &'a [u8],
        arrived: &mut impl FnMut(Incoming),
    ) -> io::Result<&'a [u8]> {
        let Some(receiver) = &mut self.receiving else { return Ok(bytes) };
        let Some(end) = receiver.feed(bytes)? else { return Ok(&[]) };
        let receiver = self.receiving.take().expect("it was there just now");
        arrived(Incoming::Snapshot(receiver.finish()));
        Ok(&bytes[end..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
