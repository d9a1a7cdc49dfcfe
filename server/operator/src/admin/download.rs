//! Answers `snapshot?persist=false`: streams a snapshot without writing it to `dataDir`, so it
//! neither uses space there nor counts towards `autopurge.snapRetainCount`.
//!
//! The connection's thread may block on its socket, so another thread reads the tree. That thread,
//! the *producer*, bounds the memory of the snapshot's view of the tree while the client is
//! stalled, and exits when the server stops.

use super::AttachedServer;
use super::all_data::Admission;
use log::{info, warn};
use oxkeeper_admin_api::routes::SnapshotQuery;
use oxkeeper_ledger::SnapshotStream;
use oxkeeper_monitor::admin::http::{Content, Response, Stream};
use oxkeeper_monitor::metrics::Counter;
use oxkeeper_proto::Zxid;
use oxkeeper_store::snapshot::SnapshotEncoder;
use std::cell::Cell;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Limit on concurrent downloads. Further requests wait for up to [`QUEUE_TIMEOUT`].
const MAX_DOWNLOADS: usize = 4;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(600);
/// The tree keeps the old versions of znodes that change during a download. Once they exceed this
/// size, the rest of the snapshot is written to an unlinked file.
const MAX_SAVED_BYTES: usize = 16 << 20;
/// The download fails if the unlinked file would leave less disk space for the transaction log.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// The chunks that may wait for the socket, which bounds both channels.
const MAX_QUEUED_CHUNKS: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Counts the running downloads.
#[derive(Default)]
pub(super) struct Downloads(AtomicUsize);

/// Returns a response whose body is a snapshot.
pub(super) fn response(content: Content) -> Response {
    Response { content, ..Response::text(200, "application/octet-stream", "") }
}

/// Begins a download of the current state.
///
/// # Errors
/// The server is not serving, other downloads take too long, or the admission no longer holds.
pub(super) fn begin(
    attached: &Arc<AttachedServer>,
    admission: Admission,
    peer: SocketAddr,
) -> io::Result<Response> {
    let permit = Permit::wait_for(attached)?;

    let (started, zxid) = channel();
    let (sender, chunks) = channel();
    let (ack_sender, acks) = channel();
    thread::Builder::new().name("SnapshotDownload".to_owned()).spawn(move || {
        let producer =
            Rc::new(Producer { permit, sender, acks, credits: Cell::new(MAX_QUEUED_CHUNKS) });
        producer.run(&admission, &started, peer);
    })?;

    let zxid =
        zxid.recv().map_err(|_| io::Error::other("this server is not part of a quorum"))??;
    let body = Content::Stream(Box::new(Body { chunks, ack_sender }));
    let response = response(body).with_header("last_zxid", zxid.to_string());
    Ok(response.with_header(SnapshotQuery::REPORT_HEADER, "true".to_owned()))
}

/// One of [`MAX_DOWNLOADS`]. A shutdown waits until [`AttachedServer`] is dropped, so a download
/// never keeps the data directory locked across a restore.
struct Permit(Arc<AttachedServer>);

impl Permit {
    fn wait_for(attached: &Arc<AttachedServer>) -> io::Result<Self> {
        let started = Instant::now();
        let add = |count| (count < MAX_DOWNLOADS).then_some(count + 1);
        while attached.downloads.0.try_update(Ordering::SeqCst, Ordering::SeqCst, add).is_err() {
            if started.elapsed() > QUEUE_TIMEOUT || attached.services.is_stopping() {
                return Err(io::Error::other("too many downloads are running"));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(Self(attached.clone()))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.downloads.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The connection's end of a download.
#[derive(Debug)]
struct Body {
    chunks: Receiver<Option<Vec<u8>>>,
    ack_sender: Sender<()>,
}

impl Stream for Body {
    fn next_body_chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let chunk = self.chunks.recv().map_err(|_| io::Error::other("the snapshot has failed"))?;
        // The producer exits before its last chunks are taken, so a failed send is not an error.
        let _ = self.ack_sender.send(());
        Ok(chunk)
    }
}

/// The tree's end of a download.
struct Producer {
    permit: Permit,
    sender: Sender<Option<Vec<u8>>>,
    /// One for each chunk that the connection has taken.
    acks: Receiver<()>,
    /// The chunks that may be sent without a further acknowledgement.
    credits: Cell<usize>,
}

impl Producer {
    fn run(
        self: Rc<Self>,
        admission: &Admission,
        started: &Sender<io::Result<Zxid>>,
        peer: SocketAddr,
    ) {
        let AttachedServer { dispatcher, services, .. } = &*self.permit.0;
        let producer = self.clone();
        // An error ends the wait, and is reported by the next `send`.
        let wait = Box::new(move || producer.wait_for_room().unwrap_or(true));
        let stream = SnapshotStream::begin(
            dispatcher.clone(),
            services.store.clone(),
            MAX_SAVED_BYTES,
            MIN_FREE_BYTES,
            wait,
        );

        let zxid = stream.zxid;
        // Invariant `only-committed-is-served`. The server can stop serving at any time, so the
        // status is checked after the snapshot's state has been fixed.
        if !services.status.get().is_serving() {
            return;
        }

        // While the view is open, the tree keeps all ACLs that the snapshot contains.
        let verdict = admission.confirm(&self.permit.0, &dispatcher.tree());
        let is_confirmed = verdict.is_ok();
        if started.send(verdict.map(|()| zxid)).is_err() || !is_confirmed {
            return;
        }

        match self.encode(stream) {
            Ok(()) => info!("Streamed snapshot {zxid} to {peer}"),
            Err(error) => {
                warn!("Download of snapshot {zxid} by {peer} failed: {error}");
                if error.kind() != io::ErrorKind::BrokenPipe {
                    services
                        .metrics
                        .record(|recorder| recorder.add(Counter::SnapshotErrorCount, 1));
                }
            }
        }
    }

    fn encode(&self, stream: SnapshotStream) -> io::Result<()> {
        let config = &self.permit.0.services.config;
        let mut encoder = SnapshotEncoder::new(Vec::new(), config.compression())?;
        for chunk in stream.chunks {
            encoder.write_all(&chunk?)?;
            self.send(Some(std::mem::take(encoder.get_mut())))?;
        }
        self.send(Some(encoder.finish(config.snapshot_format().end(stream.zxid, stream.digest))?))?;
        self.send(None)
    }

    /// Waits for room and sends a chunk; `None` marks the end of the snapshot. The connection's
    /// timeouts bound the wait.
    fn send(&self, chunk: Option<Vec<u8>>) -> io::Result<()> {
        while !self.wait_for_room()? {}
        self.credits.set(self.credits.get() - 1);
        self.sender.send(chunk).map_err(|_| disconnected())
    }

    /// Waits briefly, and returns whether a chunk may be sent.
    fn wait_for_room(&self) -> io::Result<bool> {
        if self.permit.0.services.is_stopping() {
            return Err(io::Error::other("the server is stopping"));
        }
        if self.credits.get() == 0 {
            match self.acks.recv_timeout(POLL_INTERVAL) {
                Ok(()) => self.credits.set(1),
                Err(RecvTimeoutError::Timeout) => return Ok(false),
                Err(RecvTimeoutError::Disconnected) => return Err(disconnected()),
            }
        }
        Ok(true)
    }
}

fn disconnected() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the client has disconnected or timed out")
}
