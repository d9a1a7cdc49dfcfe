//! Kills `restore`, `discard` and the installation of a leader's snapshot at each file operation.
//! Every tool that reads the directory, and the repeated command, must then give the old state, the
//! new state or a refusal (`tools-see-the-start`).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, copy_directory, free_port, oxkeeper_binary,
};
use oxkeeper_store::names::ADOPTION_PLAN;
use oxkeeper_store::stamps::Stamp;
use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Process};

/// The system calls that change a directory, and those that follow a write, as strace's patterns.
const FILE_OPERATIONS: [&str; 5] = ["/^rename", "/^unlink", "/^mkdir", "fsync", "fdatasync"];
const SIGKILL: i32 = 9;

/// Each state of the tree has the znodes of one more of these steps.
const STEPS: [&str; 4] = ["first", "second", "third", "fourth"];

/// Three members, of which the first is stopped after three steps.
struct Subjects {
    ensemble: Ensemble,
    /// Has `early`, the first member's data after one step, and `saved`, its data after three.
    copies: TemporaryDirectory,
}

impl Subjects {
    fn new(name: &str, sends_snapshots: bool) -> Subjects {
        let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).line("preAllocSize", "16");
        let plan = plan.line("forceSnapshotSync", &sends_snapshots.to_string());
        let mut ensemble = Ensemble::new(name, &plan);
        let copies = TemporaryDirectory::new();
        let data = ensemble.members[0].server.data_directory();

        // Each start begins a log, so that a part of the files has a part of the history.
        ensemble.start_with_leader(2);
        for (index, step) in STEPS[..3].iter().enumerate() {
            if index > 0 {
                ensemble.start(0);
            }
            SequentialWriter::open(&ensemble, 0, step).write(1);
            ensemble.terminate_after_logging(0, step.as_bytes());
            if index == 0 {
                copy_directory(&data, &copies.path.join("early"));
            }
        }
        copy_directory(&data, &copies.path.join("saved"));
        Subjects { ensemble, copies }
    }

    fn data(&self) -> PathBuf {
        self.ensemble.members[0].server.data_directory()
    }

    /// Runs `interrupt` with each kill until it returns false, always on the saved files. Then
    /// checks the readers on each new result, and calls `repeat`.
    fn sweep(&self, allowed: &[usize], interrupt: impl Fn(Command) -> bool, repeat: impl Fn()) {
        let data = self.data();
        let mut seen = BTreeSet::new();
        for calls in FILE_OPERATIONS {
            for number in 1.. {
                fs::remove_dir_all(&data).expect("the member's directory");
                copy_directory(&self.copies.path.join("saved"), &data);

                let mut strace = Command::new("strace");
                strace.args(["-D", "-f", "-o", "/dev/null", "-e", &format!("trace={calls}")]);
                strace.args(["-e", &format!("inject={calls}:signal=KILL:when={number}")]);
                strace.arg(oxkeeper_binary());
                if !interrupt(strace) {
                    break;
                }

                let files = contents(&data);
                let sizes = files.iter().map(|(name, bytes)| (name.clone(), bytes.len()));
                if seen.insert(sizes.collect::<BTreeMap<_, _>>()) {
                    eprintln!("killed at {calls} {number}: {:?}", files.keys());
                    check_readers(&data, allowed);
                    let mut after = contents(&data);
                    after.remove(Stamp::Backup.name());
                    assert_eq!(after.keys().collect::<Vec<_>>(), files.keys().collect::<Vec<_>>());
                    assert!(after == files, "a reader has changed its source");
                    repeat();
                }
            }
        }
        assert!(seen.len() > 3, "strace has killed too little: {seen:?}");
    }

    /// Sweeps a command that turns one of the `allowed` states into `result`.
    fn sweep_command(&self, arguments: &str, allowed: &[usize], result: Option<usize>) {
        let configuration = self.ensemble.members[0].server.configuration();
        let arguments = format!("{arguments} --config {}", configuration.display());
        let interrupt = |mut strace: Command| {
            let output = strace.args(arguments.split(' ')).output().expect("strace runs");
            let is_killed = output.status.signal() == Some(SIGKILL);
            assert!(is_killed || output.status.success(), "{output:?}");
            is_killed
        };
        let repeat = || {
            if tool(&arguments).status.success() {
                assert_eq!(state_of(&self.data()), result, "the repeated command");
            } else {
                check_readers(&self.data(), allowed);
            }
        };
        self.sweep(allowed, interrupt, repeat);
    }
}

