//! The kernel's table of this process's descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;

/// The table takes 8 bytes of the kernel's memory for each.
const RESERVED: u64 = 1 << 16;

/// Grows the table to 65,536 descriptors, or to the hard limit of open files. Call this before the
/// first thread is started.
///
/// The kernel doubles a full table. In a process with threads that takes an RCU grace period, some
/// 10 ms, during which the thread that accepts serves nobody. A failure costs only these pauses,
/// and is ignored.
pub fn reserve_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let count = limit.maximum.map_or(RESERVED, |most| most.min(RESERVED));
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    // The table does not shrink when the descriptor is closed.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), count as i32 - 1);
    let _ = setrlimit(Resource::Nofile, limit);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_grows_beyond_the_soft_limit_which_stays() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let limit = Rlimit { current: Some(512), maximum };
        setrlimit(Resource::Nofile, limit).expect("a limit can be lowered");
        reserve_descriptors();
        let status = std::fs::read_to_string("/proc/self/status").expect("Linux has it");
        let size: u64 = status
            .lines()
            .find_map(|line| line.strip_prefix("FDSize:")?.trim().parse().ok())
            .expect("a number");
        assert!(size >= maximum.unwrap_or(RESERVED).min(RESERVED), "{size} of {maximum:?}");
        assert_eq!(getrlimit(Resource::Nofile), limit);
    }
}
