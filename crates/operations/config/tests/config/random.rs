//! Tests the parsers with seeded random files. They must not panic, and must agree with the
//! generator or with bash.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;

use fastrand::Rng;
use oxkeeper_config::args::{Request, Source};
use oxkeeper_config::table::rows;
use oxkeeper_config::{self as config, environment};
use oxkeeper_java_text::properties;

fn pick<'a>(random: &mut Rng, choices: &[&'a str]) -> &'a str {
    choices[random.usize(..choices.len())]
}

/// Joins up to `max_pieces` of the choices.
fn mixture(random: &mut Rng, choices: &[&str], max_pieces: usize) -> String {
    (0..random.usize(..=max_pieces)).map(|_| pick(random, choices)).collect()
}

/// A text as `Properties.store` could write it, in any of the forms that it may have.
#[test]
fn random_properties_round_trip() {
    let mut random = Rng::with_seed(1);
    for round in 0..2000 {
        let mut expected = Vec::new();
        let mut text = String::new();
        for _ in 0..random.usize(..6) {
            text += &mixture(&mut random, &["\n", "  \r\n", "# a=1 \\\n", "\t!\r", "\x0c\n"], 2);
            let (key, value) = (
                mixture(
                    &mut random,
                    &["a", ".", "7", " ", "=", ":", "#", "\\", "\u{e4}", "\u{20ac}"],
                    5,
                ),
                mixture(
                    &mut random,
                    &["b", " ", "=", "\\", "#", "\n", "\t", "\u{ff}", "\u{1f600}"],
                    6,
                ),
            );
            let escaped = |text: &str, random: &mut Rng| {
                text.encode_utf16().fold(String::new(), |mut out, unit| {
                    match char::from_u32(u32::from(unit)) {
                        Some(letter) if letter.is_ascii_alphanumeric() && random.usize(..4) > 0 => {
                            out.push(letter)
                        }
                        Some(letter @ (' ' | '=' | ':' | '#' | '\\')) if random.usize(..2) == 0 => {
                            out.extend(['\\', letter])
                        }
                        _ => write!(out, "\\u{unit:04x}").unwrap(),
                    }
                    // A continuation may stand anywhere between two characters.
                    if random.usize(..8) == 0 {
                        out += pick(random, &["\\\n", "\\\r\n  ", "\\\r\t"]);
                    }
                    out
                })
            };
            let line = 1 + text.replace("\r\n", "\n").matches(['\n', '\r']).count();
            let (key, value, between) = (
                escaped(&key, &mut random) + "k",
                escaped(&value, &mut random),
                pick(&mut random, &["=", ":", " = ", "\t:", "="]),
            );
            // What is written stands for itself: unescaped again by the plain rules.
            expected.push((key.clone(), value.clone(), line));
            text += &format!("{key}{between}{value}{}", pick(&mut random, &["\n", "\r\n", "\r"]));
        }
        let found = properties::parse(text.as_bytes())
            .unwrap_or_else(|error| panic!("round {round}: {error}: {text:?}"));
        let plain = |escaped: &str| {
            let joined = escaped.replace("\\\r\n  ", "").replace("\\\r\t", "").replace("\\\n", "");
            let mut units = Vec::new();
            let mut rest = joined.encode_utf16();
            while let Some(unit) = rest.next() {
                match (unit, (unit == 0x5c).then(|| rest.next()).flatten()) {
                    (0x5c, Some(0x75)) => {
                        let digits: Vec<u16> = rest.by_ref().take(4).collect();
                        units.push(
                            u16::from_str_radix(&String::from_utf16(&digits).unwrap(), 16).unwrap(),
                        );
                    }
                    (0x5c, Some(other)) => units.push(other),
                    _ => units.push(unit),
                }
            }
            String::from_utf16_lossy(&units)
        };
        let found: Vec<_> =
            found.into_iter().map(|entry| (entry.key, entry.value, entry.line)).collect();
        let expected: Vec<_> =
            expected.iter().map(|(key, value, line)| (plain(key), plain(value), *line)).collect();
        assert_eq!(found, expected, "round {round}: {text:?}");
    }
}

