//! Checks that the server syncs its files before it replies, which kill -9 cannot show. The server
//! runs under strace, whose trace lists the system calls of all threads in order:
//!
//! - no reply to a write leaves before an fdatasync that began after its record was written has
//!   returned;
//! - nor before the name of a new log is durable;
//! - a snapshot gets its name only after its sync, and its directory is synced behind it.
//!
//! With strace's fault injection, a failed fdatasync must end the process, and nothing may be
//! acknowledged after it. Calls that Java does not need may fail without harm.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::comparisons::directory::files;
use oxkeeper_compat_tests::loads::load::{Load, wait_for_replies};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, serves,
};
use oxkeeper_testkit::{Wait, wait_for, wait_until};

const CALLS: &str = "trace=openat,write,pwrite64,pwritev,writev,sendto,sendmsg,fsync,fdatasync,\
                     rename,renameat,renameat2,exit_group";

fn options() -> Options {
    // Short logs and many snapshots, so that the trace contains several of each.
    Options::test_defaults()
        .line("forceSync", "yes")
        .line("preAllocSize", "64")
        .line("snapCount", "300")
}

/// A server under strace, which writes the file `trace`.
struct TracedServer {
    /// Provides zoo.cfg and addresses; its own process has been killed.
    server: Server,
    strace: Child,
    directory: PathBuf,
}

impl TracedServer {
    fn start(directory: &Path, more: &[&str]) -> TracedServer {
        // A first run creates zoo.cfg and an empty database.
        let mut server = Server::start_in(Subject::Oxkeeper, &options(), directory);
        server.kill();
        let command = server.command();
        let log = File::create(directory.join("traced.log")).expect("log");
        let strace = Command::new("strace")
            .args(["-f", "-q", "-y", "-xx", "-s", "4000000", "-e", CALLS, "-o", "trace"])
            .args(more)
            .arg(command.get_program())
            .args(command.get_args())
            .arg(server.configuration())
            .current_dir(directory)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("log"))
            .stderr(log)
            .spawn()
            .expect("strace runs");
        TracedServer { server, strace, directory: directory.to_owned() }
    }

    fn wait_until_serving(&mut self) {
        let has_started = Wait::DEFAULT.holds(|| {
            assert!(self.strace.try_wait().expect("waitable").is_none(), "{}", self.log());
            serves(self.server.address())
        });
        assert!(has_started, "{}", self.log());
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.join("traced.log")).unwrap_or_default()
    }

    /// Returns the server's process id: the only child of strace.
    fn process_id(&self) -> String {
        let children = format!("/proc/{0}/task/{0}/children", self.strace.id());
        let children = fs::read_to_string(children).expect("strace runs");
        children.split_whitespace().next().expect("a child").to_owned()
    }

    /// Stops the server and returns the trace.
    fn finish(mut self) -> String {
        let status =
            Command::new("kill").args(["-TERM", &self.process_id()]).status().expect("kill runs");
        assert!(status.success());
        let status = wait_for("the end of strace", || self.strace.try_wait().expect("waitable"));
        assert!(status.success(), "{status}: {}", self.log());
        fs::read_to_string(self.directory.join("trace")).expect("a trace")
    }
}

impl Drop for TracedServer {
    fn drop(&mut self) {
        if self.strace.try_wait().is_ok_and(|ended| ended.is_none()) {
            let _ = Command::new("kill").args(["-KILL", &self.process_id()]).status();
            let _ = self.strace.wait();
        }
    }
}

/// The beginning or the end of a call. Most lines contain both.
#[derive(Debug)]
enum Event {
    Begins(Call),
    Returns(Call, i64),
}

#[derive(Clone, Debug)]
struct Call {
    name: String,
    /// The file of the descriptor, or the first path.
    target: String,
    /// All strings among the arguments.
    strings: Vec<Vec<u8>>,
    arguments: String,
}

/// Decodes text such as `\x41\x42`.
fn decode(hex: &str) -> Vec<u8> {
    hex.split("\\x")
        .skip(1)
        .map(|pair| u8::from_str_radix(&pair[..2], 16).expect("hexadecimal"))
        .collect()
}

