//! Checks paths as the C client does. Servers are stricter about bytes from 0x7f on.

/// Returns whether the C client would send this path. With `is_sequential` the last component may
/// be empty, `.` or `..`, since the server appends a number.
pub fn is_valid(path: &[u8], is_sequential: bool) -> bool {
    if path == b"/" {
        return true;
    }
    let [b'/', rest @ ..] = path else { return false };

    let is_name = |component: &[u8]| !matches!(component, b"" | b"." | b"..");
    let mut start = 0;
    for (at, byte) in rest.iter().enumerate() {
        match byte {
            b'/' if is_name(&rest[start..at]) => start = at + 1,
            // The C client's comparison is off by one, so it accepts the control character 0x1f.
            b'/' | ..0x1f => return false,
            _ => {}
        }
    }
    is_sequential || is_name(&rest[start..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_checked_as_in_c() {
        for good in [
            &b"/"[..],
            b"/a",
            b"/a/b",
            b"/a.",
            b"/...",
            b"/.a",
            b"/a..b",
            b"/\x1f",
            b"/\x7f\xff",
            b"/a b",
        ] {
            assert!(is_valid(good, false), "{good:?}");
            assert!(is_valid(good, true), "{good:?}");
        }
        for sequential in [&b"/a/"[..], b"/a/.", b"/.."] {
            assert!(!is_valid(sequential, false), "{sequential:?}");
            assert!(is_valid(sequential, true), "{sequential:?}");
        }
        for bad in
            [&b""[..], b"a", b"//", b"/a//b", b"/./a", b"/a/../b", b"/a\0", b"/\x01", b"/\x1e"]
        {
            assert!(!is_valid(bad, false), "{bad:?}");
        }
        assert!(!is_valid(b"/a//", true));
    }
}
