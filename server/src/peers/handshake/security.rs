//! Loads the TLS and SASL settings for connections between servers.

use super::sasl::QuorumSasl;
use crate::tls::{self, Context, Family, PortMode, Session, Side};
use oxkeeper_config::ensemble::LinkTlsOptions;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_monitor::health::{HOSTNAME_REMEDY, hostname_mismatch_text};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

/// The quorum TLS and SASL settings, fixed for the life of the process.
pub struct LinkSecurity {
    pub tls: Option<LinkTls>,
    pub sasl: Option<QuorumSasl>,
    /// The handshake timeout on the quorum port: `initLimit`, as in ZooKeeper.
    pub learner_timeout_ms: u64,
}

impl LinkSecurity {
    /// Reads the files that the configuration names. Returns `None` if links use neither TLS nor
    /// SASL.
    ///
    /// # Errors
    /// One of the files is missing or wrong.
    pub fn open(config: &ServerConfig) -> Result<Option<Arc<Self>>, Failure> {
        let Some(ensemble) = &config.ensemble else { return Ok(None) };
        let tls = LinkTls::open(config, ensemble.options.tls)?;
        let sasl = QuorumSasl::open(config, &ensemble.options.sasl)?;
        if tls.is_none() && sasl.is_none() {
            return Ok(None);
        }

        let learner_timeout_ms =
            u64::from(config.tick_time_ms) * u64::from(ensemble.options.init_limit);
        Ok(Some(Arc::new(Self { tls, sasl, learner_timeout_ms })))
    }

    /// Whether a connection that we make has a handshake before it is open.
    pub fn needs_outbound_handshake(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_used_outbound)
            || self.sasl.as_ref().is_some_and(QuorumSasl::has_initiator)
    }
}

/// TLS on the quorum and election ports.
pub struct LinkTls {
    pub context: Arc<Context>,
    /// Whether outgoing connections use TLS (`sslQuorum`).
    pub is_used_outbound: bool,
    /// Whether this server's ports also accept plaintext (`portUnification`).
    mode: PortMode,
    /// Time for a peer to show whether it uses TLS.
    pub detection_timeout: Duration,
}

impl LinkTls {
    /// Reads the stores. Returns `None` if the ports accept only plaintext.
    pub fn open(config: &ServerConfig, options: LinkTlsOptions) -> Result<Option<Self>, Failure> {
        if !options.ssl_quorum && !options.port_unification {
            return Ok(None);
        }

        let tls_options =
            tls::options(config, Family::Quorum)?.with_outgoing_tls(options.ssl_quorum);
        let context = tls::open(tls_options, Side::Both)?;
        check_own_hostnames(config, &context);

        let detection_timeout = Duration::from_millis(context.options().detection_timeout_ms());
        let mode = if options.port_unification { PortMode::Either } else { PortMode::Tls };
        Ok(Some(Self { context, is_used_outbound: options.ssl_quorum, mode, detection_timeout }))
    }

    /// Begins a TLS session with a server that we have connected to. Its certificate must name
    /// either `host`, which comes from its `server.N` line, or the IP address.
    pub fn dial(&self, host: &str, address: IpAddr) -> Session {
        self.context.dial(&[host, &address.to_string()])
    }

    /// Begins a session with a server that has connected. Its certificate must name its address, or
    /// the host of any member, because its server id arrives only after the handshake.
    pub fn accept(&self, hosts: &[String], address: IpAddr) -> Session {
        let address = address.to_string();
        let names: Vec<&str> = hosts.iter().map(String::as_str).chain([&*address]).collect();
        self.context.accept(self.mode, &names)
    }
}

/// Tells the context the names under which the others dial this member, and warns if its
/// certificate lacks them.
fn check_own_hostnames(config: &ServerConfig, context: &Context) {
    // Skip wildcard addresses, which do not reveal the name by which the other members dial this
    // one. If the certificate lacks that name, the other members report it.
    let own_addresses = config.ensemble.iter().flat_map(|ensemble| ensemble.own_addresses());
    for own in own_addresses.filter(|own| !own.is_wildcard()) {
        let resolved = (own.host.as_str(), 0).to_socket_addrs().into_iter().flatten();
        let addresses = resolved.map(|address| address.ip().to_string());
        context.set_local_hostnames([own.host.clone()].into_iter().chain(addresses).collect());
    }

    for mismatch in &context.hostname_mismatches() {
        log::warn!("{}: {}", hostname_mismatch_text(mismatch), HOSTNAME_REMEDY);
    }
}