fn parse_call(text: &str) -> Call {
    let (name, arguments) = text.split_once('(').unwrap_or_else(|| panic!("no call: {text:.200}"));
    let mut strings: Vec<Vec<u8>> = arguments.split('"').skip(1).step_by(2).map(decode).collect();
    let head = arguments.split(['"', ',']).next().unwrap_or_default();
    let described =
        head.split_once('<').map(|(_, rest)| decode(rest.split('>').next().unwrap_or_default()));
    let is_of_path = name == "openat" || name.starts_with("rename");
    // A relative path is resolved in the directory of the descriptor.
    if let Some(directory) = described.as_ref().filter(|_| is_of_path) {
        for path in strings.iter_mut().filter(|path| !path.starts_with(b"/")) {
            *path = [directory, &b"/"[..], path].concat();
        }
    }
    let target = if is_of_path { strings.first().cloned() } else { described };
    Call {
        name: name.to_owned(),
        target: String::from_utf8_lossy(&target.unwrap_or_default()).into_owned(),
        strings,
        arguments: arguments.to_owned(),
    }
}

/// Parses a trace.
fn parse(trace: &str) -> Vec<Event> {
    let mut events = Vec::new();
    let mut started: BTreeMap<&str, Call> = BTreeMap::new();
    let result = |text: &str| {
        let value = text
            .rsplit_once(" = ")
            .map(|(_, value)| value.split([' ', '<']).next().unwrap_or_default());
        value.and_then(|value| value.parse().ok()).unwrap_or(i64::MIN)
    };
    for line in trace.lines() {
        let (thread, text) =
            line.split_once(' ').unwrap_or_else(|| panic!("no line of strace: {line:.200}"));
        let text = text.trim_start();
        if text.starts_with("---") || text.starts_with("+++") {
            continue;
        }
        if let Some(resumed) = text.strip_prefix("<... ") {
            let call = started
                .remove(thread)
                .unwrap_or_else(|| panic!("resumed and never begun: {resumed:.100}"));
            events.push(Event::Returns(call, result(resumed)));
        } else if let Some(unfinished) = text.strip_suffix("<unfinished ...>") {
            let call = parse_call(unfinished);
            events.push(Event::Begins(call.clone()));
            started.insert(thread, call);
        } else {
            let call = parse_call(text);
            events.push(Event::Begins(call.clone()));
            events.push(Event::Returns(call, result(text)));
        }
    }
    events
}

fn number(bytes: &[u8]) -> i64 {
    bytes.iter().fold(0, |number, byte| number << 8 | i64::from(*byte))
}

/// Returns the zxids of the records in a write to a log.
fn record_zxids(mut bytes: &[u8]) -> Vec<i64> {
    let mut zxids = Vec::new();
    if bytes.starts_with(b"ZKLG") {
        bytes = &bytes[16..];
    }
    while bytes.len() >= 45 {
        let length = number(&bytes[8..12]) as usize;
        if length == 0 || bytes.len() < length + 13 {
            break;
        }
        zxids.push(number(&bytes[24..32]));
        bytes = &bytes[length + 13..];
    }
    zxids
}

/// Returns the zxids of the replies in a write to a socket. The first frame of a session has none.
fn reply_zxids(bytes: &[u8], is_connected: &mut bool) -> Vec<i64> {
    let mut zxids = Vec::new();
    let mut rest = bytes;
    while rest.len() >= 4 {
        let length = number(&rest[..4]) as usize;
        assert!(rest.len() >= 4 + length, "a frame is split between two writes: reduce the load");
        let frame = &rest[4..4 + length];
        if std::mem::replace(is_connected, true) && length >= 16 {
            zxids.push(number(&frame[4..12]));
        }
        rest = &rest[4 + length..];
    }
    zxids
}

/// Results of a trace.
#[derive(Debug, Default)]
struct Findings {
    replies: usize,
    records: usize,
    syncs: usize,
    logs: usize,
    snapshots: usize,
    violations: Vec<String>,
}

/// State of a log according to the trace.
#[derive(Default)]
struct Log {
    /// Highest zxid that was written, that a started sync covers, and that a finished sync covers.
    written: i64,
    covered: i64,
    durable: i64,
    is_name_durable: bool,
}

