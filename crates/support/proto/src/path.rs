//! Validates and splits paths.

/// Why a path is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is empty.
    #[error("the path is empty")]
    Empty,
    /// The first character is not `/`.
    #[error("the path does not begin with /")]
    NotAbsolute,
    /// The last character is `/`.
    #[error("the path ends with /")]
    EndsWithSlash,
    /// `//` at this character.
    #[error("empty path component at character {0}")]
    EmptyComponent(usize),
    /// `.` or `..` before this character.
    #[error("relative path component (. or ..) before character {0}")]
    RelativeComponent(usize),
    /// A forbidden character at this position.
    #[error("invalid character at position {0}")]
    BadCharacter(usize),
}

/// Checks a path by the rules for new nodes.
///
/// # Errors
/// The path breaks one of those rules.
#[inline]
pub fn validate(path: &str) -> Result<(), PathError> {
    if is_plain(path.as_bytes()) { Ok(()) } else { validate_by_character(path) }
}

#[inline(never)]
fn validate_by_character(path: &str) -> Result<(), PathError> {
    if path.is_empty() {
        return Err(PathError::Empty);
    }
    if !path.starts_with('/') {
        return Err(PathError::NotAbsolute);
    }
    if path.len() == 1 {
        return Ok(());
    }
    if path.ends_with('/') {
        return Err(PathError::EndsWithSlash);
    }

    // ZooKeeper checks UTF-16 code units and rejects surrogates, so nothing above U+FFFF is valid.
    for (at, c) in path.char_indices() {
        let forbidden = matches!(c,
            '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
        if forbidden {
            return Err(PathError::BadCharacter(at));
        }
    }

    let mut at = 1;
    for component in path[1..].split('/') {
        match component {
            "" => return Err(PathError::EmptyComponent(at)),
            "." | ".." => return Err(PathError::RelativeComponent(at + component.len())),
            _ => at += component.len() + 1,
        }
    }
    Ok(())
}

/// Returns whether a path is obviously valid: printable ASCII without components that are empty or
/// begin with a dot.
fn is_plain(path: &[u8]) -> bool {
    if path.len() < 2 || path[0] != b'/' || path[path.len() - 1] == b'/' {
        return false;
    }

    let Some(last) = path.last_chunk::<8>() else {
        // Padded with a letter, which is valid anywhere.
        let mut word = [b'a'; 8];
        word[..path.len()].copy_from_slice(path);
        return invalid_bits(word) & HIGH == 0;
    };

    // The words overlap by a byte, so that each pair of neighbours is in one of them.
    let mut all = invalid_bits(*last);
    let mut rest = path;
    while let Some(word) = rest.first_chunk::<8>() {
        all |= invalid_bits(*word);
        rest = &rest[7..];
    }
    all & HIGH == 0
}

const ONES: u64 = 0x0101_0101_0101_0101;
/// The high bit of each byte.
const HIGH: u64 = 0x80 * ONES;

/// Checks eight bytes of a path at once. They are acceptable if all are printable ASCII, and no
/// slash is followed by a slash or a dot. In that case no bit of [`HIGH`] is set in the result. The
/// other bits of the result have no meaning.
#[inline]
fn invalid_bits(bytes: [u8; 8]) -> u64 {
    let word = u64::from_le_bytes(bytes);
    // Each value below holds one flag per byte, in that byte's high bit. Adding 0x60 sets the flag
    // for bytes from 0x20 (space) on, adding 1 sets it for 0x7f (DEL), and adding 0x7f sets it for
    // all but 0. If all bytes are ASCII, no addition carries into the next byte. Otherwise `word`
    // itself has a high bit, and the result is invalid anyway.
    let is_visible = word.wrapping_add(0x60 * ONES);
    let is_delete = word.wrapping_add(ONES);
    let is_nonzero = |difference: u64| difference.wrapping_add(0x7f * ONES);

    // After the XOR, a slash is 0 and a dot is 1, because they differ only in the lowest bit. A
    // byte is allowed if the byte before it is not a slash, or if it is neither a slash nor a dot.
    // The first byte has no predecessor in this word, so `0x80` allows it.
    let from_slash = word ^ (u64::from(b'/') * ONES);
    let is_allowed_pair = is_nonzero(from_slash) << 8 | is_nonzero(from_slash & !ONES) | 0x80;
    word | is_delete | !(is_visible & is_allowed_pair)
}

/// Splits a path into the parent's path and the last component. The parent of `/a` is the empty
/// string, which also names the root.
#[inline]
pub fn split(path: &str) -> Option<(&str, &str)> {
    let slash = last_slash(path.as_bytes())?;
    Some((&path[..slash], &path[slash + 1..]))
}

/// Returns the path of the parent. Unlike [`split`], it names the root "/". The root is its own
/// parent.
#[inline]
pub fn parent(path: &str) -> &str {
    match path.bytes().rposition(|byte| byte == b'/') {
        Some(0) | None => "/",
        Some(slash) => &path[..slash],
    }
}

/// Returns the position of the last slash. Looks at eight bytes at a time.
#[inline]
pub fn last_slash(path: &[u8]) -> Option<usize> {
    const LOW: u64 = 0x7f7f_7f7f_7f7f_7f7f;
    let (rest, words) = path.as_rchunks::<8>();
    for (nth, word) in words.iter().enumerate().rev() {
        let word = u64::from_le_bytes(*word) ^ u64::from_le_bytes([b'/'; 8]);
        // The high bit of each byte that is 0 now.
        let slashes = !(((word & LOW) + LOW) | word | LOW);
        if slashes != 0 {
            return Some(rest.len() + nth * 8 + slashes.ilog2() as usize / 8);
        }
    }
    rest.iter().rposition(|byte| *byte == b'/')
}

/// Returns the components of a path, from the root down.
pub fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').skip(1).filter(|c| !c.is_empty())
}

