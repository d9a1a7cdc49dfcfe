//! Grows the tree of one server in four steps. After each, it is served, snapshotted and restarted,
//! so that the table shows whether time, memory and pauses grow with the tree.
//!
//! The znodes are those of a database with replicated tables: paths of 110 bytes in 7 parts, 16
//! children a parent, 42 % without data. A client of its own reads and writes one znode all the
//! time, and its longest waits are listed.

use crate::command::Options;
use crate::frame::{self, FrameWriter, op};
use crate::metric::{MEGABYTE, Metric};
use crate::pool::{self, ConnectOptions, Pace, Pool, Stop};
use crate::report::{Samples, grouped};
use crate::server::{self, BlockingSession, ScratchDirectory, Server, ServerKind};
use crate::source::{Repeat, RequestSource};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const STEPS: u64 = 4;
/// Leaves of a table, and of a parent.
const LEAVES: u64 = 256;
const SIBLINGS: u64 = 16;
/// Znodes of a table: itself and two below it, the parents, and the leaves.
const TABLE_ZNODES: u64 = 3 + LEAVES / SIBLINGS + LEAVES;
const DATA: [u8; 79] = [b'x'; 79];
/// The znode of the client that measures its waits.
const PROBE: &str = "/probe";
const PROBE_INTERVAL: Duration = Duration::from_millis(1);
/// The least snapCount. A large tree gets a larger one, so that not each step writes it many times.
const SNAP_COUNT: u64 = 20_000;
/// Snapshots that are kept, with the logs that the older one needs. A directory holds one more
/// while it is written.
const KEPT_SNAPSHOTS: usize = 2;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Creates whole tables, each with one multi, since its znodes need their parents.
#[derive(Default)]
struct Tables {
    next: u64,
    name_and_data_bytes: u64,
}

fn table_path(table: u64) -> String {
    format!("/production/tables/{table:08x}-7b1c-4e0f-9a55-{table:012x}")
}

fn leaf_path(leaf: u64) -> String {
    let group = leaf / SIBLINGS % (LEAVES / SIBLINGS);
    format!(
        "{}/shard-01/replicas/parts-{group:05}/all_{leaf:08}_{leaf:08}_00",
        table_path(leaf / LEAVES)
    )
}

impl RequestSource for Tables {
    fn append(&mut self, out: &mut Vec<u8>, xid: i32) {
        let mut writer = FrameWriter::request(out, xid, op::MULTI);
        let mut create = |path: &str, data: &[u8]| {
            writer
                .multi_header(op::CREATE, false)
                .bytes(path.as_bytes())
                .bytes(data)
                .open_acl()
                .int(0);
            self.name_and_data_bytes +=
                (path.len() - path.rfind('/').map_or(0, |at| at + 1) + data.len()) as u64;
        };
        let table = table_path(self.next);
        for path in ["", "/shard-01", "/shard-01/replicas"] {
            create(&format!("{table}{path}"), b"");
        }
        for leaf in self.next * LEAVES..(self.next + 1) * LEAVES {
            let path = leaf_path(leaf);
            if leaf % SIBLINGS == 0 {
                create(&path[..path.rfind('/').expect("it has a parent")], b"");
            }
            create(&path, if leaf * 7 % 50 < 21 { b"" } else { &DATA });
        }
        writer.multi_header(-1, true).end();
        self.next += 1;
    }
}

/// The longest waits for an answer.
#[derive(Clone, Copy, Debug, Default)]
struct Waits {
    read: Duration,
    write: Duration,
}

/// Returns the files `<kind>.<zxid>` of a data directory, oldest first.
fn files(directory: &Path, kind: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let zxid = |path: &Path| {
        u64::from_str_radix(path.file_name()?.to_str()?.strip_prefix(kind)?.strip_prefix('.')?, 16)
            .ok()
    };
    let paths = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let mut found: Vec<_> = paths.filter_map(|path| Some((zxid(&path)?, path))).collect();
    found.sort();
    Ok(found)
}

/// Removes old files as an operator's `cleanup` would, but keeps fewer: a disk need not hold four
/// copies of the tree.
fn purge(directory: &Path) -> io::Result<()> {
    let snapshots = files(directory, "snapshot")?;
    let Some(oldest_kept) = snapshots.len().checked_sub(KEPT_SNAPSHOTS) else { return Ok(()) };
    let logs = files(directory, "log")?;
    // A log may begin before the snapshot that needs it.
    let needed =
        logs.partition_point(|(zxid, _)| *zxid <= snapshots[oldest_kept].0).saturating_sub(1);
    for (_, path) in snapshots[..oldest_kept].iter().chain(&logs[..needed]) {
        fs::remove_file(path)?;
    }
    Ok(())
}