fn examine(events: &[Event]) -> Findings {
    let mut findings = Findings::default();
    let mut logs: BTreeMap<String, Log> = BTreeMap::new();
    let mut is_connected: BTreeMap<String, bool> = BTreeMap::new();
    // Unsynced bytes of each snapshot, and renamed files whose directory is not yet synced.
    let mut unsynced: BTreeMap<String, bool> = BTreeMap::new();
    let mut unsynced_names: Vec<String> = Vec::new();
    // The log of each zxid.
    let mut log_of_zxid: BTreeMap<i64, String> = BTreeMap::new();
    for event in events {
        match event {
            Event::Returns(call, result)
                if call.name.starts_with("pwrite") && call.target.contains("/log.") =>
            {
                let log = logs.entry(call.target.clone()).or_default();
                assert!(*result > 0, "{result}");
                for zxid in record_zxids(&call.strings[0][..*result as usize]) {
                    findings.records += 1;
                    log.written = log.written.max(zxid);
                    log_of_zxid.insert(zxid, call.target.clone());
                }
            }
            Event::Begins(call) if call.name == "fdatasync" && call.target.contains("/log.") => {
                let log = logs.entry(call.target.clone()).or_default();
                log.covered = log.written;
            }
            Event::Returns(call, 0)
                if call.name == "fdatasync" && call.target.contains("/log.") =>
            {
                findings.syncs += 1;
                let log = logs.entry(call.target.clone()).or_default();
                log.durable = log.durable.max(log.covered);
            }
            Event::Returns(call, result)
                if call.name == "openat"
                    && *result >= 0
                    && call.target.contains("/log.")
                    && call.arguments.contains("O_CREAT") =>
            {
                findings.logs += 1;
                logs.insert(call.target.clone(), Log::default());
            }
            // A log that was prepared under another name.
            Event::Returns(call, 0)
                if call.name.starts_with("rename")
                    && call.strings[1].windows(5).any(|part| part == b"/log.") =>
            {
                findings.logs += 1;
                logs.insert(String::from_utf8_lossy(&call.strings[1]).into_owned(), Log::default());
            }
            Event::Returns(call, 0) if call.name == "fsync" => {
                for (path, log) in &mut logs {
                    log.is_name_durable |=
                        Path::new(path).parent() == Some(Path::new(&call.target));
                }
                unsynced_names
                    .retain(|name| Path::new(name).parent() != Some(Path::new(&call.target)));
            }
            Event::Returns(call, _)
                if call.name.starts_with("pwrite") && call.target.contains("snapshot.") =>
            {
                unsynced.insert(call.target.clone(), true);
            }
            Event::Returns(call, 0)
                if call.name == "fdatasync" && call.target.contains("snapshot.") =>
            {
                unsynced.insert(call.target.clone(), false);
            }
            Event::Begins(call) if call.name.starts_with("rename") => {
                let names: Vec<String> = call
                    .strings
                    .iter()
                    .map(|name| String::from_utf8_lossy(name).into_owned())
                    .collect();
                if names[1].contains("/snapshot.") {
                    findings.snapshots += 1;
                    if unsynced.get(&names[0]) != Some(&false) {
                        findings
                            .violations
                            .push(format!("{} gets its name before it is synced", names[1]));
                    }
                    unsynced_names.push(names[1].clone());
                }
            }
            Event::Begins(call)
                if matches!(call.name.as_str(), "sendto" | "write")
                    && call.target.starts_with("socket:") =>
            {
                let Some(bytes) = call.strings.first() else { continue };
                if !bytes.starts_with(&[0]) {
                    // A reply to a four-letter command, or the pipe for signals.
                    continue;
                }
                for zxid in reply_zxids(bytes, is_connected.entry(call.target.clone()).or_default())
                {
                    findings.replies += 1;
                    let Some(log) = log_of_zxid.get(&zxid).map(|path| &logs[path]) else {
                        continue;
                    };
                    if log.durable < zxid {
                        findings.violations.push(format!(
                            "zxid {zxid:#x} is acknowledged before its record is durable"
                        ));
                    } else if !log.is_name_durable {
                        findings.violations.push(format!(
                            "zxid {zxid:#x} is acknowledged before the name of its log is durable"
                        ));
                    }
                }
            }
            _ => {}
        }
    }
    for name in unsynced_names {
        findings.violations.push(format!("the directory was not synced after {name} was renamed"));
    }
    findings
}

#[test]
fn no_write_is_acknowledged_before_its_fsync() {
    let directory = TemporaryDirectory::new();
    let mut traced = TracedServer::start(&directory.path, &[]);
    traced.wait_until_serving();
    let mut load = Load::new(3, 8, 21);
    let snapshots = || files(&directory.path, "snapshot.").len();
    let before = snapshots();
    load.run(traced.server.address(), |progress| {
        // A sync covers at most the 24 writes in flight, so these need over 100 syncs on any disk.
        wait_for_replies(progress, 3000);
        // No snapshot begins while another is being written, so their number depends on the disk.
        wait_until("three snapshots", || snapshots() >= before + 3);
    });
    load.verify(traced.server.address());
    let findings = examine(&parse(&traced.finish()));
    println!("{findings:?}");
    assert_eq!(findings.violations, Vec::<String>::new());
    let Findings { replies, records, syncs, logs, snapshots, .. } = findings;
    assert!(
        replies > 1500 && records > 1500 && syncs > 100 && logs > 2 && snapshots > 2,
        "the trace shows too little"
    );
}

