//! Loads the TLS and SASL settings for connections between servers.

use super::sasl::QuorumSasl;
use crate::socket::names::look_up;
use oxkeeper_config::ensemble::LinkTlsOptions;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_monitor::health::{HOSTNAME_REMEDY, hostname_mismatch_text};
use oxkeeper_server_runtime::tls::{self, Context, Family, PortMode, Session, Side};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

/// The quorum TLS and SASL settings, fixed for the life of the process.
pub struct LinkSecurity {
    pub(crate) tls: Option<LinkTls>,
    pub(crate) sasl: Option<QuorumSasl>,
    /// The handshake timeout on the quorum port: `initLimit`, as in ZooKeeper.
    pub(crate) learner_timeout_ms: u64,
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
    pub(crate) fn needs_outbound_handshake(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_used_outbound)
            || self.sasl.as_ref().is_some_and(QuorumSasl::has_initiator)
    }
}

/// TLS on the quorum and election ports.
pub struct LinkTls {
    pub context: Arc<Context>,
    /// Whether outgoing connections use TLS (`sslQuorum`).
    pub(crate) is_used_outbound: bool,
    /// Whether this server's ports also accept plaintext (`portUnification`).
    mode: PortMode,
    /// Time for a peer to show whether it uses TLS.
    pub(crate) detection_timeout: Duration,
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
        check_own_hostnames(config, &context)?;

        let detection_timeout = Duration::from_millis(context.options().detection_timeout_ms());
        let mode = if options.port_unification { PortMode::Either } else { PortMode::Tls };
        Ok(Some(Self { context, is_used_outbound: options.ssl_quorum, mode, detection_timeout }))
    }

    /// Begins a TLS session with a server that we have connected to. Its certificate must name
    /// either `host`, which comes from its `server.N` line, or the IP address.
    pub(crate) fn dial(&self, host: &str, address: IpAddr) -> Session {
        self.context.dial(&[host, &address.to_string()])
    }

    /// Begins a session with a server that has connected. Its certificate must name its address, or
    /// the host of any member, because its server id arrives only after the handshake.
    pub(crate) fn accept(&self, hosts: &[String], address: IpAddr) -> Session {
        let address = address.to_string();
        let names: Vec<&str> = hosts.iter().map(String::as_str).chain([&*address]).collect();
        self.context.accept(self.mode, &names).with_resolver(|host| {
            look_up(host, 0).unwrap_or_default().iter().map(SocketAddr::ip).collect()
        })
    }
}

/// Whether the operator has left `ssl.quorum.hostnameVerification` unset.
fn is_verified_by_default(config: &ServerConfig) -> bool {
    !config.security.tls.0.contains_key("ssl.quorum.hostnameVerification")
}

/// Tells the context the names under which the others dial this member, and warns if its
/// certificate lacks them.
///
/// # Errors
/// The others would reject this member, and `ssl.quorum.hostnameVerification` is unset. A rollout
/// then stops at its first member, instead of continuing until the quorum is lost.
fn check_own_hostnames(config: &ServerConfig, context: &Context) -> Result<(), Failure> {
    let Some(ensemble) = &config.ensemble else { return Ok(()) };

    let configs = ensemble.last_seen.iter().chain(&ensemble.static_config);
    let mut members = configs.chain([&ensemble.config]).flat_map(|config| config.members.keys());
    let has_peer = members.any(|sid| *sid != ensemble.my_id);

    // With `portUnification` alone, the members connect without TLS.
    let mut is_mismatch_fatal =
        has_peer && ensemble.options.tls.ssl_quorum && is_verified_by_default(config);
    for own in ensemble.own_addresses() {
        // A wildcard address does not reveal the name by which the other members dial this one. If
        // the certificate lacks that name, they report it.
        if own.is_wildcard() {
            is_mismatch_fatal = false;
            continue;
        }

        let resolved = (own.host.as_str(), 0).to_socket_addrs().into_iter().flatten();
        let addresses: Vec<String> = resolved.map(|address| address.ip().to_string()).collect();
        // The certificate may have the address of a name that does not resolve yet.
        is_mismatch_fatal &= !addresses.is_empty();
        context.set_local_hostnames([vec![own.host.clone()], addresses].concat());
    }

    if is_mismatch_fatal && let Some(mismatch) = context.own_hostname_mismatch(&ensemble.hosts()) {
        let message = format!(
            "{}: {HOSTNAME_REMEDY}. If the others dial this member under a name that the \
             certificate has, set that option to true",
            hostname_mismatch_text(&mismatch)
        );
        return Err(Failure::invalid(message));
    }

    for mismatch in &context.hostname_mismatches() {
        log::warn!("{}: {}", hostname_mismatch_text(mismatch), HOSTNAME_REMEDY);
    }
    Ok(())
}