/// Runs `work` while a client reads and writes without a pause of its own, and old files are
/// removed.
fn with_probe<T>(
    address: SocketAddr,
    directory: &Path,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(T, Waits)> {
    let is_over = AtomicBool::new(false);
    let purges = || -> io::Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            purge(directory)?;
            thread::park_timeout(PURGE_INTERVAL);
        }
        Ok(())
    };
    let probe = || -> io::Result<Waits> {
        let (mut session, mut waits) = (BlockingSession::open(address)?, Waits::default());
        while !is_over.load(Ordering::Relaxed) {
            let started_at = Instant::now();
            session.call_ok(frame::read(op::GET_DATA, PROBE, false))?;
            let read = Instant::now();
            session.call_ok(frame::set_data(PROBE, &DATA))?;
            waits = Waits {
                read: waits.read.max(read - started_at),
                write: waits.write.max(read.elapsed()),
            };
            thread::sleep(PROBE_INTERVAL);
        }
        Ok(waits)
    };
    thread::scope(|scope| {
        let (prober, purger) = (scope.spawn(probe), scope.spawn(purges));
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        purger.thread().unpark();
        purger.join().expect("it does not panic")?;
        Ok((done?, prober.join().expect("it does not panic")?))
    })
}

/// One server with its growing tree.
struct Growth {
    server: Server,
    settings: String,
    tables: Tables,
    report: Samples,
}

/// Runs all steps and prints the table.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let znodes: u64 = options.value("znodes", 1_000_000)?;
    let serving = options.seconds("seconds", 2.0)?;
    let directory = options.text("directory").map_or_else(std::env::temp_dir, PathBuf::from);
    let binary = PathBuf::from(options.text("oxkeeper").unwrap_or("target/release/oxkeeper"));
    let grown = grow(&binary, &directory, znodes, serving).map_err(|error| error.to_string())?;
    println!("{grown}");
    Ok(())
}

fn grow(binary: &Path, directory: &Path, znodes: u64, serving: Duration) -> io::Result<String> {
    let tables = znodes.div_ceil(TABLE_ZNODES * STEPS);
    let settings = format!("snapCount={}\n", SNAP_COUNT.max(tables));
    let mut server = Server::spawn(
        &ServerKind::Oxkeeper { binary: binary.to_path_buf(), measures_lock_holds: false },
        ScratchDirectory::new(directory)?,
        &settings,
    )?;
    server.wait_ready(Duration::from_secs(60))?;
    let mut session = BlockingSession::open(server.address)?;
    for path in [PROBE, "/production", "/production/tables"] {
        session.call_ok(frame::create(path, b""))?;
    }
    drop(session);
    let mut growth =
        Growth { server, settings, tables: Tables::default(), report: Samples::default() };
    for _ in 0..STEPS {
        growth.step("filled", |growth| growth.fill(tables))?;
        growth.step("served", |growth| growth.serve(Stop::After(serving)))?;
        growth.step("snapshotted", Growth::snapshot)?;
        growth = growth.restart()?;
    }
    Ok(growth.report.summary_table("step", &[]))
}

impl Growth {
    fn data(&self) -> PathBuf {
        self.server.directory.path().join("data/version-2")
    }

    fn step(
        &mut self,
        what: &str,
        work: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        let used = |growth: &Self| growth.server.cpu() + pool::thread_cpu_time();
        let (started_at, before, machine) = (Instant::now(), used(self), server::machine_cpu());
        let ((), waits) = with_probe(self.server.address, &self.data(), || work(self))?;
        let others = server::other_cpu_percent(machine, used(self).saturating_sub(before));
        self.record(what, started_at.elapsed(), waits, others);
        Ok(())
    }

    fn record(&mut self, what: &str, elapsed: Duration, waits: Waits, others: f64) {
        let znodes = self.tables.next * TABLE_ZNODES;
        let memory = self.server.memory();
        let overhead =
            memory.saturating_sub(self.tables.name_and_data_bytes) as f64 / znodes as f64;
        let sample = vec![
            (Metric::Milliseconds, elapsed.as_secs_f64() * 1e3),
            (Metric::Megabytes, memory as f64 / MEGABYTE),
            (Metric::ZnodeBytes, overhead),
            (Metric::SlowestReadMs, waits.read.as_secs_f64() * 1e3),
            (Metric::SlowestWriteMs, waits.write.as_secs_f64() * 1e3),
            (Metric::OthersCpuPercent, others),
        ];
        self.report.record(
            &format!("{} znodes {what}", grouped(znodes as usize)),
            "oxkeeper",
            Ok(sample),
        );
    }

