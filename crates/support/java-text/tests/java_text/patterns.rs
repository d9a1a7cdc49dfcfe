//! Where Java's regular expressions differ from Rust's.
//! `compat-tests/tests/security/file_formats.rs` compares many more with a running JVM.

use oxkeeper_java_text::pattern::{MatchError, Pattern};

#[test]
fn regular_expressions_behave_as_in_java() {
    for (source, text, to, expected) in [
        (r"@\QA.B\E$", "x@A.B", "", "x"),
        (r"@\QA.B\E$", "x@AxB", "", "x@AxB"),
        (".*", "ab", "x", "xx"),
        (r"\w", "a\u{e4}", "x", "x\u{e4}"),
        ("(?i)[a\u{e4}]", "A\u{c4}", "x", "x\u{c4}"),
        ("[[:alpha:]]", "ab:", "x", "xbx"),
        (r"[\p{Alpha}&&[^b]]", "abc", "x", "xbx"),
        ("a*+a", "aa", "x", "aa"),
        (r"(?<=a)(?<c>.)\k<c>", "abbcc", "${c}$10", "abb0cc"),
        (r"(?i)(.)\1", "aA\u{e4}\u{c4}", "x", "x\u{e4}\u{c4}"),
        (r"\R{2}", "\r\n", "x", "\r\n"),
        (r"\R\n", "\r\n", "x", "x"),
        (r"\<", "<a", "x", "xa"),
    ] {
        let replaced = Pattern::new(source).unwrap().replace(text, to, true);
        assert_eq!(replaced.as_deref(), Ok(expected), "{source}");
    }
}

#[test]
fn backtracking_is_bounded() {
    let pattern = Pattern::new(r"((?=a)a|a)*\1b").unwrap();
    assert_eq!(pattern.matches(&"a".repeat(60)), Err(MatchError::TooCostly));
}

#[test]
fn random_patterns_never_panic_and_match_themselves_when_quoted() {
    let signs: Vec<char> =
        "\\\\\\()[]{}?*+|^$.-&<>=!:#, 019abcikpuxPRU\u{e4}\u{1f600}".chars().collect();
    let (mut random, mut compiled) = (fastrand::Rng::with_seed(28), 0);
    for _ in 0..1500 {
        let text: String =
            (0..random.usize(..8)).map(|_| signs[random.usize(..signs.len())]).collect();
        if let Ok(pattern) = Pattern::new(&text) {
            compiled += usize::from(pattern.replace(&text, &text, true).is_ok());
        }
        assert_eq!(
            Pattern::new(&format!(r"\Q{text}\E")).unwrap().matches(&text),
            Ok(true),
            "{text}"
        );
    }
    assert!(compiled > 300, "{compiled}");
    assert!(
        Pattern::new(&"(".repeat(100_000)).is_err() && Pattern::new(&"[".repeat(100_000)).is_err()
    );
}
