//! Data directories in every state: created by one server, read by two.

use std::fs;
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::client::Client;
use oxkeeper_compat_tests::directory::{
    EPOCH_STATES, MAY_START_WHERE_JAVA_REFUSES, STATES, StartOutcome, State, files, read,
};
use oxkeeper_compat_tests::ensemble::tree_of;
use oxkeeper_compat_tests::subject::{
    Options, Server, Subject, TemporaryDirectory, class_path, copy_directory, oxkeeper_program,
};
use oxkeeper_compat_tests::tools::{run, short_lived_java};
use oxkeeper_compat_tests::wire::request;

/// Lets `maker` create each state and compares what `reference` and `subject` read.
fn compare<'a>(
    maker: Subject,
    states: impl Iterator<Item = &'a State>,
    reference: Subject,
    subject: Subject,
) {
    let filter = std::env::var("OXKEEPER_STATE").unwrap_or_default();
    let mut report = String::new();
    let (mut compared, mut nodes) = (0, 0);
    for state in states.filter(|state| state.name.contains(&filter)) {
        let directory = TemporaryDirectory::new();
        let (made, copies) = (
            directory.path.join("made"),
            ["reference", "subject"].map(|name| directory.path.join(name)),
        );
        fs::create_dir_all(&made).expect("writable");
        (state.make)(maker, &made);
        // zoo.cfg contains the directory's path, so each reader writes its own.
        for copy in copies.iter() {
            copy_directory(&made, copy);
        }
        let options = (state.read)();
        let [expected, ours] = [(reference, &copies[0]), (subject, &copies[1])]
            .map(|(who, at)| read(who, &options, at));
        compared += 1;
        match (&expected.0, &ours.0) {
            (StartOutcome::Tree(theirs), StartOutcome::Tree(mine)) => {
                nodes += theirs.len() / 3;
                let differing: Vec<usize> = (0..theirs.len().max(mine.len()))
                    .filter(|&at| theirs.get(at) != mine.get(at))
                    .collect();
                if !differing.is_empty() {
                    report += &format!(
                        "== {}: {} of {} lines differ\n",
                        state.name,
                        differing.len(),
                        theirs.len()
                    );
                }
                for at in differing.into_iter().take(5) {
                    report += &format!(
                        "  {reference} {:?}\n  {subject} {:?}\n",
                        theirs.get(at),
                        mine.get(at)
                    );
                }
            }
            (StartOutcome::Refused(_), StartOutcome::Refused(_)) if expected.0 == ours.0 => {}
            (StartOutcome::Refused(_), StartOutcome::Tree(_))
                if MAY_START_WHERE_JAVA_REFUSES.contains(&state.name) => {}
            // The same with exchanged roles: the test itself has truncated a file.
            (StartOutcome::Tree(_), StartOutcome::Refused(_))
                if reference == Subject::Oxkeeper
                    && MAY_START_WHERE_JAVA_REFUSES.contains(&state.name) => {}
            (theirs, mine) => {
                let short = |outcome: &StartOutcome| match outcome {
                    StartOutcome::Tree(lines) => format!("a tree of {} nodes", lines.len() / 3),
                    StartOutcome::Refused(code) => format!("refused with {code:?}"),
                };
                report += &format!(
                    "== {}: {reference} {}, {subject} {}\n{}{}\n",
                    state.name,
                    short(theirs),
                    short(mine),
                    expected.1,
                    ours.1
                );
            }
        }
    }
    println!(
        "{compared} states created by {maker}, {nodes} nodes compared between {reference} and \
         {subject}"
    );
    assert!(compared > 0, "no state matches OXKEEPER_STATE");
    assert!(report.is_empty(), "\n{report}");
}

fn all() -> impl Iterator<Item = &'static State> {
    STATES.iter().chain(EPOCH_STATES)
}

/// Checks the method, and that every state can be created.
#[test]
#[ignore = "waits for cargo xtask soak: Java against itself"]
fn java_39_reads_what_java_39_left() {
    compare(Subject::Java39, all(), Subject::Java39, Subject::Java39);
}

#[test]
fn oxkeeper_reads_what_java_39_left() {
    compare(Subject::Java39, all(), Subject::Java39, Subject::Oxkeeper);
}

#[test]
#[ignore = "waits for cargo xtask soak: the states of 3.8.0"]
fn oxkeeper_reads_what_java_38_left() {
    compare(Subject::Java38, all(), Subject::Java39, Subject::Oxkeeper);
}

