//! Immutable bytes that replies share with each other and with the tree.
//!
//! Such bytes count in a [`MemoryAccount`] for exactly as long as replies alone keep them alive:
//! from the moment the tree replaces or deletes them until the last reply is sent. They count once,
//! however many threads hold them.

use super::heap::{Buffer, Heap};
use std::ops::Deref;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicU8, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};

/// Flag of a [`Block`]: the tree does not hold the bytes, so only replies keep them alive.
const NOT_IN_TREE: u8 = 1;
/// Flag of a [`Block`]: a reply has named the account in which the bytes count.
const HAS_ACCOUNT: u8 = 2;
/// Both flags. They can be set in either order, and the block counts in its account once both are
/// set.
const CHARGED: u8 = NOT_IN_TREE | HAS_ACCOUNT;

/// Counts the memory that queued replies hold. All reactors read it in each iteration of their
/// event loops, so it is aligned to share no cache line with other data.
#[derive(Debug)]
#[repr(align(128))]
pub struct MemoryAccount {
    /// The counted memory, in which each block counts for at most `max_block_bytes`.
    bytes: AtomicUsize,
    /// The bytes by which single blocks exceed `max_block_bytes`.
    oversize_bytes: AtomicUsize,
    /// The cap: the most that one shared allocation (a *block*) adds to `bytes`. Without a cap, a
    /// single reply that exceeds the server's whole budget could never be delivered.
    max_block_bytes: usize,
}

impl MemoryAccount {
    /// Creates an empty account. One shared allocation adds at most `max_block_bytes` to
    /// [`Self::capped_bytes`].
    pub fn new(max_block_bytes: usize) -> Self {
        Self { bytes: 0.into(), oversize_bytes: 0.into(), max_block_bytes }
    }

    /// Returns all counted memory, without the cap for single blocks.
    pub fn bytes(&self) -> usize {
        self.capped_bytes() + self.oversize_bytes.load(Relaxed)
    }

    /// Returns the counted memory, with each shared allocation counted only up to the cap given to
    /// [`Self::new`].
    #[inline]
    pub fn capped_bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Changes the counted size of some unshared memory from `old_bytes` to `new_bytes`.
    pub fn replace(&self, old_bytes: usize, new_bytes: usize) {
        // If the size shrinks, the difference wraps around, and adding it subtracts.
        self.bytes.fetch_add(new_bytes.wrapping_sub(old_bytes), Relaxed);
    }

    /// Changes the counted size of one block. The part up to the cap counts in `bytes`, and the
    /// excess in `oversize_bytes`.
    fn replace_block(&self, old_bytes: usize, new_bytes: usize) {
        let old = old_bytes.min(self.max_block_bytes);
        let new = new_bytes.min(self.max_block_bytes);
        self.replace(old, new);
        self.oversize_bytes.fetch_add((new_bytes - new).wrapping_sub(old_bytes - old), Relaxed);
    }
}

/// The shared bytes, with the state that decides whether they count in an account.
#[derive(Debug)]
struct Block {
    /// The bytes are a separate allocation. If they were inline in the `Arc`, the weak reference in
    /// a [`SharedCache`] would keep their memory allocated after the last reply is sent.
    bytes: Buffer,
    account: OnceLock<Arc<MemoryAccount>>,
    flags: AtomicU8,
}

impl Block {
    fn new(bytes: impl Into<Buffer>, flags: u8) -> Arc<Self> {
        Arc::new(Self { bytes: bytes.into(), account: OnceLock::new(), flags: flags.into() })
    }

    /// Sets `NOT_IN_TREE` or `HAS_ACCOUNT`. If exactly the other flag was set before, this call has
    /// completed the pair, and adds the block to its account. That happens only once, even if two
    /// threads set the flags at the same time.
    fn set_flag(&self, flag: u8) {
        if self.flags.fetch_or(flag, AcqRel) == CHARGED ^ flag
            && let Some(account) = self.account.get()
        {
            account.replace_block(0, self.bytes.len());
        }
    }

    /// Returns the account in which the block counts now, if any.
    fn charged_to(&self) -> Option<&Arc<MemoryAccount>> {
        let account = self.account.get()?;
        if self.flags.load(Acquire) == CHARGED { Some(account) } else { None }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if let Some(account) = self.charged_to() {
            account.replace_block(self.bytes.len(), 0);
        }
    }
}

