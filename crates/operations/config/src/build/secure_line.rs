//! Reads the TLS port of the server's own `server.N` line, a syntax of ZooKeeper 3.10.
//!
//! Nothing here is an error, unlike with `secureClientPort`: a reconfiguration can add such a port
//! to a server without certificates, and that server must still be able to restart.
//!
//! A *line* is a `server.N` line, the *own line* is that of this server, and a *secure line* is one
//! with a TLS port.

use oxkeeper_zab::{HostPort, Member};

use super::Loader;
use crate::{ServerConfig, ZooKeeperVersion, rows};

impl Loader {
    /// Returns the TLS port of the own line, unless `secureClientPort` overrides it.
    pub(super) fn secure_line_address(&mut self, own_line: Option<&Member>) -> Option<HostPort> {
        let address = own_line?.secure_client.clone()?;
        let Some(port) = self.get(rows::SECURE_CLIENT_PORT) else { return Some(address) };

        if port != i64::from(address.port) {
            let origin = self.origin(rows::SECURE_CLIENT_PORT);
            self.warn(format!(
                "{origin}: secureClientPort={port} overrides the TLS port {} in this server's \
                 server.N line, and ZooKeeper 3.10 does not start with both: remove one of them",
                address.port
            ));
        } else if !address.is_wildcard()
            && !self.is_set_explicitly(rows::SECURE_CLIENT_PORT_ADDRESS)
        {
            let origin = self.origin(rows::SECURE_CLIENT_PORT);
            self.warn(format!(
                "{origin}: secureClientPort={port} listens on all addresses, but ZooKeeper 3.10 only \
                 on {address} from this server's server.N line: remove the option, or set \
                 secureClientPortAddress"
            ));
        }
        None
    }

    /// Returns the reason why this server could not open a TLS port in its own line, whether the
    /// line has one now or gets one by a reconfiguration. Returns `None` if it could.
    pub(super) fn secure_line_refusal(&self) -> Option<String> {
        if !self.has_value(rows::KEY_STORE) {
            return Some("ssl.keyStore.location is not set".to_owned());
        }
        self.unknown_tls_auth_provider().or_else(|| self.unsupported_client_tls_setting())
    }

    /// Whether the `x509` scheme must be enabled because of TLS ports in `server.N` lines.
    ///
    /// The lines of other members count: their TLS clients may set `x509` ACLs, which this server
    /// validates when it is the leader. A key store counts if reconfiguration is enabled: a
    /// reconfiguration may add a TLS port, and schemes cannot be added after startup.
    pub(super) fn needs_x509_for_lines(&self, config: &ServerConfig) -> bool {
        let may_get_port =
            config.ensemble.is_some() && config.reconfig_enabled && self.has_value(rows::KEY_STORE);
        has_secure_line(config) || may_get_port
    }
}

/// Whether this server has a TLS port in its own line, or could get one by a reconfiguration.
/// `reconfig` accepts such a port if `oxkeeper.compatibleWith` is unset or at least 3.10, or if some
/// member's line already has one.
pub(super) fn expects_secure_line(config: &ServerConfig) -> bool {
    let is_allowed =
        config.compatible_with.is_none_or(|version| version >= ZooKeeperVersion::V3_10);
    let is_accepted = config.reconfig_enabled && (is_allowed || has_secure_line(config));
    config.security.secure_line_address.is_some() || (config.ensemble.is_some() && is_accepted)
}

/// Whether the line of any member, including this server, has a TLS port.
fn has_secure_line(config: &ServerConfig) -> bool {
    config.security.secure_line_address.is_some()
        || config.ensemble.as_ref().is_some_and(|it| it.config.has_secure_client_port())
}
