//! Lets root test file permissions as another user would meet them, including groups and ACLs.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::thread;

/// The ids that decide a user's file permissions.
pub struct User {
    /// The user id.
    pub uid: u32,
    /// The groups, the primary one first.
    groups: Vec<u32>,
}

impl User {
    /// Returns the owner of a file.
    pub fn owner_of(file: &Metadata) -> Self {
        let groups = groups_of(file.uid()).unwrap_or_else(|| vec![file.gid()]);
        Self { uid: file.uid(), groups }
    }

    /// Returns the user of a process. systemd or a container runtime may have given it groups that
    /// `/etc/group` does not list. Returns `None` if it has exited, or without Linux's `/proc`.
    pub fn of_process(id: u32) -> Option<Self> {
        let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
        let ids = |key: &str| {
            let values = status.lines().find_map(|line| line.strip_prefix(key))?;
            values.split_whitespace().map(|id| id.parse().ok()).collect::<Option<Vec<u32>>>()
        };

        // The last id of these two lines is the one for file access.
        let uid = ids("Uid:")?.pop()?;
        let mut groups = vec![ids("Gid:")?.pop()?];
        groups.extend(ids("Groups:")?);
        Some(Self { uid, groups })
    }

    /// Runs `work` on a thread that has this user's credentials. Returns `None` if the credentials
    /// cannot be changed, as for any user but root, or without `cfg(linux_calls)`.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Option<T> {
        thread::scope(|scope| {
            let run = || switch_thread(self.uid, &self.groups).then(work);
            let thread = thread::Builder::new().spawn_scoped(scope, run).ok()?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

/// Returns the groups of a local user, the primary one first. A static binary cannot ask other name
/// services.
fn groups_of(uid: u32) -> Option<Vec<u32>> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    let (name, primary) =
        users.lines().find_map(|line| match Vec::from_iter(line.split(':'))[..] {
            [name, _, id, group, ..] if id.parse() == Ok(uid) => Some((name, group.parse().ok()?)),
            _ => None,
        })?;

    let mut groups = vec![primary];
    for line in fs::read_to_string("/etc/group").unwrap_or_default().lines() {
        if let [_, _, id, members] = Vec::from_iter(line.split(':'))[..]
            && members.split(',').any(|member| member == name)
        {
            groups.extend(id.parse::<u32>());
        }
    }
    Some(groups)
}

/// Changes the credentials of the calling thread. The C library would change those of all threads.
#[cfg(linux_calls)]
fn switch_thread(uid: u32, groups: &[u32]) -> bool {
    let [uid, gid] = [uid, groups[0]].map(libc::c_ulong::from);
    // SAFETY: `setgroups` reads as many ids as `groups` has. The other calls take only numbers.
    unsafe {
        libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) == 0
            && libc::syscall(libc::SYS_setresgid, gid, gid, gid) == 0
            && libc::syscall(libc::SYS_setresuid, uid, uid, uid) == 0
    }
}

#[cfg(not(linux_calls))]
fn switch_thread(_uid: u32, _groups: &[u32]) -> bool {
    false
}
