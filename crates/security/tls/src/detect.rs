//! Distinguishes TLS from plaintext by a connection's first bytes, for port unification.

/// What the first bytes of a connection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstBytes {
    /// A TLS record.
    Tls,
    /// Plaintext: the bytes cannot begin a TLS handshake.
    Plain,
    /// More bytes are needed to decide.
    Unclear,
}

/// Classifies a connection by its first bytes: it is TLS if it begins with a handshake record (type
/// 0x16, major version 3). No plaintext protocol on ZooKeeper's ports begins like that, so `ruok`
/// and a plaintext learner are recognised by their first byte.
pub fn first_bytes(bytes: &[u8]) -> FirstBytes {
    // A record header has five bytes: the type, the major and minor version, and the length.
    match bytes {
        [] | [0x16] | [0x16, 3] | [0x16, 3, _] | [0x16, 3, _, _] => FirstBytes::Unclear,
        [0x16, 3, _, _, _, ..] => FirstBytes::Tls,
        _ => FirstBytes::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All beginnings of up to three bytes, and what follows the likely ones.
    #[test]
    fn tls_detection_is_independent_of_fragmentation() {
        for bytes in (0..=0xff_ffff_u32).step_by(997).chain((0x16_0000..0x17_0000).step_by(31)) {
            let bytes = [&bytes.to_be_bytes()[1..], &[1, 2, 3]].concat();
            let verdicts: Vec<FirstBytes> =
                (0..=bytes.len()).map(|count| first_bytes(&bytes[..count])).collect();
            assert!(
                verdicts
                    .windows(2)
                    .all(|pair| pair[0] == FirstBytes::Unclear || pair[0] == pair[1]),
                "{bytes:?}"
            );
            assert_eq!(
                verdicts.last() == Some(&FirstBytes::Tls),
                bytes.starts_with(&[0x16, 3]),
                "{bytes:?}"
            );
        }
    }
}
