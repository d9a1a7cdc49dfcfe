//! Parses the fields of X.509 certificates that Oxkeeper needs: names, dates, keys and key usage.
//! No signature is verified here; the crate `tls` decides whether a certificate is trusted.

use crate::der::{self, Malformed, Reader};
use crate::host::Hosts;
use crate::name;
use crate::usage::Usage;
use jiff::civil::Date;
use std::borrow::Cow;
use std::fmt;

const SUBJECT_KEY_ID: &str = "2.5.29.14";
const KEY_USAGE: &str = "2.5.29.15";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const AUTHORITY_KEY_ID: &str = "2.5.29.35";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
/// The tag of a certificate's extensions.
const CONTEXT_3: u8 = 0xa3;
/// The tag of `keyIdentifier` in `authorityKeyIdentifier`.
const KEY_IDENTIFIER: u8 = der::CONTEXT_SPECIFIC;

/// A parsed X.509 certificate.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    der: Vec<u8>,
    version: u32,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    /// `SubjectPublicKeyInfo`.
    pub(crate) public_key: Vec<u8>,
    /// `AlgorithmIdentifier` without its tag and length.
    signature_algorithm: Vec<u8>,
    not_before: i64,
    not_after: i64,
    hosts: Hosts,
    /// The value of `subjectAltName`.
    pub(crate) alternative_names: Option<Vec<u8>>,
    /// The `subjectKeyIdentifier`, which identifies the certificate's own key.
    key_id: Option<Vec<u8>>,
    /// The `keyIdentifier` of `authorityKeyIdentifier`, which identifies the issuer's key.
    issuer_key_id: Option<Vec<u8>>,
    usage: Usage,
    /// Whether `basicConstraints` has `CA:TRUE`.
    has_ca_flag: bool,
}

/// The bytes are no X.509 certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid X.509 certificate")]
pub struct InvalidCertificate;

impl Certificate {
    /// Parses a DER-encoded certificate. Bytes after its end are ignored.
    pub fn from_der(bytes: &[u8]) -> Result<Self, InvalidCertificate> {
        Self::read(bytes).map_err(|Malformed| InvalidCertificate)
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let whole = Reader::new(bytes).next()?;

        let mut signed = Reader::new(whole.body).enter(der::SEQUENCE)?;
        // The encoded version counts from 0, and is omitted for version 1.
        let version = match signed.optional(der::CONTEXT_0)? {
            Some(version) => Reader::new(version).number()?.saturating_add(1),
            None => 1,
        };
        // Skip the serial number. `number` cannot read it, because it may be negative or long.
        signed.expect(der::INTEGER)?;
        let signature_algorithm = signed.expect(der::SEQUENCE)?;
        let issuer = signed.next()?;
        let mut validity = signed.enter(der::SEQUENCE)?;
        let not_before = seconds(validity.next()?)?;
        let not_after = seconds(validity.next()?)?;
        let subject = signed.next()?;
        let public_key = signed.next()?;
        if [whole.tag, issuer.tag, subject.tag, public_key.tag] != [der::SEQUENCE; 4] {
            return Err(Malformed);
        }

        let common_name = name::common_name(subject.whole)?;
        let extensions = extensions(signed)?;
        let extension = |wanted: &str| {
            extensions.iter().find(|(name, _)| name == wanted).map(|(_, value)| &**value)
        };

        Ok(Self {
            der: whole.whole.to_vec(),
            version,
            subject: subject.whole.to_vec(),
            issuer: issuer.whole.to_vec(),
            public_key: public_key.whole.to_vec(),
            signature_algorithm: signature_algorithm.to_vec(),
            not_before,
            not_after,
            // As in Java, malformed alternative names do not make the certificate unreadable. The
            // certificate then matches no host.
            hosts: Hosts::read(extension(ALTERNATIVE_NAMES), common_name).unwrap_or_default(),
            alternative_names: extension(ALTERNATIVE_NAMES).map(<[u8]>::to_vec),
            key_id: extension(SUBJECT_KEY_ID)
                .and_then(|value| Some(Reader::new(value).octets().ok()?.into_owned())),
            issuer_key_id: extension(AUTHORITY_KEY_ID).and_then(|value| {
                Some(
                    Reader::new(value)
                        .enter(der::SEQUENCE)
                        .ok()?
                        .expect(KEY_IDENTIFIER)
                        .ok()?
                        .to_vec(),
                )
            }),
            usage: Usage::read(extension(KEY_USAGE), extension(EXTENDED_KEY_USAGE))?,
            has_ca_flag: extension(BASIC_CONSTRAINTS)
                .is_some_and(|value| ca_flag(value) == Ok(true)),
        })
    }

