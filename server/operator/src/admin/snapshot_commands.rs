//! Implements ZooKeeper's AdminServer commands `snapshot` and `restore`.

use super::all_data::{Admission, Effect};
use super::operations::Call;
use super::{AdminServer, AttachedServer, download, json, refuse_command};
use crate::refusal::Refusal;
use log::warn;
use oxkeeper_admin_api::commands::RestoreResponse;
use oxkeeper_admin_api::routes::SnapshotQuery;
use oxkeeper_auth::Identity;
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::admin::http::{self, Body, Request, Response};
use oxkeeper_monitor::admin::responses;
use oxkeeper_monitor::metrics::{Counter, Summary};
use oxkeeper_server_node::disk::snapshots::Need;
use oxkeeper_server_node::disk::{restore, stamps};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::Tree;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Limit for receiving and loading a snapshot.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3600);

/// A single restored member would have a history that the others do not have, or would be
/// synchronised again.
const MANUAL_RESTORE_ADVICE: &str = "A running ensemble member cannot be restored. Stop all \
                                     members, run `oxkeeper restore --from BACKUP --config zoo.cfg \
                                     --move-aside` on each, then start them \
                                     (docs/runbooks/recover.md)";

impl AdminServer {
    /// Writes a snapshot to `dataDir`, streams one to the caller, or both. With `saved`, it only
    /// records that the caller has saved a download.
    pub(super) fn snapshot(
        &self,
        attached: &Arc<AttachedServer>,
        request: &Request,
        ids: &[Identity],
    ) -> Response {
        let name = AdminCommand::Snapshot.name();
        let services = &attached.services;

        if !self.config.snapshot.is_enabled() {
            return fail_as_zookeeper(name, 503, "Snapshot command is disabled");
        }
        if !services.config.storage.serialize_last_processed_zxid {
            return fail_as_zookeeper(
                name,
                500,
                "Snapshot command requires serializeLastProcessedZxidEnable flag is set to true",
            );
        }

        let SnapshotQuery { streaming, persist, saved } = request.parameters();
        let streams = streaming.is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let persists = persist.is_none_or(|value| !value.eq_ignore_ascii_case("false"));

        // This precedes the rate limit, which a stranger could otherwise use up.
        let call = Call { attached, request, ids };
        let effect = if streams || saved.is_some() { Effect::Reveals } else { Effect::Saves };
        let admission = match Admission::new(&self.config, &call, AdminCommand::Snapshot, effect) {
            Ok(admission) => admission,
            Err(refusal) => return refuse_command(name, &refusal),
        };
        if let Some(kind) = saved {
            return match stamps::record_backup(services, kind == SnapshotQuery::SCHEDULED) {
                Ok(()) => json(200, responses::success(name, ())),
                Err(error) => {
                    let reason = format!("Cannot record the backup in dataDir: {error}");
                    refuse_command(name, &Refusal::new(500, reason))
                }
            };
        }
        if !unpoisoned(self.snapshot_limiter.lock()).allow(Instant::now()) {
            services.metrics.record(|recorder| recorder.add(Counter::SnapshotRateLimitedCount, 1));
            return fail_as_zookeeper(name, 429, "Snapshot request was rate limited");
        }

        let result = match (persists, streams) {
            (true, _) => write_snapshot(attached, &admission, streams),
            (false, true) => download::begin(attached, admission, request.peer),
            (false, false) => {
                return refuse_command(
                    name,
                    &Refusal::new(400, "persist=false needs streaming=true"),
                );
            }
        };

        match result.map_err(io::Error::downcast) {
            Ok(response) => response,
            Err(Ok(refusal)) => refuse_command(name, &refusal),
            Err(Err(failure)) => {
                services.metrics.record(|recorder| recorder.add(Counter::SnapshotErrorCount, 1));
                fail_as_zookeeper(
                    name,
                    500,
                    &format!(
                        "Exception occurred when taking the snapshot via the snapshot admin \
                         command: {failure}"
                    ),
                )
            }
        }
    }

