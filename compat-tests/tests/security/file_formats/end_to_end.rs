//! JAAS files, `krb5.conf` and key stores in a running server and in the CLI.

use crate::file_formats::stores::{STORE_DIRECTORY, openssl};
use crate::file_formats::{encoding_variants, write_file};
use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};
use oxkeeper_compat_tests::servers::tools::{run, run_oxkeeper};
use std::process::Command;

const JAAS_FILE: &str = "java.security.auth.login.config";

/// Returns all that the shell prints for a command.
fn shell(port: u16, properties: &[(&str, &str)], command: &str) -> String {
    let mut arguments = vec!["cli".to_owned()];
    arguments.extend(properties.iter().map(|(name, value)| format!("-D{name}={value}")));
    arguments.extend(["-server".to_owned(), format!("localhost:{port}")]);
    arguments.extend(command.split(' ').map(str::to_owned));
    let outcome = run_oxkeeper(
        &arguments.iter().map(String::as_str).collect::<Vec<_>>(),
        STORE_DIRECTORY.as_ref(),
    );
    outcome.output + &outcome.errors
}

#[test]
fn java_kerberos_properties_and_files_are_honoured() {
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
    let jaas = write_file(&files, "jaas", encoding_variants(&jaas).remove(7));
    let included = write_file(&files, "included", odd.replace('\n', "\r"));
    let forms = [encoding_variants(&odd).remove(2), format!("include {included}\n").into_bytes()];
    let [variant, including] =
        [0, 1].map(|at| write_file(&files, &format!("krb5:{at}"), &forms[at]));
    let options = Options::default().property(JAAS_FILE, &jaas).property("keys", "unused");
    let server =
        Server::start(Subject::Oxkeeper, &options.property("java.security.krb5.conf", &including));
    let elsewhere = write_file(
        &files,
        "elsewhere",
        plain.replace("default_realm=", "default_realm=X").replace(address, "127.0.0.1:1"),
    );
    let alice = keytab("alice");
    for settings in [
        &[("java.security.krb5.conf", variant.as_str())][..],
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
        let response = shell(server.address().port(), &[&own[..], settings].concat(), "whoami");
        assert!(response.contains(&format!("sasl: alice@{REALM}")), "{settings:?}: {response}");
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
    write_file(&files, ".java.login.config", text);
    let home = files.path.display().to_string();
    let server = Server::start(Subject::Oxkeeper, &Options::default().property("user.home", &home));
    let response = shell(server.address().port(), &[("user.home", &home)], "whoami");
    assert!(response.contains("sasl: bob@example.org"), "{response}");
    server.wait_for_log("has no option \"serviceName\"");
}

#[test]
fn subject_alternative_name_is_the_identity_on_client_and_admin_ports() {
    let files = TemporaryDirectory::new();
    let (ca, server_key) =
        (format!("{STORE_DIRECTORY}/ca.pem"), format!("{STORE_DIRECTORY}/server.pem"));
    let [app, stranger, twice] = [
        ("app", "URI:spiffe://acme/ns/app,DNS:app"),
        ("stranger", "URI:spiffe://other/ns/app"),
        ("twice", "URI:spiffe://acme/ns/app,URI:spiffe://acme/ns/b"),
    ]
    .map(|(name, names)| {
        openssl(
            &files,
            &format!(
                "req -x509 -key {STORE_DIRECTORY}/client.key -subj /CN=same -CA {ca} \
             -CAkey {STORE_DIRECTORY}/ca.key -addext basicConstraints=CA:FALSE \
             -addext subjectAltName={names} -out {name}"
            ),
        );
        let parts = [files.path.join(name), format!("{STORE_DIRECTORY}/client.key").into()];
        write_file(&files, name, parts.map(|part| std::fs::read(part).expect("a file")).concat())
    });
    let (secure, admin) = (free_port(), free_port());
    let password = write_file(&files, "password", encoding_variants("changeit\n").remove(7));
    // The content decides, whatever the type says.
    let trust = format!("{STORE_DIRECTORY}/go.jks");
    let mut options = Options::default();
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
            ("zookeeper.ssl.trustStore.location", &ca),
            ("zookeeper.ssl.keyStore.location", key),
        ];
        shell(secure, &properties, command)
    };
    let by_http = |key: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "--cacert", &ca, "--cert", key]);
        curl.arg(format!("https://localhost:{admin}/api/node?path=/own"));
        run(curl, &files.path, "").output
    };
    assert!(client(&app, "whoami").contains("x509: ns/app"));
    assert!(client(&app, "create /own treasure x509:ns/app:r").contains("Created /own"));
    assert!(client(&app, "get /own").contains("treasure"));
    assert!(by_http(&app).contains("treasure"), "{}", by_http(&app));
    for key in [&stranger, &twice] {
        let response = client(key, "whoami");
        assert!(
            response.contains("ip: ") && !response.contains("x509:") && !response.contains("super"),
            "{response}"
        );
        assert!(client(key, "get /own").contains("Insufficient permission"));
        let answer = by_http(key);
        assert!(answer.contains("/own") && !answer.contains("treasure"), "{answer}");
    }
    server.wait_for_log("has no usable x509 identity: 2 of its subject alternative names match");
}
