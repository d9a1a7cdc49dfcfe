//! Reads the usage and limits of disk space, file descriptors and memory, for health checks.

use crate::cgroup::Cgroups;
use crate::linux_file;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// `OPEN_MAX` of macOS: a limit of open files that every macOS version honours.
const OPEN_MAX: u64 = 10_240;

/// The usage and the limit of a resource, in the same unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceUsage {
    /// The amount in use.
    pub used: u64,
    /// The limit. It is never 0.
    pub max: u64,
}

impl ResourceUsage {
    fn new(used: u64, max: u64) -> Option<Self> {
        (max > 0).then_some(Self { used, max })
    }
}

/// The file system that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The number of its device.
    pub device: u64,
    /// The disk space in bytes, if the file system reports it. As in `df`, space that is reserved
    /// for root is left out.
    pub bytes: Option<ResourceUsage>,
    /// The inodes, if the file system limits their number.
    pub inodes: Option<ResourceUsage>,
}

/// Returns the usage of a directory's file system. Blocks while a remote one does not answer.
pub fn disk(directory: &Path) -> Option<Disk> {
    let stat = rustix::fs::statvfs(directory).ok()?;
    let usage = |all: u64, free: u64, available: u64, unit: u64| {
        let used = all.saturating_sub(free);
        ResourceUsage::new(
            used.saturating_mul(unit),
            used.saturating_add(available).saturating_mul(unit),
        )
    };

    Some(Disk {
        device: fs::metadata(directory).ok()?.dev(),
        bytes: usage(stat.f_blocks, stat.f_bfree, stat.f_bavail, stat.f_frsize),
        inodes: usage(stat.f_files, stat.f_ffree, stat.f_favail, 1),
    })
}

/// Counts the open descriptors; `None` if the system does not list them, or has no limit.
pub fn descriptors() -> Option<ResourceUsage> {
    ResourceUsage::new(open_descriptors()?, getrlimit(Resource::Nofile).current?)
}

/// Returns the number of open descriptors, if the system lists them.
pub fn open_descriptors() -> Option<u64> {
    const DIRECTORY: &str = if cfg!(linux_calls) { "/proc/self/fd" } else { "/dev/fd" };
    // Since Linux 6.2 the size of the directory is the number of open descriptors, which saves
    // listing it.
    let size = if cfg!(linux_calls) { fs::metadata(DIRECTORY).ok()?.len() } else { 0 };
    if size > 0 {
        return Some(size);
    }

    match fs::read_dir(DIRECTORY) {
        Ok(entries) => Some(entries.count() as u64),
        // Listing needs a descriptor too, so this error means that all are in use.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => {
            getrlimit(Resource::Nofile).current
        }
        Err(_) => None,
    }
}

/// Returns the highest soft limit of open files that this process should ask for; `None` is no
/// limit. On Linux that is the hard limit.
///
/// On macOS the hard limit is usually infinite, but the kernel has a bound of its own: it refuses a
/// higher soft limit, or does not honour it. If the kernel refused, the process would keep the
/// default of 256 files. If it did not honour the limit, the process would run out of descriptors
/// before it reached its reserve. So the result there is `OPEN_MAX` or the hard limit, whichever is
/// lower, unless the soft limit is already higher.
pub fn max_open_file_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    if cfg!(linux_calls) {
        return limit.maximum;
    }
    limit.current.map(|current| current.max(OPEN_MAX.min(limit.maximum.unwrap_or(u64::MAX))))
}

/// Returns the memory of the machine, or the lowest cgroup limit if that is less.
pub fn allowed_memory_bytes() -> Option<u64> {
    // A container may show a `meminfo` of its own, which `sysconf` does not read.
    let shown = linux_file("/proc/meminfo").and_then(|text| bytes_of(&text, "MemTotal:"));
    let machine = shown.or_else(|| {
        // SAFETY: the call takes a number.
        let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
        Some(u64::try_from(pages).ok()? * rustix::param::page_size() as u64)
    })?;
    Some(cgroup_limit_bytes().map_or(machine, |limit| limit.min(machine)))
}

/// Returns the lowest memory limit of this process's cgroup and its ancestors, if any has one.
pub fn cgroup_limit_bytes() -> Option<u64> {
    Cgroups::of_this_process().limit_bytes()
}

/// Returns the amount behind a key in the format of `/proc/meminfo`.
fn bytes_of(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the memory usage, without cached files, of this process's cgroup or of the ancestor that
/// is nearest to its limit; `None` if none has a limit. That limit need not be the lowest.
pub fn memory() -> Option<ResourceUsage> {
    Cgroups::of_this_process().fullest()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_descriptors_are_counted() {
        const MANY: u64 = 100;
        let files: Vec<_> = (0..MANY).map(|_| fs::File::open("/dev/null").unwrap()).collect();
        let with = open_descriptors().expect("the system lists them");
        drop(files);
        let without = open_descriptors().expect("the system lists them");
        // Other tests open a few files meanwhile.
        assert!(with > MANY && with > without + MANY / 2, "{with}, then {without}");
    }

    #[test]
    fn the_max_open_file_limit_can_be_set_and_is_not_below_the_current_one() {
        let (limit, highest) = (getrlimit(Resource::Nofile), max_open_file_limit());
        let number = |files: Option<u64>| files.unwrap_or(u64::MAX);
        assert!(number(highest) >= number(limit.current).max(OPEN_MAX.min(number(limit.maximum))));
        let raised = rustix::process::Rlimit { current: highest, ..limit };
        rustix::process::setrlimit(Resource::Nofile, raised).unwrap();
    }

    #[test]
    fn memory_and_disk_usage_are_reported() {
        assert!(allowed_memory_bytes().is_some_and(|bytes| (16 << 20..1 << 50).contains(&bytes)));
        assert_eq!(bytes_of("MemTotal:  16303812 kB\nMemFree: 5 kB\n", "MemFree:"), Some(5120));
        assert_eq!(bytes_of("", "MemTotal:"), None);
        assert!(disk(&std::env::temp_dir()).is_some_and(|disk| disk.bytes.is_some()));
    }
}
