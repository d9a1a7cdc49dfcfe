//! Errors with zkCli's messages and exit codes.

use crate::formats::path::PathError;
use oxkeeper_base::failure::EXIT_INVALID_INVOCATION;
use oxkeeper_java_text::commons_cli::ParseError;
use oxkeeper_proto::ErrorCode;

/// The error of an interrupted request that has changed nothing. No server uses this code.
pub(crate) const CANCELLED: ErrorCode = ErrorCode(-1000);
/// The error of an interrupted request that the server may still execute.
pub(crate) const ABANDONED: ErrorCode = ErrorCode(-1001);
/// The beginning of the message of an interrupted command.
pub(crate) const INTERRUPTED_MESSAGE: &str = "Interrupted by a signal";

/// The exit code of an interrupted command, as in a Unix shell.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;

/// Data of this length or more are near the default `jute.maxbuffer`.
pub(crate) const LARGE_REQUEST_BYTES: usize = 1_000_000;

/// An error of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The command prints a message. A shell continues.
    Refused {
        /// Message for standard error.
        message: String,
        /// Exit code of the process if this was its only command.
        exit_code: u8,
        /// Code and path of a failed request.
        error: Option<(ErrorCode, Option<String>)>,
        origin: Origin,
    },
    /// An exception that Java's client does not catch, with its name and message. The process exits
    /// with 1, except on a terminal.
    Uncaught(String),
    /// A signal has stopped the command. The text says what was done and what is unknown.
    Interrupted(String),
    /// The command has printed zkCli's message already, and exits with 1. A shell continues.
    Reported,
}

/// Who has refused a command, which decides whether a script can still succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The client, as zkCli does.
    Client,
    /// The client, unlike zkCli. A script that has skipped such a line exits with 1.
    Oxkeeper,
    /// The server, or the state of its znodes. Idempotent scripts continue after such errors.
    Server,
}

impl From<ParseError> for Failure {
    fn from(error: ParseError) -> Self {
        Self::refused(error.as_exception())
    }
}

impl Failure {
    /// Creates a failure with exit code 1.
    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::new(message.into(), 1, Origin::Client)
    }

    /// Creates a failure with exit code 1 for a line that zkCli would not refuse.
    pub(crate) fn skipped(message: impl Into<String>) -> Self {
        Self::new(message.into(), 1, Origin::Oxkeeper)
    }

    /// Creates a failure that has no request's error code.
    pub(crate) fn new(message: String, exit_code: u8, origin: Origin) -> Self {
        Self::Refused { message, exit_code, error: None, origin }
    }

    /// Marks a refusal by the client as one that zkCli does not make.
    pub(crate) fn into_skipped(mut self) -> Self {
        if let Self::Refused { origin: origin @ Origin::Client, .. } = &mut self {
            *origin = Origin::Oxkeeper;
        }
        self
    }

    /// Creates the failure for an invalid client configuration, with zkCli's exit code.
    pub(crate) fn invalid_invocation(message: String) -> Self {
        Self::new(message, EXIT_INVALID_INVOCATION, Origin::Client)
    }

    /// Creates the failure for an invalid option of a command that zkCli does not have.
    pub(crate) fn invalid_option(command: &str, error: &ParseError) -> Self {
        Self::refused(format!("{error}. See `help {command}`."))
    }

    /// Creates the failure for an unknown command, with exit code 127 as in shells.
    pub(crate) fn unknown_command(message: String) -> Self {
        Self::new(message, 127, Origin::Client)
    }

    /// Creates the failure for an uncaught exception of the package `java.lang`.
    pub(crate) fn uncaught(exception: &str, message: &str) -> Self {
        Self::Uncaught(format!("java.lang.{exception}: {message}"))
    }

    /// Adds the likely cause to a connection that was lost while data of this length were sent.
    pub(crate) fn with_size_hint(mut self, bytes: usize) -> Self {
        if let Self::Refused { message, error: Some((ErrorCode::CONNECTION_LOSS, _)), .. } =
            &mut self
            && bytes >= LARGE_REQUEST_BYTES
        {
            *message += &format!(
                ". This znode has {bytes} bytes; servers close the connection if a request \
                 exceeds jute.maxbuffer (default 1048575)"
            );
        }
        self
    }

    /// Adds where to find the reason for a rejected `reconfig`, which the reply does not contain.
    pub(crate) fn with_reconfig_hint(mut self) -> Self {
        if let Self::Refused { message, error: Some((ErrorCode::BAD_ARGUMENTS, _)), .. } = &mut self
        {
            *message += "the leader rejected the new configuration. Its log has the reason; \
                         Oxkeeper's line contains \"Reconfiguration rejected\". Check that each \
                         new server has the form server.N=host:port:port;clientPort and its own \
                         address, and that enough participants remain.";
        }
        self
    }

    /// Returns the message for standard error.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::Refused { message, .. } => message.clone(),
            Self::Interrupted(summary) => format!("{INTERRUPTED_MESSAGE}. {summary}."),
            Self::Uncaught(exception) => format!("Exception in thread \"main\" {exception}"),
            Self::Reported => String::new(),
        }
    }

    /// Returns the exit code of the process.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Refused { exit_code, .. } => *exit_code,
            Self::Uncaught(_) | Self::Reported => 1,
            Self::Interrupted(_) => EXIT_INTERRUPTED,
        }
    }
}

