//! Clients with TLS and SASL, and a simulated server that has the other side of both.

use oxkeeper_driver::client::{Level, State};
use oxkeeper_driver::{Builder, Properties, Security, ask};
use oxkeeper_proto::{OpCode, Write as _};
use oxkeeper_sasl::{Acceptor, DigestAcceptor, JaasFile, Login, Service, Verdict};
use oxkeeper_tls::{Context, Family, Options, Phase, PortMode, Session, Side};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempPath;

/// A limit that only failing tests reach.
const TIMEOUT: Duration = Duration::from_secs(30);
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../security/keystore/tests/stores/");
const USERS: &str = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required \
                     user_bob=\"bobsecret\"; };";

/// The server's side of a connection.
struct Accepted {
    socket: TcpStream,
    session: Session,
    plain: Vec<u8>,
}

impl Read for Accepted {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.plain.is_empty() {
            let (mut piece, mut unsent) = ([0; 4096], Vec::new());
            let count = self.socket.read(&mut piece)?;
            let phase = self.session.receive(&mut piece[..count], &mut self.plain, &mut unsent);
            self.socket.write_all(&unsent)?;
            if count == 0 || phase.map_err(io::Error::other)? == Phase::Ended {
                return Ok(0);
            }
        }
        let count = self.plain.len().min(into.len());
        into[..count].copy_from_slice(&self.plain[..count]);
        self.plain.drain(..count);
        Ok(count)
    }
}

impl Write for Accepted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut unsent = Vec::new();
        match self.session.phase() {
            Phase::Plain => unsent.extend_from_slice(bytes),
            _ => self.session.send(bytes, &mut unsent).map_err(io::Error::other)?,
        }
        self.socket.write_all(&unsent).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Serves `srvr`, logins and nothing else. It takes plain connections, too.
fn start_server() -> SocketAddr {
    let values = [("ssl.keyStore.location", "server.pem"), ("ssl.trustStore.location", "ca.pem")];
    let lookup = |name: &str| {
        values.iter().find(|(known, _)| *known == name).map(|(_, file)| format!("{STORES}{file}"))
    };
    let context =
        Context::open(Options::read(Family::Client, &lookup).expect("options"), Side::Server)
            .expect("stores");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let accepted = Accepted {
                socket,
                session: context.accept(PortMode::Either, &[]),
                plain: Vec::new(),
            };
            std::thread::spawn(move || serve(accepted));
        }
    });
    address
}

fn serve(mut stream: Accepted) -> io::Result<()> {
    let Ok(Login::Digest(users)) =
        JaasFile::parse(USERS, &|_| None).expect("a JAAS file").login("Server")
    else {
        unreachable!()
    };
    let mut login = DigestAcceptor::new(Service::Clients, Arc::new(users), [7; 30]);
    let mut first = [0; 4];
    stream.read_exact(&mut first)?;
    if &first == b"srvr" {
        return stream.write_all(b"Mode: standalone\n");
    }
    let mut connect = vec![0; u32::from_be_bytes(first) as usize];
    stream.read_exact(&mut connect)?;
    let mut answer = Vec::new();
    answer.int(0);
    answer.extend_from_slice(&connect[12..16]); // the timeout that the client asks for
    answer.long(0x55);
    answer.buffer(Some(&[1; 16]));
    answer.boolean(false);
    let mut framed = Vec::new();
    framed.buffer(Some(&answer));
    stream.write_all(&framed)?;
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut request)?;
        let op = OpCode(i32::from_be_bytes(request[4..8].try_into().expect("four bytes")));
        let (error, token) = match op {
            OpCode::SASL => match login.step(&request[12..]) {
                Ok(Verdict::Continue(token)) => (0, Some(token)),
                Ok(Verdict::Done(client)) => (0, client.token),
                Err(_) => (-115, None),
            },
            _ => (0, Some(vec![b'x'; 100_000])),
        };
        let mut reply = request[..4].to_vec();
        reply.long(0);
        reply.int(error);
        reply.buffer(token.as_deref());
        let mut framed = Vec::new();
        framed.buffer(Some(&reply));
        stream.write_all(&framed)?;
    }
}

/// Makes a client's security from properties. `*.location` is a file of the test stores.
fn security(definitions: &[&str]) -> Security {
    let mut properties = Properties::default();
    for definition in definitions {
        properties.define(&definition.replace(".location=", &format!(".location={STORES}")));
    }
    Security::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
}

/// Writes a file that exists until the result is dropped.
fn temporary(text: &str) -> TempPath {
    let file = tempfile::NamedTempFile::new().expect("a file").into_temp_path();
    std::fs::write(&file, text).expect("a file");
    file
}

/// Writes a JAAS file, and returns it with the property that names it.
fn jaas(password: &str) -> (TempPath, String) {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let file = temporary(&format!(
        "Client {{ {module} required username=\"bob\" password=\"{password}\"; }};"
    ));
    let property = format!("java.security.auth.login.config={}", file.display());
    (file, property)
}

