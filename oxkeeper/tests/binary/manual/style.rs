//! Keeps the guides short, and the manual and the messages in the terms that readers search for.

use oxkeeper_testkit::manual::{self, Page};

/// The budget of the pages outside `docs/reference` and `docs/internals`, as `wc -w` counts.
const MAX_GUIDE_WORDS: usize = 25_000;

/// Each retired term, and what to write instead.
const RETIRED: &[(&str, &str)] = &[
    ("anew", "again"),
    ("careless", "noisy"),
    ("damaged", "corrupt"),
    ("for good", "permanently"),
    ("hand-over", "leadership transfer"),
    ("in force", "active"),
    ("sign of life", "heartbeat"),
    ("stays outside", "cannot join the ensemble"),
];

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

#[test]
fn the_manual_uses_no_retired_term() {
    let faults: Vec<_> =
        Page::all().iter().flat_map(|page| retired(&page.path, &page.plain_text())).collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn messages_use_no_retired_term() {
    let files = ["capi", "crates", "oxkeeper", "server"].into_iter().flat_map(manual::files);
    let is_product =
        |path: &String| path.contains("/src/") && path.ends_with(".rs") && !path.contains("/tests");
    let faults: Vec<_> = files
        .filter(is_product)
        .flat_map(|path| retired(&path, &messages(&manual::read(&path))))
        .collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn message_check_finds_retired_terms_only_in_string_literals() {
    let source =
        "// \"anew\nf('\"', careless, \"damaged\", \"a \\\" {damaged} is gone For \\\n  good.\");";
    assert_eq!(retired("f", &messages(source)), ["f: replace 'for good' with 'permanently'"]);
}

fn retired(path: &str, text: &str) -> Vec<String> {
    let text = text.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric() && !"-_{".contains(c));
    let text = format!(" {} ", words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "));
    let found = RETIRED.iter().filter(|(term, _)| text.contains(&format!(" {term} ")));
    found.map(|(term, better)| format!("{path}: replace '{term}' with '{better}'")).collect()
}

/// Returns the string literals of a Rust file, up to its tests. Those without a space are left out:
/// they are identifiers, which must stay stable.
fn messages(source: &str) -> String {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code: String = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.replace("\\\\", "").replace("\\\"", "").replace("'\"'", "");
    let literals = code.split('"').skip(1).step_by(2);
    literals.filter(|text| text.contains(' ')).collect::<Vec<_>>().join("\n")
}
