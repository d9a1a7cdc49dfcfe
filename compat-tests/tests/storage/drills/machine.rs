//! One unprivileged server with its disks: the process, and the tools that an operator runs there.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitStatus;

use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter, serves};
use oxkeeper_compat_tests::servers::tools::{Outcome, run_oxkeeper};
use serde_json::Value;

use crate::drills::plan::{Access, Files, Layout, Method, RestoreOptions, Volumes, Wipe};
use crate::drills::volume::{SERVER_UID, Volume};

const REPAIRED: &str = "Data files are intact again";

pub(super) struct Machine {
    pub id: usize,
    pub server: Server,
    /// `dataDir`, then `dataLogDir` if there is one.
    pub volumes: Vec<Volume>,
    pub is_running: bool,
    /// Whether a directory was moved under the running process.
    pub is_moved: bool,
    /// Whether the directories were wiped under the running process.
    pub is_wiped: bool,
    /// The length of the server's log when files were last deleted.
    deleted_at: Option<usize>,
}

impl Machine {
    pub(super) fn new(
        id: usize,
        layout: Layout,
        hosts: &[Ipv4Addr],
        root: &Path,
        binary: &Path,
    ) -> Self {
        let host = hosts[id - 1];
        let mut options = Options { host: Some(host), ..Options::test_defaults() }
            .line("tickTime", "2000")
            .line("initLimit", "10")
            .line("syncLimit", "5")
            .line("clientPort", "2181")
            .line("forceSync", "yes")
            .line("preAllocSize", "256")
            .line("snapCount", &layout.snap_count.to_string())
            .line("oxkeeper.reactors", "2")
            .line("admin.enableServer", "true")
            .line("admin.serverAddress", &host.to_string())
            .property("zookeeper.admin.rateLimiterIntervalInMS", "0");
        if layout.servers > 1 {
            options = options.line("reconfigEnabled", &layout.reconfig_enabled.to_string());
            for (id, host) in (1..).zip(hosts) {
                let addresses = format!("{host}:2888:3888;{host}:2181");
                options = options.line(&format!("server.{id}"), &addresses);
            }
        }
        let mut server = Server::prepare(Subject::Oxkeeper, &options, &root.join(id.to_string()));
        server.binary = Some(binary.to_owned());
        server.user = Some(SERVER_UID);
        let names = ["data"].into_iter().chain(layout.has_log_disk.then_some("log"));
        let volumes = names.map(|name| Volume::mount(server.directory.join(name))).collect();
        let mut machine = Machine {
            id,
            server,
            volumes,
            is_running: false,
            is_moved: false,
            is_wiped: false,
            deleted_at: None,
        };
        machine.write_configuration();
        machine.ensure_myid();
        machine
    }

    /// Starts a stopped server, and waits until it has loaded its files or exited.
    pub(super) fn start(&mut self) {
        if self.is_running {
            return;
        }
        self.server.spawn();
        self.is_running = true;
        POLL.until(format!("the start of server {}", self.id), || {
            let has_loaded = |checks: Vec<Value>| checks.iter().all(|it| it["kind"] != "starting");
            self.server.exit_status().is_some() || self.health().is_some_and(has_loaded)
        });
    }

    /// Records the end of the process, which was killed if there is no status. Returns whether it
    /// left deleted files unrepaired.
    pub(super) fn record_exit(&mut self, status: Option<ExitStatus>) -> bool {
        let has_crashed = status.is_some_and(|status| matches!(status.code(), None | Some(101)));
        assert!(!has_crashed, "server {} crashed: {status:?}", self.id);
        for volume in self.volumes.iter().filter(|_| self.is_wiped) {
            let files = ["log.", "snapshot."].map(|prefix| volume.find(Files::Newest(prefix)));
            assert!(files.concat().is_empty(), "server {} undid a wipe: {files:?}", self.id);
        }
        // Exit code 0 reports intact files, unless the server could not look at them.
        let is_verified = status.is_some_and(|status| status.success()) && !self.is_access_denied();
        let is_unrepaired = self.awaits_repair() && !is_verified;
        // The server does not rewrite `myid` in a moved directory. The next start asks for it.
        if self.is_moved {
            self.ensure_myid();
        }
        self.is_running = false;
        self.is_moved = false;
        self.is_wiped = false;
        self.deleted_at = None;
        is_unrepaired
    }

    pub(super) fn serves(&self) -> bool {
        serves(self.server.address())
    }

