//! Runs `options.cc`: TLS and SASL by `zookeeper_init_ext`, with shared and static libraries.

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Program, Threading, command_with_library, compile, compile_static, cyrus_flags,
    output_within,
};
use oxkeeper_compat_tests::servers::client_security::SecureServer;
use oxkeeper_compat_tests::servers::kdc::Kdc;
use oxkeeper_compat_tests::servers::subject::Subject;
use oxkeeper_compat_tests::servers::subject::tls::key_store_path;
use oxkeeper_testkit::{ChildGuard, wait_for, wait_for_ok};

const TLS: &str = "tls=1 tls_ca_file=ca.pem tls_cert_file=client.pem";
const CERTIFICATE: &str = "x509:CN=client";

/// The linker flags from the manual.
const STATIC_OPENSSL: &str =
    "-Wl,-u,TLS_client_method,-u,SSL_CTX_use_PrivateKey_file,-u,X509_verify_cert_error_string";

/// Options besides [`TLS`], and a part of the output.
const CASES: &[(&str, &str)] = &[
    ("", CERTIFICATE),
    ("later=0", CERTIFICATE),
    ("tls_cert_file=client.crt tls_key_file=client.key", CERTIFICATE),
    ("tls_server_name=LOCALHOST.", CERTIFICATE),
    ("tls_server_name=127.0.0.1", CERTIFICATE),
    ("tls_server_name=other.test", "hostname mismatch"),
    ("tls_server_name=127.0.0.2", "IP address mismatch"),
    ("tls_server_name=other.test tls_skip_hostname_verification=1", CERTIFICATE),
    ("tls_ca_file=client.crt", "certificate verify failed"),
    ("tls_ca_file=client.crt tls_skip_hostname_verification=1", "certificate verify failed"),
    ("tls_ca_file=server.crt", CERTIFICATE),
    ("tls_ca_file=server.crt tls_server_name=other.test", "hostname mismatch"),
    ("size=0", "Invalid argument: size"),
    ("size=-1", "Invalid argument: size"),
    ("later=1", "needs a newer library"),
    ("tls=0", "Invalid argument: tls_ca_file: needs tls"),
    ("tls=2", "Invalid argument: tls:"),
    ("tls_ca_file", "Invalid argument: tls: needs tls_ca_file"),
    ("tls_ca_file=", "Invalid argument: tls_ca_file"),
    ("tls_ca_file=missing", "Invalid argument: tls_ca_file"),
    ("tls_cert_file=client.key", "Invalid argument: tls_cert_file"),
    ("tls_key_file=server.key", "Invalid argument: tls_key_file"),
    ("tls_key_file=key-pbes2.pem", "tls_key_password"),
    ("tls_server_name=", "Invalid argument: tls_server_name"),
    ("tls_server_name=.test", "Invalid argument: tls_server_name"),
    ("mechlist=", "Invalid argument: sasl.mechlist"),
    ("client_side_expiry=-1", "Invalid argument: client_side_expiry"),
    ("request_timeout_ms=-1", "Invalid argument: request_timeout_ms"),
];

fn build(threading: Threading) -> Program {
    compile(
        "options.cc",
        threading,
        Implementation::Oxkeeper,
        &[&cyrus_flags()[0], "-l:libsasl2.so.2"],
    )
}

/// The server's CA is also the system's here, which must make no difference.
fn client(program: &Program, host: &str, port: u16, options: &str) -> Command {
    let mut command =
        command_with_library(&program.path, Threading::Multi, Implementation::Oxkeeper);
    command.current_dir(key_store_path("")).env("SSL_CERT_FILE", key_store_path("ca.pem"));
    command.arg(format!("{host}:{port}")).args(TLS.split(' ')).args(options.split_whitespace());
    command
}

fn expect(command: &mut Command, parts: &[&str]) -> String {
    let (code, text) = output_within(command, Duration::from_secs(60));
    assert!(
        code == 0 && parts.iter().all(|part| text.contains(part)),
        "{command:?}: {code}\n{text}"
    );
    text
}

fn with_password(program: &Program, secure: &SecureServer) -> Command {
    let file = secure.files.path.join("password");
    std::fs::write(&file, "bobsecret").expect("a file");
    let mut command = client(program, "localhost", secure.tls_port, "mechlist=DIGEST-MD5");
    command.arg(format!("password_file={}", file.display()));
    command
}

/// Returns the first TLS record that the client sends.
fn client_hello(program: &Program, host: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let port = listener.local_addr().expect("bound").port();
    let _client = ChildGuard::spawn(&mut client(program, host, port, ""));
    let (mut stream, _) = wait_for_ok("a connection", || listener.accept());
    let mut header = [0; 5];
    stream.read_exact(&mut header).expect("a record");
    let mut record = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
    stream.read_exact(&mut record).expect("a record");
    String::from_utf8_lossy(&record).into_owned()
}