/// An error of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The path is invalid, and nothing was sent.
    Path(PathError),
    /// The server has refused the request, or the connection was lost. With the path that Java's
    /// exception names.
    Keeper(ErrorCode, Option<String>),
}

impl CallError {
    /// Returns whether the request has failed with this code.
    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Keeper(found, _) if *found == code)
    }

    /// Returns whether the request got no reply, so that the server may have executed it.
    pub(crate) fn is_result_unknown(&self) -> bool {
        self.is(ErrorCode::CONNECTION_LOSS)
            || self.is(ErrorCode::SESSION_EXPIRED)
            || self.is(ABANDONED)
    }

    /// Returns the code if the error concerns only the znode that was read, so that a walk can
    /// continue. BadArguments means that the server has a name that clients may not send.
    ///
    /// # Errors
    /// Any other error, unchanged.
    pub(crate) fn into_unreadable(self) -> Result<ErrorCode, Self> {
        match self {
            Self::Keeper(
                code @ (ErrorCode::NO_NODE | ErrorCode::NO_AUTH | ErrorCode::BAD_ARGUMENTS),
                _,
            ) => Ok(code),
            error => Err(error),
        }
    }

    /// Returns the message of Java's exception.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Path(error) => error.to_string(),
            Self::Keeper(code, path) => {
                let path = path.as_deref().filter(|path| !path.is_empty());
                format!(
                    "KeeperErrorCode = {}{}",
                    code_text(*code),
                    path.map(|path| format!(" for {path}")).unwrap_or_default()
                )
            }
        }
    }
}

impl From<PathError> for CallError {
    fn from(error: PathError) -> Self {
        Self::Path(error)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let text = error.text();
        match error {
            CallError::Path(_) => Self::refused(text),
            CallError::Keeper(CANCELLED | ABANDONED, _) => Self::refused(INTERRUPTED_MESSAGE),
            CallError::Keeper(code, path) => {
                let message = match (zkcli_message(code), &path) {
                    (Some(ZkCliMessage::WithPath(text)), path) => {
                        format!("{text}: {}", path.as_deref().unwrap_or("null"))
                    }
                    (Some(ZkCliMessage::Alone(text)), _) => text.to_owned(),
                    (None, _) => text,
                };
                // The client refuses an empty ACL itself, and then names no path.
                let is_unsent = code == ErrorCode::INVALID_ACL && path.is_none();
                let origin = if is_unsent { Origin::Client } else { Origin::Server };
                Self::Refused { message, exit_code: 1, error: Some((code, path)), origin }
            }
        }
    }
}

