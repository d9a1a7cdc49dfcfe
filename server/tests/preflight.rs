//! Tests that `oxkeeper preflight` detects startup failures and reports the same exit codes.

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, ServerConfig};
use oxkeeper_server::preflight::{Finding, check_ports, check_security};
use oxkeeper_testkit::ports::free_port;
use std::net::TcpListener;
use std::path::PathBuf;

const STORES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/security/keystore/tests/stores");
const MEMBERS: &str = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:0\nserver.2=127.0.0.1:2:3\n\
                       server.3=127.0.0.1:4:5\n";

/// Reads a zoo.cfg beside a JAAS file, with `STORES` and `HERE` for the two directories.
fn load(name: &str, lines: &str) -> ServerConfig {
    let directory: PathBuf = [env!("CARGO_TARGET_TMPDIR"), "preflight", name].iter().collect();
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("myid"), "1").unwrap();
    std::fs::write(
        directory.join("jaas.conf"),
        "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };\n",
    )
    .unwrap();
    let path = directory.join("zoo.cfg");
    let lines = lines.replace("STORES", STORES).replace("HERE", &directory.display().to_string());
    std::fs::write(
        &path,
        format!("dataDir={}\nadmin.enableServer=false\n{lines}", directory.display()),
    )
    .unwrap();
    let jaas = lines.lines().find_map(|line| line.strip_prefix("#jaas="));
    let flags = jaas.map(|jaas| format!("-Djava.security.auth.login.config={jaas}"));
    match args::parse([path.display().to_string()], |name| {
        flags.clone().filter(|_| name == "JVMFLAGS")
    })
    .unwrap()
    {
        Invocation::Serve(request) => config::load(&request).unwrap().config,
        other => panic!("{other:?}"),
    }
}

fn problems(findings: Vec<Finding>) -> Vec<(i32, String)> {
    let failures = findings.into_iter().filter_map(|finding| match finding {
        Finding::Failed(failure) => Some((failure.exit_code, failure.message)),
        Finding::Passed(_) | Finding::Warning(_) => None,
    });
    failures.collect()
}

#[test]
fn invalid_tls_stores_are_reported_for_each_port() {
    let store = |family: &str, password: &str| {
        format!(
            "{family}keyStore.location=STORES/keytool17.p12\n{family}keyStore.password={password}\n\
             {family}trustStore.location=STORES/ca.pem\n"
        )
    };
    let metrics = "clientPort=0\nmetricsProvider.className=org.apache.zookeeper.metrics.\
                   prometheus.PrometheusMetricsProvider\nmetricsProvider.httpsPort=1\n";
    for (name, ports, family) in [
        ("secure", "secureClientPort=0\n".to_owned(), "ssl."),
        ("unified", "clientPort=0\nclient.portUnification=true\n".to_owned(), "ssl."),
        (
            "admin",
            "clientPort=0\nadmin.enableServer=true\nadmin.forceHttps=true\n".to_owned(),
            "ssl.quorum.",
        ),
        ("metrics", metrics.to_owned(), "metricsProvider.ssl."),
        ("quorum", format!("clientPort=0\nsslQuorum=true\n{MEMBERS}"), "ssl.quorum."),
    ] {
        assert_eq!(
            problems(check_security(&load(name, &format!("{ports}{}", store(family, "changeit"))))),
            [],
            "{name}"
        );
        for (lines, part) in [
            (store(family, "swordfish"), "password"),
            (
                format!(
                    "{family}keyStore.location=/nonexistent.jks\n{family}trustStore.\
                     location=STORES/ca.pem\n"
                ),
                "/nonexistent.jks",
            ),
            (
                format!("{}{family}enabledProtocols=SSLv3\n", store(family, "changeit")),
                "enabledProtocols",
            ),
            (String::new(), "not set"),
        ] {
            // The exit code is that of `tls::open`, which a start calls.
            let found = problems(check_security(&load(name, &format!("{ports}{lines}"))));
            assert!(
                found.len() == 1 && found[0].0 == 2 && found[0].1.contains(part),
                "{name}, {lines}: {found:?}"
            );
        }
    }
}

#[test]
fn invalid_authentication_settings_are_reported() {
    let quorum = format!("{MEMBERS}quorum.auth.enableSasl=true\n");
    for (name, lines, expected) in [
        ("digest", "#jaas=HERE/jaas.conf\n".to_owned(), None),
        ("none", "#jaas=/nonexistent.conf\n".to_owned(), Some((1, "/nonexistent.conf"))),
        (
            "section",
            "#jaas=HERE/jaas.conf\nsasl.serverconfig=Other\n".to_owned(),
            Some((1, "Other")),
        ),
        (
            "secret",
            "oxkeeper.session.secretFile=/nonexistent.key\n".to_owned(),
            Some((2, "/nonexistent.key")),
        ),
        ("members", quorum.clone(), Some((1, "needs a JAAS file"))),
        ("learners", format!("#jaas=HERE/jaas.conf\n{quorum}"), Some((1, "QuorumServer"))),
    ] {
        let found = problems(check_security(&load(name, &format!("clientPort=0\n{lines}"))));
        let is_expected = match (expected, found.as_slice()) {
            (None, []) => true,
            (Some((code, part)), [(found, message)]) => *found == code && message.contains(part),
            _ => false,
        };
        assert!(is_expected, "{name}: {found:?}");
    }
}

#[test]
fn each_port_in_use_is_reported() {
    let ports = [(); 5].map(|()| free_port().unwrap());
    let listeners = ports.map(|port| TcpListener::bind(("127.0.0.1", port)).unwrap());
    let port = |index: usize| ports[index];
    let config = load(
        "ports",
        &format!(
            "clientPort={}\nsecureClientPort={}\nadmin.enableServer=true\nadmin.serverPort={}\n\
             metricsProvider.httpPort={}\nmetricsProvider.className=org.apache.zookeeper.metrics.\
             prometheus.PrometheusMetricsProvider\n{}",
            port(0),
            port(1),
            port(2),
            port(3),
            MEMBERS.replace("127.0.0.1:1:0", &format!("127.0.0.1:1:{}", port(4)))
        ),
    );
    let ports_in_use = |findings: Vec<Finding>| {
        let warnings = findings.into_iter().filter_map(|finding| match finding {
            Finding::Warning(text) => text.split(" cannot be bound").next().map(str::to_owned),
            Finding::Passed(_) | Finding::Failed(_) => None,
        });
        warnings.collect::<Vec<_>>()
    };
    let expected = [
        format!("metricsProvider.httpPort {}", port(3)),
        format!("admin.serverPort {}", port(2)),
        format!("clientPort {}", port(0)),
        format!("secureClientPort {}", port(1)),
        format!("the election port {}", port(4)),
    ];
    assert_eq!(ports_in_use(check_ports(&config)), expected);
    let free = port(0);
    drop(listeners);
    assert_eq!(ports_in_use(check_ports(&config)), Vec::<String>::new());
    let config = load(
        "twice",
        &format!("clientPort={free}\nadmin.enableServer=true\nadmin.serverPort={free}\n"),
    );
    assert_eq!(
        problems(check_ports(&config)),
        [(1, format!("clientPort {free} conflicts with admin.serverPort: change one of them"))]
    );
}

#[test]
fn foreign_election_address_points_to_myid() {
    // The address is reserved for documentation, and is only bound.
    let config = load("cloned", &MEMBERS.replace("127.0.0.1:1:0", "192.0.2.1:2888:3888"));
    let problems = problems(check_ports(&config));
    assert!(matches!(&problems[..], [(14, text)] if text.contains("myid is 1")), "{problems:?}");
}
