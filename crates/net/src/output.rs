//! The output of a client's connection: bytes of its own, and between them large parts that it
//! shares with other connections. A [`Ledger`] adds up the memory of many outputs.

use bytes::{Buf as _, Bytes};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind, IoSlice, Write};

/// A larger tail is freed when it is empty.
const KEPT_CAPACITY: usize = 4096;
/// A tail of this length that has to wait becomes a piece. A long backlog is then freed bit by bit,
/// and never copied to grow.
const PIECE_BYTES: usize = 64 << 10;
/// Pieces in one system call.
const MOST_SLICES: usize = 64;

/// The memory that some outputs hold. A part that several of them share counts once.
#[derive(Debug)]
pub struct Ledger {
    bytes: usize,
    most_for_piece: usize,
    /// Number of holders of each shared part, by its address.
    holders: HashMap<usize, usize>,
}

impl Ledger {
    /// No piece counts for more than `most_for_piece` bytes, so that a single very large reply
    /// cannot use up a budget.
    pub fn new(most_for_piece: usize) -> Self {
        Self { bytes: 0, most_for_piece, holders: HashMap::new() }
    }

    /// Returns the sum, as of the last [`Output::settle`] of each output.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn add(&mut self, unsent: Bytes, is_shared: bool) -> Piece {
        let counted = unsent.len().min(self.most_for_piece);
        let address = is_shared.then(|| unsent.as_ptr().addr());
        let is_first = address.is_none_or(|address| {
            let holders = self.holders.entry(address).or_default();
            *holders += 1;
            *holders == 1
        });
        self.bytes += if is_first { counted } else { 0 };
        Piece { unsent, counted, address }
    }

    fn remove(&mut self, piece: &Piece) {
        if let Some(Entry::Occupied(mut holders)) = piece.address.map(|at| self.holders.entry(at)) {
            *holders.get_mut() -= 1;
            if *holders.get() > 0 {
                return;
            }
            holders.remove();
        }
        self.bytes -= piece.counted;
    }
}

#[derive(Debug)]
struct Piece {
    unsent: Bytes,
    /// What it counts in the ledger until all of it is sent.
    counted: usize,
    /// Where a shared part begins.
    address: Option<usize>,
}

/// The unsent bytes of one connection. The caller limits them by [`Self::pending_bytes`], and calls
/// [`Self::clear`] when the connection ends.
#[derive(Debug, Default)]
pub struct Output {
    /// What comes before the tail.
    pieces: VecDeque<Piece>,
    piece_bytes: usize,
    tail: Vec<u8>,
    /// What it counts in the ledger besides its pieces.
    counted: usize,
}

/// What [`Output::send`] has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// Nothing.
    All,
    /// Bytes that the socket may take at once. They cause no event.
    Part,
    /// Bytes that have to wait for a writable event.
    WouldBlock,
}

