//! Reads the usage and limits of disk space, file descriptors and memory, for health checks.

use crate::linux_file;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Version 1 of the control groups writes a number near 2^63 for no limit.
const NO_LIMIT_BYTES: u64 = 1 << 60;
/// The constant of macOS: a limit of open files that every Mac honours.
const OPEN_MAX: u64 = 10_240;

/// A part of a limited resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceUsage {
    /// What is in use.
    pub used: u64,
    /// What can be used at most. It is never 0.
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
    /// Its bytes, if it tells them. Those that only root may use are left out, as by `df`.
    pub bytes: Option<ResourceUsage>,
    /// Its inodes, if their number is limited.
    pub inodes: Option<ResourceUsage>,
}

/// Looks at the file system of a directory. This waits for as long as a remote one does not answer.
pub fn disk(directory: &Path) -> Option<Disk> {
    let stat = rustix::fs::statvfs(directory).ok()?;
    let share = |all: u64, free: u64, available: u64, unit: u64| {
        let used = all.saturating_sub(free);
        ResourceUsage::new(
            used.saturating_mul(unit),
            used.saturating_add(available).saturating_mul(unit),
        )
    };
    Some(Disk {
        device: fs::metadata(directory).ok()?.dev(),
        bytes: share(stat.f_blocks, stat.f_bfree, stat.f_bavail, stat.f_frsize),
        inodes: share(stat.f_files, stat.f_ffree, stat.f_favail, 1),
    })
}

/// Counts the open descriptors; `None` if the system does not list them, or has no limit.
pub fn descriptors() -> Option<ResourceUsage> {
    ResourceUsage::new(open_descriptors()?, getrlimit(Resource::Nofile).current?)
}

/// Returns the number of open descriptors, if the system lists them.
pub fn open_descriptors() -> Option<u64> {
    const DIRECTORY: &str = if cfg!(linux_calls) { "/proc/self/fd" } else { "/dev/fd" };
    // Since Linux 6.2 the size of the directory is their number, which saves listing it.
    let size = if cfg!(linux_calls) { fs::metadata(DIRECTORY).ok()?.len() } else { 0 };
    if size > 0 {
        return Some(size);
    }
    match fs::read_dir(DIRECTORY) {
        Ok(entries) => Some(entries.count() as u64),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => {
            getrlimit(Resource::Nofile).current
        }
        Err(_) => None,
    }
}

/// Returns the highest soft limit of open files that this process should ask for; `None` is no
/// limit. On Linux that is the hard limit.
///
/// On macOS the hard limit is usually infinite, but the kernel has a bound of its own: it refuses
/// a higher soft limit, or does not honour it. The process would stay at 256 files, or run out of
/// descriptors while it believes that it has a reserve.
pub fn max_open_file_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    if cfg!(linux_calls) {
        return limit.maximum;
    }
    limit.current.map(|current| current.max(OPEN_MAX.min(limit.maximum.unwrap_or(u64::MAX))))
}

/// Returns the memory of the machine, or the limit of the container if that is less.
pub fn allowed_memory_bytes() -> Option<u64> {
    // A container may show a `meminfo` of its own, which `sysconf` does not read.
    let shown = linux_file("/proc/meminfo").and_then(|text| bytes_of(&text, "MemTotal:"));
    let machine = shown.or_else(|| {
        // SAFETY: the call takes a number.
        let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
        Some(u64::try_from(pages).ok()? * rustix::param::page_size() as u64)
    })?;
    let container = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        .into_iter()
        .find_map(|path| linux_file(path)?.trim().parse::<u64>().ok());
    Some(container.map_or(machine, |container| container.min(machine)))
}

/// Returns the amount behind a key in the format of `/proc/meminfo`.
fn bytes_of(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the memory of the control group of this process, or of the one above it that is nearest
/// to its limit; `None` if none has a limit. Cached files do not count, since the kernel drops them
/// before it kills a process.
pub fn memory() -> Option<ResourceUsage> {
    memory_in(Path::new("/sys/fs/cgroup"), &linux_file("/proc/self/cgroup")?)
}

/// `groups` has a line `NUMBER:CONTROLLERS:PATH` for each hierarchy; that of version 2 names no
/// controllers.
fn memory_in(root: &Path, groups: &str) -> Option<ResourceUsage> {
    let mut shares = Vec::new();
    for line in groups.lines() {
        let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let (mount, names) = match controllers {
            "" => (root.to_owned(), ["memory.max", "memory.current", ""]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), ["memory.limit_in_bytes", "memory.usage_in_bytes", "total_"])
            }
            _ => continue,
        };
        // A container may see its own group at the mount point, although the path is the host's.
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        shares.extend(groups.filter_map(|group| memory_of(&mount.join(group), names)));
    }
    let part = |share: &ResourceUsage| share.used as f64 / share.max as f64;
    shares.into_iter().max_by(|one, other| part(one).total_cmp(&part(other)))
}

fn memory_of(group: &Path, [limit, usage, prefix]: [&str; 3]) -> Option<ResourceUsage> {
    let number = |name| fs::read_to_string(group.join(name)).ok()?.trim().parse::<u64>().ok();
    let max = number(limit).filter(|max| *max < NO_LIMIT_BYTES)?;
    let used = number(usage)?;
    let stat = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
    let cached = stat.lines().filter_map(|line| {
        let (key, value) = line.strip_prefix(prefix)?.split_once(' ')?;
        let is_cache = matches!(key, "active_file" | "inactive_file" | "slab_reclaimable");
        value.parse::<u64>().ok().filter(|_| is_cache)
    });
    ResourceUsage::new(cached.fold(used, u64::saturating_sub), max)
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

    #[test]
    fn memory_usage_comes_from_the_fullest_cgroup_and_excludes_the_page_cache() {
        type Files = &'static [(&'static str, &'static str)];
        const HOST: Files = &[
            ("pod/memory.max", "1000\n"),
            ("pod/memory.current", "990\n"),
            ("pod/memory.stat", "anon 500\nfile 400\ninactive_file 300\nactive_file 90\n"),
            ("pod/a/memory.max", "max\n"),
            ("pod/a/memory.current", "400\n"),
            ("pod/b/memory.max", "100\n"),
            ("pod/b/memory.current", "90\n"),
        ];
        const OLD_CONTAINER: Files = &[
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.usage_in_bytes", "900\n"),
            ("memory/memory.stat", "inactive_file 1\ntotal_inactive_file 50\n"),
        ];
        const UNLIMITED: Files = &[
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/memory.usage_in_bytes", "900\n"),
        ];
        for (files, groups, expected) in [
            (HOST, "0::/pod/a\n", ResourceUsage::new(600, 1000)),
            (HOST, "0::/pod/b\n", ResourceUsage::new(90, 100)),
            (HOST, "0::/\n", None),
            (
                OLD_CONTAINER,
                "5:cpu:/x\n4:memory:/docker/a:b\n0::/\n",
                ResourceUsage::new(850, 1000),
            ),
            (UNLIMITED, "4:memory:/\n", None),
            (HOST, "nonsense\n", None),
        ] {
            let root = tempfile::tempdir().expect("a directory");
            for (name, text) in files {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
                fs::write(path, text).expect("a file");
            }
            assert_eq!(memory_in(root.path(), groups), expected, "{groups}");
        }
    }
}
