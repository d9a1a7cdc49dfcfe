//! Prints a thread dump on standard output for SIGQUIT, as a JVM does for `kill -3`. The server
//! continues.
//!
//! Names, states, processor time and system calls come from `/proc`. A dump must work when threads
//! are blocked, so it waits for no lock.

use crate::dispatch::dispatcher::Dispatcher;
use crate::system::locks::unpoisoned;
use oxkeeper_java_text::Zone;
use oxkeeper_monitor::logging::Timestamp;
use oxkeeper_monitor::version;
use signal_hook::consts::SIGQUIT;
use signal_hook::iterator::Signals;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;
use std::{fs, process, thread};

/// The running server, if there is one.
static SERVER: Mutex<Weak<Dispatcher>> = Mutex::new(Weak::new());

/// The purpose of each thread, by the beginning of its name. The kernel keeps 15 bytes of a name.
const PURPOSES: &[(&str, &str)] = &[
    ("NIOWorkerThread", "serves connections: reads requests, answers reads, sends replies"),
    ("TlsHandshake", "makes TLS handshakes of clients"),
    ("SaslLogin", "lets clients log in with Kerberos"),
    ("CertReload", "reads changed certificates"),
    ("RateLimits", "reads changed rate limits"),
    ("SyncThread:0", "writes and syncs the transaction log, applies what is committed"),
    ("Snapshot Thread", "writes snapshots"),
    ("snapshot-read", "reads a snapshot back"),
    ("ZeroAhead", "prepares space for the transaction log"),
    ("Release", "gives back the space of deleted files"),
    ("Milestones", "records what is committed"),
    ("PurgeTask", "deletes old snapshots and logs"),
    ("SessionTracker", "expires sessions, reaps containers and TTL nodes"),
    ("Resources", "looks at free disk space, descriptors and memory"),
    ("CommandThread", "answers four-letter words"),
    ("ReportThread", "answers four-letter words with long answers"),
    ("QuorumPeer", "talks to the other members"),
    ("Heartbeats", "sends and answers signs of life, and carries votes"),
    ("LearnerHandler", "brings a learner up to date"),
    ("Inquiries", "answers who, disconnect and endsession of the command line"),
    ("Answers", "tells other members about the clients of this one"),
    ("Endings", "ends sessions at the order of an operator"),
    ("Resolver", "looks up the address of a member"),
    ("SessionNotes", "notes the addresses and identities of sessions"),
    ("HugePages", "moves the tree into huge pages"),
    ("Watchdog", "tells systemd that the server is alive"),
    ("admin", "serves the AdminServer's pages"),
    ("metrics", "serves metrics to Prometheus"),
    ("Signals", "receives signals"),
    ("ReloadCallers", "answers `oxkeeper reload`"),
    ("Deadlines", "closes connections for which a reload takes too long"),
    ("Signal Dispatch", "writes this"),
];

/// The purpose of system calls.
const CALLS: &[(libc::c_long, &str)] = &[
    (libc::SYS_futex, "waits for work or a lock"),
    (libc::SYS_epoll_pwait, "waits for sockets"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_epoll_wait, "waits for sockets"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_poll, "waits for a socket"),
    (libc::SYS_ppoll, "waits for a socket"),
    (libc::SYS_accept4, "waits for a connection"),
    (libc::SYS_recvfrom, "waits for data"),
    (libc::SYS_recvmsg, "waits for data"),
    (libc::SYS_sendto, "sends"),
    (libc::SYS_nanosleep, "sleeps until its next turn"),
    (libc::SYS_clock_nanosleep, "sleeps until its next turn"),
    (libc::SYS_fsync, "syncs a file to the disk"),
    (libc::SYS_fdatasync, "syncs a file to the disk"),
    (libc::SYS_fallocate, "takes or gives back disk space"),
    (libc::SYS_ftruncate, "takes or gives back disk space"),
    (libc::SYS_read, "reads"),
    (libc::SYS_pread64, "reads"),
    (libc::SYS_write, "writes"),
    (libc::SYS_writev, "writes"),
    (libc::SYS_pwrite64, "writes"),
];

