//! Checks the data files while the server runs, reports their state, and repairs lost ones.
//! Otherwise the loss would show only at the next restart, when the in-memory copy is gone.

use crate::disk::last_committed;
use crate::disk::repair;
use crate::disk::snapshots::SnapshotRequests;
use crate::dispatch::dispatcher::Dispatcher;
use log::{info, warn};
use oxkeeper_ledger::write_tree_snapshot;
use oxkeeper_monitor::health::{DirectoryProblem, DiskWrite, FileCorruption, Repair};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::Store;
use oxkeeper_store::disk::DirectoryWarning;
use oxkeeper_store::store::integrity::{Corruption, verify};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

/// The limit on repairs in one check. One may not be enough, because an external cleanup job can
/// remove further files during a repair.
const MAX_REPAIRS: usize = 3;

/// How thoroughly the data files are checked.
#[derive(Clone, Copy)]
pub enum CheckDepth {
    /// Checks that each file exists, has not been replaced, and has the expected length.
    Quick,
    /// Also verifies all checksums. This brings the files into the page cache.
    Full,
}

/// The checker, behind a lock that allows one check or repair at a time. A reload holds the lock
/// until it executes the new binary, so that no repair is in progress at that moment.
pub type SharedIntegrityChecker = Arc<Mutex<IntegrityChecker>>;

pub struct IntegrityChecker {
    dispatcher: Arc<Dispatcher>,
    snapshots: SnapshotRequests,
}

impl IntegrityChecker {
    pub fn shared(
        dispatcher: Arc<Dispatcher>,
        snapshots: SnapshotRequests,
    ) -> SharedIntegrityChecker {
        Arc::new(Mutex::new(Self { dispatcher, snapshots }))
    }

    /// Checks the files, repairs them if necessary, and updates the health status.
    ///
    /// # Errors
    /// A restart might not recover the current state from the files.
    pub fn check_and_repair(&self, depth: CheckDepth) -> io::Result<()> {
        let services = &self.dispatcher.services;
        self.report_directories();

        let mut repairs = 0;
        while let Some(corruption) = self.check(depth)?.first() {
            let reported = report(&self.dispatcher, corruption);
            repairs += 1;
            let outcome = match repairs {
                ..=MAX_REPAIRS => repair::run(&self.dispatcher, &self.snapshots, None),
                _ => Err(io::Error::other("more files were lost or corrupted during the repair")),
            };
            if let Err(error) = outcome {
                let repair = Repair::Failed(error.to_string());
                services.health.set_file_corruption(FileCorruption { repair, ..reported });
                return Err(io::Error::other(format!(
                    "{corruption}, and the repair failed: {error}"
                )));
            }
        }

        // The files are intact, so writes may resume. A failed repair may have left them suspended,
        // and an operator may have put the files back since.
        services.log_gate.set_held(false);
        if let Some(corruption) =
            services.health.file_corruption().filter(|it| it.repair != Repair::Done)
        {
            last_committed::record(&self.dispatcher);
            services.health.set_file_corruption(FileCorruption {
                since_ms: clock::now_ms(),
                repair: Repair::Done,
                ..corruption
            });
            info!("Data files are intact again");
        }
        Ok(())
    }

    pub fn snapshots(&self) -> &SnapshotRequests {
        &self.snapshots
    }

    fn check(&self, depth: CheckDepth) -> io::Result<Vec<Corruption>> {
        match depth {
            CheckDepth::Quick => self.store().check(),
            CheckDepth::Full => verify(&self.dispatcher.services.store),
        }
    }

    /// Reports a moved, inaccessible or unreachable directory in health and in the log.
    fn report_directories(&self) {
        let health = &self.dispatcher.services.health;
        let warning = self.store().warning();

        // An outage is a disk error. It says nothing about the directory, so a problem that was
        // found earlier stays.
        if let Some(outage @ DirectoryWarning::Unreachable(..)) = &warning {
            if !health.disk_writes.is_failing(DiskWrite::Access) {
                warn!("Data directory check: {outage}");
            }
            let error = io::Error::other(outage.to_string());
            return health.disk_writes.record::<()>(DiskWrite::Access, &Err(error));
        }
        health.disk_writes.record(DiskWrite::Access, &Ok(()));

        let problem = warning.map(|warning| DirectoryProblem {
            message: warning.to_string(),
            remedy: match warning {
                DirectoryWarning::Moved(..) => {
                    "the server keeps writing there. To keep that data, make dataDir and \
                     dataLogDir lead to it again before the next start"
                }
                DirectoryWarning::Inaccessible(..) | DirectoryWarning::Unreachable(..) => {
                    "correct the owner and permissions; until then, the server can only append to \
                     a log that is already open"
                }
            },
            since_ms: clock::now_ms(),
        });

        match (&problem, health.directory_problem()) {
            (Some(now), Some(before)) if now.message == before.message => return,
            (Some(now), _) => warn!("Data directory check: {}; {}", now.message, now.remedy),
            (None, Some(before)) => {
                info!("Data directory check no longer reports: {}", before.message)
            }
            (None, None) => {}
        }
        health.set_directory_problem(problem);
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        unpoisoned(self.dispatcher.services.store.lock())
    }
}

/// Runs the quick check, and returns the first problem. Returns `None` also if the check itself
/// fails.
pub(crate) fn find_corruption(dispatcher: &Dispatcher) -> Option<Corruption> {
    unpoisoned(dispatcher.services.store.lock()).check().ok()?.into_iter().next()
}

/// Logs the corruption and reports it to the health checks, unless an earlier one is still
/// unrepaired. Returns a record of it, whose `since_ms` is that of the earlier one in that case.
pub(crate) fn report(dispatcher: &Dispatcher, corruption: &Corruption) -> FileCorruption {
    let health = &dispatcher.services.health;
    let earlier = health.file_corruption().filter(|it| it.repair != Repair::Done);
    let since_ms = earlier.as_ref().map_or(clock::now_ms(), |earlier| earlier.since_ms);
    let found =
        FileCorruption { message: corruption.to_string(), since_ms, repair: Repair::Running };

    if earlier.is_none() {
        warn!("Data files are missing or corrupt: {corruption}. Trying to repair them");
        health.set_file_corruption(found.clone());
    }
    found
}

/// Saves the tree before an exit with missing or corrupt files. Returns the text to log.
pub fn write_rescue_snapshot(dispatcher: &Dispatcher) -> String {
    let config = &dispatcher.services.config;
    let mut store = unpoisoned(dispatcher.services.store.lock());
    let mut tree = dispatcher.tree_for_writing();
    if tree.is_placeholder() {
        return "There is no in-memory data to save: the data tree was being replaced".to_owned();
    }

    let zxid = tree.last_zxid();
    let end = config.snapshot_format().end(zxid, tree.digest());
    match store.rescue(zxid, |writer| write_tree_snapshot(&mut tree, writer, end)) {
        Ok(path) => format!(
            "The in-memory data was saved as {}, which is not loaded at startup. Restore it if no \
             other copy exists",
            path.display()
        ),
        Err(error) => format!("The in-memory data could not be saved: {error}"),
    }
}
