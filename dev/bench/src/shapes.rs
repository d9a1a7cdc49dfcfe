//! Measures shapes of load that real ensembles get: those of applications, and noisy clients
//! beside well-behaved ones. The figures are CPU time and memory, which hold on a busy machine.
//!
//! | module | content |
//! |---|---|
//! | `applications`, `large_values`, `noisy_clients` | the shapes |
//! | `request`, `clients` | requests, and sessions that send them and check the replies |
//! | `runner`, `deployment`, `bystanders` | the measurement of a step on one server or three |
//! | `results` | the samples and the expected results |
//!
//! Java's servers stay from shape to shape, so that they stay warm. Oxkeeper restarts for each, so
//! that memory which an earlier shape has freed cannot hide what the next one needs.

mod applications;
mod bystanders;
mod clients;
pub(crate) mod deployment;
mod large_values;
mod noisy_clients;
mod request;
mod results;
mod runner;

use crate::command::{self, Options};
use crate::metric::Metric;
use crate::report::Sample;
use crate::server::ServerKind;
use deployment::Deployment;
use results::Results;
use runner::{Runner, Sizing, Step};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A tree with its clients, and one or more measured steps.
pub(crate) struct Shape {
    pub key: &'static str,
    pub summary: &'static str,
    execute: fn(&mut Runner<'_>) -> io::Result<()>,
}

const fn shape(
    key: &'static str,
    summary: &'static str,
    execute: fn(&mut Runner<'_>) -> io::Result<()>,
) -> Shape {
    Shape { key, summary, execute }
}

/// The shapes at the beginning of [`SHAPES`] that have no bystanders. They leave no large tree
/// behind, and so can warm Java.
const APPLICATIONS: usize = 9;

/// The shapes that also run on the echo server.
pub(crate) const ON_ECHO: [&str; 3] = ["discovery", "get-500k", "herd"];

/// All shapes in the order of a run. Those that leave a large tree behind come last, since Java's
/// snapshots of it would count for the later ones.
pub(crate) const SHAPES: &[Shape] = &[
    shape("lock", "Curator's lock with 1,000 contenders", applications::lock),
    shape("queue", "Curator's queue with 100,000 entries", applications::queue),
    shape(
        "clickhouse",
        "long paths, lists and multis of replicated tables",
        applications::clickhouse,
    ),
    shape("helix", "messages and watched states of 200 participants", applications::helix),
    shape("dubbo", "10,000 ephemerals in watched lists", applications::dubbo),
    shape("discovery", "200 watchers of a changing list", large_values::discovery),
    shape("get-500k", "48 clients read 500 kB", large_values::reads),
    shape("set-50k", "50 kB writes at 30 MB/s", |it| large_values::writes(it, "set-50k", 50_000)),
    shape("set-500k", "the same with 500 kB", |it| large_values::writes(it, "set-500k", 500_000)),
    shape("herd", "5,000 clients read 500 KB again", applications::herd),
    shape("writes", "writes of 1 MB, multis of 10,000 operations", noisy_clients::large_writes),
    shape("session", "one session with 130,000 ephemerals", noisy_clients::large_session),
    shape("watches", "1,500,000 watches, with wchs, top and wchp", noisy_clients::many_watches),
    shape(
        "sessions",
        "1,000 sessions with 1,000 ephemerals each, with dump",
        noisy_clients::many_sessions,
    ),
    shape("watcher", "a watcher that takes no event", noisy_clients::slow_watcher),
    shape("reads", "2,000 pipelined reads that walk a subtree", noisy_clients::subtree_reads),
    shape("children", "500,000 children: deletes, a quota, lists", noisy_clients::many_children),
];

struct Run<'a> {
    sizing: Sizing<'a>,
    /// Duration of the load that warms one Java server. Three get twice as much.
    warm_up: Duration,
    directory: PathBuf,
    results: Results,
    /// Whether Oxkeeper has failed. A timeout does not count.
    has_failed: bool,
}

/// Runs the chosen shapes and prints the tables. Progress goes to standard error.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    if let Some(key) = options.positionals.iter().find(|key| SHAPES.iter().all(|it| it.key != *key))
    {
        return Err(format!("unknown shape {key}: --help lists them"));
    }
    let is_chosen = |shape: &&Shape| {
        options.positionals.is_empty() || options.positionals.iter().any(|it| it == shape.key)
    };
    let sizes: &[usize] = match options.text("members") {
        None | Some("1,3") => &[1, 3],
        Some("1") => &[1],
        Some("3") => &[3],
        Some(other) => return Err(format!("--members {other}: not 1, 3 or 1,3")),
    };
    let scale = options.value("scale", 1.0)?;
    if !(scale > 0.0 && scale <= 1.0) {
        return Err(format!("--scale {scale}: not above 0 and at most 1"));
    }
    let (scratch, oxkeeper) = (command::scratch(options)?, command::oxkeeper(options));
    let kinds = options.text("servers").unwrap_or("java-3.9.6,oxkeeper,echo").split(',');
    let kinds: Vec<ServerKind> = kinds
        .map(|name| ServerKind::from_name(name, &oxkeeper, options.text("heap"), scratch.path()))
        .collect::<Result<_, _>>()?;
    let (duration, limit) = (options.seconds("seconds", 2.0)?, options.seconds("limit", 6.0)?);
    let mut run = Run {
        sizing: Sizing { scale, duration, limit, oxkeeper: &oxkeeper, directory: scratch.path() },
        warm_up: options.seconds("warm", 20.0)?,
        directory: command::directory(options),
        results: Results::default(),
        has_failed: false,
    };
    println!(
        "{}; scale {scale}, repeated steps of {duration:?}, limit {limit:?}.\n",
        command::describe_machine(&kinds, options.text("heap"), run.warm_up, &run.directory)?
    );
    for members in sizes {
        for kind in &kinds {
            let suits =
                |shape: &&Shape| !kind.is_echo() || (ON_ECHO.contains(&shape.key) && *members == 1);
            run.run_server(kind, *members, SHAPES.iter().filter(is_chosen).filter(suits));
        }
        let (tables, verdicts) = std::mem::take(&mut run.results).render();
        let servers = if *members == 1 { "one server" } else { "three servers" };
        println!("### Shapes on {servers}\n\n{tables}");
        if options.flag("brief") { eprintln!("{verdicts}") } else { println!("{verdicts}") }
    }
    if run.has_failed {
        Err("a shape has failed: see the notes below the tables".into())
    } else {
        Ok(())
    }
}

