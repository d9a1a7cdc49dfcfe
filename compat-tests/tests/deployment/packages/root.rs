//! A root directory with Debian, in which packages are built and installed, and systemd can run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::OnceLock;
use std::time::Duration;

use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_compat_tests::support::paths::target_directory;
use oxkeeper_testkit::Wait;

use super::{is_root, run_command, run_ok, text};

/// The network of a booted root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    /// This machine's: apt works, and services must use free ports.
    Host,
    /// Only a loopback of its own, on which services can have their default ports.
    Private,
}

/// Returns what debootstrap has made. It stays in the target directory for later runs.
fn bare_debian() -> &'static Path {
    static BARE: OnceLock<PathBuf> = OnceLock::new();
    BARE.get_or_init(|| {
        let bare = target_directory().join("debian-root");
        if !bare.exists() {
            let unfinished = bare.with_extension(std::process::id().to_string());
            let more = "--include=adduser,init-system-helpers,ca-certificates,systemd,systemd-sysv";
            run_ok("debootstrap", &["--variant=minbase", more, "bookworm", text(&unfinished)]);
            fs::rename(unfinished, &bare).expect("writable");
        }
        bare
    })
}

/// `/proc` in a root directory, unmounted when dropped.
struct Mounted(PathBuf);

impl Mounted {
    fn proc(root: &Path) -> Mounted {
        let at = root.join("proc");
        run_ok("mount", &["-t", "proc", "proc", text(&at)]);
        Mounted(at)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // Unmounts lazily, since a process of the test may still use it.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// A root directory with a distribution. After [`DebianRoot::boot`], systemd runs in it as process
/// 1 of its own namespaces.
pub(super) struct DebianRoot {
    pub path: PathBuf,
    directory: TemporaryDirectory,
    _proc: Mounted,
    booted: Option<Booted>,
}

/// Prepares the mount namespace that systemd expects in a container.
const ENTER: &str = r#"
set -e
mount --make-rprivate /
mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
# Or systemd-sysctl would change the settings of this machine.
mount -o bind,ro proc/sys proc/sys
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do touch dev/$name; mount --bind /dev/$name dev/$name; done
mkdir dev/shm
ln -s /proc/self/fd dev/fd
ln -s pts/ptmx dev/ptmx
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . mnt
umount -l /mnt
exec env -i container=oci PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --show-status=false --log-target=console
"#;

/// A running systemd; dropping it ends all its processes.
struct Booted {
    unshare: Child,
    init_pid: String,
    group: PathBuf,
}

impl Booted {
    fn start(root: &Path, network: Network) -> Booted {
        let mounts = fs::read_to_string("/proc/mounts").expect("readable");
        let groups = mounts
            .lines()
            .filter_map(|line| line.split_once(" cgroup2 ")?.0.split_once(' '))
            .map(|(_, at)| at)
            .next();
        let group = Path::new(groups.expect("this test needs cgroup2"))
            .join(format!("oxkeeper-test-{}-{network:?}", std::process::id()));
        fs::create_dir(&group).expect("root may make a control group");
        let enter = format!(
            "echo $$ > {}/cgroup.procs; exec unshare --mount --pid --ipc --uts --cgroup {} \
             --fork sh -c \"$1\" sh \"$2\"",
            text(&group),
            if network == Network::Private { "--net" } else { "" }
        );
        let log = fs::File::create(root.join("root/systemd.log")).expect("writable");
        let mut command = Command::new("sh");
        command
            .args(["-c", &enter, "sh", ENTER])
            .arg(root)
            .stdout(log.try_clone().expect("a file"))
            .stderr(log);
        let mut booted = Booted {
            unshare: command.spawn().expect("unshare runs"),
            init_pid: String::new(),
            group,
        };
        assert!(
            Wait::DEFAULT.every(Duration::from_millis(200)).holds(|| booted.is_up()),
            "systemd does not come up: {}",
            fs::read_to_string(root.join("root/systemd.log")).unwrap_or_default()
        );
        booted
    }

    fn is_up(&mut self) -> bool {
        self.init_pid =
            run_command("pgrep", &["-P", &self.unshare.id().to_string()]).output.trim().to_owned();
        // Before that, the process is still the shell in this machine's root.
        let is_systemd = fs::read_to_string(format!("/proc/{}/comm", self.init_pid))
            .is_ok_and(|name| name.trim() == "systemd");
        let enter = [
            "-t",
            &self.init_pid,
            "-m",
            "-p",
            "-u",
            "-i",
            "-C",
            "-r",
            "-w",
            "systemctl",
            "is-system-running",
        ];
        is_systemd && run_command("nsenter", &enter).output.trim() == "running"
    }
}

impl Drop for Booted {
    fn drop(&mut self) {
        if !self.init_pid.is_empty() {
            let _ = Command::new("kill").args(["-9", &self.init_pid]).status();
        }
        let _ = self.unshare.kill();
        let _ = self.unshare.wait();
        // The group also lists processes that the kernel is still removing.
        let _ = POLL.within(Duration::from_secs(10)).holds(|| {
            let below = run_command(
                "find",
                &[
                    text(&self.group),
                    "-depth",
                    "-mindepth",
                    "1",
                    "-type",
                    "d",
                    "-exec",
                    "rmdir",
                    "{}",
                    "+",
                ],
            );
            below.code == Some(0) && fs::remove_dir(&self.group).is_ok()
        });
    }
}

impl DebianRoot {
    /// Makes a bare Debian 12 with systemd, in which apt asks no questions.
    pub(super) fn create() -> DebianRoot {
        assert!(is_root(), "this test needs root for its chroot");
        let directory = TemporaryDirectory::new();
        let path = directory.path.join("root");
        run_ok("cp", &["-a", text(bare_debian()), text(&path)]);
        let settings = "APT::Get::Assume-Yes true;\nAPT::Install-Recommends false;\n";
        fs::write(path.join("etc/apt/apt.conf.d/90tests"), settings).expect("writable");
        // Debian's installer writes this file, and debootstrap does not.
        fs::write(path.join("etc/hosts"), "127.0.0.1 localhost\n").expect("writable");
        // Java's package needs `/proc`.
        let mounted = Mounted::proc(&path);
        let root = DebianRoot { path, directory, _proc: mounted, booted: None };
        root.forbid_service_starts();
        root
    }

    /// Prevents packages from starting services, whose ports may be in use on this machine.
    pub(super) fn forbid_service_starts(&self) {
        let policy = self.path.join("usr/sbin/policy-rc.d");
        fs::write(&policy, "#!/bin/sh\nexit 101\n").expect("writable");
        run_ok("chmod", &["755", text(&policy)]);
    }

    /// Starts systemd; from now on packages start their services.
    pub(super) fn boot(&mut self, network: Network) {
        fs::remove_file(self.path.join("usr/sbin/policy-rc.d")).expect("there");
        self.booted = Some(Booted::start(&self.path, network));
    }

    /// Copies files to `/root`.
    pub(super) fn copy_in(&self, files: &[PathBuf]) {
        for file in files {
            let name = file.file_name().expect("a name");
            fs::copy(file, self.path.join("root").join(name)).expect("copy");
        }
    }

    /// Returns the command that runs a script in `/root`, without this machine's settings for Rust.
    pub(super) fn shell(&self, script: &str) -> Command {
        let mut command = match &self.booted {
            None => {
                let mut command = Command::new("chroot");
                command.arg(&self.path);
                command
            }
            Some(booted) => {
                let mut command = Command::new("nsenter");
                command.args([
                    "-t",
                    &booted.init_pid,
                    "-m",
                    "-n",
                    "-p",
                    "-u",
                    "-i",
                    "-C",
                    "-r",
                    "-w",
                ]);
                command
            }
        };
        command.args(["sh", "-ec", &format!("cd /root\n{script}")]).env_clear();
        command.envs(std::env::vars().filter(|(name, _)| name.ends_with("_proxy")));
        command.env("DEBIAN_FRONTEND", "noninteractive").env("HOME", "/root");
        command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command
    }

    pub(super) fn run(&self, script: &str) -> Outcome {
        run(self.shell(script), &self.directory.path, "")
    }

    pub(super) fn run_ok(&self, script: &str) -> String {
        let outcome = self.run(script);
        assert_eq!(outcome.code, Some(0), "{script}: {}{}", outcome.output, outcome.errors);
        outcome.output
    }

    /// Returns a property of the service.
    pub(super) fn service_property(&self, name: &str) -> String {
        self.run_ok(&format!("systemctl show -P {name} oxkeeper")).trim().to_owned()
    }

    pub(super) fn wait_until(&self, what: &str, condition: impl Fn() -> bool) {
        let report =
            "systemctl status --no-pager oxkeeper; journalctl --no-pager -n 40 -u oxkeeper";
        let wait = Wait::DEFAULT.every(Duration::from_millis(100));
        assert!(wait.holds(condition), "{what}: {}", self.run(report).output);
    }
}
