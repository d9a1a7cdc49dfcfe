//! The readers at work in the server and the shell.

use crate::file_formats::stores::{STORES, openssl};
use crate::file_formats::{as_saved, put};
use oxkeeper_compat_tests::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::subject::{Options, Server, Subject, TemporaryDirectory, free_port};
use oxkeeper_compat_tests::tools::{run, run_ours};
use std::process::Command;

const JAAS_FILE: &str = "java.security.auth.login.config";

/// Returns all that the shell prints for a command.
fn shell(port: u16, properties: &[(&str, &str)], command: &str) -> String {
    let mut words = vec!["cli".to_owned()];
    words.extend(properties.iter().map(|(name, value)| format!("-D{name}={value}")));
    words.extend(["-server".to_owned(), format!("localhost:{port}")]);
    words.extend(command.split(' ').map(str::to_owned));
    let outcome = run_ours(&words.iter().map(String::as_str).collect::<Vec<_>>(), STORES.as_ref());
    outcome.output + &outcome.errors
}

#[test]
fn kerberos_is_set_up_as_in_java() {
    const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
    let (kdc, files) = (Kdc::start(), TemporaryDirectory::new());
    let plain = std::fs::read_to_string(kdc.file("krb5.conf")).expect("krb5.conf");
    let address = plain.lines().find_map(|line| line.trim().strip_prefix("kdc=")).expect("a KDC");
    let keytab = |name: &str| kdc.file(&format!("{name}.keytab")).display().to_string();
    // The library alone would ask for zookeeper/localhost.invalid.
    let odd = plain.replace(
        "[libdefaults]",
        &format!(
            " [LIBDEFAULTS]\nqualify_shortname=invalid\ndefault_keytab_name=FILE:{}",
            keytab("zookeeper")
        ),
    );
    let jaas = format!(
        "Server {{ {MODULE} required useKeyTab=true principal=\"zookeeper/localhost\"; }};\n\
         Client {{ {MODULE} sufficient useTicketCache=true ticketCache=\"/nonexistent\";\n\
         {MODULE} required useKeyTab=true keyTab=\"${{keys}}\" principal=nobody; }};\n"
    );
    let jaas = put(&files, "jaas", as_saved(&jaas).remove(7));
    let included = put(&files, "included", odd.replace('\n', "\r"));
    let forms = [as_saved(&odd).remove(2), format!("include {included}\n").into_bytes()];
    let [saved, including] = [0, 1].map(|at| put(&files, &format!("krb5:{at}"), &forms[at]));
    let options = Options::usual().property(JAAS_FILE, &jaas).property("keys", "unused");
    let server =
        Server::start(Subject::Oxkeeper, &options.property("java.security.krb5.conf", &including));
    let elsewhere = put(
        &files,
        "elsewhere",
        plain.replace("default_realm=", "default_realm=X").replace(address, "127.0.0.1:1"),
    );
    let alice = keytab("alice");
    for settings in [
        &[("java.security.krb5.conf", saved.as_str())][..],
        &[
            ("java.security.krb5.conf", &elsewhere),
            ("java.security.krb5.realm", REALM),
            ("java.security.krb5.kdc", address),
        ],
    ] {
        let own = [
            (JAAS_FILE, jaas.as_str()),
            ("keys", &alice),
            ("sun.security.krb5.principal", "alice"),
        ];
        let said = shell(server.address().port(), &[&own[..], settings].concat(), "whoami");
        assert!(said.contains(&format!("sasl: alice@{REALM}")), "{settings:?}: {said}");
    }
}

#[test]
fn the_default_jaas_file_is_read_and_digest_users_keep_their_realms() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let files = TemporaryDirectory::new();
    let text = format!(
        "Server {{ {MODULE} \"user_bob@example.org\"=b\nserviceName=zk; }};\n\
         Client {{ {MODULE} username=\"bob@example.org\" password=b; }};"
    );
    put(&files, ".java.login.config", text);
    let home = files.path.display().to_string();
    let server = Server::start(Subject::Oxkeeper, &Options::usual().property("user.home", &home));
    let said = shell(server.address().port(), &[("user.home", &home)], "whoami");
    assert!(said.contains("sasl: bob@example.org"), "{said}");
    server.wait_for_log("has no option \"serviceName\"");
}