impl Run<'_> {
    fn run_server<'s>(
        &mut self,
        kind: &ServerKind,
        members: usize,
        shapes: impl Iterator<Item = &'s Shape>,
    ) {
        let (server, mut running) = (kind.name(), None);
        for (number, shape) in shapes.enumerate() {
            let begin = Instant::now();
            let is_noisy = SHAPES[APPLICATIONS..].iter().any(|other| other.key == shape.key);
            // A server that was aborted is still busy, and is replaced. Noisy steps have few
            // kinds of requests, so a short warming does for its successor.
            let warm_up = match is_noisy && number > 0 {
                true => self.warm_up / 10,
                false => self.warm_up * members.min(2) as u32,
            };
            let deployment = match running.take() {
                Some(deployment) => Ok(deployment),
                None if is_noisy => self.start(&kind.with_lock_hold_metrics(), members, warm_up),
                None => self.start(kind, members, warm_up),
            };
            let mut steps = Vec::new();
            let result = deployment.and_then(|mut deployment| {
                execute(shape, &mut deployment, self.sizing, &mut steps)?;
                running = kind.is_java().then_some(deployment);
                Ok(())
            });
            eprintln!("{server} x {members}, {}: {:.1?}, {result:?}", shape.key, begin.elapsed());
            if let Err(error) = result {
                self.note(kind, shape, steps.last(), &error);
            }
            self.results.steps.extend(steps.into_iter().map(|step| (server.clone(), step)));
        }
    }

    fn start(
        &self,
        kind: &ServerKind,
        members: usize,
        warm_up: Duration,
    ) -> io::Result<Deployment> {
        let mut deployment = Deployment::start(kind, members, &self.directory)?;
        let (begin, shapes) = (Instant::now(), &SHAPES[..APPLICATIONS]);
        let sizing = Sizing {
            scale: self.sizing.scale.min(0.25),
            duration: warm_up / (2 * APPLICATIONS as u32),
            ..self.sizing
        };
        for shape in
            shapes.iter().cycle().take_while(|_| kind.is_java() && begin.elapsed() < warm_up)
        {
            execute(shape, &mut deployment, sizing, &mut Vec::new())?;
        }
        Ok(deployment)
    }

    fn note(&mut self, kind: &ServerKind, shape: &Shape, last: Option<&Step>, error: &io::Error) {
        let is_timeout = error.kind() == io::ErrorKind::TimedOut;
        self.has_failed |= !is_timeout && !kind.is_java();
        let what = if is_timeout { "was cut off".into() } else { format!("failed ({error})") };
        let place = match last.filter(|step| step.is_incomplete) {
            Some(step) => format!("after {} replies of \"{}\"", step.operations, step.title),
            None => format!("outside the measured steps of the shape `{}`", shape.key),
        };
        self.results.notes.push(format!("{} {what} {place}.", kind.name()));
    }
}

/// Measures the first step of an application's shape on running servers, at a quarter of its scale.
pub(crate) fn sample(
    key: &str,
    deployment: &mut Deployment,
    duration: Duration,
    directory: &Path,
) -> io::Result<Sample> {
    let shape = SHAPES[..APPLICATIONS].iter().find(|it| it.key == key).expect("a known shape");
    let limit = Duration::from_secs(10);
    let sizing =
        Sizing { scale: 0.25, duration, limit, oxkeeper: Path::new("oxkeeper"), directory };
    let mut steps = Vec::new();
    execute(shape, deployment, sizing, &mut steps)?;

    let mut sample = results::sample(&steps[0]);
    sample.push((Metric::PerSecond, steps[0].operations as f64 / duration.as_secs_f64()));
    Ok(sample)
}

/// Runs a shape, and appends the steps that have begun, also if it fails.
fn execute(
    shape: &Shape,
    deployment: &mut Deployment,
    sizing: Sizing<'_>,
    steps: &mut Vec<Step>,
) -> io::Result<()> {
    let mut runner = Runner::new(deployment, sizing)?;
    let result = (shape.execute)(&mut runner);
    steps.append(&mut runner.steps);
    result
}
