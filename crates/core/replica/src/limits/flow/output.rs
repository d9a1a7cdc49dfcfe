//! The send buffer of a client connection. Large payloads are shared with other connections by
//! reference, between the connection's own bytes. An [`OutputAccount`] charges the memory of many
//! such buffers to the server-wide budget.
//!
//! A buffer is a queue of immutable *pieces*, followed by a *tail* to which new frames are
//! appended. A piece is either owned by the connection or shared.

use crate::limits::Budget;
use crate::wire::frame::SharedPart;
use oxkeeper_tree::shared::{MemoryAccount, Shared};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::sync::Arc;

/// An empty tail keeps at most this much capacity for reuse.
const KEPT_CAPACITY: usize = 4096;
/// An unsent tail of at least this length is turned into a piece. A long backlog thus consists of
/// many pieces, each of which is freed once it is sent, instead of one buffer that is copied
/// whenever it grows.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum number of pieces in one system call.
const MAX_SLICES: usize = 64;

/// The unshared memory of one reactor's outputs. Shared parts are charged to the budget separately,
/// once each.
#[derive(Debug)]
pub struct OutputAccount {
    account: Arc<MemoryAccount>,
    bytes: usize,
    /// The value of `bytes`, rounded down, that was last reported to `account`.
    reported_bytes: usize,
    /// A bit mask that rounds `bytes` down to a multiple of about a thousandth of the budget. Only
    /// a change of the rounded value is reported, because each report writes to a cache line that
    /// all reactors read.
    report_mask: usize,
}

impl OutputAccount {
    /// Creates an empty account that reports to `budget`.
    pub fn new(budget: &Budget) -> Self {
        let report_mask = !((budget.max_bytes() / 1024).next_power_of_two() - 1);
        Self { account: budget.account.clone(), bytes: 0, reported_bytes: 0, report_mask }
    }

    /// Updates the server-wide account if the rounded size has changed since the last report.
    #[inline]
    pub(crate) fn report(&mut self) {
        let bytes = self.bytes & self.report_mask;
        if bytes != self.reported_bytes {
            self.account.replace(std::mem::replace(&mut self.reported_bytes, bytes), bytes);
        }
    }
}

/// The memory that one send buffer retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retained {
    /// The bytes that would be freed if this buffer and all others that share its parts were
    /// dropped.
    pub total_bytes: usize,
    /// Like `total_bytes`, but each shared part is divided by the number of its holders.
    pub share_bytes: usize,
}

#[derive(Debug)]
enum Piece {
    Own(Box<[u8]>),
    Shared(Shared),
}

impl Piece {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }

    /// Returns the bytes that the piece is charged in the reactor's account until it is fully sent.
    fn own_bytes(&self) -> usize {
        size_of::<Self>() + if let Self::Own(bytes) = self { bytes.len() } else { 0 }
    }
}

/// The unsent bytes of one connection. The caller limits them by [`Self::pending_bytes`], and calls
/// [`Self::clear`] when the connection ends.
#[derive(Debug, Default)]
pub struct Output {
    /// The pieces, which are sent before the tail.
    pieces: VecDeque<Piece>,
    /// Bytes of the first piece that are already sent.
    offset: usize,
    /// Unsent bytes in all pieces.
    piece_bytes: usize,
    tail: Vec<u8>,
    /// Bytes charged to the account for the tail and the stream's own buffer, by the last `settle`.
    charged_bytes: usize,
}

/// What remains after [`Output::send`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// All bytes are sent.
    All,
    /// The byte limit of the call was reached. The socket is not full, so no writable event will
    /// come, and the caller must send again itself.
    Part,
    /// The socket is full. The rest must wait for a writable event.
    WouldBlock,
}

