//! Sends four-letter commands to one client port of a member.

use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::query;
use oxkeeper_driver::Security;
use std::time::Duration;

/// A client port, and how to connect to it.
pub(crate) struct Endpoint {
    pub address: Address,
    pub security: Security,
}

impl Endpoint {
    /// Returns an endpoint with the TLS settings of this process.
    pub(crate) fn new(address: Address) -> Self {
        Self { address, security: Security::of_process() }
    }

    /// Sends a four-letter command.
    ///
    /// # Errors
    /// As [`query::send_command`].
    pub(crate) fn send(&self, command: &str, timeout: Duration) -> Result<String, Failure> {
        query::send_command_with(&self.security, &self.address, command, timeout)
    }

    /// Returns the answer, unless the server is unreachable or its whitelist refuses the command.
    pub(crate) fn try_send(&self, command: &str, timeout: Duration) -> Option<String> {
        self.send(command, timeout).ok().filter(|text| !text.contains("is not executed because"))
    }
}