#[test]
fn an_alternative_name_is_the_identity_on_every_port() {
    let files = TemporaryDirectory::new();
    let (authority, server_key) = (format!("{STORES}/ca.pem"), format!("{STORES}/server.pem"));
    let [app, stranger, twice] = [
        ("app", "URI:spiffe://acme/ns/app,DNS:app"),
        ("stranger", "URI:spiffe://other/ns/app"),
        ("twice", "URI:spiffe://acme/ns/app,URI:spiffe://acme/ns/b"),
    ]
    .map(|(name, names)| {
        openssl(
            &files,
            &format!(
                "req -x509 -key {STORES}/client.key -subj /CN=same -CA {authority} \
             -CAkey {STORES}/ca.key -addext basicConstraints=CA:FALSE \
             -addext subjectAltName={names} -out {name}"
            ),
        );
        let parts = [files.path.join(name), format!("{STORES}/client.key").into()];
        put(&files, name, parts.map(|part| std::fs::read(part).expect("a file")).concat())
    });
    let (secure, admin) = (free_port(), free_port());
    let password = put(&files, "password", as_saved("changeit\n").remove(7));
    // The content decides, whatever the type says.
    let trust = format!("{STORES}/go.jks");
    let mut options = Options::usual();
    for (key, value) in [
        ("secureClientPort", secure.to_string().as_str()),
        ("ssl.keyStore.location", &server_key),
        ("ssl.trustStore.location", &trust),
        ("ssl.trustStore.type", "BCFKS"),
        ("ssl.trustStore.passwordPath", &password),
        ("ssl.quorum.keyStore.location", &server_key),
        ("ssl.quorum.trustStore.location", &trust),
        ("ssl.quorum.trustStore.passwordPath", &password),
        ("admin.enableServer", "true"),
        ("admin.serverPort", &admin.to_string()),
        ("admin.forceHttps", "true"),
        ("admin.needClientAuth", "true"),
        ("ssl.x509.clientCertIdType", "san"),
        ("ssl.x509.clientCertIdSanMatchRegex", "^spiffe://acme/"),
        ("ssl.x509.clientCertIdSanExtractRegex", "^spiffe://acme/(.+)$"),
        ("ssl.x509.clientCertIdSanExtractMatcherGroupIndex", "1"),
        ("X509AuthenticationProvider.superUser", "CN=same"),
    ] {
        options = options.line(key, value);
    }
    let server = Server::start(Subject::Oxkeeper, &options);
    let client = |key: &str, command| {
        let properties = [
            ("zookeeper.client.secure", "true"),
            ("zookeeper.ssl.trustStore.location", &authority),
            ("zookeeper.ssl.keyStore.location", key),
        ];
        shell(secure, &properties, command)
    };
    let by_http = |key: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "--cacert", &authority, "--cert", key]);
        curl.arg(format!("https://localhost:{admin}/api/node?path=/own"));
        run(curl, &files.path, "").output
    };
    assert!(client(&app, "whoami").contains("x509: ns/app"));
    assert!(client(&app, "create /own treasure x509:ns/app:r").contains("Created /own"));
    assert!(client(&app, "get /own").contains("treasure"));
    assert!(by_http(&app).contains("treasure"), "{}", by_http(&app));
    for key in [&stranger, &twice] {
        let said = client(key, "whoami");
        assert!(
            said.contains("ip: ") && !said.contains("x509:") && !said.contains("super"),
            "{said}"
        );
        assert!(client(key, "get /own").contains("Insufficient permission"));
        let answer = by_http(key);
        assert!(answer.contains("/own") && !answer.contains("treasure"), "{answer}");
    }
    server.wait_for_log("has no usable x509 identity: 2 of its subject alternative names match");
}
