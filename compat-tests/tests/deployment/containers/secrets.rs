//! TLS and authentication from Secrets, in running pods. Needs openssl.

use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;

use crate::containers::cluster::{Cluster, POLL};
use crate::containers::helm::Manifests;
use crate::containers::run_ok;

/// The encodings that cert-manager gives a key: openssl's command for one, and its PEM label.
const KEYS: [(&str, &str); 3] = [
    ("genrsa -traditional -out tls.key 2048", "RSA PRIVATE KEY"),
    ("ecparam -genkey -noout -name prime256v1 -out tls.key", "EC PRIVATE KEY"),
    ("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out tls.key", "PRIVATE KEY"),
];

const SECURED_VALUES: &str = "
tls:
  client: {enabled: true, existingSecret: certificate}
  quorum: {enabled: true, existingSecret: certificate}
auth:
  client: {enabled: true, existingSecret: passwords, serverUsers: [alice, bob], clientUser: bob}
  quorum: {enabled: true, existingSecret: passwords}
options: {ssl.quorum.hostnameVerification: true}
";

/// Writes the Secret `certificate` with a new CA, a key of [`KEYS`], and the subject
/// `CN=key-N`.
fn issue(cluster: &mut Cluster, key: usize) {
    let directory = TemporaryDirectory::new();
    let ca_command = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key \
                     -subj /CN=authority -out ca.crt";
    let certificate = format!(
        "req -x509 -key tls.key -CA ca.crt -CAkey ca.key -subj /CN=key-{key} -out tls.crt \
         -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
         -addext subjectAltName=DNS:oxkeeper,DNS:*.oxkeeper-members"
    );
    for arguments in [ca_command, KEYS[key].0, &certificate] {
        run_ok(Command::new("openssl").args(arguments.split(' ')).current_dir(&directory.path));
    }
    let [ca, crt, pem] = ["ca.crt", "tls.crt", "tls.key"]
        .map(|name| fs::read_to_string(directory.path.join(name)).expect("written"));
    assert!(pem.starts_with(&format!("-----BEGIN {}-----", KEYS[key].1)), "{pem}");
    cluster.write_secret("certificate", &[("ca.crt", &ca), ("tls.crt", &crt), ("tls.key", &pem)]);
}

fn cluster_with_secrets() -> Cluster {
    let mut cluster = Cluster::new();
    issue(&mut cluster, 0);
    // `echo` and editors end a password with a newline.
    let passwords = [
        ("server-password", "won\"der,secret"),
        ("client-password", "secret\n"),
        ("backup-credentials", "backup:secret\n"),
        ("quorum-server-password", "among-us\n"),
        ("quorum-learner-password", "among-us\n"),
    ];
    cluster.write_secret("passwords", &passwords);
    cluster
}

/// Waits until both kinds of ports of each pod show the certificate with this key.
fn await_certificates(cluster: &Cluster, key: usize) {
    for (ordinal, port) in cluster.ordinals().into_iter().flat_map(|at| [(at, 3181), (at, 3888)]) {
        let address = cluster.address(ordinal, port).to_string();
        POLL.until(format!("key {key} at {address}"), || {
            let mut client = Command::new("openssl");
            let output =
                client.args(["s_client", "-connect", &address]).stdin(Stdio::null()).output();
            String::from_utf8_lossy(&output.expect("openssl runs").stdout)
                .contains(&format!("key-{key}"))
        });
    }
}

/// Asks who the client in the first pod is, over TLS with the Secret's own files.
fn whoami_over_tls(cluster: &Cluster) -> String {
    cluster.exec(0, &["zkCli.sh", "-server", "oxkeeper-1.oxkeeper-members:3181", "whoami"])
}

fn list_root_without_auth(cluster: &Cluster) -> String {
    cluster.exec(0, &["oxkeeper", "cli", "-Dzookeeper.sasl.client=false", "ls", "/"])
}

