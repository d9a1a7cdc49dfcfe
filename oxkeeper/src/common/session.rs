//! Opens the sessions of the operator tools, and explains why one does not open.

use oxkeeper_base::unpoisoned;
use oxkeeper_driver::client::{FailureCause, LogEvent, State, TLS_UNANSWERED};
use oxkeeper_driver::{Builder, Security, ZooKeeper};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Why there is no session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error("cannot open a session within {} ms", .0.as_millis())]
    TimedOut(Duration),
    /// The connect string is invalid, or authentication or TLS has failed.
    #[error("cannot open a session: {0}")]
    Failed(String),
}

/// Opens a session, and waits until it is authenticated.
///
/// # Errors
/// There is no session within `timeout`, or there will be none.
pub(crate) fn open(
    servers: &str,
    security: Security,
    session_timeout_ms: i32,
    timeout: Duration,
) -> Result<ZooKeeper, OpenError> {
    // The client has the reason only in its log, which it writes before it changes its state.
    let reason = Arc::new(Mutex::new(None));
    let logged = Arc::clone(&reason);
    let on_log = move |_, event: &LogEvent, line: &str| {
        if let Some(text) = security_failure(event, line) {
            *unpoisoned(logged.lock()) = Some(text);
        }
    };
    let session = Builder::new(servers, session_timeout_ms)
        .and_then(|builder| builder.security(security).on_log_event(on_log).start())
        .map_err(|error| OpenError::Failed(error.to_string()))?;

    let state = session.wait_connected(timeout);
    let reason = unpoisoned(reason.lock()).take();
    match reason {
        _ if state.is_connected() => Ok(session),
        Some(reason) => Err(OpenError::Failed(reason)),
        None if state == State::AuthFailed => {
            Err(OpenError::Failed("authentication failed".to_owned()))
        }
        None => Err(OpenError::TimedOut(timeout)),
    }
}

/// Returns the text for the user if a line of the client's log reports a failure of SASL or TLS.
fn security_failure(event: &LogEvent, line: &str) -> Option<String> {
    let failure = match event {
        LogEvent::SaslRejected | LogEvent::SaslFailed => return Some(line.to_owned()),
        LogEvent::ConnectionFailed(failure) => failure,
        _ => return None,
    };
    let reason = match failure.cause {
        FailureCause::TlsUnanswered => TLS_UNANSWERED,
        FailureCause::TlsHandshake => &failure.reason,
        // In TLS 1.3, a server rejects the client's certificate after the client's handshake.
        // That error is not the operating system's, and so has no number.
        FailureCause::Socket if failure.errno == 0 => &failure.reason,
        _ => return None,
    };
    Some(format!("TLS failed with {}: {reason}", failure.server))
}
