//! Prints a thread dump on standard output for SIGQUIT, as a JVM does for `kill -3`. The server
//! continues.
//!
//! Names, states, processor time and system calls come from the kernel. A dump must work when
//! threads are blocked, so it waits for no lock.

use crate::dispatch::dispatcher::Dispatcher;
use crate::system::locks::unpoisoned;
use oxkeeper_java_text::Zone;
use oxkeeper_kernel::threads::{self, Thread};
use oxkeeper_monitor::logging::Timestamp;
use oxkeeper_monitor::version;
use signal_hook::consts::SIGQUIT;
use signal_hook::iterator::Signals;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;
use std::{process, thread};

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
    let threads = threads::all();
    if threads.is_empty() {
        text.push_str("\nThis system does not list the threads of a process.\n");
    }
    text.extend(threads.iter().map(describe));
    let server = unpoisoned(SERVER.lock()).upgrade();
    let state = server
        .map_or_else(|| "not serving yet, or no longer".to_owned(), |server| server.summary());
    let _ = write!(text, "\nServer: {state}\n\n");
    text
}

fn describe(Thread { id, name, processor_time, activity }: &Thread) -> String {
    let name = if *id == process::id() { "main" } else { name };
    let purpose = match name {
        "main" => "starts the server, waits for the signal that stops it",
        _ => PURPOSES
            .iter()
            .find(|(beginning, _)| name.starts_with(beginning))
            .map_or("helps", |(_, purpose)| purpose),
    };
    let seconds = processor_time.as_secs_f64();
    format!("\n\"{name}\" tid={id} cpu={seconds:.2}s {activity}\n    {purpose}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_thread_is_described_with_its_purpose() {
        let (own, other) = (process::id(), process::id() + 1);
        for (id, name, shown, purpose) in [
            (other, "SyncThread:0", "SyncThread:0", "writes and syncs"),
            (other, "unknown", "unknown", "helps\n"),
            (own, "oxkeeper", "main", "starts the server"),
        ] {
            let (processor_time, activity) = (Duration::from_millis(1270), "running".to_owned());
            let described = describe(&Thread { id, name: name.into(), processor_time, activity });
            let expected = format!("\n\"{shown}\" tid={id} cpu=1.27s running\n    {purpose}");
            assert!(described.starts_with(&expected), "{described}");
        }
    }
}
