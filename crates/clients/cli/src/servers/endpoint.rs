//! Sends four-letter commands to one client port. `status`, `top`, `4lw` and `preflight` all use
//! this module.

use crate::servers::address::Address;
use crate::servers::srvr::Srvr;
use oxkeeper_base::failure::Failure;
use oxkeeper_driver::{Security, ask_host};
use std::io::{self, ErrorKind};
use std::time::Duration;

/// The options needed for a secure client port, for error messages.
const TLS_HINT: &str = "-Dzookeeper.client.secure=true with \
                        -Dzookeeper.ssl.trustStore.location=FILE and, for a client certificate, \
                        -Dzookeeper.ssl.keyStore.location=FILE";

/// A client port, and how to connect to it.
pub struct Endpoint {
    pub address: Address,
    pub security: Security,
}

impl Endpoint {
    /// Returns an endpoint with the TLS settings of this process.
    pub fn new(address: Address) -> Self {
        Self { address, security: Security::of_process() }
    }

    /// Like [`Self::send`], for callers that interpret the error or an empty response themselves.
    pub(crate) fn ask(&self, command: &str, timeout: Duration) -> io::Result<String> {
        ask_host(&self.security, &self.address.host, self.address.port, command, timeout)
    }

    /// Sends a four-letter command and reads until the server closes the connection.
    ///
    /// # Errors
    /// The server does not answer in time. The message has the remedy.
    pub fn send(&self, command: &str, timeout: Duration) -> Result<String, Failure> {
        let server = &self.address;
        let has_tls = self.security.has_tls();
        let reason = match self.ask(command, timeout) {
            // Java's TLS ports close plain connections without an answer.
            Ok(response)
                if response.is_empty()
                    && !has_tls
                    && !self.has_nothing_to_list(command, timeout) =>
            {
                let hint = if command == "ftfl" {
                    " (it needs oxkeeper.clickhouse.enabled=true)"
                } else {
                    ""
                };
                format!(
                    "{server}: connection closed without a response. Either the server does not \
                     know the command {command}{hint}, or this is its secureClientPort, which \
                     needs {TLS_HINT}"
                )
            }
            Ok(response) => return Ok(response),
            Err(error) => match error.kind() {
                ErrorKind::NotFound => format!("{}: unknown host", server.host),
                ErrorKind::ConnectionRefused => format!(
                    "{server}: connection refused. Check that the server is running, and that this \
                     is its {}",
                    if has_tls { "TLS port" } else { "clientPort" }
                ),
                ErrorKind::TimedOut => {
                    format!("{server}: timed out after {} ms", timeout.as_millis())
                }
                _ => format!("{server}: {error}"),
            },
        };
        Err(Failure::unexpected(reason))
    }

    /// Returns the answer, unless the server is unreachable or its whitelist refuses the command.
    pub fn try_send(&self, command: &str, timeout: Duration) -> Option<String> {
        self.send(command, timeout).ok().filter(|text| !is_not_whitelisted(command, text))
    }

    /// Returns the response to `hlth`, if `srvr` suggests that the server knows this command.
    pub fn query_health(&self, srvr: Srvr<'_>, timeout: Duration) -> Option<String> {
        // ZooKeeper does not know `hlth`, so it is sent only to Oxkeeper. A server that is not
        // serving does not report its version, so it may be Oxkeeper.
        let may_be_oxkeeper = srvr.is_oxkeeper() || srvr.is_not_serving();
        if may_be_oxkeeper { self.try_send("hlth", timeout) } else { None }
    }

    /// Returns whether an empty response to `command` is a valid, empty list. Only `hash` and
    /// `busy` can have one. A TLS port, a dropped connection and an unknown command also give an
    /// empty response, so this function sends `srvr` to confirm that the server responds and that
    /// its version knows the command.
    pub fn has_nothing_to_list(&self, command: &str, timeout: Duration) -> bool {
        if !matches!(command, "hash" | "busy") {
            return false;
        }

        let response = self.ask("srvr", timeout).unwrap_or_default();
        let srvr = Srvr(&response);

        // ZooKeeper has `hash` since 3.6, and lacks `busy`.
        let has_digests =
            |release: &str| !release.starts_with("3.4.") && !release.starts_with("3.5.");
        srvr.is_oxkeeper() || (command == "hash" && srvr.release().is_some_and(has_digests))
    }
}

/// Returns whether a response says that the command is not in `4lw.commands.whitelist`.
pub fn is_not_whitelisted(command: &str, response: &str) -> bool {
    response.starts_with(&format!("{command} is not executed because"))
}
