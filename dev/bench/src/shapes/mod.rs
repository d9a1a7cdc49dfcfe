//! Measures shapes of load that real ensembles get: those of real programs, and careless clients
//! beside well-behaved ones. The figures are CPU time and memory, which hold on a busy machine.
//!
//! | module | content |
//! |---|---|
//! | `programs`, `neighbours` | the shapes |
//! | `request`, `clients` | requests, and sessions that send them and check the replies |
//! | `stage`, `site`, `bystanders` | the measurement of an act on one server or three |
//! | `results` | the samples and the expected results |
//!
//! Java's servers stay from shape to shape, so that they stay warm. Ours start anew for each, so
//! that memory which an earlier shape has freed cannot hide what the next one needs.

mod bystanders;
mod clients;
mod neighbours;
mod programs;
mod request;
mod results;
pub(crate) mod site;
mod stage;

use crate::command::{self, Options};
use crate::server::Kind;
use results::Results;
use site::Site;
use stage::{Act, Extent, Stage};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// A tree with its clients, and one or more measured acts.
pub(crate) struct Shape {
    pub key: &'static str,
    pub summary: &'static str,
    play: fn(&mut Stage<'_>) -> io::Result<()>,
}

const fn shape(
    key: &'static str,
    summary: &'static str,
    play: fn(&mut Stage<'_>) -> io::Result<()>,
) -> Shape {
    Shape { key, summary, play }
}

/// The shapes at the beginning of [`SHAPES`] that have no bystanders. They leave no large tree
/// behind, and so can warm Java.
const PROGRAMS: usize = 5;

/// All shapes in the order of a run. Those that leave a large tree behind come last, since Java's
/// snapshots of it would count for the later ones.
pub(crate) const SHAPES: &[Shape] = &[
    shape("lock", "Curator's lock with 1,000 contenders", programs::lock),
    shape("queue", "Curator's queue with 100,000 entries", programs::queue),
    shape("clickhouse", "long paths, lists and multis of replicated tables", programs::clickhouse),
    shape("helix", "messages and watched states of 200 participants", programs::helix),
    shape("dubbo", "10,000 ephemerals in watched lists", programs::dubbo),
    shape("herd", "5,000 clients read 500 KB again, also on the echo server", programs::herd),
    shape("writes", "writes of 1 MB, multis of 10,000 operations", neighbours::writes),
    shape("session", "one session with 130,000 ephemerals", neighbours::session),
    shape("watches", "1,500,000 watches, with wchs, top and wchp", neighbours::watches),
    shape("sessions", "1,000 sessions with 1,000 ephemerals each, with dump", neighbours::sessions),
    shape("watcher", "a watcher that takes no event", neighbours::watcher),
    shape("reads", "2,000 pipelined reads that walk a subtree", neighbours::reads),
    shape("children", "500,000 children: deletes, a quota, lists", neighbours::children),
];

struct Run<'a> {
    extent: Extent<'a>,
    /// Duration of the load that warms one Java server. Three get twice as much.
    warm_up: Duration,
    directory: PathBuf,
    results: Results,
    /// Whether a server of ours has failed, which being cut off is not.
    has_failed: bool,
}

/// Runs the chosen shapes and prints the tables. Progress goes to standard error.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    if let Some(word) = options.words.iter().find(|word| SHAPES.iter().all(|it| it.key != *word)) {
        return Err(format!("unknown shape {word}: --help lists them"));
    }
    let is_chosen =
        |shape: &&Shape| options.words.is_empty() || options.words.iter().any(|it| it == shape.key);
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
    let kinds: Vec<Kind> = kinds
        .map(|name| Kind::named(name, &oxkeeper, options.text("heap"), scratch.path()))
        .collect::<Result<_, _>>()?;
    let (duration, limit) = (options.seconds("seconds", 2.0)?, options.seconds("limit", 6.0)?);
    let mut run = Run {
        extent: Extent { scale, duration, limit, oxkeeper: &oxkeeper },
        warm_up: options.seconds("warm", 20.0)?,
        directory: command::directory(options),
        results: Results::default(),
        has_failed: false,
    };
    println!(
        "{}; scale {scale}, repeated acts of {duration:?}, limit {limit:?}.\n",
        command::machine(&kinds, options.text("heap"), run.warm_up, &run.directory, false)?
    );
    for members in sizes {
        for kind in &kinds {
            let suits = |shape: &&Shape| !kind.is_echo() || (shape.key, *members) == ("herd", 1);
            run.subject(kind, *members, SHAPES.iter().filter(is_chosen).filter(suits));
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
    fn subject<'s>(
        &mut self,
        kind: &Kind,
        members: usize,
        shapes: impl Iterator<Item = &'s Shape>,
    ) {
        let (subject, mut standing) = (kind.name(), None);
        for (number, shape) in shapes.enumerate() {
            let begin = Instant::now();
            let is_careless = SHAPES[PROGRAMS..].iter().any(|other| other.key == shape.key);
            // A server that was cut off is still busy, and is replaced. Careless acts have few
            // kinds of requests, so a short warming does for its successor.
            let warm_up = match is_careless && number > 0 {
                true => self.warm_up / 10,
                false => self.warm_up * members.min(2) as u32,
            };
            let site = match standing.take() {
                Some(site) => Ok(site),
                None if is_careless => self.start(&kind.measuring_holds(), members, warm_up),
                None => self.start(kind, members, warm_up),
            };
            let mut acts = Vec::new();
            let done = site.and_then(|mut site| {
                play(shape, &mut site, self.extent, &mut acts)?;
                standing = kind.is_java().then_some(site);
                Ok(())
            });
            eprintln!("{subject} x {members}, {}: {:.1?}, {done:?}", shape.key, begin.elapsed());
            if let Err(error) = done {
                self.note(kind, shape, acts.last(), &error);
            }
            self.results.acts.extend(acts.into_iter().map(|act| (subject.clone(), act)));
        }
    }

    fn start(&self, kind: &Kind, members: usize, warm_up: Duration) -> io::Result<Site> {
        let mut site = Site::start(kind, members, &self.directory)?;
        let (begin, shapes) = (Instant::now(), &SHAPES[..PROGRAMS]);
        let extent = Extent {
            scale: self.extent.scale.min(0.25),
            duration: warm_up / (2 * PROGRAMS as u32),
            ..self.extent
        };
        for shape in
            shapes.iter().cycle().take_while(|_| kind.is_java() && begin.elapsed() < warm_up)
        {
            play(shape, &mut site, extent, &mut Vec::new())?;
        }
        Ok(site)
    }

    fn note(&mut self, kind: &Kind, shape: &Shape, last: Option<&Act>, error: &io::Error) {
        let is_cut_off = error.kind() == io::ErrorKind::TimedOut;
        self.has_failed |= !is_cut_off && !kind.is_java();
        let what = if is_cut_off { "was cut off".into() } else { format!("failed ({error})") };
        let place = match last.filter(|act| act.is_incomplete) {
            Some(act) => format!("after {} replies of \"{}\"", act.operations, act.title),
            None => format!("outside the measured acts of the shape `{}`", shape.key),
        };
        self.results.notes.push(format!("{} {what} {place}.", kind.name()));
    }
}

/// Runs a shape, and appends the acts that have begun, also if it fails.
fn play(shape: &Shape, site: &mut Site, extent: Extent<'_>, acts: &mut Vec<Act>) -> io::Result<()> {
    let mut stage = Stage::new(site, extent)?;
    let done = (shape.play)(&mut stage);
    acts.append(&mut stage.acts);
    done
}
