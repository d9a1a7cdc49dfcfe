//! Loads the session key at startup, and writes it when the core asks for that.

use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use log::warn;
use oxkeeper_monitor::health::DiskWrite;
use oxkeeper_proto::{KeyRecord, SessionKey};
use oxkeeper_replica::core::{Core, Input};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::disk::Stored;
use oxkeeper_store::disk::stored::read_error;
use oxkeeper_store::{Disk as _, DiskRef, names, session_key};
use oxkeeper_tree::Tree;
use oxkeeper_zab::SessionKeyOptions;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Gives the core the stored key, and a new one in case the ensemble has none. No failure prevents
/// the start: sessions then get ZooKeeper's password, and `status` says so.
pub fn load(services: &Services, core: &mut Core, tree: &Tree, now: Now) {
    let config = &services.config;
    let path = path(services);
    let [range] = oxkeeper_tls::random();
    let mut options = SessionKeyOptions {
        stored: None,
        fresh: Some((SessionKey(oxkeeper_tls::random()), range)),
        has_compatible_with: config.compatible_with.is_some(),
        max_session_ms: config.clients.max_session_timeout_ms.into(),
    };

    match session_key::read(&*services.data, &config.snap_dir()) {
        Stored::Valid(record) => {
            options.stored = Some(record);
            restrict_mode(&path);
        }
        Stored::Missing => {}
        Stored::Corrupt => warn!(
            "Ignoring the corrupt session key in {}. Unless another member has the key, clients \
             cannot resume their sessions",
            path.display()
        ),
        // The file may be intact, and the only copy.
        Stored::Unreadable(error) => {
            options.fresh = None;
            let failure = Err::<(), _>(read_error(&path, &error));
            services.health.disk_writes.record(DiskWrite::SessionKey, &failure);
            warn!("Cannot read the session key in {}: {error}", path.display());
        }
    }
    core.use_session_key(now, tree, options, |record| save(services, record));
}

/// Writes a record durably, and returns whether that has succeeded.
pub(crate) fn save(services: &Services, record: &KeyRecord) -> bool {
    let disk: DiskRef = services.data.clone();
    let written = session_key::write(&disk, &services.config.snap_dir(), record);
    // The health check logs a failure once, however often it is retried.
    services.health.disk_writes.record(DiskWrite::SessionKey, &written);
    written.is_ok()
}

/// Has the record written again if its last write has failed, or if its file was deleted.
pub(crate) fn repair(dispatcher: &Dispatcher) {
    let services = &dispatcher.services;
    let is_missing = services.data.exists(&path(services)).is_ok_and(|exists| !exists);
    let has_failed = services.health.disk_writes.is_failing(DiskWrite::SessionKey);
    if (is_missing || has_failed) && dispatcher.core().peer().session_key().is_some() {
        dispatcher.handle(services.now(), [Input::SessionKeyLost]);
    }
}

fn path(services: &Services) -> PathBuf {
    services.config.snap_dir().join(names::SESSION_KEY)
}

/// Takes back permissions that a copy or Kubernetes' `fsGroup` has added.
fn restrict_mode(path: &Path) {
    let is_shared = fs::metadata(path).is_ok_and(|it| it.permissions().mode() & 0o077 != 0);
    if is_shared && let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(0o600)) {
        warn!("Other users can access the session key in {}: {error}", path.display());
    }
}
