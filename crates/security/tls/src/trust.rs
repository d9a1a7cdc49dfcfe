//! Decides whether a peer's certificate chain is trusted.
//!
//! An *anchor* is a certificate of the trust store, and a *path* leads from the peer's leaf
//! certificate through its issuers to an anchor. This file finds the candidate paths, lets AWS-LC
//! validate each by RFC 5280, and adds the rules of Java's trust manager.

use crate::context::Side;
use crate::error::{Cause, OptionError, SUPPORTED_KEYS_HINT};
use crate::key_selection::{CLIENT_AUTH, Purpose, SERVER_AUTH};
use crate::lifetime::{CredentialKind, ValidityPeriod};
use crate::options::StoreFile;
use crate::refusal::{Refusal, is_supported_signature};
use crate::revocation::Revocations;
use crate::role::Role;
use crate::schemes;
use oxkeeper_keystore::{Certificate, algorithm_name};
use oxkeeper_x509::{self as x509, Fault, PathError};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Where systems keep the certificates of public CAs, as PEM.
const SYSTEM_CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];
/// The longest chain that a peer may send. Java allows 10.
const MAX_CERTIFICATES: usize = 16;
/// The maximum number of issuers that the search for a path tries. Without a limit, a peer could
/// send many certificates with the same name, and every permutation of them would be tried.
const MAX_STEPS: usize = 64;
/// A trust store with more certificates is assumed to be a bundle of public CAs, which usually
/// includes expired ones. The dates are then reported only for the anchors that are in use.
const MAX_REPORTED_ANCHORS: usize = 20;

/// A certificate in both of its decoded forms.
pub(crate) struct ParsedCertificate {
    /// Parsed by `oxkeeper_keystore`, for the subject, dates and key usage.
    pub fields: Certificate,
    /// Parsed by AWS-LC, for path validation and signatures.
    pub x509: x509::Certificate,
}

impl ParsedCertificate {
    fn from_peer_der(der: &[u8]) -> Option<Self> {
        Some(Self {
            fields: Certificate::from_der(der).ok()?,
            x509: x509::Certificate::from_peer_der(der)?,
        })
    }

    fn has_supported_key(&self) -> bool {
        self.x509.key().is_some_and(|key| schemes::is_supported(&key))
    }
}

struct Anchor {
    certificate: ParsedCertificate,
    /// Whether a chain has been accepted because of this anchor.
    is_used: AtomicBool,
}

/// The certificates of a trust store.
#[derive(Default)]
pub(crate) struct TrustAnchors {
    all: Vec<Anchor>,
    /// The subjects of all anchors. A server sends them in its certificate request, so that the
    /// client can choose which certificate to present.
    pub subjects: Vec<DistinguishedName>,
    pub remarks: Vec<String>,
}

impl TrustAnchors {
    /// Reads the trust store. If none is configured, a context that dials trusts the system's CAs,
    /// and a context that only accepts gets `None`.
    pub(crate) fn read(
        store: Option<&StoreFile>,
        side: Side,
    ) -> Result<Option<Arc<Self>>, OptionError> {
        let mut anchors = Self::default();
        let Some(store) = store else {
            if side == Side::Server {
                return Ok(None);
            }

            let file = SYSTEM_CA_BUNDLES.iter().find_map(|path| std::fs::read(path).ok());
            let found = oxkeeper_keystore::read(&file.unwrap_or_default(), "", None);
            for certificate in found.unwrap_or_default().trusted {
                anchors.add(&certificate);
            }
            return Ok(Some(Arc::new(anchors)));
        };

        let mut cause = Cause::NobodyTrusted;
        for certificate in
            store.read(oxkeeper_keystore::read_trusted, &mut anchors.remarks)?.trusted
        {
            if !anchors.add(&certificate) {
                let name = algorithm_name(certificate.key_algorithm());
                anchors.remarks.push(store.remark(&format!(
                    "ignoring trusted certificate {:?}: unsupported key type or size ({name}); \
                     {SUPPORTED_KEYS_HINT}",
                    certificate.subject()
                )));
                cause = Cause::OtherKeys(name);
            }
        }

        if anchors.all.is_empty() { Err(store.error(cause)) } else { Ok(Some(Arc::new(anchors))) }
    }

    /// Adds an anchor. Returns false, and adds nothing, if the certificate or its key is
    /// unsupported.
    fn add(&mut self, fields: &Certificate) -> bool {
        let decoded = x509::Certificate::from_der(fields.der())
            .map(|x509| ParsedCertificate { fields: fields.clone(), x509 });
        let Some(certificate) = decoded.filter(ParsedCertificate::has_supported_key) else {
            return false;
        };
        self.subjects.push(certificate.x509.subject().to_vec().into());
        self.all.push(Anchor { certificate, is_used: AtomicBool::new(false) });
        true
    }

    pub(crate) fn certificates(&self) -> impl Iterator<Item = &ParsedCertificate> {
        self.all.iter().map(|anchor| &anchor.certificate)
    }

