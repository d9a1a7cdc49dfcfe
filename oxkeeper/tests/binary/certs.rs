//! Tests `oxkeeper certs`. `compat-tests/tests/security/generated_certificates.rs` starts servers
//! with its files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use oxkeeper_keystore::Certificate;
use oxkeeper_testkit::TemporaryDirectory;

fn certs(directory: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(crate::binary());
    command.arg("certs").arg("--dir").arg(directory).args(arguments).output().expect("it runs")
}

fn generate(directory: &Path, arguments: &[&str]) {
    let output = certs(directory, arguments);
    assert!(output.status.success(), "{output:?}");
}

fn expect_usage_error(directory: &Path, arguments: &[&str]) -> String {
    let output = certs(directory, arguments);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn certificate(path: &Path) -> Certificate {
    let store = oxkeeper_keystore::read(&fs::read(path).expect("a file"), "", None);
    store.expect("a store").trusted.remove(0)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("a file").permissions().mode() & 0o777
}

#[test]
fn only_member_certificates_have_host_names() {
    let directory = TemporaryDirectory::new();
    let path = &directory.path;
    generate(
        path,
        &["--member", "zk1.example.org,10.0.0.1,[fd00::1]", "--client", "zk2", "--days=2"],
    );
    let ca = certificate(&path.join("ca.pem"));
    let member = certificate(&path.join("member-zk1.example.org.pem"));
    let client = certificate(&path.join("client-zk2.pem"));
    assert!(
        ["zk1.example.org", "10.0.0.1", "fd00::1"].iter().all(|host| member.matches_host(host))
    );
    assert!(!member.matches_host("zk2") && !client.matches_host("zk2"));
    assert_eq!(client.subject(), "CN=zk2");
    assert_eq!(member.not_after() - member.not_before(), 2 * 86_400 + 3600);
    assert!(ca.is_ca() && !member.is_ca() && !client.is_ca());
    for secret in ["ca.key", "member-zk1.example.org.pem", "client-zk2.pem"] {
        assert_eq!(mode(&path.join(secret)), 0o600, "{secret}");
    }
}

#[test]
fn certificate_renewal_keeps_the_ca_and_the_file_mode() {
    let directory = TemporaryDirectory::new();
    let (path, store) = (&directory.path, directory.path.join("member-localhost.pem"));
    generate(path, &[]);
    let (ca, old) = (certificate(&path.join("ca.pem")), certificate(&store));
    fs::set_permissions(&store, fs::Permissions::from_mode(0o640)).expect("our file");
    generate(
        path,
        &["--member", "localhost", "--days", "3650", "--installed-in", "/etc/zoo keeper"],
    );
    let new = certificate(&store);
    assert_eq!(certificate(&path.join("ca.pem")), ca);
    assert!(new != old && new.is_issued_by(&ca));
    assert_eq!(new.not_after(), ca.not_after());
    assert_eq!(mode(&store), 0o640);
    let lines = fs::read_to_string(path.join("member-localhost.cfg")).expect("its lines");
    assert!(
        lines.contains("ssl.keyStore.location=/etc/zoo keeper/member-localhost.pem\n"),
        "{lines}"
    );
}

#[test]
fn invalid_arguments_are_rejected_before_any_file_is_written() {
    let directory = TemporaryDirectory::new();
    for (arguments, message) in [
        (&["--member", "zk1:2888"][..], "do not include a port"),
        (&["--member", "zk1,"], "invalid hostname"),
        (&["--member", "../zk1"], "invalid hostname"),
        (&["--client", "a/b"], "ASCII letters"),
        (&["--client", "a,b"], "repeat --client"),
        (&["--client", "a", "--client", "a"], "given twice"),
        (&["--days", "0"], "--days"),
    ] {
        let stderr = expect_usage_error(&directory.path, arguments);
        assert!(stderr.contains(message), "{arguments:?}: {stderr}");
    }
    assert_eq!(fs::read_dir(&directory.path).expect("a directory").count(), 0);
}

#[test]
fn an_existing_ca_is_never_replaced() {
    let (one, other) = (TemporaryDirectory::new(), TemporaryDirectory::new());
    generate(&one.path, &[]);
    generate(&other.path, &[]);
    let ca = certificate(&one.path.join("ca.pem"));
    fs::copy(other.path.join("ca.key"), one.path.join("ca.key")).expect("a copy");
    assert!(expect_usage_error(&one.path, &[]).contains("not a matching pair"));
    fs::remove_file(one.path.join("ca.key")).expect("our file");
    assert!(expect_usage_error(&one.path, &[]).contains("one of them is missing"));
    assert_eq!(certificate(&one.path.join("ca.pem")), ca);
}