/// Parent of the nodes with quotas.
pub const QUOTA: &str = "/zookeeper/quota";
/// Node with the configuration of the ensemble.
pub const CONFIG: &str = "/zookeeper/config";
/// Root of ZooKeeper's own nodes.
pub const SYSTEM: &str = "/zookeeper";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_validated_as_in_java() {
        for good in [
            "/",
            "/a",
            "/a/b c",
            "/.a",
            "/a.",
            "/...",
            "/\u{a0}",
            "/\u{d7ff}",
            "/\u{f900}",
            "/\u{ffef}",
        ] {
            assert_eq!(validate(good), Ok(()), "{good:?}");
        }
        for bad in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "/a//b",
            "/.",
            "/..",
            "/./a",
            "/a/../b",
            "/a/..",
            "/\0",
            "/a\u{1}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{fffd}",
            "/\u{ffff}",
            "/\u{10000}",
        ] {
            assert!(validate(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn path_errors_are_detected_at_any_position() {
        for length in 3..40 {
            let good = format!("/{}", "a".repeat(length - 1));
            assert_eq!(validate(&good), Ok(()));
            for at in 1..length {
                for (bad, needs) in
                    [("\x1f", 1), ("\x7f", 1), ("//", 2), ("/.", 2), ("\u{e000}", 3)]
                {
                    let Some(rest) = good.get(at + needs..) else { continue };
                    // Only a component that is a dot, or two, is wrong.
                    let is_wrong = bad != "/." || rest.is_empty() || at == 1;
                    let path = format!("{}{bad}{rest}", &good[..at]);
                    assert_eq!(validate(&path).is_err(), is_wrong, "{path:?}");
                }
            }
        }
    }

    #[test]
    fn the_last_slash_is_found_at_any_position() {
        for length in 0..30 {
            for filler in [b'a', b'.', b'0', 0, 0x80, 0xaf, 0xff] {
                let mut path = vec![filler; length];
                assert_eq!(last_slash(&path), None);
                for at in 0..length {
                    path[at] = b'/';
                    assert_eq!(last_slash(&path), Some(at), "{path:?}");
                }
            }
        }
    }

    #[test]
    fn parent_names_the_root_with_a_slash() {
        for (path, expected) in [("/a/b", "/a"), ("/a", "/"), ("/", "/"), ("", "/")] {
            assert_eq!(parent(path), expected, "{path:?}");
        }
    }

    #[test]
    fn the_parent_of_a_top_level_path_is_the_empty_string() {
        assert_eq!(split("/a"), Some(("", "a")));
        assert_eq!(split("/a/b"), Some(("/a", "b")));
        assert_eq!(split("a"), None);
        assert_eq!(components("/").count(), 0);
        assert_eq!(components("/a/b").collect::<Vec<_>>(), ["a", "b"]);
    }
}
