//! Complete SASL exchanges of clients and quorum peers. Kerberos uses a mock GSSAPI context.

use oxkeeper_auth::{ExternalScheme as _, Identity, Mechanism, MechanismStep};
use oxkeeper_sasl::{
    Acceptor, ClientAuthenticator, DigestAcceptor, DigestInitiator, GssAcceptor, GssContext,
    GssInitiator, GssStep, Initiator, InitiatorStep, JaasFile, Login, Members, PrincipalRules,
    Progress, QuorumAcceptor, QuorumError, QuorumInitiator, Refusal, SaslScheme, Service,
    UnmappedPolicy, Users, Verdict, X509Scheme,
};
use std::sync::Arc;

const FILE: &str = "
    Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob=\"bobsecret\" user_super=\"x\"; };
    QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_test=\"mypassword\"; };
    QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username=\"test\" password=\"mypassword\"; };
    Kerberos { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"/etc/zk.keytab\" storeKey=true
        useTicketCache=false principal=\"zookeeper/host@REALM\"; };
    Ldap { com.sun.security.auth.module.LdapLoginModule required; };";

fn login(section: &str) -> Login {
    JaasFile::parse(FILE, &|_| None).unwrap().login(section).unwrap()
}

fn users(section: &str) -> Arc<Users> {
    match login(section) {
        Login::Digest(users) => Arc::new(users),
        Login::Kerberos(login) => panic!("{login:?}"),
    }
}

fn scheme(unmapped: UnmappedPolicy) -> Arc<SaslScheme> {
    let rules = PrincipalRules::parse("DEFAULT", "TEST.LOCAL", unmapped).unwrap();
    Arc::new(SaslScheme {
        rules,
        super_users: vec!["bob".to_owned(), "zk/h@TEST.LOCAL".to_owned()],
        anybody: Some("any".to_owned()),
    })
}

#[test]
fn jaas_section_selects_the_login_mechanism() {
    let Login::Kerberos(kerberos) = login("Kerberos") else { panic!("no Kerberos") };
    assert_eq!(
        (kerberos.principal.as_deref(), kerberos.keytab.as_deref()),
        (Some("zookeeper/host@REALM"), Some("/etc/zk.keytab"))
    );
    assert!(!kerberos.uses_ticket_cache);
    assert_eq!(users("QuorumLearner").own_credentials(), Some(("test", "mypassword")));
    let file = JaasFile::parse(FILE, &|_| None).unwrap();
    for (section, expected) in [
        ("Client", "there is no section \"Client\""),
        (
            "Ldap",
            "LdapLoginModule is not supported; use \
             org.apache.zookeeper.server.auth.DigestLoginModule",
        ),
    ] {
        let error = file.login(section).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let shown = format!("{file:?} {:?}", users("Server"));
    assert!(
        shown.contains("user_bob") && !shown.contains("bobsecret") && !shown.contains("mypassword"),
        "{shown}"
    );
}

/// Returns the logins of a section in their order, and its remarks.
fn offered(modules: &str) -> (Vec<String>, Vec<String>) {
    let modules = modules
        .replace("Krb5 ", "com.sun.security.auth.module.Krb5LoginModule ")
        .replace("Ibm ", "com.ibm.security.auth.module.Krb5LoginModule ")
        .replace("Digest ", "org.apache.zookeeper.server.auth.DigestLoginModule ")
        .replace("Plain ", "org.apache.kafka.common.security.plain.PlainLoginModule ");
    let file = JaasFile::parse(&format!("S {{\n{modules} }};"), &|_| None).unwrap();
    let mut section = file.logins("S").unwrap();
    let (mut logins, remarks) = (Vec::new(), section.remarks.clone());
    let _: Result<(), _> = section.open(|login, _| {
        logins.push(match login {
            Login::Digest(users) => format!("a={}", users.password("a").unwrap_or_default()),
            Login::Kerberos(login) if login.uses_default_keytab => "default".to_owned(),
            Login::Kerberos(login) => login.keytab.clone().unwrap_or_default(),
        });
        Err("next")
    });
    (logins, remarks)
}

#[test]
fn jaas_modules_and_options_are_interpreted_as_in_java() {
    for (modules, logins, remark) in [
        ("Plain required user_a=x;", &["a=x"][..], ""),
        ("my.Own required user_a=x;", &["a=x"], "cannot load the Java login module my.Own"),
        ("my.Own optional;\nDigest required user_a=x;", &["a=x"], "skipped"),
        ("Krb5 sufficient useKeyTab=true;\nmy.Own required;", &["default"], "skipped"),
        ("Digest required user_a=x; Plain required user_a=y;", &["a=y"], ""),
        ("Digest required user_a=x\nserviceName=z;", &["a=x"], "no option \"serviceName\""),
        ("Digest sufficient user_a=x; Krb5 required;", &["a=x"], "an earlier one takes precedence"),
        ("Digest required user_a=x; Krb5 required useKeyTab=true;", &["default"], ""),
        ("Krb5 optional useKeyTab=TRUE keyTab=k; Digest required user_a=x;", &["k", "a=x"], ""),
        ("Krb5 required useKeyTab=true keytab=k;", &["default"], "no option \"keytab\""),
        ("Krb5 required useKeyTab=true keyTab=k useKeytab=true;", &["k"], "\"useKeytab\""),
        ("Krb5 required useKeyTab=true keyTab=\"any:File:/k\";", &["/k"], ""),
        ("Krb5 required keyTab=k principal=\"zk/_HOST\";", &[""], "_HOST in a principal"),
        ("Ibm required useKeytab=\"file:/k\" credsType=both;", &["/k"], ""),
    ] {
        let (found, remarks) = offered(modules);
        assert_eq!(found, logins, "{modules}");
        assert_eq!(remarks.len(), usize::from(!remark.is_empty()), "{modules}: {remarks:?}");
        assert!(remarks.concat().contains(remark), "{modules}: {remarks:?}");
    }
}

#[test]
fn jaas_files_are_read_in_any_encoding() {
    let text = "Server {\n  a.B required\n  user_a=\"x\u{a0}#\u{e4}\" user_b=y\u{a0}z;\n};\n";
    let expected = JaasFile::parse(text, &|_| None).unwrap();
    let options: Vec<_> = expected.section("Server").unwrap()[0].options.values().collect();
    assert_eq!(options, ["x\u{a0}#\u{e4}", "y\u{a0}z"]);
    for saved in [
        text.replace('\n', "\r"),
        text.replace('\n', "\r\n\r\n"),
        text.replace(' ', "\u{a0}"),
        text.replace('\n', "\n # user_c=z\n"),
        format!("\u{feff}Other {{}};\n\u{feff}{text}"),
    ] {
        let utf16 = |order: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(order).collect();
        for bytes in [saved.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            let file = JaasFile::read(&bytes, &|_| None).unwrap();
            assert_eq!(file.section("Server"), expected.section("Server"), "{saved:?}");
        }
    }
    assert!(JaasFile::parse("Server { a.B required user_a=x#y\n; };", &|_| None).is_err());
}

#[test]
fn jaas_file_is_located_as_in_java() {
    let property = |name: &str| (name == "dir").then(|| "/etc".to_owned());
    for (location, path) in [
        ("=file:///etc/a b", "/etc/a b"),
        ("file://localhost/etc/a%20b", "/etc/a b"),
        ("${dir}${/}a b", "/etc/a b"),
        ("/100%20", "/100%20"),
        ("${dir}/missing", "/etc/missing"),
    ] {
        let exists = |path: &str| ["/etc/a b", "/100%20", "/100 "].contains(&path);
        assert_eq!(JaasFile::locate(location, &property, &exists), path);
    }
}

#[test]
fn auth_to_local_error_names_the_invalid_part() {
    for (rule, part) in [
        (r"RULE:[1:$1](\p{InGreek})", r": `\p{InGreek}` is not supported"),
        (r"RULE:[1:$1]s/a[b//", ": `[b` is not closed"),
    ] {
        let error =
            PrincipalRules::parse(&format!("DEFAULT {rule} DEFAULT"), "R", UnmappedPolicy::Refused);
        let error = error.unwrap_err().to_string();
        assert!(error.starts_with(&format!("Invalid rule: {rule}{part}")), "{error}");
    }
}

/// Whoever forgets a quote, or puts one into a password, must not find the rest of it in a log.
#[test]
fn jaas_errors_never_reveal_option_values() {
    const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
    for (options, expected) in [
        ("user_a=\"abc${TOPSECRET9}\"", "line 3, section Server: it is not set"),
        ("user_a=\n${TOPSECRET9}", "Line 4: expected [option key]"),
        ("user_a=\"abc\"TOPSECRET9=x", "line 3, section Server: the login module"),
        ("user_a=\"a\\\nb\"TOPSECRET9=x", "line 4, section Server: the login module"),
        ("user_a=\n\"abc\"TOPSECRET9=x", "line 4, section Server: the login module"),
        (
            "user_a=abc;TOPSECRET9 required",
            "line 3, section Server: the login module (hidden) is not supported",
        ),
        ("user_a=abc;x TOPSECRET9", "Invalid control flag, (hidden) in line 3, section Server"),
        (
            "user_a=abc;x 'TOPSECRET9'",
            "Line 3: expected [controlFlag], found [(hidden)] in section Server",
        ),
        (
            "user_a=abc;'TOPSECRET9'",
            "Line 3: expected [module class name], found [(hidden)] in section Server",
        ),
        ("user_a=abc;}TOPSECRET9", "Line 3: expected [;], found [(hidden)] in section Server"),
        ("user_a=abc;};x TOPSECRET9", "Line 3: expected [{], found [(hidden)]"),
        ("user_a=abc;};TOPSECRET9{x x", "Invalid control flag, (hidden) in line 3; allowed: "),
        ("user_a=abc;};TOPSECRET9{};TOPSECRET9{}", "multiple entries for (hidden) in line 3"),
        ("user_a \"TOPSECRET9\"", "Line 3: expected [=], found [(hidden)] in section Server"),
        ("user_a=\"abc\" KEYTAB=x", "has no option \"KEYTAB\""),
        ("passwort=x", "has no option \"passwort\""),
    ] {
        let file = format!("/* Users\n*/ Server {{ {DIGEST} required\n{options}; }};");
        let error = match JaasFile::parse(&file, &|_| None) {
            Ok(file) => file
                .logins("Server")
                .map_or_else(|error| error.to_string(), |section| section.remarks.concat()),
            Err(error) => error.to_string(),
        };
        assert!(
            error.contains(expected) && !error.to_uppercase().contains("TOPSECRET"),
            "{options}: {error}"
        );
    }
}

/// Recorded on ZooKeeper 3.9.5 with this user in its JAAS file: the server's nonce, a client's
/// response, the server's answer.
#[test]
fn authenticated_client_gets_its_sasl_identities() {
    let nonce = "B5jGsCyLoW5YiVyKRObQp7Khtti9g+HlRrWKCpAw";
    let random = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, nonce)
        .unwrap()
        .try_into()
        .unwrap();
    let response = format!(
        "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",nc=00000001,\
         cnonce=\"Y25vbmNlMTIzNDU2Nzg5MA==\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,\
         response=25471624689b976df603d2d6bbaa3929,qop=auth"
    );
    let new = || {
        ClientAuthenticator::new(
            Box::new(DigestAcceptor::new(Service::Clients, users("Server"), random)),
            scheme(UnmappedPolicy::Refused),
        )
    };
    let mut login = new();
    assert!(matches!(login.step(b""), MechanismStep::Continue(_)));
    let identities = vec![Identity::new("sasl", "bob"), Identity::super_user()];
    let token = Some(b"rspauth=f7f19f1623e3e978b1de873f50c85286".to_vec());
    assert_eq!(login.step(response.as_bytes()), MechanismStep::Done { token, identities });
    let mut login = new();
    login.step(b"");
    assert_eq!(
        login.step(response.replace("9\",qop", "0\",qop").replace("3929", "3920").as_bytes()),
        MechanismStep::Failed
    );
    assert_eq!(
        login.failure(),
        Some(
            "wrong password for user \"bob\"; the JAAS files on both sides must have the same \
             password"
        )
    );
    assert_eq!(
        login.step(response.as_bytes()),
        MechanismStep::Failed,
        "one challenge is good for one response"
    );
}

#[test]
fn super_password_applies_only_if_the_user_super_exists() {
    let mut with = Users::clone(&users("Server"));
    with.set_super_password("new");
    assert_eq!(with.password("super"), Some("new"));
    let mut without = Users::clone(&users("QuorumServer"));
    without.set_super_password("new");
    assert_eq!(without.password("super"), None);
}

/// A Kerberos library that believes what it is told: `name`, or `name!` for a client that asks who
/// the server is.
struct MockGssContext {
    name: String,
    is_accepting: bool,
    is_mutual: bool,
    steps: u8,
}

impl GssContext for MockGssContext {
    fn step(&mut self, token: &[u8]) -> Result<GssStep, Refusal> {
        self.steps += 1;
        if self.is_accepting {
            let token = String::from_utf8(token.to_vec()).unwrap();
            self.name = token.trim_end_matches('!').to_owned();
            return Ok(GssStep {
                token: token.ends_with('!').then(|| b"yes".to_vec()),
                is_established: true,
            });
        }
        let mark = if self.is_mutual { "!" } else { "" };
        let token = (self.steps == 1).then(|| format!("{}{mark}", self.name).into());
        Ok(GssStep { token, is_established: !self.is_mutual || self.steps > 1 })
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Refusal> {
        Ok([b"wrapped", message].concat())
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Refusal> {
        token
            .strip_prefix(b"wrapped")
            .map(<[u8]>::to_vec)
            .ok_or_else(|| Refusal::Kerberos("not wrapped".to_owned()))
    }

    fn initiator(&mut self) -> Result<String, Refusal> {
        Ok(self.name.clone())
    }
}

fn mock_context(name: &str, is_mutual: bool) -> Box<MockGssContext> {
    Box::new(MockGssContext {
        name: name.to_owned(),
        is_accepting: name.is_empty(),
        is_mutual,
        steps: 0,
    })
}

#[test]
fn kerberos_works_with_and_without_mutual_authentication() {
    for is_mutual in [false, true] {
        let mut server = GssAcceptor::new(mock_context("", false));
        let mut client = GssInitiator::new(mock_context("zk/h@TEST.LOCAL", is_mutual));
        let mut token = Vec::new();
        let who = loop {
            let answer = match client.step(&token).unwrap() {
                InitiatorStep::Send(answer) | InitiatorStep::SendLast(answer) => answer,
                InitiatorStep::Done => panic!("the client has the last word"),
            };
            match server.step(&answer).unwrap() {
                Verdict::Continue(next) => token = next,
                Verdict::Done(who) => break who,
            }
        };
        assert_eq!(
            (who.name.as_str(), who.authorization_id, who.token),
            ("zk/h@TEST.LOCAL", None, None)
        );
        assert!(server.step(b"").is_err() && client.step(b"").is_err());
    }
}

/// The ticket says who a client is, whatever it writes beside it.
#[test]
fn client_cannot_choose_its_identity_with_an_authorization_id() {
    for (principal, unmapped, expected) in [
        ("alice@TEST.LOCAL", UnmappedPolicy::Refused, Some("alice@TEST.LOCAL")),
        ("alice@OTHER", UnmappedPolicy::Refused, None),
        ("alice@OTHER", UnmappedPolicy::WholeName, Some("alice@OTHER")),
    ] {
        let mut login = ClientAuthenticator::new(
            Box::new(GssAcceptor::new(mock_context("", false))),
            scheme(unmapped),
        );
        assert_eq!(
            login.step(principal.as_bytes()),
            MechanismStep::Continue(b"wrapped\x01\x01\0\0".to_vec())
        );
        let step = login.step(b"wrapped\x01\0\0\0zk/h@TEST.LOCAL");
        let done =
            |id| MechanismStep::Done { token: None, identities: vec![Identity::new("sasl", id)] };
        assert_eq!(step, expected.map_or(MechanismStep::Failed, done));
    }
    for answer in [
        &b"wrapped\x02\0\0\0"[..],
        b"wrapped\x04\0\0\0",
        b"wrapped\x03\0\0\0",
        b"wrapped\x01\0",
        b"junk",
        b"wrapped\x01\0\0\0\xff",
    ] {
        let mut server = GssAcceptor::new(mock_context("", false));
        server.step(b"alice@TEST.LOCAL").unwrap();
        assert!(server.step(answer).is_err(), "{answer:?}");
    }
}

#[test]
fn principals_are_unchanged_without_auth_to_local_rules() {
    for (rules, name, expected) in [
        ("", "alice@TEST.LOCAL", Some("alice@TEST.LOCAL")),
        (" ", "zk/h@OTHER", Some("zk/h@OTHER")),
        ("DEFAULT", "alice@OTHER", None),
    ] {
        let mut rules =
            PrincipalRules::parse(rules, "TEST.LOCAL", UnmappedPolicy::with_rules(rules)).unwrap();
        assert_eq!(rules.id(name).ok().as_deref(), expected);
        (rules.removes_host, rules.removes_realm) = (true, true);
        assert_eq!(
            rules.id(name).ok().as_deref(),
            expected,
            "as in Java, which shortens only what a rule has made"
        );
    }
}

#[test]
fn mechanism_mismatch_is_reported_as_such() {
    let kerberos_token = [0x60, 0x82, 2, 0, 6, 9];
    let digest = || DigestAcceptor::new(Service::Clients, users("Server"), [1; 30]);
    let to_digest = digest().step(&kerberos_token).unwrap_err();
    let to_kerberos = GssAcceptor::new(mock_context("", false)).step(b"").unwrap_err();
    let mut client = GssInitiator::new(mock_context("alice@TEST.LOCAL", true));
    client.step(b"").unwrap();
    let Ok(Verdict::Continue(challenge)) = digest().step(b"") else { panic!("no challenge") };
    let from_digest = client.step(&challenge).unwrap_err();
    for (refusal, remote, local) in [
        (to_digest, "Kerberos", "DIGEST-MD5"),
        (to_kerberos, "DIGEST-MD5", "Kerberos"),
        (from_digest, "DIGEST-MD5", "Kerberos"),
    ] {
        let message = refusal.to_string();
        assert!(
            message.starts_with(&format!(
                "SASL mechanism mismatch: the peer uses {remote}, but the local JAAS file \
                 configures {local}"
            )),
            "{message}"
        );
    }
}

/// Java's clients choose a layer only from those that are offered, and ours takes none that would
/// encrypt.
#[test]
fn client_rejects_gssapi_security_layers() {
    for (offer, expected) in
        [(1, true), (3, true), (7, true), (2, false), (4, false), (6, false), (0, false)]
    {
        let mut client = GssInitiator::new(mock_context("alice@TEST.LOCAL", false));
        client.step(b"").unwrap();
        let choice = client.step(&[&b"wrapped"[..], &[offer, 1, 0, 0]].concat());
        assert_eq!(
            choice.ok(),
            expected.then(|| InitiatorStep::SendLast(b"wrapped\x01\0\0\0".to_vec())),
            "{offer}"
        );
    }
}

/// The id of a principal has its host and realm unless options remove them.
#[test]
fn super_user_must_match_the_full_id() {
    let identities = |super_user: &str, removes: bool| {
        let mut rules =
            PrincipalRules::parse("DEFAULT", "TEST.LOCAL", UnmappedPolicy::Refused).unwrap();
        (rules.removes_host, rules.removes_realm) = (removes, removes);
        SaslScheme { rules, super_users: vec![super_user.to_owned()], anybody: None }
            .identities("zk/h@TEST.LOCAL")
            .unwrap()
    };
    let (whole, short) = (Identity::new("sasl", "zk/h@TEST.LOCAL"), Identity::new("sasl", "zk"));
    assert_eq!(identities("zk", false), std::slice::from_ref(&whole));
    assert_eq!(identities("zk/h@TEST.LOCAL", false), [whole, Identity::super_user()]);
    assert_eq!(identities("zk", true), [short, Identity::super_user()]);
}

fn digest_pair(password: &str, is_required: bool) -> (QuorumAcceptor, QuorumInitiator) {
    let server = DigestAcceptor::new(Service::Servers, users("QuorumServer"), [1; 30]);
    let client = DigestInitiator::new(Service::Servers, "test", password, Some("test"), [2; 30]);
    (
        QuorumAcceptor::new(Box::new(server), Members::AnyUser, is_required),
        QuorumInitiator::new(Box::new(client)),
    )
}

type Results = (Result<Progress, QuorumError>, Result<Progress, QuorumError>);

/// Carries packets both ways, one byte at a time, until both sides have a result.
fn exchange(server: &mut QuorumAcceptor, client: &mut QuorumInitiator) -> Results {
    let (mut at_server, mut at_client) = (Vec::new(), Vec::new());
    let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
    let mut results = (Ok(Progress::Waiting), client.receive(&mut at_client, &mut to_server));
    while !to_server.is_empty() || !to_client.is_empty() {
        for byte in std::mem::take(&mut to_server) {
            at_server.push(byte);
            results.0 = server.receive(&mut at_server, &mut to_client);
        }
        for byte in std::mem::take(&mut to_client) {
            at_client.push(byte);
            results.1 = client.receive(&mut at_client, &mut to_server);
        }
    }
    assert!(at_server.is_empty() && at_client.is_empty());
    results
}

#[test]
fn quorum_peers_authenticate_each_other() {
    let (mut server, mut client) = digest_pair("mypassword", true);
    assert_eq!(
        exchange(&mut server, &mut client),
        (Ok(Progress::Authenticated(Some("test".to_owned()))), Ok(Progress::Authenticated(None)))
    );
    let refusal = Refusal::WrongPassword("test".to_owned());
    let (mut server, mut client) = digest_pair("wrong", true);
    assert_eq!(
        exchange(&mut server, &mut client),
        (Err(QuorumError::Refused(refusal.clone())), Err(QuorumError::RefusedByPeer))
    );
    let (mut server, mut client) = digest_pair("wrong", false);
    assert_eq!(
        exchange(&mut server, &mut client),
        (Ok(Progress::Anonymous(Some(refusal))), Err(QuorumError::RefusedByPeer))
    );
    for (hosts, principal, is_member) in [
        (&["h"][..], "zk/h@TEST.LOCAL", true),
        (&["other", "h"], "zk/h@TEST.LOCAL", true),
        (&["other"], "zk/h@TEST.LOCAL", false),
        (&["h"], "eve@TEST.LOCAL", false),
        (&["h"], "eve@h@TEST.LOCAL", false),
        (&["h"], "zk/h/TEST.LOCAL", false),
        (&["h"], "zk/h/x@TEST.LOCAL", false),
    ] {
        let members = Members::Hosts(hosts.iter().map(|&host| host.to_owned()).collect());
        let mut server =
            QuorumAcceptor::new(Box::new(GssAcceptor::new(mock_context("", false))), members, true);
        let mut client =
            QuorumInitiator::new(Box::new(GssInitiator::new(mock_context(principal, true))));
        let results = exchange(&mut server, &mut client);
        assert_eq!((results.0.is_ok(), results.1.is_ok()), (is_member, is_member), "{principal}");
    }
}

/// Recorded between two members of ZooKeeper 3.9.5 with `quorum.auth.*=true` and `fips-mode=false`,
/// through a socket that printed what passed.
#[test]
fn quorum_auth_packets_match_zookeeper() {
    let (mut server, mut client) = digest_pair("mypassword", true);
    let (mut received, mut unsent) = (Vec::new(), Vec::new());
    client.receive(&mut received, &mut unsent).unwrap();
    let first = [0x5f, 0x24, 0x35, 0x01, 0x35, 0x01, 0xed, 0xcc, 0, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(unsent, first);
    let mut answer = Vec::new();
    server.receive(&mut unsent, &mut answer).unwrap();
    assert_eq!(answer[..16], [&first[..15], &[0x6c]].concat());
    assert!(answer[16..].starts_with(b"realm=\"zk-quorum-sasl-md5\",nonce=\""));
    // Java's own response to Java's own nonce.
    let nonce = "DCbe6FhoAFUzPPR62/x41N4utZX9unqi3tWkZJeR";
    let random = |text| {
        base64::Engine::decode(&base64::engine::general_purpose::STANDARD, text)
            .unwrap()
            .try_into()
            .unwrap()
    };
    let mut server = DigestAcceptor::new(Service::Servers, users("QuorumServer"), random(nonce));
    server.step(b"").unwrap();
    let mut client = DigestInitiator::new(
        Service::Servers,
        "test",
        "mypassword",
        Some("test"),
        random("P8+gFQmrTITrgKofdXHBLhE+XKFIfpxvHjia9wQl"),
    );
    client.step(b"").unwrap();
    let challenge =
        format!("realm=\"zk-quorum-sasl-md5\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess");
    let Ok(InitiatorStep::Send(response)) = client.step(challenge.as_bytes()) else {
        panic!("no response")
    };
    assert_eq!(response.len(), 0x127);
    assert!(
        String::from_utf8(response.clone())
            .unwrap()
            .contains("response=16514f599e21d3e2146c80bed0d2d67f,")
    );
    let Ok(Verdict::Done(peer)) = server.step(&response) else { panic!("refused") };
    assert_eq!(peer.token.as_deref(), Some(&b"rspauth=ef657695d21e4b2f6385eb97bf24f2e1"[..]));
}

#[test]
fn input_of_an_unauthenticated_peer_is_not_consumed() {
    for first in [&b"\xff"[..], b"\xff\xff\xff\xff\xff\xff\0\0", b"\x5f\x24\0", b"\0\0\0\x0b"] {
        let (mut server, _) = digest_pair("", false);
        let (mut received, mut unsent) = (first.to_vec(), Vec::new());
        assert_eq!(server.receive(&mut received, &mut unsent), Ok(Progress::Anonymous(None)));
        assert_eq!(received, first);
        let (mut server, _) = digest_pair("", true);
        assert_eq!(server.receive(&mut received, &mut unsent), Err(QuorumError::AuthRequired));
        assert!(unsent.is_empty());
    }
}

#[test]
fn x509_and_sasl_acls_match_only_the_named_identity() {
    let x509 = X509Scheme { super_user: Some("CN=root".to_owned()), alternative: None };
    assert_eq!(x509.identities("CN=a"), [Identity::new("x509", "CN=a")]);
    assert_eq!(
        x509.identities("CN=root"),
        [Identity::new("super", "CN=root"), Identity::new("x509", "CN=root")]
    );
    assert!(X509Scheme::is_valid("cn=a;O=b") && !X509Scheme::is_valid("a"));
    assert!(
        x509.matches("CN=a", "CN=a")
            && !x509.matches("CN=b", "CN=a")
            && !x509.matches("CN=a", "cn=a")
    );
    let sasl = scheme(UnmappedPolicy::Refused);
    assert!(
        sasl.matches("alice", "alice")
            && sasl.matches("alice", "any")
            && sasl.matches("super", "bob")
            && !sasl.matches("alice", "bob")
    );
}

fn corrupt(random: &mut fastrand::Rng, bytes: &mut Vec<u8>) {
    for _ in 0..1 + random.usize(..4) {
        let at = random.usize(..bytes.len().max(1));
        match random.usize(..4) {
            0 if at < bytes.len() => bytes[at] = random.usize(..256) as u8,
            1 if at < bytes.len() => drop(bytes.remove(at)),
            2 => bytes.truncate(at),
            _ => bytes.insert(at.min(bytes.len()), b"\",=\\ \xff\0-"[random.usize(..8)]),
        }
    }
}

/// Whatever strangers send before they have logged in: no panic, no login, and little memory.
#[test]
fn corrupt_tokens_and_packets_never_authenticate() {
    let mut random = fastrand::Rng::with_seed(15);
    let (mut refused, mut waiting) = (0, 0);
    for _ in 0..4000 {
        let (mut server, mut client) = digest_pair("wrong", true);
        let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
        client.receive(&mut Vec::new(), &mut to_server).unwrap();
        if random.usize(..2) == 0 {
            corrupt(&mut random, &mut to_server);
        }
        if server.receive(&mut to_server, &mut to_client).is_ok()
            && client.receive(&mut to_client, &mut to_server).is_ok()
        {
            corrupt(&mut random, &mut to_server);
        }
        match server.receive(&mut to_server, &mut to_client) {
            Ok(progress) => {
                assert_eq!(progress, Progress::Waiting);
                waiting += 1;
            }
            Err(_) => refused += 1,
        }
        assert!(to_client.len() < 1000);
        // The other side is as careful.
        let mut challenge = b"realm=\"x\",nonce=\"y\",charset=utf-8,algorithm=md5-sess".to_vec();
        corrupt(&mut random, &mut challenge);
        let mut client = DigestInitiator::new(Service::Clients, "bob", "x", None, [0; 30]);
        client.step(b"").unwrap();
        let _ = client.step(&challenge);
        assert_ne!(client.step(&challenge), Ok(InitiatorStep::Done));
    }
    assert!(refused > 1000 && waiting > 500, "{refused} {waiting}");
}

#[test]
fn corrupt_jaas_files_do_not_panic() {
    let mut random = fastrand::Rng::with_seed(15);
    let mut read = 0;
    for _ in 0..3000 {
        let mut bytes = FILE.as_bytes().to_vec();
        corrupt(&mut random, &mut bytes);
        if let Ok(file) = JaasFile::parse(&oxkeeper_proto::java_string::decode(&bytes), &|_| None) {
            read += usize::from(file.section("Server").is_some());
        }
    }
    assert!(read > 300, "{read}");
}
