//! The steps of a reload that keep its pause short, and that refuse a long one. Clients are served
//! meanwhile.
//!
//! The *pause* is the time for which clients get no answers, mainly while the new binary loads the
//! snapshot and replays the log.

use super::{
    ENSEMBLE_INTERVAL, ENSEMBLE_TIMEOUT, Exec, POLL_INTERVAL, THREAD_TIMEOUT, stuck_log,
    unusable_files, wait_until,
};
use crate::lifecycle::reload::pause::Slowdown;
use crate::lifecycle::reload::{Refusal, SignalRequests, StateSize};
use log::{info, warn};
use oxkeeper_replica::reload::PauseLimit;
use oxkeeper_server_node::disk::integrity::{CheckDepth, IntegrityChecker};
use oxkeeper_server_node::disk::transaction_writer::PausedWriter;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::peer::ISOLATION_GRACE_MS;
use std::time::{Duration, Instant};

/// Minimum and maximum wait for outstanding requests. Within this range, the wait is whatever the
/// session timeouts allow beyond the estimated pause.
const MIN_QUIESCE_MS: u64 = 200;
const MAX_QUIESCE_MS: u64 = 3000;
/// How long a reload waits for snapshots. systemd allows it 90 s in total.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// The free space that a reload's snapshot must leave for the transaction log.
const LOG_SPACE_BYTES: u64 = 64 << 20;

/// Verifies and repairs the data files, and returns how busy the machine was meanwhile.
pub(super) fn verify_files(files: &IntegrityChecker) -> Result<Slowdown, Refusal> {
    let verify = || files.check_and_repair(CheckDepth::Full).map_err(unusable_files);
    let slowdown = Slowdown::measure(verify)?;
    // A slow first pass may have waited for a repair or for a cold disk. The new binary will find
    // the files repaired and in the page cache, so a second pass predicts its speed better.
    if slowdown > Slowdown::NEGLIGIBLE { Slowdown::measure(verify) } else { Ok(slowdown) }
}

impl Exec<'_> {
    /// Takes a snapshot if replaying the log would lengthen the pause much. A failed snapshot is not
    /// an error: the pause is then estimated with the longer replay from the previous snapshot.
    pub(super) fn shorten_replay(
        &self,
        signal_requests: &mut SignalRequests,
    ) -> Result<(), Refusal> {
        let is_worthwhile =
            || self.server.speed.is_snapshot_worthwhile(&self.state_size(), self.slowdown);
        if !is_worthwhile() {
            return Ok(());
        }
        self.server.wait_for_leader(signal_requests)?;
        // With `forceSync=no`, the log may need a long fsync before the exec. Do that now, before
        // the snapshot, so that the writes which arrive during the fsync need not be replayed.
        self.flush_log()?;

        let snapshots = self.files.snapshots();
        let started = Instant::now();
        let mut wait_for_snapshot = || {
            let timeout = SNAPSHOT_TIMEOUT.saturating_sub(started.elapsed());
            wait_until(signal_requests, timeout, POLL_INTERVAL, || {
                // Hurry the snapshot, because every transaction that is logged while it runs has to
                // be replayed.
                snapshots.raise_urgency();
                !snapshots.is_running()
            })
        };

        // A running snapshot may make ours unnecessary.
        if wait_for_snapshot()? && is_worthwhile() {
            if snapshots.begin_optional(&self.server.dispatcher, LOG_SPACE_BYTES) {
                info!("Reload: taking a snapshot to shorten the pause");
            }
            wait_for_snapshot()?;
        }
        Ok(())
    }

    /// Refuses a pause that would be too long. Returns how long requests in flight may take.
    pub(super) fn check_pause(
        &self,
        signal_requests: &mut SignalRequests,
    ) -> Result<Duration, Refusal> {
        let dispatcher = &self.server.dispatcher;
        // If the quorum depends on this server, wait briefly: a missing member may be reloading
        // too, and about to return.
        let has_quorum_without_self =
            wait_until(signal_requests, ENSEMBLE_TIMEOUT, ENSEMBLE_INTERVAL, || {
                !dispatcher.services.status.get().is_serving()
                    || !self.server.client_admin.is_needed_for_quorum()
            })?;

        self.flush_log()?;
        let mut size = self.state_size();
        for reactor in &dispatcher.reactors {
            size.connections += unpoisoned(reactor.front.lock()).connection_count() as u64;
            size.watches += reactor.shared.watches().watch_count() as u64;
        }
        let pause_ms =
            self.server.speed.estimate_pause_ms(&size, self.slowdown, dispatcher.links.is_some());

        let busy = if self.slowdown > Slowdown::NEGLIGIBLE {
            format!(
                " on this busy machine ({:.1} times slower; a later reload may succeed)",
                self.slowdown.factor()
            )
        } else {
            String::new()
        };
        let refuse = |reason: String| {
            Err(Refusal::Restart(format!(
                "clients would be paused for about {pause_ms} ms to load {} znodes and replay {} \
                 transactions{busy}. {reason}",
                size.nodes, size.backlog.txns
            )))
        };

        let pause_limit = self.server.pause_limit();
        if let Some(PauseLimit { pause_ms: max_pause_ms, session, timeout_ms }) = pause_limit
            && pause_ms > max_pause_ms
        {
            return refuse(format!(
                "That is too long for the shortest session timeout: session {session} has a \
                 timeout of {timeout_ms} ms, which allows a pause of {max_pause_ms} ms"
            ));
        }

        if !has_quorum_without_self {
            if pause_ms > ISOLATION_GRACE_MS {
                return refuse(format!(
                    "The quorum depends on this server, and the others disconnect their clients \
                     after {ISOLATION_GRACE_MS} ms without a quorum. Start the missing servers \
                     first"
                ));
            }
            warn!("Reload: the quorum depends on this server, so the whole ensemble will pause");
        }

        let spare_ms = pause_limit.map_or(u64::MAX, |pause_limit| pause_limit.pause_ms - pause_ms);
        Ok(Duration::from_millis(spare_ms.clamp(MIN_QUIESCE_MS, MAX_QUIESCE_MS)))
    }

    fn flush_log(&self) -> Result<(), Refusal> {
        let writer = PausedWriter::acquire(&self.server.dispatcher, THREAD_TIMEOUT);
        let flushed = writer.ok_or_else(stuck_log)?.resume_and_flush();
        flushed.map_err(|error| {
            Refusal::Files(format!(
                "cannot flush the transaction log: {error}. The server will exit at its next write"
            ))
        })
    }

    /// Returns what the new binary would load from the files.
    fn state_size(&self) -> StateSize {
        let dispatcher = &self.server.dispatcher;
        let mut backlog = unpoisoned(dispatcher.services.store.lock()).measure_replay();
        // Recovery after a reload skips the log records that the snapshot contains.
        backlog.covered_bytes = 0;
        StateSize::from_tree(&dispatcher.tree(), backlog)
    }
}
