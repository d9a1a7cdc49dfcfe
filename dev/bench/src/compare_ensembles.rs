//! Runs the workloads of ensembles of three: loads through the leader and a follower, failover, and
//! the latency of writes during repeated failovers, snapshots and the start of an empty member.
//!
//! As in `compare`, the ensembles of all kinds run at the same time and are measured in turn. The
//! echo server takes part alone, as a limit for requests that one server answers.

use crate::compare::{self, Settings};
use crate::ensemble::{Ensemble, MEMBERS};
use crate::frame;
use crate::latency::Latencies;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::{Sample, Samples};
use crate::server::{BlockingSession, ScratchDirectory, Server, ServerKind, settle_disk};
use crate::source::Creates;
use crate::workload::{EnsembleWork, Metric, Requests, Role, Work, Workload};
use oxkeeper_testkit::launcher::{self, Mode};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// With `SNAPSHOT_WRITES`, every member writes several snapshots during a measurement.
const SNAP_COUNT: u64 = 10_000;
const SNAPSHOT_WRITES: f64 = 2_000.0;
/// Longer than the 30 s after which the kernel writes back unsynced data, which is a part of a
/// snapshot's cost.
const SNAPSHOT_SECONDS: u64 = 45;
/// Too few writes to cause a snapshot.
const JOIN_WRITES: f64 = 250.0;
const JOIN_SECONDS: u64 = 20;
/// Writers during repeated failovers, and the interval of each.
const WRITERS: usize = 16;
const WRITE_EVERY: Duration = Duration::from_millis(40);
const KILL_EVERY: Duration = Duration::from_secs(10);
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// A server without a leader may accept a connect request and never answer it.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(1);
/// Time limit of a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

/// An ensemble or the echo server.
enum Participant {
    Ensemble(Ensemble),
    Echo(Server),
}

/// Runs the workloads and calls `done` after each.
pub fn run(settings: &Settings, mut done: impl FnMut(&Workload, &Samples)) -> io::Result<()> {
    let mut sizes: Vec<u64> =
        settings.workloads.iter().map(|workload| work_of(workload).znodes()).collect();
    sizes.sort_unstable();
    sizes.dedup();
    for znodes in sizes {
        let seed = match znodes {
            0 => None,
            _ => Some(prepare(settings, znodes)?),
        };
        let mut participants = Vec::new();
        for kind in &settings.servers {
            eprintln!("starting {} with {znodes} znodes", kind.name());
            participants.push(start(kind, settings, seed.as_ref(), znodes)?);
        }
        settle_disk()?;
        for workload in
            settings.workloads.iter().filter(|workload| work_of(workload).znodes() == znodes)
        {
            let samples = compare::measure_servers(settings, workload, |index| {
                match &mut participants[index] {
                    Participant::Ensemble(ensemble) => {
                        measure(ensemble, work_of(workload), settings)
                    }
                    Participant::Echo(echo) => measure_echo(echo, work_of(workload), settings),
                }
            });
            done(workload, &samples);
        }
    }
    Ok(())
}

fn work_of(workload: &Workload) -> EnsembleWork {
    match workload.work {
        Work::EnsembleWork(work) => work,
        _ => unreachable!("the table of ensembles has no other workloads"),
    }
}

fn start(
    kind: &ServerKind,
    settings: &Settings,
    seed: Option<&ScratchDirectory>,
    znodes: u64,
) -> io::Result<Participant> {
    if kind.is_echo() {
        return Server::start(kind, &settings.directory).map(Participant::Echo);
    }
    let kind = kind.with_heap(match znodes {
        0 => "1g",
        1..=1_000_000 => "3g",
        _ => "6g",
    });
    let lines = if znodes > 0 { format!("snapCount={SNAP_COUNT}\n") } else { String::new() };
    let data = seed.map(|seed| seed.path().join("data"));
    let ensemble = Ensemble::start(&kind, &settings.directory, data.as_deref(), &lines)?;
    compare::populate(ensemble.address(0))?;
    if znodes == 0 {
        let duration = if kind.is_java() {
            settings.warm_up
        } else {
            settings.warm_up.min(Duration::from_secs(1))
        };
        for address in ensemble.addresses() {
            compare::warm_up(address, settings, duration / MEMBERS as u32)?;
        }
    }
    Ok(Participant::Ensemble(ensemble))
}

