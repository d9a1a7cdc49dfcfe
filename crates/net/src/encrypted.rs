//! The encryption layer of a [`Stream`](crate::Stream), used after the TLS handshake.
//!
//! Received bytes are decrypted where the caller wants them. What cannot be passed on yet is kept:
//! an incomplete record, plaintext that does not fit a small buffer, and encrypted bytes that the
//! socket does not take.

use std::fmt;
use std::io::{self, ErrorKind, IoSlice, Read, Write};

/// The longest record: a header, 16 KiB of data, padding and the authentication tag.
const MAX_RECORD_BYTES: usize = 5 + 16_384 + 2048;
/// The most plaintext that is encrypted for one write to the socket.
const MAX_SEALED_BYTES: usize = 256 * 1024;
/// Data in a full record.
const RECORD_DATA_BYTES: usize = 16_384;
/// Larger buffers are freed when they are empty.
const KEPT_CAPACITY: usize = 512;

/// Encrypts what a connection sends, and decrypts what it receives.
pub trait RecordLayer: Send {
    /// Decrypts the complete records in place, and moves their data to the beginning.
    ///
    /// # Errors
    /// The peer has violated the protocol. The connection must be closed.
    fn open(&mut self, bytes: &mut [u8]) -> io::Result<Decrypted>;

    /// Encrypts data, and appends the records.
    ///
    /// # Errors
    /// The keys have reached their usage limit. The connection must be closed.
    fn seal(&mut self, data: &[u8], records: &mut Vec<u8>) -> io::Result<()>;

    /// Appends a `close_notify` alert.
    fn seal_close_notify(&mut self, records: &mut Vec<u8>);
}

/// What [`RecordLayer::open`] has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decrypted {
    /// Bytes of data, now at the beginning.
    pub data: usize,
    /// Bytes of an incomplete record, still at the end. They come again in front of the next ones.
    pub incomplete: usize,
    /// The peer sends nothing more.
    pub has_ended: bool,
}

pub(crate) struct Encrypted {
    record_layer: Box<dyn RecordLayer>,
    /// Received bytes of an incomplete record.
    incomplete: Vec<u8>,
    /// Decrypted bytes for which a caller had no room.
    ready: Vec<u8>,
    /// Encrypted bytes, of which the socket has taken the first ones.
    sealed: Vec<u8>,
    sent: usize,
    /// The plaintext bytes that `sealed` encrypts. They count as written when the socket has
    /// taken all of these.
    pending_plaintext: usize,
    has_ended: bool,
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Protected").field("has_ended", &self.has_ended).finish_non_exhaustive()
    }
}

impl Encrypted {
    pub(crate) fn new(
        record_layer: Box<dyn RecordLayer>,
        ready: Vec<u8>,
        incomplete: Vec<u8>,
    ) -> Self {
        Self {
            record_layer,
            incomplete,
            ready,
            sealed: Vec::new(),
            sent: 0,
            pending_plaintext: 0,
            has_ended: false,
        }
    }

    /// Whether another read would return something although no poll event announces it.
    pub(crate) fn has_more(&self) -> bool {
        self.has_ended || !self.ready.is_empty()
    }

    /// Reads until the socket is empty or `into` is full, so that a short read means what it does
    /// without encryption.
    pub(crate) fn read(&mut self, socket: &mut impl Read, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = self.take_ready(into);
        while filled < into.len() && !self.has_ended {
            let rest = &mut into[filled..];
            let needs_scratch = rest.len() < MAX_RECORD_BYTES;
            let received = if needs_scratch {
                let mut scratch = vec![0; MAX_RECORD_BYTES];
                let received = self.receive(socket, &mut scratch);
                self.ready.extend_from_slice(
                    &scratch[..received.as_ref().map_or(0, |received| received.data)],
                );
                received
            } else {
                self.receive(socket, rest)
            };

            let Received { data, is_drained } = match received {
                Ok(received) => received,
                Err(error) if filled > 0 && error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };

            filled += if needs_scratch { self.take_ready(&mut into[filled..]) } else { data };
            if is_drained && filled > 0 {
                break;
            }
        }
        Ok(filled)
    }

    fn take_ready(&mut self, into: &mut [u8]) -> usize {
        let count = self.ready.len().min(into.len());
        if count > 0 {
            into[..count].copy_from_slice(&self.ready[..count]);
            self.ready.drain(..count);
            release(&mut self.ready);
        }
        count
    }

    /// Reads once into a buffer that has room for a record.
    fn receive(&mut self, socket: &mut impl Read, buffer: &mut [u8]) -> io::Result<Received> {
        let kept = self.incomplete.len();
        buffer[..kept].copy_from_slice(&self.incomplete);
        let count = socket.read(&mut buffer[kept..])?;
        // Many clients close the connection without a `close_notify`.
        self.has_ended = count == 0;

        let received = &mut buffer[..kept + count];
        let Decrypted { data, incomplete, has_ended } = self.record_layer.open(received)?;
        self.has_ended |= has_ended;

        self.incomplete.clear();
        if incomplete > 0 {
            self.incomplete.extend_from_slice(&received[received.len() - incomplete..]);
        }
        release(&mut self.incomplete);
        Ok(Received { data, is_drained: kept + count < buffer.len() })
    }

