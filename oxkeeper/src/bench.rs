//! `oxkeeper bench HOST:PORT`: runs a short benchmark against live servers, and prints throughput
//! and latency.
//!
//! It uses only ephemeral znodes under a container node, so the servers clean up even if this
//! process is killed.

use crate::common::session::{self, OpenError};
use hdrhistogram::Histogram;
use oxkeeper_base::failure::Failure;
use oxkeeper_driver::client::{AclRef, CreateMode, Operation};
use oxkeeper_driver::{Acl, Error, ErrorCode, Pending, Security, ZooKeeper};
use oxkeeper_java_text::os_error_text;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// Time to open a session.
const TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// Pause after an error, so that a server without a leader is not asked in a tight loop.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);
/// Znodes that are created or deleted before the first reply is awaited.
const BATCH: usize = 500;
/// A prime, so that consecutive requests use distant znodes.
const PATH_STRIDE: usize = 7919;

/// The load to run.
pub(crate) struct Workload {
    /// Connect string.
    pub servers: String,
    /// Number of sessions, each with a thread.
    pub sessions: usize,
    /// Requests in flight on each session.
    pub outstanding: usize,
    /// Time for each kind of request.
    pub duration: Duration,
    /// Length of the data of a znode.
    pub data_bytes: usize,
    /// Number of znodes that are read and written.
    pub znodes: usize,
}

/// The kinds of requests, in the order of the report: a title and the function that sends one.
const KINDS: &[(&str, SendRequest)] =
    &[
        ("read", |target, _, number| target.read(number)),
        ("write", |target, _, number| target.write(number)),
        ("4 reads, 1 write", |target, _, number| {
            if number % 5 == 4 { target.write(number) } else { target.read(number) }
        }),
        ("create, delete", |target, session, number| target.create_or_delete(session, number)),
    ];

/// The version that makes a write or a delete unconditional.
const ANY_VERSION: i32 = -1;
/// The TTL argument for a znode that has no TTL.
const NO_TTL: i64 = -1;

type Submitted = Result<Pending, Error>;

/// Sends a request, given the index of the session and the number of the request.
type SendRequest = fn(&Target, usize, usize) -> Submitted;

/// A session, and the znodes and data for its requests.
struct Target<'a> {
    session: &'a ZooKeeper,
    paths: &'a [String],
    parent: &'a str,
    data: &'a [u8],
}

impl Target<'_> {
    fn path(&self, number: usize) -> &[u8] {
        self.paths[number.wrapping_mul(PATH_STRIDE) % self.paths.len()].as_bytes()
    }

    fn read(&self, number: usize) -> Submitted {
        self.session.send(&Operation::GetData { path: self.path(number), watch: None })
    }

    fn write(&self, number: usize) -> Submitted {
        self.session.send(&Operation::SetData {
            path: self.path(number),
            data: Some(self.data),
            version: ANY_VERSION,
        })
    }

    fn create_or_delete(&self, session: usize, number: usize) -> Submitted {
        let path = format!("{}/s{session}-{}", self.parent, number / 2);
        if number.is_multiple_of(2) {
            create(self.session, &path, self.data)
        } else {
            delete(self.session, &path)
        }
    }
}

fn create(session: &ZooKeeper, path: &str, data: &[u8]) -> Submitted {
    session.send(&Operation::Create {
        path: path.as_bytes(),
        data: Some(data),
        acl: Some(AclRef::OPEN),
        mode: CreateMode::EPHEMERAL,
        ttl_ms: NO_TTL,
        with_stat: false,
    })
}

fn delete(session: &ZooKeeper, path: &str) -> Submitted {
    session.send(&Operation::Delete { path: path.as_bytes(), version: ANY_VERSION })
}

/// Results of one kind of request.
struct Outcome {
    /// Latencies in nanoseconds.
    latency: Histogram<u64>,
    /// The longest latency in nanoseconds. The histogram knows only its bucket.
    longest: u64,
    errors: u64,
    last_error: Option<Error>,
}

