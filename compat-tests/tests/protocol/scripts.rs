//! The scripted conversations: compares every reply and event of Java 3.9.6 and another server.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use oxkeeper_compat_tests::conversation::{Conversation, differences};
use oxkeeper_compat_tests::reload::{reload_if_possible, sort_children};
use oxkeeper_compat_tests::scripts::{self, Script, Setup};
use oxkeeper_compat_tests::subject::{Server, Subject};
use oxkeeper_testkit::{Rng, seed};

/// Whether the server is reloaded in the middle of the scripts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reloads {
    Never,
    AtRandom,
}

/// Number of reloads that the server has carried out.
static RELOADS: AtomicUsize = AtomicUsize::new(0);

/// Returns an interlude that reloads the server after one of a script's first steps, and then ever
/// more rarely: some scripts have thousands. With `OXKEEPER_CASES=all` it keeps its pace.
fn reloading(server: &Server, script: &Script) -> Box<dyn FnMut() + Send + Sync> {
    let growth = if std::env::var("OXKEEPER_CASES").as_deref() == Ok("all") { 1 } else { 6 };
    let of_name =
        script.name.bytes().fold(seed(), |sum, byte| sum.rotate_left(5) ^ u64::from(byte));
    let (process, mut random, mut span) = (server.process_id(), Rng::with_seed(of_name), 10_usize);
    let mut steps_left = random.usize(1..span);
    Box::new(move || {
        steps_left -= 1;
        if steps_left == 0 {
            RELOADS.fetch_add(usize::from(reload_if_possible(process)), Ordering::Relaxed);
            span *= growth;
            steps_left = random.usize(1..span);
        }
    })
}

/// Runs the scripts of one configuration on one subject, in order, and returns their transcripts.
fn run(subject: Subject, setup: Setup, chosen: &[Script], reloads: Reloads) -> Vec<Vec<String>> {
    let mut server = None;
    chosen
        .iter()
        .map(|script| {
            if setup == Setup::Fresh {
                server = None;
            }
            let server = server.get_or_insert_with(|| {
                Server::start_prepared(subject, &setup.options(), |at| setup.prepare(at))
            });
            let mut client = Conversation::begin(server.address());
            // The scripts that wait for the server's checks have timed their steps by them.
            if reloads == Reloads::AtRandom
                && !matches!(setup, Setup::Reaping | Setup::ReapingUnused)
            {
                client.interlude = reloading(server, script);
            }
            let start = std::time::Instant::now();
            (script.run)(&mut client);
            client.finish();
            let seconds = start.elapsed().as_secs_f32();
            if seconds > 2.0 {
                println!("{subject}: {} took {seconds:.1} s", script.name);
            }
            client.transcript
        })
        .collect()
}

/// Returns the scripts of each configuration; `OXKEEPER_SCRIPT` selects those whose names contain
/// its text.
fn chosen_scripts() -> Vec<(Setup, Vec<Script>)> {
    let filter = std::env::var("OXKEEPER_SCRIPT").unwrap_or_default();
    let of_setup = |setup| {
        let chosen: Vec<Script> = scripts::all()
            .into_iter()
            .filter(|script| script.setup == setup && script.name.contains(&filter))
            .collect();
        (!chosen.is_empty()).then_some((setup, chosen))
    };
    let chosen: Vec<_> = Setup::ALL.into_iter().filter_map(of_setup).collect();
    assert!(!chosen.is_empty(), "no script matches OXKEEPER_SCRIPT");
    chosen
}

/// The transcripts of the reference server, created once for all tests of this file.
fn reference_transcripts() -> &'static Vec<Vec<Vec<String>>> {
    static JUDGED: OnceLock<Vec<Vec<Vec<String>>>> = OnceLock::new();
    JUDGED.get_or_init(|| {
        chosen_scripts()
            .iter()
            .map(|(setup, chosen)| run(Subject::Java39, *setup, chosen, Reloads::Never))
            .collect()
    })
}

/// Compares every script on the reference server and on `subject`; `must_differ` selects scripts
/// that must differ.
fn compare(subject: Subject, reloads: Reloads, must_differ: impl Fn(&Script) -> bool) {
    let mut report = String::new();
    let (mut steps, mut scripts_run) = (0, 0);
    let others: Vec<_> = chosen_scripts()
        .iter()
        .map(|(setup, chosen)| run(subject, *setup, chosen, reloads))
        .collect();
    for (((setup, chosen), transcripts), other) in
        chosen_scripts().iter().zip(reference_transcripts()).zip(&others)
    {
        for ((script, reference), other) in chosen.iter().zip(transcripts).zip(other) {
            scripts_run += 1;
            steps += reference.len();
            let [reference, other] = [reference, other].map(|lines| {
                let mut lines = lines.clone();
                if reloads == Reloads::AtRandom {
                    lines.iter_mut().for_each(sort_children);
                }
                lines
            });
            let found = differences(&reference, &other);
            match (found.is_empty(), must_differ(script)) {
                (true, true) => report += &format!("== {}: no longer differs\n", script.name),
                (false, false) => {
                    report += &format!(
                        "== {} ({setup:?}): {} of {} differ\n",
                        script.name,
                        found.len(),
                        reference.len()
                    );
                    for text in found.iter().take(shown()) {
                        report += text;
                    }
                }
                _ => {}
            }
        }
    }
    println!(
        "{scripts_run} scripts, {steps} lines of transcript compared between {} and {subject}",
        Subject::Java39
    );
    assert!(report.is_empty(), "\n{report}");
}

/// Number of differences to print for each script.
fn shown() -> usize {
    std::env::var("OXKEEPER_SHOWN").ok().and_then(|text| text.parse().ok()).unwrap_or(8)
}

/// Checks the masks: a server compared with itself must show no difference.
#[test]
#[ignore = "waits for cargo xtask soak: Java against itself"]
fn java_39_is_like_itself() {
    compare(Subject::Java39, Reloads::Never, |_| false);
}

/// `UNLIKE_38` lists what 3.8.0 does differently.
#[test]
#[ignore = "waits for cargo xtask soak: Java against itself"]
fn java_38_differs_where_recorded() {
    compare(Subject::Java38, Reloads::Never, |script| {
        scripts::UNLIKE_38.iter().any(|(_, names)| names.contains(&script.name))
    });
}

/// Scripts with intended differences, and their reasons (docs/reference/compatibility.md).
const KNOWN: &[(&str, &str)] = &[
    (
        "connect: wrong passwords at a take-over",
        "a wrong password does not close the connection that holds the session",
    ),
    ("frames: a character above U+FFFF", "an ACL returns it as two U+FFFD"),
    ("edges: the version after -2", "versions skip -1, as in ZooKeeper 3.10"),
];

fn is_known_to_differ(script: &Script) -> bool {
    KNOWN.iter().any(|(name, _)| *name == script.name)
}

#[test]
fn oxkeeper_is_like_java_39() {
    compare(Subject::Oxkeeper, Reloads::Never, is_known_to_differ);
}

#[test]
fn oxkeeper_with_reloads_is_like_java_39() {
    compare(Subject::Oxkeeper, Reloads::AtRandom, is_known_to_differ);
    let reloads = RELOADS.load(Ordering::Relaxed);
    println!("{reloads} reloads");
    assert!(reloads > 0, "every reload was refused");
}
