//! Names of algorithms, for messages.

use crate::der::{self, Reader};

/// Object identifiers of signatures and of keys, and what people call them.
const NAMES: [(&str, &str); 24] = [
    ("1.2.840.113549.1.1.1", "RSA"),
    ("1.2.840.113549.1.1.4", "RSA and MD5"),
    ("1.2.840.113549.1.1.5", "RSA and SHA-1"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.11", "RSA and SHA-256"),
    ("1.2.840.113549.1.1.12", "RSA and SHA-384"),
    ("1.2.840.113549.1.1.13", "RSA and SHA-512"),
    ("1.2.840.113549.1.1.14", "RSA and SHA-224"),
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.10040.4.3", "DSA and SHA-1"),
    ("2.16.840.1.101.3.4.3.2", "DSA and SHA-256"),
    ("1.2.840.10045.4.1", "ECDSA and SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA and SHA-224"),
    ("1.2.840.10045.4.3.2", "ECDSA and SHA-256"),
    ("1.2.840.10045.4.3.3", "ECDSA and SHA-384"),
    ("1.2.840.10045.4.3.4", "ECDSA and SHA-512"),
    ("1.2.840.10045.3.1.7", "P-256"),
    ("1.3.132.0.34", "P-384"),
    ("1.3.132.0.35", "P-521"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
    ("1.2.840.10045.2.1", "an unnamed elliptic curve"),
];

/// Returns the common name of an algorithm, or its object identifier if it is unknown. `identifier`
/// is an `AlgorithmIdentifier` without its tag and length. For an elliptic curve key, the result is
/// the name of the curve.
pub fn algorithm_name(identifier: &[u8]) -> String {
    let mut fields = Reader::new(identifier);
    let kind = fields.expect(der::OID).and_then(der::oid_text);
    // If the parameter is an object identifier too, it names the curve and takes precedence.
    let parameter = fields.expect(der::OID).and_then(der::oid_text);
    let Ok(name) = parameter.or(kind) else { return "an unknown algorithm".to_owned() };
    NAMES.iter().find(|(known, _)| *known == name).map_or(name, |(_, name)| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn algorithm_oids_map_to_common_names() {
        let of_key = [0x06, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1, 0x06, 5, 0x2b, 0x81, 4, 0, 0x23];
        let cases = [
            (&of_key[..], "P-521"),
            (&of_key[..9], "an unnamed elliptic curve"),
            (&[6, 3, 0x2b, 0x65, 0x71], "Ed448"),
        ];
        for (identifier, name) in cases
            .into_iter()
            .chain([(&[6, 2, 0x2a, 3][..], "1.2.3"), (&[], "an unknown algorithm")])
        {
            assert_eq!(algorithm_name(identifier), name);
        }
    }
}
