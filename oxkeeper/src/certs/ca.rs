//! Generates a CA and issues certificates in PEM format. All keys use the P-256 curve, which the
//! TLS libraries of all ZooKeeper clients support.

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use std::net::IpAddr;
use std::time::Duration;

pub(super) const SECONDS_PER_DAY: i64 = 86_400;

/// Certificates are backdated by this much, to tolerate clock skew.
const BACKDATED_SECONDS: i64 = 3600;

/// Why no certificate was made.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The CA key and certificate do not match, or come from another tool.
    #[error("they are not a matching pair created by `oxkeeper certs`")]
    Foreign,
    /// A name cannot be encoded in a certificate.
    #[error("invalid name for a certificate: {0:?}")]
    Name(String),
    #[error("cannot generate the certificate: {0}")]
    Library(#[from] rcgen::Error),
}

/// Whom a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A server, which is also a TLS client of other members.
    Member,
    Client,
}

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CertificateSubject {
    pub role: Role,
    /// The common name: a member's host, or a client's name.
    pub name: String,
    /// Further hosts and addresses of a member, or URIs.
    pub alt_names: Vec<String>,
}

pub(super) struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA certificate.
    pub pem: String,
    /// When the CA certificate expires, in seconds since 1970.
    pub not_after: i64,
}

impl CertificateAuthority {
    /// Creates a CA with a new key. Times are in seconds since 1970.
    pub(super) fn new(now: i64, not_after: i64) -> Result<Self, Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let params = with_validity(ca_params(&key), now, not_after);
        let pem = params.self_signed(&key)?.pem();
        Ok(Self { issuer: Issuer::new(params, key), pem, not_after })
    }

    /// Loads a CA that [`Self::new`] created.
    pub(super) fn read(pem: String, key_pem: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem(key_pem).map_err(|_| Error::Foreign)?;
        let store = oxkeeper_keystore::read(pem.as_bytes(), "", None);
        let store = store.map_err(|_| Error::Foreign)?;

        let subject = format!("CN={}", name_of(&key));
        let own = store.trusted.iter().find(|certificate| certificate.subject() == subject);
        let not_after = own.ok_or(Error::Foreign)?.not_after();
        Ok(Self { issuer: Issuer::new(ca_params(&key), key), pem, not_after })
    }

    pub(super) fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Returns a new key followed by its certificate, which is the form of ZooKeeper's PEM stores.
    pub(super) fn issue(
        &self,
        subject: &CertificateSubject,
        now: i64,
        not_after: i64,
    ) -> Result<String, Error> {
        let mut params = with_validity(params_for(&subject.name), now, not_after);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];

        let first_name = match subject.role {
            Role::Member => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                subject.name.as_str()
            }
            // Servers also trust this CA for quorum connections, where only hostname verification
            // tells a server from a client. Without a DNS SAN, the common name would be matched
            // instead, so a client named after its host could join the ensemble.
            Role::Client => "client.invalid",
        };
        let names = std::iter::once(first_name).chain(subject.alt_names.iter().map(String::as_str));
        params.subject_alt_names = names.map(alternative_name).collect::<Result<_, _>>()?;

        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(key.serialize_pem() + &params.signed_by(&key, &self.issuer)?.pem())
    }
}

/// Derives the CA's name from its key, so that the CAs of several ensembles can share a trust
/// store. Existing CAs are recognised by this name, so its format must not change.
fn name_of(key: &KeyPair) -> String {
    let identifier = CertificateParams::default().key_identifier(key);
    let digits: Vec<String> = identifier.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    format!("Oxkeeper authority {}", digits.concat())
}

fn ca_params(key: &KeyPair) -> CertificateParams {
    let mut params = params_for(&name_of(key));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn params_for(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn with_validity(mut params: CertificateParams, now: i64, not_after: i64) -> CertificateParams {
    let time = |seconds: i64| {
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds.try_into().unwrap_or(0))
    };
    params.not_before = time(now - BACKDATED_SECONDS);
    params.not_after = time(not_after);
    params
}

fn alternative_name(name: &str) -> Result<SanType, Error> {
    let text = || Ia5String::try_from(name).map_err(|_| Error::Name(name.to_owned()));
    Ok(match name.parse::<IpAddr>() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) if name.contains("://") => SanType::URI(text()?),
        Err(_) => SanType::DnsName(text()?),
    })
}
