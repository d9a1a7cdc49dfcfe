//! Validates paths as Java's client does, with its messages.

pub(crate) use oxkeeper_proto::path::parent;

/// Why a path is invalid. It is shown as Java's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PathError {
    /// The path is empty.
    #[error("Path length must be > 0")]
    Empty,
    /// The path does not begin with a slash.
    #[error("Path must start with / character")]
    Relative,
    /// The path ends with a slash.
    #[error("Path must not end with / character")]
    TrailingSlash,
    /// The path has an invalid component or character at the position `at`, in UTF-16 units.
    #[error("Invalid path string \"{path}\" caused by {reason} @{at}")]
    Invalid { path: String, at: usize, reason: &'static str },
}

/// Validates a path. With `is_sequential` the server will append a number.
///
/// # Errors
/// Java's client would refuse the path.
pub(crate) fn validate(path: &str, is_sequential: bool) -> Result<(), PathError> {
    let numbered;
    let path = if is_sequential {
        numbered = format!("{path}1");
        &numbered
    } else {
        path
    };

    if path.is_empty() {
        return Err(PathError::Empty);
    }
    if !path.starts_with('/') {
        return Err(PathError::Relative);
    }
    if path.len() == 1 {
        return Ok(());
    }
    if path.ends_with('/') {
        return Err(PathError::TrailingSlash);
    }
    match first_invalid(path) {
        Some((at, reason)) => Err(PathError::Invalid { path: path.to_owned(), at, reason }),
        None => Ok(()),
    }
}

/// Finds the first invalid component or character, and its position.
fn first_invalid(path: &str) -> Option<(usize, &'static str)> {
    let units: Vec<u16> = path.encode_utf16().collect();
    let slash = u16::from(b'/');
    let dot = u16::from(b'.');
    for at in 1..units.len() {
        let ends_component = units.get(at + 1).is_none_or(|unit| *unit == slash);
        let reason = match units[at] {
            0 => "null character not allowed",
            unit if unit == slash && units[at - 1] == slash => "empty node name specified",
            unit if unit == dot && ends_component && units[at - 1] == slash => {
                "relative paths not allowed"
            }
            unit if unit == dot
                && ends_component
                && units[at - 1] == dot
                && units[at - 2] == slash =>
            {
                "relative paths not allowed"
            }
            0x01..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0.. => "invalid character",
            _ => continue,
        };
        return Some((at, reason));
    }
    None
}

/// Returns the path of a child.
pub(crate) fn child(parent: &str, name: &str) -> String {
    let parent = if parent == "/" { "" } else { parent };
    format!("{parent}/{name}")
}

/// Returns whether `path` is `top` or below it. `top` must not be the root.
pub(crate) fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_validation_messages_match_java() {
        for good in ["/", "/a", "/a/b c", "/.a", "/a.", "/...", "/a..b/c", "/zookeeper/config"] {
            assert_eq!(validate(good, false), Ok(()), "{good:?}");
        }
        for (bad, text) in [
            ("", "Path length must be > 0"),
            ("a", "Path must start with / character"),
            ("/a/", "Path must not end with / character"),
            ("//", "Path must not end with / character"),
            ("/a//b", "Invalid path string \"/a//b\" caused by empty node name specified @3"),
            ("/a/./b", "Invalid path string \"/a/./b\" caused by relative paths not allowed @3"),
            ("/a/..", "Invalid path string \"/a/..\" caused by relative paths not allowed @4"),
            ("/..", "Invalid path string \"/..\" caused by relative paths not allowed @2"),
            ("/a\0", "Invalid path string \"/a\0\" caused by null character not allowed @2"),
            ("/ü\u{1f}", "Invalid path string \"/ü\u{1f}\" caused by invalid character @2"),
            ("/\u{10000}", "Invalid path string \"/\u{10000}\" caused by invalid character @1"),
        ] {
            assert_eq!(validate(bad, false).unwrap_err().to_string(), text, "{bad:?}");
        }
        for sequential in ["/a/", "/a/.", "/a"] {
            assert_eq!(validate(sequential, true), Ok(()), "{sequential:?}");
        }
        assert!(validate("", true).is_err());
    }

    #[test]
    fn children_of_the_root_have_one_slash() {
        assert_eq!((child("/", "a"), child("/a", "b")), ("/a".to_owned(), "/a/b".to_owned()));
    }
}
