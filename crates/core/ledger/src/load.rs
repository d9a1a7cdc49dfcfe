//! Loads a tree from the body of a snapshot file. Several threads share the work for a large one.

use oxkeeper_kernel::prefault_pages;
use oxkeeper_store::snapshot::SnapshotReader;
use oxkeeper_tree::snapshot::{Builder, Decoder, LoadError};
use oxkeeper_tree::{PrefaultRange, Tree, TreeOptions};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// The capacity of the prefaulting thread's queue. A range that does not fit is not prefaulted.
const MAX_QUEUED_PREFAULTS: usize = 16;

/// Reads the body of a snapshot and builds its tree.
///
/// # Errors
/// The file cannot be read, or its body is corrupt.
pub fn load(reader: &mut SnapshotReader, options: TreeOptions) -> Result<Tree, LoadError> {
    load_with_progress(reader, options, &|| {})
}

/// Does the same as [`load`], and calls `on_progress` for each decoded piece of the body.
pub(crate) fn load_with_progress(
    reader: &mut SnapshotReader,
    options: TreeOptions,
    on_progress: &dyn Fn(),
) -> Result<Tree, LoadError> {
    let mut decoder = Decoder::new(options, prefaulter());
    let mut builder = Builder::new(options);

    reader.decode_in_chunks(
        |reader, piece| decoder.next_piece(reader, piece),
        |piece| {
            on_progress();
            builder.add(piece)
        },
    )?;
    builder.finish(on_two_threads)
}

/// Returns a callback that passes memory ranges to a thread, which prefaults their pages. The
/// thread starts with the first range, and exits when the callback is dropped.
fn prefaulter() -> impl FnMut(PrefaultRange) {
    let mut sender: Option<SyncSender<PrefaultRange>> = None;
    move |range| {
        let _ = sender.get_or_insert_with(spawn_prefaulter).try_send(range);
    }
}

fn spawn_prefaulter() -> SyncSender<PrefaultRange> {
    let (sender, ranges) = sync_channel::<PrefaultRange>(MAX_QUEUED_PREFAULTS);
    let prefault = move || {
        for PrefaultRange { next, block } in ranges {
            prefault_pages(&next, &block);
        }
    };

    // Without the thread, the pages are faulted in when they are used.
    let _ = thread::Builder::new().name("snapshot-memory".to_owned()).spawn(prefault);
    sender
}

/// Calls `work` on this thread and on a second one, and waits for both.
fn on_two_threads(work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        // If the second thread cannot be started, the call below does all of the work.
        let _ = thread::Builder::new().name("snapshot-table".to_owned()).spawn_scoped(scope, work);
        work();
    });
}
