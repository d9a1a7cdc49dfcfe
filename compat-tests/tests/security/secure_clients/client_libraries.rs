//! Client libraries with TLS, SASL and both. Each test program prints its authenticated identities.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, install_prefix,
};
use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::{Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};

use super::BOTH;
use oxkeeper_compat_tests::servers::client_security::{SecureServer, output};
use oxkeeper_compat_tests::servers::subject::tls::key_store_path;

const CERTIFICATE: &str = "x509:CN=client,O=Acme,C=DE";
/// The sources of a Java program below `clients`, and its libraries below the target directory.
const JAVA: [(&str, &str); 3] =
    [("java", "java-3.8"), ("java", "java-3.9"), ("curator", "curator")];

/// Returns a directory that `cargo xtask prerequisites` has filled.
fn prepared(name: &str) -> PathBuf {
    let path = target_directory().join(name);
    assert!(path.exists(), "{} is missing: run `cargo xtask prerequisites`", path.display());
    path
}

/// Returns what a program says about who it is, sorted.
fn ids(command: &mut Command) -> Vec<String> {
    let text = output(command);
    let mut ids: Vec<String> = text
        .lines()
        .filter(|line| ["x509:", "sasl:", "resumed "].iter().any(|begin| line.starts_with(begin)))
        .map(str::to_owned)
        .collect();
    ids.sort();
    assert!(!ids.is_empty(), "{command:?}:\n{text}");
    ids
}

/// Compiles `WhoAmI` for each client library, and returns the class paths.
fn compile(files: &TemporaryDirectory) -> Vec<String> {
    let one = |(source, jars): (&str, &str)| {
        let (classes, libraries) = (files.path.join(jars), prepared(&format!("clients/{jars}")));
        let mut compile = jdk_command("javac");
        compile.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none"]);
        compile
            .arg("-nowarn")
            .arg("-d")
            .arg(&classes)
            .arg("-cp")
            .arg(format!("{}/*", libraries.display()));
        compile.arg(workspace().join("compat-tests/clients").join(source).join("src/WhoAmI.java"));
        let errors = output(&mut compile);
        assert!(classes.join("WhoAmI.class").exists(), "{errors}");
        format!("{}:{}/*", classes.display(), libraries.display())
    };
    JAVA.map(one).to_vec()
}

/// Runs `WhoAmI`, with the options that users give to the JVM.
fn run_java(
    class_path: &str,
    address: &str,
    has_tls: bool,
    auth_options: &[String],
) -> Vec<String> {
    let mut java = jdk_command("java");
    java.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]).args(auth_options);
    java.arg(format!(
        "-Dlogback.configurationFile={}",
        workspace().join("compat-tests/clients/java/logback.xml").display()
    ));
    if has_tls {
        java.args([
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
        ]);
        java.arg(format!("-Dzookeeper.ssl.keyStore.location={}", key_store_path("client.pem")));
        java.arg(format!("-Dzookeeper.ssl.trustStore.location={}", key_store_path("ca.pem")));
    }
    ids(java.arg("-cp").arg(class_path).args(["WhoAmI", address]))
}

/// Runs each Java client with and without TLS.
fn check_java(
    secure: &SecureServer,
    class_paths: &[String],
    auth_options: &[String],
    id: Option<&str>,
) {
    for class_path in class_paths {
        for (port, has_tls) in [(secure.server.port, false), (secure.tls_port, true)] {
            let expected: Vec<&str> =
                id.into_iter().chain(has_tls.then_some(CERTIFICATE)).collect();
            if !expected.is_empty() {
                let found =
                    run_java(class_path, &format!("localhost:{port}"), has_tls, auth_options);
                assert_eq!(
                    found,
                    expected,
                    "{} {class_path} {port}\n{}",
                    secure.server.subject,
                    secure.server.log_tail()
                );
            }
        }
    }
}

