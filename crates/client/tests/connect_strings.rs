//! Random connection strings: both parsers understand all usual spellings, and agree on every
//! string that they accept.

use oxkeeper_client::{ConnectString, HostError, HostPort};

/// SplitMix64, so that runs are reproducible.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % bound as u64) as usize
    }

    fn one_of<'a>(&mut self, texts: &[&'a str]) -> &'a str {
        texts[self.below(texts.len())]
    }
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
fn all_spellings_of_a_list_are_parsed() {
    let mut random = Random(1);
    for _ in 0..20_000 {
        let hosts: Vec<HostPort> = (0..1 + random.below(4))
            .map(|_| HostPort {
                host: random.one_of(&HOSTS).to_owned(),
                port: 1 + random.below(65_535) as u16,
            })
            .collect();
        let chroot = random.one_of(&CHROOTS);
        let (mut like_c, mut like_java) = (String::new(), String::new());
        for HostPort { host, port } in &hosts {
            let bracketed = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            let number = match random.below(4) {
                0 => format!("0x{port:x}"),
                1 => format!("0{port:o}"),
                2 => format!("+{port}"),
                _ => port.to_string(),
            };
            let as_is = if random.below(2) == 0 { host } else { &bracketed };
            like_c += &format!(
                "{}{as_is}:{number}{}",
                random.one_of(&["", " ", "\t "]),
                random.one_of(&[",", ",,"])
            );
            like_java += &format!(
                "{}{bracketed}:{port}{}",
                random.one_of(&["", " "]),
                random.one_of(&[",", " ,", ", ,"])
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
fn accepted_strings_have_one_meaning() {
    const PIECES: [&str; 22] = [
        "a", "zk1", ":", ":", "2181", "0", "09", "0x", "65536", "-1", ",", ",", "/", "//", " ",
        "\t", "[", "]", "::1", "%lo", "\0", "é",
    ];
    let mut random = Random(2);
    let mut accepted = 0;
    for _ in 0..50_000 {
        let text: String = (0..random.below(9)).map(|_| random.one_of(&PIECES)).collect();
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
        let bytes: Vec<u8> = (0..random.below(12)).map(|_| random.below(256) as u8).collect();
        let _ = ConnectString::parse_like_c(&bytes);
    }
}