fn tool(arguments: &str) -> Output {
    Command::new(oxkeeper_binary()).args(arguments.split(' ')).output().expect("the binary runs")
}

fn contents(data: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(data.join("version-2")).expect("a data directory").flatten();
    let read = |entry: fs::DirEntry| {
        (entry.file_name().display().to_string(), fs::read(entry.path()).unwrap_or_default())
    };
    entries.map(read).collect()
}

/// Returns how many steps an export of the directory has, or `None` if it is refused.
fn state_of(directory: &Path) -> Option<usize> {
    let output = tool(&format!("history --from {} --export /", directory.display()));
    let export = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| STEPS.iter().filter(|step| export.contains(*step)).count())
}

fn check_readers(data: &Path, allowed: &[usize]) {
    let scratch = TemporaryDirectory::new();
    let check = |reader: &str, directory: &Path| {
        let state = state_of(directory);
        assert!(state.is_none_or(|it| allowed.contains(&it)), "{reader} has {state:?} steps");
    };
    check("history", data);

    for reader in ["restore --member", "backup --once"] {
        let target = scratch.path.join(reader.replace(' ', ""));
        let arguments = format!("{reader} --from {} --to {}", data.display(), target.display());
        if tool(&arguments).status.success() {
            check(reader, &target);
        }
    }

    // The member's own data must not be served alone. A restored state may be.
    let configuration = scratch.path.join("zoo.cfg");
    let text = format!("dataDir={}\nclientPort={}\n", data.display(), free_port());
    fs::write(&configuration, text + LOOPBACK_ONLY).expect("a file");
    if tool(&format!("preflight --offline {}", configuration.display())).status.success() {
        let mut names = contents(data).into_keys();
        assert!(names.all(|name| !name.starts_with("log.")), "a standalone start is admitted");
    }

    let purged = scratch.path.join("purged");
    copy_directory(data, &purged);
    tool(&format!("cleanup --data-dir {}", purged.display()));
    assert_eq!(state_of(&purged), state_of(data), "cleanup");
}

#[test]
fn a_restore_from_the_members_own_directory() {
    let subjects = Subjects::new("interrupted rebuild", false);
    let arguments = format!("restore --move-aside --from {}", subjects.data().display());
    subjects.sweep_command(&arguments, &[3], Some(3));
}

#[test]
fn a_restore_of_an_earlier_state() {
    let subjects = Subjects::new("interrupted restore", false);
    let early = subjects.copies.path.join("early");
    let arguments = format!("restore --move-aside --from {}", early.display());
    subjects.sweep_command(&arguments, &[3, 1], Some(1));
}

#[test]
fn a_discard() {
    Subjects::new("interrupted discard", false).sweep_command("discard", &[3], None);
}

#[test]
fn the_installation_of_a_leaders_snapshot() {
    let subjects = Subjects::new("interrupted installation", true);
    SequentialWriter::open(&subjects.ensemble, 2, STEPS[3]).write(1);
    let server = &subjects.ensemble.members[0].server;

    // Returns whether the member was killed before it served.
    let run = |mut command: Command| {
        let process = Process::spawn(command.arg(server.configuration()), &server.log_path());
        let exit = process.expect("it runs").wait_until_serving_or_exited(server.address());
        let exit = exit.expect("it serves or exits");
        assert!(exit.is_none_or(|it| it.signal() == Some(SIGKILL)), "{}", server.log_tail());
        exit.is_some()
    };
    let has_met_plan = std::cell::Cell::new(false);
    let start_again = || {
        let has_plan = subjects.data().join("version-2").join(ADOPTION_PLAN).exists();
        has_met_plan.update(|has_met| has_met || has_plan);
        assert!(!run(Command::new(oxkeeper_binary())));
        assert_eq!(state_of(&subjects.data()), Some(4));
    };
    subjects.sweep(&[3, 4], run, start_again);
    assert!(has_met_plan.get());
}
