//! A cgroup (v2) that is delegated to the sandbox, and through which all its processes are killed.

use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::{fs, io};

use oxkeeper_testkit::Wait;

use crate::stage::{path_error, read};

/// Dropping the value kills its processes and removes it.
pub(super) struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates a child of this process's cgroup, so the caller's resource limits still apply.
    pub(super) fn delegated_to(owner: u32) -> Result<Self, String> {
        let mounts = read(Path::new("/proc/self/mounts"))?;
        let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some("cgroup2"));
        let mount =
            mount.and_then(|line| line.split(' ').nth(1)).ok_or("cgroup2 is not mounted")?;
        let groups = read(Path::new("/proc/self/cgroup"))?;
        let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
        let path = Path::new(mount).join(own).join(format!("oxkeeper-{}", std::process::id()));
        fs::create_dir(&path).map_err(path_error(&path))?;
        let group = Self(path);
        if !group.0.join("cgroup.kill").exists() {
            return Err("cgroup.kill is missing, which needs Linux 5.14".to_owned());
        }
        for name in ["", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads"] {
            let file = group.0.join(name);
            chown(&file, Some(owner), Some(owner)).map_err(path_error(&file))?;
        }
        Ok(group)
    }

    pub(super) fn add(&self, pid: u32) -> Result<(), String> {
        fs::write(self.0.join("cgroup.procs"), pid.to_string()).map_err(path_error(&self.0))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::write(self.0.join("cgroup.kill"), "1");
        // The kernel refuses the removal until the last process has exited.
        if let Err(error) = Wait::DEFAULT.poll(|| remove(&self.0)) {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}

fn remove(group: &Path) -> io::Result<()> {
    for entry in fs::read_dir(group)? {
        let path = entry?.path();
        if path.is_dir() {
            remove(&path)?;
        }
    }
    fs::remove_dir(group)
}