    /// Returns for each anchor whether a chain has been accepted because of it.
    pub(crate) fn usage(&self) -> impl Iterator<Item = &AtomicBool> {
        self.all.iter().map(|anchor| &anchor.is_used)
    }

    fn entry_of(&self, certificate: &Certificate) -> Option<&Anchor> {
        self.all.iter().find(|anchor| anchor.certificate.fields.der() == certificate.der())
    }
}

/// The validator for the chains of servers, then that for the chains of clients. An entry is `None`
/// if the context does not verify such chains.
pub(crate) type Validators = [Option<Arc<ChainValidator>>; 2];

/// The trust anchors and CRLs against which a peer's chain is validated.
pub(crate) struct ChainValidator {
    pub anchors: Arc<TrustAnchors>,
    pub revocations: Option<Arc<Revocations>>,
}

impl ChainValidator {
    /// Checks a peer's chain at a time in seconds since 1970. Returns the peer's certificate.
    pub(crate) fn check(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: i64,
        purpose: Purpose,
    ) -> Result<ParsedCertificate, Error> {
        self.check_for(leaf, others, Occasion::Handshake { now }, purpose)
    }

    /// Returns whether the chain of an open connection is neither revoked nor untrusted. Without a
    /// certificate there is no trust to lose.
    pub(crate) fn still_trusts(&self, chain: &[CertificateDer<'_>], role: Role) -> bool {
        let Some((leaf, others)) = chain.split_first() else { return true };
        let purpose = if role == Role::Client { CLIENT_AUTH } else { SERVER_AUTH };
        self.check_for(leaf, others, Occasion::OpenConnection, purpose).is_ok()
    }

    /// Returns whether a CRL lists the first certificate of a chain.
    pub(crate) fn lists_leaf(&self, chain: &[CertificateDer<'_>]) -> bool {
        let leaf = chain.first().and_then(|der| ParsedCertificate::from_peer_der(der));
        leaf.zip(self.revocations.as_ref()).is_some_and(|(leaf, lists)| lists.is_revoked(&leaf))
    }

    fn check_for(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        occasion: Occasion,
        (purpose, suits): Purpose,
    ) -> Result<ParsedCertificate, Error> {
        if others.len() >= MAX_CERTIFICATES {
            return Err(Refusal::TooManyCertificates(MAX_CERTIFICATES).into());
        }

        let leaf = ParsedCertificate::from_peer_der(leaf).ok_or(CertificateError::BadEncoding)?;
        if let Some(entry) = self.anchors.entry_of(&leaf.fields) {
            // The leaf itself is in the trust store. Java then checks neither its dates nor its key
            // usage.
            if self.revocations.as_ref().is_some_and(|lists| lists.is_revoked(&entry.certificate)) {
                return Err(CertificateError::Revoked.into());
            }
            entry.is_used.store(true, Ordering::Relaxed);
            return Ok(leaf);
        }

        let others: Vec<ParsedCertificate> =
            others.iter().filter_map(|der| ParsedCertificate::from_peer_der(der)).collect();
        let mut search = Search { trust: self, others: &others, occasion, steps: 0, refusal: None };
        if !search.extend(&mut vec![&leaf]) {
            return Err(search.refusal.unwrap_or_else(|| CertificateError::UnknownIssuer.into()));
        }

        // As in Java, the extended key usage is checked only in the leaf certificate.
        let usage = leaf.fields.usage();
        if !suits(usage) {
            return Err(Refusal::Purpose(purpose).into());
        }
        if usage.digital_signature { Ok(leaf) } else { Err(Refusal::NoSignatures.into()) }
    }

    /// Whether a certificate's dates allow its use at `now`. They are irrelevant for one that is
    /// itself in the trust store.
    pub(crate) fn is_within_dates(&self, certificate: &Certificate, now: i64) -> bool {
        (certificate.not_before()..=certificate.not_after()).contains(&now)
            || self.anchors.entry_of(certificate).is_some()
    }

    /// Returns the validity periods of the anchors and CRLs. `own` are our own chains, whose
    /// issuers are reported even in a large trust store.
    pub(crate) fn lifetimes(&self, own: &[Vec<Certificate>]) -> Vec<ValidityPeriod> {
        let is_relevant = |anchor: &&Anchor| {
            self.anchors.all.len() <= MAX_REPORTED_ANCHORS
                || anchor.is_used.load(Ordering::Relaxed)
                || own.iter().flatten().any(|own| own.is_issued_by(&anchor.certificate.fields))
        };
        let trusted = self.anchors.all.iter().filter(is_relevant);
        let mut found = ValidityPeriod::latest_per_subject(
            CredentialKind::Trusted,
            trusted.map(|it| &it.certificate.fields),
        );
        found.extend(self.revocations.iter().flat_map(|lists| lists.lifetimes()));
        found
    }
}

/// Why a chain is validated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// At a time in seconds since 1970.
    Handshake { now: i64 },
    /// The files have changed since the handshake. Expiry and a missing CRL are ignored, since they
    /// would disconnect many peers at once, none of which an operator has rejected.
    OpenConnection,
}

/// Tries each path from a leaf to an anchor whose names fit.
///
/// AWS-LC alone would take the first issuer with a matching name, and never backtrack. That fails
/// if several certificates have the same subject, as when a CA is renewed or cross-signed.
struct Search<'a> {
    trust: &'a ChainValidator,
    /// What the peer has sent besides its own certificate.
    others: &'a [ParsedCertificate],
    occasion: Occasion,
    /// The number of issuers tried so far, which [`MAX_STEPS`] limits.
    steps: usize,
    /// The most informative error of the failed paths; see `record_refusal`.
    refusal: Option<Error>,
}

