//! Lets root test file permissions as another user would meet them, including groups and ACLs.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::thread;

/// Runs `work` on a thread that has the credentials of a file's owner. Returns `None` if the
/// credentials cannot be changed, as for any user but root, or without `cfg(linux_calls)`.
pub fn as_owner_of<T: Send>(file: &Metadata, work: impl FnOnce() -> T + Send) -> Option<T> {
    let groups = groups_of(file.uid()).unwrap_or_else(|| vec![file.gid()]);
    thread::scope(|scope| {
        let run = || switch_thread(file.uid(), &groups).then(work);
        let thread = thread::Builder::new().spawn_scoped(scope, run).ok()?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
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