/// Any option with any value in any order: a configuration or a reason that names the file, and no
/// panic.
#[test]
fn random_zoo_cfg_is_loaded_or_rejected_with_a_reason() {
    const VALUES: &[&str] = &[
        "",
        "0",
        "1",
        "-1",
        "3",
        "2181",
        "65536",
        "2147483647",
        "2147483648",
        "-9223372036854775808",
        "0x10",
        "true",
        "yes",
        "No",
        "1.5",
        "NaN",
        "*",
        "/nonexistent/d",
        "127.0.0.1",
        "::1",
        "a,b",
        "localhost:1:2",
        "localhost:1:2:observer;3",
        "|;:",
        "x # y",
        "\"q\"",
        "\\",
        "5s",
        "\u{a0}",
        "gz",
        "10MB",
    ];
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let file = directory.join("zoo.cfg");
    std::fs::write(directory.join("myid"), "1\n").unwrap();
    let mut random = Rng::with_seed(2);
    let mut started = 0;
    for round in 0..800 {
        let mut text =
            format!("dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n", directory.display());
        for _ in 0..random.usize(..5) {
            let key = match random.usize(..4) {
                0 => pick(
                    &mut random,
                    &[
                        "server.1", "server.2", "server.3", "group.1", "weight.1", "server.",
                        "server.x",
                    ],
                )
                .to_owned(),
                _ => rows()
                    .nth(random.usize(..rows().count()))
                    .expect("a row")
                    .name
                    .replace('*', "1"),
            };
            // Names that are no hosts would ask a name server.
            if !key.to_lowercase().contains("address")
                && !key.contains("httpHost")
                && key != "dynamicConfigFile"
            {
                text += &format!("{key}={}\n", pick(&mut random, VALUES));
            }
        }
        std::fs::write(&file, &text).unwrap();
        match config::load(&Request { source: Source::File(file.clone()), ..Request::default() }) {
            Ok(_) => started += 1,
            Err(error) => {
                assert!(
                    matches!(error.exit_code, 1 | 2) && !error.message.trim().is_empty(),
                    "round {round}: {error}: {text}"
                );
            }
        }
    }
    assert!(
        (100..750).contains(&started),
        "{started} of 800 start: the generator makes too few of one kind"
    );
}

/// Files of variables beside bash, which sources the same texts.
#[test]
fn random_env_files_are_parsed_like_bash() {
    let pieces = [
        "a",
        "B7",
        "-Dx=1",
        " ",
        "  ",
        "'q  r'",
        "\"s  $V\"",
        "$V",
        "${V}",
        "${W:-d e}",
        "${E-f}",
        "${E:-g$V}",
        "\"${N-}\"",
        "\\ ",
        "\\\"",
        "\"\\\"\\$\\a\"",
        "/",
        ":",
        "\\\n",
        "#",
        "\"#\"",
        "\u{e4}",
    ];
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let mut random = Rng::with_seed(3);
    let mut expected = Vec::new();
    let mut script = String::from("set +e\n");
    for round in 0..400 {
        let mut text = mixture(
            &mut random,
            &["# comment $(x)\n", "\n", "  ", "ulimit -S -n 64 2>/dev/null\n"],
            2,
        );
        for _ in 0..=random.usize(..3) {
            let name = pick(&mut random, &["A", "B", "V"]);
            let value: String =
                (0..random.usize(..5)).map(|_| pick(&mut random, &pieces)).collect();
            // Blanks outside of quotes would begin a command.
            let value = if value.contains([' ', '#']) {
                format!("\"{}\"", value.replace(['"', '\\'], ""))
            } else {
                value
            };
            text += &format!(
                "{}{name}={value}{}",
                pick(&mut random, &["", "export ", "  "]),
                pick(&mut random, &["\n", ";\n", "; ", " # x\n"])
            );
        }
        text.push('\n');
        let mut set = BTreeMap::from(
            [("V", "v  w"), ("E", "")].map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        environment::read(&text, |_| None, &mut set)
            .unwrap_or_else(|error| panic!("round {round}: {error}: {text:?}"));
        let of = |name: &str| set.get(name).cloned().unwrap_or_default();
        expected.push((format!("{}|{}|{}", of("A"), of("B"), of("V")), text.clone()));
        let file = directory.join(round.to_string());
        std::fs::write(&file, text).unwrap();
        writeln!(
            script,
            "(V='v  w' E= A= B=; . {}; printf '%s|%s|%s\\0' \"$A\" \"$B\" \"$V\")",
            file.display()
        )
        .unwrap();
    }
    let output = Command::new("bash")
        .args(["--norc", "-c", &script])
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .output()
        .expect("bash runs");
    let bash_result = String::from_utf8(output.stdout).unwrap();
    let bash_result: Vec<&str> = bash_result.split_terminator('\0').collect();
    assert_eq!(bash_result.len(), expected.len(), "{}", String::from_utf8_lossy(&output.stderr));
    for (bash_result, (parsed, text)) in bash_result.iter().zip(&expected) {
        assert_eq!(parsed, bash_result, "{text:?}");
    }
}