#[test]
fn java_reads_what_oxkeeper_left() {
    compare(Subject::Oxkeeper, STATES.iter(), Subject::Oxkeeper, Subject::Java39);
}

#[test]
#[ignore = "waits for cargo xtask soak: read by 3.8.0"]
fn java_38_reads_what_oxkeeper_left() {
    let is_empty_log = |state: &&State| state.name == "last log empty";
    let others = STATES.iter().filter(|state| !is_empty_log(state));
    compare(Subject::Oxkeeper, others, Subject::Oxkeeper, Subject::Java38);

    // The test adds the empty file. Unlike 3.9.6, this version refuses it among its own files, too.
    for maker in [Subject::Oxkeeper, Subject::Java38] {
        let (state, directory) = (STATES.iter().find(is_empty_log), TemporaryDirectory::new());
        (state.expect("a state").make)(maker, &directory.path);
        let (outcome, log) = read(Subject::Java38, &Options::usual(), &directory.path);
        assert!(outcome == StartOutcome::Refused(Some(1)), "{maker}: {log}");
    }
}

/// Java neither minds the record of the log directory nor keeps it up to date.
#[test]
fn a_log_directory_may_move_between_swaps_but_not_go_missing() {
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    let options = |logs: &str| Options::usual().line("dataLogDir", logs).line("forceSync", "no");
    let runs =
        [(Subject::Oxkeeper, "first"), (Subject::Java39, "second"), (Subject::Oxkeeper, "third")];
    let mut before = None;
    for (subject, logs) in runs {
        if let Some(before) = before.replace(logs) {
            fs::rename(at.join(before), at.join(logs)).expect("movable");
        }
        let mut server = Server::start_in(subject, &options(logs), at);
        Client::connect(server.address()).call_ok(&request::create(&format!("/{logs}"), ""));
        server.kill();
    }

    fs::rename(at.join("third"), at.join("away")).expect("movable");
    let mut preflight = Command::new(oxkeeper_program());
    preflight.args(["preflight", "zoo.cfg"]);
    let checked = run(preflight, at, "");
    assert!(checked.code == Some(1) && checked.output.contains("mounted"), "{checked:?}");
    let (outcome, log) = read(Subject::Oxkeeper, &options("third"), at);
    assert!(outcome == StartOutcome::Refused(Some(1)) && log.contains("mounted"), "{log}");
    let server = Server::start_in(Subject::Oxkeeper, &options("away"), at);
    let tree = tree_of(server.address());
    assert!(runs.iter().all(|(_, logs)| tree.contains_key(&format!("/{logs}"))), "{tree:?}");
}

/// Checks that Java's tools can read every file that `maker` leaves.
fn tools_read(maker: Subject) {
    let mut looked_at = 0;
    for state in STATES
        .iter()
        .filter(|state| state.name.contains("many snapshots") || state.name.contains("killed"))
    {
        let directory = TemporaryDirectory::new();
        (state.make)(maker, &directory.path);
        for log in files(&directory.path, "log.") {
            let text = tool("org.apache.zookeeper.server.persistence.TxnLogToolkit", &log);
            assert!(text.contains("EOF reached after"), "{}: {text}", log.display());
            assert!(!text.contains("CRC ERROR"), "{}: {text}", log.display());
            looked_at += 1;
        }
        for snapshot in files(&directory.path, "snapshot.") {
            let text = tool("org.apache.zookeeper.server.SnapshotFormatter", &snapshot);
            for wanted in
                ["ZNode Details (count=", "/zookeeper/quota", "Session Details", "Last zxid: 0x"]
            {
                assert!(text.contains(wanted), "{}: {text}", snapshot.display());
            }
            looked_at += 1;
        }
    }
    println!("{looked_at} files of {maker} read by Java's tools");
    assert!(looked_at > 4, "too few files were read");
}

fn tool(class: &str, file: &Path) -> String {
    let output = short_lived_java(Subject::Java39)
        .args(["-cp", &class_path(Subject::Java39), class])
        .arg(file)
        .output()
        .expect("java runs");
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success(), "{class} {}: {text}", file.display());
    text
}

#[test]
#[ignore = "waits for cargo xtask soak: Java against itself"]
fn java_tools_read_what_java_left() {
    tools_read(Subject::Java39);
}

#[test]
fn java_tools_read_what_oxkeeper_left() {
    tools_read(Subject::Oxkeeper);
}
