//! The `digest` scheme: ids of the form `user:base64(hash(user:password))`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::Md5;
use oxkeeper_proto::java_string;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};
use std::str::FromStr;

/// What is shown instead of the user of a login without a colon, which is the password.
pub(crate) const MASKED_USER: &str = "***";
/// The length of the longest hash, 64 bytes, in base64.
const MAX_ENCODED_HASH_BYTES: usize = 88;

/// The hash function of digest ids. It is parsed from Java's names for `digestAlg`, ignoring case.
/// All servers of an ensemble must use the same function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DigestAlgorithm {
    /// `MD5`
    Md5,
    /// `SHA1`, `SHA-1` or `SHA`
    #[default]
    Sha1,
    /// `SHA-224`
    Sha224,
    /// `SHA-256`
    Sha256,
    /// `SHA-384`
    Sha384,
    /// `SHA-512`
    Sha512,
    /// `SHA-512/224`
    Sha512For224,
    /// `SHA-512/256`
    Sha512For256,
    /// `SHA3-224`
    Sha3For224,
    /// `SHA3-256`
    Sha3For256,
    /// `SHA3-384`
    Sha3For384,
    /// `SHA3-512`
    Sha3For512,
}

const NAMES: &[(&str, DigestAlgorithm)] = &[
    ("MD5", DigestAlgorithm::Md5),
    ("SHA1", DigestAlgorithm::Sha1),
    ("SHA-1", DigestAlgorithm::Sha1),
    ("SHA", DigestAlgorithm::Sha1),
    ("SHA-224", DigestAlgorithm::Sha224),
    ("SHA224", DigestAlgorithm::Sha224),
    ("SHA-256", DigestAlgorithm::Sha256),
    ("SHA256", DigestAlgorithm::Sha256),
    ("SHA-384", DigestAlgorithm::Sha384),
    ("SHA384", DigestAlgorithm::Sha384),
    ("SHA-512", DigestAlgorithm::Sha512),
    ("SHA512", DigestAlgorithm::Sha512),
    ("SHA-512/224", DigestAlgorithm::Sha512For224),
    ("SHA512/224", DigestAlgorithm::Sha512For224),
    ("SHA-512/256", DigestAlgorithm::Sha512For256),
    ("SHA512/256", DigestAlgorithm::Sha512For256),
    ("SHA3-224", DigestAlgorithm::Sha3For224),
    ("SHA3-256", DigestAlgorithm::Sha3For256),
    ("SHA3-384", DigestAlgorithm::Sha3For384),
    ("SHA3-512", DigestAlgorithm::Sha3For512),
];

/// The name of an unknown algorithm, with which the server must not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown ACL digest algorithm {0:?}")]
pub struct UnknownAlgorithm(pub String);

impl FromStr for DigestAlgorithm {
    type Err = UnknownAlgorithm;

    fn from_str(name: &str) -> Result<Self, UnknownAlgorithm> {
        let found = NAMES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, algorithm)| *algorithm).ok_or_else(|| UnknownAlgorithm(name.to_owned()))
    }
}

impl DigestAlgorithm {
    /// Computes the id for the `user:password` of an auth packet: the user, a colon, and the hash
    /// of the whole text in base64.
    pub fn digest_id(self, user_and_password: &[u8]) -> String {
        self.id_of_text(&java_string::decode(user_and_password))
    }

    fn id_of_text(self, text: &str) -> String {
        let user = text.split(':').next().unwrap_or_default();
        let mut id = String::with_capacity(user.len() + 1 + MAX_ENCODED_HASH_BYTES);
        id.push_str(user);
        id.push(':');

        match self {
            Self::Md5 => append::<Md5>(text, &mut id),
            Self::Sha1 => append::<Sha1>(text, &mut id),
            Self::Sha224 => append::<Sha224>(text, &mut id),
            Self::Sha256 => append::<Sha256>(text, &mut id),
            Self::Sha384 => append::<Sha384>(text, &mut id),
            Self::Sha512 => append::<Sha512>(text, &mut id),
            Self::Sha512For224 => append::<Sha512_224>(text, &mut id),
            Self::Sha512For256 => append::<Sha512_256>(text, &mut id),
            Self::Sha3For224 => append::<Sha3_224>(text, &mut id),
            Self::Sha3For256 => append::<Sha3_256>(text, &mut id),
            Self::Sha3For384 => append::<Sha3_384>(text, &mut id),
            Self::Sha3For512 => append::<Sha3_512>(text, &mut id),
        }
        id
    }
}

