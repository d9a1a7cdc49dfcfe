//! Loads CRLs from a file, and checks certificate paths against them.
//!
//! A CRL stays active after its `nextUpdate` time. Rejecting all peers would turn a failed download
//! into an outage, so a health check reports the stale CRL instead.

use crate::error::{Cause, OptionError};
use crate::lifetime::{CredentialKind, ValidityPeriod};
use crate::options::Options;
use crate::refusal::Refusal;
use crate::trust::{ParsedCertificate, TrustAnchors};
use aws_lc_rs::digest::{Digest, SHA256, digest};
use oxkeeper_java_text::bounded;
use oxkeeper_x509::{Certificate, PublicKey, RevocationList, RevocationReasons};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use rustls::{CertificateError, Error};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

const BEGIN: &[u8] = b"-----BEGIN X509 CRL-----";

const NO_CRL: &str = "the file contains no CRL, or a corrupt one; provide one CRL in DER format, \
                       or any number in PEM format (openssl ca -gencrl)";
const UNSUPPORTED_CRITICAL_EXTENSION: &str =
    "a CRL has an unsupported critical extension, as delta CRLs do; use a complete CRL";
const OTHER_SIGNER: &str = "a CRL is not signed by the trusted CA that it names as its issuer; \
                            download the CRL again, or add its issuer to the trust store";

/// The CRLs in the file `revocationList.location`.
pub(crate) struct Revocations {
    file: PathBuf,
    /// The SHA-256 of the file's content.
    pub file_hash: Digest,
    lists: Vec<List>,
}

struct List {
    content: RevocationList,
    /// The key that has verified the CRL's signature. It is cached because verification hashes the
    /// whole CRL, which is too slow to repeat in each handshake.
    signer: OnceLock<PublicKey>,
}

impl List {
    fn is_signed_by_issuer(&self, issuer: &ParsedCertificate) -> bool {
        if !self.content.has_issuer(&issuer.x509) {
            return false;
        }
        let Some(key) = issuer.x509.key() else { return false };
        match self.signer.get() {
            Some(signer) => *signer == key,
            None if self.content.is_signed_by(&key) => {
                // `set` fails only if another thread has cached the key in the meantime.
                let _ = self.signer.set(key);
                true
            }
            None => false,
        }
    }
}

/// The revocation status of a certificate (RFC 5280, 6.3.3).
#[derive(PartialEq, Eq)]
enum Status {
    Good,
    Revoked,
    /// The CRLs do not cover it for all revocation reasons.
    Undetermined,
}

impl Status {
    /// Combines the CRLs. Each covers the certificate for some revocation reasons, or for none if
    /// the certificate is outside its scope. The status is good only if all reasons are covered.
    fn of<'a>(certificate: &Certificate, lists: impl Iterator<Item = &'a List>) -> Self {
        let mut covered = RevocationReasons::NONE;
        let mut is_listed_elsewhere = false;
        for List { content, .. } in lists {
            let reasons = content.coverage(certificate);
            let is_listed = content.is_revoked(certificate);
            if is_listed && reasons != RevocationReasons::NONE {
                return Self::Revoked;
            }
            covered = covered | reasons;
            is_listed_elsewhere |= is_listed;
        }

        match covered {
            RevocationReasons::ALL => Self::Good,
            // `Revocations::check` accepts a CA whose status is undetermined. A CA that is listed
            // in a CRL with the wrong scope would thus be accepted, so it counts as revoked.
            _ if is_listed_elsewhere => Self::Revoked,
            _ => Self::Undetermined,
        }
    }
}

impl Revocations {
    /// Returns `None` if the options name no file.
    pub(crate) fn read(
        options: &Options,
        anchors: &[&TrustAnchors],
    ) -> Result<Option<Arc<Self>>, OptionError> {
        let Some(file) = options.revocation_lists.clone() else { return Ok(None) };
        let failed = |cause| OptionError {
            file: Some(file.clone()),
            ..options.error("revocationList.location", cause)
        };
        let unusable = |text| failed(Cause::RevocationList(text));

        let bytes = bounded::read(&file).map_err(|error| failed(Cause::File(error.kind())))?;
        let mut lists = Vec::new();
        for content in decode_revocation_lists(&bytes).ok_or_else(|| unusable(NO_CRL))? {
            if content.has_unsupported_critical_extension() {
                return Err(unusable(UNSUPPORTED_CRITICAL_EXTENSION));
            }

            let list = List { content, signer: OnceLock::new() };
            // If the trust store has certificates with the name of the CRL's issuer, one of them
            // must have signed the CRL. Otherwise the issuer may be an intermediate CA, and the
            // signature is verified when a peer sends that CA's certificate.
            let trusted = anchors.iter().copied().flat_map(TrustAnchors::certificates);
            let mut named = trusted.filter(|it| list.content.has_issuer(&it.x509)).peekable();
            if named.peek().is_some() && !named.any(|issuer| list.is_signed_by_issuer(issuer)) {
                return Err(unusable(OTHER_SIGNER));
            }
            lists.push(list);
        }
        Ok(Some(Arc::new(Self { file, file_hash: digest(&SHA256, &bytes), lists })))
    }