/// Runs all kinds of requests one after the other, and prints a line for each.
///
/// # Errors
/// No session opens, or the znodes cannot be created.
pub(crate) fn run(load: &Workload) -> Result<u8, Failure> {
    let owner = open(&load.servers)?;
    let parent = format!("/oxkeeper-bench-{}", std::process::id());
    let failed =
        |what: &'static str| move |error: Error| Failure::unexpected(format!("{what}: {error}"));

    // Servers before 3.5.3 have no containers.
    let created = owner.create(&parent, None, &Acl::open(), CreateMode::CONTAINER, NO_TTL);
    let created = match created {
        Err(error) if error.code() == ErrorCode::UNIMPLEMENTED => {
            owner.create(&parent, None, &Acl::open(), CreateMode::PERSISTENT, NO_TTL)
        }
        created => created,
    };
    created.map_err(failed(
        "cannot create the benchmark's parent znode (use HOST:PORT/PATH with a writable path)",
    ))?;

    let data = vec![b'x'; load.data_bytes];
    let paths: Vec<String> = (0..load.znodes).map(|number| format!("{parent}/n{number}")).collect();
    let measured = send_all(&paths, |path| create(&owner, path, &data))
        .map_err(failed("cannot create the benchmark znodes"))
        .and_then(|()| measure(load, &parent, &paths, &data));

    // Any znodes that "create, delete" has left are ephemeral, and `measure` has closed their
    // sessions. So only `paths` and the parent remain to be deleted.
    let removed = send_all(&paths, |path| delete(&owner, path))
        .and_then(|()| owner.delete(&parent, ANY_VERSION));
    owner.close();

    let errors = measured?;
    match removed {
        Ok(()) => say!("All benchmark znodes were removed."),
        Err(error) => {
            say!(
                "Cannot remove {parent} ({error}); the servers will remove it within a few \
                 minutes."
            )
        }
    }
    Ok(u8::from(errors > 0))
}

fn open(servers: &str) -> Result<ZooKeeper, Failure> {
    session::open(servers, Security::of_process(), SESSION_TIMEOUT_MS, TIMEOUT).map_err(|error| {
        Failure::unexpected(match error {
            OpenError::TimedOut(timeout) => format!(
                "{servers}: cannot open a session within {} s; check the servers with `oxkeeper \
                 status`",
                timeout.as_secs()
            ),
            OpenError::Failed(_) => format!("{servers}: {error}"),
        })
    })
}

/// Sends a request for each path, in batches, and waits for all replies.
fn send_all(paths: &[String], send: impl Fn(&str) -> Submitted) -> Result<(), Error> {
    for group in paths.chunks(BATCH) {
        let sent: Vec<Pending> = group.iter().map(|path| send(path)).collect::<Result<_, _>>()?;
        sent.into_iter().try_for_each(|pending| pending.wait().map(drop))?;
    }
    Ok(())
}

/// Measures all kinds of requests, and returns the number of errors.
fn measure(load: &Workload, parent: &str, paths: &[String], data: &[u8]) -> Result<u64, Failure> {
    let sessions: Vec<ZooKeeper> =
        (0..load.sessions).map(|_| open(&load.servers)).collect::<Result<_, _>>()?;

    say!(
        "{} sessions with {} requests in flight each, {} znodes of {} bytes, {:.1} s per \
         workload; latency in ms",
        load.sessions,
        load.outstanding,
        load.znodes,
        load.data_bytes,
        load.duration.as_secs_f64()
    );
    say!(
        "{:<18}{:>12}{:>10}{:>10}{:>10}{:>10}{:>8}",
        "REQUESTS",
        "PER SECOND",
        "p50",
        "p99",
        "p99.9",
        "max",
        "ERRORS"
    );

    let mut errors = 0;
    for (title, send) in KINDS {
        let started = Instant::now();
        let outcomes: Vec<Outcome> = std::thread::scope(|scope| {
            let start = |(index, session)| {
                let target = Target { session, paths, parent, data };
                scope.spawn(move || {
                    drive(load, started + load.duration, |number| send(&target, index, number))
                })
            };
            let running: Vec<_> = sessions.iter().enumerate().map(start).collect();
            running
                .into_iter()
                .map(|thread| thread.join().expect("a load does not panic"))
                .collect()
        });
        errors += print_row(title, &outcomes, started.elapsed());
    }

    for session in &sessions {
        session.close();
    }
    Ok(errors)
}

