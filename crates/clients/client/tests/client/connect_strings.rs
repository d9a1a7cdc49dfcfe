//! Random connection strings: both parsers understand all usual spellings, and agree on every
//! string that they accept.

use fastrand::Rng;
use oxkeeper_client::{ConnectString, HostError, HostPort};

fn one_of<'a>(random: &mut Rng, texts: &[&'a str]) -> &'a str {
    texts[random.usize(..texts.len())]
}

const HOSTS: [&str; 8] = [
    "zk1",
    "zk-2.example.org",
    "127.0.0.1",
    "10.0.0.255",
    "::1",
    "2001:db8::ab:0",
    "under_score",
    "UPPER",
];
const CHROOTS: [&str; 5] = ["", "/", "/app", "/a/b.c/d e", "/ünïcode/中文"];

/// Removes a trailing slash, which is no part of a chroot.
fn prefix(chroot: &str) -> &[u8] {
    chroot.strip_suffix('/').unwrap_or(chroot).as_bytes()
}

#[test]
fn all_connect_string_formats_are_parsed() {
    let mut random = Rng::with_seed(1);
    for _ in 0..20_000 {
        let hosts: Vec<HostPort> = (0..1 + random.usize(..4))
            .map(|_| HostPort {
                host: one_of(&mut random, &HOSTS).to_owned(),
                port: 1 + random.usize(..65_535) as u16,
            })
            .collect();
        let chroot = one_of(&mut random, &CHROOTS);
        let (mut like_c, mut like_java) = (String::new(), String::new());
        for HostPort { host, port } in &hosts {
            let bracketed = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            let number = match random.usize(..4) {
                0 => format!("0x{port:x}"),
                1 => format!("0{port:o}"),
                2 => format!("+{port}"),
                _ => port.to_string(),
            };
            let as_is = if random.usize(..2) == 0 { host } else { &bracketed };
            like_c += &format!(
                "{}{as_is}:{number}{}",
                one_of(&mut random, &["", " ", "\t "]),
                one_of(&mut random, &[",", ",,"])
            );
            like_java += &format!(
                "{}{bracketed}:{port}{}",
                one_of(&mut random, &["", " "]),
                one_of(&mut random, &[",", " ,", ", ,"])
            );
        }
        for (text, parsed) in [
            (&like_c, ConnectString::parse_like_c(format!("{like_c}{chroot}").as_bytes())),
            (&like_java, ConnectString::parse_like_java(&format!("{like_java}{chroot}"))),
        ] {
            let parsed = parsed.unwrap_or_else(|error| panic!("{text:?}: {error}"));
            assert_eq!(parsed.hosts, hosts, "{text:?}");
            assert_eq!(parsed.chroot.prefix(), prefix(chroot), "{text:?}");
        }
    }
}

#[test]
fn accepted_connect_strings_round_trip_through_their_canonical_form() {
    const PIECES: [&str; 22] = [
        "a", "zk1", ":", ":", "2181", "0", "09", "0x", "65536", "-1", ",", ",", "/", "//", " ",
        "\t", "[", "]", "::1", "%lo", "\0", "é",
    ];
    let mut random = Rng::with_seed(2);
    let mut accepted = 0;
    for _ in 0..50_000 {
        let text: String = (0..random.usize(..9)).map(|_| one_of(&mut random, &PIECES)).collect();
        let parsed =
            [ConnectString::parse_like_c(text.as_bytes()), ConnectString::parse_like_java(&text)];
        for parsed in parsed.into_iter().flatten().filter(|parsed| !parsed.hosts.is_empty()) {
            accepted += 1;
            // The canonical spelling of the list, which the C parser accepts.
            let canonical = |host: &HostPort| match host.host.chars().next() {
                // The C parser would strip these characters.
                Some(' ' | '\t' | '[') => format!("[{}]:{}", host.host, host.port),
                _ => host.to_string(),
            };
            let plain: Vec<String> = parsed.hosts.iter().map(canonical).collect();
            let chroot = String::from_utf8(parsed.chroot.prefix().to_vec()).expect("UTF-8");
            let again =
                ConnectString::parse_like_c(format!("{}{chroot}", plain.join(",")).as_bytes());
            match parsed.hosts.iter().find(|host| host.port == 0) {
                // Java accepts port 0.
                Some(host) => assert_eq!(
                    again,
                    Err(HostError::BadPort(canonical(host))),
                    "{text:?}, canonical {plain:?}"
                ),
                None => assert_eq!(again.as_ref(), Ok(&parsed), "{text:?}, canonical {plain:?}"),
            }
        }
    }
    assert!(accepted > 1000, "only {accepted}");
    // Invalid UTF-8 must not cause a panic either.
    for _ in 0..20_000 {
        let bytes: Vec<u8> = (0..random.usize(..12)).map(|_| random.usize(..256) as u8).collect();
        let _ = ConnectString::parse_like_c(&bytes);
    }
}
