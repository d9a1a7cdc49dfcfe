//! Exchanges [stamps] with the backups of this server: records when a
//! member last served, and reads when a backup last succeeded.

use crate::dispatch::services::Services;
use oxkeeper_admin_api::health::Backups;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::Disk as _;
use oxkeeper_store::stamps::{self, Stamp};
use std::io;

/// When this member last served, in milliseconds since 1970.
pub(super) struct LastServed(i64);

impl LastServed {
    /// Continues the stamp of an earlier run. Without one, the time without service begins now.
    pub(super) fn load(services: &Services) -> Self {
        let directory = services.config.snap_dir();
        if services.config.ensemble.is_none() {
            // The data of a standalone server is never behind another's.
            let _ = services.data.remove(&directory.join(Stamp::Served.name()));
        }
        Self(stamps::last_served(&directory).map_or(services.now().wall_ms, |(time_ms, _)| time_ms))
    }

    /// Writes the stamp of a member. The write probe reports a directory in which that fails.
    pub(super) fn record(&mut self, services: &Services) {
        if services.status.get().is_serving() {
            self.0 = services.now().wall_ms;
        }
        if services.config.ensemble.is_some() {
            let _ = Stamp::Served.write(&*services.data, &services.config.snap_dir(), self.0);
        }
    }
}

/// Reads the times of the last backups for the health report, which must not wait for a disk.
pub(super) fn read_backups(services: &Services) {
    let read = |stamp: Stamp| stamp.read(&*services.data, &services.config.snap_dir());
    let scheduled_ms = read(Stamp::ScheduledBackup);
    let last_ms = read(Stamp::Backup).or(scheduled_ms);
    *unpoisoned(services.health.backups.lock()) =
        last_ms.map(|last_ms| Backups { last_ms, scheduled_ms });
}

/// Records that a download from this server was verified and saved.
pub fn record_backup(services: &Services, is_scheduled: bool) -> io::Result<()> {
    let directory = services.config.snap_dir();
    stamps::record_backup(&*services.data, &directory, is_scheduled, services.now().wall_ms)?;
    read_backups(services);
    Ok(())
}
