//! Finds the memory limits of the cgroups that contain this process, in cgroup v1 and v2.

use crate::linux_file;
use crate::resources::ResourceUsage;
use std::fs;
use std::path::{Path, PathBuf};

const MOUNT_POINT: &str = "/sys/fs/cgroup";
/// Cgroup v1 writes a number near 2^63 for no limit.
const NO_LIMIT_BYTES: u64 = 1 << 60;

/// The cgroups of this process and their visible ancestors.
pub(crate) struct Cgroups(Vec<Cgroup>);

impl Cgroups {
    pub(crate) fn of_this_process() -> Self {
        if !cfg!(linux_calls) {
            return Self(Vec::new());
        }

        // If this file is missing, the search still reads the cgroup at the mount point, which in a
        // container may be the container's own.
        let membership = linux_file("/proc/self/cgroup").unwrap_or_default();
        Self::find(Path::new(MOUNT_POINT), &membership)
    }

    /// Returns the lowest limit, however much of it is used.
    pub(crate) fn limit_bytes(&self) -> Option<u64> {
        self.0.iter().filter_map(Cgroup::limit_bytes).min()
    }

    /// Returns the usage of the cgroup that is nearest to its limit.
    pub(crate) fn fullest(&self) -> Option<ResourceUsage> {
        let fraction = |usage: &ResourceUsage| usage.used as f64 / usage.max as f64;
        let usages = self.0.iter().filter_map(Cgroup::usage);
        usages.max_by(|one, other| fraction(one).total_cmp(&fraction(other)))
    }

    /// Finds the cgroups below the mount point `root`. `membership` is the content of
    /// `/proc/self/cgroup`, with a line `NUMBER:CONTROLLERS:PATH` for each hierarchy. The line of
    /// cgroup v2 names no controllers.
    fn find(root: &Path, membership: &str) -> Self {
        let mut v1_path = "";
        let mut v2_path = "";
        for line in membership.lines() {
            match line.splitn(3, ':').collect::<Vec<_>>()[..] {
                [_, "", path] => v2_path = path,
                [_, names, path] if names.split(',').any(|name| name == "memory") => v1_path = path,
                _ => {}
            }
        }

        let hierarchies =
            [(Version::V1, root.join("memory"), v1_path), (Version::V2, root.to_owned(), v2_path)];
        let mut cgroups = Vec::new();
        for (version, mount, path) in hierarchies {
            for ancestor in visible_path(&mount, path).ancestors() {
                // Only the host's v1 root has this file. That cgroup has no limit, and on older
                // kernels a read of its `memory.stat` can take seconds.
                let directory = mount.join(ancestor);
                if !directory.join("release_agent").exists() {
                    cgroups.push(Cgroup { directory, version });
                }
            }
        }
        Self(cgroups)
    }
}

/// Returns the path of a cgroup below its mount point. A container without a cgroup namespace is
/// told the host's path, although only its own subtree is mounted. The result is therefore the
/// longest suffix of `path` that exists below `mount`.
fn visible_path<'a>(mount: &Path, path: &'a str) -> &'a Path {
    let mut suffixes = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
    let existing = suffixes.find(|suffix| mount.join(suffix).is_dir());
    Path::new(existing.unwrap_or(path).trim_start_matches('/'))
}

#[derive(Clone, Copy)]
enum Version {
    V1,
    V2,
}

struct Cgroup {
    directory: PathBuf,
    version: Version,
}

impl Cgroup {
    fn limit_bytes(&self) -> Option<u64> {
        let limits = match self.version {
            // `hierarchical_memory_limit` includes the limits of hidden ancestors, such as an ECS
            // task.
            Version::V1 => [
                self.number("memory.limit_in_bytes"),
                stat_value(&self.read("memory.stat"), "hierarchical_memory_limit"),
            ],
            // `memory.high` counts as a limit too: above it, the kernel throttles the process so
            // much that the server misses its heartbeats.
            Version::V2 => [self.number("memory.max"), self.number("memory.high")],
        };
        limits.into_iter().flatten().filter(|bytes| (1..NO_LIMIT_BYTES).contains(bytes)).min()
    }

    /// Returns the memory usage, if the cgroup has a limit. The page cache and reclaimable slabs do
    /// not count, because the kernel frees them before it kills a process.
    fn usage(&self) -> Option<ResourceUsage> {
        let max = self.limit_bytes()?;
        let (file, prefix) = match self.version {
            Version::V1 => ("memory.usage_in_bytes", "total_"),
            Version::V2 => ("memory.current", ""),
        };

        let mut used = self.number(file)?;
        let stat = self.read("memory.stat");
        for cache in ["active_file", "inactive_file", "slab_reclaimable"] {
            let bytes = stat_value(&stat, &format!("{prefix}{cache}"));
            used = used.saturating_sub(bytes.unwrap_or(0));
        }
        Some(ResourceUsage { used, max })
    }