const TLS: [&str; 3] = [
    "zookeeper.client.secure=true",
    "zookeeper.ssl.trustStore.location=ca.pem",
    "zookeeper.ssl.keyStore.location=client.pem",
];

#[test]
fn sasl_authentication_works_with_and_without_tls() {
    let server = start_server();
    let (_file, secret) = jaas("bobsecret");
    for definitions in [&TLS[..], &[secret.as_str()], &[TLS[0], TLS[1], TLS[2], &secret]] {
        let client = Builder::new(&format!("localhost:{}", server.port()), 10_000)
            .expect("a host")
            .security(security(definitions));
        let client = client.start().expect("a client");
        assert_eq!(client.wait_connected(TIMEOUT), State::Connected, "{definitions:?}");
        // Longer than a record, and than what is read at once.
        let body = client
            .call(&oxkeeper_driver::client::Operation::GetConfig { watch: None })
            .expect("an answer");
        assert_eq!(body.len(), 100_004, "{definitions:?}");
        client.handle().abandon();
    }
}

/// Java's option takes URLs, too.
#[test]
fn the_jaas_file_may_be_a_url() {
    let (_file, plain) = jaas("bobsecret");
    let (name, path) = plain.split_once('=').expect("a property");
    for form in ["", "=", "file:", "file://", "=file:"] {
        assert!(security(&[&format!("{name}={form}{path}")]).has_login(), "{form}");
    }
}

#[test]
fn tls_and_sasl_failures_log_their_cause() {
    let server = start_server();
    let (_file, wrong) = jaas("guessed");
    for (definitions, host, cause) in [
        (&[wrong.as_str()][..], "localhost", "the server rejected the credentials"),
        (&TLS[..2], "localhost", "the server rejected the client certificate"),
        (&TLS[..1], "localhost", "not signed by a CA in the trust store"),
        (&TLS, "ip6-localhost", "matches none of the hosts"),
    ] {
        let (sender, lines) = std::sync::mpsc::channel();
        let mut builder = Builder::new(&format!("{host}:{}", server.port()), 10_000)
            .expect("a host")
            .security(security(definitions));
        builder.options().resolved = Some(vec![vec![server]]);
        let client = builder
            .on_log(move |_, line| drop(sender.send(line.to_owned())))
            .start()
            .expect("a client");
        let found = std::iter::from_fn(|| lines.recv_timeout(TIMEOUT).ok())
            .find(|line| line.contains(cause));
        assert!(found.is_some(), "{cause}");
        assert!(!client.state().is_connected());
    }
}

/// The KDC's port is open, and nobody answers. The library reads the environment, so this runs in a
/// process of its own.
#[test]
#[ignore = "needs libgssapi_krb5"]
fn an_unresponsive_kerberos_kdc_is_logged() {
    const CONFIGURATION: &str = "KRB5_CONFIG";
    const IS_CHILD: &str = "OXKEEPER_TEST_SILENT_KDC";
    if std::env::var_os(IS_CHILD).is_none() {
        let kdc = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let libdefaults = "default_realm=TEST.LOCAL\n dns_lookup_kdc=false\n \
                           dns_canonicalize_hostname=false\n udp_preference_limit=1";
        let kdc = kdc.local_addr().expect("it is bound");
        let file = temporary(&format!(
            "[libdefaults]\n {libdefaults}\n[realms]\n TEST.LOCAL = {{\n  kdc={kdc}\n }}\n"
        ));
        let mut child =
            std::process::Command::new(std::env::current_exe().expect("the test binary"));
        child
            .args(["--exact", "security::an_unresponsive_kerberos_kdc_is_logged", "--ignored"])
            .env(CONFIGURATION, &file)
            .env(IS_CHILD, "yes");
        let output = child.output().expect("a child");
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        // A filter that matches no test exits with 0, too.
        assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}{stderr}");
        return;
    }
    let keytab = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../security/kerberos/tests/tickets/zookeeper.keytab"
    );
    let module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true";
    let section = format!(
        "Client {{ {module} keyTab=\"{keytab}\" principal=\"zookeeper/localhost@TEST.LOCAL\"; }};"
    );
    let file = temporary(&section);
    let security = security(&[&format!("java.security.auth.login.config={}", file.display())]);
    let (sender, lines) = std::sync::mpsc::channel();
    let builder = Builder::new(&format!("localhost:{}", start_server().port()), 1500)
        .expect("a host")
        .security(security);
    let _client = builder
        .on_log(move |level, line| drop(sender.send((level, line.to_owned()))))
        .start()
        .expect("a client");
    let errors = std::iter::from_fn(|| lines.recv_timeout(TIMEOUT).ok())
        .filter(|(level, _)| *level == Level::Error);
    let first = errors.map(|(_, line)| line).next();
    assert!(
        first.as_deref().is_some_and(|line| line.contains("check that the KDC is reachable")),
        "{first:?}"
    );
}

