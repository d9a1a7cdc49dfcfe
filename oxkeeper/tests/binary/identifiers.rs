//! Keeps retired terms out of Rust identifiers, so that each concept has one name.

use std::collections::BTreeSet;

use oxkeeper_testkit::manual;
use proc_macro2::{TokenStream, TokenTree};

/// Each retired term, and what to write instead.
const RETIRED: &[(&str, &str)] = &[
    ("adrift", "isolated"),
    ("anew", "again"),
    ("barred", "banned"),
    ("beat", "heartbeat"),
    ("beats", "heartbeats"),
    ("careless", "noisy"),
    ("carry_out", "execute"),
    ("damage", "corruption"),
    ("damaged", "corrupt"),
    ("door", "interface"),
    ("doors", "interfaces"),
    ("for_good", "permanently"),
    ("hand_over", "transfer"),
    ("handover", "transfer"),
    ("in_force", "active"),
    ("inquiry", "request"),
    ("on_call", "client_admin"),
    ("patience", "timeout"),
    ("survey", "fan_out"),
    ("told", "response"),
    ("usual", "default"),
];

/// Names that users see: a packet type in logs, a variant in the driver's API, and a JSON field.
const STABLE: &[&str] = &["BEAT", "Damaged", "is_told_first"];

#[test]
fn identifiers_use_no_retired_term() {
    let directories = ["capi", "compat-tests", "crates", "dev", "oxkeeper", "server"];
    let mut faults = Vec::new();
    for path in directories.into_iter().flat_map(manual::files) {
        if path.ends_with(".rs") {
            let tokens = manual::read(&path).parse().expect(&path);
            faults.extend(retired_terms(tokens).iter().map(|fault| format!("{path}: {fault}")));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn retired_terms_are_found_only_as_whole_words_of_identifiers() {
    let source = r#"fn heartbeat() { f(Input::HandOver, MAX_BEAT, BEAT, "told"); /* door */ }"#;
    assert_eq!(
        retired_terms(source.parse().unwrap()),
        ["HandOver: write 'transfer'", "MAX_BEAT: write 'heartbeat'"]
    );
}

fn retired_terms(tokens: TokenStream) -> Vec<String> {
    let mut names = BTreeSet::new();
    collect_identifiers(tokens, &mut names);
    let mut faults = Vec::new();
    for name in names.iter().filter(|name| !STABLE.contains(&name.as_str())) {
        let words = format!("_{}_", snake_case(name));
        for (term, replacement) in RETIRED {
            if words.contains(&format!("_{term}_")) {
                faults.push(format!("{name}: write '{replacement}'"));
            }
        }
    }
    faults
}

fn collect_identifiers(tokens: TokenStream, names: &mut BTreeSet<String>) {
    for token in tokens {
        if let TokenTree::Group(group) = &token {
            collect_identifiers(group.stream(), names);
        } else if let TokenTree::Ident(name) = token {
            names.insert(name.to_string());
        }
    }
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    let mut follows_lowercase = false;
    for letter in name.chars() {
        if follows_lowercase && letter.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
        follows_lowercase = letter.is_ascii_lowercase();
    }
    snake
}