    /// Receives a snapshot, and responds once the server has restarted with it.
    pub(super) fn restore(
        &self,
        attached: Arc<AttachedServer>,
        request: &Request,
        ids: &[Identity],
        body: &mut Body<'_, '_>,
    ) -> Response {
        let name = AdminCommand::Restore.name();
        let services = &attached.services;

        if !self.config.restore.is_enabled() {
            return fail_as_zookeeper(name, 503, "Restore command is disabled");
        }
        if !services.config.storage.serialize_last_processed_zxid {
            return fail_as_zookeeper(
                name,
                500,
                "Restore command requires serializeLastProcessedZxidEnable flag is set to true",
            );
        }

        // A member restores nothing, whoever asks.
        let call = Call { attached: &attached, request, ids };
        let admission =
            services.config.ensemble.is_none().then(|| {
                Admission::new(&self.config, &call, AdminCommand::Restore, Effect::Replaces)
            });
        let admission = match admission.transpose() {
            Ok(admission) => admission,
            Err(refusal) => return refuse_command(name, &refusal),
        };
        if !unpoisoned(self.restore_limiter.lock()).allow(Instant::now()) {
            services.metrics.record(|recorder| recorder.add(Counter::RestoreRateLimitedCount, 1));
            return fail_as_zookeeper(name, 429, "Restore request was rate limited");
        }
        let Some(admission) = admission else {
            services.metrics.record(|recorder| recorder.add(Counter::RestoreErrorCount, 1));
            return refuse_command(name, &Refusal::new(500, MANUAL_RESTORE_ADVICE));
        };

        let started = Instant::now();
        body.extend_deadline(RESTORE_TIMEOUT);
        body.set_read_timeout(restore::STOP_CHECK_INTERVAL);
        let confirm = || admission.confirm(&attached, &attached.dispatcher.tree());
        let staged = match restore::stage(services, body, confirm).map_err(io::Error::downcast) {
            Ok(staged) => staged,
            Err(Ok(refusal)) => return refuse_command(name, &refusal),
            Err(Err(failure)) => {
                services.metrics.record(|recorder| recorder.add(Counter::RestoreErrorCount, 1));
                return fail_as_zookeeper(
                    name,
                    500,
                    &format!(
                        "Exception occurred when restore snapshot via the restore command: \
                         {failure}"
                    ),
                );
            }
        };

        let zxid = staged.zxid;
        let before = *unpoisoned(self.attachments.lock());
        attached.restore.submit(staged);
        // The old server must release the data directory before the new one can start.
        drop(attached);
        let mut attachments = unpoisoned(self.attachments.lock());
        while *attachments == before && started.elapsed() < RESTORE_TIMEOUT {
            attachments =
                unpoisoned(self.attached_again.wait_timeout(attachments, Duration::from_secs(1))).0;
        }
        drop(attachments);

        if let Some(restored) = self.attached() {
            let elapsed_ms = started.elapsed().as_millis() as i64;
            restored
                .services
                .metrics
                .record(|recorder| recorder.observe(Summary::RestoreTime, elapsed_ms));
        }
        json(200, responses::success(name, RestoreResponse { last_zxid: zxid.0 }))
    }
}

/// Responds to a failure as ZooKeeper does, whose scripts may compare the body: only the status
/// shows the failure, `error` is null, and the reason goes to the log.
fn fail_as_zookeeper(name: &str, status: u16, reason: &str) -> Response {
    warn!("{reason}");
    json(status, responses::success(name, ()))
}

/// Writes a snapshot to `dataDir`, as ZooKeeper's command does, and optionally sends the file.
fn write_snapshot(
    attached: &AttachedServer,
    admission: &Admission,
    streams: bool,
) -> io::Result<Response> {
    let confirm = |tree: &Tree| admission.confirm(attached, tree);
    let (zxid, path) = attached.snapshots.take(&attached.dispatcher, Need::Optional, confirm)?;
    let file = File::open(path)?;
    let length = file.metadata()?.len();

    let response = if streams {
        download::response(http::Content::File(file, length))
    } else {
        json(200, responses::success(AdminCommand::Snapshot.name(), ()))
    };
    Ok(response
        .with_header("last_zxid", zxid.to_string())
        .with_header("snapshot_size", length.to_string()))
}
