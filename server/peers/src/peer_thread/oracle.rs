//! Reads the file that decides which of two voters may continue alone (`oraclePath`).

use crate::timers::MAX_SLEEP_MS;
use log::{info, warn};
use oxkeeper_replica::core::Input;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

#[derive(Default)]
pub(super) struct Oracle {
    /// Whether this server may continue alone, which is so if the file begins with `1`. `None`
    /// until the file has been read.
    decision: Option<bool>,
    next_read_ms: u64,
}

impl Oracle {
    /// Reads the file every [`MAX_SLEEP_MS`], and at once if `is_needed`. Returns the input for the
    /// core if the decision has changed.
    pub(super) fn poll(&mut self, path: &Path, now_ms: u64, is_needed: bool) -> Option<Input> {
        if !is_needed && now_ms < self.next_read_ms {
            return None;
        }
        self.next_read_ms = now_ms + MAX_SLEEP_MS;

        // As in ZooKeeper, a file that cannot be read says no.
        let mut first = [0];
        let read = File::open(path).and_then(|mut file| file.read(&mut first));
        let decision = matches!(read, Ok(1)) && first[0] == b'1';
        let previous = self.decision.replace(decision);
        if previous == Some(decision) {
            return None;
        }

        match read {
            Ok(_) => info!("The oracle {} says {}", path.display(), decision),
            Err(error) => warn!("The oracle {} cannot be read: {error}", path.display()),
        }
        Some(Input::Oracle { answer: Some(decision) })
    }
}
