//! Interprets the key usage extensions of certificates as Java's TLS implementation does.

use crate::der::{self, Malformed, Reader};

const ANY: &str = "2.5.29.37.0";
const SERVER_AUTH: &str = "1.3.6.1.5.5.7.3.1";
const CLIENT_AUTH: &str = "1.3.6.1.5.5.7.3.2";

// Bits in the first byte of `keyUsage`.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;

/// What a certificate may be used for. One without these extensions may be used for everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// `keyUsage` has `digitalSignature`: the key may sign handshakes.
    pub digital_signature: bool,
    /// `keyUsage` has `keyCertSign`: the key may sign certificates.
    pub key_cert_sign: bool,
    /// `extendedKeyUsage` has `serverAuth` or `anyExtendedKeyUsage`.
    pub server_auth: bool,
    /// `extendedKeyUsage` has `clientAuth` or `anyExtendedKeyUsage`.
    pub client_auth: bool,
}

impl Usage {
    /// Parses the values of the extensions `keyUsage` and `extendedKeyUsage`, if present.
    pub(crate) fn read(
        key_usage: Option<&[u8]>,
        extended: Option<&[u8]>,
    ) -> Result<Self, Malformed> {
        let mut usage = Self {
            digital_signature: true,
            key_cert_sign: true,
            server_auth: true,
            client_auth: true,
        };

        if let Some(value) = key_usage {
            // Byte 0 of a `BIT STRING` counts its unused bits, so the flags begin in byte 1.
            let bits = Reader::new(value).expect(der::BIT_STRING)?;
            let first = bits.get(1).copied().unwrap_or_default();
            usage.digital_signature = first & DIGITAL_SIGNATURE != 0;
            usage.key_cert_sign = first & KEY_CERT_SIGN != 0;
        }

        if let Some(value) = extended {
            let mut purposes = Reader::new(value).enter(der::SEQUENCE)?;
            usage.server_auth = false;
            usage.client_auth = false;
            while !purposes.is_empty() {
                let purpose = der::oid_text(purposes.expect(der::OID)?)?;
                usage.server_auth |= matches!(purpose.as_str(), ANY | SERVER_AUTH);
                usage.client_auth |= matches!(purpose.as_str(), ANY | CLIENT_AUTH);
            }
        }
        Ok(usage)
    }
}
