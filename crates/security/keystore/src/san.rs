//! Derives a client's `x509` identity from a subject alternative name
//! (`ssl.x509.clientCertIdType=SAN`).

use crate::der::{self, Malformed, Reader};
use crate::{Certificate, host, name};
use oxkeeper_java_text::pattern::Pattern;
use std::net::IpAddr;

/// The kinds of alternative names that have a form as text. Their numbers are those of RFC 5280.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// A mail address.
    Mail = 1,
    /// A host name.
    Dns = 2,
    /// A name like a subject, in the same form.
    Directory = 4,
    /// A URI, such as a SPIFFE id.
    Uri = 6,
    /// An IP address. IPv6 has all eight groups, as Java writes it.
    Address = 7,
    /// An object identifier.
    Registered = 8,
}

impl NameKind {
    /// Returns the kind with this number.
    pub fn from_number(number: i64) -> Option<Self> {
        [Self::Mail, Self::Dns, Self::Directory, Self::Uri, Self::Address, Self::Registered]
            .into_iter()
            .find(|&kind| kind as i64 == number)
    }

    fn text(self, body: &[u8]) -> Result<String, Malformed> {
        match self {
            Self::Directory => name::rfc2253(body),
            Self::Registered => der::oid_text(body),
            Self::Address => Ok(match host::address(body)?.to_canonical() {
                IpAddr::V4(address) => address.to_string(),
                IpAddr::V6(address) => address.segments().map(|one| format!("{one:x}")).join(":"),
            }),
            Self::Mail | Self::Dns | Self::Uri => {
                String::from_utf8(body.to_vec()).or(Err(Malformed))
            }
        }
    }
}

/// Which alternative name is the identity, and which part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SanIdentity {
    /// Only names of this kind count.
    pub kind: NameKind,
    /// The pattern that selects the name. It must match in exactly one name of that kind.
    pub match_pattern: Pattern,
    /// The pattern that extracts the identity from the selected name.
    pub extract_pattern: Pattern,
    /// The group of `extract_pattern` that is the identity; 0 is all that it has matched.
    pub group: usize,
}

/// Why a certificate has no identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SanIdentityError {
    /// This many names match, instead of exactly one.
    #[error(
        "{0} of its subject alternative names match ssl.x509.clientCertIdSanMatchType and \
         ssl.x509.clientCertIdSanMatchRegex, expected exactly one"
    )]
    Matches(usize),
    /// Nothing is extracted from the name.
    #[error(
        "ssl.x509.clientCertIdSanExtractRegex extracts nothing from its subject alternative name"
    )]
    Empty,
    /// A name is malformed, has a control character, or is too costly to match.
    #[error("one of its subject alternative names is malformed")]
    Unreadable,
}

impl SanIdentity {
    /// Returns the identity of a certificate.
    pub fn of(&self, certificate: &Certificate) -> Result<String, SanIdentityError> {
        let mut matched = Vec::new();
        for name in self.names(certificate).map_err(|Malformed| SanIdentityError::Unreadable)? {
            // `$` matches before a final line end, so "admin\n" would pass for "admin".
            if name.contains(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')) {
                return Err(SanIdentityError::Unreadable);
            }
            if self.match_pattern.find(&name, 0).or(Err(SanIdentityError::Unreadable))?.is_some() {
                matched.push(name);
            }
        }

        let [name] = &matched[..] else { return Err(SanIdentityError::Matches(matched.len())) };
        let id =
            self.extract_pattern.find(name, self.group).or(Err(SanIdentityError::Unreadable))?;
        id.filter(|id| !id.is_empty()).map(str::to_owned).ok_or(SanIdentityError::Empty)
    }

    fn names(&self, certificate: &Certificate) -> Result<Vec<String>, Malformed> {
        let mut texts = Vec::new();
        let Some(value) = &certificate.alternative_names else { return Ok(texts) };
        let mut names = Reader::new(value).enter(der::SEQUENCE)?;
        // The tag of a name is `[n]` with the number of its kind. Only a directory name is
        // constructed.
        let is_constructed = self.kind == NameKind::Directory;
        let tag =
            self.kind as u8 | if is_constructed { der::CONTEXT_0 } else { der::CONTEXT_SPECIFIC };
        while !names.is_empty() {
            let name = names.next()?;
            if name.tag == tag {
                texts.push(self.kind.text(name.body)?);
            }
        }
        Ok(texts)
    }
}
