//! The operator's tools: compares output and exit codes of Java's classes and ours on the same
//! files, and tests backup and restore under load against a model.

mod java_tools;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use java_tools::JavaTools;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::{Request, op, open, request};
use oxkeeper_compat_tests::comparisons::directory::{ENSEMBLE_STATES, STATES, dump, files};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, copy_directory, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{
    Outcome, first_difference, mask_numbers, run_class, run_oxkeeper,
};
use oxkeeper_testkit::{ChildGuard, Rng, wait_until};

const TXN_LOG: &str = "server.persistence.TxnLogToolkit";
const FORMATTER: &str = "server.SnapshotFormatter";
const COMPARER: &str = "server.SnapshotComparer";
const SUMMARY: &str = "server.SnapshotRecursiveSummary";
const PURGE: &str = "server.PurgeTxnLog";

/// The differences found so far.
#[derive(Default)]
struct Report {
    text: String,
    compared: usize,
    java: Option<JavaTools>,
}

impl Report {
    /// Runs a class on both, each in its own directory, and compares standard output and exit code.
    /// An uncaught exception of Java equals one line of ours.
    fn compare(
        &mut self,
        class: &str,
        arguments: &[&str],
        directories: [&Path; 2],
        input: &str,
        mask: fn(&str) -> String,
    ) -> Outcome {
        let java = self.java.get_or_insert_with(|| JavaTools::start(directories[0]));
        let java_result = java.run(class, arguments, directories[0], input);
        let oxkeeper_result = run_class(Subject::Oxkeeper, class, arguments, directories[1], input);
        self.compared += 1;
        let what = format!("== {class} {arguments:?}");
        if java_result.code != oxkeeper_result.code {
            self.text += &format!(
                "{what}: exit code {:?}, ours {:?}\n{}{}\n",
                java_result.code, oxkeeper_result.code, java_result.errors, oxkeeper_result.errors
            );
        }
        if let Some(difference) =
            first_difference(&mask(&java_result.output), &mask(&oxkeeper_result.output))
        {
            self.text += &format!("{what}: {difference}\n");
        }
        if java_result.code != Some(0)
            && java_result.errors.contains("Exception in thread")
            && oxkeeper_result.errors.trim_end().lines().count() != 1
        {
            self.text += &format!("{what}: not one line: {:?}\n", oxkeeper_result.errors);
        }
        java_result
    }

    fn compare_in(&mut self, class: &str, arguments: &[&str], directory: &Path) -> Outcome {
        self.compare(class, arguments, [directory, directory], "", str::to_owned)
    }