#[test]
#[ignore = "needs helm"]
fn helm_pods_reload_renewed_certificates_under_an_arbitrary_user() {
    let mut cluster = cluster_with_secrets();
    let more = ["--set", "members=4,storage.log.enabled=true,storage.subPath=data"];
    let on_openshift = [&more[..], &["--api-versions", "security.openshift.io/v1"]].concat();
    let manifests = Manifests::render(SECURED_VALUES, &on_openshift);
    assert!(manifests.pod()["securityContext"]["runAsUser"].is_null());
    cluster.apply(&manifests, |_| ());
    let refusal = list_root_without_auth(&cluster);
    assert!(refusal.contains("client failed to authenticate"), "{refusal}");
    for key in 0..KEYS.len() {
        if key > 0 {
            issue(&mut cluster, key);
        }
        await_certificates(&cluster, key);
        let who = whoami_over_tls(&cluster);
        assert!(who.contains("sasl: bob") && who.contains(&format!("x509: CN=key-{key}")), "{who}");
    }
    // A member leaves and joins although authentication is required. It knows only the last CA.
    cluster.delete(&[3]);
    cluster.wait_for_voters();
    cluster.apply(&manifests, |_| ());
    cluster.wait_for_voters();
    for probe in ["startupProbe", "livenessProbe"] {
        cluster.wait_for_probe(0, probe);
    }
    let health = cluster.get(0, "admin", "/api/health").expect("an answer");
    let health: serde_json::Value = serde_json::from_str(&health).expect("JSON");
    let findings = health["findings"].to_string();
    assert!(!findings.contains("protection") && !findings.contains("certificate"), "{findings}");
    let has_logs = |volume: &str, directory: &str| {
        let files = fs::read_dir(cluster.volume(volume, 0).join(directory)).expect("a directory");
        files.flatten().any(|file| file.file_name().to_string_lossy().starts_with("log."))
    };
    assert!(has_logs("data-log", "version-2") && !has_logs("data", "data/version-2"));
}

/// The steps are those of docs/operate/kubernetes.md.
#[test]
#[ignore = "needs helm; part of the release check"]
fn helm_enables_tls_and_sasl_on_a_running_release_extended() {
    let steps = [
        "options.portUnification=true,options.sslQuorum=false,auth.client.required=false,\
         options.quorum.auth.learnerRequireSasl=false,options.quorum.auth.serverRequireSasl=false",
        "options.portUnification=true,options.quorum.auth.serverRequireSasl=false",
        "tls.client.only=true,tls.client.auth=none",
    ];
    let mut cluster = cluster_with_secrets();
    let await_leader = |cluster: &Cluster| {
        let has_leader = |ordinal| cluster.get(ordinal, "admin", "/quorumz").is_some();
        let is_reached = POLL.holds(|| cluster.ordinals().into_iter().all(has_leader));
        assert!(is_reached, "{}", cluster.logs());
    };
    cluster.apply(&Manifests::render("members: 4", &[]), |_| ());
    for (number, step) in steps.iter().enumerate() {
        let manifests = Manifests::render(SECURED_VALUES, &["--set", "members=4", "--set", step]);
        cluster.apply(&manifests, await_leader);
        cluster.wait_for_voters();
        let listed = list_root_without_auth(&cluster);
        assert_eq!(listed.contains("[zookeeper]"), number == 0, "{step}: {listed}");
    }
    let who = whoami_over_tls(&cluster);
    assert!(who.contains("sasl: bob") && !who.contains("x509"), "{who}");
    for ordinal in cluster.ordinals() {
        assert!(TcpStream::connect(cluster.address(ordinal, 2181)).is_err(), "pod {ordinal}");
    }
}

/// The release has only a secure client port, so the tools in the pods need TLS and SASL.
#[test]
#[ignore = "needs helm; part of the release check"]
fn helm_backs_up_and_restores_a_secured_release_extended() {
    let values = "tls.client.only=true,storage.log.enabled=true,backup.enabled=true,\
                  backup.existingClaim=backups,backup.existingSecret=passwords";
    let render = |more| Manifests::render(SECURED_VALUES, &["--set", values, "--set", more]);
    let (three, restoring) = (render("members=3"), render("members=1,restore.snapshot=latest"));
    let expect = |cluster: &Cluster, ordinal, line: &str, part: &str| {
        let output = cluster.exec(ordinal, &line.split(' ').collect::<Vec<_>>());
        assert!(output.contains(part) && !output.contains("PROBLEM"), "{line}: {output}");
    };
    let mut cluster = cluster_with_secrets();
    cluster.apply(&three, |_| ());
    expect(&cluster, 0, "oxkeeper preflight /conf/zoo.cfg", "leader");
    expect(&cluster, 0, "oxkeeper status --cluster", "leader");
    expect(&cluster, 0, "oxkeeper cli create /kept", "Created");
    cluster.run_job(&three, &three.object("CronJob")["spec"]["jobTemplate"]);
    expect(&cluster, 0, "oxkeeper cli create /lost", "Created");
    cluster.delete(&[0, 1, 2]);
    for (volume, ordinal) in (0..3).flat_map(|at| [("data", at), ("data-log", at)]) {
        fs::remove_dir_all(cluster.volume(volume, ordinal)).expect("a volume");
    }
    cluster.apply(&restoring, |_| ());
    expect(&cluster, 0, "oxkeeper cli create /newer", "Created");
    cluster.kill(0);
    cluster.apply(&restoring, |_| ());
    cluster.apply(&three, |_| ());
    for ordinal in 0..3 {
        expect(&cluster, ordinal, "oxkeeper cli ls /", "[kept, newer, zookeeper]");
    }
}
