//! Measures features whose cost is one tight loop, which the loads of small requests hide.
//!
//! Each load gets a new standalone server of each kind. The servers run its step in turn, for a
//! second per round. A figure is the median CPU time of a step, without Java's JIT compilers.

use crate::command::{self, Options};
use crate::frame::{self, FrameWriter, op};
use crate::java::Tuning;
use crate::report::{median, table};
use crate::server::{BlockingSession, ScratchDirectory, Server, ServerKind};
use crate::shapes::deployment::compiler_cpu;
use oxkeeper_testkit::launcher;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

const ROUND: Duration = Duration::from_secs(1);
const WARM_UP_ROUNDS: usize = 5;
const SETTINGS: &str = "maxClientCnxns=0\nsnapCount=50000000\n";
const VALUE: &[u8] = &[b'x'; 100];

/// The work that is repeated on one server.
type Step = Box<dyn FnMut() -> io::Result<()>>;

struct Load {
    key: &'static str,
    title: &'static str,
    settings: &'static str,
    prepare: fn(&Server) -> io::Result<Step>,
}

const LOADS: &[Load] = &[
    Load {
        key: "wchc",
        title: "`wchc`, 100,000 watches",
        settings: "",
        prepare: |server| list_watches(server, "wchc"),
    },
    Load {
        key: "wchp",
        title: "`wchp`, 100,000 watches",
        settings: "",
        prepare: |server| list_watches(server, "wchp"),
    },
    Load {
        key: "set-watches",
        title: "Set 100,000 watches at a reconnect, and close",
        settings: "",
        prepare: set_watches,
    },
    Load {
        key: "multi-read",
        title: "`multiRead` of 1,000 scattered znodes",
        settings: "",
        prepare: multi_read,
    },
    Load {
        key: "quota",
        title: "`multi` of 1,000 writes under a quota",
        settings: "enforceQuota=true\n",
        prepare: multi_under_quota,
    },
    Load {
        key: "audit",
        title: "`multi` of 1,000 writes with the audit log",
        settings: "audit.enable=true\n",
        prepare: multi,
    },
    Load {
        key: "gz",
        title: "`gz` snapshot of 100,000 znodes",
        settings: "snapshot.compression.method=gz\nsnapCount=200\n",
        prepare: snapshot,
    },
];

/// Runs the chosen loads, and prints a table. The last server is compared with the first.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let chosen = &options.positionals;
    if let Some(key) = chosen.iter().find(|key| LOADS.iter().all(|load| load.key != *key)) {
        return Err(format!("unknown load {key}: --help lists them"));
    }
    let rounds = options.value("rounds", 5)?.max(1);
    let scratch = command::scratch(options)?;

    let mut kinds = Vec::new();
    for name in options.text("servers").unwrap_or("java-3.10.0,oxkeeper").split(',') {
        let oxkeeper = command::oxkeeper(options);
        let mut kind = ServerKind::from_name(name, &oxkeeper, Some("2g"), scratch.path())?;
        if let ServerKind::Java(java) = &mut kind {
            java.tuning = Some(Tuning::Nio);
        }
        kinds.push(kind);
    }

    let mut rows = Vec::new();
    for load in LOADS.iter().filter(|it| chosen.is_empty() || chosen.contains(&it.key.into())) {
        let figures = measure(load, &kinds, rounds, scratch.path())
            .map_err(|error| format!("{}: {error}", load.key))?;
        let mut cells: Vec<String> = figures.iter().map(|ms| format!("{ms:.2}")).collect();
        cells.push(format!("{:.2}", figures[figures.len() - 1] / figures[0]));
        rows.push((load.title, cells));
    }

    let names: Vec<String> = kinds.iter().map(ServerKind::name).collect();
    let columns: Vec<&str> = names.iter().map(String::as_str).chain(["last ÷ first"]).collect();
    println!("{}", table("CPU time, ms", &columns, rows));
    Ok(())
}

/// Returns the milliseconds of a step for each kind of server.
fn measure(
    load: &Load,
    kinds: &[ServerKind],
    rounds: usize,
    parent: &Path,
) -> io::Result<Vec<f64>> {
    let mut subjects = Vec::new();
    for kind in kinds {
        // The sessions must outlast the other servers' turns.
        let settings = format!("{SETTINGS}tickTime=60000\n{}", load.settings);
        let mut server = Server::spawn(kind, ScratchDirectory::new(parent)?, &settings)?;
        server.wait_ready(Duration::from_secs(60))?;
        let step = (load.prepare)(&server)?;
        subjects.push((server, step, Vec::new()));
    }

    for _ in 0..WARM_UP_ROUNDS + rounds {
        for (server, step, samples) in &mut subjects {
            let cpu = || server.cpu().as_secs_f64() - compiler_cpu(server.pid()).as_secs_f64();
            let cpu_before = cpu();
            let started = Instant::now();
            let mut steps = 0.0;
            while started.elapsed() < ROUND {
                step()?;
                steps += 1.0;
            }
            samples.push((cpu() - cpu_before) * 1e3 / steps);
        }
    }
    Ok(subjects.iter().map(|(.., samples)| median(&samples[WARM_UP_ROUNDS..])).collect())
}

