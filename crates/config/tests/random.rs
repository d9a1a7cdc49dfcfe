//! Files that nobody thought of, made by a seeded generator: what is read ourselves never panics,
//! and means what the judge says.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;

use oxkeeper_config::args::{Request, Source};
use oxkeeper_config::table::rows;
use oxkeeper_config::{self as config, environment};
use oxkeeper_java_text::properties;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn of<'a, T: ?Sized>(&mut self, choices: &[&'a T]) -> &'a T {
        choices[self.below(choices.len())]
    }

    fn text(&mut self, choices: &[&str], most: usize) -> String {
        (0..self.below(most + 1)).map(|_| self.of(choices)).collect()
    }
}

fn directory(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("oxkeeper-random-{name}-{}", std::process::id()));
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// A text as `Properties.store` could write it, in any of the forms that it may have.
#[test]
fn properties_come_back_as_they_were_written() {
    let mut random = Random(1);
    for round in 0..2000 {
        let mut expected = Vec::new();
        let mut text = String::new();
        for _ in 0..random.below(6) {
            text += &random.text(&["\n", "  \r\n", "# a=1 \\\n", "\t!\r", "\x0c\n"], 2);
            let (key, value) = (
                random.text(&["a", ".", "7", " ", "=", ":", "#", "\\", "\u{e4}", "\u{20ac}"], 5),
                random.text(&["b", " ", "=", "\\", "#", "\n", "\t", "\u{ff}", "\u{1f600}"], 6),
            );
            let escaped = |text: &str, random: &mut Random| {
                text.encode_utf16().fold(String::new(), |mut out, unit| {
                    match char::from_u32(u32::from(unit)) {
                        Some(letter) if letter.is_ascii_alphanumeric() && random.below(4) > 0 => {
                            out.push(letter)
                        }
                        Some(letter @ (' ' | '=' | ':' | '#' | '\\')) if random.below(2) == 0 => {
                            out.extend(['\\', letter])
                        }
                        _ => write!(out, "\\u{unit:04x}").unwrap(),
                    }
                    // A continuation may stand anywhere between two characters.
                    if random.below(8) == 0 {
                        out += random.of(&["\\\n", "\\\r\n  ", "\\\r\t"]);
                    }
                    out
                })
            };
            let line = 1 + text.replace("\r\n", "\n").matches(['\n', '\r']).count();
            let (key, value, between) = (
                escaped(&key, &mut random) + "k",
                escaped(&value, &mut random),
                random.of(&["=", ":", " = ", "\t:", "="]),
            );
            // What is written stands for itself: unescaped again by the plain rules.
            expected.push((key.clone(), value.clone(), line));
            text += &format!("{key}{between}{value}{}", random.of(&["\n", "\r\n", "\r"]));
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
fn any_zoo_cfg_is_read_or_refused_with_a_reason() {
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
    let directory = directory("zoo");
    let file = directory.join("zoo.cfg");
    std::fs::write(directory.join("myid"), "1\n").unwrap();
    let mut random = Random(2);
    let mut started = 0;
    for round in 0..800 {
        let mut text =
            format!("dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n", directory.display());
        for _ in 0..random.below(5) {
            let key = match random.below(4) {
                0 => random
                    .of(&[
                        "server.1", "server.2", "server.3", "group.1", "weight.1", "server.",
                        "server.x",
                    ])
                    .to_owned(),
                _ => {
                    rows().nth(random.below(rows().count())).expect("a row").name.replace('*', "1")
                }
            };
            // Names that are no hosts would ask a name server.
            if !key.to_lowercase().contains("address")
                && !key.contains("httpHost")
                && key != "dynamicConfigFile"
            {
                text += &format!("{key}={}\n", random.of(VALUES));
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
    std::fs::remove_dir_all(directory).unwrap();
    assert!(
        (100..750).contains(&started),
        "{started} of 800 start: the generator makes too few of one kind"
    );
}

/// Files of variables beside bash, which sources the same texts.
#[test]
fn environment_files_mean_what_bash_makes_of_them() {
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
    let directory = directory("environment");
    let mut random = Random(3);
    let mut expected = Vec::new();
    let mut script = String::from("set +e\n");
    for round in 0..400 {
        let mut text =
            random.text(&["# comment $(x)\n", "\n", "  ", "ulimit -S -n 64 2>/dev/null\n"], 2);
        for _ in 0..=random.below(3) {
            let name = random.of(&["A", "B", "V"]);
            let value: String = (0..random.below(5)).map(|_| random.of(&pieces)).collect();
            // Blanks outside of quotes would begin a command.
            let value = if value.contains([' ', '#']) {
                format!("\"{}\"", value.replace(['"', '\\'], ""))
            } else {
                value
            };
            text += &format!(
                "{}{name}={value}{}",
                random.of(&["", "export ", "  "]),
                random.of(&["\n", ";\n", "; ", " # x\n"])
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
    std::fs::remove_dir_all(directory).unwrap();
    let judged = String::from_utf8(output.stdout).unwrap();
    let judged: Vec<&str> = judged.split_terminator('\0').collect();
    assert_eq!(judged.len(), expected.len(), "{}", String::from_utf8_lossy(&output.stderr));
    for (judged, (ours, text)) in judged.iter().zip(&expected) {
        assert_eq!(ours, judged, "{text:?}");
    }
}
