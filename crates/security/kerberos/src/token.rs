//! Extracts two values from a client's first token: the ticket's key version, and a fingerprint for
//! the replay cache. The token is an AP-REQ (RFC 4120, 5.5.1) in the framing of RFC 4121, 4.1.
//! Decrypting and validating it is left to the GSSAPI library.

use std::ops::Range;

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
/// Base of the tags `[APPLICATION n]`.
const APPLICATION: u8 = 0x60;
/// Base of the tags `[n]`.
const FIELD: u8 = 0xa0;
const AP_REQ_TOKEN_ID: [u8; 2] = [1, 0];

pub(crate) struct InitialToken<'a> {
    bytes: &'a [u8],
    /// Position of the ticket's key version number, which is optional.
    key_version: Option<Range<usize>>,
    /// The last 8 bytes of the encrypted authenticator, which identify the token. They are
    /// pseudorandom, and cannot be changed without the session key. A hash of the whole token would
    /// not do, because an attacker can change its plaintext fields before a replay.
    pub fingerprint: u64,
}

impl<'a> InitialToken<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut frame = Reader { bytes, position: 0 }.enter(APPLICATION)?;
        frame.enter(OID)?;
        frame.rest().starts_with(&AP_REQ_TOKEN_ID).then_some(())?;
        frame.position += AP_REQ_TOKEN_ID.len();

        // The ticket is field 3 of the AP-REQ, and its encrypted part is its own field 3. The
        // authenticator is field 4 of the AP-REQ.
        let mut request = frame.enter(APPLICATION + 14)?.enter(SEQUENCE)?;
        let mut ticket = request.skip_to(3)?.enter(APPLICATION + 1)?.enter(SEQUENCE)?;
        let (key_version, _) = ticket.skip_to(3)?.encrypted_data()?;
        let (_, authenticator) = request.enter(FIELD + 4)?.encrypted_data()?;
        let fingerprint = u64::from_be_bytes(*authenticator.last_chunk()?);
        Some(Self { bytes, key_version, fingerprint })
    }

    /// Returns the ticket's key version number, or 0 if it has none.
    pub(crate) fn key_version(&self) -> u32 {
        let digits = &self.bytes[self.key_version.clone().unwrap_or_default()];
        digits.iter().fold(0, |sum, &digit| sum << 8 | u32::from(digit))
    }

    /// Returns a copy whose ticket has key version 0, for which the library takes the principal's
    /// newest key. The number is only a hint for finding the key, and no checksum covers it.
    pub(crate) fn without_key_version(&self) -> Option<Vec<u8>> {
        let mut copy = self.bytes.to_vec();
        copy[self.key_version.clone()?].fill(0);
        Some(copy)
    }
}

/// Reads DER elements from `position` to the end of `bytes`. `bytes` always begins at the start of
/// the token, so that positions are offsets in the token.
struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a [u8] {
        &self.bytes[self.position..]
    }

    /// Consumes the next element if it has this tag, and returns its content.
    fn enter(&mut self, tag: u8) -> Option<Self> {
        let (&first, rest) = self.rest().strip_prefix(&[tag])?.split_first()?;
        let (length, digit_count) = match first {
            0..=0x7f => (usize::from(first), 0),
            0x81..=0x84 => {
                let digits = rest.get(..usize::from(first - 0x80))?;
                (digits.iter().fold(0, |sum, &digit| sum << 8 | usize::from(digit)), digits.len())
            }
            _ => return None,
        };

        let start = self.position + 2 + digit_count;
        let bytes = self.bytes.get(..start.checked_add(length)?)?;
        self.position = bytes.len();
        Some(Self { bytes, position: start })
    }

    /// Consumes the fields `[0]` to `[number]`, and returns the content of the last.
    fn skip_to(&mut self, number: u8) -> Option<Self> {
        for skipped in 0..number {
            self.enter(FIELD + skipped)?;
        }
        self.enter(FIELD + number)
    }

    /// Reads an `EncryptedData`: the position of its key version number, and its ciphertext.
    fn encrypted_data(mut self) -> Option<(Option<Range<usize>>, &'a [u8])> {
        let mut fields = self.enter(SEQUENCE)?;
        fields.enter(FIELD)?;
        let version = fields.enter(FIELD + 1).and_then(|mut field| field.enter(INTEGER));
        let ciphertext = fields.enter(FIELD + 2)?.enter(OCTET_STRING)?.rest();
        Some((version.map(|version| version.position..version.bytes.len()), ciphertext))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &[u8] = include_bytes!("../tests/tickets/mutual");

    #[test]
    fn the_key_version_does_not_change_the_fingerprint() {
        let token = InitialToken::parse(TOKEN).unwrap();
        assert!(TOKEN.ends_with(&token.fingerprint.to_be_bytes()));
        assert_eq!(token.key_version(), 2);
        let copy = token.without_key_version().unwrap();
        let changed: Vec<_> = TOKEN.iter().zip(&copy).filter(|(old, new)| old != new).collect();
        assert_eq!(changed, [(&2, &0)]);
        assert_eq!(InitialToken::parse(&copy).unwrap().fingerprint, token.fingerprint);
    }

    #[test]
    fn appended_bytes_do_not_change_the_fingerprint() {
        let fingerprint = |bytes: &[u8]| InitialToken::parse(bytes).unwrap().fingerprint;
        assert_eq!(fingerprint(&[TOKEN, b"appended"].concat()), fingerprint(TOKEN));
    }

    #[test]
    fn truncated_tokens_are_refused_and_corrupt_ones_do_not_panic() {
        for index in 0..TOKEN.len() {
            assert!(InitialToken::parse(&TOKEN[..index]).is_none(), "{index}");
            for byte in [0, 0x7f, 0x80, 0x84, 0xff] {
                let mut corrupt = TOKEN.to_vec();
                corrupt[index] = byte;
                let copy = InitialToken::parse(&corrupt).and_then(|it| it.without_key_version());
                assert!(copy.is_none_or(|copy| copy.len() == TOKEN.len()));
            }
        }
    }
}