fn measure(ensemble: &mut Ensemble, work: EnsembleWork, settings: &Settings) -> io::Result<Sample> {
    let megabytes =
        |ensemble: &Ensemble| (Metric::Megabytes, ensemble.memory() as f64 / compare::MEGABYTE);
    match work {
        EnsembleWork::Load { requests, sessions, outstanding, through } => {
            let leader = ensemble.leader()?;
            let index = if through == Role::Leader { leader } else { (leader + 1) % MEMBERS };
            let pace = Pace::Closed { outstanding };
            compare::measure_load(
                ensemble.address(index),
                &|| ensemble.cpu(),
                requests,
                sessions,
                pace,
                settings.duration,
            )
        }
        EnsembleWork::Memory { .. } => Ok(vec![megabytes(ensemble)]),
        EnsembleWork::Failover { .. } => Ok(vec![
            (Metric::Milliseconds, failover(ensemble)?.as_secs_f64() * 1e3),
            megabytes(ensemble),
        ]),
        EnsembleWork::RepeatedFailover => repeated_failover(ensemble, settings),
        EnsembleWork::Snapshots { .. } => write_during_snapshots(ensemble),
        EnsembleWork::Join { .. } => write_during_join(ensemble),
    }
}

fn measure_echo(echo: &Server, work: EnsembleWork, settings: &Settings) -> io::Result<Sample> {
    match work {
        EnsembleWork::Load { requests, sessions, outstanding, .. } => {
            let pace = Pace::Closed { outstanding };
            compare::measure_load(
                echo.address,
                &|| echo.cpu(),
                requests,
                sessions,
                pace,
                settings.duration,
            )
        }
        _ => unreachable!("the echo server only runs loads"),
    }
}

/// Kills the leader and returns the time until the next acknowledged write. Then restores the
/// ensemble.
fn failover(ensemble: &mut Ensemble) -> io::Result<Duration> {
    let leader = ensemble.leader()?;
    let others: Vec<SocketAddr> = (0..MEMBERS)
        .filter(|index| *index != leader)
        .map(|index| ensemble.address(index))
        .collect();
    let begin = Instant::now();
    ensemble.kill(leader);
    let mut turn = 0;
    let elapsed = loop {
        if write_in_new_session(others[turn % others.len()]).is_ok() {
            break begin.elapsed();
        }
        if begin.elapsed() > WRITE_TIMEOUT {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "no write after the leader was killed",
            ));
        }
        turn += 1;
        std::thread::sleep(PAUSE);
    };
    ensemble.spawn(leader)?;
    ensemble.wait()?;
    Ok(elapsed)
}

/// Opens a session and writes once.
fn write_in_new_session(address: SocketAddr) -> io::Result<()> {
    let mut session = BlockingSession::open_within(address, CONNECT_TIMEOUT)?;
    session.call_ok(frame::set_data("/bench", b"failover"))
}

/// Writes at a fixed rate while the leader is killed every ten seconds. A writer that loses its
/// session opens one at the next member. Latency counts from a write's scheduled time.
fn repeated_failover(ensemble: &mut Ensemble, settings: &Settings) -> io::Result<Sample> {
    let kills = settings.duration.as_secs().clamp(2, 6) as u32;
    let addresses = ensemble.addresses();
    let begin = Instant::now();
    let end = begin + KILL_EVERY * kills;
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|first| scope.spawn(move || keep_writing(addresses, first, begin, end)))
            .collect();
        for kill in 0..kills {
            sleep_until(begin + KILL_EVERY * kill + KILL_EVERY / 2);
            let leader = ensemble.leader()?;
            ensemble.kill(leader);
            std::thread::sleep(RESTART_DELAY);
            ensemble.spawn(leader)?;
        }
        let mut latency = Latencies::default();
        for writer in writers {
            latency.merge(&writer.join().expect("writers do not panic")?);
        }
        ensemble.wait()?;
        let quantile = |fraction| latency.quantile_us(fraction);
        Ok(vec![
            (Metric::PerSecond, latency.count() as f64 / (end - begin).as_secs_f64()),
            (Metric::P50Us, quantile(0.5)),
            (Metric::P99Us, quantile(0.99)),
            (Metric::P999Us, quantile(0.999)),
        ])
    })
}