    /// Returns the number of encrypted bytes that the socket has not taken.
    pub(crate) fn sealed_bytes(&self) -> usize {
        self.sealed.len() - self.sent
    }

    /// Encrypts data and sends them. After `WouldBlock` the caller must continue with the same
    /// bytes: the next call that succeeds returns the number of those that were encrypted before,
    /// however many it is given.
    pub(crate) fn write(
        &mut self,
        socket: &mut impl Write,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let is_new = self.pending_plaintext == 0;
        if is_new {
            self.pending_plaintext = self.seal(slices)?;
        }

        if let Err(error) = self.send(socket) {
            // Thousands of slow connections may wait like this, so each keeps only what is left.
            if is_new {
                self.sealed = self.sealed[std::mem::take(&mut self.sent)..].to_vec();
            }
            return Err(error);
        }
        Ok(std::mem::take(&mut self.pending_plaintext))
    }

    /// Encrypts the first [`MAX_SEALED_BYTES`], and returns their number. The ends of slices are
    /// joined, so that a header does not take a record of its own.
    fn seal(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [data] = slices {
            let data = &data[..data.len().min(MAX_SEALED_BYTES)];
            return self.record_layer.seal(data, &mut self.sealed).map(|()| data.len());
        }

        let mut count = 0;
        let mut joined = Vec::new();
        for slice in slices {
            let mut data = &slice[..slice.len().min(MAX_SEALED_BYTES - count)];
            count += data.len();
            if joined.len() + data.len() >= RECORD_DATA_BYTES {
                let (filling, rest) = data.split_at(RECORD_DATA_BYTES - joined.len());
                joined.extend_from_slice(filling);
                self.record_layer.seal(&joined, &mut self.sealed)?;
                joined.clear();

                let (records, rest) =
                    rest.split_at(rest.len() / RECORD_DATA_BYTES * RECORD_DATA_BYTES);
                if !records.is_empty() {
                    self.record_layer.seal(records, &mut self.sealed)?;
                }
                data = rest;
            }
            joined.extend_from_slice(data);
        }

        if !joined.is_empty() {
            self.record_layer.seal(&joined, &mut self.sealed)?;
        }
        Ok(count)
    }

    /// Sends `close_notify`, if the socket takes it without blocking.
    pub(crate) fn end(&mut self, socket: &mut impl Write) {
        if self.sealed.is_empty() {
            self.record_layer.seal_close_notify(&mut self.sealed);
            // The peer learns it from the end of the stream, too.
            let _ = self.send(socket);
        }
    }

    fn send(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.sent < self.sealed.len() {
            match socket.write(&self.sealed[self.sent..])? {
                0 => return Err(ErrorKind::WriteZero.into()),
                count => self.sent += count,
            }
        }

        self.sent = 0;
        self.sealed.clear();
        release(&mut self.sealed);
        Ok(())
    }
}

struct Received {
    data: usize,
    /// The socket had fewer bytes than there was room for.
    is_drained: bool,
}

/// Frees the memory of a large buffer if it is empty.
fn release(buffer: &mut Vec<u8>) {
    if buffer.is_empty() && buffer.capacity() > KEPT_CAPACITY {
        *buffer = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Puts a `|` behind the data of each record.
    struct DelimitedRecords;

    impl RecordLayer for DelimitedRecords {
        fn open(&mut self, _bytes: &mut [u8]) -> io::Result<Decrypted> {
            unreachable!("nothing is read")
        }

        fn seal(&mut self, data: &[u8], records: &mut Vec<u8>) -> io::Result<()> {
            for data in data.chunks(RECORD_DATA_BYTES) {
                records.extend([data, b"|"].concat());
            }
            Ok(())
        }

        fn seal_close_notify(&mut self, _records: &mut Vec<u8>) {}
    }

    #[test]
    fn vectored_writes_fill_tls_records_and_buffer_only_unsent_bytes() {
        let parts = [vec![1; 24], vec![2; 40_000], vec![3; 68], vec![4; 9_100]];
        let slices = parts.each_ref().map(|part| IoSlice::new(part));
        let mut encrypted = Encrypted::new(Box::new(DelimitedRecords), Vec::new(), Vec::new());
        let mut sent = vec![0; 49_000];
        assert!(encrypted.write(&mut &mut sent[..], &slices).is_err(), "the socket is full");
        assert_eq!((encrypted.sealed_bytes(), encrypted.sealed.capacity()), (196, 196));
        assert_eq!(encrypted.write(&mut sent, &slices[..1]).expect("there is room"), 49_192);
        let mut expected = Vec::new();
        DelimitedRecords.seal(&parts.concat(), &mut expected).expect("it cannot fail");
        assert!(sent == expected);
    }
}
