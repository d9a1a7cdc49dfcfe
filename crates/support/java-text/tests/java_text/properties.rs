//! Compares the parser of `.properties` files with Java's results in `compat-tests/vectors/config`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use oxkeeper_java_text::properties;

#[test]
fn all_vectors_are_parsed_as_in_java() {
    let directory =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../compat-tests/vectors/config");
    let mut compared = 0;
    for file in std::fs::read_dir(&directory).expect("vectors") {
        let path = file.expect("directory entry").path();
        if path.extension().is_none_or(|extension| extension != "properties") {
            continue;
        }
        let expected = std::fs::read_to_string(path.with_extension("expected")).expect("answer");
        let actual = dump(&std::fs::read(&path).expect("vector"));
        assert_eq!(actual, expected, "{}", path.display());
        compared += 1;
    }
    assert!(compared >= 60, "only {compared} vectors found in {}", directory.display());
}

/// Prints entries like `DumpProperties.java`.
fn dump(text: &[u8]) -> String {
    let Ok(entries) = properties::parse(text) else {
        return "ERROR\n".to_owned();
    };
    // Java sorts by UTF-16 units, which gives the same order within the BMP.
    let last: BTreeMap<String, String> =
        entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
    let mut dump = String::new();
    for (key, value) in last {
        writeln!(dump, "{}\t{}", escape(&key), escape(&value)).expect("write to a string");
    }
    dump
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if byte != b'\\' => escaped.push(char::from(byte)),
            _ => write!(escaped, "\\u{unit:04X}").expect("write to a string"),
        }
    }
    escaped
}
