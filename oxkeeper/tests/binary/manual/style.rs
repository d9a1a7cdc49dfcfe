//! Keeps the guides short, and mostly prose.

use oxkeeper_testkit::manual;

/// The budget of the pages outside `docs/reference` and `docs/internals`, as `wc -w` counts.
const MAX_GUIDE_WORDS: usize = 25_000;

#[test]
fn the_guides_are_short_and_mostly_prose() {
    let is_guide = |path: &String| {
        path.ends_with(".md")
            && !path.starts_with("docs/reference/")
            && !path.starts_with("docs/internals/")
    };
    let guides = manual::files("docs").into_iter().filter(is_guide);
    let text: String = guides.map(|path| manual::read(&path)).collect();
    let words = text.split_whitespace().count();
    let rows = text.lines().filter(|line| line.trim_start().starts_with('|'));
    let in_tables = rows.flat_map(str::split_whitespace).count();
    assert!(
        words <= MAX_GUIDE_WORDS,
        "the guides have {words} words: move detail to the reference"
    );
    assert!(in_tables * 4 < words, "{in_tables} of the guides' {words} words are in tables");
}
