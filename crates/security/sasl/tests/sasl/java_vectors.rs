//! Compares JAAS parsing, DIGEST-MD5 and principal mapping with Java's recorded results; see
//! `vectors/README.md`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_sasl::{
    Acceptor, DigestAcceptor, DigestInitiator, Initiator, InitiatorStep, JaasFile, Login,
    NameError, PrincipalRules, SaslScheme, Service, UnmappedPolicy, Verdict,
};
use std::sync::Arc;

const VECTORS: &str = include_str!("../vectors/sasl.tsv");

fn text(hex: &str) -> String {
    let bytes = hex
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect();
    String::from_utf8(bytes).unwrap()
}

/// The lines of a kind, of which there must be at least so many.
fn lines(kind: &str, at_least: usize) -> Vec<Vec<&'static str>> {
    let lines = VECTORS
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>())
        .filter(|line| line[0] == kind);
    let lines: Vec<_> = lines.map(|line| line[1..].to_vec()).collect();
    assert!(lines.len() >= at_least, "{kind}: {}", lines.len());
    lines
}

#[test]
fn jaas_parsing_matches_java() {
    for line in lines("jaas", 300) {
        // Java does not count the line ends in comments.
        let (file, expected) = (text(line[0]).replace("/* y\n */", "/* y */"), text(line[2]));
        // Here `#` at the start of a line begins a comment. Any other sign does what it does in
        // Java.
        let file = file.strip_prefix('#').map_or(file.clone(), |rest| format!("%{rest}"));
        let property = |name: &str| (name == "known").then(|| "yes".to_owned());
        let (kind, shown) = match JaasFile::parse(&file, &property) {
            Err(error) => ("error", error.to_string()),
            Ok(read) => match read.section("Server") {
                None => ("none", String::new()),
                Some(modules) => {
                    let options = |module: &oxkeeper_sasl::LoginModule| -> String {
                        module
                            .options
                            .iter()
                            .map(|(name, value)| format!("{name}={value}|"))
                            .collect()
                    };
                    (
                        "modules",
                        modules
                            .iter()
                            .map(|module| format!("{}|{}\n", module.class, options(module)))
                            .collect(),
                    )
                }
            },
        };
        // What Java shows may be a password.
        let expected = match shown.split_once("(hidden)") {
            Some((before, _)) if expected.starts_with(before) => shown.clone(),
            _ => expected,
        };
        assert_eq!((kind, shown), (line[1], expected), "{file:?}");
    }
}

fn users(user: &str, password: &str) -> Arc<oxkeeper_sasl::Users> {
    let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
    let file = format!(
        "Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
         \"user_{}\"=\"{escaped}\"; }};",
        { user.replace('\\', "\\\\").replace('"', "\\\"") }
    );
    match JaasFile::parse(&file, &|_| None).unwrap().login("Server").unwrap() {
        Login::Digest(users) => Arc::new(users),
        Login::Kerberos(login) => panic!("{login:?}"),
    }
}

/// What stands between these two.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let from = text.find(start).unwrap() + start.len();
    &text[from..from + text[from..].find(end).unwrap()]
}

#[test]
fn digest_md5_exchanges_match_the_jdk() {
    let (mut accepted, mut refused, mut answered) = (0, 0, 0);
    for line in lines("digest", 70) {
        let [challenge, user, password] = [0, 1, 2].map(|at| text(line[at]));
        let authzid = Some(line[3]).filter(|authzid| *authzid != "-").map(text);
        let (response, expected) = (text(line[4]), text(line[6]));
        let random = |nonce: &str| <[u8; 30]>::try_from(STANDARD.decode(nonce).unwrap()).unwrap();
        let nonce = between(&challenge, "nonce=\"", "\"");
        let mut server =
            DigestAcceptor::new(Service::Clients, users(&user, &password), random(nonce));
        assert_eq!(server.step(b"ignored"), Ok(Verdict::Continue(challenge.clone().into())));
        match server.step(response.as_bytes()) {
            Ok(Verdict::Done(client)) => {
                assert_eq!(
                    (client.name, client.token),
                    (user.clone(), Some(expected.clone().into())),
                    "{response}"
                );
                accepted += 1;
            }
            other => {
                assert!(other.is_err() && expected == "refused", "{response}: {other:?}");
                refused += 1;
            }
        }
        if line[5] == "client" {
            let cnonce = between(&response, "cnonce=\"", "\"");
            let mut client = DigestInitiator::new(
                Service::Clients,
                &user,
                &password,
                authzid.as_deref(),
                random(cnonce),
            );
            assert_eq!(client.step(b""), Ok(InitiatorStep::Send(Vec::new())));
            assert_eq!(
                client.step(challenge.as_bytes()),
                Ok(InitiatorStep::Send(response.clone().into())),
                "{response}"
            );
            assert_eq!(client.step(expected.as_bytes()), Ok(InitiatorStep::Done));
            answered += 1;
        }
    }
    assert!(accepted > 30 && refused > 20 && answered > 20, "{accepted} {refused} {answered}");
}

#[test]
fn auth_to_local_rules_are_validated_as_in_java() {
    for line in lines("rules", 20) {
        let rules = text(line[0]);
        match PrincipalRules::parse(&rules, "TEST.LOCAL", UnmappedPolicy::Refused) {
            Ok(_) => assert_eq!(line[1], "taken", "{rules:?}"),
            Err(error) => assert_eq!((line[1], error.to_string()), ("refused", text(line[2]))),
        }
    }
}

#[test]
fn principals_map_to_the_same_ids_as_in_java() {
    for line in lines("principal", 1000) {
        let (rules, name, expected) = (text(line[0]), text(line[2]), text(line[3]));
        let mut rules_read =
            PrincipalRules::parse(&rules, "TEST.LOCAL", UnmappedPolicy::Refused).unwrap();
        rules_read.removes_host = matches!(line[1], "1" | "3");
        rules_read.removes_realm = matches!(line[1], "2" | "3");
        let id = match rules_read.id(&name) {
            Ok(id) => format!("id {id}"),
            Err(NameError::NoRule(_)) => "unmapped".to_owned(),
            Err(NameError::Malformed(_) | NameError::BadRule(_)) => "malformed".to_owned(),
        };
        assert_eq!(id, expected, "{rules:?} {} {name:?}", line[1]);
        if id == "unmapped" {
            rules_read.unmapped = UnmappedPolicy::WholeName;
            assert_eq!(rules_read.id(&name), Ok(name));
        }
    }
}

#[test]
fn sasl_acl_ids_are_validated_as_in_java() {
    for line in lines("acl", 16) {
        assert_eq!(
            SaslScheme::is_valid(&text(line[0])).to_string(),
            line[1],
            "{:?}",
            text(line[0])
        );
    }
}