/// A message of zkCli, with or without the path.
enum ZkCliMessage {
    WithPath(&'static str),
    Alone(&'static str),
}

/// Returns zkCli's own message for an error, if there is one.
fn zkcli_message(code: ErrorCode) -> Option<ZkCliMessage> {
    Some(match code {
        ErrorCode::NO_NODE => ZkCliMessage::WithPath("Node does not exist"),
        ErrorCode::NO_CHILDREN_FOR_EPHEMERALS => {
            ZkCliMessage::WithPath("Ephemerals cannot have children")
        }
        ErrorCode::NODE_EXISTS => ZkCliMessage::WithPath("Node already exists"),
        ErrorCode::NOT_EMPTY => ZkCliMessage::WithPath("Node not empty"),
        ErrorCode::NOT_READ_ONLY => ZkCliMessage::WithPath("Not a read-only call"),
        ErrorCode::INVALID_ACL => ZkCliMessage::WithPath("Acl is not valid "),
        ErrorCode::NO_AUTH => ZkCliMessage::WithPath("Insufficient permission "),
        ErrorCode::BAD_ARGUMENTS => ZkCliMessage::WithPath("Arguments are not valid "),
        ErrorCode::BAD_VERSION => ZkCliMessage::WithPath("version No is not valid "),
        ErrorCode::QUOTA_EXCEEDED => ZkCliMessage::WithPath("Quota has exceeded "),
        ErrorCode::RECONFIG_IN_PROGRESS => ZkCliMessage::Alone(
            "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)",
        ),
        ErrorCode::NEW_CONFIG_NO_QUORUM => ZkCliMessage::Alone(
            "No quorum of new config is connected and up-to-date with the leader of last \
             commmitted config - try invoking reconfiguration after new servers are connected and \
             synced",
        ),
        _ => return None,
    })
}

/// Returns the text for an error in Java's exceptions.
fn code_text(code: ErrorCode) -> String {
    let text = match code {
        ErrorCode::OK => "ok",
        ErrorCode::NOT_EMPTY => "Directory not empty",
        ErrorCode::SESSION_EXPIRED => "Session expired",
        ErrorCode::INVALID_CALLBACK => "Invalid callback",
        ErrorCode::SESSION_MOVED => "Session moved",
        ErrorCode::NOT_READ_ONLY => "Not a read-only call",
        ErrorCode::EPHEMERAL_ON_LOCAL_SESSION => "Ephemeral node on local session",
        ErrorCode::NO_WATCHER => "No such watcher",
        ErrorCode::RECONFIG_DISABLED => "Reconfig is disabled",
        ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH => {
            "Session closed because client failed to authenticate"
        }
        ErrorCode::QUOTA_EXCEEDED => "Quota has exceeded",
        ErrorCode::THROTTLED_OP => "Op throttled due to high load",
        // Java has no text for these two, and prints the name of its constant.
        ErrorCode::REQUEST_TIMEOUT => "Unknown error REQUESTTIMEOUT",
        ErrorCode::UNKNOWN_SESSION => "Unknown error UNKNOWNSESSION",
        other => {
            return other
                .name()
                .map_or_else(|| format!("Unknown error {}", other.0), str::to_owned);
        }
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_match_zkcli() {
        for (code, path, message) in [
            (ErrorCode::NO_NODE, Some("/a"), "Node does not exist: /a"),
            (ErrorCode::NO_NODE, None, "Node does not exist: null"),
            (ErrorCode::INVALID_ACL, None, "Acl is not valid : null"),
            (ErrorCode::CONNECTION_LOSS, Some("/a"), "KeeperErrorCode = ConnectionLoss for /a"),
            (ErrorCode::CONNECTION_LOSS, None, "KeeperErrorCode = ConnectionLoss"),
            (ErrorCode::RECONFIG_DISABLED, Some(""), "KeeperErrorCode = Reconfig is disabled"),
            (ErrorCode::SESSION_EXPIRED, Some("/"), "KeeperErrorCode = Session expired for /"),
            (ErrorCode(-77), Some("/"), "KeeperErrorCode = Unknown error -77 for /"),
        ] {
            let failure = Failure::from(CallError::Keeper(code, path.map(str::to_owned)));
            assert_eq!((failure.message().as_str(), failure.exit_code()), (message, 1));
        }
    }

    #[test]
    fn only_a_rejected_reconfig_points_to_the_leaders_log() {
        let message = |code| {
            let failure = Failure::from(CallError::Keeper(code, Some(String::new())));
            failure.with_reconfig_hint().message()
        };
        let rejected = message(ErrorCode::BAD_ARGUMENTS);
        assert!(rejected.starts_with("Arguments are not valid : the leader rejected"));
        assert_eq!(message(ErrorCode::NO_AUTH), "Insufficient permission : ");
    }

    #[test]
    fn exit_codes_match_zkcli() {
        assert_eq!(Failure::unknown_command(String::new()).exit_code(), 127);
        let uncaught = Failure::uncaught("NumberFormatException", "For input string: \"x\"");
        assert_eq!(
            uncaught.message(),
            "Exception in thread \"main\" java.lang.NumberFormatException: For input string: \"x\""
        );
        assert_eq!(uncaught.exit_code(), 1);
    }
}
