//! The signals that end the server.

use crate::system::failure::Failure;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::sync::OnceLock;

/// Catches SIGTERM, SIGINT and SIGHUP from now on. As in Java, the last two stay ignored if the
/// server was started so, with `nohup` or in the background of a script.
///
/// # Errors
/// The system refuses it.
pub fn catch() -> Result<Signals, Failure> {
    static IGNORED: OnceLock<u64> = OnceLock::new();
    // Read once: after a restore our own handlers are there already.
    let ignored = *IGNORED.get_or_init(|| {
        ignored_signals(&std::fs::read_to_string("/proc/self/status").unwrap_or_default())
    });
    let is_ignored = move |signal: i32| ignored >> (signal - 1) & 1 == 1;
    let signals = [SIGTERM, SIGINT, SIGHUP]
        .into_iter()
        .filter(|&signal| signal == SIGTERM || !is_ignored(signal));
    Signals::new(signals).map_err(Failure::of("cannot wait for signals"))
}

/// Returns the mask of ignored signals in the text of `/proc/self/status`, signal 1 in the lowest
/// bit; 0 if there is none.
fn ignored_signals(status: &str) -> u64 {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_status() {
        let status = |mask: &str| {
            format!(
                "Name:\toxkeeper\nSigBlk:\tffffffffffffffff\nSigIgn:\t{mask}\nSigCgt:\t\
                 0000000000004000\n"
            )
        };
        for (text, expected) in [
            (status("0000000000000000"), 0),
            (status("0000000000001003"), 1 << (SIGHUP - 1) | 1 << (SIGINT - 1) | 1 << 12),
            (status("nonsense"), 0),
            (String::new(), 0),
        ] {
            assert_eq!(ignored_signals(&text), expected, "{text}");
        }
    }
}