    fn number(&self, file: &str) -> Option<u64> {
        self.read(file).trim().parse().ok()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.join(file)).unwrap_or_default()
    }
}

/// Returns the number after `key` in the content of `memory.stat`.
fn stat_value(stat: &str, key: &str) -> Option<u64> {
    stat.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1_UNLIMITED: &str = "9223372036854771712\n";

    /// Returns the lowest limit, and the usage and limit of the fullest cgroup.
    fn read(files: &[(&str, &str)], membership: &str) -> (Option<u64>, Option<(u64, u64)>) {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        let cgroups = Cgroups::find(root.path(), membership);
        (cgroups.limit_bytes(), cgroups.fullest().map(|usage| (usage.used, usage.max)))
    }

    #[test]
    fn limit_is_the_lowest_and_usage_the_fullest_of_nested_cgroups() {
        let files = [
            ("pod/memory.max", "1000\n"),
            ("pod/memory.current", "990\n"),
            ("pod/memory.stat", "anon 500\nfile 400\ninactive_file 300\nactive_file 90\n"),
            ("pod/unlimited/memory.max", "max\n"),
            ("pod/unlimited/memory.current", "400\n"),
            ("pod/full/memory.max", "100\n"),
            ("pod/full/memory.current", "90\n"),
            ("pod/empty/memory.max", "100\n"),
            ("pod/empty/memory.current", "10\n"),
        ];
        assert_eq!(read(&files, "0::/pod/unlimited\n"), (Some(1000), Some((600, 1000))));
        assert_eq!(read(&files, "0::/pod/full\n"), (Some(100), Some((90, 100))));
        assert_eq!(read(&files, "0::/pod/empty\n"), (Some(100), Some((600, 1000))));
        assert_eq!(read(&files, "0::/\n"), (None, None));
        assert_eq!(read(&files, "nonsense\n"), (None, None));
    }

    #[test]
    fn memory_high_is_a_limit() {
        for (max, high, limit) in [("max", "500", 500), ("800", "500", 500), ("400", "500", 400)] {
            let files = [("a/memory.max", max), ("a/memory.high", high), ("a/memory.current", "9")];
            assert_eq!(read(&files, "0::/a/b\n"), (Some(limit), Some((9, limit))));
        }
    }

    #[test]
    fn limit_of_a_hidden_v1_parent_is_found() {
        let membership = "5:cpu:/x\n4:memory:/ecs/task/a:b\n0::/\n";
        for (own, inherited, limit) in [
            (V1_UNLIMITED, "1000\n", Some(1000)),
            ("2000\n", "1000\n", Some(1000)),
            ("1000\n", V1_UNLIMITED, Some(1000)),
            (V1_UNLIMITED, V1_UNLIMITED, None),
        ] {
            let stat = format!(
                "inactive_file 1\nhierarchical_memory_limit {inherited}total_inactive_file 50\n"
            );
            let files = [
                ("memory/memory.limit_in_bytes", own),
                ("memory/memory.usage_in_bytes", "900\n"),
                ("memory/memory.stat", &stat),
            ];
            assert_eq!(read(&files, membership), (limit, limit.map(|max| (850, max))));
        }
    }

    #[test]
    fn cgroup_inside_a_container_is_found_by_the_path_on_the_host() {
        let files = [
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.usage_in_bytes", "100\n"),
            ("memory/system.slice/zk.service/memory.limit_in_bytes", "100\n"),
            ("memory/system.slice/zk.service/memory.usage_in_bytes", "90\n"),
        ];
        let membership = "4:memory:/docker/1f/system.slice/zk.service\n";
        assert_eq!(read(&files, membership), (Some(100), Some((90, 100))));
    }

    #[test]
    fn limit_at_the_mount_point_needs_no_other_file() {
        for file in ["memory.max", "memory/memory.limit_in_bytes"] {
            assert_eq!(read(&[(file, "1000\n")], ""), (Some(1000), None));
        }
    }

    #[test]
    fn root_cgroup_of_a_v1_host_is_not_read() {
        let files = [
            ("memory/release_agent", ""),
            ("memory/memory.stat", "hierarchical_memory_limit 5\n"),
            ("memory/zk/memory.limit_in_bytes", "1000\n"),
        ];
        assert_eq!(read(&files, "4:memory:/zk\n").0, Some(1000));
        assert_eq!(read(&files, "4:memory:/\n").0, None);
    }
}
