//! Queries the operating system for information about this and other processes.

use crate::{linux_file, linux_ids};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the processor time that all threads of this process have used.
pub fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Returns when this process began, as the time since 1970, if the system tells it.
pub fn start_time() -> Option<Duration> {
    start_time_of("self")
}

fn start_time_of(process: &str) -> Option<Duration> {
    let machine = linux_file("/proc/stat")?;
    let boot_s = machine.lines().find_map(|line| line.strip_prefix("btime ")?.parse().ok())?;
    let stat = linux_file(format!("/proc/{process}/stat"))?;
    let ticks = Stat::parse(&stat)?.number(Stat::START_TIME)?;
    Some(Duration::from_secs(boot_s) + ticks_to_duration(ticks))
}

/// Returns the size of this process's address space, if the system tells it.
pub fn virtual_bytes() -> Option<u64> {
    bytes_in_statm(0)
}

/// Returns the resident set size of this process, if the system tells it.
pub fn resident_bytes() -> Option<u64> {
    bytes_in_statm(1)
}

/// Returns a field of `/proc/self/statm` in bytes. Field 0 is the virtual size, and field 1 the
/// resident size.
fn bytes_in_statm(field: usize) -> Option<u64> {
    let pages: u64 = linux_file("/proc/self/statm")?.split(' ').nth(field)?.parse().ok()?;
    Some(pages * page_size() as u64)
}

/// Returns whether this process ignores a signal, as SIGHUP under `nohup`.
pub fn ignores(signal: libc::c_int) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only writes the current one. Zeros are a valid action.
    unsafe {
        libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) == 0
            && action.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

/// Runs `work`, and then restores the action of a signal, which a library may have replaced.
pub fn preserving_action<T>(signal: libc::c_int, work: impl FnOnce() -> T) -> T {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only writes the current one.
    let is_saved = unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) } == 0;
    let result = work();
    if is_saved {
        // SAFETY: the system has returned this action for the same signal.
        unsafe { libc::sigaction(signal, action.as_ptr(), std::ptr::null_mut()) };
    }
    result
}

/// A process of this machine.
#[derive(Clone, Debug)]
pub struct Process {
    /// Its process id.
    pub id: u32,
    /// Its command line, with the program first.
    pub arguments: Vec<String>,
    /// A path that leads to its working directory.
    pub directory: PathBuf,
}

impl Process {
    /// Returns when the process began to run its current program, as the time since 1970. This is
    /// the start time of the oldest thread other than the main thread, or of the main thread if
    /// there is no other. The value may be up to a second early.
    pub fn start_time(&self) -> Option<Duration> {
        // An `exec`, such as that of a reload, keeps the main thread and its start time, but ends
        // all other threads. Those were therefore started by the current program.
        let threads = linux_ids(&format!("/proc/{}/task", self.id));
        let others = threads.into_iter().filter(|thread| *thread != self.id);
        let times =
            others.filter_map(|thread| start_time_of(&format!("{}/task/{thread}", self.id)));
        times.min().or_else(|| start_time_of(&self.id.to_string()))
    }

    /// Returns whether the process is known to have this file open.
    pub fn has_open(&self, file: &Path) -> bool {
        let identity = |path: &Path| std::fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let wanted = identity(file);
        wanted.is_some() && self.descriptors().any(|descriptor| identity(&descriptor) == wanted)
    }

    /// Returns the paths of its open regular files, as the process sees them.
    pub fn open_files(&self) -> impl Iterator<Item = PathBuf> {
        let existing =
            |link: &PathBuf| link.metadata().is_ok_and(|it| it.is_file() && it.nlink() > 0);
        self.descriptors().filter(existing).filter_map(|link| link.read_link().ok())
    }

    /// Returns the entries of `/proc/PID/fd`; none if the process belongs to another user.
    pub(crate) fn descriptors(&self) -> impl Iterator<Item = PathBuf> {
        let directory = format!("/proc/{}/fd", self.id);
        linux_ids(&directory).into_iter().map(move |fd| format!("{directory}/{fd}").into())
    }

