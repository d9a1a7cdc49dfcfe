//! Measures the restart and the reload of a standalone server with a tiny tree and a long log.

use crate::frame::{self, op};
use crate::metric::Metric;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::Sample;
use crate::server::{BlockingSession, Server, ServerKind};
use crate::source::Repeat;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{io, thread};

const ZNODE: &str = "/state";
const ZNODE_BYTES: u64 = 30_000;
const START_TIMEOUT: Duration = Duration::from_secs(120);
const READ_INTERVAL: Duration = Duration::from_millis(1);

/// Kills a server, and measures the time from its restart to the first session.
pub(crate) fn after_crash(kind: &ServerKind, log_bytes: u64, parent: &Path) -> io::Result<Sample> {
    let server = start(kind, parent)?;
    fill_log(&server, log_bytes)?;
    let mut server = Server::spawn(kind, server.kill(), "")?;
    let mut session = server.first_session(START_TIMEOUT)?;
    let elapsed = server.started_at.elapsed();
    session.call_ok(frame::read(op::GET_DATA, ZNODE, false))?;
    Ok(vec![(Metric::Milliseconds, elapsed.as_secs_f64() * 1e3)])
}

/// Measures the reload pause of one server, first with an empty log and then with a long one.
pub(crate) fn reload(kind: &ServerKind, log_bytes: u64, parent: &Path) -> io::Result<Sample> {
    let server = start(kind, parent)?;
    let empty_ms = reload_pause_ms(&server)?;
    fill_log(&server, log_bytes)?;
    let pause_ms = reload_pause_ms(&server)?;
    Ok(vec![
        (Metric::Milliseconds, pause_ms),
        (Metric::EmptyLogMs, empty_ms),
        (Metric::OfEmptyLog, pause_ms / empty_ms),
    ])
}

fn start(kind: &ServerKind, parent: &Path) -> io::Result<Server> {
    // Otherwise the first fsyncs would wait for the removal of the previous sample's files.
    rustix::fs::sync();
    let server = Server::start(kind, parent)?;
    BlockingSession::open(server.address)?.call_ok(frame::create(ZNODE, &data()))?;
    Ok(server)
}

fn data() -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(1);
    (0..ZNODE_BYTES).map(|_| random.u8(..)).collect()
}

fn fill_log(server: &Server, bytes: u64) -> io::Result<()> {
    let (mut pool, _) = Pool::open(server.address, ConnectOptions::throttled(8))?;
    let mut writes = Repeat::new(vec![frame::set_data(ZNODE, &data())]);
    let report =
        pool.run(&mut writes, Pace::Closed { outstanding: 16 }, Stop::Count(bytes / ZNODE_BYTES))?;
    if report.errors > 0 {
        return Err(io::Error::other(format!("a write failed with {}", report.last_error)));
    }
    pool.close()
}

/// Returns the slowest read during a reload. A refused reload or a disconnect is an error.
fn reload_pause_ms(server: &Server) -> io::Result<f64> {
    let binary = server.kind.oxkeeper_binary().ok_or(io::ErrorKind::Unsupported)?;
    let mut session = BlockingSession::open(server.address)?;
    let mut command = Command::new(binary);
    command.args(["reload", "--pid", &server.pid().to_string()]);
    thread::scope(|scope| {
        let reload = scope.spawn(|| command.output());
        let mut slowest = Duration::ZERO;
        while !reload.is_finished() {
            let sent_at = Instant::now();
            session.call_ok(frame::read(op::EXISTS, ZNODE, false))?;
            slowest = slowest.max(sent_at.elapsed());
            thread::sleep(READ_INTERVAL);
        }
        let output = reload.join().expect("running a command does not panic")?;
        if !output.status.success() {
            let text = [output.stdout, output.stderr].concat();
            return Err(io::Error::other(String::from_utf8_lossy(&text).into_owned()));
        }
        Ok(slowest.as_secs_f64() * 1e3)
    })
}