#[test]
fn four_letter_commands_work_over_tls() {
    let server = start_server();
    for definitions in [&TLS[..], &[]] {
        let answer =
            ask(&security(definitions), "localhost", server, "srvr", TIMEOUT).expect("an answer");
        assert_eq!(answer, "Mode: standalone\n");
    }
    let refused = ask(&security(&TLS[..1]), "localhost", server, "srvr", TIMEOUT)
        .expect_err("nobody is trusted");
    assert!(refused.to_string().contains("not signed by a CA in the trust store"), "{refused}");
}

/// Java's clients wrote their whole configuration to the log (CVE-2026-24308).
#[test]
fn debug_output_contains_no_password() {
    let mut properties = Properties::default();
    let (_file, login) = jaas("pLanTed");
    for definition in [
        TLS[0],
        &login,
        "zookeeper.ssl.keyStore.password=pLanTed",
        "zookeeper.ssl.trustStore.password=pLanTed",
    ] {
        properties.define(definition);
    }
    properties.define(&format!("zookeeper.ssl.keyStore.location={STORES}client.pem"));
    properties.define(&format!("zookeeper.ssl.trustStore.location={STORES}ca.pem"));
    let security = Security::from_properties(&properties).expect("certificates and a login");
    // The key is not encrypted, which is worth a remark.
    let debug_output = format!("{properties:?} {security:?} {:?}", security.remarks());
    assert!(
        debug_output.contains("keyStore.password")
            && debug_output.contains("bob")
            && security.remarks().len() == 1,
        "{debug_output}"
    );
    assert!(!debug_output.contains("pLanTed"), "{debug_output}");
}

#[test]
fn invalid_security_properties_report_file_cause_and_remedy() {
    let text = |definition: &str| {
        let mut properties = Properties::default();
        definition.split(' ').for_each(|definition| properties.define(definition));
        Security::from_properties(&properties).expect_err(definition).to_string()
    };
    let tickets =
        "Tickets { com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true; };";
    let no_user =
        temporary(&format!("{USERS}\n{tickets}\nClient {{ {} }};", "some.OtherModule required;"));
    let file = no_user.display().to_string();
    for (definition, parts) in [
        (
            format!("java.security.auth.login.config={file}"),
            ["some.OtherModule is not supported", "use "],
        ),
        (
            format!("java.security.auth.login.config={file} zookeeper.sasl.clientconfig=Server"),
            ["no username and password", "add both"],
        ),
        (
            format!("java.security.auth.login.config={file} zookeeper.sasl.clientconfig=X"),
            ["no section \"X\"", "add it"],
        ),
        (
            format!(
                "java.security.auth.login.config={file} zookeeper.sasl.clientconfig=Tickets \
                 java.security.krb5.conf=/my/krb5.conf"
            ),
            [
                "java.security.krb5.conf=/my/krb5.conf after the process has started threads",
                "set the environment variable KRB5_CONFIG=/my/krb5.conf",
            ],
        ),
        (
            format!(
                "zookeeper.client.secure=true \
                 zookeeper.ssl.keyStore.location={STORES}keytool17.p12"
            ),
            ["keytool17.p12", "password"],
        ),
    ] {
        let text = text(&definition);
        assert!(
            parts.iter().all(|part| text.contains(part))
                && !text.contains("changeit")
                && !text.contains('\n'),
            "{text}"
        );
    }
}

/// A server that has the certificate in its trust store still takes it.
#[test]
fn an_expired_client_certificate_causes_only_a_warning() {
    let store = format!("zookeeper.ssl.keyStore.location={STORES}expired.p12");
    let mut properties = Properties::default();
    for definition in [TLS[0], &store, "zookeeper.ssl.keyStore.password=changeit"] {
        properties.define(definition);
    }
    let remarks = Security::from_properties(&properties).expect("a store").remarks().concat();
    assert!(remarks.contains("expired on") && remarks.contains("renew it"), "{remarks}");
}

#[test]
fn security_properties_are_never_silently_ignored() {
    let file = &temporary("");
    let text = "\u{feff}zookeeper.client.secure=true\r\n";
    let mut properties = Properties::default();
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for mixed in [[b"a=b\n", &utf16[..]].concat(), [&utf16[..], b"zookeeper.a=b\n"].concat()] {
        std::fs::write(file, mixed).unwrap();
        assert!(properties.load_file(file).unwrap_err().to_string().contains("UTF-16"));
    }
    std::fs::write(file, text).unwrap();
    properties.load_file(file).unwrap();
    assert!(properties.is_true("zookeeper.client.secure", false));

    let of_jvm = |flags: &str| {
        Properties::of_environment(|name| (name == "JAVA_TOOL_OPTIONS").then(|| flags.to_owned()))
    };
    assert_eq!(of_jvm(r#"-Da="b c"\d -De"#).get("a"), Some(r"b c\d"));
    assert!(of_jvm("'-Dzookeeper.client.secure=true'").is_true("zookeeper.client.secure", false));
    assert!(
        Security::from_properties(&of_jvm("-Dclient.secure=true")).unwrap().remarks()[0]
            .contains("without TLS")
    );
}
