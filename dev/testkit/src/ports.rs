//! Reserves ports for servers that start later: free, given to no other caller, and not used by
//! outgoing connections in the meantime.
//!
//! A port chosen by the kernel lies in the range of outgoing connections, so it may be taken before
//! a server binds it. These ports lie below that range. They are reserved in blocks: a process owns
//! a block while it holds a lock on the block's file in the temporary directory, and the kernel
//! releases the lock when the process ends. All users share these files, as they share the ports.

use rustix::fs::{FlockOperation, flock};
use socket2::{Domain, Socket, Type};
use std::fs::{self, File, Permissions};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Lower ports belong to well-known programs or are named by tests.
const FIRST: u16 = 24_000;

/// Ports of a block. Each block costs one open file.
const BLOCK: u16 = 40;

/// Linux's default for the first port of outgoing connections.
const DEFAULT_EPHEMERAL_START: u16 = 32_768;

struct Ports {
    /// Blocks that this process owns, with their locked files.
    blocks: Vec<(Range<u16>, File)>,
    /// Unused ports of the newest block.
    left: Range<u16>,
    /// Number of own blocks used again because no other was free.
    reused: usize,
}

static PORTS: Mutex<Ports> = Mutex::new(Ports { blocks: Vec::new(), left: 0..0, reused: 0 });

/// Returns a free loopback port that no other call gets, in any process, before this process ends.
///
/// # Errors
/// If the locks cannot be created, or no port is free.
pub fn free_port() -> io::Result<u16> {
    let mut ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    ports.next(&std::env::temp_dir().join("oxkeeper-ports"), FIRST..ephemeral_start())
}

impl Ports {
    fn next(&mut self, directory: &Path, all: Range<u16>) -> io::Result<u16> {
        // Enough to try each port and block, and own blocks once more.
        for _ in 0..=4 * all.len() {
            let Some(port) = self.left.next() else {
                self.left = self.block(directory, all.clone())?;
                continue;
            };
            // A program that does not use these locks may listen there.
            if is_free(port)? {
                return Ok(port);
            }
        }
        Err(io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            format!("no port from {} to {} is free", all.start, all.end),
        ))
    }

    /// Reserves a free block, or reuses an own one if there is none.
    fn block(&mut self, directory: &Path, all: Range<u16>) -> io::Result<Range<u16>> {
        create_shared_directory(directory)?;
        for first in all.clone().step_by(usize::from(BLOCK)) {
            if self.blocks.iter().any(|(block, _)| block.start == first) {
                continue;
            }
            let file = match open_lock(&directory.join(first.to_string())) {
                // Another user has just created it, and is about to take the block.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => continue,
                file => file?,
            };
            if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
                let block = first..all.end.min(first + BLOCK);
                self.blocks.push((block.clone(), file));
                return Ok(block);
            }
        }

        self.reused += 1;
        let own = self
            .blocks
            .get((self.reused - 1) % self.blocks.len().max(1))
            .map(|(block, _)| block.clone());
        own.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::AddrNotAvailable,
                "other processes own all blocks of ports",
            )
        })
    }
}

/// Returns whether a server could listen on a port.
///
/// The probe binds and does not listen. A child that another thread is starting holds a copy of the
/// socket until its `exec`, and a listening copy would keep the server from binding.
fn is_free(port: u16) -> io::Result<bool> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    Ok(socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into()).is_ok())
}

/// Creates a directory in which, as in `/tmp`, every user can create files.
fn create_shared_directory(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    // Only the owner may do this, and has done it.
    let _ = fs::set_permissions(directory, Permissions::from_mode(0o1777));
    Ok(())
}

/// Opens a lock file that may belong to another user.
fn open_lock(path: &Path) -> io::Result<File> {
    match File::create_new(path) {
        Ok(file) => {
            file.set_permissions(Permissions::from_mode(0o644))?;
            Ok(file)
        }
        // `flock` needs no write access. With `fs.protected_regular`, even root may not open
        // another user's file in a sticky directory with `O_CREAT`.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => File::open(path),
        Err(error) => Err(error),
    }
}

/// Returns the beginning of the range of outgoing connections.
fn ephemeral_start() -> u16 {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let first = range.split_whitespace().next().and_then(|first| first.parse().ok());
    // Falls back to the usual value if there is no space below.
    first.filter(|first| *first > FIRST + BLOCK).unwrap_or(DEFAULT_EPHEMERAL_START)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn none() -> Ports {
        Ports { blocks: Vec::new(), left: 0..0, reused: 0 }
    }

    #[test]
    fn two_processes_never_reserve_the_same_port() {
        let scratch = tempfile::tempdir().expect("a directory");
        // Each value acts as a process, since a lock belongs to the open file.
        let (mut one, mut other) = (none(), none());
        let all = FIRST..FIRST + 2 * BLOCK;
        let mut given = Vec::new();
        for _ in 0..BLOCK / 4 {
            given.extend(
                [&mut one, &mut other]
                    .map(|ports| ports.next(scratch.path(), all.clone()).expect("free")),
            );
        }
        let mut different = given.clone();
        different.sort_unstable();
        different.dedup();
        assert_eq!(different.len(), given.len(), "{given:?}");
        assert!(given.iter().all(|port| all.contains(port)));
        // A third process gets ports only when another has ended.
        let mut third = none();
        assert_eq!(
            third.next(scratch.path(), all.clone()).map_err(|error| error.kind()),
            Err(io::ErrorKind::AddrNotAvailable)
        );
        drop(one);
        assert!(third.next(scratch.path(), all).is_ok());
    }

    #[test]
    fn every_user_can_create_and_open_port_lock_files() {
        let scratch = tempfile::tempdir().expect("a directory");
        let directory = scratch.path().join("locks");
        none().block(&directory, FIRST..FIRST + BLOCK).expect("a block");
        let mode = |path: &Path| fs::metadata(path).expect("created").permissions().mode() & 0o7777;
        assert_eq!([mode(&directory), mode(&directory.join(FIRST.to_string()))], [0o1777, 0o644]);
    }

    #[test]
    fn used_ports_are_skipped_and_own_ports_are_reused() {
        let scratch = tempfile::tempdir().expect("a directory");
        let port = free_port().expect("a port");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("it is free");
        let mut ports = none();
        let mut next = || ports.next(scratch.path(), port..port + 1).map_err(|error| error.kind());
        assert_eq!(next(), Err(io::ErrorKind::AddrNotAvailable));
        drop(listener);
        assert_eq!([next(), next()], [Ok(port), Ok(port)]);
    }

    #[test]
    fn reserved_ports_are_below_the_ephemeral_range() {
        let port = free_port().expect("a port");
        assert!((FIRST..ephemeral_start()).contains(&port), "{port}");
        let chosen = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .and_then(|listener| listener.local_addr())
            .expect("bound")
            .port();
        assert!(chosen >= ephemeral_start(), "{chosen} is below {}", ephemeral_start());
    }
}
