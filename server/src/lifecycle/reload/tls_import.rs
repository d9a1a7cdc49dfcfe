//! The new binary's part in keeping TLS connections. In the pre-reload check, it validates the
//! clients' certificate chains. After the exec, it imports each connection, and rejects those that
//! a new handshake would refuse or give other identities. `tls_export` describes the messages.

use super::handoff::{self, ChainStatus};
use oxkeeper_auth::Identity;
use oxkeeper_config::ServerConfig;
use oxkeeper_net::{Encrypted, RecordLayer as _};
use oxkeeper_replica::reload::Connection;
use oxkeeper_sasl::X509Scheme;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_tls::{ClientPolicy, HANDOFF_FORMAT, Records};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long after its start the pre-reload check stops validating chains. This is half of its
/// timeout, so that no number of clients can make it fail.
const CHECK_LIMIT: Duration = Duration::from_secs(10);
/// The total time for validating chains during the pause, when all clients wait. Connections whose
/// chains remain unchecked are closed, and get validated when they reconnect.
const PAUSE_LIMIT: Duration = Duration::from_millis(500);

/// Answers the field `tls` of the check's input. `started` is when the check began.
pub(super) fn check_chains(config: &ServerConfig, input: &Value, started: Instant) -> Value {
    if input["format"] != HANDOFF_FORMAT {
        return Value::Null;
    }
    let mut verdict = json!({"format": HANDOFF_FORMAT});

    let chains = handoff::as_array(&input["chains"]);
    let context = ClientContext::default();
    if chains.is_empty() || context.load(config).is_err() {
        return verdict;
    }
    let Some(policy) = context.get().map(|context| context.client_policy()) else { return verdict };

    let mut trusted = String::new();
    for chain in chains.iter().take_while(|_| started.elapsed() < CHECK_LIMIT) {
        let is_trusted = handoff::from_base64(chain).is_some_and(|chain| policy.trusts(&chain));
        trusted.push(if is_trusted { '1' } else { '0' });
    }
    verdict["stores"] = json!({"fingerprint": fingerprint(&policy), "used": policy.used_anchors()});
    verdict["trusted"] = trusted.into();
    verdict
}

fn fingerprint(policy: &ClientPolicy<'_>) -> String {
    handoff::to_base64(&policy.fingerprint())
}

/// An inherited TLS connection.
pub(super) struct Imported {
    /// The only holder of the connection's keys (`nonce-used-once`).
    pub encrypted: Box<Encrypted>,
    /// Why the TLS settings no longer admit it, if so.
    pub close_reason: Option<&'static str>,
}

/// Imports TLS connections under the new configuration.
pub(super) struct TlsImport<'a> {
    /// `None` if no port accepts TLS.
    policy: Option<ClientPolicy<'a>>,
    x509: X509Scheme,
    /// Whether the trust store and CRLs are those that the pre-reload check has used.
    is_check_current: bool,
    /// The chains that have been validated during the pause, and the time spent on them.
    validated: HashMap<Arc<[u8]>, ChainStatus>,
    validation_time: Duration,
}

impl<'a> TlsImport<'a> {
    pub(super) fn new(
        config: &ServerConfig,
        context: &'a ClientContext,
        checked_stores: &Value,
    ) -> Self {
        let policy = context.get().map(|context| context.client_policy());
        let checked = policy.as_ref().filter(|it| checked_stores["fingerprint"] == fingerprint(it));
        if let Some(policy) = checked {
            let used = serde_json::from_value::<Vec<usize>>(checked_stores["used"].clone());
            policy.mark_anchors_used(&used.unwrap_or_default());
        }

        Self {
            is_check_current: checked.is_some(),
            policy,
            x509: oxkeeper_server_runtime::sasl::x509_scheme(config),
            validated: HashMap::new(),
            validation_time: Duration::ZERO,
        }
    }

    /// Imports a connection's TLS state, and returns `None` if that is corrupt. It consumes the
    /// state, so that a second copy of the keys cannot be made.
    pub(super) fn import(&mut self, state: Vec<u8>, connection: &Connection) -> Option<Imported> {
        let (status, mut input) = state.split_first()?;
        let status = ChainStatus::from_byte(*status)?;
        let records = Records::import(&mut input)?;

        let close_reason = self.readmit(&records, status, connection).err();
        let encrypted = Encrypted::import(Box::new(records), input)?;

        // The records of a write that was in progress stand for the beginning of the output.
        let shared_bytes: usize = connection.shared_parts.iter().map(|(_, part)| part.len()).sum();
        let is_consistent = encrypted.pending_plaintext() <= connection.unsent.len() + shared_bytes;
        is_consistent.then(|| Imported { encrypted: Box::new(encrypted), close_reason })
    }

    fn readmit(
        &mut self,
        records: &Records,
        status: ChainStatus,
        connection: &Connection,
    ) -> Result<(), &'static str> {
        let policy = self.policy.as_ref().ok_or("no client port accepts TLS any more")?;
        let certificate = policy.readmit(records, &connection.peer.ip().to_string())?;

        let id = certificate.as_ref().and_then(|certificate| self.x509.id(certificate).ok());
        let identities = id.map(|id| self.x509.identities(&id)).unwrap_or_default();
        if !has_same_x509_identities(&connection.identities, &identities) {
            return Err("the new configuration gives its certificate other identities, or none");
        }
        if certificate.is_none() {
            return Ok(());
        }

        let is_known = self.is_check_current && status != ChainStatus::Unchecked;
        match if is_known { status } else { self.validate(records.peer_chain()) } {
            ChainStatus::Trusted => Ok(()),
            ChainStatus::Untrusted => {
                Err("a certificate in its chain is revoked, expired or no longer trusted")
            }
            ChainStatus::Unchecked => Err("its certificate could not be validated in time"),
        }
    }

    /// Validates a chain for which the pre-reload check has no current result.
    fn validate(&mut self, chain: &Arc<[u8]>) -> ChainStatus {
        if let Some(status) = self.validated.get(chain) {
            return *status;
        }
        if self.validation_time >= PAUSE_LIMIT {
            return ChainStatus::Unchecked;
        }

        let started = Instant::now();
        let is_trusted = self.policy.as_ref().is_some_and(|policy| policy.trusts(chain));
        self.validation_time += started.elapsed();

        let status = ChainStatus::validated(is_trusted);
        self.validated.insert(chain.clone(), status);
        status
    }
}

/// Whether those of the `held` identities that came from a certificate are exactly `expected`.
fn has_same_x509_identities(held: &[Identity], expected: &[Identity]) -> bool {
    // The superusers of the other schemes have an empty id.
    let is_from_certificate = |identity: &&Identity| {
        &*identity.scheme == "x509" || (identity.is_super() && !identity.id.is_empty())
    };
    expected.iter().all(|identity| held.contains(identity))
        && held.iter().filter(is_from_certificate).all(|identity| expected.contains(identity))
}
