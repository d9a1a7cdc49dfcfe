//! Tests of the zoo.cfg that the environment variables generate.

use super::*;

/// Answers with the variables in a list.
pub(crate) fn fake_environment<'a>(
    variables: &'a [(&'a str, &'a str)],
) -> impl Fn(&str) -> Option<String> + 'a {
    |wanted| {
        variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| (*value).to_owned())
    }
}

#[test]
fn bitnamis_server_id_and_booleans_are_translated() {
    let variables = [
        ("ZOO_SERVER_ID", "2"),
        ("ZOO_RECONFIG_ENABLED", "YES"),
        ("ZOO_LISTEN_ALLIPS_ENABLED", "1"),
        ("ZOO_ENABLE_ADMIN_SERVER", "0"),
        ("ZOO_AUTOPURGE_INTERVAL", "1"),
    ];
    let text = generate_zoo_cfg(&fake_environment(&variables), std::iter::empty());
    for line in [
        "server.2=localhost:2888:3888;2181",
        "reconfigEnabled=true",
        "quorumListenOnAllIPs=true",
        "admin.enableServer=false",
        "autopurge.purgeInterval=1",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}: {text}");
    }
}

#[test]
fn server_id_is_derived_from_the_host_name() {
    const BY_NAME: &str = "server.1=zk-0.zk.default.svc:2888:3888;2181 \
                           server.2=zk-1.zk.default.svc:2888:3888;2181 server.7=zoo7:1:2;3";
    const BY_ADDRESS: &str = "server.0=10.0.0.1:2888:3888;2181 server.1=10.0.0.2:2888:3888;2181";
    const BITNAMI: &str = "zk-0.zk:2888:3888::4,zk-1.zk:2888:3888::5";
    for (servers, host, more, expected) in [
        (BY_NAME, "zk-0", None, "1"),
        (BY_NAME, "zk-1", None, "2"),
        (BY_NAME, "zoo7", None, "7"),
        (BY_NAME, "other", None, "1"),
        (BY_NAME, "zk-1", Some("ZOO_MY_ID"), "9"),
        (BY_ADDRESS, "pod-0", None, "0"),
        (BY_ADDRESS, "pod-1", None, "1"),
        (BITNAMI, "zk-1", None, "5"),
        (BITNAMI, "zk-1", Some("ZOO_SERVER_ID"), "9"),
        ("server.3=localhost:2888:3888;2181", "zk-1", None, "3"),
    ] {
        let variables = [("ZOO_SERVERS", servers), (more.unwrap_or("x"), "9")];
        assert_eq!(my_id(&fake_environment(&variables), host), expected, "{servers} on {host}");
    }
    assert_eq!(my_id(&|_| None, "zk-3"), "1");
}

#[test]
fn unsupported_variables_are_distinguished_from_kubernetes_service_variables() {
    for (name, expected) in [
        ("ZOO_KEEPER_MODE", true),
        ("ZOO_SERVER_ID", false),
        ("ZOO_SERVER_PASSWORDS_FILE", false),
        ("ZOO_TLS_CLIENT_AUTH", false),
        ("ZOO_CFG_ssl_crl", false),
        ("ZOO_MY_ID", false),
        ("ZOO_SERVICE_HOST", false),
        ("ZOO_PORT_2181_TCP", false),
    ] {
        assert_eq!(is_unsupported(name), expected, "{name}");
    }
}

#[test]
fn zoo_servers_accepts_ipv6_addresses_with_and_without_server_ids() {
    let list = "[fd00:1::1]:2888:3888::7,[::1]:1:2,[::]:3:4:observer::9,[::1]:5:6|[::2]:5:6";
    let lines: Vec<String> = servers(&fake_environment(&[("ZOO_SERVERS", list)]))
        .into_iter()
        .map(|(_, line)| line)
        .collect();
    assert_eq!(
        lines,
        [
            "server.7=[fd00:1::1]:2888:3888;2181",
            "server.2=[::1]:1:2;2181",
            "server.9=[::]:3:4:observer;2181",
            "server.4=[::1]:5:6|[::2]:5:6;2181"
        ]
    );
}

#[test]
fn zoo_cfg_variables_set_arbitrary_options() {
    assert_eq!(
        generic_option_line("ZOO_CFG_admin_idleTimeout", "5").as_deref(),
        Some("admin.idleTimeout=5")
    );
    assert_eq!(generic_option_line("ZOO_CFG_EXTRA", "a=1 b=2"), None);
}

#[test]
fn generated_zoo_cfg_matches_the_official_image() {
    let none = generate_zoo_cfg(&|_| None, std::iter::empty());
    for line in [
        "dataDir=/data",
        "dataLogDir=/datalog",
        "initLimit=5",
        "maxClientCnxns=60",
        "server.1=localhost:2888:3888;2181",
    ] {
        assert!(none.lines().any(|one| one == line), "{line}: {none}");
    }
    assert!(!none.contains("clientPort") && !none.contains("BindRetry"), "{none}");
    let set = generate_zoo_cfg(
        &fake_environment(&[
            ("ZOO_SERVERS", "server.1=a:1:2;3 server.2=b:1:2;3"),
            ("ZOO_CFG_EXTRA", "x=1 y=2"),
            ("ZOO_4LW_COMMANDS_WHITELIST", "ruok, stat"),
            ("ZOO_TICK_TIME", "500"),
        ]),
        ["x=0".to_owned()].into_iter(),
    );
    for line in [
        "server.1=a:1:2;3",
        "server.2=b:1:2;3",
        "x=1",
        "y=2",
        "4lw.commands.whitelist=ruok, stat",
        "tickTime=500",
        "electionPortBindRetry=0",
    ] {
        assert!(set.lines().any(|one| one == line), "{line}: {set}");
    }
}

#[test]
fn bitnami_image_variables_are_supported() {
    let set = generate_zoo_cfg(
        &fake_environment(&[
            ("ZOO_SERVERS", "zk-0.zk:2888:3888::1 zk-1.zk:2888:3888::2,zk-2.zk:2888:3888"),
            ("ZOO_PORT_NUMBER", "2182"),
            ("ZOO_ENABLE_ADMIN_SERVER", "no"),
            ("ZOO_AUTOPURGE_INTERVAL", "1"),
            ("ZOO_AUTOPURGE_PURGEINTERVAL", "0"),
            ("ZOO_ENABLE_PROMETHEUS_METRICS", "yes"),
            ("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "9141"),
        ]),
        std::iter::empty(),
    );
    for line in [
        "server.1=zk-0.zk:2888:3888;2182",
        "server.2=zk-1.zk:2888:3888;2182",
        "server.3=zk-2.zk:2888:3888;2182",
        "admin.enableServer=false",
        "autopurge.purgeInterval=1",
        "metricsProvider.httpPort=9141",
    ] {
        assert!(set.lines().any(|one| one == line), "{line}: {set}");
    }
    assert!(set.contains("PrometheusMetricsProvider"), "{set}");
}
