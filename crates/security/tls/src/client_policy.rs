//! Decides whether a context would accept a client that was accepted earlier: by the old binary
//! before a reload of the server, or before the trust store or the CRLs changed.
//!
//! Path validation is slow and separate, so that it can run in advance and once per chain. A
//! *chain* is in the form that `RecordLayer::peer_chain` returns.

use crate::key_selection::CLIENT_AUTH;
use crate::lifetime::now;
use crate::options::{ClientAuth, Options};
use crate::records::Records;
use crate::role::Role;
use crate::trust::ChainValidator;
use aws_lc_rs::digest::{self, SHA256};
use oxkeeper_keystore::Certificate;
use oxkeeper_net::RecordLayer as _;
use oxkeeper_net::fields::take_bytes;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The rules for clients, with the trust store and CRLs that were active when it was created.
pub struct ClientPolicy<'a> {
    options: &'a Options,
    /// `None` if clients are not asked for a certificate.
    validator: Option<Arc<ChainValidator>>,
}

impl<'a> ClientPolicy<'a> {
    pub(crate) fn new(options: &'a Options, validator: Option<Arc<ChainValidator>>) -> Self {
        let validator = validator.filter(|_| options.asks_for_certificate());
        Self { options, validator }
    }

    /// Returns a hash of the trusted certificates and the CRLs. Policies with the same hash give
    /// the same result for [`Self::trusts`] at the same time.
    pub fn fingerprint(&self) -> Vec<u8> {
        let Some(validator) = &self.validator else { return Vec::new() };

        let mut hash = digest::Context::new(&SHA256);
        for anchor in validator.anchors.certificates() {
            hash.update(anchor.fields.der());
        }
        if let Some(revocations) = &validator.revocations {
            hash.update(revocations.file_hash.as_ref());
        }
        hash.finish().as_ref().to_vec()
    }

    /// Validates a client's chain as a full handshake would now.
    pub fn trusts(&self, chain: &[u8]) -> bool {
        let certificates: Vec<_> = certificates(chain).map(CertificateDer::from).collect();
        let Some(validator) = &self.validator else { return false };
        let Some((leaf, others)) = certificates.split_first() else { return false };
        validator.check(leaf, others, now(), CLIENT_AUTH).is_ok()
    }

    /// Returns whether an open connection with this chain may stay. Unlike [`Self::trusts`], this
    /// ignores expiry and missing CRLs.
    pub fn still_trusts(&self, chain: &[u8]) -> bool {
        let certificates: Vec<_> = certificates(chain).map(CertificateDer::from).collect();
        self.validator.as_ref().is_none_or(|it| it.still_trusts(&certificates, Role::Client))
    }

    /// Returns the positions of the trusted certificates that accepted chains have led to.
    pub fn used_anchors(&self) -> Vec<usize> {
        let used = self.anchor_usage().filter(|(_, is_used)| is_used.load(Ordering::Relaxed));
        used.map(|(position, _)| position).collect()
    }

    /// Takes over the [`Self::used_anchors`] of a policy with the same fingerprint. In a large
    /// trust store, the health checks report the expiry of only those.
    pub fn mark_anchors_used(&self, positions: &[usize]) {
        for (position, is_used) in self.anchor_usage() {
            is_used.fetch_or(positions.contains(&position), Ordering::Relaxed);
        }
    }

    fn anchor_usage(&self) -> impl Iterator<Item = (usize, &AtomicBool)> {
        self.validator.iter().flat_map(|validator| validator.anchors.usage()).enumerate()
    }

    /// Checks all that a handshake with the client at `address` would check, except for path
    /// validation. Returns the client's certificate, unless it has none or would not be asked for
    /// it. The caller must reject that certificate unless [`Self::trusts`] accepts its chain.
    ///
    /// # Errors
    /// The reason to close the connection.
    pub fn readmit(
        &self,
        records: &Records,
        address: &str,
    ) -> Result<Option<Certificate>, &'static str> {
        let suite = records.suite();
        if !self.options.versions.contains(&suite.version()) {
            return Err("its TLS version is no longer enabled");
        }
        if !self.options.suites.contains(&suite) {
            return Err("its cipher suite is no longer enabled");
        }

        let Some(validator) = &self.validator else { return Ok(None) };
        let Some(leaf) = certificates(records.peer_chain()).next() else {
            if self.options.client_auth == ClientAuth::Need {
                return Err("it has no certificate, and ssl.clientAuth now requires one");
            }
            return Ok(None);
        };

        let leaf = Certificate::from_der(leaf).map_err(|_| "its certificate is unreadable")?;
        if !validator.is_within_dates(&leaf, now()) {
            return Err("its certificate is expired or not yet valid");
        }
        if self.options.verifies_hostname(Role::Client) && !leaf.matches_host(address) {
            return Err("its certificate fails ssl.clientHostnameVerification");
        }
        Ok(Some(leaf))
    }
}

fn certificates(mut chain: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || take_bytes(&mut chain))
}