/// Prints the results of all sessions for one kind of request, and returns the number of errors.
fn print_row(title: &str, outcomes: &[Outcome], elapsed: Duration) -> u64 {
    let mut latency = histogram();
    for outcome in outcomes {
        latency += &outcome.latency;
    }
    let longest = outcomes.iter().map(|outcome| outcome.longest).max().unwrap_or(0);
    let failed: u64 = outcomes.iter().map(|outcome| outcome.errors).sum();

    let ms = |nanoseconds: u64| nanoseconds as f64 / 1e6;
    let [p50, p99, p999] =
        [0.5, 0.99, 0.999].map(|fraction| ms(latency.value_at_quantile(fraction).min(longest)));
    let rate = latency.len() as f64 / elapsed.as_secs_f64();
    say!(
        "{title:<18}{rate:>12.0}{p50:>10.2}{p99:>10.2}{p999:>10.2}{:>10.2}{failed:>8}",
        ms(longest)
    );
    if let Some(error) = outcomes.iter().find_map(|outcome| outcome.last_error.as_ref()) {
        say!("  last error: {error}");
    }
    failed
}

/// Keeps `load.outstanding` requests in flight until `end`.
fn drive(load: &Workload, end: Instant, send: impl Fn(usize) -> Submitted) -> Outcome {
    let mut outcome = Outcome { latency: histogram(), longest: 0, errors: 0, last_error: None };
    let mut in_flight: VecDeque<(Instant, Pending)> = VecDeque::new();
    let mut number = 0;
    loop {
        let is_over = Instant::now() >= end;
        // Requests are sent in pairs, because in "create, delete" the second request deletes the
        // znode of the first. So an open pair is completed even at the limit or after `end`.
        while (!is_over && in_flight.len() < load.outstanding) || number % 2 == 1 {
            let sent = Instant::now();
            match send(number) {
                Ok(pending) => in_flight.push_back((sent, pending)),
                Err(error) => outcome.failed(error),
            }
            number += 1;
        }

        let Some((sent, pending)) = in_flight.pop_front() else {
            if is_over {
                return outcome;
            }
            continue;
        };
        match pending.wait() {
            Ok(_) => outcome.answered(sent.elapsed()),
            Err(error) => outcome.failed(error),
        }
    }
}

/// Returns a histogram that grows as needed, and is precise to 1 %.
fn histogram() -> Histogram<u64> {
    Histogram::new(2).expect("up to five significant digits are allowed")
}

impl Outcome {
    fn answered(&mut self, latency: Duration) {
        let nanoseconds = latency.as_nanos() as u64;
        self.latency += nanoseconds;
        self.longest = self.longest.max(nanoseconds);
    }

    /// Counts an error, and sleeps for `PAUSE_AFTER_ERROR`.
    fn failed(&mut self, error: Error) {
        self.errors += 1;
        self.last_error = Some(error);
        std::thread::sleep(PAUSE_AFTER_ERROR);
    }
}

/// Runs `bench load` by replacing this process with the developers' binary `oxkeeper-bench`, so
/// signals and the exit code need no forwarding. Returns only if `exec` fails.
pub(crate) fn exec_load(arguments: &[String]) -> Failure {
    const BINARY: &str = "oxkeeper-bench";

    // Prefer the binary beside this one to one in `PATH`, since it comes from the same build.
    let sibling = std::env::current_exe().ok().map(|own| own.with_file_name(BINARY));
    let binary = sibling.filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(BINARY));
    let error = Command::new(&binary).args(arguments).exec();

    Failure::unexpected(if error.kind() == ErrorKind::NotFound {
        format!(
            "`oxkeeper bench load` needs {BINARY}, which was not found next to oxkeeper or in \
             PATH. Install it from Oxkeeper's sources with `cargo install --path dev/bench`. \
             `oxkeeper bench HOST:PORT` measures running servers without it."
        )
    } else {
        format!(
            "`oxkeeper bench load` cannot start {}: {}. Check its permissions and those of the \
             directories in PATH, or install it with `cargo install --path dev/bench`.",
            binary.display(),
            os_error_text(&error)
        )
    })
}