impl<'a> Search<'a> {
    /// Returns whether the path can be completed to a valid one.
    fn extend(&mut self, path: &mut Vec<&'a ParsedCertificate>) -> bool {
        let last = path[path.len() - 1];
        let is_issuer = |issuer: &ParsedCertificate| issuer.x509.matches_issuer_of(&last.x509);
        for anchor in self.trust.anchors.all.iter().filter(|it| is_issuer(&it.certificate)) {
            let ParsedCertificate { fields, x509 } = &anchor.certificate;
            // Java compares key identifiers and serial numbers only for anchors of version 3.
            let has_other_key_id =
                fields.version() >= 3 && x509.conflicts_with_key_id_in(&last.x509);
            if has_other_key_id || !self.take_step() {
                continue;
            }

            match self.validate(&[&path[..], &[&anchor.certificate]].concat()) {
                Ok(()) => {
                    anchor.is_used.store(true, Ordering::Relaxed);
                    return true;
                }
                Err(error) => self.record_refusal(error),
            }
        }

        for issuer in self.others.iter().filter(|other| is_issuer(other)) {
            if path.iter().any(|used| std::ptr::eq(*used, issuer)) || !self.take_step() {
                continue;
            }
            path.push(issuer);
            if self.extend(path) {
                return true;
            }
            path.pop();
        }
        false
    }

    /// Counts one more issuer. Returns false if the search has exceeded its limit.
    fn take_step(&mut self) -> bool {
        self.steps += 1;
        self.steps <= MAX_STEPS
    }

    /// Keeps the first error, unless that is a signature mismatch. A mismatch may only mean that
    /// another CA with the same name was tried, so a later error is more informative.
    fn record_refusal(&mut self, error: Error) {
        let is_signature_mismatch = |error: &Error| match error {
            Error::InvalidCertificate(CertificateError::Other(other)) => {
                matches!(other.0.downcast_ref(), Some(Refusal::Signature(_)))
            }
            _ => false,
        };
        if self.refusal.as_ref().is_none_or(is_signature_mismatch) {
            self.refusal = Some(error);
        }
    }

    fn validate(&self, path: &[&ParsedCertificate]) -> Result<(), Error> {
        if path[1..].iter().any(|issuer| !issuer.x509.is_ca()) {
            return Err(Refusal::IssuerNotCa.into());
        }

        if let Some(ParsedCertificate { fields, .. }) =
            path.iter().find(|one| !one.has_supported_key())
        {
            let algorithm = algorithm_name(fields.key_algorithm());
            return Err(Refusal::Key { subject: fields.subject(), algorithm }.into());
        }

        let now = match self.occasion {
            Occasion::Handshake { now } => now,
            // The first moment at which the path was valid. The anchor's dates never count.
            Occasion::OpenConnection => {
                let issued = &path[..path.len() - 1];
                issued.iter().map(|one| one.fields.not_before()).max().unwrap_or_default()
            }
        };
        let certificates: Vec<_> = path.iter().map(|one| &one.x509).collect();
        x509::validate(&certificates, now)
            .map_err(|PathError { index, fault }| refusal(&path[index].fields, fault, now))?;

        let must_cover_leaf = self.occasion != Occasion::OpenConnection;
        self.trust.revocations.as_ref().map_or(Ok(()), |lists| lists.check(path, must_cover_leaf))
    }
}

/// Uses the errors of rustls where it has some, so that the peer gets the right alert.
fn refusal(certificate: &Certificate, fault: Fault, now: i64) -> Error {
    let unix = |seconds: i64| {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
    };
    let subject = certificate.subject();
    let time = unix(now);

    match fault {
        Fault::Dates if now < certificate.not_before() => {
            let not_before = unix(certificate.not_before());
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        Fault::Dates => {
            let not_after = unix(certificate.not_after());
            CertificateError::ExpiredContext { time, not_after }.into()
        }
        Fault::Signature if is_supported_signature(certificate) => {
            Refusal::Signature(subject).into()
        }
        Fault::Signature => {
            let algorithm = algorithm_name(certificate.signature_algorithm());
            Refusal::Algorithm { subject, algorithm }.into()
        }
        Fault::IssuerNotCa => Refusal::IssuerNotCa.into(),
        Fault::Rule(rule) => Refusal::Rule(subject, rule).into(),
    }
}