    /// Returns the failed health checks, if the server responds.
    pub(super) fn health(&self) -> Option<Vec<Value>> {
        let response = four_letter(self.server.address(), b"hlth").ok()?;
        serde_json::from_str::<Value>(&response).ok()?["findings"].as_array().cloned()
    }

    pub(super) fn has_failed_check(&self, kinds: &[&str]) -> bool {
        self.health().iter().flatten().any(|it| kinds.iter().any(|kind| it["kind"] == *kind))
    }

    pub(super) fn awaits_repair(&self) -> bool {
        self.deleted_at.is_some_and(|offset| !self.server.log()[offset..].contains(REPAIRED))
    }

    pub(super) fn is_access_denied(&self) -> bool {
        self.volumes.iter().any(|volume| volume.restriction == Some(Access::Denied))
    }

    pub(super) fn select(&mut self, volumes: Volumes) -> &mut [Volume] {
        let last = self.volumes.len() - 1;
        match volumes {
            Volumes::Data => &mut self.volumes[..1],
            Volumes::Log => &mut self.volumes[last..],
            Volumes::Both => &mut self.volumes,
        }
    }

    pub(super) fn free(&self) {
        for volume in &self.volumes {
            volume.free();
        }
    }

    pub(super) fn chown(&mut self, volumes: Volumes, restriction: Option<Access>) {
        for volume in self.select(volumes) {
            volume.set_restriction(restriction);
        }
    }

    pub(super) fn rename(&mut self, volumes: Volumes) {
        for volume in self.select(volumes) {
            volume.rename();
        }
        self.is_moved = self.is_running;
        self.write_configuration();
    }

    pub(super) fn wipe(&mut self, wipe: Wipe) {
        // A deleted `version-2` cannot be renamed, and the server may still rewrite it.
        let is_present = self.volumes.iter().all(|volume| volume.version_2().exists());
        let wipe = if is_present { wipe } else { Wipe::ReplaceDirectories };
        for volume in &mut self.volumes {
            volume.wipe(wipe);
        }
        self.ensure_myid();
        self.is_wiped = self.is_running;
        self.deleted_at = None;
    }

    /// Returns whether there was anything to delete.
    pub(super) fn delete(&mut self, files: Files) -> bool {
        let mut has_deleted = false;
        for volume in &self.volumes {
            has_deleted |= volume.delete(files);
        }
        if has_deleted && self.is_running {
            self.deleted_at = Some(self.server.log().len());
        }
        has_deleted
    }

    pub(super) fn back_up(&self, method: Method, target: &Path) -> Outcome {
        let to = target.to_str().expect("UTF-8");
        match method {
            Method::Local => self.run(&["backup", "--config", "zoo.cfg", "--once", "--to", to]),
            Method::Network => {
                let admin = format!("{}:8080", self.server.address().ip());
                self.run(&["backup", "--server", &admin, "--to", to])
            }
            Method::Copy => {
                for volume in &self.volumes {
                    volume.copy_into(target);
                }
                self.run(&["restore", "--check", "--from", to])
            }
        }
    }

    /// Restores a stopped server as the backup guide says.
    pub(super) fn restore(&mut self, backup: &Path, options: RestoreOptions) {
        self.free();
        self.ensure_myid();
        let from = backup.to_str().expect("UTF-8");
        let mut arguments = vec!["restore", "--config", "zoo.cfg", "--from", from];
        if options.new_machine {
            self.wipe(Wipe::ReplaceDirectories);
        } else {
            arguments.push("--move-aside");
        }
        if options.bump_epoch {
            arguments.extend(["--bump-epoch", "1000"]);
        }
        if !options.expire_sessions {
            arguments.push("--keep-sessions");
        }
        let outcome = self.run(&arguments);
        assert_eq!(outcome.code, Some(0), "restore of server {}: {outcome:?}", self.id);
        self.chown(Volumes::Both, None);
    }

    /// Runs a subcommand of `oxkeeper` as root, beside `zoo.cfg`.
    pub(super) fn run(&self, arguments: &[&str]) -> Outcome {
        run_oxkeeper(arguments, &self.server.directory)
    }

    fn write_configuration(&mut self) {
        for (key, volume) in ["dataDir", "dataLogDir"].into_iter().zip(&self.volumes) {
            self.server
                .options
                .lines
                .push((key.to_owned(), volume.directory.display().to_string()));
        }
        self.server.write_configuration();
    }

    fn ensure_myid(&self) {
        let path = self.volumes[0].directory.join("myid");
        if !path.exists() {
            self.volumes[0].free();
            fs::write(path, self.id.to_string()).expect("myid");
        }
    }
}
