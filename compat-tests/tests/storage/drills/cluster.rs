//! The servers, clients and backups of a drill. Tells the oracle whenever a server loses files.

use std::fmt::{Display, Write as _};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use oxkeeper_compat_tests::servers::ensemble::MemberHosts;
use oxkeeper_compat_tests::servers::tools::Outcome;
use oxkeeper_testkit::TemporaryDirectory;

use crate::drills::machine::Machine;
use crate::drills::oracle::{BackupContents, Loss, Oracle};
use crate::drills::plan::{Files, Layout, Method};
use crate::drills::volume::Volume;
use crate::drills::workload::Workload;

const REPORTED_LOG_LINES: usize = 25;

pub(super) struct Cluster {
    pub machines: Vec<Machine>,
    pub workload: Workload,
    pub oracle: Oracle,
    backup: Option<(PathBuf, BackupContents)>,
    journal: Vec<String>,
    /// Last, so that it is deleted after its disks are unmounted.
    directory: TemporaryDirectory,
}

impl Cluster {
    pub(super) fn new(layout: Layout, binary: &Path) -> Cluster {
        let directory = TemporaryDirectory::new();
        let hosts = MemberHosts::loopback(layout.servers).hosts;
        let machines: Vec<Machine> = (1..=layout.servers)
            .map(|id| Machine::new(id, layout, &hosts, &directory.path, binary))
            .collect();
        let workload = Workload::start(machines.iter().map(|machine| machine.server.address()));
        let oracle = Oracle::new(layout.servers);
        Cluster { machines, workload, oracle, backup: None, journal: Vec::new(), directory }
    }

    pub(super) fn indices(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    pub(super) fn stop(&mut self, index: usize) {
        if self.machines[index].is_running {
            let server = &mut self.machines[index].server;
            let status = server.exit_status().unwrap_or_else(|| server.terminate());
            self.record_exit(index, Some(status));
        }
    }

    pub(super) fn stop_all(&mut self) {
        for index in self.indices() {
            self.stop(index);
        }
    }

    pub(super) fn kill(&mut self, index: usize) {
        self.machines[index].server.kill();
        self.record_exit(index, None);
    }

    /// Notices the servers that have exited by themselves.
    pub(super) fn reap(&mut self) {
        for index in self.indices() {
            if self.machines[index].server.exit_status().is_some() {
                self.stop(index);
            }
        }
    }

    pub(super) fn record_loss(&mut self, index: usize, loss: Loss) {
        self.note(format!("  server {} has lost its files: {loss:?}", index + 1));
        self.oracle.record_loss(index, loss, self.workload.next_write());
    }

    /// Takes a backup, and keeps it for restores if its source is intact.
    pub(super) fn back_up(&mut self, index: usize, method: Method) -> Outcome {
        let machine = &self.machines[index];
        let is_intact = self.oracle.has_intact_quorum()
            && !self.oracle.has_lost(index)
            && !machine.awaits_repair();
        let includes = self.oracle.on_every_server(&self.workload.acknowledged());
        let path = self.backup_path();
        let outcome = machine.back_up(method, &path);
        if is_intact && outcome.code == Some(0) {
            self.backup =
                Some((path, BackupContents { includes, end: self.workload.next_write() }));
        }
        outcome
    }

    pub(super) fn latest_backup(&self) -> (PathBuf, BackupContents) {
        self.backup.clone().expect("a drill begins with a backup")
    }

    /// Adds a line to the report.
    pub(super) fn note(&mut self, event: impl Display) {
        self.journal.push(format!("/w{:<5} {event}", self.workload.next_write()));
    }

    /// Describes what has happened, and each server's health, files and end of log.
    pub(super) fn report(&self) -> String {
        let mut report = self.journal.join("\n");
        for machine in &self.machines {
            writeln!(report, "\n--- {}", machine.server.log_path().display()).unwrap();
            for check in machine.health().iter().flatten() {
                writeln!(report, "health: {} {}", check["kind"], check["what"]).unwrap();
            }
            for volume in &machine.volumes {
                let paths = volume.find(Files::All);
                let names: Vec<_> = paths.iter().filter_map(|path| path.file_name()).collect();
                writeln!(report, "files: {names:?}").unwrap();
            }
            let log = machine.server.log();
            let lines: Vec<&str> = log.lines().collect();
            report += &lines[lines.len().saturating_sub(REPORTED_LOG_LINES)..].join("\n");
        }
        report
    }

    fn record_exit(&mut self, index: usize, status: Option<ExitStatus>) {
        if let Some(status) = status.filter(|status| !status.success()) {
            self.note(format!("  server {}: {status}", index + 1));
        }
        if self.machines[index].record_exit(status) {
            if self.machines.len() == 1 && !self.oracle.has_lost(index) {
                self.save_rescue_snapshot();
            }
            self.record_loss(index, Loss::Unrepaired);
        }
        // As corrupt-data.md says, a rescue snapshot that stays would stop a start from a backup.
        // The next exit would also be credited with it.
        for file in self.machines[index].volumes.iter().flat_map(Volume::rescue_snapshots) {
            fs::remove_file(file).expect("rm");
        }
    }

    /// Makes a standalone server's rescue snapshot the latest backup. It must have every write.
    fn save_rescue_snapshot(&mut self) {
        let Some(file) = self.machines[0].volumes[0].rescue_snapshots().pop() else { return };
        let path = self.backup_path();
        let copy = path.join("version-2/snapshot").with_extension(file.extension().expect("zxid"));
        fs::create_dir_all(path.join("version-2")).expect("mkdir");
        fs::copy(file, copy).expect("cp");
        let includes = self.oracle.on_every_server(&self.workload.acknowledged());
        self.backup = Some((path, BackupContents { includes, end: self.workload.next_write() }));
        self.note("  saved the rescue snapshot");
    }

    /// Returns a new path, since every backup adds a line to the journal.
    fn backup_path(&self) -> PathBuf {
        self.directory.path.join(format!("backup-{}", self.journal.len()))
    }
}
