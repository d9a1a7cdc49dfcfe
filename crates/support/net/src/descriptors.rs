//! Reserves file descriptors, so that a flood of connections cannot keep the server from opening
//! data files or quorum connections.
//!
//! The *reserve* is the highest descriptor numbers below the limit of open files. The kernel gives
//! a new socket the lowest free number, so all lower numbers are in use. A listener that closes
//! each new socket whose number is above some bound therefore leaves the higher numbers to other
//! uses. Nothing has to be counted, and a limit that another process changes takes effect at once.
//!
//! A connection is *unidentified* while the server does not know its peer or purpose, and may close
//! it to make room for a new one. The table shows which connections may keep which numbers:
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

/// The reserve is the limit divided by this number. It is less than 20 % of the limit, so that the
/// health check, which warns at 80 % usage, warns before a client is refused.
const RESERVE_DIVISOR: u64 = 6;
const MAX_RESERVE: u64 = 1024;
/// A port admits this many unidentified connections under any limit, until descriptors run out.
const MIN_UNIDENTIFIED: u64 = 4;

/// The lowest number that any accepted socket has had. It approximates how many descriptors the
/// server needs without any connection.
static LOWEST_ACCEPTED: AtomicU64 = AtomicU64::new(u64::MAX);

/// How scarce descriptors were when a socket was accepted.
#[derive(Clone, Copy, Debug)]
pub struct DescriptorHeadroom {
    /// The soft limit of open files.
    limit: u64,
    /// The size of the reserve, in descriptors.
    reserve: u64,
    /// The limit minus the socket's number: at most this many descriptors were free.
    left: u64,
}

impl DescriptorHeadroom {
    /// Derives the headroom from the number of a socket that has just been accepted.
    pub fn at(socket: impl AsFd) -> Self {
        let number = u64::from(socket.as_fd().as_raw_fd().unsigned_abs());
        let baseline = LOWEST_ACCEPTED.fetch_min(number, Ordering::Relaxed).min(number);
        Self::new(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX), baseline, number)
    }

    /// `baseline` is the number of descriptors that the server needs without any connection.
    fn new(limit: u64, baseline: u64, number: u64) -> Self {
        // Under a limit that is hardly enough to start, clients still get half of what is left.
        let reserve =
            (limit / RESERVE_DIVISOR).min(MAX_RESERVE).min(limit.saturating_sub(baseline) / 2);
        Self { limit, reserve, left: limit.saturating_sub(number) }
    }

    /// Whether the socket may stay open for a client.
    pub fn admits_client(self) -> bool {
        self.left > self.reserve
    }

    /// Whether the socket may stay open for a four-letter command whose response may be long.
    pub fn admits_long_command(self) -> bool {
        self.left > self.reserve / 2
    }

    /// Whether the socket's number is in the last quarter of the reserve, which is kept for files.
    pub fn is_exhausted(self) -> bool {
        self.left <= self.reserve / 4
    }

    /// Returns how many descriptors the listener that accepted the socket may use now for
    /// unidentified connections: `wanted`, or fewer if the limit is low or the reserve is in use.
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

/// Copies the first received bytes of a socket without consuming them, and returns their number,
/// which is 0 if none has arrived yet. Returns `None` at end of file and after a connection error.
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
    // The call fails only if the connection is already closed.
    let _ = rustix::net::shutdown(socket, Shutdown::Read);
}

/// The number of entries to which the kernel's descriptor table is grown. Each entry takes 8 bytes
/// of kernel memory.
const TABLE_SIZE: u64 = 1 << 16;

/// Grows the kernel's descriptor table to 65,536 descriptors, or to the hard limit of open files.
/// Call this before the first thread is started.
///
/// The kernel doubles a full table. In a process with threads that takes an RCU grace period, some
/// 10 ms, during which the thread that calls `accept` is blocked and serves no client. Errors are
/// ignored here, because they cause only those pauses.
pub fn reserve_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let count = limit.maximum.map_or(TABLE_SIZE, |max| max.min(TABLE_SIZE));

    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    // Duplicating a descriptor to the highest number grows the table. That number must be below the
    // soft limit, which is raised for this call. The duplicate is closed at once, but the table
    // never shrinks.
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
