//! Finds the end of a snapshot's body while it arrives, since leaders send it without its length.
//! [`crate::snapshot`] reads the content.
//!
//! The *body* is the part of a snapshot between its header and its checksums: sessions, ACLs,
//! nodes, and the path "/" as the terminator. The scanner works in steps. Each step *skips* bytes
//! whose content does not matter, and then *gathers* the few bytes that it must decode, such as the
//! next length field.

/// The part of the body that the scanner expects next. The numbers in the variants count the ACLs
/// and ACL entries that are left, including the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// Number of sessions.
    SessionCount,
    /// Sessions, each with id and timeout.
    Sessions,
    /// Number of ACLs.
    AclCount,
    /// Id of an ACL, and the number of its entries.
    Acl(u32),
    /// Permissions of an entry, and the length of its scheme.
    Entry { acls: u32, entries: u32 },
    /// Scheme of an entry, and the length of its id.
    Scheme { acls: u32, entries: u32 },
    /// Id of an entry.
    Id { acls: u32, entries: u32 },
    /// Length of a node's path.
    PathLength,
    /// Path that may be the terminator.
    Path,
    /// Length of a node's data, after skipping the path if that cannot be the terminator.
    DataLength,
    /// Data, id of the ACL, and Stat.
    Data,
}

/// The bytes are not the body of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed snapshot data")]
pub struct MalformedBody;

/// The size of a count or length field.
const INT_BYTES: usize = 4;
/// The size of a session's record: an 8-byte id and a 4-byte timeout.
const SESSION_BYTES: u64 = 8 + 4;
const ACL_ID_BYTES: u64 = 8;
const PERMISSIONS_BYTES: u64 = 4;
/// Length of an ACL's id and a `StatPersisted`.
const AFTER_DATA_BYTES: u64 = ACL_ID_BYTES + 60;
/// The path that terminates the body. It cannot be mistaken for the root, whose path in a snapshot
/// is "".
const END: &[u8] = b"/";

/// Finds the end of a body.
pub struct BodyScanner {
    part: Part,
    /// The number of bytes that must still be skipped before gathering begins.
    skip: u64,
    /// The bytes that the next step decodes, as far as they have arrived.
    gathered: Vec<u8>,
    /// Number of bytes that the next step needs.
    wanted: usize,
}

impl Default for BodyScanner {
    fn default() -> Self {
        Self { part: Part::SessionCount, skip: 0, gathered: Vec::new(), wanted: INT_BYTES }
    }
}

impl BodyScanner {
    /// Scans the next piece. Returns `Some(n)` if the body ends after the first `n` bytes of
    /// `piece`, and `None` if it continues.
    ///
    /// # Errors
    /// A count or length is negative.
    pub fn feed(&mut self, piece: &[u8]) -> Result<Option<usize>, MalformedBody> {
        let mut at = 0;
        loop {
            let passed = self.skip.min((piece.len() - at) as u64);
            self.skip -= passed;
            at += passed as usize;
            if self.skip > 0 {
                return Ok(None);
            }

            let taken = (self.wanted - self.gathered.len()).min(piece.len() - at);
            self.gathered.extend_from_slice(&piece[at..at + taken]);
            at += taken;
            if self.gathered.len() < self.wanted {
                return Ok(None);
            }

            let is_end = self.step()?;
            self.gathered.clear();
            if is_end {
                return Ok(Some(at));
            }
        }
    }

    /// Decodes the last four gathered bytes.
    fn number(&self) -> i32 {
        let bytes = self.gathered.last_chunk::<INT_BYTES>().expect("numbers have four bytes");
        i32::from_be_bytes(*bytes)
    }

    fn count(&self) -> Result<u32, MalformedBody> {
        u32::try_from(self.number()).map_err(|_| MalformedBody)
    }

    /// Decodes a length, which is 0 for null.
    fn length(&self) -> Result<u64, MalformedBody> {
        match self.number() {
            -1 => Ok(0),
            n => u64::try_from(n).map_err(|_| MalformedBody),
        }
    }