    /// The certificate as it was encoded.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The subject as Java's `X500Principal.getName()` writes it: the id of scheme `x509`.
    pub fn subject(&self) -> String {
        name::rfc2253(&self.subject).expect("read when the certificate was")
    }

    /// The X.509 version, 1 to 3. `openssl x509 -req` without extensions makes version 1.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The start of its validity (`notBefore`), in seconds since 1970.
    pub fn not_before(&self) -> i64 {
        self.not_before
    }

    /// The end of its validity (`notAfter`), in seconds since 1970.
    pub fn not_after(&self) -> i64 {
        self.not_after
    }

    /// Whether the certificate names this host, which is a name or an address. Its common name
    /// counts only where no alternative name is a host or an address.
    pub fn matches_host(&self, host: &str) -> bool {
        self.hosts.matches_host(host)
    }

    /// As [`Self::matches_host`], but also by the JDK's rules, which ZooKeeper applies between
    /// members in its default FIPS mode.
    pub fn matches_member_host(&self, host: &str) -> bool {
        self.hosts.matches_member_host(host)
    }

    /// As [`Self::matches_member_host`], but a wildcard counts only if one of `others` has it too.
    pub fn matches_member_host_beside(&self, host: &str, others: &[Self]) -> bool {
        let others: Vec<_> = others.iter().map(|other| &other.hosts).collect();
        self.hosts.without_unshared_wildcards(&others).matches_member_host(host)
    }

    /// Whether an alternative name is an IP address.
    pub fn has_address(&self) -> bool {
        self.hosts.has_address()
    }

    /// Whether this certificate shares no host name or IP address with `previous`. The result is
    /// false if only this certificate has host names, or only this one has addresses, because a
    /// name and an address may denote the same machine.
    pub fn is_for_other_hosts(&self, previous: &Self) -> bool {
        self.hosts.is_disjoint(&previous.hosts)
    }

    /// Its key usage and extended key usage.
    pub fn usage(&self) -> Usage {
        self.usage
    }

    /// Whether this certificate may issue others. Before version 3 there are no extensions to
    /// declare that, so only a self-issued root counts as a CA.
    pub fn is_ca(&self) -> bool {
        if self.version < 3 {
            self.is_issued_by(self)
        } else {
            self.has_ca_flag && self.usage.key_cert_sign
        }
    }

    /// How its issuer has signed it: an `AlgorithmIdentifier` without its tag and length.
    pub fn signature_algorithm(&self) -> &[u8] {
        &self.signature_algorithm
    }

    /// The kind of its own key: an `AlgorithmIdentifier` without its tag and length.
    pub fn key_algorithm(&self) -> &[u8] {
        let info = Reader::new(&self.public_key).enter(der::SEQUENCE);
        info.and_then(|mut info| info.expect(der::SEQUENCE)).unwrap_or_default()
    }

    /// Whether the subject of `other` equals the issuer of this certificate. No signature is
    /// checked.
    pub fn is_issued_by(&self, other: &Self) -> bool {
        name::is_same(&self.issuer, &other.subject)
    }

    /// Returns this certificate followed by its issuers from `others`, as Java builds the chains of
    /// a PKCS12 file. A CA keeps its name when it gets a new key, so key identifiers decide between
    /// issuers with the same name.
    pub(crate) fn chain(&self, others: &[Self]) -> Vec<Self> {
        let mut chain: Vec<Self> = Vec::new();
        let mut next = Some(self);
        // Stop at a certificate that is already in the chain, because issuers can form a cycle.
        while let Some(last) = next.filter(|next| !chain.contains(next)) {
            chain.push(last.clone());
            let has_key =
                |one: &Self| last.issuer_key_id.is_none() || last.issuer_key_id == one.key_id;
            if last.is_issued_by(last) && has_key(last) {
                break;
            }

            // Prefer the first issuer with the right key, and else the last without a key
            // identifier.
            let mut named = others.iter().filter(|other| last.is_issued_by(other));
            next = named
                .clone()
                .find(|one| has_key(one))
                .or_else(|| named.rfind(|one| one.key_id.is_none()));
        }
        chain
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificate({:?})", self.subject())
    }
}

