//! Lists this process's threads and their states for thread dumps, and sets thread priorities.

use crate::process::{Stat, ticks_to_duration};
use crate::{linux_file, linux_ids};
use std::io::{self, ErrorKind};
use std::time::Duration;

const DIRECTORY: &str = "/proc/self/task";

/// System call numbers, each with the text that a thread dump shows for a thread in that call.
#[cfg(linux_calls)]
const CALLS: &[(libc::c_long, &str)] = &[
    (libc::SYS_futex, "waiting for work or a lock"),
    (libc::SYS_epoll_pwait, "polling sockets"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_epoll_wait, "polling sockets"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_poll, "polling a socket"),
    (libc::SYS_ppoll, "polling a socket"),
    (libc::SYS_accept4, "waiting for a connection"),
    (libc::SYS_recvfrom, "waiting for data"),
    (libc::SYS_recvmsg, "waiting for data"),
    (libc::SYS_sendto, "sending"),
    (libc::SYS_nanosleep, "waiting for a timer"),
    (libc::SYS_clock_nanosleep, "waiting for a timer"),
    (libc::SYS_fsync, "in fsync"),
    (libc::SYS_fdatasync, "in fsync"),
    (libc::SYS_fallocate, "allocating or freeing disk space"),
    (libc::SYS_ftruncate, "allocating or freeing disk space"),
    (libc::SYS_read, "reading"),
    (libc::SYS_pread64, "reading"),
    (libc::SYS_write, "writing"),
    (libc::SYS_writev, "writing"),
    (libc::SYS_pwrite64, "writing"),
];
#[cfg(not(linux_calls))]
const CALLS: &[(libc::c_long, &str)] = &[];

/// A thread, as the system sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Thread {
    /// Its id. That of the main thread is the process id.
    pub id: u32,
    /// The first 15 bytes of its name.
    pub name: String,
    /// The processor time that it has used.
    pub cpu_time: Duration,
    /// Its state, and the purpose of the system call that it is in, in words for an operator.
    pub activity: String,
}

/// Lists the threads; none if the system does not list them. This waits for no lock of the process.
pub fn all() -> Vec<Thread> {
    let thread = |id| {
        let file = |name| linux_file(format!("{DIRECTORY}/{id}/{name}"));
        // A thread that has exited meanwhile is left out.
        parse(id, &file("stat")?, &file("syscall").unwrap_or_default())
    };
    linux_ids(DIRECTORY).into_iter().filter_map(thread).collect()
}

/// Returns whether the calling thread is known to be the only one.
pub fn is_single_threaded() -> bool {
    linux_ids(DIRECTORY).len() == 1
}

/// Lowers the priority of the calling thread by so many steps of `nice`.
///
/// # Errors
/// The system refuses it. Only on Linux does `nice` concern one thread. Elsewhere it would slow
/// down the whole process, so the error is `Unsupported`.
pub fn lower_priority(steps: i32) -> io::Result<()> {
    if !cfg!(linux_calls) {
        return Err(ErrorKind::Unsupported.into());
    }
    Ok(rustix::process::nice(steps).map(drop)?)
}

/// Parses the contents of a thread's `stat` and `syscall` files in `/proc`.
fn parse(id: u32, stat: &str, call: &str) -> Option<Thread> {
    let stat = Stat::parse(stat)?;
    let state = match stat.field(Stat::STATE)? {
        "R" => "running",
        "S" => "sleeping",
        "D" => "blocked on I/O",
        "T" | "t" => "stopped",
        _ => "exiting",
    };

    let number =
        call.split_whitespace().next().and_then(|field| field.parse::<libc::c_long>().ok());
    let activity = match number.filter(|number| *number >= 0) {
        Some(number) => match CALLS.iter().find(|(known, _)| *known == number) {
            Some((_, purpose)) => format!("{state}; {purpose}"),
            None => format!("{state}; in system call {number}"),
        },
        None => state.to_owned(),
    };

    let ticks = stat.number(Stat::USER_TIME)? + stat.number(Stat::SYSTEM_TIME)?;
    let cpu_time = ticks_to_duration(ticks);
    Some(Thread { id, name: stat.name.to_owned(), cpu_time, activity })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(linux_calls)]
    fn thread_state_and_system_call_are_parsed_from_proc() {
        let call = |number: libc::c_long| format!("{number} 0x0 0x0\n");
        for (name, state, call, activity) in [
            ("SyncThread:0", "D", call(libc::SYS_fdatasync), "blocked on I/O; in fsync"),
            ("a) b (c", "R", "running\n".to_owned(), "running"),
            ("NIOWorkerThread", "S", call(9999), "sleeping; in system call 9999"),
            ("Watchdog", "S", call(-1), "sleeping"),
            ("Watchdog", "S", String::new(), "sleeping"),
        ] {
            let stat = format!("7 ({name}) {state} 1 1 1 0 -1 4194368 10 0 0 0 123 4 0 0 20 0 9 0");
            let cpu_time = Duration::from_millis(1270);
            let expected = Thread { id: 7, name: name.into(), cpu_time, activity: activity.into() };
            assert_eq!(parse(7, &stat, &call), Some(expected));
        }
        assert_eq!((parse(7, "", ""), parse(7, "7 (a) R 1", "")), (None, None));
    }

    #[test]
    fn the_thread_list_includes_a_new_thread_where_supported() {
        let look = || (is_single_threaded(), all().iter().any(|thread| thread.name == "second"));
        let second = std::thread::Builder::new().name("second".to_owned()).spawn(look).unwrap();
        assert_eq!(second.join().unwrap(), (false, cfg!(linux_calls)));
    }

    #[test]
    fn lowering_the_priority_affects_only_the_calling_thread() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        let lowered = std::thread::spawn(move || (lower_priority(1).is_ok(), niceness()));
        let expected =
            if cfg!(linux_calls) { (true, (before + 1).min(19)) } else { (false, before) };
        assert_eq!(lowered.join().unwrap(), expected);
        assert_eq!(niceness(), before);
    }
}
