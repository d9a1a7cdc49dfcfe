//! Serialises the running tree for a learner or a download, as fast as the receiver takes it.
//!
//! The stream reads a view, for which the tree saves the old state of each znode that changes. If
//! that takes too much memory, the rest of the view is spilled to a file and sent from there.

use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::read_full;
use oxkeeper_store::{FileRef, Store};
use oxkeeper_tree::{Tree, View};
use simd_adler32::Adler32;
use std::io;
use std::sync::{Arc, Mutex};

/// The bytes that are copied under one lock of the tree.
const CHUNK_BYTES: usize = 64 << 10;
/// Extra capacity of a chunk's buffer. A chunk ends with the znode that crosses [`CHUNK_BYTES`],
/// and this avoids a reallocation unless that znode is large.
const CHUNK_SLACK_BYTES: usize = 4096;
/// The chunks that are spilled for each one that is sent. Sending continues meanwhile, so that the
/// learner does not time out.
const SPILLED_CHUNKS: usize = 256;

/// A tree behind a lock.
pub trait SharedTree {
    /// Calls `read` under the read lock.
    fn with_tree<R>(&self, read: impl FnOnce(&Tree) -> R) -> R;
    /// Calls `change` under the write lock.
    fn with_tree_mut<R>(&self, change: impl FnOnce(&mut Tree) -> R) -> R;
}

/// Waits briefly for the learner, and returns whether it can take another chunk.
pub type WaitForCapacity = Box<dyn Fn() -> bool>;

/// The body of a snapshot that is produced while it is sent.
pub struct SnapshotStream {
    /// The last transaction that it contains.
    pub zxid: Zxid,
    /// The digest of its state.
    pub digest: u64,
    /// The serialised body, in chunks. The caller must stop at the first error.
    pub chunks: Box<dyn Iterator<Item = io::Result<Vec<u8>>>>,
}

impl SnapshotStream {
    /// Streams the current state of a tree. Once the old znode states that the tree has saved for
    /// this stream exceed `max_saved_bytes`, the rest is spilled to a temporary file in `store`.
    /// The stream fails if that file would leave less than `min_free_bytes` of disk space.
    pub fn begin(
        tree: Arc<impl SharedTree + 'static>,
        store: Arc<Mutex<Store>>,
        max_saved_bytes: usize,
        min_free_bytes: u64,
        wait_for_room: WaitForCapacity,
    ) -> Self {
        let view = tree.with_tree_mut(Tree::begin_view);
        let zxid = view.zxid();
        let digest = view.digest();
        let source = Source { tree, view: Some(view) };

        let chunks =
            Chunks { source, store, max_saved_bytes, min_free_bytes, wait_for_room, spill: None };
        Self { zxid, digest, chunks: Box::new(chunks) }
    }

    /// Serialises a small tree at once.
    pub fn buffered(tree: &mut Tree) -> Self {
        let mut view = tree.begin_view();
        let mut body = Vec::new();
        while !view.next_chunk(tree, &mut body, CHUNK_BYTES) {}
        tree.end_view(view);
        Self {
            zxid: tree.last_zxid(),
            digest: tree.digest(),
            chunks: Box::new(std::iter::once(Ok(body))),
        }
    }
}

/// Reads a view of the tree in chunks. The view is released after its last chunk, or on drop.
struct Source<T: SharedTree> {
    tree: Arc<T>,
    view: Option<View>,
}

impl<T: SharedTree> Source<T> {
    fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(view) = &mut self.view else { return Ok(None) };
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + CHUNK_SLACK_BYTES);
        // `saved_bytes` is `None` if the view does not belong to this tree any more.
        let is_last = self.tree.with_tree(|tree| {
            view.saved_bytes(tree).map(|_| view.next_chunk(tree, &mut chunk, CHUNK_BYTES))
        });
        let is_last = is_last.ok_or_else(|| {
            io::Error::other("the data tree was replaced during the snapshot transfer")
        })?;

        if is_last {
            self.end();
        }
        Ok(Some(chunk))
    }

    fn saved_bytes(&self) -> Option<usize> {
        self.tree.with_tree(|tree| self.view.as_ref()?.saved_bytes(tree))
    }

    fn end(&mut self) {
        if let Some(view) = self.view.take() {
            // The saved znodes are freed outside the lock.
            drop(self.tree.with_tree_mut(|tree| tree.end_view(view)));
        }
    }
}

impl<T: SharedTree> Drop for Source<T> {
    fn drop(&mut self) {
        self.end();
    }
}

/// A queue of bytes in a file.
struct Spill {
    file: FileRef,
    /// How many bytes were written to the file.
    written: u64,
    /// How many of the written bytes were read back for sending.
    sent: u64,
    /// The checksums of the written and of the sent bytes. The learner gets no checksum, and the
    /// file is never fsynced, so nothing else would show that the disk has lost a page.
    written_sum: Adler32,
    sent_sum: Adler32,
}

impl Spill {
    fn new(file: FileRef) -> Self {
        Self { file, written: 0, sent: 0, written_sum: Adler32::new(), sent_sum: Adler32::new() }
    }

    fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.file.write_all_at(chunk, self.written)?;
        self.written += chunk.len() as u64;
        self.written_sum.write(chunk);
        Ok(())
    }

    fn pop(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; (self.written - self.sent).min(CHUNK_BYTES as u64) as usize];
        read_full(&*self.file, &mut chunk, self.sent)?;
        self.sent += chunk.len() as u64;
        self.sent_sum.write(&chunk);
        if self.sent == self.written && self.sent_sum.finish() != self.written_sum.finish() {
            return Err(io::Error::other("checksum mismatch in the spilled snapshot"));
        }
        Ok(chunk)
    }
}

/// The iterator of [`SnapshotStream::chunks`]. It reads from the view or, once spilling has begun,
/// from the file.
struct Chunks<T: SharedTree> {
    source: Source<T>,
    store: Arc<Mutex<Store>>,
    max_saved_bytes: usize,
    min_free_bytes: u64,
    wait_for_room: WaitForCapacity,
    spill: Option<Spill>,
}

impl<T: SharedTree> Chunks<T> {
    fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        // Wait for the receiver here instead of blocking in the caller's send. The tree keeps
        // saving old znodes while the receiver is stalled, and this loop can spill them meanwhile.
        self.spill_if_needed()?;
        while self.source.view.is_some() && !(self.wait_for_room)() {
            self.spill_if_needed()?;
        }

        match &mut self.spill {
            None => self.source.read(),
            Some(spill) if spill.sent == spill.written && self.source.view.is_none() => Ok(None),
            Some(spill) => spill.pop().map(Some),
        }
    }

    fn spill_if_needed(&mut self) -> io::Result<()> {
        if self.spill.is_none() && self.source.saved_bytes() > Some(self.max_saved_bytes) {
            log::info!("Spilling the snapshot for a slow receiver to a temporary file");
            let file = unpoisoned(self.store.lock()).spill_file()?;
            self.spill = Some(Spill::new(file));
        }

        let Some(spill) = &mut self.spill else { return Ok(()) };
        for _ in 0..SPILLED_CHUNKS {
            let Some(chunk) = self.source.read()? else { break };
            if spill.file.free_bytes().is_some_and(|free| free < self.min_free_bytes) {
                return Err(io::Error::other(
                    "the receiver is too slow, and dataDir has too little space for a temporary file",
                ));
            }
            spill.push(&chunk)?;
        }
        Ok(())
    }
}

impl<T: SharedTree> Iterator for Chunks<T> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}