#[test]
fn java_and_curator_authenticate_with_x509_digest_and_kerberos() {
    let (files, kdc) = (TemporaryDirectory::new(), Kdc::start());
    let class_paths = compile(&files);
    let jaas_property =
        |path: &Path| format!("-Djava.security.auth.login.config={}", path.display());
    let password = files.path.join("client.jaas");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    fs::write(
        &password,
        format!("Client {{ {module} required username=\"bob\" password=\"bobsecret\"; }};"),
    )
    .expect("a JAAS file");
    let krb5 = kdc.file("krb5.conf").display().to_string();
    for subject in BOTH {
        // One client shows that Java's server answers alike. That of 3.8 needs TLS 1.2, which it
        // does not take by default.
        let class_paths =
            if subject == Subject::Oxkeeper { &class_paths[..] } else { &class_paths[1..2] };
        let secure = SecureServer::start(subject, |options| options);
        check_java(&secure, class_paths, &[], None);
        // Java's clients have no DIGEST-MD5 in FIPS mode.
        check_java(
            &secure,
            class_paths,
            &[jaas_property(&password), "-Dzookeeper.fips-mode=false".to_owned()],
            Some("sasl:bob"),
        );
        let secure = SecureServer::start(subject, |options| {
            let jaas =
                kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab").display().to_string();
            options
                .property("java.security.auth.login.config", &jaas)
                .property("java.security.krb5.conf", &krb5)
        });
        let ticket = [
            jaas_property(&kdc.jaas("Client", "alice", "alice.keytab")),
            format!("-Djava.security.krb5.conf={krb5}"),
        ];
        check_java(&secure, class_paths, &ticket, Some(&format!("sasl:alice@{REALM}")));
    }
}

#[test]
fn go_client_authenticates_with_x509_and_resumes_tls_sessions() {
    let files = TemporaryDirectory::new();
    let program = files.path.join("whoami");
    let mut compile = Command::new("go");
    compile
        .args(["build", "-o"])
        .arg(&program)
        .arg("./whoami")
        .current_dir(workspace().join("compat-tests/clients/go"));
    let errors = output(&mut compile);
    assert!(program.exists(), "{errors}");
    for subject in BOTH {
        let secure = SecureServer::start(subject, |options| options);
        let address = format!("localhost:{}", secure.tls_port);
        let found = ids(Command::new(&program)
            .arg(address)
            .args(["ca.pem", "client.crt", "client.key"].map(key_store_path)));
        // Java makes new keys for its tickets with each connection.
        let second = format!("resumed {}", subject == Subject::Oxkeeper);
        assert_eq!(found, ["resumed false", &second, CERTIFICATE, CERTIFICATE], "{subject}");
    }
}

/// Compiles `secured.c` for the original C client, in whose place ours can be loaded.
fn compile_c(files: &TemporaryDirectory) -> PathBuf {
    let (program, original) = (files.path.join("secured"), prepared("capi-secure"));
    let mut compile = Command::new("gcc");
    compile
        .args(["-DTHREADED", "-DHAVE_OPENSSL_H", "-DHAVE_CYRUS_SASL_H", "-I"])
        .arg(original.join("include"))
        .arg("-I");
    compile
        .arg(prepared("capi-debian/libsasl2-dev/usr/include"))
        .arg(workspace().join("compat-tests/c/secured.c"));
    compile
        .arg("-o")
        .arg(&program)
        .arg(original.join("libzookeeper_mt.so.2"))
        .arg("-l:libsasl2.so.2");
    let errors = output(&mut compile);
    assert!(program.exists(), "{errors}");
    program
}

#[test]
fn apache_c_client_authenticates_with_x509_and_sasl() {
    let (files, original) = (TemporaryDirectory::new(), prepared("capi-secure"));
    let program = compile_c(&files);
    let password = files.path.join("password");
    fs::write(&password, "bobsecret\n").expect("a file");
    for subject in BOTH {
        let secure = SecureServer::start(subject, |options| options);
        let run = |arguments: &[&str]| {
            ids(Command::new(&program).args(arguments).env("LD_LIBRARY_PATH", &original))
        };
        let certificates = ["ca.pem", "client.crt", "client.key"].map(key_store_path).join(",");
        assert_eq!(
            run(&["ssl", &format!("localhost:{}", secure.tls_port), &certificates]),
            [CERTIFICATE],
            "{subject}"
        );
        let plain = format!("127.0.0.1:{}", secure.server.port);
        assert_eq!(
            run(&["sasl", &plain, "bob", "zk-sasl-md5", &password.display().to_string()]),
            ["sasl:bob"],
            "{subject}"
        );
    }
}