fn keep_writing(
    addresses: [SocketAddr; MEMBERS],
    first: usize,
    begin: Instant,
    end: Instant,
) -> io::Result<Latencies> {
    let mut latency = Latencies::default();
    let (mut session, mut turn) = (None, first);
    let mut due = begin + WRITE_EVERY / WRITERS as u32 * first as u32;
    while due < end {
        sleep_until(due);
        while let Err(failure) = write_on(&mut session, addresses[turn % MEMBERS]) {
            if due.elapsed() > WRITE_TIMEOUT {
                return Err(failure);
            }
            session = None;
            turn += 1;
            std::thread::sleep(PAUSE);
        }
        latency.record(due.elapsed().as_nanos() as u64);
        due += WRITE_EVERY;
    }
    Ok(latency)
}

/// Writes once, and opens a session if there is none.
fn write_on(session: &mut Option<BlockingSession>, address: SocketAddr) -> io::Result<()> {
    let session = match session {
        Some(session) => session,
        None => session.insert(BlockingSession::open_within(address, CONNECT_TIMEOUT)?),
    };
    session.call_ok(frame::set_data("/bench", b"again"))
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}

/// Writes at a fixed rate through the leader, fast enough that all members write snapshots. At
/// least one snapshot must be complete soon after the load.
fn write_during_snapshots(ensemble: &mut Ensemble) -> io::Result<Sample> {
    // Prevents the kernel from writing back another server's data during the measurement.
    settle_disk()?;
    let count = |ensemble: &Ensemble| -> usize {
        (0..MEMBERS).map(|index| snapshots(&ensemble.data(index)).len()).sum()
    };
    let before = count(ensemble);
    let sample = paced_writes(ensemble, SNAPSHOT_WRITES, Duration::from_secs(SNAPSHOT_SECONDS))?;
    wait_for_snapshot(|| count(ensemble) > before)?;
    Ok(sample)
}

