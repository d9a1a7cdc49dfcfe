//! Receives a leader's snapshot into a staging file. Recovery ignores that file, so an interrupted
//! transfer leaves the old data intact.

use log::{error, info};
use oxkeeper_proto::Zxid;
use oxkeeper_store::Store;
use oxkeeper_store::snapshot::SnapshotWriter;
use oxkeeper_tree::body_scanner::BodyScanner;
use std::fmt;
use std::io::{self, Write};

/// The jute string that a leader sends after the body.
pub(crate) const SIGNATURE: &[u8] = b"\0\0\0\x0aBenWasHere";

/// A leader's snapshot that has arrived completely, in a staged file.
pub struct Received {
    /// The zxid that the leader announced.
    pub zxid: Zxid,
    /// Called repeatedly while the snapshot is loaded.
    pub on_progress: Box<dyn Fn() + Send>,
    pub(crate) writer: Box<SnapshotWriter>,
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Received({})", self.zxid)
    }
}

/// Receives a snapshot piece by piece.
pub struct SnapshotReceiver {
    zxid: Zxid,
    scanner: BodyScanner,
    writer: SnapshotWriter,
    /// How many bytes of the signature have arrived; `None` until the body has ended.
    signature_bytes: Option<usize>,
    /// How many bytes of the body have arrived.
    bytes: u64,
}

impl SnapshotReceiver {
    /// Begins the snapshot that a SNAP packet with this zxid announces.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn new(store: &Store, zxid: Zxid) -> io::Result<Self> {
        info!("Getting a snapshot from leader {zxid}");
        let writer = store.staged_snapshot_writer(zxid).map_err(write_error)?;
        Ok(Self { zxid, scanner: BodyScanner::default(), writer, signature_bytes: None, bytes: 0 })
    }

    /// Takes the next piece. Returns `Some(n)` if the snapshot ends with the first n bytes of it.
    ///
    /// # Errors
    /// When the bytes are not a snapshot, or cannot be written.
    pub fn feed(&mut self, piece: &[u8]) -> io::Result<Option<usize>> {
        let signature_start =
            if self.signature_bytes.is_none() { self.feed_body(piece)? } else { 0 };

        let Some(signature_bytes) = &mut self.signature_bytes else { return Ok(None) };
        let taken = (SIGNATURE.len() - *signature_bytes).min(piece.len() - signature_start);
        if piece[signature_start..signature_start + taken]
            != SIGNATURE[*signature_bytes..*signature_bytes + taken]
        {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the snapshot does not end with the leader's signature",
            ));
        }
        *signature_bytes += taken;
        Ok((*signature_bytes == SIGNATURE.len()).then_some(signature_start + taken))
    }

    /// Writes the part of a piece that belongs to the body, and returns its length.
    fn feed_body(&mut self, piece: &[u8]) -> io::Result<usize> {
        let end = self
            .scanner
            .feed(piece)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let length = end.unwrap_or(piece.len());
        self.writer.write_all(&piece[..length]).map_err(write_error)?;
        self.bytes += length as u64;

        if end.is_some() {
            // Flush now, so that a full disk fails the transfer, which the learner can retry.
            // NEWLEADER follows the snapshot at once, and a write error after NEWLEADER makes the
            // server exit.
            self.writer.flush().map_err(write_error)?;
            self.signature_bytes = Some(0);
        }
        Ok(length)
    }

    /// Returns the complete snapshot.
    ///
    /// # Panics
    /// If [`SnapshotReceiver::feed`] has not returned the end.
    pub fn finish(self) -> Received {
        assert_eq!(
            self.signature_bytes,
            Some(SIGNATURE.len()),
            "only a whole snapshot is finished"
        );
        info!("Received snapshot {} from the leader: {} bytes", self.zxid, self.bytes);
        Received { zxid: self.zxid, on_progress: Box::new(|| {}), writer: Box::new(self.writer) }
    }
}

/// Returns whether a transfer has failed because of the local disk, and not because of the link.
pub fn is_snapshot_write_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<WriteError>())
}

/// Marks an error of the local disk, for [`is_snapshot_write_error`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct WriteError(io::Error);

fn write_error(error: io::Error) -> io::Error {
    error!("Cannot store the leader's snapshot: {error}. Check the disk of dataDir");
    io::Error::new(error.kind(), WriteError(error))
}
