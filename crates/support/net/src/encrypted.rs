//! The encryption layer of a [`Stream`](crate::Stream), used after the TLS handshake.
//!
//! To *seal* is to encrypt plaintext into TLS records, and to *open* is to decrypt records.
//!
//! Records are read into the caller's buffer and decrypted in place, if that buffer can hold a
//! whole record. The layer itself buffers only three things: the beginning of a record whose end
//! has not arrived, plaintext that did not fit into the caller's buffer, and ciphertext that the
//! socket has not accepted yet.

use crate::fields::{put_bytes, put_length, take_bytes, take_flag, take_length};
use std::fmt;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::sync::Arc;

/// The longest record: a header, 16 KiB of data, padding and the authentication tag.
const MAX_RECORD_BYTES: usize = 5 + 16_384 + 2048;
/// The most plaintext that is encrypted for one write to the socket.
const MAX_SEALED_BYTES: usize = 256 * 1024;
/// The most plaintext that one TLS record can carry.
const RECORD_DATA_BYTES: usize = 16_384;
/// A buffer with more than this capacity is freed when it becomes empty.
const KEPT_CAPACITY: usize = 512;

/// Encrypts what a connection sends, and decrypts what it receives.
pub trait RecordLayer: Send {
    /// Decrypts the complete records in `bytes` in place, and moves their plaintext to the
    /// beginning of `bytes`.
    ///
    /// # Errors
    /// The peer has violated the protocol, or, with `ErrorKind::Unsupported`, has changed to a key
    /// that an imported layer cannot derive. The connection must be closed.
    fn open(&mut self, bytes: &mut [u8]) -> io::Result<Decrypted>;

    /// Encrypts `data`, and appends the resulting TLS records to `records`.
    ///
    /// # Errors
    /// `ErrorKind::Unsupported` if the key has reached its usage limit, and cannot be updated. The
    /// connection must be closed.
    fn seal(&mut self, data: &[u8], records: &mut Vec<u8>) -> io::Result<()>;

    /// Appends a `close_notify` alert.
    fn seal_close_notify(&mut self, records: &mut Vec<u8>);

    /// Returns the peer's certificates, leaf first, each as a byte string of [`crate::fields`].
    fn peer_chain(&self) -> &Arc<[u8]>;

    /// Appends the state from which another process can continue. It includes the keys.
    fn export(&self, out: &mut Vec<u8>);
}

/// The result of [`RecordLayer::open`], which describes the buffer after the call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decrypted {
    /// The number of plaintext bytes at the beginning of the buffer.
    pub data: usize,
    /// The number of bytes at the end of the buffer that belong to an incomplete record. The caller
    /// must pass these bytes to `open` again, followed by the next bytes from the socket.
    pub incomplete: usize,
    /// Whether the peer has closed its side of the TLS session, so that no more data follows.
    pub has_ended: bool,
}