/// Reads the first field of `basicConstraints`, a BOOLEAN that is left out if it is false.
fn ca_flag(value: &[u8]) -> Result<bool, Malformed> {
    Ok(matches!(Reader::new(value).enter(der::SEQUENCE)?.optional(der::BOOLEAN)?, Some([1..=255])))
}

/// An extension's object identifier and value.
type Extension<'a> = (String, Cow<'a, [u8]>);

/// The extensions in what follows the public key of a certificate.
fn extensions(mut rest: Reader<'_>) -> Result<Vec<Extension<'_>>, Malformed> {
    let mut found = Vec::new();
    while !rest.is_empty() {
        let field = rest.next()?;
        if field.tag != CONTEXT_3 {
            continue;
        }

        let mut extensions = Reader::new(field.body).enter(der::SEQUENCE)?;
        while !extensions.is_empty() {
            let mut extension = extensions.enter(der::SEQUENCE)?;
            let name = der::oid_text(extension.expect(der::OID)?)?;
            // Skip the `critical` flag.
            extension.optional(der::BOOLEAN)?;
            found.push((name, extension.octets()?));
        }
    }
    Ok(found)
}

/// Converts a `UTCTime` (two digits for the year) or a `GeneralizedTime` to seconds since 1970.
/// Java also accepts what RFC 5280 forbids: no seconds, fractions of them, and an offset in place
/// of `Z`.
fn seconds(time: der::Element<'_>) -> Result<i64, Malformed> {
    let (text, offset_minutes) = match time.body {
        [text @ .., b'Z'] => (text, 0),
        [text @ .., sign @ (b'+' | b'-'), h, hh, m, mm] => {
            let minutes = digits(&[*h, *hh])? * 60 + digits(&[*m, *mm])?;
            (text, if *sign == b'+' { minutes } else { -minutes })
        }
        _ => return Err(Malformed),
    };

    // Drop fractional seconds.
    let text = text.split(|byte| b".,".contains(byte)).next().unwrap_or(text);
    let (year, rest) = match (time.tag, text.len()) {
        (der::UTC_TIME, 10 | 12) => {
            let year = digits(&text[..2])?;
            (if year < 50 { 2000 + year } else { 1900 + year }, &text[2..])
        }
        (der::GENERALIZED_TIME, 12 | 14) => (digits(&text[..4])?, &text[4..]),
        _ => return Err(Malformed),
    };

    // The rest is month, day, hour, minute and second, with two digits each. Missing seconds are 0.
    let field = |at: usize| digits(rest.get(at * 2..at * 2 + 2).unwrap_or_default());
    let month = field(0)?;
    let day = field(1)?;
    if !(1..=31).contains(&day) {
        return Err(Malformed);
    }

    // A day beyond the end of its month counts into the next one.
    let first = Date::new(year as i16, month as i8, 1).map_err(|_| Malformed)?;
    let days = first.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24 + day - 1;
    Ok(((days * 24 + field(2)?) * 60 + field(3)? - offset_minutes) * 60 + field(4)?)
}

fn digits(text: &[u8]) -> Result<i64, Malformed> {
    text.iter().try_fold(0, |value, digit| {
        if digit.is_ascii_digit() {
            Ok(value * 10 + i64::from(digit - b'0'))
        } else {
            Err(Malformed)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_times_are_converted_to_unix_time() {
        // date -u -d '2026-12-23 16:15:00' +%s, and so on.
        for (tag, text, expected) in [
            (23, "700101000000Z", 0),
            (23, "261223161500Z", 1_798_042_500),
            (23, "2612231615Z", 1_798_042_500),
            (23, "261223174500+0130", 1_798_042_500),
            (24, "20261223151500.25-0100", 1_798_042_500),
            (23, "000229000000Z", 951_782_400),
            (24, "21261129235959Z", 4_951_670_399),
            (24, "99991231235959Z", 253_402_300_799),
        ] {
            let time = der::Element { tag, body: text.as_bytes(), whole: &[] };
            assert_eq!(seconds(time), Ok(expected), "{text}");
        }
        for (tag, text) in [
            (23, "701301000000Z"),
            (23, "70010100Z"),
            (24, "700101000000Z"),
            (23, "70010100000xZ"),
            (23, ""),
        ] {
            assert!(
                seconds(der::Element { tag, body: text.as_bytes(), whole: &[] }).is_err(),
                "{text}"
            );
        }
    }
}