/// Returns whether an id comes from a login without a colon. Its first part is then the whole
/// login, so its hash is that of the first part.
pub(crate) fn lacks_user(id: &str) -> bool {
    use DigestAlgorithm as A;

    let Some((login, hash)) = id.split_once(':') else { return false };
    // An id does not name its algorithm, but the length of the hash leaves few candidates.
    let candidates: &[DigestAlgorithm] = match hash.len() {
        24 => &[A::Md5],
        28 => &[A::Sha1],
        40 => &[A::Sha224, A::Sha512For224, A::Sha3For224],
        44 => &[A::Sha256, A::Sha512For256, A::Sha3For256],
        64 => &[A::Sha384, A::Sha3For384],
        88 => &[A::Sha512, A::Sha3For512],
        _ => &[],
    };
    candidates.iter().any(|algorithm| algorithm.id_of_text(login) == id)
}

/// Appends the hash of `text` to `id`, in base64.
fn append<D: Digest>(text: &str, id: &mut String) {
    STANDARD.encode_string(D::digest(text.as_bytes()), id);
}

/// Returns whether an ACL may contain this id. As in Java, `split(":")` must give two parts, and
/// ignores empty ones at the end: `:h` and `a:b::` are valid, `a:` and `a:b:c` are not.
pub(crate) fn is_valid(id: &str) -> bool {
    let trimmed = id.trim_end_matches(':');
    // In Java, a string of only colons splits into no parts, and an empty string into one. Both are
    // invalid.
    !trimmed.is_empty() && trimmed.split(':').count() == 2
}

/// Compares in a time that does not depend on where the texts differ.
pub(crate) fn constant_time_eq(left: &str, right: &str) -> bool {
    let left = left.as_bytes();
    let right = right.as_bytes();

    // `black_box` keeps the compiler from ending the loop at the first difference.
    left.len() == right.len()
        && std::hint::black_box(
            left.iter().zip(right).fold(0, |difference, (l, r)| difference | (l ^ r)),
        ) == 0
}

/// Masks the hash for clients without the ADMIN permission: everything from a colon to the end of
/// its line becomes `:x`. A login without a colon is masked entirely.
pub fn mask_digest(id: &str) -> String {
    if lacks_user(id) {
        return format!("{MASKED_USER}:x");
    }

    // Characters that "." does not match in Java's regular expressions.
    const LINE_ENDS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];
    let mut out = String::with_capacity(id.len());
    let mut rest = id;
    while let Some(colon) = rest.find(':') {
        out.push_str(&rest[..colon]);
        out.push_str(":x");
        rest = &rest[colon..];
        rest = rest.find(LINE_ENDS).map_or("", |end| &rest[end..]);
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_without_a_colon_has_no_name_to_log() {
        for (_, algorithm) in NAMES {
            for (login, expected) in [("sécret", "***"), ("alice:secret", "alice"), ("bob:", "bob")]
            {
                let identity =
                    crate::Identity::new("digest", &algorithm.digest_id(login.as_bytes()));
                assert_eq!(crate::user_name(&identity), expected, "{algorithm:?}");
                assert_eq!(mask_digest(&identity.id), format!("{expected}:x"), "{algorithm:?}");
            }
        }
    }

    #[test]
    fn acls_may_contain_valid_digests_only() {
        for (id, expected) in [
            ("u:h", true),
            (":h", true),
            ("a:b:", true),
            ("a:b:::", true),
            ("a", false),
            ("", false),
            (":", false),
            ("::", false),
            ("a:", false),
            ("a:b:c", false),
            ("::b", false),
            ("a::b", false),
        ] {
            assert_eq!(is_valid(id), expected, "{id:?}");
        }
    }

    #[test]
    fn a_masked_digest_keeps_the_user_name() {
        for (id, expected) in [
            ("user:hash=", "user:x"),
            (":h", ":x"),
            ("a:b:c", "a:x"),
            ("a:b\nc:d\n", "a:x\nc:x\n"),
            ("plain", "plain"),
        ] {
            assert_eq!(mask_digest(id), expected);
        }
    }

    #[test]
    fn digest_algorithm_names_match_java() {
        for (name, algorithm) in NAMES {
            assert_eq!(name.to_lowercase().parse(), Ok(*algorithm));
        }
        for unknown in ["", "SHA-2", "SHA-1 ", "CRC32"] {
            assert_eq!(
                unknown.parse::<DigestAlgorithm>(),
                Err(UnknownAlgorithm(unknown.to_owned()))
            );
        }
    }

    #[test]
    fn secret_comparison_requires_an_exact_match() {
        assert!(constant_time_eq("", "") && constant_time_eq("abc", "abc"));
        assert!(
            !constant_time_eq("abc", "abd")
                && !constant_time_eq("abc", "ab")
                && !constant_time_eq("xbc", "abc")
        );
    }
}