    fn fill(&mut self, tables: u64) -> io::Result<()> {
        let (mut pool, _) = Pool::open(self.server.address, ConnectOptions::throttled(4))?;
        let report =
            pool.run(&mut self.tables, Pace::Closed { outstanding: 2 }, Stop::Count(tables))?;
        match report.errors {
            0 => pool.close(),
            errors => Err(io::Error::other(format!(
                "{errors} creates failed, the last with {}",
                report.last_error
            ))),
        }
    }

    /// Reads and writes leaves all over the tree.
    fn serve(&mut self, stop: Stop) -> io::Result<()> {
        let leaves = self.tables.next * LEAVES;
        // 7919 is prime.
        let paths = (0..5000).map(|index| leaf_path(index * 7919 * 7919 % leaves));
        let frames = paths.enumerate().map(|(index, path)| match index % 5 {
            4 => frame::set_data(&path, &DATA),
            _ => frame::read(op::GET_DATA, &path, false),
        });
        let (mut pool, _) = Pool::open(self.server.address, ConnectOptions::throttled(16))?;
        let report =
            pool.run(&mut Repeat::new(frames.collect()), Pace::Closed { outstanding: 4 }, stop)?;
        match report.errors {
            0 => pool.close(),
            errors => Err(io::Error::other(format!(
                "{errors} requests failed, the last with {}",
                report.last_error
            ))),
        }
    }

    /// Serves until the server has written another snapshot.
    fn snapshot(&mut self) -> io::Result<()> {
        let directory = self.data();
        let newest =
            || files(&directory, "snapshot").map(|found| found.last().map(|(zxid, _)| *zxid));
        let (started_at, before) = (Instant::now(), newest()?);
        while newest()? == before {
            if started_at.elapsed() > SNAPSHOT_TIMEOUT {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the server writes no snapshot",
                ));
            }
            self.serve(Stop::Count(20_000))?;
        }
        Ok(())
    }

    /// Kills the server, and starts it until it answers a write.
    fn restart(self) -> io::Result<Self> {
        let Self { server, settings, tables, report } = self;
        let (kind, directory): (ServerKind, ScratchDirectory) =
            (server.kind.clone(), server.kill());
        let machine = server::machine_cpu();
        let mut server = Server::spawn(&kind, directory, &settings)?;
        server.first_session(SNAPSHOT_TIMEOUT)?.call_ok(frame::set_data(PROBE, b""))?;
        let elapsed = server.started_at.elapsed();
        let others = server::other_cpu_percent(machine, server.cpu());
        let mut growth = Self { server, settings, tables, report };
        growth.record("restarted", elapsed, Waits::default(), others);
        Ok(growth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fill_request_creates_parents_before_children() {
        let mut out = Vec::new();
        let mut tables = Tables::default();
        tables.append(&mut out, 1);
        assert!(out.len() < frame::MAX_FRAME);
        let text = String::from_utf8_lossy(&out);
        assert_eq!(text.matches("/production/tables/").count() as u64, TABLE_ZNODES);
        assert_eq!(leaf_path(255).len(), 110);
        let place = |path: &str| text.find(path).expect("it is created");
        assert!(place("replicas/parts-00015") < place("parts-00015/all_"));
        assert_eq!((tables.next, leaf_path(256).starts_with(&table_path(1))), (1, true));
    }

    #[test]
    fn purge_keeps_the_newest_snapshots_and_their_logs() {
        let scratch = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        let names = [
            "snapshot.0",
            "log.1",
            "log.a",
            "snapshot.f",
            "log.10",
            "snapshot.20",
            "log.21",
            "oxkeeper.new",
        ];
        for name in names {
            fs::write(scratch.path().join(name), "").unwrap();
        }
        purge(scratch.path()).unwrap();
        let mut left: Vec<_> =
            fs::read_dir(scratch.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(
            left,
            ["log.10", "log.21", "log.a", "oxkeeper.new", "snapshot.20", "snapshot.f"]
        );
    }
}