/// NFS without a lock service, FUSE and sandboxes lack some of these.
#[test]
fn the_server_runs_without_optional_system_calls() {
    let calls = "flock,fsync,sync_file_range,fadvise64,ftruncate,lseek,statfs,fstatfs";
    let trace = format!("trace={calls}");
    let inject = format!("inject={calls}:error=ENOSYS");
    let directory = TemporaryDirectory::new();
    let mut load = Load::new(3, 8, 27);
    // The second run reads the files of the first.
    for _ in 0..2 {
        let mut traced = TracedServer::start(&directory.path, &["-e", &trace, "-e", &inject]);
        traced.wait_until_serving();
        load.run(traced.server.address(), |progress| {
            wait_for_replies(progress, 400);
        });
        load.verify(traced.server.address());
        let log = traced.log();
        assert!(
            log.contains("Cannot lock ") && log.contains("Directory fsync is not supported"),
            "{log}"
        );
        let trace = traced.finish();
        assert!(trace.contains("ftruncate(") && trace.contains("(INJECTED)"), "{trace}");
    }
}

/// SMB reports a held lock with EACCES, and SELinux a forbidden one.
#[test]
fn eacces_means_a_held_lock_unless_no_file_can_be_locked() {
    let directory = TemporaryDirectory::new();
    let every_file = ["-e", "trace=flock", "-e", "inject=flock:error=EACCES"];
    let mut forbidden = TracedServer::start(&directory.path, &every_file);
    forbidden.wait_until_serving();
    assert!(forbidden.log().contains("Cannot lock "), "{}", forbidden.log());
    let lock = forbidden.server.data_directory().join("version-2/oxkeeper.lock");
    forbidden.finish();

    let only_the_lock = [&every_file[..], &["-P", lock.to_str().expect("UTF-8")]].concat();
    let mut held = TracedServer::start(&directory.path, &only_the_lock);
    let status = wait_for("the refusal", || held.strace.try_wait().expect("waitable"));
    assert_eq!(status.code(), Some(3), "{}", held.log());
    assert!(held.log().contains("oxkeeper.lock is locked"), "{}", held.log());
}

/// Returns whether the log's thread repeats a failed sync.
fn syncs_again(trace: &str) -> bool {
    let thread = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    let magic = r"\x5a\x4b\x4c\x47";
    let Some(logger) =
        trace.lines().find(|line| line.contains("pwrite64(") && line.contains(magic)).map(thread)
    else {
        return false;
    };
    let mut syncs =
        trace.lines().filter(|line| thread(line) == logger && line.contains("fdatasync"));
    let failed = syncs.by_ref().find(|line| line.contains("EIO"));
    failed.is_some() && syncs.any(|line| line.contains("fdatasync("))
}

fn fail_fsync(_name: &str, when: u64) {
    // strace counts per thread: the log's thread syncs hundreds of times, the others rarely.
    let directory = TemporaryDirectory::new();
    let mut load = Load::new(3, 8, 22 + when);
    let inject = format!("inject=fdatasync:error=EIO:when={when}");
    // The exit is delayed. Otherwise it could fall between the renaming of a snapshot and the
    // sync of its directory, which would look like a missing sync.
    let delay = "inject=exit_group:delay_enter=1s";
    let mut traced = TracedServer::start(&directory.path, &["-e", &inject, "-e", delay]);
    let address = traced.server.address();
    // With `when=1` the start itself fails.
    let has_exited = Wait::DEFAULT.holds(|| {
        let mut has_exited = || traced.strace.try_wait().expect("waitable").is_some();
        if !has_exited() && Client::try_connect_with(address, None, 1000).is_some() {
            load.run(address, |_| wait_until("the end after a failed sync", &mut has_exited));
        }
        has_exited()
    });
    assert!(has_exited, "the server survives a failed sync: {}", traced.log());
    let status = traced.strace.wait().expect("waited");
    assert_eq!(status.code(), Some(1), "when={when}: {}", traced.log());
    let trace = fs::read_to_string(directory.path.join("trace")).expect("a trace");
    let findings = examine(&parse(&trace));
    assert_eq!(findings.violations, Vec::<String>::new(), "when={when}");
    assert!(!syncs_again(&trace), "when={when}: the failed sync was repeated");
    // Acknowledged writes exist after a start without strace.
    let mut server = Server::start_in(Subject::Oxkeeper, &options(), &directory.path);
    load.verify(server.address());
    server.kill();
}

cases!(
    a_failed_fsync_stops_the_server_before_it_acknowledges,
    fail_fsync,
    [first_call(1), second_call(2), seventh_call(7), fortieth_call(40),]
);
