//! Reserves file descriptors, so that a flood of connections cannot keep the server from opening
//! data files or quorum connections.
//!
//! The kernel gives a new socket the lowest free number. So that number tells how many descriptors
//! are in use at least, and a port that closes each socket above a bound leaves all higher numbers
//! to others. Nothing has to be counted, and a limit that is changed from outside counts at once.
//!
//! | numbers | clients | four-letter commands | unidentified HTTP and quorum connections |
//! |---|---|---|---|
//! | below the reserve | yes | yes | up to an eighth of the limit |
//! | first half of the reserve | no | yes | up to a sixteenth of the reserve |
//! | third quarter | no | short ones | the same |
//! | last quarter, which is left for files | no | no | one, so that a probe or a member gets in |

use rustix::io::Errno;
use rustix::net::{RecvFlags, Shutdown};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

/// The reserve is this part of the limit. It is less than a fifth, so that the server's health
/// warns, at 80 %, before a client is refused.
const RESERVE_DIVISOR: u64 = 6;
const MAX_RESERVE: u64 = 1024;
/// A port admits this many unidentified connections under any limit, until descriptors run out.
const MIN_UNIDENTIFIED: u64 = 4;

/// The lowest number that an accepted socket has had: about as many are the server's own.
static LOWEST_ACCEPTED: AtomicU64 = AtomicU64::new(u64::MAX);

/// How scarce descriptors were when a socket was accepted.
#[derive(Clone, Copy, Debug)]
pub struct DescriptorHeadroom {
    limit: u64,
    reserve: u64,
    /// The numbers from that of the socket up to the limit.
    left: u64,
}

impl DescriptorHeadroom {
    /// Derives the headroom from the number of a socket that has just been accepted.
    pub fn at(socket: impl AsFd) -> Self {
        let number = u64::from(socket.as_fd().as_raw_fd().unsigned_abs());
        let own = LOWEST_ACCEPTED.fetch_min(number, Ordering::Relaxed).min(number);
        Self::new(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX), own, number)
    }

    fn new(limit: u64, own: u64, number: u64) -> Self {
        // Under a limit that is hardly enough to start, clients still get half of what is left.
        let reserve = (limit / RESERVE_DIVISOR).min(MAX_RESERVE).min(limit.saturating_sub(own) / 2);
        Self { limit, reserve, left: limit.saturating_sub(number) }
    }

    /// Whether the socket may stay open for a client.
    pub fn admits_client(self) -> bool {
        self.left > self.reserve
    }

    /// Whether it may stay open for a four-letter command whose answer may be long.
    pub fn admits_long_command(self) -> bool {
        self.left > self.reserve / 2
    }

    /// Whether only the descriptors for files were left.
    pub fn is_exhausted(self) -> bool {
        self.left <= self.reserve / 4
    }

    /// Returns how many descriptors its port may spend now on connections that it could close for
    /// a new one: `wanted`, unless the limit is low or the reserve has been reached.
    pub fn max_unidentified(self, wanted: usize) -> usize {
        if self.is_exhausted() {
            return 1;
        }
        let share = if self.admits_client() { self.limit / 8 } else { self.reserve / 16 };
        usize::try_from(share.max(MIN_UNIDENTIFIED)).map_or(wanted, |share| share.min(wanted))
    }
}

impl fmt::Display for DescriptorHeadroom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { limit, reserve, .. } = self;
        write!(
            f,
            "the last {reserve} of {limit} file descriptors are reserved for data files, quorum \
             connections and health probes"
        )
    }
}

/// Copies the first bytes that wait in a socket without taking them, and returns their number.
/// `None` if the connection has ended without any.
pub fn peek(socket: impl AsFd, into: &mut [u8]) -> Option<usize> {
    match rustix::net::recv(socket, into, RecvFlags::PEEK | RecvFlags::DONTWAIT) {
        Ok((count, _)) => (count > 0).then_some(count),
        Err(Errno::AGAIN | Errno::INTR) => Some(0),
        Err(_) => None,
    }
}

/// Makes reads return end of file after the bytes that have arrived, as if the peer had closed its
/// side.
pub fn shutdown_read(socket: impl AsFd) {
    // It fails only if the connection has ended.
    let _ = rustix::net::shutdown(socket, Shutdown::Read);
}

/// The descriptor table takes 8 bytes of kernel memory for each entry.
const TABLE_SIZE: u64 = 1 << 16;

/// Grows the table to 65,536 descriptors, or to the hard limit of open files. Call this before the
/// first thread is started.
///
/// The kernel doubles a full table. In a process with threads that takes an RCU grace period, some
/// 10 ms, during which the thread that accepts serves nobody. A failure costs only these pauses,
/// and is ignored.
pub fn reserve_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let count = limit.maximum.map_or(TABLE_SIZE, |max| max.min(TABLE_SIZE));

    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    // The table does not shrink when the descriptor is closed.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), count as i32 - 1);
    let _ = setrlimit(Resource::Nofile, limit);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row: the limit and the server's own descriptors; the first number that is refused to a
    /// client, a command with a long response and any command; the unidentified connections of a
    /// port before the reserve and within it.
    #[test]
    fn scarce_descriptors_reject_clients_before_four_letter_commands() {
        for (limit, own, bounds, unidentified) in [
            (256, 20, [214, 235, 246], [32, 4]),
            (1024, 20, [854, 939, 982], [64, 10]),
            (65_536, 20, [64_512, 65_024, 65_280], [64, 64]),
            (150, 140, [145, 148, 149], [18, 4]),
        ] {
            let at = |number| DescriptorHeadroom::new(limit, own, number);
            let admits = [
                DescriptorHeadroom::admits_client,
                DescriptorHeadroom::admits_long_command,
                |supply: DescriptorHeadroom| !supply.is_exhausted(),
            ];
            assert_eq!(admits.map(|admits| (own..).find(|n| !admits(at(*n)))), bounds.map(Some));
            assert_eq!(
                [own, bounds[0]].map(|number| at(number).max_unidentified(64)),
                unidentified
            );
            assert_eq!(at(bounds[2]).max_unidentified(64), 1);
        }
    }

    #[test]
    fn growing_the_descriptor_table_leaves_the_soft_limit_unchanged() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let limit = Rlimit { current: Some(512), maximum };
        setrlimit(Resource::Nofile, limit).expect("a limit can be lowered");
        reserve_descriptors();
        let status = std::fs::read_to_string("/proc/self/status").expect("Linux has it");
        let size: u64 = status
            .lines()
            .find_map(|line| line.strip_prefix("FDSize:")?.trim().parse().ok())
            .expect("a number");
        assert!(size >= maximum.unwrap_or(TABLE_SIZE).min(TABLE_SIZE), "{size} of {maximum:?}");
        assert_eq!(getrlimit(Resource::Nofile), limit);
    }
}
