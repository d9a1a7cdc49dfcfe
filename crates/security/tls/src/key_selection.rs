//! Selects the key and certificate to present if a key store has several. Java chooses per
//! connection; here the choice is made whenever the files are checked for changes.

use crate::context::Side;
use crate::error::{Cause, OptionError};
use crate::options::{Options, StoreFile};
use crate::refusal::is_supported_signature;
use crate::role::Role;
use crate::schemes::{self, LocalSigningKey};
use crate::self_check::Chains;
use oxkeeper_keystore::{Certificate, KeyEntry, Usage, algorithm_name};
use oxkeeper_x509::{self as x509, KeyKind, PrivateKey};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{SignatureAlgorithm, SupportedCipherSuite};
use std::sync::Arc;

/// A purpose of a certificate: its name in `extendedKeyUsage`, and the test whether a certificate
/// allows it.
pub(crate) type Purpose = (&'static str, fn(Usage) -> bool);

pub(crate) const SERVER_AUTH: Purpose = ("serverAuth", |usage| usage.server_auth);
pub(crate) const CLIENT_AUTH: Purpose = ("clientAuth", |usage| usage.client_auth);

/// For each [`Role`], the index of the selected key in its store; `None` for an unused role.
pub(crate) type KeyIndices = [Option<usize>; 2];

/// The usable keys of a key store. There is always at least one.
pub(crate) struct Keys {
    store: StoreFile,
    entries: Vec<Entry>,
    remarks: Vec<String>,
}

struct Entry {
    alias: String,
    /// The leaf certificate, followed by its issuers. Never empty.
    chain: Vec<Certificate>,
    key: Arc<LocalSigningKey>,
}

impl Keys {
    pub(crate) fn read(
        store: &StoreFile,
        options: &Options,
        side: Side,
        now: i64,
    ) -> Result<Self, OptionError> {
        let mut entries = Vec::new();
        let mut remarks = Vec::new();
        let mut first_error = None;
        for entry in store.read_keys(&mut remarks)? {
            match load(&entry) {
                Ok(key) => entries.push(Entry { alias: entry.alias, chain: entry.chain, key }),
                Err(cause) => {
                    let error = store.error(cause);
                    remarks.push(format!("{error}. Skipping key {:?}", entry.alias));
                    first_error.get_or_insert(error);
                }
            }
        }
        if entries.is_empty() {
            return Err(first_error.unwrap_or_else(|| store.error(Cause::NoKey)));
        }

        let keys = Self { store: store.clone(), entries, remarks };
        if let [Some(index), _] = keys.choose(side, now) {
            check_suites(options, &keys.entries[index].key)?;
        }
        Ok(keys)
    }

    /// Selects a key for each role of `side`.
    ///
    /// As in Java, the right key usage matters more than the validity period, and the first of
    /// equally good keys wins. If no certificate is valid now, the one that becomes valid next is
    /// preferred, and then the one that expired last.
    pub(crate) fn choose(&self, side: Side, now: i64) -> KeyIndices {
        Role::ALL.map(|role| {
            let rank = |index: &usize| {
                let entry = &self.entries[*index];
                // The lowest rank wins: valid, then not yet valid (earliest start first), then
                // expired (latest end first).
                let dates = match entry.validity_error(now) {
                    None => (0, 0),
                    Some(Cause::NotYetValid(start)) => (1, start),
                    Some(_) => (2, -entry.chain[0].not_after()),
                };
                (!entry.suits(role.purpose()), dates)
            };
            if side.has(role) { (0..self.entries.len()).min_by_key(rank) } else { None }
        })
    }

    /// Returns an error if a selected certificate is expired or not yet valid at `now`.
    pub(crate) fn validity_error(&self, side: Side, now: i64) -> Option<OptionError> {
        let mut chosen = self.choose(side, now).into_iter().flatten();
        chosen
            .find_map(|index| self.entries[index].validity_error(now))
            .map(|cause| self.store.error(cause))
    }

    pub(crate) fn certified(&self, index: usize) -> CertifiedKey {
        let Entry { chain, key, .. } = &self.entries[index];
        let chain = chain.iter().map(|certificate| certificate.der().to_vec().into()).collect();
        CertifiedKey::new(chain, key.clone())
    }

    pub(crate) fn chain(&self, index: usize) -> Vec<Certificate> {
        self.entries[index].chain.clone()
    }

    pub(crate) fn chains(&self, side: Side, now: i64) -> Chains {
        self.choose(side, now).map(|index| index.map(|index| self.chain(index)).unwrap_or_default())
    }

    /// Returns warnings about the store and the chosen keys, for the log.
    pub(crate) fn remarks(&self, side: Side, now: i64) -> Vec<String> {
        let mut texts = Vec::new();
        for (index, purpose) in self.choose(side, now).into_iter().zip([SERVER_AUTH, CLIENT_AUTH]) {
            let Some(index) = index else { continue };
            let first = &self.entries[0];
            let chosen = &self.entries[index];

            if index > 0 {
                let reason = if first.suits(purpose) {
                    "is expired or not yet valid"
                } else {
                    "has the wrong key usage"
                };
                texts.push(format!(
                    "using key {:?}, because the certificate of key {:?} {reason}",
                    chosen.alias, first.alias
                ));
            }

            if !chosen.suits(purpose) {
                let (purpose_name, _) = purpose;
                texts.push(format!(
                    "certificate {:?} has the wrong key usage, so peers may reject it; reissue it \
                     with extendedKeyUsage={} and keyUsage=digitalSignature, or without these \
                     extensions",
                    chosen.chain[0].subject(),
                    purpose_name
                ));
            }
            texts.extend(chosen.weaknesses());
        }

        let mut remarks = self.remarks.clone();
        for remark in texts.iter().map(|text| self.store.remark(text)) {
            if !remarks.contains(&remark) {
                remarks.push(remark);
            }
        }
        remarks.extend(self.validity_error(side, now).map(|error| error.to_string()));
        remarks
    }
}

impl Entry {
    /// Whether the key usage extensions of the leaf allow this purpose and handshake signatures.
    fn suits(&self, (_, suits): Purpose) -> bool {
        let usage = self.chain[0].usage();
        suits(usage) && usage.digital_signature
    }

    /// Returns an error if the leaf has expired, or any certificate of the chain is not yet valid.
    /// An expired issuer is ignored, because peers may have a renewed certificate of that issuer.
    fn validity_error(&self, now: i64) -> Option<Cause> {
        let start = self.chain.iter().map(Certificate::not_before).max()?;
        match self.chain[0].not_after() {
            end if end < now => Some(Cause::Expired(end)),
            _ => (start > now).then_some(Cause::NotYetValid(start)),
        }
    }

    /// Returns warnings about a short RSA key and about unsupported signature algorithms.
    fn weaknesses(&self) -> impl Iterator<Item = String> {
        let key = self.key.public();
        let is_short = matches!(key.kind(), KeyKind::Rsa | KeyKind::RsaPss) && key.bits() < 2048;
        let short = is_short.then(|| {
            format!(
                "the RSA key has only {} bits, which many peers reject; generate one with at least \
                 2048",
                key.bits()
            )
        });

        // Self-issued certificates are skipped, because peers do not verify the signature of a
        // root.
        let unsupported =
            self.chain.iter().filter(|one| !one.is_issued_by(one) && !is_supported_signature(one));
        short.into_iter().chain(unsupported.map(|one| {
            let subject = one.subject();
            let name = algorithm_name(one.signature_algorithm());
            format!(
                "certificate {subject:?} is signed with {name}, which Oxkeeper servers and tools \
                 reject; reissue it with SHA-256"
            )
        }))
    }
}

/// Decodes a private key, and checks that it is supported and matches its leaf certificate.
fn load(entry: &KeyEntry) -> Result<Arc<LocalSigningKey>, Cause> {
    let leaf = &entry.chain[0];
    let refused = || Cause::Refused(algorithm_name(leaf.key_algorithm()));
    let public = x509::Certificate::from_der(leaf.der()).and_then(|leaf| leaf.key());
    let public = public.filter(schemes::is_supported).ok_or_else(refused)?;
    let key = PrivateKey::from_pkcs8(entry.key.pkcs8()).filter(|key| *key.public() == public);
    LocalSigningKey::new(key.ok_or(Cause::OtherKey)?).map(Arc::new).ok_or_else(refused)
}

/// Fails if the server's key can be used with none of the enabled cipher suites, because every
/// handshake would then fail. A TLS 1.2 suite requires either an RSA key or an elliptic curve key,
/// whereas a TLS 1.3 suite works with any key.
fn check_suites(options: &Options, key: &LocalSigningKey) -> Result<(), OptionError> {
    let fits = |suite: &SupportedCipherSuite| match suite {
        SupportedCipherSuite::Tls12(suite) => key.choose_scheme(suite.sign).is_some(),
        SupportedCipherSuite::Tls13(_) => true,
    };
    if options.suites.iter().any(|suite| options.versions.contains(&suite.version()) && fits(suite))
    {
        return Ok(());
    }

    if key.public().kind() == KeyKind::RsaPss {
        let remedy = "an RSA-PSS key needs TLSv1.3; enable it, or use another key";
        return Err(options.error("enabledProtocols", Cause::Unsupported(remedy)));
    }

    let (own, other, example) = match key.algorithm() {
        SignatureAlgorithm::RSA => ("RSA", "ECDSA", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"),
        _ => ("EC", "RSA", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    };
    Err(options.error("ciphersuites", Cause::OtherSuites { own, other, example }))
}