impl Output {
    /// Returns the buffer to which new frames are appended. None of its bytes has been sent.
    #[inline]
    pub fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Returns the number of unsent bytes, shared ones included.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        self.piece_bytes + self.tail.len()
    }

    /// Returns a copy of the unshared unsent bytes, and the shared parts with their positions in
    /// that copy, as [`Self::splice`] takes them.
    pub fn export(&self) -> (Vec<u8>, Vec<SharedPart>) {
        let mut own = Vec::new();
        let mut shared_parts = Vec::new();
        for (piece, unsent) in self.pieces.iter().zip(self.slices()) {
            match piece {
                Piece::Own(_) => own.extend_from_slice(unsent),
                Piece::Shared(part) => shared_parts
                    .extend(part.skip(part.len() - unsent.len()).map(|rest| (own.len(), rest))),
            }
        }
        own.extend_from_slice(&self.tail);
        (own, shared_parts)
    }

    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let mut offset = self.offset;
        let pieces = self.pieces.iter().map(move |piece| {
            // Only the first piece can be partly sent.
            let sent_bytes = std::mem::take(&mut offset);
            &piece.bytes()[sent_bytes..]
        });
        pieces.chain([&self.tail[..]])
    }

    /// Returns the memory that this buffer retains, as of the last [`Self::settle`].
    pub fn retained(&self) -> Retained {
        let own_bytes =
            self.charged_bytes + self.pieces.iter().map(Piece::own_bytes).sum::<usize>();
        let mut retained = Retained { total_bytes: own_bytes, share_bytes: own_bytes };
        for piece in &self.pieces {
            if let Piece::Shared(part) = piece {
                retained.total_bytes += part.charged_bytes();
                retained.share_bytes += part.charged_bytes().div_ceil(part.holders());
            }
        }
        retained
    }

    /// Inserts shared parts at these positions of the tail, which must ascend.
    pub fn splice(&mut self, parts: impl Iterator<Item = SharedPart>, account: &mut OutputAccount) {
        let mut from = 0;
        for (at, part) in parts {
            self.push_own(self.tail[from..at].to_vec(), account);
            self.push(Piece::Shared(part), account);
            from = at;
        }
        self.tail.drain(..from);
        self.tail.shrink_to(KEPT_CAPACITY);
    }

    /// Updates the account with the current size of the tail. `other_bytes` is output that the
    /// stream holds in its own buffer, such as an encrypted TLS record, and is charged too.
    pub fn settle(&mut self, other_bytes: usize, account: &mut OutputAccount) {
        if self.tail.len() >= PIECE_BYTES {
            self.end_tail(account);
        }
        let charged_bytes = self.tail.len() + other_bytes;
        account.bytes = account.bytes + charged_bytes - self.charged_bytes;
        self.charged_bytes = charged_bytes;
    }

    /// Drops all bytes.
    pub fn clear(&mut self, account: &mut OutputAccount) {
        debug_assert_eq!(self.slices().map(<[u8]>::len).sum::<usize>(), self.pending_bytes());
        let Self { pieces, charged_bytes, .. } = std::mem::take(self);
        account.bytes -= charged_bytes + pieces.iter().map(Piece::own_bytes).sum::<usize>();
    }

    /// Sends up to about `max_total_bytes` bytes, at most `max_write_bytes` with each call.
    ///
    /// # Errors
    /// The connection is broken.
    #[inline]
    pub fn send(
        &mut self,
        stream: &mut impl Write,
        max_write_bytes: usize,
        max_total_bytes: usize,
        account: &mut OutputAccount,
    ) -> io::Result<Sent> {
        let mut sent = 0;
        while self.pending_bytes() > 0 {
            if sent >= max_total_bytes {
                return Ok(Sent::Part);
            }
            let written = if self.piece_bytes == 0 && self.tail.len() <= max_write_bytes {
                stream.write(&self.tail)
            } else {
                self.write_pieces(stream, max_write_bytes)
            };

            match written {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) if self.piece_bytes == 0 && count == self.tail.len() => self.tail.clear(),
                Ok(count) => {
                    self.advance(count, account);
                    sent += count;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Sent::WouldBlock),
                Err(error) => return Err(error),
            }
        }

        // Everything is sent. Release the charge and any memory that a backlog has left, but keep a
        // small tail for the next reply.
        if self.charged_bytes > 0
            || self.tail.capacity() > KEPT_CAPACITY
            || self.pieces.capacity() > 0
        {
            self.clear(account);
        }
        Ok(Sent::All)
    }

    #[inline(never)]
    fn write_pieces(&self, stream: &mut impl Write, mut max_bytes: usize) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); MAX_SLICES];
        let mut count = 0;
        for part in self.slices().take(MAX_SLICES) {
            let part = &part[..part.len().min(max_bytes)];
            if part.is_empty() {
                break;
            }
            slices[count] = IoSlice::new(part);
            count += 1;
            max_bytes -= part.len();
        }

        stream.write_vectored(&slices[..count])
    }

    /// Drops the first `count` bytes, which have been sent.
    #[inline(never)]
    fn advance(&mut self, count: usize, account: &mut OutputAccount) {
        if count > self.piece_bytes {
            self.end_tail(account);
        }

        self.piece_bytes -= count;
        self.offset += count;
        while let Some(piece) =
            self.pieces.front().filter(|piece| self.offset >= piece.bytes().len())
        {
            self.offset -= piece.bytes().len();
            account.bytes -= piece.own_bytes();
            self.pieces.pop_front();
        }
    }

    /// Turns the tail into a piece.
    fn end_tail(&mut self, account: &mut OutputAccount) {
        let tail = std::mem::take(&mut self.tail);
        self.push_own(tail, account);
    }

    fn push_own(&mut self, bytes: Vec<u8>, account: &mut OutputAccount) {
        // A long piece is stored as a shared one, even with a single holder. The budget caps what
        // one shared block counts, so a single huge reply cannot exceed the budget by itself.
        let is_long = bytes.len() >= PIECE_BYTES;
        let piece =
            if is_long { Piece::Shared(Shared::new(bytes)) } else { Piece::Own(bytes.into()) };
        self.push(piece, account);
    }

    fn push(&mut self, piece: Piece, account: &mut OutputAccount) {
        if piece.bytes().is_empty() {
            return;
        }
        if let Piece::Shared(part) = &piece {
            part.charge_to(&account.account);
        }
        self.piece_bytes += piece.bytes().len();
        account.bytes += piece.own_bytes();
        self.pieces.push_back(piece);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes a limited number of bytes.
    #[derive(Default)]
    struct Socket {
        taken: Vec<u8>,
        room: usize,
    }

    impl Write for Socket {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.write_vectored(&[IoSlice::new(bytes)])
        }

        fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
            let before = self.taken.len();
            self.taken.extend(slices.iter().flat_map(|slice| slice.iter()).take(self.room));
            let count = self.taken.len() - before;
            self.room -= count;
            if count == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(count) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn partial_socket_writes_preserve_byte_order() {
        for (room, max_write_bytes) in [(1, 9), (7, 1 << 20), (2999, 1000), (70_001, 1 << 20)] {
            let (budget, shared) =
                (Budget::default(), Shared::new((0..3000).map(|at| (at % 251) as u8).collect()));
            let (mut output, mut account) = (Output::default(), OutputAccount::new(&budget));
            let (mut socket, mut expected) = (Socket::default(), Vec::new());
            for round in 0..100_usize {
                let own = vec![round as u8; [0, 5, 300, 0, 70_000][round % 5] / (1 + round / 10)];
                output.tail().extend(&own);
                expected.extend(&own);
                if round % 3 == 0 {
                    let at = output.tail().len();
                    output.tail().push(b'!');
                    let parts = [(at, shared.clone()), (at, shared.clone())];
                    output.splice(parts.into_iter(), &mut account);
                    expected.extend([&shared[..], &shared, b"!"].concat());
                }
                socket.room = room;
                output.send(&mut socket, max_write_bytes, 2000, &mut account).expect("no failure");
                output.settle(round, &mut account);
                assert_eq!(output.pending_bytes(), expected.len() - socket.taken.len());
                let (mut exported, mut shared_parts) = output.export();
                crate::wire::frame::inline_shared_parts(&mut exported, &mut shared_parts);
                assert!(exported == expected[socket.taken.len()..]);
            }
            socket.room = usize::MAX;
            let sent = output.send(&mut socket, max_write_bytes, usize::MAX, &mut account);
            assert_eq!((sent.expect("no failure"), account.bytes), (Sent::All, 0));
            drop(shared);
            assert!(socket.taken == expected && budget.used_bytes() == 0, "{room}");
        }
    }

    #[test]
    fn shared_output_is_charged_once_until_its_last_connection_closes() {
        let budget = Budget::default();
        let mut reactors: Vec<_> =
            (0..50).map(|_| (Output::default(), OutputAccount::new(&budget))).collect();
        for (output, account) in &mut reactors {
            output.splice([(0, budget.intern(&[1; 50_000]))].into_iter(), account);
        }
        let own = size_of::<Piece>();
        assert_eq!(
            reactors[0].0.retained(),
            Retained { total_bytes: own + 50_000, share_bytes: own + 1000 }
        );
        for (output, account) in &mut reactors {
            assert_eq!(budget.used_bytes(), 50_000);
            output.clear(account);
        }
        assert_eq!(budget.used_bytes(), 0);
    }
}
