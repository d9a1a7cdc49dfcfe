//! Interprets the key usage extensions of certificates as Java's TLS implementation does.

use crate::der::{self, Malformed, Reader};

const ANY: &str = "2.5.29.37.0";
const SERVERS: &str = "1.3.6.1.5.5.7.3.1";
const CLIENTS: &str = "1.3.6.1.5.5.7.3.2";

/// What a certificate may be used for. One without these extensions may be used for everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// `keyUsage` has `digitalSignature`: the key may sign handshakes.
    pub signatures: bool,
    /// `keyUsage` has `keyCertSign`: the key may sign certificates.
    pub certificates: bool,
    /// `extendedKeyUsage` has `serverAuth` or `anyExtendedKeyUsage`.
    pub servers: bool,
    /// `extendedKeyUsage` has `clientAuth` or `anyExtendedKeyUsage`.
    pub clients: bool,
}

impl Usage {
    /// Takes the values of both extensions.
    pub(crate) fn read(
        key_usage: Option<&[u8]>,
        extended: Option<&[u8]>,
    ) -> Result<Self, Malformed> {
        let mut usage = Self { signatures: true, certificates: true, servers: true, clients: true };
        if let Some(value) = key_usage {
            // The number of unused bits, then the bits, the first one highest.
            let bits = Reader::new(value).expect(der::BIT_STRING)?;
            let first = bits.get(1).copied().unwrap_or_default();
            (usage.signatures, usage.certificates) = (first & 0x80 != 0, first & 0x04 != 0);
        }
        if let Some(value) = extended {
            let mut purposes = Reader::new(value).inside(der::SEQUENCE)?;
            (usage.servers, usage.clients) = (false, false);
            while !purposes.is_empty() {
                let purpose = der::oid_text(purposes.expect(der::OID)?)?;
                usage.servers |= matches!(purpose.as_str(), ANY | SERVERS);
                usage.clients |= matches!(purpose.as_str(), ANY | CLIENTS);
            }
        }
        Ok(usage)
    }
}
