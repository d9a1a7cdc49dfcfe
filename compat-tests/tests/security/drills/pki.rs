//! A root CA with an intermediate CA, which issues and revokes the members' certificates.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, SanType, date_time_ymd,
};

use crate::drills::plan::CertificateFault;

pub(super) struct Pki {
    pub root_pem: String,
    intermediate_pem: String,
    intermediate: Issuer<'static, KeyPair>,
    last_serial: u64,
    /// The serial number of each host's newest certificate.
    serials: BTreeMap<Ipv4Addr, u64>,
    revoked: Vec<u64>,
}

impl Pki {
    /// All instances have the same subjects but different keys, as after a CA renewal.
    pub(super) fn generate() -> Pki {
        let root_key = KeyPair::generate().unwrap();
        let root_pem = ca_fields("root").self_signed(&root_key).unwrap().pem();
        let root = Issuer::new(ca_fields("root"), root_key);

        let key = KeyPair::generate().unwrap();
        let fields = ca_fields("intermediate");
        Pki {
            root_pem,
            intermediate_pem: fields.signed_by(&key, &root).unwrap().pem(),
            intermediate: Issuer::new(fields, key),
            last_serial: 0,
            serials: BTreeMap::new(),
            revoked: Vec::new(),
        }
    }

    /// Returns a PEM key store with a new key.
    pub(super) fn issue(&mut self, host: Ipv4Addr, fault: Option<CertificateFault>) -> String {
        self.last_serial += 1;
        self.serials.insert(host, self.last_serial);

        let mut fields = CertificateParams::new([host.to_string()]).unwrap();
        fields.distinguished_name.push(DnType::CommonName, format!("member {}", self.last_serial));
        fields.serial_number = Some(self.last_serial.into());
        fields.extended_key_usages = vec![ServerAuth, ClientAuth];
        let key = KeyPair::generate().unwrap();
        let mut key_pem = key.serialize_pem();
        let mut issuers = self.intermediate_pem.clone();

        match fault {
            None => {}
            Some(CertificateFault::ServerOnly) => fields.extended_key_usages = vec![ServerAuth],
            Some(CertificateFault::ClientOnly) => fields.extended_key_usages = vec![ClientAuth],
            Some(CertificateFault::UnknownCa) => return Pki::generate().issue(host, None),
            Some(CertificateFault::NoIntermediate) => issuers.clear(),
            Some(CertificateFault::Expired) => fields.not_after = date_time_ymd(2020, 1, 1),
            Some(CertificateFault::Revoked) => self.revoke(host),
            Some(CertificateFault::OtherHost) => {
                fields.subject_alt_names = vec![SanType::DnsName("other.test".try_into().unwrap())];
            }
            Some(CertificateFault::OtherKey) => {
                key_pem = KeyPair::generate().unwrap().serialize_pem()
            }
        }
        key_pem + &fields.signed_by(&key, &self.intermediate).unwrap().pem() + &issuers
    }

    /// Revokes a host's newest certificate.
    pub(super) fn revoke(&mut self, host: Ipv4Addr) {
        self.revoked.push(self.serials[&host]);
    }

    pub(super) fn crl_pem(&self) -> String {
        let entry = |&serial: &u64| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let fields = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: (self.revoked.len() as u64 + 1).into(),
            issuing_distribution_point: None,
            revoked_certs: self.revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        fields.signed_by(&self.intermediate).unwrap().pem().unwrap()
    }
}

fn ca_fields(name: &str) -> CertificateParams {
    let mut fields = CertificateParams::default();
    fields.distinguished_name.push(DnType::CommonName, name);
    fields.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fields
}