#[test]
fn tls_verifies_the_server_and_invalid_options_are_reported() {
    let program = build(Threading::Single);
    let secure = SecureServer::start(Subject::Oxkeeper, |options| options);
    for (options, part) in CASES {
        expect(&mut client(&program, "localhost", secure.tls_port, options), &[part]);
    }
    // The server listens there, too, but its certificate does not have this address.
    expect(
        &mut client(&program, "127.0.0.2", secure.tls_port, ""),
        &["address mismatch", "rc -15"],
    );
    expect(&mut with_password(&program, &secure), &[CERTIFICATE, "sasl:bob"]);
    assert!(client_hello(&program, "localhost").contains("localhost"));
    assert!(!client_hello(&program, "127.0.0.1").contains("127.0.0.1"));
}

#[test]
fn init_ssl_requires_the_host_name_unless_the_callers_ca_is_the_issuer() {
    let program = compile("static_tls.cc", Threading::Multi, Implementation::Oxkeeper, &[]);
    let secure = SecureServer::start(Subject::Oxkeeper, |options| options);

    // The system's bundle has the server's CA among others.
    let bundle = secure.files.path.join("bundle.pem");
    let read = |name| std::fs::read_to_string(key_store_path(name)).expect("a file");
    std::fs::write(&bundle, read("ca.pem") + &read("client.crt")).expect("a file");

    // The certificate lacks 127.0.0.2. With `client.crt`, only the system trusts its CA.
    for (host, ca_file, expected) in [
        ("127.0.0.2", "ca.pem", "connected, connected"),
        ("127.0.0.1", "client.crt", "connected, connected"),
        ("localhost", "client.crt", "connected, connected"),
        ("127.0.0.2", "client.crt", "the certificate is not for 127.0.0.2"),
        ("localhost", &bundle.to_string_lossy(), "connected, connected"),
        ("127.0.0.2", &bundle.to_string_lossy(), "the certificate is not for 127.0.0.2"),
    ] {
        let log = secure.files.path.join("output");
        let output = std::fs::File::create(&log).expect("a file");
        let mut command =
            command_with_library(&program.path, Threading::Multi, Implementation::Oxkeeper);
        command.current_dir(key_store_path("")).env("SSL_CERT_FILE", &bundle);
        command.arg(format!("{host}:{}", secure.tls_port)).arg(format!("{ca_file},client.pem"));
        command.stdout(output.try_clone().expect("a file")).stderr(output);

        let _client = ChildGuard::spawn(&mut command);
        wait_for(format!("{expected:?} with {host} and {ca_file}"), || {
            std::fs::read_to_string(&log).ok().filter(|text| text.contains(expected))
        });
    }
}

#[test]
fn kerberos_uses_the_host_name_without_reverse_lookups() {
    let (program, kdc) = (build(Threading::Multi), Kdc::start());
    let secure = SecureServer::start(Subject::Oxkeeper, |options| {
        let jaas = kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab");
        options
            .property("java.security.auth.login.config", &jaas.display().to_string())
            .property("java.security.krb5.conf", &kdc.file("krb5.conf").display().to_string())
    });
    let mut command = client(&program, "localhost", secure.tls_port, "mechlist=GSSAPI");
    command.env("KRB5_CONFIG", kdc.file("krb5.conf")).env("KRB5CCNAME", "MEMORY:");
    command.env("KRB5_CLIENT_KTNAME", kdc.file("alice.keytab"));
    expect(&mut command, &[CERTIFICATE, "sasl:alice"]);
}

#[test]
fn statically_linked_cyrus_sasl_and_openssl_are_used() {
    let secure = SecureServer::start(Subject::Oxkeeper, |options| options);
    let [headers, libraries] = cyrus_flags();
    let flags = [
        &headers,
        &libraries,
        STATIC_OPENSSL,
        "-l:libsasl2.a",
        "-l:libssl.a",
        "-l:libcrypto.a",
        // Debian's archive has plugins for databases, which are never called here.
        "-no-pie",
        "-Wl,--unresolved-symbols=ignore-all",
    ];
    let shared = compile("options.cc", Threading::Multi, Implementation::Oxkeeper, &flags);
    expect(&mut with_password(&shared, &secure), &[CERTIFICATE, "sasl:bob"]);
    let linked = compile_static("options.cc", Threading::Multi, &flags);
    let mut command = with_password(&linked, &secure);
    command.env("LD_DEBUG", "files").env("SASL_PATH", &secure.files.path);
    let text = expect(&mut command, &[CERTIFICATE, "sasl:bob", "libc.so"]);
    assert!(!text.contains("libssl.so") && !text.contains("libsasl2.so"), "{text}");
}

#[test]
fn fully_static_program_connects_or_gets_the_linker_flags() {
    let secure = SecureServer::start(Subject::Oxkeeper, |options| options);
    let cases: [(Threading, &[&str], &[&str]); 3] = [
        (Threading::Multi, &[STATIC_OPENSSL], &["connected, connected"]),
        (Threading::Multi, &[], &["refused, refused", STATIC_OPENSSL]),
        (Threading::Single, &[], &["connected, refused", STATIC_OPENSSL]),
    ];
    for (threading, flags, expected) in cases {
        let flags = [flags, &["-static", "-s", "-lssl", "-lcrypto"]].concat();
        let program = compile_static("static_tls.cc", threading, &flags);
        let mut command = Command::new(&program.path);
        command.current_dir(key_store_path(""));
        command.arg(format!("127.0.0.1:{}", secure.tls_port)).arg("ca.pem,client.pem");
        expect(&mut command, expected);
    }
}
