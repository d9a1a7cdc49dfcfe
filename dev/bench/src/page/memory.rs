//! Measures resident memory: of small znodes, and of a follower with large values while it serves,
//! while it rejoins, and after they were rewritten.

use super::Recorder;
use super::parts::Run;
use crate::ensemble::{Ensemble, MEMBERS};
use crate::metric::{MEGABYTE, Metric};
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::Sample;
use crate::server::{self, BlockingSession, Server, ServerKind};
use crate::{dataset, frame, source};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

pub(super) const EMPTY: &str = "Empty server";
pub(super) const SMALL_ZNODES: &str = "1,000,000 znodes";
pub(super) const SERVING: &str = "400 MB of values";
pub(super) const REJOINING: &str = "400 MB, peak while rejoining";
pub(super) const REWRITTEN: &str = "400 MB, after rewriting";

const VALUES: usize = 20_000;
const VALUE_BYTES: usize = 20_000;
/// Time for the servers to return freed memory.
const SETTLE: Duration = Duration::from_secs(30);
/// A JVM grows into whatever heap it may use, so it gets a small one.
const HEAP: &str = "1g";

pub(super) fn measure(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let mut followers = Vec::new();
    for (name, kind) in &run.servers {
        match rejoin_and_rewrite(run, recorder, name, &kind.with_heap(HEAP)) {
            Ok(follower) => followers.push((name, follower)),
            Err(error) => recorder.record(REWRITTEN, name, Err(error))?,
        }
    }

    let rewritten_at = Instant::now();
    for (name, kind) in &run.servers {
        let server = Server::start(&kind.with_heap(HEAP), run.directory)?;
        recorder.record(EMPTY, name, sample(server.memory()))?;
        let filled = dataset::fill(server.address, 1_000_000 / u64::from(run.divisor));
        recorder.record(SMALL_ZNODES, name, filled.and_then(|()| sample(server.memory())))?;
    }

    std::thread::sleep((SETTLE / run.divisor).saturating_sub(rewritten_at.elapsed()));
    for (name, (_ensemble, pid)) in followers {
        recorder.record(REWRITTEN, name, sample(server::resident_bytes(pid)))?;
    }
    Ok(())
}

/// Returns the running ensemble, and the process id of the measured follower.
fn rejoin_and_rewrite(
    run: &Run<'_>,
    recorder: &mut Recorder,
    name: &str,
    kind: &ServerKind,
) -> io::Result<(Ensemble, u32)> {
    let mut ensemble = Ensemble::start(kind, run.directory, None, "")?;
    let leader = ensemble.leader()?;
    let follower = (leader + 1) % MEMBERS;
    let pid = |ensemble: &Ensemble| ensemble.pids().nth(follower).expect("all members run");
    let paths = source::paths("/values", VALUES / run.divisor as usize);

    // Writing through the follower ensures that it has applied everything.
    let address = ensemble.address(follower);
    BlockingSession::open(address)?.call_ok(frame::create("/values", b""))?;
    write_all(address, &paths, frame::create, VALUE_BYTES)?;
    recorder.record(SERVING, name, sample(server::resident_bytes(pid(&ensemble))))?;

    ensemble.kill(follower);
    write_all(ensemble.address(leader), &paths, frame::set_data, VALUE_BYTES)?;
    ensemble.spawn(follower)?;
    ensemble.wait()?;
    let pid = pid(&ensemble);
    recorder.record(REJOINING, name, sample(server::peak_bytes(pid)))?;

    // A value of the same length could be overwritten in place.
    write_all(address, &paths, frame::set_data, VALUE_BYTES + 64)?;
    Ok((ensemble, pid))
}

/// Uses no multis, because ZooKeeper keeps its last 500 transactions in memory.
fn write_all(
    address: SocketAddr,
    paths: &[String],
    request: fn(&str, &[u8]) -> Vec<u8>,
    value_bytes: usize,
) -> io::Result<()> {
    let value = vec![b'x'; value_bytes];
    let (mut pool, _) = Pool::open(address, ConnectOptions::throttled(4))?;
    for group in paths.chunks(1000) {
        let mut writes = source::Repeat::new(group.iter().map(|it| request(it, &value)).collect());
        let stop = Stop::Count(group.len() as u64);
        let report = pool.run(&mut writes, Pace::Closed { outstanding: 16 }, stop)?;
        if report.errors > 0 {
            return Err(io::Error::other(format!("a write failed with {}", report.last_error)));
        }
    }
    pool.close()
}

fn sample(bytes: u64) -> io::Result<Sample> {
    match bytes {
        0 => Err(io::Error::other("the server has exited")),
        _ => Ok(vec![(Metric::Megabytes, bytes as f64 / MEGABYTE)]),
    }
}