    /// Expects this part next: `skip` bytes to ignore, then `wanted` bytes to gather.
    fn expect(&mut self, part: Part, skip: u64, wanted: usize) {
        self.part = part;
        self.skip = skip;
        self.wanted = wanted;
    }

    /// Expects the next of `left` remaining ACLs, or the first node if no ACL remains.
    fn next_acl(&mut self, left: u32) {
        match left {
            0 => self.expect(Part::PathLength, 0, INT_BYTES),
            left => self.expect(Part::Acl(left), ACL_ID_BYTES, INT_BYTES),
        }
    }

    /// Expects the next of `left` remaining entries of the current ACL, or the next ACL if no entry
    /// remains. `acls` counts the remaining ACLs, including the current one.
    fn next_entry(&mut self, acls: u32, left: u32) {
        match left {
            0 => self.next_acl(acls - 1),
            entries => self.expect(Part::Entry { acls, entries }, PERMISSIONS_BYTES, INT_BYTES),
        }
    }

    /// Handles the gathered bytes. Returns true at the end of the body.
    fn step(&mut self) -> Result<bool, MalformedBody> {
        match self.part {
            Part::SessionCount => {
                let count = self.count()?;
                self.expect(Part::Sessions, u64::from(count) * SESSION_BYTES, 0);
            }
            Part::Sessions => self.expect(Part::AclCount, 0, INT_BYTES),
            Part::AclCount => {
                let count = self.count()?;
                self.next_acl(count);
            }
            Part::Acl(acls) => {
                // An ACL may be null.
                let entries = if self.number() == -1 { 0 } else { self.count()? };
                self.next_entry(acls, entries);
            }
            Part::Entry { acls, entries } => {
                let length = self.length()?;
                self.expect(Part::Scheme { acls, entries }, length, INT_BYTES);
            }
            Part::Scheme { acls, entries } => {
                let length = self.length()?;
                self.expect(Part::Id { acls, entries }, length, 0);
            }
            Part::Id { acls, entries } => self.next_entry(acls, entries - 1),
            Part::PathLength => {
                let length = self.length()?;
                // Only a path as long as the terminator must be examined. Any other path is
                // skipped.
                if length == END.len() as u64 {
                    self.expect(Part::Path, 0, END.len());
                } else {
                    self.expect(Part::DataLength, length, INT_BYTES);
                }
            }
            Part::Path => {
                if self.gathered == END {
                    return Ok(true);
                }
                self.expect(Part::DataLength, 0, INT_BYTES);
            }
            Part::DataLength => {
                let length = self.length()?;
                self.expect(Part::Data, length + AFTER_DATA_BYTES, 0);
            }
            Part::Data => self.expect(Part::PathLength, 0, INT_BYTES),
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Tree, TreeOptions};

    fn body() -> Vec<u8> {
        let mut tree = Tree::new(TreeOptions::default());
        let mut view = tree.begin_view();
        let mut bytes = Vec::new();
        while !view.next_chunk(&tree, &mut bytes, 1 << 16) {}
        tree.end_view(view);
        bytes
    }

    #[test]
    fn the_end_of_a_snapshot_is_found_with_any_chunk_size() {
        let body = body();
        let mut stream = body.clone();
        stream.extend_from_slice(b"\0\0\0\x0aBenWasHere");
        for size in 1..=stream.len() {
            let mut scanner = BodyScanner::default();
            let mut passed = 0;
            let end = stream.chunks(size).find_map(|piece| {
                let found = scanner.feed(piece).expect("a body");
                passed += found.unwrap_or(piece.len());
                found.map(|_| passed)
            });
            assert_eq!(end, Some(body.len()), "pieces of {size}");
        }
    }

    #[test]
    fn a_snapshot_with_negative_counts_is_rejected() {
        assert_eq!(BodyScanner::default().feed(&[0xff, 0xff, 0xff, 0xff]), Err(MalformedBody));
        assert_eq!(BodyScanner::default().feed(&[0, 0, 0, 0, 0x80, 0, 0, 0]), Err(MalformedBody));
    }
}
