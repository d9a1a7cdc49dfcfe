//! Prints a thread dump to standard output on SIGQUIT, like a JVM on `kill -3`. The server keeps
//! running.
//!
//! Thread names, states, CPU times and system calls come from the kernel. A dump must work during a
//! deadlock, so it never waits for the server's locks.

use oxkeeper_java_text::Zone;
use oxkeeper_kernel::threads::{self, Thread};
use oxkeeper_monitor::logging::{Console, Timestamp};
use oxkeeper_monitor::version;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use signal_hook::consts::SIGQUIT;
use signal_hook::iterator::Signals;
use std::fmt::Write as _;
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;
use std::{process, thread};

/// The running server, if there is one.
static SERVER: Mutex<Weak<Dispatcher>> = Mutex::new(Weak::new());

/// The purpose of each thread, by the beginning of its name. The kernel keeps 15 bytes of a name.
const PURPOSES: &[(&str, &str)] = &[
    ("NIOWorkerThread", "handles client I/O: receives requests, serves reads, sends responses"),
    ("TlsHandshake", "performs TLS handshakes with clients"),
    ("SaslLogin", "authenticates Kerberos clients"),
    ("KerberosReload", "reloads changed keytabs and krb5.conf"),
    ("TicketRenewal", "schedules the renewal of Kerberos tickets"),
    ("TicketFetch", "asks the KDC for a ticket"),
    ("CertReload", "reloads changed certificates and CRLs"),
    ("ClientPorts", "applies the client ports of this server's server.N line"),
    ("RateLimits", "reloads the rate limits file"),
    ("SyncThread:0", "writes and fsyncs the transaction log, applies committed transactions"),
    ("Snapshot Thread", "writes snapshots"),
    ("snapshot-read", "reads ahead in a snapshot file"),
    ("LogPreallocator", "preallocates transaction log files"),
    ("Release", "frees the disk space of deleted files"),
    ("DataFileMonitor", "records the last committed zxid, checks the data files"),
    ("PurgeTask", "deletes old snapshots and logs"),
    ("SessionTracker", "expires sessions, reaps containers and TTL nodes"),
    ("ResourceMonitor", "monitors disk space, file descriptors and memory"),
    ("CommandThread", "answers four-letter commands"),
    ("ReportThread", "answers four-letter commands that have large output"),
    ("QuorumPeer", "runs leader election and replication"),
    ("Heartbeats", "exchanges heartbeats and votes with the other servers"),
    ("LearnerHandler", "syncs a follower or observer"),
    ("AdminRpcRequest", "handles the CLI commands who, disconnect and endsession"),
    ("PeerChecks", "compares the clock, quorum TLS and the session secret with other servers"),
    ("AdminRpcPeers", "answers other servers' queries about local clients"),
    ("AdminRpcAuthors", "searches the session log for other servers' consoles"),
    ("EndSession", "closes sessions for the endsession command"),
    ("Resolver", "resolves the host name of another server"),
    ("SessionLogger", "records the client addresses and identities of sessions"),
    ("HugePageMover", "moves the data tree into huge pages"),
    ("ConsoleTimeline", "samples metrics and health for the console"),
    ("Watchdog", "sends keep-alives to the systemd watchdog"),
    ("admin", "serves AdminServer requests"),
    ("metrics", "serves metrics to Prometheus"),
    ("SignalReceiver", "receives signals"),
    ("ReloadControl", "answers `oxkeeper reload`"),
    ("ReloadDeadlines", "disconnects clients before a slow reload lets their sessions expire"),
    ("Signal Dispatch", "prints thread dumps"),
];

/// Prints a dump for each SIGQUIT from now on.
///
/// # Errors
/// The signal cannot be caught, or a thread cannot be spawned.
pub(super) fn handle_sigquit() -> io::Result<()> {
    let mut signals = Signals::new([SIGQUIT])?;
    let print_dumps = move || {
        for _ in signals.forever() {
            // A reload waits for this lock, so that it does not truncate the dump.
            let _output = io::stdout().lock();
            Console::Output.write(dump().as_bytes());
        }
    };
    thread::Builder::new().name("Signal Dispatcher".to_owned()).spawn(print_dumps).map(drop)
}

/// Sets the server that a dump describes.
pub(super) fn set_server(dispatcher: &Arc<Dispatcher>) {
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
        text.push_str("\nListing threads is not supported on this platform.\n");
    }
    text.extend(threads.iter().map(describe));

    let server = unpoisoned(SERVER.lock()).upgrade();
    let state =
        server.map_or_else(|| "starting or shutting down".to_owned(), |server| server.summary());
    let _ = write!(text, "\nServer: {state}\n\n");
    text
}

fn describe(Thread { id, name, cpu_time, activity }: &Thread) -> String {
    let name = if *id == process::id() { "main" } else { name };
    let purpose = match name {
        "main" => "starts the server, then waits for a shutdown or reload signal",
        _ => PURPOSES
            .iter()
            .find(|(prefix, _)| name.starts_with(prefix))
            .map_or("helper thread", |(_, purpose)| purpose),
    };
    let seconds = cpu_time.as_secs_f64();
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
            (other, "SyncThread:0", "SyncThread:0", "writes and fsyncs"),
            (other, "unknown", "unknown", "helper thread\n"),
            (own, "oxkeeper", "main", "starts the server"),
        ] {
            let (cpu_time, activity) = (Duration::from_millis(1270), "running".to_owned());
            let described = describe(&Thread { id, name: name.into(), cpu_time, activity });
            let expected = format!("\n\"{shown}\" tid={id} cpu=1.27s running\n    {purpose}");
            assert!(described.starts_with(&expected), "{described}");
        }
    }
}
