//! Keeps the manual short, and its guides mostly prose. Words are counted as `wc -w` counts them.

use oxkeeper_testkit::manual;

const GENERATED: [&str; 4] = ["commands", "configuration", "metrics", "shell"];

/// The directories outside `docs` that contain Markdown files.
const OTHER_DIRECTORIES: [&str; 9] = [
    "capi",
    "compat-tests",
    "crates",
    "dev",
    "examples",
    "include",
    "oxkeeper",
    "packaging",
    "server",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    UserPages,
    GeneratedPages,
    Internals,
    /// All Markdown outside `docs`, except the changelog.
    Other,
}

const BUDGETS: [(Part, usize); 4] = [
    (Part::UserPages, 39_330),
    (Part::GeneratedPages, 16_800),
    (Part::Internals, 27_200),
    (Part::Other, 5_504),
];

fn part_of(path: &str) -> Part {
    if GENERATED.iter().any(|name| path == format!("docs/reference/{name}.md")) {
        Part::GeneratedPages
    } else if path.starts_with("docs/internals/") {
        Part::Internals
    } else if path.starts_with("docs/") {
        Part::UserPages
    } else {
        Part::Other
    }
}

/// Returns the paths of all Markdown files, except the changelog.
fn pages() -> Vec<String> {
    let top = std::fs::read_dir(manual::root()).expect("the repository");
    let mut paths: Vec<String> =
        top.map(|entry| entry.expect("an entry").file_name().display().to_string()).collect();
    paths.extend(manual::files("docs"));
    paths.extend(OTHER_DIRECTORIES.into_iter().flat_map(manual::files));
    paths.retain(|path| path.ends_with(".md") && path != "CHANGELOG.md");
    paths
}

#[test]
fn every_part_of_the_manual_is_within_its_budget() {
    let pages = pages();
    for (part, budget) in BUDGETS {
        let texts = pages.iter().filter(|path| part_of(path) == part).map(|it| manual::read(it));
        let words: usize = texts.map(|text| text.split_whitespace().count()).sum();
        assert!(words > 0, "no pages were found for {part:?}");
        assert!(
            words <= budget,
            "{part:?} has {words} words, and a budget of {budget}: remove a topic that changes \
             nothing that a reader does, or move a reason beside its code"
        );
    }
}

#[test]
fn the_guides_are_mostly_prose() {
    let is_guide =
        |path: &String| part_of(path) == Part::UserPages && !path.starts_with("docs/reference/");
    let text: String = pages().into_iter().filter(is_guide).map(|it| manual::read(&it)).collect();

    let words = text.split_whitespace().count();
    let rows = text.lines().filter(|line| line.trim_start().starts_with('|'));
    let in_tables = rows.flat_map(str::split_whitespace).count();
    assert!(in_tables * 4 < words, "{in_tables} of the guides' {words} words are in tables");
}