    /// Checks a validated path, from the leaf to the trust anchor, against the CRLs.
    ///
    /// Intermediate CAs need not be covered by the CRLs, because their CRL is signed by a root,
    /// whose key is often kept offline.
    pub(crate) fn check(
        &self,
        path: &[&ParsedCertificate],
        must_cover_leaf: bool,
    ) -> Result<(), Error> {
        for (index, pair) in path.windows(2).enumerate() {
            let certificate = pair[0];
            let issuer = pair[1];
            let must_cover = must_cover_leaf && index == 0;

            let mut lists =
                self.lists.iter().filter(|list| list.is_signed_by_issuer(issuer)).peekable();
            if must_cover && lists.peek().is_none() {
                return Err(Refusal::NoRevocationList(issuer.fields.subject()).into());
            }
            match Status::of(&certificate.x509, lists) {
                Status::Revoked => return Err(CertificateError::Revoked.into()),
                Status::Undetermined if must_cover => {
                    return Err(Refusal::OutsideCrlScope(issuer.fields.subject()).into());
                }
                Status::Good | Status::Undetermined => {}
            }
        }

        // An intermediate CA may be in the trust store beside the root that has revoked it.
        match path.last() {
            Some(anchor) if self.is_revoked(anchor) => Err(CertificateError::Revoked.into()),
            _ => Ok(()),
        }
    }

    /// Whether a CRL revokes a certificate that is trusted, or was.
    ///
    /// The CRL's signature is not verified here, because the certificate of its issuer may be
    /// unavailable. A self-issued root never counts as revoked: its serial number may equal that of
    /// a revoked certificate which the root has issued.
    pub(crate) fn is_revoked(&self, trusted: &ParsedCertificate) -> bool {
        !trusted.fields.is_issued_by(&trusted.fields)
            && Status::of(&trusted.x509, self.lists.iter()) == Status::Revoked
    }

    /// The dates of the newest list of each issuer and scope.
    pub(crate) fn lifetimes(&self) -> Vec<ValidityPeriod> {
        let mut newest = BTreeMap::new();
        for List { content, .. } in &self.lists {
            let Some(updates) = content.update_times() else { continue };
            let known = newest.entry((content.issuer(), content.scope())).or_insert(updates);
            *known = updates.max(*known);
        }

        let lifetime = |(begins, ends)| ValidityPeriod {
            part: CredentialKind::RevocationList,
            name: self.file.display().to_string(),
            begins,
            ends,
        };
        newest.into_values().map(lifetime).collect()
    }
}

/// Decodes all CRLs of a file in PEM or DER form. Returns `None` if any is corrupt.
pub fn decode_revocation_lists(bytes: &[u8]) -> Option<Vec<RevocationList>> {
    // The PEM parser skips a block whose `BEGIN` is not at the start of a line. That happens after
    // a byte order mark, or if files were concatenated without a newline. So each block is located
    // here, and passed to the parser separately.
    let find = |text: &[u8], word: &[u8]| text.windows(word.len()).position(|part| part == word);
    let mut rest = bytes;
    let mut lists = Vec::new();
    while let Some(start) = find(rest, BEGIN) {
        rest = &rest[start..];
        let end = find(&rest[1..], BEGIN).map_or(rest.len(), |next| next + 1);
        let der = CertificateRevocationListDer::from_pem_slice(&rest[..end]).ok()?;
        lists.push(RevocationList::from_der(&der)?);
        rest = &rest[end..];
    }

    if lists.is_empty() { Some(vec![RevocationList::from_der(bytes)?]) } else { Some(lists) }
}