/// Creates 1,000 tables with 100 leaves each at depth 7. Returns the leaves in random order.
fn create_tables(session: &mut BlockingSession) -> io::Result<Vec<String>> {
    let mut random = fastrand::Rng::with_seed(1);
    let mut leaves = Vec::new();
    session.call_ok(frame::multi_create(["/app", "/app/tables"].into_iter(), b""))?;

    for tables in (0..1000).collect::<Vec<_>>().chunks(20) {
        let mut paths = Vec::new();
        for table in tables {
            let mut parent = "/app/tables".to_owned();
            for name in [&format!("table-{table}"), "shard-1", "replicas", "replica-1"] {
                parent = format!("{parent}/{name}");
                paths.push(parent.clone());
            }
            let parts = (0..100).map(|_| format!("{parent}/part-{:016x}", random.u64(..)));
            paths.extend(parts.inspect(|part| leaves.push(part.clone())));
        }
        session.call_ok(frame::multi_create(paths.iter().map(String::as_str), VALUE))?;
    }

    random.shuffle(&mut leaves);
    Ok(leaves)
}

/// Encodes a setWatches for data watches on existing znodes, or else exists watches on missing ones.
fn set_watches_frame(paths: &[String], are_missing: bool) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = FrameWriter::request(&mut out, 0, op::SET_WATCHES);
    writer.long(i64::MAX);
    for is_used in [!are_missing, are_missing, false] {
        let paths = if is_used { paths } else { &[] };
        writer.int(paths.len() as i32);
        for path in paths {
            writer.bytes(path.as_bytes());
        }
    }
    writer.end();
    out
}

/// 100 sessions have 1,000 watches each, and ten sessions share each path.
fn list_watches(server: &Server, command: &'static str) -> io::Result<Step> {
    let mut sessions = Vec::new();
    for number in 0..100 {
        let paths: Vec<_> =
            (0..1000).map(|key| format!("/app-{}/key-{key}", number % 10)).collect();
        let mut session = BlockingSession::open(server.address)?;
        session.call_ok(set_watches_frame(&paths, true))?;
        sessions.push(session);
    }

    let address = server.address;
    Ok(Box::new(move || {
        let lines = launcher::four_letter(address, command.as_bytes())?.lines().count();
        if lines < sessions.len() * 1000 {
            return Err(io::Error::other(format!("the list has only {lines} lines")));
        }
        Ok(())
    }))
}

fn set_watches(server: &Server) -> io::Result<Step> {
    let address = server.address;
    let leaves = create_tables(&mut BlockingSession::open(address)?)?;
    // Clients send their watches in packets of 128 KiB.
    let frames: Vec<_> = leaves.chunks(1600).map(|it| set_watches_frame(it, false)).collect();

    Ok(Box::new(move || {
        let mut session = BlockingSession::open(address)?;
        for frame in &frames {
            session.call_ok(frame.clone())?;
        }
        session.call_ok(frame::close_session(0))?;
        while !launcher::four_letter(address, b"wchs")?.contains("Total watches:0") {
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }))
}

/// Returns a step that sends the next of these requests.
fn send_in_turn(mut session: BlockingSession, frames: Vec<Vec<u8>>) -> Step {
    let mut frames = frames.into_iter().cycle();
    Box::new(move || session.call_ok(frames.next().unwrap_or_default()))
}

fn multi_read(server: &Server) -> io::Result<Step> {
    let mut session = BlockingSession::open(server.address)?;
    let leaves = create_tables(&mut session)?;
    let encode = |paths: &[String]| {
        let mut out = Vec::new();
        let mut writer = FrameWriter::request(&mut out, 0, op::MULTI_READ);
        for path in paths {
            writer.multi_header(op::GET_DATA, false).bytes(path.as_bytes()).byte(0);
        }
        writer.multi_header(-1, true).end();
        out
    };
    Ok(send_in_turn(session, leaves.chunks(1000).map(encode).collect()))
}

/// Changes the size of 1,000 siblings in each step.
fn multi(server: &Server) -> io::Result<Step> {
    let mut session = BlockingSession::open(server.address)?;
    let jobs: Vec<_> = (0..1000).map(|number| format!("/jobs/job-{number}")).collect();
    let jobs = || jobs.iter().map(String::as_str);
    session.call_ok(frame::multi_create(["/jobs"].into_iter().chain(jobs()), VALUE))?;

    let frames = [&VALUE[..50], VALUE].map(|value| frame::multi_set_data(jobs(), value));
    Ok(send_in_turn(session, frames.into()))
}

fn multi_under_quota(server: &Server) -> io::Result<Step> {
    let step = multi(server)?;
    let mut session = BlockingSession::open(server.address)?;
    for (name, text) in [
        ("", ""),
        ("/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=1000000000"),
        ("/zookeeper_stats", "count=0,bytes=0"),
    ] {
        session.call_ok(frame::create(&format!("/zookeeper/quota/jobs{name}"), text.as_bytes()))?;
    }
    Ok(step)
}

/// Writes until the server begins a snapshot, and waits until it has finished.
fn snapshot(server: &Server) -> io::Result<Step> {
    const POLL: Duration = Duration::from_millis(100);
    let mut session = BlockingSession::open(server.address)?;
    create_tables(&mut session)?;

    let directory = server.directory.path().join("data/version-2");
    let snapshots = move || -> io::Result<usize> {
        let names = std::fs::read_dir(&directory)?.flatten().map(|entry| entry.file_name());
        Ok(names.filter(|name| name.to_string_lossy().contains("snapshot.")).count())
    };
    let pid = server.pid();

    Ok(Box::new(move || {
        let before = snapshots()?;
        while snapshots()? == before {
            session.call_ok(frame::set_data("/app", VALUE))?;
        }
        loop {
            let cpu = crate::server::process_cpu(pid)?;
            std::thread::sleep(POLL);
            if crate::server::process_cpu(pid)? == cpu {
                return Ok(());
            }
        }
    }))
}
