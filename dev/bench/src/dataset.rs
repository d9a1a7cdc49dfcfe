//! Creates the znodes that the loads use, and data directories with large trees.

use crate::frame;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::server::{BlockingSession, ScratchDirectory, Server, ServerKind};
use crate::source::{self, Creates, RequestSource};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// Number of znodes that are read and written.
pub(crate) const NODES: usize = 1000;
pub(crate) const DATA: [u8; 100] = [b'x'; 100];
const LARGE_DATA: [u8; 1024] = [b'x'; 1024];
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates the znodes that the loads use.
pub(crate) fn populate(address: SocketAddr) -> io::Result<()> {
    let mut session = BlockingSession::open(address)?;
    for path in ["/bench", "/large", "/children", "/created"] {
        session.call_ok(frame::create(path, b""))?;
    }

    for group in source::paths("/bench", NODES).chunks(100) {
        session.call_ok(frame::multi_create(group.iter().map(String::as_str), &DATA))?;
    }
    for group in source::paths("/large", NODES).chunks(100) {
        session.call_ok(frame::multi_create(group.iter().map(String::as_str), &LARGE_DATA))?;
    }

    let mut children = Creates::new("/children/", false, b"", 100, 0);
    for _ in 0..crate::echo::CHILDREN / 100 {
        let mut request = Vec::new();
        children.append(&mut request, 0);
        session.call_ok(request)?;
    }

    session.call(frame::close_session(0)).map(|_| ())
}

/// Creates znodes of 100 bytes, in multis.
pub(crate) fn fill(address: SocketAddr, znodes: u64) -> io::Result<()> {
    create_parents(address, znodes)?;

    let (mut pool, _) = Pool::open(address, ConnectOptions::throttled(4))?;
    let per_multi = 100;
    let mut creates = Creates::new("/fill/", true, &DATA, per_multi, 0);
    let report = pool.run(
        &mut creates,
        Pace::Closed { outstanding: 4 },
        Stop::Count(znodes / per_multi as u64),
    )?;
    if report.errors > 0 {
        return Err(io::Error::other(format!("a create failed with error {}", report.last_error)));
    }
    pool.close()
}

fn create_parents(address: SocketAddr, znodes: u64) -> io::Result<()> {
    let mut session = BlockingSession::open(address)?;
    session.call_ok(frame::create("/fill", b""))?;
    let parents: Vec<String> = Creates::parents("/fill/", znodes).collect();
    for group in parents.chunks(100) {
        session.call_ok(frame::multi_create(group.iter().map(String::as_str), b""))?;
    }
    session.call(frame::close_session(0)).map(|_| ())
}

/// Has a server create a directory with `znodes` znodes below `parent`. It holds one snapshot with
/// all of them, and the log after it.
pub(crate) fn prepare_directory(
    kind: &ServerKind,
    parent: &Path,
    znodes: u64,
) -> io::Result<ScratchDirectory> {
    eprintln!("{} prepares {znodes} znodes", kind.name());
    let server = Server::start(kind, parent)?;
    fill(server.address, znodes)?;
    let directory = server.stop()?;
    let data = directory.path().join("data");
    let newest = snapshots(&data).last().copied();

    // Every start writes a snapshot; Oxkeeper does so after it has begun to serve.
    let mut server = Server::spawn(kind, directory, "")?;
    server.wait_ready(SNAPSHOT_TIMEOUT)?;
    wait_for_snapshot(|| snapshots(&data).last().copied() != newest)?;
    let directory = server.stop()?;

    keep_newest(&data)?;
    Ok(directory)
}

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