fn c_shells_support_tls_and_sasl(_case: &str, subject: Subject) {
    let files = TemporaryDirectory::new();
    let [right, wrong] = ["bobsecret", "guess"].map(|password| {
        let path = files.path.join(password);
        fs::write(&path, password).expect("a file");
        path.display().to_string()
    });
    let certificates = ["ca.pem", "client.crt", "client.key"].map(key_store_path).join(",");
    let secure = SecureServer::start(subject, |options| {
        options.line("enforce.auth.enabled", "true").line("enforce.auth.schemes", "sasl,x509")
    });
    let (plain, tls) =
        (format!("127.0.0.1:{}", secure.server.port), format!("localhost:{}", secure.tls_port));
    let cases: [(&[&str], bool); 6] = [
        (&["--host", &tls, "--ssl", &certificates], true),
        (
            &[
                "--host",
                &plain,
                "--mechlist=DIGEST-MD5",
                "--server-fqdn=zk-sasl-md5",
                "--user=bob",
                "--password-file",
                &right,
            ],
            true,
        ),
        (
            &[
                "-h",
                &plain,
                "-n",
                "DIGEST-MD5",
                "-o",
                "zk-sasl-md5",
                "-z",
                "zookeeper",
                "-u",
                "bob",
                "-p",
                &right,
            ],
            true,
        ),
        (
            &["-h", &plain, "-n", "DIGEST-MD5", "-o", "zk-sasl-md5", "-u", "bob", "-p", &wrong],
            false,
        ),
        // SASL with TLS is refused, and does not fall back to plain text.
        (
            &[
                "-h",
                &plain,
                "-n",
                "DIGEST-MD5",
                "-o",
                "zk-sasl-md5",
                "-u",
                "bob",
                "-p",
                &right,
                "-s",
                &certificates,
            ],
            false,
        ),
        (&["-h", &plain], false),
    ];
    for (program, threading) in
        [("bin/cli_mt", Threading::Multi), ("bin/cli_st", Threading::Single)]
    {
        for (arguments, is_served) in cases {
            let mut shell = command_with_library(
                &install_prefix().join(program),
                threading,
                Implementation::Oxkeeper,
            );
            let text = output(shell.args(arguments).args(["--cmd", "ls /zookeeper"]));
            assert_eq!(
                text.contains("quota"),
                is_served,
                "{subject}: {program} {arguments:?}: {text}"
            );
        }
    }
}

cases!(
    c_shells_support_tls_and_sasl,
    c_shells_support_tls_and_sasl,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn kazoo_and_c_clients_authenticate_with_kerberos() {
    let (files, kdc) = (TemporaryDirectory::new(), Kdc::start());
    let program = compile_c(&files);
    let krb5 = kdc.file("krb5.conf").display().to_string();
    // The system's library gets its tickets by the keytab.
    let environment = [
        ("KRB5_CONFIG", krb5.clone()),
        ("KRB5_CLIENT_KTNAME", kdc.file("alice.keytab").display().to_string()),
        ("KRB5CCNAME", format!("FILE:{}", files.path.join("tickets").display())),
    ];
    let (alice, mechanism) = (format!("sasl:alice@{REALM}"), "mechanism=GSSAPI".to_owned());
    let tls = [("ca", "ca.pem"), ("cert", "client.crt"), ("key", "client.key")]
        .map(|(name, file)| format!("{name}={}", key_store_path(file)));
    let libraries = [
        prepared("capi-secure"),
        Implementation::Oxkeeper.library(Threading::Multi).with_file_name(""),
    ];
    for subject in BOTH {
        let secure = SecureServer::start(subject, |options| {
            let jaas =
                kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab").display().to_string();
            options
                .property("java.security.auth.login.config", &jaas)
                .property("java.security.krb5.conf", &krb5)
        });
        let mut python =
            secure.kazoo_command(secure.server.port, "/ticket", std::slice::from_ref(&mechanism));
        assert_eq!(ids(python.envs(environment.clone())), [&*alice], "{subject}");
        let mut python = secure.kazoo_command(
            secure.tls_port,
            "/both",
            &[&tls[..], std::slice::from_ref(&mechanism)].concat(),
        );
        assert_eq!(
            ids(python.envs(environment.clone())),
            [format!("{alice} {CERTIFICATE}")],
            "{subject}"
        );
        for library in &libraries {
            let mut client = Command::new(&program);
            client.args([
                "kerberos",
                &format!("localhost:{}", secure.server.port),
                "zookeeper",
                "localhost",
            ]);
            assert_eq!(
                ids(client.envs(environment.clone()).env("LD_LIBRARY_PATH", library)),
                [&*alice],
                "{subject} {library:?}"
            );
        }
    }
}