/// Prints a dump for each SIGQUIT from now on.
///
/// # Errors
/// The signal cannot be caught, or the system has no thread for us.
pub fn answer_sigquit() -> io::Result<()> {
    let mut signals = Signals::new([SIGQUIT])?;
    let answer = move || {
        for _ in signals.forever() {
            // Without standard output there is nothing to report to.
            let _ = io::stdout().lock().write_all(dump().as_bytes());
        }
    };
    thread::Builder::new().name("Signal Dispatcher".to_owned()).spawn(answer).map(drop)
}

/// Sets the server that a dump describes.
pub fn watch(dispatcher: &Arc<Dispatcher>) {
    *unpoisoned(SERVER.lock()) = Arc::downgrade(dispatcher);
}

fn dump() -> String {
    let mut text = format!(
        "{}\nFull thread dump Oxkeeper {} (ZooKeeper {}), process {}:\n",
        Timestamp(SystemTime::now(), &Zone::local()),
        version::OXKEEPER,
        version::ZOOKEEPER,
        process::id()
    );
    let mut threads: Vec<u32> = fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    threads.sort_unstable();
    for thread in threads {
        let of_thread = |name: &str| {
            fs::read_to_string(format!("/proc/self/task/{thread}/{name}")).unwrap_or_default()
        };
        // A thread that has ended meanwhile is left out.
        text.extend(describe(thread, &of_thread("stat"), &of_thread("syscall")));
    }
    let server = unpoisoned(SERVER.lock()).upgrade();
    let state = server
        .map_or_else(|| "not serving yet, or no longer".to_owned(), |server| server.summary());
    let _ = write!(text, "\nServer: {state}\n\n");
    text
}

/// Describes a thread from its files `stat` and `syscall` in `/proc`.
fn describe(thread: u32, stat: &str, call: &str) -> Option<String> {
    // The name is in parentheses, and may contain some itself.
    let (head, rest) = stat.rsplit_once(')')?;
    let name = if thread == process::id() { "main" } else { head.split_once('(')?.1 };
    let fields: Vec<&str> = rest.split_whitespace().collect();
    // Hundredths of a second on every Linux.
    let ticks: u64 = fields.get(11..13)?.iter().filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    let state = match *fields.first()? {
        "R" => "running",
        "S" => "sleeping",
        "D" => "waiting for a device",
        "T" | "t" => "stopped",
        _ => "ending",
    };
    let purpose = match name {
        "main" => "starts the server, waits for the signal that stops it",
        _ => PURPOSES
            .iter()
            .find(|(beginning, _)| name.starts_with(beginning))
            .map_or("helps", |(_, purpose)| purpose),
    };
    let number =
        call.split_whitespace().next().and_then(|number| number.parse::<libc::c_long>().ok());
    let now = match number.map(|number| (number, CALLS.iter().find(|(known, _)| *known == number)))
    {
        Some((_, Some((_, doing)))) => format!("; {doing}"),
        Some((number, None)) if number >= 0 => format!("; in system call {number}"),
        _ => String::new(),
    };
    Some(format!(
        "\n\"{name}\" tid={thread} cpu={}.{:02}s {state}{now}\n    {purpose}\n",
        ticks / 100,
        ticks % 100
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_described_by_what_the_kernel_says() {
        let stat = |name: &str, state: &str| {
            format!("7 ({name}) {state} 1 1 1 0 -1 4194368 10 0 0 0 123 4 0 0 20 0 9 0 100 1 1")
        };
        let call = |number: libc::c_long| format!("{number} 0x0 0x0\n");
        for (name, state, call, expected) in [
            (
                "SyncThread:0",
                "D",
                call(libc::SYS_fdatasync),
                "\n\"SyncThread:0\" tid=7 cpu=1.27s waiting for a device; syncs a file to the \
                 disk\n    writes and syncs",
            ),
            (
                "a) b (c",
                "R",
                "running\n".to_owned(),
                "\n\"a) b (c\" tid=7 cpu=1.27s running\n    helps\n",
            ),
            (
                "NIOWorkerThread",
                "S",
                call(9999),
                "sleeping; in system call 9999\n    serves connections",
            ),
            ("Watchdog", "S", String::new(), "sleeping\n    tells systemd"),
        ] {
            let described = describe(7, &stat(name, state), &call).unwrap();
            assert!(described.contains(expected), "{described}");
        }
        assert_eq!((describe(7, "", ""), describe(7, "7 (a) R 1", "")), (None, None));
    }
}