/// The record layer and the buffers of one encrypted connection.
pub struct Encrypted {
    record_layer: Box<dyn RecordLayer>,
    /// The received ciphertext of a record whose end has not arrived yet.
    incomplete: Vec<u8>,
    /// Plaintext that the caller has not read yet. The next read returns it first.
    unread_plaintext: Vec<u8>,
    /// The ciphertext of the current write. `sealed[sent..]` still has to be written to the socket.
    sealed: Vec<u8>,
    /// The number of bytes at the beginning of `sealed` that the socket has accepted.
    sent: usize,
    /// The length of the plaintext from which `sealed` was made; 0 if no write is in progress.
    /// [`Self::write`] reports this length to the caller once the socket has accepted all of
    /// `sealed`.
    pending_plaintext: usize,
    /// Whether the peer has closed the TLS session or the TCP connection. Reads then return end of
    /// file, after any buffered plaintext.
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
        unread_plaintext: Vec<u8>,
        incomplete: Vec<u8>,
    ) -> Self {
        Self {
            record_layer,
            incomplete,
            unread_plaintext,
            sealed: Vec::new(),
            sent: 0,
            pending_plaintext: 0,
            has_ended: false,
        }
    }

    /// Returns [`RecordLayer::peer_chain`].
    pub fn peer_chain(&self) -> &Arc<[u8]> {
        self.record_layer.peer_chain()
    }

    /// Appends the state of the record layer, with its keys, and then the buffers. Unsent records
    /// stay encrypted, because their sequence numbers are used up.
    pub fn export(&self, out: &mut Vec<u8>) {
        // No `..`, so that the compiler flags a new field.
        let Self {
            record_layer,
            incomplete,
            unread_plaintext,
            sealed,
            sent,
            pending_plaintext,
            has_ended,
        } = self;

        record_layer.export(out);
        put_bytes(out, incomplete);
        put_bytes(out, unread_plaintext);
        put_bytes(out, &sealed[*sent..]);
        put_length(out, *pending_plaintext);
        out.push((*has_ended).into());
    }

    /// Continues an exported connection. `input` is what follows the state of the record layer.
    /// Returns `None` if it is corrupt.
    pub fn import(record_layer: Box<dyn RecordLayer>, mut input: &[u8]) -> Option<Self> {
        let incomplete = take_bytes(&mut input).filter(|bytes| bytes.len() < MAX_RECORD_BYTES)?;
        let imported = Self {
            record_layer,
            incomplete: incomplete.to_vec(),
            unread_plaintext: take_bytes(&mut input)?.to_vec(),
            sealed: take_bytes(&mut input)?.to_vec(),
            sent: 0,
            pending_plaintext: take_length(&mut input)?,
            has_ended: take_flag(&mut input)?,
        };
        input.is_empty().then_some(imported)
    }

    /// Returns how many of the caller's unsent bytes are already encrypted.
    pub fn pending_plaintext(&self) -> usize {
        self.pending_plaintext
    }

    /// Whether the next read would return buffered plaintext or end of file. No poll event
    /// announces either, because this layer has already taken the bytes from the socket.
    pub(crate) fn has_more(&self) -> bool {
        self.has_ended || !self.unread_plaintext.is_empty()
    }

    /// Reads plaintext until the socket is empty or `into` is full. As on a plain socket, a short
    /// read therefore tells the caller that it can wait for the next poll event.
    pub(crate) fn read(&mut self, socket: &mut impl Read, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = self.take_unread_plaintext(into);
        while filled < into.len() && !self.has_ended {
            let rest = &mut into[filled..];
            // A record can only be decrypted as a whole. If the rest of the caller's buffer may be
            // too small for one, decrypt in a temporary buffer, and keep the plaintext that does
            // not fit.
            let needs_scratch = rest.len() < MAX_RECORD_BYTES;
            let received = if needs_scratch {
                let mut scratch = vec![0; MAX_RECORD_BYTES];
                let received = self.receive(socket, &mut scratch);
                if let Ok(Received { data, .. }) = &received {
                    self.unread_plaintext.extend_from_slice(&scratch[..*data]);
                }
                received
            } else {
                self.receive(socket, rest)
            };

            let Received { data, is_drained } = match received {
                Ok(received) => received,
                Err(error) if filled > 0 && error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };

            filled +=
                if needs_scratch { self.take_unread_plaintext(&mut into[filled..]) } else { data };
            if is_drained && filled > 0 {
                break;
            }
        }
        Ok(filled)
    }

    /// Moves as much buffered plaintext as fits to `into`, and returns its length.
    fn take_unread_plaintext(&mut self, into: &mut [u8]) -> usize {
        let count = self.unread_plaintext.len().min(into.len());
        if count > 0 {
            into[..count].copy_from_slice(&self.unread_plaintext[..count]);
            self.unread_plaintext.drain(..count);
            free_if_empty(&mut self.unread_plaintext);
        }
        count
    }

    /// Reads the socket once, and decrypts the complete records. `buffer` must have room for a
    /// whole record. The plaintext is at its beginning afterwards.
    fn receive(&mut self, socket: &mut impl Read, buffer: &mut [u8]) -> io::Result<Received> {
        let incomplete_bytes = self.incomplete.len();
        buffer[..incomplete_bytes].copy_from_slice(&self.incomplete);
        let count = socket.read(&mut buffer[incomplete_bytes..])?;
        // End of file counts as a normal close, because many clients send no `close_notify`.
        self.has_ended = count == 0;

        let received = &mut buffer[..incomplete_bytes + count];
        let Decrypted { data, incomplete, has_ended } = self.record_layer.open(received)?;
        self.has_ended |= has_ended;

        self.incomplete.clear();
        if incomplete > 0 {
            self.incomplete.extend_from_slice(&received[received.len() - incomplete..]);
        }
        free_if_empty(&mut self.incomplete);
        Ok(Received { data, is_drained: incomplete_bytes + count < buffer.len() })
    }

    /// Returns the number of ciphertext bytes that still have to be written to the socket.
    pub(crate) fn sealed_bytes(&self) -> usize {
        self.sealed.len() - self.sent
    }

    /// Encrypts and sends the beginning of `slices`, and returns the number of plaintext bytes
    /// sent.
    ///
    /// After `WouldBlock`, the plaintext is already encrypted and may be partly sent. The caller
    /// must therefore pass the same bytes again. The repeated call does not read `slices`: it sends
    /// the remaining ciphertext, and returns the length of the plaintext that the first call
    /// encrypted.
    pub(crate) fn write(
        &mut self,
        socket: &mut impl Write,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let is_first_attempt = self.pending_plaintext == 0;
        if is_first_attempt {
            self.pending_plaintext = self.seal(slices)?;
        }

        if let Err(error) = self.send(socket) {
            // Thousands of slow connections may be blocked at the same time. To save memory, the
            // first failed attempt replaces the buffer by a copy of its unsent part.
            if is_first_attempt {
                self.sealed = self.sealed[self.sent..].to_vec();
                self.sent = 0;
            }
            return Err(error);
        }
        Ok(std::mem::take(&mut self.pending_plaintext))
    }

    /// Encrypts at most [`MAX_SEALED_BYTES`] of `slices` into `sealed`, and returns the number of
    /// plaintext bytes. Records are filled across slice boundaries, so that a short slice, such as
    /// a reply's header, does not become a record of its own.
    fn seal(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [data] = slices {
            let data = &data[..data.len().min(MAX_SEALED_BYTES)];
            self.record_layer.seal(data, &mut self.sealed)?;
            return Ok(data.len());
        }

        let mut count = 0;
        // `joined` collects plaintext until it fills a record. Whole records within one slice are
        // encrypted directly from that slice, without this copy.
        let mut joined = Vec::new();
        for slice in slices {
            let mut data = &slice[..slice.len().min(MAX_SEALED_BYTES - count)];
            count += data.len();
            if joined.len() + data.len() >= RECORD_DATA_BYTES {
                let (filling, rest) = data.split_at(RECORD_DATA_BYTES - joined.len());
                joined.extend_from_slice(filling);
                self.record_layer.seal(&joined, &mut self.sealed)?;
                joined.clear();

                let whole_record_bytes = rest.len() / RECORD_DATA_BYTES * RECORD_DATA_BYTES;
                let (records, rest) = rest.split_at(whole_record_bytes);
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

    /// Tries once to send `close_notify`, without blocking. Does nothing while a write is in
    /// progress.
    pub fn end(&mut self, socket: &mut impl Write) {
        if self.pending_plaintext == 0 {
            self.record_layer.seal_close_notify(&mut self.sealed);
            // An error is ignored, because the peer also sees that the TCP connection is closed.
            let _ = self.send(socket);
        }
    }

    /// Writes the unsent ciphertext to the socket, and clears `sealed` once all of it is written.
    fn send(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.sent < self.sealed.len() {
            match socket.write(&self.sealed[self.sent..])? {
                0 => return Err(ErrorKind::WriteZero.into()),
                count => self.sent += count,
            }
        }

        self.sent = 0;
        self.sealed.clear();
        free_if_empty(&mut self.sealed);
        Ok(())
    }
}

/// The result of one read from the socket.
struct Received {
    /// The number of plaintext bytes at the beginning of the buffer.
    data: usize,
    /// Whether the read was short, which means that the socket is empty now.
    is_drained: bool,
}

/// Frees the memory of a large buffer if it is empty.
fn free_if_empty(buffer: &mut Vec<u8>) {
    if buffer.is_empty() && buffer.capacity() > KEPT_CAPACITY {
        *buffer = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Puts a `|` behind the data of each record.
    #[derive(Default)]
    struct DelimitedRecords {
        peer_chain: Arc<[u8]>,
    }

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

        fn peer_chain(&self) -> &Arc<[u8]> {
            &self.peer_chain
        }

        fn export(&self, _out: &mut Vec<u8>) {}
    }

    #[test]
    fn vectored_writes_fill_tls_records_and_buffer_only_unsent_bytes() {
        let parts = [vec![1; 24], vec![2; 40_000], vec![3; 68], vec![4; 9_100]];
        let slices = parts.each_ref().map(|part| IoSlice::new(part));
        let mut encrypted =
            Encrypted::new(Box::<DelimitedRecords>::default(), Vec::new(), Vec::new());
        let mut sent = vec![0; 49_000];
        assert!(encrypted.write(&mut &mut sent[..], &slices).is_err(), "the socket is full");
        assert_eq!((encrypted.sealed_bytes(), encrypted.sealed.capacity()), (196, 196));
        assert_eq!(encrypted.write(&mut sent, &slices[..1]).expect("there is room"), 49_192);
        let mut expected = Vec::new();
        DelimitedRecords::default().seal(&parts.concat(), &mut expected).expect("it cannot fail");
        assert!(sent == expected);
    }

    #[test]
    fn imported_layer_continues_a_blocked_write_without_encrypting_it_again() {
        let layer = Box::<DelimitedRecords>::default;
        let mut original = Encrypted::new(layer(), b"unread".to_vec(), b"partial".to_vec());
        let slices = [IoSlice::new(b"response")];
        let mut sent = vec![0; 3];
        assert!(original.write(&mut &mut sent[..], &slices).is_err(), "the socket is full");
        assert!(original.write(&mut &mut [0; 2][..], &slices).is_err(), "it is full again");
        sent.extend_from_slice(b"po");

        let mut state = Vec::new();
        original.export(&mut state);
        let mut imported = Encrypted::import(layer(), &state).expect("a valid state");
        assert_eq!(imported.write(&mut sent, &slices).expect("there is room"), 8);
        assert_eq!(sent, b"response|");
        assert_eq!(imported.unread_plaintext, b"unread");
        assert_eq!(imported.incomplete, b"partial");

        for length in 0..state.len() {
            assert!(Encrypted::import(layer(), &state[..length]).is_none(), "{length}");
        }
    }
}
