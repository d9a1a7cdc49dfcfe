//! Reads the file that decides which of two voters may continue alone (`oraclePath`).

use super::Peers;
use crate::peers::timers::MAX_SLEEP_MS;
use log::{info, warn};
use oxkeeper_replica::core::Input;
use std::fs::File;
use std::io::Read as _;

/// The file that decides for an ensemble of two (`oraclePath`).
#[derive(Default)]
pub(super) struct Oracle {
    decision: Option<bool>,
    read_again_ms: u64,
}

impl Peers {
    /// Reads the oracle's file at least once in [`MAX_SLEEP_MS`], and at once if `is_needed`.
    /// As in Java, a file that cannot be read says no.
    pub(super) fn ask_oracle(&mut self, now_ms: u64, is_needed: bool) {
        let Some(path) = &self.ensemble.options.oracle_path else { return };
        if !is_needed && now_ms < self.oracle.read_again_ms {
            return;
        }
        self.oracle.read_again_ms = now_ms + MAX_SLEEP_MS;
        let mut first = [0];
        let read = File::open(path).and_then(|mut file| file.read(&mut first));
        let decision = Some(matches!(read, Ok(1)) && first[0] == b'1');
        if self.oracle.decision != decision {
            match read {
                Ok(_) => info!("The oracle {} says {}", path.display(), decision == Some(true)),
                Err(error) => warn!("The oracle {} cannot be read: {error}", path.display()),
            }
            self.oracle.decision = decision;
            self.inputs.push(Input::Oracle { answer: decision });
        }
    }
}