    fn assert_no_difference(self) {
        println!("{} runs compared", self.compared);
        assert!(self.text.is_empty(), "\n{}", self.text);
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Removes the value of `"timestamp":`, the time of the run.
fn without_timestamp(output: &str) -> String {
    match output.split_once("\"timestamp\":") {
        Some((before, after)) => {
            format!("{before}{}", after.trim_start_matches(|digit: char| digit.is_ascii_digit()))
        }
        None => output.to_owned(),
    }
}

fn compare_file_dumps(_case: &str, implementation: Subject, state_name: &str) {
    let mut states = STATES.iter().chain(ENSEMBLE_STATES);
    let state = states.find(|state| state.name == state_name).expect("a known state");
    let mut report = Report::default();
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    (state.make)(implementation, at);
    // Only the first two and the last two logs are read.
    let logs = files(at, "log.");
    for (index, log) in logs.iter().enumerate() {
        if index < 2 || index + 2 >= logs.len() {
            report.compare_in(TXN_LOG, &[text(log)], at);
        }
    }
    let mut snapshots = files(at, "snapshot.");
    let mut is_truncated = false;
    for (index, snapshot) in snapshots.iter().rev().take(2).enumerate() {
        let listing = report.compare_in(FORMATTER, &[text(snapshot)], at);
        // A Java server writes its snapshots in place, and was killed, maybe while it wrote the
        // last one.
        is_truncated |=
            index == 0 && implementation != Subject::Oxkeeper && listing.code != Some(0);
        if index == 0 {
            report.compare_in(FORMATTER, &["-d", text(snapshot)], at);
            report.compare(FORMATTER, &["-json", text(snapshot)], [at, at], "", without_timestamp);
            for (start, depth) in [("/", "0"), ("/", "1"), ("/zookeeper", "2")] {
                report.compare_in(SUMMARY, &[text(snapshot), start, depth], at);
            }
        }
    }
    if is_truncated {
        let outcome = run_oxkeeper(
            &["snapshot", "--verify", text(&snapshots.pop().expect("the one that is cut"))],
            at,
        );
        assert_eq!(outcome.code, Some(1), "{}: {} {}", state.name, outcome.output, outcome.errors);
    }
    // Our own checks find no problem in the files of a healthy server.
    let whole: Vec<PathBuf> = snapshots.into_iter().chain(files(at, "log.")).collect();
    for file in whole {
        let kind = if text(&file).contains("/log.") { "txnlog" } else { "snapshot" };
        let outcome = run_oxkeeper(&[kind, "--verify", text(&file)], at);
        assert_eq!(outcome.code, Some(0), "{}: {} {}", state.name, outcome.output, outcome.errors);
    }
    report.assert_no_difference();
}

cases!(
    dumps_of_java_files_match_java_tools,
    compare_file_dumps,
    [
        many_snapshots_and_logs(Subject::Java39, "many snapshots and logs"),
        undecodable_writes(Subject::Java39, "undecodable writes"),
        gz_snapshots(Subject::Java39, "gz snapshots"),
        snappy_snapshots(Subject::Java39, "snappy snapshots"),
        large_data(Subject::Java39, "big"),
        several_epochs(Subject::Java39, "several epochs"),
        without_digests(Subject::Java39, "without digests"),
    ]
);

cases!(
    dumps_of_oxkeeper_files_match_java_tools,
    compare_file_dumps,
    [
        many_snapshots_and_logs(Subject::Oxkeeper, "many snapshots and logs"),
        counters_at_their_limits(Subject::Oxkeeper, "counters at their ends"),
        gz_snapshots(Subject::Oxkeeper, "gz snapshots"),
    ]
);

/// Creates a directory with several snapshots and logs, with our server since it starts faster.
fn create_snapshots_and_logs(directory: &Path) {
    let state =
        STATES.iter().find(|state| state.name == "many snapshots and logs").expect("there is one");
    (state.make)(Subject::Oxkeeper, directory);
}

#[test]
fn snapshot_comparer_matches_java() {
    fn seconds(output: &str) -> String {
        output
            .lines()
            .map(|line| {
                if line.ends_with(" seconds") {
                    mask_numbers(line) + "\n"
                } else {
                    format!("{line}\n")
                }
            })
            .collect()
    }
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    create_snapshots_and_logs(at);
    let snapshots = files(at, "snapshot.");
    let (first, last) = (text(&snapshots[0]), text(snapshots.last().expect("some")));
    let mut report = Report::default();
    for (arguments, input) in [
        (&["-l", first, "-r", last, "-b", "0", "-n", "0"][..], ""),
        (&["-l", last, "-r", first, "-b", "2", "-n", "1"], ""),
        (&["--left", last, "--right", first, "--bytes=100", "--nodes=5", "-d"], ""),
        (&["-l", last, "-r", last, "-b", "-1", "-n", "0"], ""),
        (
            &["-l", first, "-r", last, "-b", "0", "-n", "0", "-i"],
            "\n/\n/zookeeper\n/nowhere\n1\n99\nx\n\n\n\n\n\n\n\n",
        ),
        // Incomplete input, invalid numbers, invalid files.
        (&["-l", first, "-r", last, "-b", "0", "-n", "0", "-i"], "1\n"),
        (&["-l", first, "-r", last, "-b", "x", "-n", "0"], ""),
        (&["-l", first, "-r", "missing", "-b", "0", "-n", "0"], ""),
        (&["-l", first, "-r", last], ""),
        (&["-l", first, "-q"], ""),
    ] {
        let java_result = report.compare(COMPARER, arguments, [at, at], input, |output| {
            // Our usage text differs.
            seconds(output.split("usage: ").next().unwrap_or_default())
        });
        assert!(
            java_result.code != Some(0) || java_result.output.contains("All layers compared."),
            "{java_result:?}"
        );
    }
    report.assert_no_difference();
}

/// Returns the offsets of a log's records, from their lengths.
fn record_offsets(bytes: &[u8]) -> Vec<usize> {
    let mut offsets = Vec::new();
    let mut at = 16;
    while at + 12 <= bytes.len() {
        let length =
            u32::from_be_bytes(bytes[at + 8..at + 12].try_into().expect("four bytes")) as usize;
        if length == 0 {
            break;
        }
        offsets.push(at);
        at += 13 + length;
    }
    offsets
}

/// Arguments of the log tool on a corrupt log, and the answers to its questions.
const REPAIRS: &[(&[&str], &str)] = &[
    (&["log.1"], ""),
    (&["-d", "log.1"], ""),
    (&["-r", "-y", "log.1"], ""),
    (&["-r", "-y", "-v", "log.1"], ""),
    (&["-ry", "log.1"], ""),
    (&["--recover", "--yes", "log.1"], ""),
    (&["-r", "log.1"], "what\nYes\nno\n"),
    (&["-r", "log.1"], "n y"),
    (&["-r", "log.1"], "y\nabort\n"),
    (&["-r", "log.1"], "y\n"),
    (&["-r", "nothing"], ""),
];

#[test]
fn txn_log_toolkit_repairs_and_chops_logs_as_java_does() {
    let directory = TemporaryDirectory::new();
    create_snapshots_and_logs(&directory.path);
    let log = files(&directory.path, "log.")
        .into_iter()
        .max_by_key(|path| fs::metadata(path).expect("there").len())
        .expect("some");
    let whole = fs::read(&log).expect("readable");
    let offsets = record_offsets(&whole);
    assert!(offsets.len() > 8, "a short log");
    let zxid = |index: usize| {
        i64::from_be_bytes(
            whole[offsets[index] + 24..offsets[index] + 32].try_into().expect("eight bytes"),
        )
    };
    let mut report = Report::default();
    let copies = ["java", "ours"].map(|name| directory.path.join(name));
    let both = || [copies[0].as_path(), copies[1].as_path()];
    let prepare = |bytes: &[u8]| {
        for copy in &copies {
            fs::create_dir_all(copy).expect("writable");
            for entry in fs::read_dir(copy).expect("readable").flatten() {
                fs::remove_file(entry.path()).expect("a file");
            }
            fs::write(copy.join("log.1"), bytes).expect("writable");
        }
    };
    let compare_file = |name: &str, report: &mut Report| {
        let [java_result, oxkeeper_result] =
            [0, 1].map(|side| fs::read(copies[side].join(name)).ok());
        if java_result != oxkeeper_result {
            let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map(Vec::len);
            report.text += &format!(
                "== {name}: {:?} bytes, ours {:?}, or other ones\n",
                size(&java_result),
                size(&oxkeeper_result)
            );
        }
    };
    let mut corrupt = whole.clone();
    // Corrupts times, since records stay readable with any time.
    for index in [2, 5] {
        corrupt[offsets[index] + 12 + 27] ^= 0x40;
    }
    for (arguments, input) in REPAIRS {
        prepare(&corrupt);
        report.compare(TXN_LOG, arguments, both(), input, str::to_owned);
        compare_file("log.1.fixed", &mut report);
    }
    // Runs again while the repaired file exists.
    prepare(&corrupt);
    for copy in &copies {
        fs::write(copy.join("log.1.fixed"), "x").expect("writable");
    }
    report.compare(TXN_LOG, &["-r", "-y", "log.1"], both(), "", str::to_owned);
    for (bytes, name) in [
        (&whole[..offsets[4] + 5], "cut in a checksum"),
        (&whole[..offsets[4] + 30], "cut in a record"),
        (&whole[..offsets[5] - 1], "cut before an end mark"),
        (&b"ZKLGxx"[..], "half a header"),
        (&b"nonsense nonsense"[..], "no log"),
        (&b""[..], "empty"),
    ] {
        prepare(bytes);
        println!("{name}");
        report.compare(TXN_LOG, &["log.1"], both(), "", str::to_owned);
    }
    let mut unmarked = whole.clone();
    unmarked[offsets[4] - 1] = b'X';
    prepare(&unmarked);
    report.compare(TXN_LOG, &["log.1"], both(), "", str::to_owned);
    for (bytes, at) in [
        (&whole, zxid(3).to_string()),
        (&whole, format!("{:#x}", zxid(3))),
        (&whole, "0".to_owned()),
        (&whole, (zxid(offsets.len() - 1) + 5).to_string()),
        (&corrupt, zxid(7).to_string()),
        (&whole, "x".to_owned()),
    ] {
        prepare(bytes);
        report.compare(TXN_LOG, &["-c", "-z", &at, "log.1"], both(), "", str::to_owned);
        let decimal = i64::from_str_radix(
            at.trim_start_matches("0x"),
            if at.starts_with("0x") { 16 } else { 10 },
        );
        if let Ok(decimal) = decimal {
            compare_file(&format!("log.1.chopped{decimal}"), &mut report);
        }
    }
    // Our tool reports the offset of the corruption.
    prepare(&corrupt);
    let verdict = run_oxkeeper(&["txnlog", "--verify", "log.1"], both()[1]);
    assert_eq!(verdict.code, Some(1), "{verdict:?}");
    assert!(verdict.output.contains(&format!("offset {}", offsets[2])), "{verdict:?}");
    report.assert_no_difference();
}

#[test]
fn invalid_tool_arguments_fail_as_in_java() {
    // Our usage texts differ, but the line before them and its stream do not.
    fn before_usage(output: &str) -> String {
        output
            .split("usage: ")
            .next()
            .unwrap_or_default()
            .split("USAGE:")
            .next()
            .unwrap_or_default()
            .split("Usage:")
            .next()
            .unwrap_or_default()
            .to_owned()
    }
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    fs::write(at.join("file"), "x").expect("writable");
    fs::create_dir(at.join("directory")).expect("writable");
    let mut report = Report::default();
    let mut java = JavaTools::start(at);
    for (class, arguments) in [
        (TXN_LOG, &[][..]),
        (TXN_LOG, &["-h"]),
        (TXN_LOG, &["--help", "file"]),
        (TXN_LOG, &["-q", "file"]),
        (TXN_LOG, &["--unknown"]),
        (TXN_LOG, &["-c", "-z"]),
        (TXN_LOG, &["missing"]),
        (TXN_LOG, &["file"]),
        (FORMATTER, &[]),
        (FORMATTER, &["-d"]),
        (FORMATTER, &["missing"]),
        (FORMATTER, &["directory"]),
        (FORMATTER, &["file"]),
        (FORMATTER, &["-d", "-json", "file"]),
        (FORMATTER, &["file", "file"]),
        (SUMMARY, &[]),
        (SUMMARY, &["file", "/"]),
        (SUMMARY, &["file", "/", "x"]),
        (SUMMARY, &["missing", "/", "1"]),
        (COMPARER, &[]),
        (PURGE, &[]),
        (PURGE, &["directory", "-n", "2"]),
        (PURGE, &["directory", "-n", "x"]),
        (PURGE, &["directory", "-x", "3"]),
        (PURGE, &["missing", "-n", "3"]),
        (PURGE, &["directory", "missing", "-n", "3"]),
        (PURGE, &["a", "b", "c", "d", "e"]),
        ("client.FourLetterWordMain", &[]),
        ("client.FourLetterWordMain", &["localhost", "1", "srvr"]),
    ] {
        let java_result = java.run(class, arguments, at, "");
        let oxkeeper_result = run_class(Subject::Oxkeeper, class, arguments, at, "");
        report.compared += 1;
        if java_result.code != oxkeeper_result.code
            || before_usage(&java_result.output) != before_usage(&oxkeeper_result.output)
        {
            report.text +=
                &format!("== {class} {arguments:?}:\n  {java_result:?}\n  {oxkeeper_result:?}\n");
        }
        // The output of the class without its logger.
        let java_errors = before_usage(&java_result.errors);
        let java_errors: Vec<&str> = java_errors
            .lines()
            .filter(|line| !line.contains("Exiting JVM") && !line.trim().is_empty())
            .collect();
        let is_trace = java_result.errors.contains("Exception in thread");
        let oxkeeper_errors = before_usage(&oxkeeper_result.errors);
        let oxkeeper_errors: Vec<&str> =
            oxkeeper_errors.lines().filter(|line| !line.trim().is_empty()).collect();
        if is_trace && oxkeeper_errors.len() != 1 || !is_trace && java_errors != oxkeeper_errors {
            report.text += &format!(
                "== {class} {arguments:?} says\n  {java_errors:?}\n  {oxkeeper_errors:?}\n"
            );
        }
        let has_usage = |outcome: &Outcome| {
            (
                outcome.output.to_lowercase().contains("usage:"),
                outcome.errors.to_lowercase().contains("usage:"),
            )
        };
        if has_usage(&java_result) != has_usage(&oxkeeper_result) {
            report.text +=
                &format!("== {class} {arguments:?}: a usage is missing, or goes elsewhere\n");
        }
    }
    report.assert_no_difference();
}

#[test]
fn purge_deletes_the_same_files_as_java() {
    let directory = TemporaryDirectory::new();
    let original = directory.path.join("made");
    fs::create_dir(&original).expect("writable");
    create_snapshots_and_logs(&original);
    let mut report = Report::default();
    for count in ["3", "4", "100"] {
        let copies = ["java", "ours"].map(|name| directory.path.join(name));
        for copy in &copies {
            let _ = fs::remove_dir_all(copy.join("version-2"));
            copy_directory(&original.join("data"), copy);
        }
        fn sorted(output: &str) -> String {
            // Java lists a directory in no particular order, and times depend on the run.
            let mut lines: Vec<String> = output
                .lines()
                .map(|line| {
                    line.rsplit_once('\t')
                        .map_or(line.to_owned(), |(_, path)| format!("Removing file: {path}"))
                })
                .collect();
            lines.sort();
            lines.join("\n")
        }
        report.compare(PURGE, &[".", "-n", count], [&copies[0], &copies[1]], "", sorted);
        let left = |copy: &Path| {
            let entries = fs::read_dir(copy.join("version-2")).expect("readable").flatten();
            let mut names: Vec<String> =
                entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
            names.sort();
            names
        };
        if left(&copies[0]) != left(&copies[1]) {
            report.text += &format!(
                "== -n {count} leaves {:?}\n  ours {:?}\n",
                left(&copies[0]),
                left(&copies[1])
            );
        }
    }
    report.assert_no_difference();
}

/// The expected tree after each zxid.
#[derive(Default)]
struct Model {
    writes: BTreeMap<i64, (String, Option<Vec<u8>>)>,
}

impl Model {
    fn at(&self, zxid: i64) -> BTreeMap<String, Vec<u8>> {
        let mut nodes = BTreeMap::new();
        for (path, data) in self.writes.range(..=zxid).map(|(_, write)| write) {
            match data {
                Some(data) => nodes.insert(path.clone(), data.clone()),
                None => nodes.remove(path),
            };
        }
        nodes
    }
}

/// Sends random writes below `/m` and records the acknowledged ones.
fn write_some(client: &mut ScriptRunner, model: &mut Model, random: &mut Rng, writes: usize) {
    let mut known = model.at(i64::MAX);
    let mut requests = Vec::new();
    let mut effects = Vec::new();
    for _ in 0..writes {
        let path = format!("/m/k{}", random.u64(..40));
        let data = format!("{:016x}", random.u64(..)).repeat(1 + random.usize(..8)).into_bytes();
        let (request, effect): (Request, Option<Vec<u8>>) =
            match (known.contains_key(&path), random.u64(..4)) {
                (false, _) => {
                    (request::create_as(op::CREATE, &path, Some(&data), &open(), 0), Some(data))
                }
                (true, 0) => (request::delete(&path, -1), None),
                (true, _) => (request::set_data(&path, Some(&data), -1), Some(data)),
            };
        match &effect {
            Some(data) => known.insert(path.clone(), data.clone()),
            None => known.remove(&path),
        };
        requests.push(request);
        effects.push((path, effect));
    }
    for (reply, effect) in client.pipeline("w", &requests).into_iter().zip(effects) {
        let reply = reply.expect("the server lives");
        assert_eq!(reply.header.error, 0, "{effect:?}");
        model.writes.insert(reply.header.zxid, effect);
    }
}

/// Returns the nodes below `/m` in a snapshot, as our tool shows them. The tests above compare it
/// with Java's.
fn nodes_in(snapshot: &Path) -> BTreeMap<String, Vec<u8>> {
    let listing = run_oxkeeper(&["snapshot", "--data", text(snapshot)], Path::new("/"));
    assert_eq!(listing.code, Some(0), "{}", listing.errors);
    let mut nodes = BTreeMap::new();
    for node in listing.output.split("----\n") {
        let path = node.lines().next().unwrap_or_default();
        if let (true, Some(data)) =
            (path.starts_with("/m/"), node.lines().find_map(|line| line.strip_prefix("  data = ")))
        {
            nodes.insert(path.to_owned(), from_base64(data));
        }
    }
    nodes
}

fn from_base64(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let (mut bits, mut count) = (0u32, 0);
    for letter in text.bytes().filter(|letter| *letter != b'=') {
        let value = match letter {
            b'A'..=b'Z' => letter - b'A',
            b'a'..=b'z' => letter - b'a' + 26,
            b'0'..=b'9' => letter - b'0' + 52,
            b'+' => 62,
            _ => 63,
        };
        bits = bits << 6 | u32::from(value);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

fn wall_clock_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("past 1970").as_millis() as i64
}

/// Starts `oxkeeper backup` from the server's directory below `at` to `at/backup`.
fn start_backup(at: &Path) -> ChildGuard {
    let mut command = Command::new(oxkeeper_binary());
    command.args([
        "backup",
        "--interval",
        "5",
        "--from",
        text(&at.join("server/data")),
        "--to",
        text(&at.join("backup")),
    ]);
    ChildGuard::spawn(command.stdout(Stdio::piped()).stderr(Stdio::inherit()))
}

fn wait_for_backup(running: &mut ChildGuard, last: i64) {
    let lines = BufReader::new(running.stdout.take().expect("piped")).lines();
    let through = |line: &str| {
        i64::from_str_radix(line.strip_prefix("through zxid 0x")?.split(':').next()?, 16).ok()
    };
    // A read of the pipe has no deadline, so a thread does it.
    let reader = std::thread::spawn(move || {
        lines.map_while(Result::ok).any(|line| through(&line).is_some_and(|zxid| zxid >= last))
    });
    wait_until(format!("a backup through {last:#x}"), || reader.is_finished());
    assert!(reader.join().expect("no panic"), "the backup has ended before {last:#x}");
}

/// Restores `at/backup` to `at/<name>` with further arguments.
fn restore(at: &Path, name: &str, extra: &[&str]) -> (PathBuf, Outcome) {
    let (backup, to) = (at.join("backup"), at.join(name));
    let mut arguments = vec!["restore", "--from", text(&backup), "--to", text(&to)];
    arguments.extend(extra);
    let outcome = run_oxkeeper(&arguments, at);
    (to, outcome)
}

/// Asserts that a server that starts on the directory has exactly these nodes below `/m`.
fn assert_served(
    reader: Subject,
    options: &Options,
    home: &Path,
    expected: &BTreeMap<String, Vec<u8>>,
) {
    let server = Server::start_in(reader, options, home);
    let lines = dump(server.address());
    for (path, data) in expected {
        let listing = format!("{path}: ");
        let line = lines
            .iter()
            .find(|line| line.starts_with(&listing))
            .unwrap_or_else(|| panic!("{reader} lacks {path}"));
        let value = std::str::from_utf8(data).expect("hex");
        assert!(line.contains(value), "{reader}: {line} instead of {value}");
    }
    let count = lines.iter().filter(|line| line.starts_with("/m/k")).count();
    assert_eq!(count, expected.len() * 3, "{reader} has other nodes too");
}

/// Backs up a server's files while it is under load and killed, then restores several states and
/// compares them with the model.
fn check_backup_under_load(subject: Subject) {
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    let options = Options::test_defaults()
        .property("zookeeper.snapCount", "120")
        .property("zookeeper.preAllocSize", "64");
    let mut server = Server::start_in(subject, &options, &at.join("server"));
    let backup = at.join("backup");
    let mut running = start_backup(at);
    let mut model = Model::default();
    let mut random = Rng::with_seed(17);
    let mut marks = Vec::new();
    for round in 0..6 {
        let mut client = ScriptRunner::begin(server.address());
        client.connect("w");
        if round == 0 {
            client.call("w", &request::create("/m", ""));
        }
        for _ in 0..5 {
            write_some(&mut client, &mut model, &mut random, 40);
            // Records a time between two writes, for restores to a time.
            std::thread::sleep(Duration::from_millis(15));
            marks.push((wall_clock_ms(), *model.writes.keys().last().expect("written")));
            std::thread::sleep(Duration::from_millis(15));
        }
        client.disconnect("w");
        match round {
            1 | 4 => {
                server.kill();
                server.restart();
            }
            // Restarts the backup at an arbitrary point.
            2 => {
                drop(running);
                running = start_backup(at);
            }
            _ => {}
        }
    }
    let last = *model.writes.keys().last().expect("written");
    wait_for_backup(&mut running, last);
    drop(running);
    server.terminate();
    assert!(files(&at.join("server"), "log.").len() > 2, "too few logs");
    let zxids: Vec<i64> = model.writes.keys().copied().collect();
    let chosen: Vec<i64> =
        (0..14).map(|_| zxids[random.usize(..zxids.len())]).chain([zxids[0], last]).collect();
    for (index, zxid) in chosen.iter().enumerate() {
        let (to, outcome) =
            restore(at, &format!("z{index}"), &["--to-zxid", &format!("{zxid:#x}")]);
        assert_eq!(outcome.code, Some(0), "{zxid:x}: {}{}", outcome.output, outcome.errors);
        let snapshot = to.join(format!("version-2/snapshot.{zxid:x}"));
        assert_eq!(nodes_in(&snapshot), model.at(*zxid), "the state at {zxid:x}");
    }
    for (index, (time_ms, zxid)) in marks.iter().enumerate().step_by(5) {
        let (to, outcome) = restore(at, &format!("t{index}"), &["--to-time", &time_ms.to_string()]);
        assert_eq!(outcome.code, Some(0), "{}{}", outcome.output, outcome.errors);
        let snapshot = files_in(&to)
            .into_iter()
            .find(|path| text(path).contains("/snapshot."))
            .expect("a snapshot was written");
        assert_eq!(nodes_in(&snapshot), model.at(*zxid), "the state at {time_ms} ms");
    }
    // Both servers start on a restored directory, and on the backup itself.
    for (index, reader) in [Subject::Java39, Subject::Oxkeeper].into_iter().enumerate() {
        for (name, zxid) in
            [(format!("serve{index}"), zxids[zxids.len() / 2]), (format!("whole{index}"), last)]
        {
            let home = at.join(&name);
            if name.starts_with("serve") {
                let (_, outcome) =
                    restore(at, &format!("{name}/data"), &["--to-zxid", &zxid.to_string()]);
                assert_eq!(outcome.code, Some(0), "{}{}", outcome.output, outcome.errors);
            } else {
                copy_directory(&backup, &home.join("data"));
            }
            assert_served(reader, &options, &home, &model.at(zxid));
        }
    }
    // Impossible requests.
    for (name, extra, expected) in [
        ("z0", &["--to-zxid", "1"][..], "already contains data"),
        ("never", &["--to-zxid", "0x7fffffff00000001"], "not found: the closest"),
        ("never", &["--to-time", "never"], "invalid time"),
        ("never", &["--to-time", "01/02/2026"], "ambiguous"),
        ("never", &["--to-zxid", "x"], "invalid zxid"),
    ] {
        let (_, outcome) = restore(at, name, extra);
        assert!(
            outcome.code.is_some_and(|code| code > 0) && outcome.errors.contains(expected),
            "{expected}: {outcome:?}"
        );
    }
    println!(
        "{subject}: {} writes, {} states restored",
        zxids.len(),
        chosen.len() + marks.len().div_ceil(5)
    );
}

fn files_in(data: &Path) -> Vec<PathBuf> {
    fs::read_dir(data.join("version-2"))
        .expect("readable")
        .flatten()
        .map(|entry| entry.path())
        .collect()
}

#[test]
fn oxkeeper_is_backed_up_under_load_and_restored() {
    check_backup_under_load(Subject::Oxkeeper);
}

#[test]
fn java_is_backed_up_under_load_and_restored() {
    check_backup_under_load(Subject::Java39);
}

/// A backup follows a source whose log is truncated, and detects corruption.
#[test]
fn backup_handles_a_truncated_source_log() {
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    create_snapshots_and_logs(at);
    let (data, backup) = (at.join("data"), at.join("backup"));
    let once =
        || run_oxkeeper(&["backup", "--once", "--from", text(&data), "--to", text(&backup)], at);
    let outcome = once();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let log = files(at, "log.").pop().expect("some");
    let bytes = fs::read(&log).expect("readable");
    let offsets = record_offsets(&bytes);
    let backup_log = backup.join("version-2").join(log.file_name().expect("a name"));
    let end = offsets.last().map(|last| {
        last + 13
            + u32::from_be_bytes(bytes[last + 8..last + 12].try_into().expect("four")) as usize
    });
    assert_eq!(
        fs::read(&backup_log).expect("shipped"),
        bytes[..end.expect("records")],
        "the backup equals the log"
    );
    // The backup repairs its own torn tail.
    fs::write(&backup_log, &bytes[..offsets[offsets.len() - 1] + 9]).expect("writable");
    assert_eq!(once().code, Some(0));
    assert_eq!(fs::read(&backup_log).expect("shipped"), bytes[..end.expect("records")]);
    // The source was truncated, as by a new leader: the removed records are kept in a separate
    // backup.
    fs::write(&log, &bytes[..offsets[offsets.len() - 1]]).expect("writable");
    assert_eq!(once().code, Some(0));
    assert_eq!(fs::read(&backup_log).expect("shipped"), bytes[..offsets[offsets.len() - 1]]);
    let earlier = backup.join("earlier-1/version-2").join(log.file_name().expect("a name"));
    assert_eq!(fs::read(earlier).expect("kept"), bytes[..end.expect("records")]);
    // Without changes, nothing is written. A source cannot be its own target, and a file is no
    // directory.
    assert!(once().output.contains(": 0 transactions and 0 snapshots"), "{:?}", once());
    let itself =
        run_oxkeeper(&["backup", "--once", "--from", text(&data), "--to", text(&data)], at);
    assert!(
        itself.code == Some(2) && itself.errors.contains("must differ from the source"),
        "{itself:?}"
    );
    let nothing = run_oxkeeper(
        &["backup", "--once", "--from", text(&at.join("nowhere")), "--to", text(&backup)],
        at,
    );
    assert!(
        nothing.code == Some(1) && nothing.errors.contains("is not a data directory"),
        "{nothing:?}"
    );
}

#[test]
fn bench_prints_results_and_deletes_its_znodes() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let directory = TemporaryDirectory::new();
    let address = server.address().to_string();
    let arguments = [
        "bench",
        "--seconds",
        "1",
        "--sessions",
        "2",
        "--outstanding",
        "3",
        "--znodes",
        "20",
        &address,
    ];
    let outcome = run_oxkeeper(&arguments, &directory.path);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    for row in ["read", "write", "4 reads, 1 write", "create, delete"] {
        let line = outcome
            .output
            .lines()
            .find(|line| line.starts_with(&format!("{row}  ")))
            .unwrap_or_else(|| panic!("{row}: {outcome:?}"));
        let figures: Vec<f64> = line[row.len()..]
            .split_whitespace()
            .map(|figure| figure.parse().expect("a figure"))
            .collect();
        assert!(figures.len() == 6 && figures[0] > 0.0 && figures[5] == 0.0, "{line}");
    }
    let left = run_oxkeeper(&["cli", "-server", &address, "ls", "/"], &directory.path);
    assert_eq!(left.output.lines().last(), Some("[zookeeper]"), "{left:?}");
    // What developers use has its old names and options.
    let load = run_oxkeeper(
        &["bench", "load", "--address", &address, "--seconds", "0.2", "--sessions", "1"],
        &directory.path,
    );
    assert!(load.code == Some(0) && load.output.contains("ops/s"), "{load:?}");
    let help = run_oxkeeper(&["bench", "--help"], &directory.path);
    assert!(help.code == Some(0) && help.output.contains("HOST:PORT"), "{help:?}");
    assert_eq!(run_oxkeeper(&["bench", "--colour"], &directory.path).code, Some(2));
}