impl Output {
    /// Returns the last bytes, to append only.
    #[inline]
    pub fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Returns the number of unsent bytes, shared ones included.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        self.piece_bytes + self.tail.len()
    }

    /// Appends a copy of the unsent bytes.
    pub fn copy_to(&self, out: &mut Vec<u8>) {
        self.pieces.iter().for_each(|piece| out.extend_from_slice(&piece.unsent));
        out.extend_from_slice(&self.tail);
    }

    /// Inserts shared parts at these positions of the tail, which must ascend. Parts that begin at
    /// the same address must have the same length.
    pub fn splice(&mut self, parts: impl Iterator<Item = (usize, Bytes)>, ledger: &mut Ledger) {
        let mut from = 0;
        for (at, part) in parts {
            self.push(Bytes::copy_from_slice(&self.tail[from..at]), false, ledger);
            self.push(part, true, ledger);
            from = at;
        }
        self.tail.drain(..from);
        self.tail.shrink_to(KEPT_CAPACITY);
    }

    /// Enters what is left to send in the ledger, with the `other_bytes` that the stream holds.
    pub fn settle(&mut self, other_bytes: usize, ledger: &mut Ledger) {
        if self.tail.len() >= PIECE_BYTES {
            self.end_tail(ledger);
        }
        let counted = self.tail.len() + other_bytes;
        ledger.bytes = ledger.bytes + counted - std::mem::replace(&mut self.counted, counted);
    }

    /// Drops all bytes.
    pub fn clear(&mut self, ledger: &mut Ledger) {
        let Self { pieces, counted, .. } = std::mem::take(self);
        pieces.iter().for_each(|piece| ledger.remove(piece));
        ledger.bytes -= counted;
    }

    /// Sends up to about `in_all` bytes, at most `at_once` with each call.
    ///
    /// # Errors
    /// The connection is broken.
    #[inline]
    pub fn send(
        &mut self,
        stream: &mut impl Write,
        at_once: usize,
        in_all: usize,
        ledger: &mut Ledger,
    ) -> io::Result<Sent> {
        let mut sent = 0;
        while self.pending_bytes() > 0 {
            if sent >= in_all {
                return Ok(Sent::Part);
            }
            let written = if self.piece_bytes == 0 && self.tail.len() <= at_once {
                stream.write(&self.tail)
            } else {
                self.write_pieces(stream, at_once)
            };
            match written {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) if self.piece_bytes == 0 && count == self.tail.len() => self.tail.clear(),
                Ok(count) => {
                    self.advance(count, ledger);
                    sent += count;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Sent::WouldBlock),
                Err(error) => return Err(error),
            }
        }
        if self.counted > 0 || self.tail.capacity() > KEPT_CAPACITY || self.pieces.capacity() > 0 {
            self.clear(ledger);
        }
        Ok(Sent::All)
    }

    #[inline(never)]
    fn write_pieces(&self, stream: &mut impl Write, mut most_bytes: usize) -> io::Result<usize> {
        let parts = self.pieces.iter().map(|piece| &piece.unsent[..]).chain([&self.tail[..]]);
        let (mut slices, mut count) = ([IoSlice::new(&[]); MOST_SLICES], 0);
        for part in parts.take(MOST_SLICES) {
            let part = &part[..part.len().min(most_bytes)];
            if part.is_empty() {
                break;
            }
            slices[count] = IoSlice::new(part);
            count += 1;
            most_bytes -= part.len();
        }
        stream.write_vectored(&slices[..count])
    }

    #[inline(never)]
    fn advance(&mut self, mut count: usize, ledger: &mut Ledger) {
        if count > self.piece_bytes {
            self.end_tail(ledger);
        }
        self.piece_bytes -= count;
        while let Some(piece) = self.pieces.front_mut() {
            if count < piece.unsent.len() {
                return piece.unsent.advance(count);
            }
            count -= piece.unsent.len();
            ledger.remove(piece);
            self.pieces.pop_front();
        }
    }

    fn end_tail(&mut self, ledger: &mut Ledger) {
        let tail = std::mem::take(&mut self.tail).into_boxed_slice();
        self.push(tail.into(), false, ledger);
    }

    fn push(&mut self, bytes: Bytes, is_shared: bool, ledger: &mut Ledger) {
        if !bytes.is_empty() {
            self.piece_bytes += bytes.len();
            self.pieces.push_back(ledger.add(bytes, is_shared));
        }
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
    fn bytes_keep_their_order_however_the_socket_takes_them() {
        let shared: Bytes = (0..3000).map(|at| (at % 251) as u8).collect();
        for (room, at_once) in [(1, 9), (7, 1 << 20), (2999, 1000), (70_001, 1 << 20)] {
            let (mut output, mut ledger) = (Output::default(), Ledger::new(usize::MAX));
            let (mut socket, mut expected) = (Socket::default(), Vec::new());
            for round in 0..100_usize {
                let own = vec![round as u8; [0, 5, 300, 0, 70_000][round % 5] / (1 + round / 10)];
                output.tail().extend(&own);
                expected.extend(&own);
                if round % 3 == 0 {
                    let at = output.tail().len();
                    output.tail().push(b'!');
                    let parts = [(at, shared.clone()), (at, shared.clone())];
                    output.splice(parts.into_iter(), &mut ledger);
                    expected.extend([&shared[..], &shared, b"!"].concat());
                }
                socket.room = room;
                output.send(&mut socket, at_once, 2000, &mut ledger).expect("no failure");
                output.settle(round, &mut ledger);
                assert_eq!(output.pending_bytes(), expected.len() - socket.taken.len());
            }
            socket.room = usize::MAX;
            let sent = output.send(&mut socket, at_once, usize::MAX, &mut ledger);
            assert_eq!((sent.expect("no failure"), ledger.bytes()), (Sent::All, 0));
            assert!(socket.taken == expected && ledger.holders.is_empty(), "{room}");
        }
    }

    #[test]
    fn a_shared_part_counts_once_and_until_its_last_holder_ends() {
        let shared = Bytes::from(vec![1; 500_000]);
        for (most_for_piece, counted) in [(usize::MAX, 500_000), (1000, 1000)] {
            let mut ledger = Ledger::new(most_for_piece);
            let mut outputs: Vec<Output> = (0..100).map(|_| Output::default()).collect();
            for output in &mut outputs {
                output.tail().extend([0; 30]);
                output.splice([(20, shared.clone())].into_iter(), &mut ledger);
                output.settle(0, &mut ledger);
            }
            assert_eq!(ledger.bytes(), counted + 100 * 30);
            outputs[1..].iter_mut().for_each(|output| output.clear(&mut ledger));
            assert_eq!(ledger.bytes(), counted + 30);
            outputs[0].clear(&mut ledger);
            assert_eq!(ledger.bytes(), 0);
        }
    }
}