    /// Returns the environment with which the process was started.
    ///
    /// # Errors
    /// The process belongs to another user, or has exited.
    pub fn environment(&self) -> std::io::Result<BTreeMap<String, String>> {
        let bytes = std::fs::read(format!("/proc/{}/environ", self.id))?;
        let text = String::from_utf8_lossy(&bytes);
        let pairs = text.split('\0').filter_map(|entry| entry.split_once('='));
        Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Converts a path as that process sees it into a path that the calling process can open, even
    /// if that process runs in a container.
    pub fn resolve(&self, name: &Path) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.id));
        match name.strip_prefix("/") {
            Ok(relative) if root.exists() => root.join(relative),
            _ => self.directory.join(name),
        }
    }

    /// Returns whether that process is known to be in a different network namespace from the
    /// calling process.
    pub fn has_other_network(&self) -> bool {
        // This file has one inode per namespace. Unlike `ns/net`, every user may inspect it.
        let namespace = |process: &str| {
            std::fs::metadata(format!("/proc/{process}/net/dev")).ok().map(|file| file.ino())
        };
        namespace("self")
            .zip(namespace(&self.id.to_string()))
            .is_some_and(|(caller, process)| caller != process)
    }
}

/// Lists the processes that this one may see; none if the system does not list them.
pub fn all() -> impl Iterator<Item = Process> {
    linux_ids("/proc").into_iter().filter_map(|id| {
        let line = std::fs::read(format!("/proc/{id}/cmdline")).ok()?;
        let arguments =
            String::from_utf8_lossy(&line).split_terminator('\0').map(Into::into).collect();
        Some(Process { id, arguments, directory: format!("/proc/{id}/cwd").into() })
    })
}

/// Asks `ps` for one process, on a system where [`all`] lists none. An argument with spaces is
/// split, and the working directory is unknown.
pub fn from_ps(id: u32) -> Option<Process> {
    let mut ps = std::process::Command::new("ps");
    let output = ps.args(["-ww", "-o", "args=", "-p", &id.to_string()]).output().ok()?;
    let line = String::from_utf8_lossy(&output.stdout);
    let arguments = line.split_whitespace().map(Into::into).collect();
    output.status.success().then(|| Process { id, arguments, directory: "/dev/null".into() })
}

/// The file `stat` of a process or a thread.
pub(crate) struct Stat<'a> {
    pub name: &'a str,
    /// The fields behind the name.
    rest: &'a str,
}

impl<'a> Stat<'a> {
    // The numbers of fields in proc(5).
    pub(crate) const STATE: usize = 3;
    pub(crate) const USER_TIME: usize = 14;
    pub(crate) const SYSTEM_TIME: usize = 15;
    const START_TIME: usize = 22;

    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        // The name is enclosed in parentheses, and may itself contain parentheses and spaces.
        let (head, rest) = text.rsplit_once(')')?;
        Some(Self { name: head.split_once('(')?.1, rest })
    }

    /// Returns a field by its number in proc(5), which is 3 for the first one behind the name.
    pub(crate) fn field(&self, number: usize) -> Option<&'a str> {
        self.rest.split_whitespace().nth(number - 3)
    }

    pub(crate) fn number(&self, number: usize) -> Option<u64> {
        self.field(number)?.parse().ok()
    }
}

/// Converts the clock ticks of a [`Stat`].
pub(crate) fn ticks_to_duration(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(1000) / clock_ticks_per_second())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    #[test]
    fn ignored_signals_are_detected() {
        // Rust's runtime ignores the first, and the second cannot be ignored.
        assert!(ignores(libc::SIGPIPE));
        assert!(!ignores(libc::SIGKILL));
        assert!(!ignores(-1));
    }

    #[test]
    fn process_usage_is_reported_where_supported() {
        assert!(cpu_time() > Duration::ZERO);
        let known = (start_time(), resident_bytes(), virtual_bytes());
        if cfg!(linux_calls) {
            let (Some(start), Some(resident), Some(all)) = known else { panic!("{known:?}") };
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            assert!(now.abs_diff(start) < Duration::from_secs(86_400), "{start:?}");
            assert!(resident >= 64 << 10 && all >= 64 << 10, "{known:?}");
        } else {
            assert_eq!(known, (None, None, None));
        }
    }

    #[test]
    fn the_process_list_includes_this_process_where_supported() {
        if cfg!(linux_calls) {
            let own = all().find(|process| process.id == std::process::id()).expect("this one");
            assert_eq!(own.arguments, std::env::args().collect::<Vec<_>>());
            assert_eq!(own.directory.canonicalize().unwrap(), std::env::current_dir().unwrap());
        } else {
            assert_eq!(all().count(), 0);
        }
    }
}
