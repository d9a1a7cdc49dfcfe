//! Holds back requests until the client has connected, or has tried every server.
//!
//! Like ZooKeeper's clients, the driver fails pending requests after each failed connection
//! attempt. Without this wait, a single command would fail at random whenever one listed server is
//! down. Connection errors are reported only if all attempts fail.
//!
//! A *round* is one connection attempt to each server address. This module learns about attempts
//! and rounds from the driver's log lines.

use crate::console::Console;
use crate::interrupt;
use crate::query;
use oxkeeper_base::unpoisoned;
use oxkeeper_driver::client::{Level, State, TLS_UNANSWERED};
use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// How the client's log line begins when all addresses have failed.
const ALL_HAVE_FAILED: &str = "Delaying connection";
/// Part of the client's log line for an address that has not answered in time.
const TIMED_OUT: &str = " timed out (";

/// Follows the events and the log of a session until it has a connection.
pub(crate) struct InitialConnect {
    progress: Mutex<Progress>,
    changed: Condvar,
    console: Arc<Console>,
}

#[derive(Default)]
struct Progress {
    has_connected: bool,
    /// Whether the session has expired, was closed or has failed to authenticate.
    has_ended: bool,
    /// Whether all addresses have failed, so that requests no longer wait.
    have_all_failed: bool,
    is_first_round_over: bool,
    /// The log lines of failed attempts that have not been reported yet.
    unreported: Vec<String>,
    /// The reasons that have been printed, so that none is printed twice.
    reported: BTreeSet<String>,
}

impl Progress {
    /// Ends a round, and returns whether requests should wait for another. They do after a first
    /// round with several attempts of which one timed out: each address got only a share of the
    /// session timeout, so that server may just be slow.
    fn end_round(&mut self) -> bool {
        let is_first = !std::mem::replace(&mut self.is_first_round_over, true);
        let mut attempts = self.unreported.iter().filter(|line| line.starts_with("Socket "));
        is_first && attempts.clone().count() > 1 && attempts.any(|line| line.contains(TIMED_OUT))
    }
}

impl InitialConnect {
    /// Creates the state of a session that has not tried yet.
    pub(crate) fn new(console: Arc<Console>) -> Self {
        Self { progress: Mutex::default(), changed: Condvar::new(), console }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        unpoisoned(self.progress.lock())
    }

    /// Returns whether there was a connection at any time.
    pub(crate) fn has_connected(&self) -> bool {
        self.progress().has_connected
    }

    /// Notes the state of an event.
    pub(crate) fn note_state(&self, state: State) {
        let mut progress = self.progress();
        progress.has_connected |= state.is_connected();
        progress.has_ended |= state.is_over();
        self.changed.notify_all();
    }

    /// Notes a line of the client's log. After the first connection it would disturb the user's
    /// output, and is dropped.
    pub(crate) fn note_log(&self, level: Level, line: &str) {
        let mut progress = self.progress();
        if level > Level::Warn || progress.has_connected {
            return;
        }

        let is_round_over = line.starts_with(ALL_HAVE_FAILED);
        if !is_round_over {
            progress.unreported.push(line.to_owned());
        } else if progress.end_round() {
            return;
        }

        if is_round_over || (progress.is_first_round_over && line.contains(TIMED_OUT)) {
            self.report(&mut progress);
            progress.have_all_failed = true;
            self.changed.notify_all();
            return;
        }

        // Other lines are TLS or authentication errors, which trying another server will not fix.
        if !line.starts_with("Socket ") && !line.starts_with("could not resolve ") {
            self.report(&mut progress);
        }
    }

    /// Waits until the client has connected or all addresses have failed, and returns whether the
    /// caller may submit its request. Returns false if the attempts fail, or a signal arrives,
    /// during this wait. If they had failed before, returns true at once, and the request waits for
    /// the client's next attempt.
    pub(crate) fn wait(&self) -> bool {
        let progress = self.progress();
        if progress.have_all_failed {
            return true;
        }
        let progress = self.wait_until(progress, |progress| progress.have_all_failed);
        progress.has_connected || progress.has_ended
    }

    /// Waits for a connection, through any number of rounds. Returns whether there is one.
    pub(crate) fn wait_for_connection(&self, timeout: Duration) -> bool {
        let start = Instant::now();
        let mut progress = self.wait_until(self.progress(), |_| start.elapsed() >= timeout);
        if !progress.has_connected {
            self.report(&mut progress);
        }
        progress.has_connected
    }

    /// Waits for a connection, the end of the session, a signal, or the condition.
    fn wait_until<'a>(
        &self,
        mut progress: MutexGuard<'a, Progress>,
        is_done: impl Fn(&Progress) -> bool,
    ) -> MutexGuard<'a, Progress> {
        while !(progress.has_connected
            || progress.has_ended
            || interrupt::is_pending()
            || is_done(&progress))
        {
            progress = unpoisoned(self.changed.wait_timeout(progress, interrupt::POLL_INTERVAL)).0;
        }
        progress
    }

    fn report(&self, progress: &mut Progress) {
        for line in std::mem::take(&mut progress.unreported) {
            // `reason` may query the server, and the command waits for the `progress` lock
            // meanwhile. So a signal must be able to abandon the query.
            let Some(reason) = interrupt::run(move || reason(&line)) else { return };
            if progress.reported.insert(reason.clone()) {
                self.console.error(&format!("oxkeeper cli: {reason}"));
            }
        }
    }
}

/// Returns the reason for a failed connection from a line of the client's log.
fn reason(line: &str) -> String {
    // `Socket 127.0.0.1:1 zk retcode=-4, errno=111(Connection refused): ...`
    let socket = line.strip_prefix("Socket ").and_then(|rest| rest.split_once(" zk retcode="));
    let system = socket
        .and_then(|(server, rest)| Some((server, rest.split_once('(')?.1.split_once(')')?.0)));
    match system {
        Some((server, _)) if line.ends_with(TLS_UNANSWERED) => {
            format!("{server}: {TLS_UNANSWERED}")
        }
        // The connection was made, and ended without a session.
        Some((server, "Success" | "Host is down")) => query::diagnose_session_failure(server),
        Some((server, text)) => format!("{server}: {text}"),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_errors_are_shortened() {
        for (line, short) in [
            (
                "Socket 127.0.0.1:1 zk retcode=-4, errno=111(Connection refused): server refused",
                "127.0.0.1:1: Connection refused",
            ),
            ("could not resolve nobody.invalid:1", "could not resolve nobody.invalid:1"),
        ] {
            assert_eq!(reason(line), short);
        }
    }
}
