//! Holds back requests until the client has connected, or has tried every server.
//!
//! Like ZooKeeper's clients, the driver fails pending requests after each failed connection
//! attempt. Without this wait, a single command would fail at random whenever one listed server is
//! down. Connection errors are reported only if all attempts fail.
//!
//! A *round* is one connection attempt to each server address.

use crate::servers::query;
use crate::terminal::console::Console;
use crate::terminal::interrupt;
use oxkeeper_base::unpoisoned;
use oxkeeper_driver::client::{
    ConnectionFailure, FailureCause, Level, LogEvent, State, TLS_UNANSWERED,
};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// How long after the start of a session the shell's prompt waits for the connection.
const PROMPT_WAIT: Duration = Duration::from_secs(1);
/// The limit on the wait for a session's last event, whose output may block.
const LAST_EVENT_WAIT: Duration = Duration::from_secs(5);

/// Follows the events and the log of a session until it has a connection.
pub(crate) struct InitialConnect {
    progress: Mutex<Progress>,
    changed: Condvar,
    console: Arc<Console>,
    start: Instant,
}

#[derive(Default)]
struct Progress {
    has_connected: bool,
    /// Whether the session has expired, was closed or has failed to authenticate.
    has_ended: bool,
    /// Whether all addresses have failed, so that requests no longer wait.
    have_all_failed: bool,
    is_first_round_over: bool,
    /// The problems that have not been reported yet.
    unreported: Vec<Problem>,
    /// The reasons that have been printed, so that none is printed twice.
    reported: BTreeSet<String>,
}

/// A warning or an error of the client before its first connection.
enum Problem {
    /// An attempt to connect has failed.
    Attempt(ConnectionFailure),
    /// Any other problem, with its log line.
    Other(String),
}

impl Problem {
    fn is_timeout(&self) -> bool {
        matches!(self, Self::Attempt(failure) if failure.cause == FailureCause::TimedOut)
    }

    /// Returns the text for the user. It may query the server.
    fn into_reason(self) -> String {
        let ConnectionFailure { server, cause, errno, reason } = match self {
            Self::Attempt(failure) => failure,
            Self::Other(line) => return line,
        };

        // The driver reports the end of the stream as `EHOSTDOWN`, like the C client.
        let is_closed_by_server = errno == Errno::HOSTDOWN.raw_os_error();
        let is_misunderstood =
            matches!(cause, FailureCause::Protocol | FailureCause::UnexpectedResponse);
        if cause == FailureCause::TlsUnanswered {
            format!("{server}: {TLS_UNANSWERED}")
        } else if is_closed_by_server || is_misunderstood {
            // The connection was made, and ended without a session.
            query::diagnose_session_failure(&server)
        } else {
            format!("{server}: {}", reason.split(')').next().unwrap_or_default())
        }
    }
}

impl Progress {
    /// Ends a round, and returns whether requests should wait for another. They do after a first
    /// round with several attempts of which one timed out: each address got only a share of the
    /// session timeout, so that server may just be slow.
    fn end_round(&mut self) -> bool {
        let is_first = !std::mem::replace(&mut self.is_first_round_over, true);
        let attempts =
            self.unreported.iter().filter(|it| matches!(it, Problem::Attempt(_))).count();
        is_first && attempts > 1 && self.unreported.iter().any(Problem::is_timeout)
    }
}

impl InitialConnect {
    /// Creates the state of a session that has not tried yet.
    pub(crate) fn new(console: Arc<Console>) -> Self {
        Self { progress: Mutex::default(), changed: Condvar::new(), console, start: Instant::now() }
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
    pub(crate) fn note_log(&self, level: Level, event: &LogEvent, line: &str) {
        let mut progress = self.progress();
        if level > Level::Warn || progress.has_connected {
            return;
        }

        let have_all_failed = match event {
            LogEvent::RoundFailed => !progress.end_round(),
            LogEvent::ConnectionFailed(failure) => {
                progress.unreported.push(Problem::Attempt(failure.clone()));
                progress.is_first_round_over && failure.cause == FailureCause::TimedOut
            }
            LogEvent::HostUnresolved => {
                progress.unreported.push(Problem::Other(line.to_owned()));
                false
            }
            // These are TLS or authentication errors, which trying another server will not fix.
            _ => {
                progress.unreported.push(Problem::Other(line.to_owned()));
                self.report(&mut progress);
                false
            }
        };

        if have_all_failed {
            self.report(&mut progress);
            progress.have_all_failed = true;
            self.changed.notify_all();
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

    /// Waits briefly for the first connection, so that the prompt can show it.
    pub(crate) fn wait_for_prompt(&self) {
        drop(self.wait_until(self.progress(), |progress| {
            progress.have_all_failed || self.start.elapsed() >= PROMPT_WAIT
        }));
    }

    /// Waits until the event of a session that has ended is printed. The driver may complete the
    /// failed request first, and the process could then exit without the event.
    pub(crate) fn wait_for_last_event(&self) {
        let is_missing = |progress: &mut Progress| !progress.has_ended;
        drop(self.changed.wait_timeout_while(self.progress(), LAST_EVENT_WAIT, is_missing));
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
        for problem in std::mem::take(&mut progress.unreported) {
            // This may query the server, and the command waits for the `progress` lock
            // meanwhile. So a signal must be able to abandon the query.
            let Some(reason) = interrupt::run(move || problem.into_reason()) else { return };
            if progress.reported.insert(reason.clone()) {
                self.console.error(&format!("oxkeeper cli: {reason}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(cause: FailureCause, reason: &str) -> ConnectionFailure {
        let server = "127.0.0.1:1".to_owned();
        ConnectionFailure { server, cause, errno: 0, reason: reason.to_owned() }
    }

    #[test]
    fn connection_errors_are_shortened() {
        let refused = Problem::Attempt(attempt(FailureCause::Socket, "Connection refused"));
        assert_eq!(refused.into_reason(), "127.0.0.1:1: Connection refused");

        let plaintext = Problem::Attempt(attempt(FailureCause::TlsUnanswered, "Host is down"));
        assert_eq!(plaintext.into_reason(), format!("127.0.0.1:1: {TLS_UNANSWERED}"));
    }

    #[test]
    fn requests_wait_for_a_second_round_only_if_one_of_several_attempts_timed_out() {
        use FailureCause::{Socket, TimedOut};

        for (causes, waits) in
            [(&[Socket, TimedOut][..], true), (&[Socket, Socket], false), (&[TimedOut], false)]
        {
            let unreported = causes.iter().map(|it| Problem::Attempt(attempt(*it, ""))).collect();
            let mut progress = Progress { unreported, ..Progress::default() };
            assert_eq!([progress.end_round(), progress.end_round()], [waits, false], "{causes:?}");
        }
    }
}
