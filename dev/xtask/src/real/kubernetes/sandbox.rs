//! Runs a command as root of a user namespace whose ids are all unprivileged on the host.
//!
//! As real root, the kubelet and kube-proxy would change the host's sysctls. The command also has
//! its own mounts, process ids and cgroup, and a network without any link to the host's.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oxkeeper_testkit::{ChildGuard, TemporaryDirectory, Wait};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::cgroup::Cgroup;
use crate::stage::path_error;

/// The host's id of the sandbox's root. It is above the ranges that useradd and systemd assign.
const FIRST_ID: u32 = 2_000_000_000;
const IDS: u32 = 65_536;

/// Waits until the ids are mapped; the next `exec` then gains the namespace's capabilities. The
/// parent-death signals stop the cluster even if xtask is killed. The last shell stays as process
/// 1 and reaps orphans.
///
/// The new session has no access to the caller's terminal. Linux also divides CPU time by session,
/// and each pod has one: a control plane that shared the caller's with a build would starve.
const ENTER: &str = r#"read mapped && exec setpriv --pdeathsig KILL \
    unshare --mount --net --pid --ipc --uts --cgroup --kill-child --mount-proc \
    setsid sh -c '"$@"; exit' init "$@""#;

#[derive(Default)]
pub(crate) struct Sandbox {
    is_interrupted: Arc<AtomicBool>,
}

impl Sandbox {
    /// Fails if the host does not allow a sandbox.
    pub(crate) fn check_host() -> Result<(), String> {
        let directory = TemporaryDirectory::new();
        let probe = ["mount", "-t", "sysfs", "sysfs", "/sys"];
        Self::default().run(&directory.path, &probe).map_err(|reason| {
            format!(
                "the host refuses the cluster's namespaces: {reason}. The cluster needs \
                 unprivileged user namespaces, and root to map their ids and to create a cgroup"
            )
        })
    }

    /// From here on, Ctrl-C makes [`Self::run`] return, so that the caller can clean up.
    pub(crate) fn new() -> Result<Self, String> {
        let sandbox = Self::default();
        for signal in [SIGHUP, SIGINT, SIGTERM] {
            signal_hook::flag::register(signal, Arc::clone(&sandbox.is_interrupted))
                .map_err(|error| format!("cannot handle signal {signal}: {error}"))?;
        }
        Ok(sandbox)
    }

    /// Gives `directory` to the sandbox, and runs the command there. No process outlives the call.
    pub(crate) fn run(&self, directory: &Path, command: &[&str]) -> Result<(), String> {
        let cgroup = Cgroup::delegated_to(FIRST_ID)?;
        chown(directory, Some(FIRST_ID), Some(FIRST_ID)).map_err(path_error(directory))?;
        let mut unshare = Command::new("unshare");
        unshare.args(["--user", "sh", "-c", ENTER, "enter"]).args(command);
        unshare.uid(FIRST_ID).gid(FIRST_ID).current_dir(directory).stdin(Stdio::piped());
        // The caller's KUBECONFIG and proxies must not reach kubectl and helm.
        unshare.env_clear().env("HOME", directory).env("TMPDIR", "/run");
        unshare.env("PATH", format!("{}/bin:/usr/sbin:/usr/bin:/sbin:/bin", directory.display()));
        unshare.env("KRB5_CONFIG", directory.join("krb5.conf"));
        let mut child = ChildGuard::spawn(&mut unshare);

        let process = PathBuf::from(format!("/proc/{}", child.id()));
        let namespace = |process: &Path| fs::read_link(process.join("ns/user")).ok();
        let has_unshared = || namespace(&process) != namespace(Path::new("/proc/self"));
        if !Wait::DEFAULT.holds(|| has_unshared() || !child.is_running()) || !child.is_running() {
            return Err("cannot create a user namespace".to_owned());
        }
        cgroup.add(child.id())?;
        for map in ["uid_map", "gid_map"].map(|name| process.join(name)) {
            fs::write(&map, format!("0 {FIRST_ID} {IDS}")).map_err(path_error(&map))?;
        }
        writeln!(child.stdin.take().expect("piped")).map_err(path_error(&process))?;

        while child.is_running() {
            if self.is_interrupted.load(Ordering::Relaxed) {
                return Err("interrupted".to_owned());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        let status = child.wait_for_exit();
        if status.success() { Ok(()) } else { Err(format!("{} failed ({status})", command[0])) }
    }
}