/// Waits until a snapshot has been written.
fn wait_for_snapshot(is_written: impl Fn() -> bool) -> io::Result<()> {
    let begin = Instant::now();
    while !is_written() {
        if begin.elapsed() > SNAPSHOT_TIMEOUT {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "no snapshot was written"));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Writes at a fixed rate through the leader while a follower starts with an empty directory.
fn write_during_join(ensemble: &mut Ensemble) -> io::Result<Sample> {
    let joiner = (ensemble.leader()? + 1) % MEMBERS;
    let address = ensemble.address(joiner);
    ensemble.kill(joiner);
    ensemble.remove_data(joiner)?;
    settle_disk()?;
    ensemble.spawn(joiner)?;
    let begin = Instant::now();
    let end = begin + Duration::from_secs(JOIN_SECONDS);
    let (sample, joined) = std::thread::scope(|scope| {
        let watcher = scope.spawn(move || {
            while Instant::now() < end {
                if launcher::mode(address) == Some(Mode::Follower) {
                    return Some(begin.elapsed());
                }
                std::thread::sleep(Duration::from_millis(20));
            }
            None
        });
        let sample = paced_writes(ensemble, JOIN_WRITES, Duration::from_secs(JOIN_SECONDS));
        (sample, watcher.join().expect("the watcher does not panic"))
    });
    let mut sample = sample?;
    ensemble.wait()?;
    let joined =
        joined.ok_or_else(|| io::Error::other("the member did not join during the load"))?;
    sample.push((Metric::Milliseconds, joined.as_secs_f64() * 1e3));
    Ok(sample)
}

pub(crate) fn paced_writes(
    ensemble: &Ensemble,
    per_second: f64,
    duration: Duration,
) -> io::Result<Sample> {
    let address = ensemble.address(ensemble.leader()?);
    let requests = Requests::SetData(100);
    compare::measure_load(
        address,
        &|| ensemble.cpu(),
        requests,
        16,
        Pace::Open { per_second },
        duration,
    )
}

/// Prepares a directory, see [`prepare_data_with`]. Uses our server if it takes part, since it is
/// faster.
pub(crate) fn prepare(settings: &Settings, znodes: u64) -> io::Result<ScratchDirectory> {
    let makers = || settings.servers.iter().filter(|kind| !kind.is_echo());
    let maker = makers()
        .find(|kind| !kind.is_java())
        .or(makers().next())
        .ok_or_else(|| io::Error::other("no server has a tree"))?;
    prepare_data_with(maker, settings, znodes)
}

/// Has a server make a directory with `znodes` znodes: the newest snapshot, which contains all, and
/// the log after it.
pub(crate) fn prepare_data_with(
    maker: &ServerKind,
    settings: &Settings,
    znodes: u64,
) -> io::Result<ScratchDirectory> {
    eprintln!("{} prepares {znodes} znodes", maker.name());
    let server = Server::start(maker, &settings.directory)?;
    fill(server.address, znodes)?;
    let directory = server.stop()?;
    let data = directory.path().join("data");
    let newest = snapshots(&data).last().copied();
    // Every start writes a snapshot; our server does so after it has begun to serve.
    let mut server = Server::spawn(maker, directory, "")?;
    server.wait_ready(SNAPSHOT_TIMEOUT)?;
    wait_for_snapshot(|| snapshots(&data).last().copied() != newest)?;
    let directory = server.stop()?;
    keep_newest(&data)?;
    Ok(directory)
}

/// Creates znodes of 100 bytes, in multis.
pub(crate) fn fill(address: SocketAddr, znodes: u64) -> io::Result<()> {
    compare::create_parents(address, znodes)?;
    let (mut pool, _) = Pool::open(address, ConnectOptions::throttled(4))?;
    let many = 100;
    let mut creates = Creates::new("/fill/", true, &compare::DATA, many, 0);
    let report =
        pool.run(&mut creates, Pace::Closed { outstanding: 4 }, Stop::Count(znodes / many as u64))?;
    if report.errors > 0 {
        return Err(io::Error::other(format!("a create failed with error {}", report.last_error)));
    }
    pool.close()
}

/// Lists the zxids of the snapshots in a data directory, in ascending order.
fn snapshots(data: &Path) -> Vec<u64> {
    numbered(data, "snapshot.")
}

fn numbered(data: &Path, prefix: &str) -> Vec<u64> {
    let entries = fs::read_dir(data.join("version-2")).into_iter().flatten().flatten();
    let mut zxids: Vec<u64> = entries
        .filter_map(|entry| {
            u64::from_str_radix(entry.file_name().to_str()?.strip_prefix(prefix)?, 16).ok()
        })
        .collect();
    zxids.sort_unstable();
    zxids
}

/// Removes the files that a start from the newest snapshot does not read.
fn keep_newest(data: &Path) -> io::Result<()> {
    let snapshots = snapshots(data);
    let Some((newest, older)) = snapshots.split_last() else { return Ok(()) };
    let logs = numbered(data, "log.");
    let first_read = logs.iter().rev().find(|zxid| *zxid <= newest).copied().unwrap_or(0);
    let stale = older.iter().map(|zxid| format!("snapshot.{zxid:x}"));
    let stale = stale
        .chain(logs.iter().filter(|zxid| **zxid < first_read).map(|zxid| format!("log.{zxid:x}")));
    for name in stale {
        fs::remove_file(data.join("version-2").join(name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleanup_keeps_the_newest_snapshot_and_its_logs() {
        let scratch = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        let version = scratch.path().join("version-2");
        fs::create_dir_all(&version).unwrap();
        for name in ["snapshot.0", "snapshot.1f", "log.1", "log.a", "log.20", "snapshot.1f.tmp"] {
            fs::write(version.join(name), "").unwrap();
        }
        keep_newest(scratch.path()).unwrap();
        assert_eq!(snapshots(scratch.path()), [0x1f]);
        assert_eq!(numbered(scratch.path(), "log."), [0xa, 0x20]);
        assert!(version.join("snapshot.1f.tmp").exists());
    }
}