/// A reply's reference to shared bytes.
#[derive(Clone, Debug)]
pub struct Shared {
    block: Arc<Block>,
    /// The offset in the block at which the referenced bytes begin. They reach to the block's end.
    start: usize,
}

impl Shared {
    /// Wraps bytes that the tree does not hold.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { block: Block::new(bytes, NOT_IN_TREE), start: 0 }
    }

    /// Counts the bytes in `account` whenever the tree does not hold them. Only the first call for
    /// the same bytes has an effect.
    pub fn charge_to(&self, account: &Arc<MemoryAccount>) {
        if self.block.account.get().is_none() && self.block.account.set(account.clone()).is_ok() {
            self.block.set_flag(HAS_ACCOUNT);
        }
    }

    /// Returns how much these bytes currently contribute to [`MemoryAccount::capped_bytes`].
    pub fn charged_bytes(&self) -> usize {
        self.block
            .charged_to()
            .map_or(0, |account| self.block.bytes.len().min(account.max_block_bytes))
    }

    /// Returns a reference to the same bytes without the first `count`. Returns `None` if no byte
    /// would remain.
    pub fn skip(&self, count: usize) -> Option<Self> {
        (count < self.len()).then(|| Self { block: self.block.clone(), start: self.start + count })
    }

    /// Returns all bytes of the underlying allocation. The referenced bytes are a suffix of them.
    pub fn allocation(&self) -> &[u8] {
        &self.block.bytes
    }

    /// Returns the number of references to the bytes.
    pub fn holders(&self) -> usize {
        Arc::strong_count(&self.block)
    }
}

impl PartialEq for Shared {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Shared {}

impl Deref for Shared {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.block.bytes[self.start..]
    }
}

/// A weak cache for shared bytes: it returns them only as long as some reply still holds them.
#[derive(Debug, Default)]
pub struct SharedCache(Weak<Block>);

impl SharedCache {
    /// Returns the cached bytes, or else those from `make`.
    pub fn get_or_insert_with(&mut self, make: impl FnOnce() -> Vec<u8>) -> Shared {
        let block = self.0.upgrade().unwrap_or_else(|| Block::new(make(), NOT_IN_TREE));
        self.0 = Arc::downgrade(&block);
        Shared { block, start: 0 }
    }

    /// Returns whether no reply holds the bytes.
    pub fn is_empty(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// The tree's own reference to the content of a znode.
#[derive(Debug)]
pub(crate) struct Allocation(Arc<Block>);

impl Allocation {
    /// Allocates `length` bytes. They may contain older values, so the caller must overwrite all of
    /// them.
    pub(crate) fn new(heap: &Heap, length: usize) -> Self {
        Self(Block::new(heap.allocate(length), 0))
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns the bytes for a change. They are copied first if a reply holds them.
    pub(crate) fn make_mut(&mut self, heap: &Heap) -> &mut [u8] {
        if self.is_shared() {
            *self = Self(Block::new(heap.copy(self.bytes()), 0));
        }
        &mut Arc::get_mut(&mut self.0).expect("only the tree holds it").bytes
    }

    /// Shares the last `length` bytes.
    pub(crate) fn share_suffix(&self, length: usize) -> Shared {
        Shared { block: self.0.clone(), start: self.bytes().len() - length }
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        // If replies still hold the bytes, they alone keep them alive from now on.
        if self.is_shared() {
            self.0.set_flag(NOT_IN_TREE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwritten_data_is_charged_once_until_its_last_reply_is_sent() {
        for is_queued_first in [true, false] {
            let heap = Heap::default();
            let account = Arc::new(MemoryAccount::new(600));
            let mut data = Allocation::new(&heap, 1000);
            data.make_mut(&heap).fill(0);
            let mut replies = vec![data.share_suffix(990); 3];
            let queue = || replies.iter().for_each(|reply| reply.charge_to(&account));
            if is_queued_first {
                queue();
                assert_eq!((account.bytes(), replies[0].charged_bytes()), (0, 0));
            }
            data.make_mut(&heap).fill(1);
            queue();
            replies.truncate(1);
            assert_eq!((account.bytes(), account.capped_bytes()), (1000, 600));
            assert_eq!(*replies[0], [0; 990]);
            replies.clear();
            assert_eq!(account.bytes(), 0);
        }
    }
}
