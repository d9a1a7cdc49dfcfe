//! Implements the AdminServer's `restore` command. The uploaded snapshot is stored and verified
//! while the server keeps running. The server then stops, installs it, and restarts in the same
//! process. The old files are moved aside.
//!
//! ZooKeeper swaps the database under live connections and keeps logs that no longer match it.
//! Restarting disconnects clients briefly, but guarantees that the files match the served data.

use super::restored_sessions::{self, RestoredSessions};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use log::info;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::RealDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot::{SnapshotReader, compression_of};
use signal_hook::iterator::Handle;
use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Bytes that are received between two checks whether the server is stopping.
const CHUNK_BYTES: usize = 64 << 10;
/// How often the upload checks whether the server is stopping, while nothing is received.
pub const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An upload without progress fails after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A complete and checked snapshot in a temporary file, which the next start deletes if it is not
/// installed.
#[derive(Debug)]
pub struct StagedSnapshot {
    path: PathBuf,
    compression: Compression,
    /// The uncompressed size of the part that holds the tree.
    body_bytes: u64,
    sessions: RestoredSessions,
    /// The last transaction that it contains.
    pub zxid: Zxid,
}

/// Asks the main thread to stop the server and install a staged snapshot.
pub struct RestoreRequest {
    staged: Mutex<Option<StagedSnapshot>>,
    signals: Handle,
}

impl RestoreRequest {
    /// The main thread waits on `signals`, so closing that handle stops the server.
    pub fn new(signals: Handle) -> Self {
        Self { staged: Mutex::default(), signals }
    }

    pub fn submit(&self, staged: StagedSnapshot) {
        *unpoisoned(self.staged.lock()) = Some(staged);
        self.signals.close();
    }

    pub fn take(&self) -> Option<StagedSnapshot> {
        unpoisoned(self.staged.lock()).take()
    }
}

/// Receives a snapshot, verifies it completely, and then calls `confirm`.
///
/// # Errors
/// The snapshot is invalid, the upload timed out, the server is stopping, the disk failed, or
/// `confirm` fails.
pub fn stage(
    services: &Services,
    from: &mut dyn Read,
    confirm: impl FnOnce() -> io::Result<()>,
) -> io::Result<StagedSnapshot> {
    // The restart that installs the snapshot opens the configured paths.
    services.data.check_not_moved()?;

    // Each upload gets its own file name, because a stalled upload may still have its file open
    // when the next one begins.
    static UPLOADS: AtomicU64 = AtomicU64::new(0);
    let number = UPLOADS.fetch_add(1, Ordering::Relaxed);
    let path =
        services.config.snap_dir().join(format!("{}restore.{number}", names::TEMPORARY_PREFIX));

    let staged = receive(services, from, &path)
        .and_then(|()| check(services, path.clone()))
        .and_then(|staged| confirm().map(|()| staged));
    if staged.is_err() {
        // If this fails, the next start deletes the file.
        let _ = fs::remove_file(&path);
    }
    staged
}

fn receive(services: &Services, from: &mut dyn Read, path: &Path) -> io::Result<()> {
    let mut file = oxkeeper_kernel::create::file(path)?;
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut received_at = Instant::now();

    loop {
        // A slow upload must not delay the shutdown.
        if services.is_stopping() {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the server is shutting down"));
        }

        match from.read(&mut chunk) {
            Ok(0) => return file.sync_all(),
            Ok(count) => {
                file.write_all(&chunk[..count])?;
                received_at = Instant::now();
            }
            Err(error)
                if error.kind() == io::ErrorKind::TimedOut
                    && received_at.elapsed() < IDLE_TIMEOUT => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn check(services: &Services, path: PathBuf) -> io::Result<StagedSnapshot> {
    let config = &services.config;
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);

    let compression = compression_of(&RealDisk::shared(), &path)?;
    let mut reader = SnapshotReader::open(&RealDisk::shared(), &path)?.take(u64::MAX);
    let tree = oxkeeper_tree::snapshot::load_without_data(&mut reader, config.tree_options())
        .map_err(|error| invalid(error.to_string()))?;
    let body_bytes = u64::MAX - reader.limit();
    let end = reader.into_inner().finish()?;
    let zxid = end
        .last_zxid
        .ok_or_else(|| invalid("the snapshot does not record its last zxid".to_owned()))?;

    // The stored digest can be compared only if digests are enabled, it has our digest version, and
    // it was taken at the snapshot's last zxid.
    let expected = end.digest.filter(|digest| {
        config.nodes.digest_enabled && digest.version == DIGEST_VERSION && digest.zxid == zxid
    });
    if let Some(digest) = expected
        && digest.digest != tree.digest()
    {
        // The digest of a non-ASCII path depends on the charset of the JVM that computed it. With
        // such paths, a mismatch does not prove corruption, so it only causes a warning.
        if !tree.has_non_ascii_path() {
            return Err(invalid(format!(
                "snapshot digest mismatch: computed {:#x}, expected {:#x}",
                tree.digest(),
                digest.digest
            )));
        }
        log::warn!(
            "Digest of snapshot {zxid} not verified: {}",
            oxkeeper_tree::CHARSET_EXPLANATION
        );
    }

    // Check again, because the directory may have been moved during a long upload.
    services.data.check_not_moved()?;
    let bytes = fs::metadata(&path)?.len();
    info!(
        "Received snapshot {zxid} for restore: {bytes} bytes, {} znodes, {} sessions",
        tree.node_count(),
        tree.session_count()
    );
    Ok(StagedSnapshot {
        path,
        compression,
        body_bytes,
        sessions: RestoredSessions::of(&tree),
        zxid,
    })
}

/// Makes a staged snapshot the only history. All threads that write files must have exited.
///
/// A client cannot connect to a server whose last zxid is below one that the client has seen, so
/// zxids must never go back. If the old history ends later than the snapshot, the snapshot is
/// therefore installed under the last zxid of the old history.
///
/// # Errors
/// A file cannot be written, renamed, fsynced or moved aside.
pub fn install(dispatcher: &Dispatcher, staged: &StagedSnapshot) -> io::Result<()> {
    let directory = dispatcher.services.config.snap_dir();
    let zxid = staged.zxid.max(dispatcher.tree().last_zxid());
    let name = names::snapshot_name(zxid, staged.compression);
    expire_changed_sessions(dispatcher, staged)?;
    fs::rename(&staged.path, directory.join(format!("{}{name}", names::STAGED_PREFIX)))?;
    File::open(&directory)?.sync_all()?;

    unpoisoned(dispatcher.services.store.lock()).adopt_restored(zxid)?;
    info!(
        "Restored snapshot {}; new transactions continue after zxid {zxid}. The previous data \
         files were moved aside",
        staged.zxid
    );
    Ok(())
}

/// Removes from the staged file the sessions whose ephemerals it would change. Doing so before the
/// installation leaves no moment at which a crash would preserve them.
fn expire_changed_sessions(dispatcher: &Dispatcher, staged: &StagedSnapshot) -> io::Result<()> {
    let changed = staged.sessions.changed_from(&dispatcher.tree());
    if changed.is_empty() {
        return Ok(());
    }

    let copy = staged.path.with_extension("expired");
    let file = File::create(&copy)?;
    let StagedSnapshot { path, body_bytes, compression, .. } = staged;
    restored_sessions::copy_without(&changed, path, *body_bytes, &file, *compression)?;
    info!("Expiring {} sessions whose ephemeral znodes the restore may change", changed.len());
    fs::rename(copy, path)
}
