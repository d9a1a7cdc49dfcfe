//! Table-driven tests of loading and validating a configuration.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use log::Level;
use oxkeeper_config as config;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::four_letter::Command;
use oxkeeper_config::table::{OptionRow, Reader, Scope, Status, rows};
use oxkeeper_config::{
    self, EnsembleConfig, Failure, LoadedConfig, MemberOptions, MetricsProvider, ServerConfig,
    SnapshotCompression, value::Kind,
};
use oxkeeper_zab::Sid;
use tempfile::TempDir;

/// A directory of its own for each case.
struct Sandbox(TempDir);

impl Sandbox {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path().join(name);
        // Properties are ISO-8859-1; the tests write ASCII.
        std::fs::write(&path, text).unwrap();
        path
    }
}

fn run(arguments: &[String], flags: &str) -> Result<LoadedConfig, Failure> {
    let variable = |name: &str| (name == "SERVER_JVMFLAGS").then(|| flags.to_owned());
    match args::parse(arguments.iter().cloned(), variable)? {
        Invocation::Serve(request) => config::load(&request),
        other => panic!("{other:?}"),
    }
}

/// Loads a file of these lines behind `dataDir` and `clientPort`, with these flags.
fn load(lines: &str, flags: &str) -> Result<LoadedConfig, Failure> {
    load_file(&format!("dataDir=/nonexistent/data\nclientPort=2181\n{lines}"), flags)
}

fn load_file(text: &str, flags: &str) -> Result<LoadedConfig, Failure> {
    let sandbox = Sandbox::new();
    let file = sandbox.write("zoo.cfg", text);
    run(&[file.display().to_string()], flags)
}

fn config(lines: &str, flags: &str) -> ServerConfig {
    load(lines, flags).unwrap_or_else(|error| panic!("{lines:?} {flags:?}: {error}")).config
}

/// The warnings, without those that every configuration has.
fn warnings(lines: &str, flags: &str) -> Vec<String> {
    load(lines, flags)
        .unwrap_or_else(|error| panic!("{lines:?} {flags:?}: {error}"))
        .notices
        .into_iter()
        .filter(|notice| notice.level == Level::Warn)
        .map(|notice| notice.message)
        .collect()
}

#[test]
fn every_option_default_is_valid() {
    for row in rows() {
        if !row.default.is_empty() {
            assert!(row.kind.parse(row.default).is_some(), "{}={}", row.name, row.default);
        }
        assert_eq!(rows().filter(|other| other.name == row.name).count(), 1, "{}", row.name);
        assert!(!row.effect.is_empty(), "{}", row.name);
        assert!(!row.effect.contains('\n'), "{}", row.name);
    }
}

#[test]
fn minimal_zoo_cfg_gets_zookeeper_defaults() {
    let config = config("", "");
    assert_eq!(config.data_log_dir, config.data_dir);
    assert_eq!(config.tick_time_ms, 3000);
    assert_eq!(
        (config.clients.min_session_timeout_ms, config.clients.max_session_timeout_ms),
        (6000, 60_000)
    );
    assert_eq!((config.clients.max_client_cnxns, config.clients.max_cnxns), (60, None));
    assert_eq!((config.clients.client_port, config.clients.client_port_address), (2181, None));
    assert_eq!(config.jute_max_buffer_bytes, 1_048_575);
    assert_eq!(config.jute_max_buffer_extra_bytes, 1_048_575);
    assert_eq!(config.storage.snap_count, 100_000);
    assert_eq!(config.storage.snap_size_limit_bytes, Some(4_194_304 * 1024));
    assert_eq!(config.storage.pre_alloc_bytes, 64 << 20);
    assert_eq!(config.storage.txn_log_size_limit_bytes, None);
    assert_eq!(config.storage.autopurge_interval_ms, None);
    assert_eq!(config.storage.autopurge_snap_retain_count, 3);
    assert_eq!(config.nodes.container_reaping.max_never_used_interval_ms, None);
    assert!(
        config.storage.force_sync
            && config.nodes.digest_enabled
            && config.access.digest_auth_enabled
    );
    assert!(
        !config.access.skip_acl
            && !config.nodes.extended_types_enabled
            && !config.nodes.enforce_quota
    );
    assert!(config.four_letter_whitelist.allows(Command::Srvr));
    assert!(!config.four_letter_whitelist.allows(Command::Ruok));
    assert!(!config.four_letter_whitelist.allows(Command::Isro));
    assert_eq!(config.access.digest_algorithm, "SHA1");
    assert_eq!(config.properties.0.len(), 0);
}

#[test]
fn only_a_server_without_configuration_is_limited_to_loopback() {
    let addresses = |arguments: &[&str]| {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let config = run(&arguments, "").unwrap().config;
        let admin = config.operator.admin.unwrap();
        [
            (config.clients.client_port_address, config.clients.adds_ipv6_loopback),
            (admin.address, admin.adds_ipv6_loopback),
        ]
    };
    let loopback = (Some([127, 0, 0, 1].into()), true);
    let all = (None, false);

    assert_eq!(addresses(&[]), [loopback, loopback]);
    assert_eq!(addresses(&["-Dzookeeper.admin.serverAddress=0.0.0.0"]), [loopback, all]);
    assert_eq!(addresses(&["2181", "data"]), [all, all]);
}

#[test]
fn server_without_configuration_runs_standalone() {
    let config = run(&[], "").unwrap().config;
    assert_eq!(config.data_dir, Path::new("./data"));
    assert_eq!((config.clients.client_port, config.tick_time_ms), (2181, 2000));
    assert_eq!(
        (config.clients.min_session_timeout_ms, config.clients.max_session_timeout_ms),
        (4000, 40_000)
    );
    assert_eq!(config.clients.max_client_cnxns, 60);
    assert_eq!(config.config_file, None);
}

#[test]
fn positional_arguments_replace_zoo_cfg() {
    let run_positional =
        |text: &str| run(&text.split(' ').map(str::to_owned).collect::<Vec<_>>(), "");
    let config = run_positional("2182 /d").unwrap().config;
    assert_eq!(
        (config.clients.client_port, config.tick_time_ms, config.clients.max_client_cnxns),
        (2182, 3000, 0)
    );
    assert_eq!(config.data_dir, Path::new("/d"));
    let config = run_positional("server 0 d 500 -1").unwrap().config;
    assert_eq!(
        (config.clients.client_port, config.tick_time_ms, config.clients.max_client_cnxns),
        (0, 500, -1)
    );
    for invalid in ["xx /d", "70000 /d", "2181 /d xx", "2181 /d 0", "2181 /d 2000 xx"] {
        let error = run_positional(invalid).unwrap_err();
        assert_eq!(error.exit_code, 2, "{invalid}");
        assert!(error.message.contains("Usage: "), "{invalid}: {error}");
    }
}

#[test]
fn options_set_their_config_fields() {
    type Field = fn(&ServerConfig) -> bool;
    let cases: &[(&str, &str, Field)] = &[
        ("dataLogDir=/l", "", |c| c.log_dir() == Path::new("/l/version-2")),
        ("clientPortAddress=127.0.0.1", "", |c| {
            c.clients.client_port_address == Some(IpAddr::V4(Ipv4Addr::LOCALHOST))
        }),
        ("clientPortAddress=[::1]", "", |c| c.clients.client_port_address.unwrap().is_ipv6()),
        ("clientPortAddress=0.0.0.0", "", |c| c.clients.client_port_address.is_none()),
        ("clientPortListenBacklog=7", "", |c| c.clients.client_port_listen_backlog == 7),
        ("tickTime=100\nminSessionTimeout=5", "", |c| {
            (c.tick_time_ms, c.clients.min_session_timeout_ms, c.clients.max_session_timeout_ms)
                == (100, 5, 2000)
        }),
        ("maxClientCnxns=0", "", |c| c.clients.max_client_cnxns == 0),
        ("maxCnxns=9", "", |c| c.clients.max_cnxns == Some(9)),
        ("maxCnxns=-9", "", |c| c.clients.max_cnxns.is_none()),
        ("", "-Dzookeeper.maxCnxns=0x10", |c| c.clients.max_cnxns == Some(16)),
        // zoo.cfg wins over -D, as in Java.
        ("maxCnxns=9", "-Dzookeeper.maxCnxns=8", |c| c.clients.max_cnxns == Some(9)),
        ("snapCount=1", "", |c| c.storage.snap_count == 2),
        ("snapSizeLimitInKb=-1", "", |c| c.storage.snap_size_limit_bytes.is_none()),
        ("preAllocSize=128", "", |c| c.storage.pre_alloc_bytes == 131_072),
        ("preAllocSize=0", "", |c| c.storage.pre_alloc_bytes == 0),
        ("txnLogSizeLimitInKb=1", "", |c| c.storage.txn_log_size_limit_bytes == Some(1024)),
        ("forceSync=no", "", |c| !c.storage.force_sync),
        ("fsync.warningthresholdms=20", "-Dfsync.warningthresholdms=30", |c| {
            c.storage.fsync_warning_threshold_ms == 20 && c.storage.is_fsync_threshold_set
        }),
        ("", "-Dfsync.warningthresholdms=30", |c| {
            c.storage.fsync_warning_threshold_ms == 30 && c.storage.is_fsync_threshold_set
        }),
        ("", "-Dfsync.warningthresholdms=30 -Dzookeeper.fsync.warningthresholdms=40", |c| {
            c.storage.fsync_warning_threshold_ms == 40
        }),
        ("autopurge.purgeInterval=2", "", |c| c.storage.autopurge_interval_ms == Some(7_200_000)),
        ("autopurge.purgeInterval=-1", "", |c| c.storage.autopurge_interval_ms.is_none()),
        ("autopurge.snapRetainCount=2", "", |c| c.storage.autopurge_snap_retain_count == 3),
        ("snapshot.compression.method=snappy", "", |c| {
            c.storage.snapshot_compression == SnapshotCompression::Snappy
        }),
        ("", "-Djute.maxbuffer=0xffffff", |c| {
            (c.jute_max_buffer_bytes, c.jute_max_buffer_extra_bytes) == (0xff_ffff, 0xff_ffff)
        }),
        ("jute.maxbuffer.extrasize=1", "-Djute.maxbuffer=2000", |c| {
            (c.jute_max_buffer_bytes, c.jute_max_buffer_extra_bytes) == (2000, 1024)
        }),
        // Not read from zoo.cfg, as in Java.
        ("jute.maxbuffer=5", "", |c| c.jute_max_buffer_bytes == 1_048_575),
        ("4lw.commands.whitelist= ruok , stat", "", |c| {
            let whitelist = &c.four_letter_whitelist;
            whitelist.allows(Command::Ruok)
                && whitelist.allows(Command::Stat)
                && whitelist.allows(Command::Srvr)
                && !whitelist.allows(Command::Mntr)
        }),
        ("4lw.commands.whitelist=*", "", |c| c.four_letter_whitelist.allows(Command::Wchp)),
        ("", "-Dreadonlymode.enabled=true", |c| {
            c.read_only_mode_enabled && c.four_letter_whitelist.allows(Command::Isro)
        }),
        ("extendedTypesEnabled=true\nemulate353TTLNodes=TRUE", "", |c| {
            c.nodes.extended_types_enabled && c.nodes.emulate_353_ttl_nodes
        }),
        ("skipACL=yes", "", |c| c.access.skip_acl),
        ("skipACL=true", "", |c| !c.access.skip_acl),
        ("forceSync=false", "", |c| c.storage.force_sync),
        ("clientPortAddress=", "", |c| {
            c.clients.client_port_address == Some(IpAddr::V4(Ipv4Addr::LOCALHOST))
        }),
        ("minSessionTimeout=-2", "", |c| c.clients.min_session_timeout_ms == 0),
        ("", "-Djava.net.preferIPv4Stack=true -Duser.timezone=Europe/Berlin", |c| {
            c.ipv4_only && c.time_zone.as_deref() == Some("Europe/Berlin")
        }),
        ("", "-Djava.net.preferIPv6Addresses=true", |c| {
            c.address_order == oxkeeper_net::AddressOrder::Ipv6First
        }),
        ("multiRead.maxOps=0\nmultiRead.maxResponseBytes=-1", "", |c| {
            c.clients.multi_read == Default::default()
        }),
        ("DigestAuthenticationProvider.superDigest=super:abc=", "", |c| {
            c.access.super_digest.as_ref().unwrap().reveal() == "super:abc="
        }),
        ("largeRequestThreshold=0", "", |c| c.clients.large_requests.threshold_bytes.is_none()),
        ("largeRequestThreshold=10", "", |c| c.clients.large_requests.threshold_bytes == Some(10)),
        ("connection_throttle_drop_increase=0.5", "", |c| {
            c.clients.connection_throttle.drop_increase == 0.5
        }),
        ("request_throttle_max_requests=-1", "", |c| {
            c.clients.request_throttle_max_requests.is_none()
        }),
        ("digest.enabled=", "", |c| !c.nodes.digest_enabled),
        ("nio.sessionlessCnxnTimeout=", "", |c| c.clients.sessionless_cnxn_timeout_ms == 10_000),
        ("", "-Dznode.container.maxNeverUsedIntervalMs=5", |c| {
            c.nodes.container_reaping.max_never_used_interval_ms == Some(5)
        }),
        ("server.1=localhost:2888:3888", "", |c| c.clients.client_port == 2181),
        (
            "authProvider.1=org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
            "",
            |_| true,
        ),
        ("sslQuorum=false\nquorum.auth.enableSasl=false\nssl.clientAuth=none", "", |_| true),
        ("enforce.auth.enabled=false\nsessionRequireClientSASLAuth=false", "", |_| true),
        ("clientPort=2182", "", |c| c.clients.client_port == 2182),
    ];
    for (lines, flags, predicate) in cases {
        assert!(predicate(&config(lines, flags)), "{lines:?} {flags:?}");
    }
}

#[test]
fn invalid_options_are_reported_with_exit_code_2() {
    for (lines, flags, part) in [
        (
            "clientPort=2181x",
            "",
            "zoo.cfg:3: clientPort=2181x is invalid; allowed: integer from 0 to 65535",
        ),
        ("\n\nclientPort=70000", "", "zoo.cfg:5: clientPort=70000"),
        ("clientPort=-1", "", "clientPort=-1"),
        ("tickTime=0", "", "tickTime=0 is invalid; allowed: integer from 1"),
        (
            "oxkeeper.leaderSilenceMs=299",
            "",
            "oxkeeper.leaderSilenceMs=299 is invalid; allowed: 0, or integer from 300",
        ),
        (
            "oxkeeper.reactors=0",
            "",
            "oxkeeper.reactors=0 is invalid; allowed: integer from 1 to 64",
        ),
        ("tickTime=", "", "tickTime= is invalid"),
        ("standaloneEnabled=yes", "", "standaloneEnabled=yes is invalid; allowed: true, false"),
        ("electionAlg=1", "", "electionAlg=1 is invalid; allowed: 3"),
        ("peerType=leader", "", "allowed: participant, observer"),
        ("minSessionTimeout=5\nmaxSessionTimeout=4", "", "minSessionTimeout (5 ms)"),
        ("tickTime=10\nminSessionTimeout=500", "", "maxSessionTimeout (200 ms)"),
        ("clientPortAddress=no.such.host.invalid", "", "cannot resolve host no.such.host.invalid"),
        ("snapSizeLimitInKb=0", "", "snapSizeLimitInKb=0"),
        // Where Java continues with weaker security, or with another limit than the other members
        // have.
        (
            "sessionRequireClientSASLAuth=yes",
            "",
            "sessionRequireClientSASLAuth=yes is invalid; allowed: true, false",
        ),
        ("enforce.auth.enabled=1", "", "enforce.auth.enabled=1 is invalid"),
        ("", "-Djute.maxbuffer=10M", "-D (SERVER_JVMFLAGS): jute.maxbuffer=10M is invalid"),
        ("largeRequestMaxBytes=0", "", "largeRequestMaxBytes=0 is invalid"),
        ("tickTime=\"2000\"", "", "remove the quotes"),
        ("server.1=\"a:1:2\"", "", "remove the quotes"),
        ("server.1=a:1:2 # first", "", "inline comments are not supported"),
        ("tickTime=2000\u{a0}", "", "such as a no-break space"),
        ("dataDir=", "", "dataDir= is invalid"),
        ("a=\\u00zz", "", "zoo.cfg:3: malformed"),
        ("autopurge.purgeInterval=1w", "", "allowed: hours, or an integer with ms, s, m, h or d"),
        ("metricsProvider.className=", "", "metricsProvider.className= is invalid"),
        (
            "metricsProvider.className=my.Provider",
            "",
            "unsupported metricsProvider.className=my.Provider",
        ),
        ("admin.commandURL=commands", "", "admin.commandURL=commands is invalid"),
        ("admin.commandURL=/", "", "admin.commandURL=/ is invalid"),
        ("log.maxfilesize=many", "", "log.maxfilesize=many is invalid"),
        // Security settings.
        (
            "secureClientPortAddress=127.0.0.1",
            "",
            "secureClientPortAddress is set but secureClientPort is not set",
        ),
        (
            "secureClientPort=2281\nssl.authProvider=mine",
            "",
            "No auth provider configured for the SSL authentication scheme 'mine'",
        ),
        (
            "secureClientPort=2281\nssl.crl=true\nssl.keyStore.password=hunter2",
            "",
            "ssl.crl=true is an unsupported security setting",
        ),
        ("secureClientPort=2281\nssl.clientAuth=maybe", "", "ssl.clientAuth=maybe is invalid"),
        (
            "enforce.auth.enabled=true",
            "",
            "enforce.auth.enabled is true zookeeper.enforce.auth.schemes must be  configured.",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl",
            "",
            "Authentication scheme sasl is not available.",
        ),
        (
            "enforce.auth.enabled=yes\nenforce.auth.schemes=digest",
            "",
            "enforce.auth.enabled=yes is invalid",
        ),
        (
            "",
            "-Dzookeeper.sessionRequireClientSASLAuth=true",
            "Authentication scheme sasl is not available.",
        ),
        (
            "authProvider.1=my.Provider",
            "",
            "authProvider.1=my.Provider is an unsupported security setting",
        ),
        ("ssl.quorum.crl=true", "", "ssl.quorum.crl=true is an unsupported security setting: CRLs"),
        (
            "quorum.auth.enableSasl=yes",
            "",
            "quorum.auth.enableSasl=yes is invalid; allowed: true, false",
        ),
        // Ensembles.
        ("server.1=a:1:2\nserver.2=b:1:2\ninitLimit=5\nsyncLimit=2", "", "myid file is missing"),
        ("server.1=a:1:2\nserver.2=b:1:2\nsyncLimit=2", "", "initLimit is not set"),
        ("server.1=a:1:2\nserver.2=b:1:2\ninitLimit=2", "", "syncLimit is not set"),
        ("server.1=a:1:2\nstandaloneEnabled=false", "", "myid file is missing"),
        (
            "server.1=a:1:2|b:1:2\nserver.2=b:1:2",
            "",
            "zoo.cfg:3: server.1=a:1:2|b:1:2: several addresses need multiAddress.enabled=true",
        ),
        ("server.1=a:1:2\nserver.2=b:1:2\ngroup.1=1", "", "zoo.cfg:5: Server 2 is not in a group"),
        ("server.1=a:1:2\nserver.2=b:1:2\nweight.1=x", "", "zoo.cfg:5: weight.1"),
        ("server.1=a:1:2\ngroup.1=1\ndynamicConfigFile=/d", "", "/d cannot be read"),
        ("standaloneEnabled=false", "", "standaloneEnabled=false requires"),
        ("server.1=a:1:2:observer", "", "observers are configured without"),
        ("server.1=a:1:2\nserver.2=b:1:2:observer", "", "observers are configured without"),
        ("server.1=foo", "", "zoo.cfg:3: server.1=foo is invalid"),
        ("server.x=a:1:2", "", "server.x=a:1:2 is invalid"),
        ("server.1=a:1:2\ndynamicConfigFile=/d", "", "/d cannot be read"),
    ] {
        let error =
            load(lines, flags).err().unwrap_or_else(|| panic!("{lines:?} {flags:?} started"));
        assert_eq!(error.exit_code, 2, "{lines:?}");
        assert!(error.message.contains(part), "{lines:?} {flags:?}: {error}");
        assert!(!error.message.contains("hunter2"), "{error}");
    }
    for (text, part) in [
        ("clientPort=2181\n", "dataDir is not set"),
        ("dataDir=/d\n", "clientPort is not set"),
        (
            "dataDir=/d\nclientPortAddress=127.0.0.1\n",
            "clientPortAddress is set but clientPort is not",
        ),
        ("dataDir=/d\nclientPort=x\ntickTime=y\n", "tickTime=y is invalid"),
    ] {
        let error = load_file(text, "").unwrap_err();
        assert_eq!(error.exit_code, 2);
        assert!(error.message.contains(part), "{text:?}: {error}");
    }
    for path in ["/nonexistent/zoo.cfg", "/"] {
        let error = run(&[path.to_owned()], "").unwrap_err();
        assert_eq!(error.exit_code, 2);
        assert!(error.message.starts_with(&format!("{path} cannot be read")), "{error}");
    }
}

/// A startup error includes the warnings about the file, because logging has not started yet.
#[test]
fn startup_error_explains_file_encoding_problems() {
    let text = "dataDir=/nonexistent/data\r\nclientPort=2181\r\n";
    let utf16 = |order: fn(u16) -> [u8; 2], mark: &str| {
        format!("{mark}{text}").encode_utf16().flat_map(order).collect::<Vec<u8>>()
    };
    let bytes = |text: &str| text.as_bytes().to_vec();
    for (saved, parts) in [
        (
            bytes(&format!("\u{feff}{text}")),
            &[
                "zoo.cfg: dataDir is not set: add",
                "zoo.cfg:1: this line does not set dataDir",
                "byte order mark",
            ][..],
        ),
        (utf16(u16::to_le_bytes, "\u{feff}"), &["zoo.cfg is saved as UTF-16"]),
        (utf16(u16::to_be_bytes, "\u{feff}"), &["zoo.cfg is saved as UTF-16"]),
        (utf16(u16::to_le_bytes, ""), &["zoo.cfg is saved as UTF-16"]),
        (
            bytes("datadir=/d\nclientport=2181\n"),
            &[
                "zoo.cfg:1: unknown option datadir",
                "did you mean dataDir?",
                "did you mean clientPort?",
            ],
        ),
    ] {
        let sandbox = Sandbox::new();
        let file = sandbox.path().join("zoo.cfg");
        std::fs::write(&file, saved).unwrap();
        let error = run(&[file.display().to_string()], "").unwrap_err();
        assert_eq!(error.exit_code, 2);
        for part in parts {
            assert!(error.message.contains(part), "{part}: {error}");
        }
    }
    // In front of a comment the mark does no harm.
    let harmless = load_file(&format!("\u{feff}# mine\n{text}"), "").unwrap();
    assert!(
        harmless.notices.iter().all(|notice| notice.level > Level::Warn),
        "{:?}",
        harmless.notices
    );
    for (my_id, part) in [("\u{feff}1\n", "byte order mark"), ("1\0\n\0", "saved as UTF-16")] {
        let error =
            member(my_id, "server.1=localhost:1:2\nserver.2=localhost:3:4", &[]).unwrap_err();
        assert!(error.message.contains("myid:1") && error.message.contains(part), "{error}");
    }
}

#[test]
fn ephemeral_limit_is_deferred_only_if_compatible_with_disables_it() {
    for (lines, expected) in [
        ("oxkeeper.compatibleWith=3.4", Some(2 * 1_048_575)),
        ("oxkeeper.compatibleWith=3.5", Some(2 * 1_048_575)),
        ("oxkeeper.compatibleWith=3.5\ncloseSessionTxn.enabled=false", None),
        ("oxkeeper.compatibleWith=3.6", None),
        ("closeSessionTxn.enabled=false", None),
    ] {
        let options = config(lines, "").core_options();
        assert_eq!(options.deferred_close_session_length, expected, "{lines}");
    }
}

#[test]
fn compatible_with_disables_features_of_newer_versions() {
    let lines = "snapshot.compression.method=gz\nreconfigEnabled=true\ndigest.enabled=false\n";
    // Compression, paths in closeSession, reconfig, the last zxid in snapshots; the extra size.
    for (version, expected, extra_bytes, warned) in [
        ("3.4", [false, false, false, false], 1024, 2),
        ("3.5", [false, false, true, false], 1024, 1),
        ("3.6", [true, true, true, false], 1_048_575, 0),
        ("3.9", [true, true, true, true], 1_048_575, 0),
    ] {
        let lines = format!("{lines}oxkeeper.compatibleWith={version}");
        let config = config(&lines, "");
        let is_on = [
            config.storage.snapshot_compression == SnapshotCompression::Gzip,
            config.nodes.close_session_txn_enabled,
            config.reconfig_enabled,
            config.storage.serialize_last_processed_zxid,
        ];
        assert_eq!(is_on, expected, "{version}");
        assert_eq!(config.core_options().max_length, 1_048_575 + extra_bytes, "{version}");
        let warnings = warnings(&lines, "");
        let ignored =
            warnings.iter().filter(|it| it.contains("because of oxkeeper.compatibleWith"));
        assert_eq!(ignored.count(), warned, "{warnings:?}");
    }
    for (lines, message) in [
        ("oxkeeper.compatibleWith=3.3", "3.4, 3.5"),
        ("oxkeeper.compatibleWith=3.5\nmultiAddress.enabled=true", "needs ZooKeeper 3.6"),
    ] {
        let error = load(lines, "").unwrap_err();
        assert!(error.exit_code == 2 && error.message.contains(message), "{error}");
    }
}

#[test]
fn member_without_a_client_port_causes_a_warning() {
    let loaded =
        member("1", "server.1=localhost:1:2\nserver.2=localhost:3:4\nserver.3=localhost:5:6", &[])
            .unwrap();
    assert!(!loaded.config.ensemble.unwrap().has_client_port);
    assert!(
        loaded.notices.iter().any(|notice| notice.level == Level::Warn
            && notice.message.contains("clients cannot connect"))
    );
}

#[test]
fn suspicious_options_cause_warnings() {
    for (lines, flags, part) in [
        (
            "tickTime=2000 # ms",
            "",
            "tickTime=2000 # ms: inline comments are not supported; read as 2000",
        ),
        ("reconfigEnabled=true\t#x", "", "read as true"),
        ("maxCnxns=5 # x", "", "read as 5"),
        ("dataLogDir=/nonexistent/l # x", "", "the text after it are part of the path"),
        (
            "dataLogDir=~/zookeeper",
            "",
            "zoo.cfg:3: dataLogDir=~/zookeeper: ~ and $ are not expanded",
        ),
        (
            "dataLogDir=/nonexistent/${HOST}",
            "",
            "dataLogDir=/nonexistent/${HOST}: ~ and $ are not expanded",
        ),
        // Values that Java silently misinterprets.
        (
            "skipACL=true",
            "",
            "zoo.cfg:3: skipACL=true is invalid; using no, as ZooKeeper does; allowed: yes, no",
        ),
        ("skipACL=yes # for now", "", "skipACL=yes # for now is invalid; using no"),
        ("forceSync=false", "", "forceSync=false is invalid; using yes"),
        ("leaderServes=No", "", "leaderServes=No is invalid; using yes"),
        ("admin.enableServer=no", "", "admin.enableServer=no is invalid; using false"),
        ("digest.enabled=1", "", "digest.enabled=1 is invalid; using false"),
        ("maxCnxns=many", "", "maxCnxns=many is invalid; using 0"),
        (
            "",
            "-Dzookeeper.maxCnxns=many",
            "-D (SERVER_JVMFLAGS): maxCnxns=many is invalid; using 0",
        ),
        (
            "jute.maxbuffer.extrasize=x",
            "",
            "jute.maxbuffer.extrasize=x is invalid; using the default",
        ),
        ("clientPortAddress=", "", "clientPortAddress is empty; using 127.0.0.1"),
        ("admin.serverAddress=", "", "admin.serverAddress is empty; using 127.0.0.1"),
        (
            "enforce.auth.enabled=false\nenforce.auth.schemes=digest",
            "",
            "enforce.auth.schemes has no effect without enforce.auth.enabled=true",
        ),
        (
            "ssl.keyStore.location=/k",
            "",
            "ssl.keyStore.location has no effect without secureClientPort",
        ),
        ("metricsProvider.ssl.foo=1", "", "unknown option metricsProvider.ssl.foo"),
        ("ensembleAuthName=a", "", "ensembleAuthName has no effect without authProvider"),
        ("ssl.some.new.thing=x", "", "unknown option ssl.some.new.thing"),
        ("ssl.truststore.location=x", "", "did you mean ssl.trustStore.location?"),
        ("connectionMaxTokens=5", "", "did you mean connection_throttle_tokens?"),
        ("dataLogDir=\"/nonexistent/l\"", "", "the quotes are part of the path"),
        ("dataLogDir=/nonexistent/gr\u{f6}\u{df}e", "", "to use /nonexistent/gr\u{f6}\u{df}e"),
        ("tickTme=5", "", "unknown option tickTme; did you mean tickTime?"),
        ("datadir=/x", "", "did you mean dataDir?"),
        ("snaCpount=5", "", "did you mean snapCount?"),
        ("frobnicate=5", "", "zoo.cfg:3: unknown option frobnicate"),
        (
            "",
            "-Dzookeeper.snapcount=5",
            "unknown option zookeeper.snapcount; did you mean snapCount",
        ),
        ("", "-Dzookeeper.tickTime=5", "tickTime is read from zoo.cfg only"),
        ("", "-DtickTime=5", "tickTime has no effect"),
        ("", "-DsnapCount=5", "use -Dzookeeper.snapCount"),
        ("", "-Dzookeeper.jute.maxbuffer=5", "use -Djute.maxbuffer"),
        ("jute.maxbuffer=5", "", "pass it as -Djute.maxbuffer"),
        ("zookeeper.snapCount=5", "", "use snapCount"),
        ("snapCount=1", "", "snapCount=1 is too small; raised to 2"),
        ("autopurge.snapRetainCount=1", "", "raised to 3"),
        ("maxCnxns=-1", "", "maxCnxns is negative"),
        ("largeRequestThreshold=-7", "", "using -1"),
        ("4lw.commands.whitelist=ruok,rouk", "", "unknown four-letter command rouk"),
        ("digest.enabled=", "", "digest.enabled is empty; using false"),
        ("audit.impl.class=my.Logger", "", "audit.impl.class=my.Logger is not supported yet"),
        ("IPAuthenticationProvider.usexforwardedfor=true", "", "The header is never trusted"),
        ("server.1=a:1:2", "", "running standalone"),
        ("clientPort=2182", "", "clientPort is already set on line 2"),
        ("DigestAuthenticationProvider.superDigest=hunter2", "", "is not in the form user:hash"),
    ] {
        let found = warnings(lines, flags);
        assert!(
            found.iter().any(|warning| warning.contains(part)),
            "{lines:?} {flags:?}: {found:?}"
        );
        assert!(!found.iter().any(|warning| warning.contains("hunter2")), "{found:?}");
    }
}

#[test]
fn ordinary_options_cause_no_warning() {
    for (lines, flags) in [
        ("tickTime=2000\ninitLimit=10\nsyncLimit=5\n", ""),
        ("admin.enableServer=false\nadmin.serverPort=8081\nadmin.forceHttps=true", ""),
        ("admin.serverPort=8081\nadmin.commandURL=/zk/\naudit.enable=true", ""),
        (
            "audit.enable=false\nmetricsProvider.className=org.apache.zookeeper.metrics.impl.\
             DefaultMetricsProvider",
            "",
        ),
        ("fips-mode=true\nmaxResponseCacheSize=0", ""),
        ("4lw.commands.whitelist=*", ""),
        (
            "",
            "-Xmx1g -Dzookeeper.log.dir=/l -Dzookeeper.log.file=f -Djava.net.preferIPv4Stack=true \
             -Dcom.sun.x=y",
        ),
        ("clientPort=2181", ""),
    ] {
        assert_eq!(warnings(lines, flags), Vec::<String>::new(), "{lines:?} {flags:?}");
    }
}

#[test]
fn inline_comment_is_stripped_from_a_path_only_if_the_result_exists() {
    let sandbox = Sandbox::new();
    let exists = sandbox.path().display();
    let text = format!("clientPort=2181\ndataDir={exists} # data\n");
    assert_eq!(load_file(&text, "").unwrap().config.data_dir, sandbox.path());
    let both = sandbox.path().join("a # b");
    std::fs::create_dir_all(&both).unwrap();
    std::fs::create_dir_all(sandbox.path().join("a")).unwrap();
    let text = format!("clientPort=2181\ndataDir={}\n", both.display());
    assert_eq!(load_file(&text, "").unwrap().config.data_dir, both);
}

/// A value that the row allows.
fn example(row: &OptionRow) -> &'static str {
    match row.kind {
        _ if row.name == "oxkeeper.maxUnsentBytes" => "8000000",
        _ if row.name == "oxkeeper.rateLimitsFile" => "/dev/null",
        Kind::Int { .. } | Kind::JavaInt { .. } if row.kind.parse("64").is_some() => "64",
        Kind::Int { .. } | Kind::JavaInt { .. } => "3",
        Kind::ZeroOrInt { .. } => "0",
        Kind::Real { .. } => "0.5",
        Kind::StrictBool | Kind::Bool => "true",
        Kind::YesNo => "yes",
        Kind::Choice(choices) => choices.last().unwrap(),
        Kind::HoursOrDuration => "5h",
        Kind::Host => "127.0.0.1",
        _ if row.name == "metricsProvider.className" => row.default,
        _ if row.name.ends_with("log.maxfilesize") => "5MB",
        _ => "/nonexistent/example",
    }
}

#[test]
fn no_two_options_have_the_same_field() {
    let shown = |config: &ServerConfig, member: &MemberOptions| format!("{config:?} {member:?}");
    let untouched = shown(&ServerConfig::default(), &MemberOptions::default());
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    for row in rows() {
        let (mut config, mut member) = (ServerConfig::default(), MemberOptions::default());
        let value = row.kind.parse(example(row)).unwrap();
        match row.status {
            Status::Supported(Reader::Set(set)) => set(&mut config, &value),
            Status::EnsembleOnly(Reader::Set(set)) => set(&mut member, &value),
            _ => continue,
        }
        let after = shown(&config, &member);
        // An example may equal the empty value of its field.
        if after != untouched {
            assert_eq!(seen.insert(after, row.name), None, "{}", row.name);
        }
    }
    assert!(seen.len() > 70, "{seen:?}");
}

#[test]
fn every_option_behaves_according_to_its_support_status() {
    for row in rows().filter(|row| !row.name.starts_with("server")) {
        let name = row.name.replace('*', "example");
        let text = example(row);
        if matches!(
            row.name,
            "dynamicConfigFile" | "minSessionTimeout" | "maxSessionTimeout" | "group*" | "weight*"
        ) {
            continue;
        }
        let (lines, flags) = match row.scope {
            Scope::BareProperty => (String::new(), format!("-D{name}={text}")),
            // TLS settings apply only if there is a TLS port.
            _ if name.starts_with("ssl.") && !name.starts_with("ssl.quorum.") => {
                (format!("secureClientPort=2281\n{name}={text}"), String::new())
            }
            _ => (format!("{name}={text}"), String::new()),
        };
        let loaded = load(&lines, &flags);
        match row.status {
            // They need another option, or one of a few values.
            _ if matches!(
                row.name,
                "secureClientPortAddress"
                    | "enforce.auth.enabled"
                    | "sessionRequireClientSASLAuth"
                    | "authProvider.*"
                    | "ssl.authProvider"
                    | "quorum.auth.learnerRequireSasl"
                    | "quorum.auth.serverRequireSasl"
            ) =>
            {
                assert!(loaded.unwrap_err().message.contains(&name), "{name}");
            }
            Status::UnsupportedSecurity(_) => {
                // The only ones that protect nothing are timeouts.
                if row.name.ends_with("handshakeDetectionTimeoutMillis") {
                    assert!(loaded.is_ok(), "{name}");
                } else {
                    assert!(loaded.unwrap_err().message.contains(&name), "{name}");
                }
            }
            _ => assert!(loaded.is_ok(), "{name}={text}: {}", loaded.unwrap_err()),
        }
    }
}

#[test]
fn admin_and_metrics_options_are_parsed() {
    let operator = load("", "").unwrap().config.operator;
    let admin = operator.admin.expect("on by default");
    assert_eq!(
        (admin.address, admin.port, admin.command_url.as_str(), admin.idle_timeout_ms),
        (None, 8080, "/commands", 30_000)
    );
    assert!(
        admin.console == oxkeeper_config::Exposure::Implicit
            && !admin.console_edit
            && !operator.audit
    );
    assert_eq!((operator.metrics, operator.log_file_bytes), (MetricsProvider::Default, 256 << 20));
    assert_eq!((operator.audit_file_bytes, operator.audit_file_backups), (10 << 20, 10));
    let audit = load("oxkeeper.auditlog.maxfilesize=1GB\noxkeeper.auditlog.maxbackupindex=3", "");
    let operator = audit.unwrap().config.operator;
    assert_eq!((operator.audit_file_bytes, operator.audit_file_backups), (1 << 30, 3));
    assert!(load("oxkeeper.auditlog.maxfilesize=100", "").is_err());
    assert_eq!(load("admin.enableServer=false", "").unwrap().config.operator.admin, None);
    let lines = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.\
                 PrometheusMetricsProvider\nmetricsProvider.exportJvmInfo=false\nadmin.\
                 serverAddress=127.0.0.1\nadmin.serverPort=0x50\nadmin.commandURL=/zk/\nlog.\
                 maxfilesize=10 kb\nauditlog.file=a.log\nlog.dir=/l";
    let operator = load(lines, "").unwrap().config.operator;
    assert_eq!(
        operator.metrics,
        MetricsProvider::Prometheus { address: None, port: 7000, process_info: false }
    );
    let admin = operator.admin.expect("on");
    assert_eq!(
        (admin.address, admin.port, admin.command_url.as_str()),
        (Some(IpAddr::V4(Ipv4Addr::LOCALHOST)), 80, "/zk")
    );
    assert_eq!((operator.log_file_bytes, operator.audit_file), (10 << 10, Some("/l/a.log".into())));
}

#[test]
fn client_port_is_taken_from_the_own_server_line() {
    let sandbox = Sandbox::new();
    sandbox.write("myid", "3\n");
    let dynamic = sandbox.write("zoo.cfg.dynamic", "server.3=localhost:2888:3888;127.0.0.1:2199\n");
    let text =
        format!("dataDir={}\ndynamicConfigFile={}\n", sandbox.path().display(), dynamic.display());
    let config = load_file(&text, "").unwrap().config;
    assert_eq!((config.clients.client_port, config.my_id), (2199, Some(3)));
    assert_eq!(config.clients.client_port_address, Some(IpAddr::V4(Ipv4Addr::LOCALHOST)));
    let error = load_file(&format!("{text}clientPort=2181\n"), "").unwrap_err();
    assert!(error.message.contains("differ"), "{error}");
    let error = load_file(&format!("{text}server.3=a:1:2\n"), "").unwrap_err();
    assert!(error.message.contains("must be in the dynamicConfigFile"), "{error}");
    sandbox.write("myid", " 3\n");
    let error = load_file(&text, "").unwrap_err();
    assert!(error.message.contains("myid:1"), "{error}");
}

/// A member's configuration: myid, the lines behind dataDir, initLimit and syncLimit, other files.
fn member(my_id: &str, lines: &str, files: &[(&str, &str)]) -> Result<LoadedConfig, Failure> {
    let sandbox = Sandbox::new();
    sandbox.write("myid", my_id);
    for (name, text) in files {
        sandbox.write(name, text);
    }
    let lines = lines.replace("{D}", &sandbox.path().display().to_string());
    let file = sandbox.write(
        "zoo.cfg",
        &format!("dataDir={}\ninitLimit=5\nsyncLimit=2\n{lines}", sandbox.path().display()),
    );
    run(&[file.display().to_string()], "")
}

const THREE: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888;2182\nserver.3=c:2888:3888:\
                     observer;127.0.0.1:2183\n";

#[test]
fn ensemble_options_are_parsed() {
    let config = member("2\n", THREE, &[]).unwrap().config;
    let ensemble = config.ensemble.unwrap();
    assert_eq!((config.my_id, ensemble.my_id, config.clients.client_port), (Some(2), Sid(2), 2182));
    assert!(!ensemble.is_observer && ensemble.has_client_port);
    assert_eq!(
        (
            ensemble.options.init_limit,
            ensemble.options.sync_limit,
            ensemble.options.connect_to_learner_master_limit
        ),
        (5, 2, 0)
    );
    assert_eq!(
        (
            ensemble.options.election_port_bind_retry,
            ensemble.options.cnx_timeout_ms,
            ensemble.options.quorum_cnxn_timeout_ms
        ),
        (3, 5000, 6000)
    );
    assert_eq!(ensemble.options.election, oxkeeper_zab::ElectionOptions::default());
    assert!(ensemble.options.leader_serves);
    assert!(
        !ensemble.options.quorum_listen_on_all_ips
            && !ensemble.options.local_sessions_enabled
            && !ensemble.options.multi_address_enabled
    );
    assert_eq!(
        (
            ensemble.options.observer_master_port,
            ensemble.options.max_time_to_wait_for_epoch_ms,
            &ensemble.options.oracle_path
        ),
        (None, None, &None)
    );
    assert_eq!(
        (ensemble.options.commit_log_count, ensemble.options.snapshot_size_factor),
        (500, None)
    );
    assert_eq!((ensemble.dynamic_config_file, ensemble.last_seen), (None, None));
    assert_eq!(
        ensemble.config.to_text(),
        "server.1=a:2888:3888:participant\nserver.2=b:2888:3888:participant;0.0.0.0:2182\nserver.\
         3=c:2888:3888:observer;127.0.0.1:2183\nversion=0"
    );
    type Predicate = fn(&ServerConfig, &EnsembleConfig) -> bool;
    let cases: &[(&str, &str, Predicate)] = &[
        ("3", "", |c, e| {
            e.is_observer && c.clients.client_port_address == Some(IpAddr::V4(Ipv4Addr::LOCALHOST))
        }),
        // Without a port it serves no clients; one in the file is not part of the configuration
        // that others see.
        ("1", "", |_, e| !e.has_client_port),
        ("1", "clientPort=2181", |c, e| {
            c.clients.client_port == 2181
                && e.has_client_port
                && e.config.members[&Sid(1)].client.is_none()
        }),
        ("2", "tickTime=100\nconnectToLearnerMasterLimit=7", |_, e| {
            (e.options.quorum_cnxn_timeout_ms, e.options.connect_to_learner_master_limit)
                == (200, 7)
        }),
        ("2", "quorumCnxnTimeoutMs=77\ncnxTimeout=5\nelectionPortBindRetry=0", |_, e| {
            (
                e.options.quorum_cnxn_timeout_ms,
                e.options.cnx_timeout_ms,
                e.options.election_port_bind_retry,
            ) == (77, 5, 0)
        }),
        ("2", "electionPortBindRetry=-1", |_, e| e.options.election_port_bind_retry == 3),
        ("2", "leaderServes=no\nquorumListenOnAllIPs=true\ntcpKeepAlive=true", |_, e| {
            !e.options.leader_serves
                && e.options.quorum_listen_on_all_ips
                && e.options.tcp_keep_alive
        }),
        ("2", "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true", |_, e| {
            e.options.local_sessions_enabled && e.options.local_sessions_upgrading_enabled
        }),
        (
            "3",
            "observerMasterPort=2191\nobserver.election.DelayMs=7\nobserver.reconnectDelayMs=8",
            |_, e| {
                (
                    e.options.observer_master_port,
                    e.options.observer_election_delay_ms,
                    e.options.observer_reconnect_delay_ms,
                ) == (Some(2191), 7, 8)
            },
        ),
        ("2", "commitLogCount=5\nsnapshotSizeFactor=-1\nforceSnapshotSync=true", |_, e| {
            e.options.commit_log_count == 500
                && e.options.snapshot_size_factor == Some(-1.0)
                && e.options.force_snapshot_sync
        }),
        (
            "2",
            "fastleader.minNotificationInterval=10\nfastleader.maxNotificationInterval=20",
            |_, e| {
                (
                    e.options.election.min_notification_ms,
                    e.options.election.max_notification_ms,
                    e.options.election.finalize_wait_ms,
                ) == (10, 20, 200)
            },
        ),
        ("2", "leader.maxTimeToWaitForEpoch=9\noraclePath=/o", |_, e| {
            e.options.max_time_to_wait_for_epoch_ms == Some(9)
                && e.options.oracle_path.as_deref() == Some(Path::new("/o"))
        }),
        ("1", "group.1=1\ngroup.2=2\nweight.1=5", |_, e| {
            e.config.is_hierarchical() && e.config.quorum().weight(Sid(1)) == 5
        }),
        ("1", "multiAddress.enabled=true\nserver.1=a:1:2|b:3:4", |_, e| {
            e.options.multi_address_enabled && e.config.members[&Sid(1)].addresses.len() == 2
        }),
        ("2", "standaloneEnabled=false\nserver.1=a:1:2:observer", |_, e| {
            e.config.voters().count() == 1 && !e.options.standalone_enabled
        }),
    ];
    for (my_id, lines, predicate) in cases {
        let config = member(my_id, &format!("{THREE}{lines}"), &[])
            .unwrap_or_else(|error| panic!("{lines}: {error}"))
            .config;
        let ensemble = config.ensemble.clone().unwrap_or_else(|| panic!("{lines}: standalone"));
        assert!(predicate(&config, &ensemble), "{lines}: {ensemble:?}");
    }
}

#[test]
fn single_server_is_standalone_unless_standalone_is_disabled() {
    for (lines, is_member) in [
        ("clientPort=1\n", false),
        ("clientPort=1\nserver.1=a:1:2\n", false),
        ("clientPort=1\nserver.1=a:1:2\nstandaloneEnabled=false\n", true),
        ("clientPort=1\nserver.1=a:1:2\nserver.2=a:1:2:observer\nstandaloneEnabled=false\n", true),
        ("clientPort=1\nserver.1=a:1:2\nserver.2=a:1:2\n", true),
    ] {
        assert_eq!(
            member("1", lines, &[]).unwrap().config.ensemble.is_some(),
            is_member,
            "{lines}"
        );
    }
}

#[test]
fn members_and_versions_are_read_from_dynamic_config_files() {
    let lines = "dynamicConfigFile={D}/zoo.cfg.dynamic.10000000a\nclientPort=2181\n";
    let next = format!("{THREE}server.4=d:1:2\nversion=20000000b");
    let files = [("zoo.cfg.dynamic.10000000a", THREE), ("zoo.cfg.dynamic.next", &next)];
    let ensemble = member("1", lines, &files).unwrap().config.ensemble.unwrap();
    assert_eq!((ensemble.config.version, ensemble.config.members.len()), (0x1_0000_000a, 3));
    assert!(ensemble.dynamic_config_file.unwrap().ends_with("zoo.cfg.dynamic.10000000a"));
    let last_seen = ensemble.last_seen.unwrap();
    assert_eq!((last_seen.version, last_seen.members.len()), (0x2_0000_000b, 4));
    for (file, text, part) in [
        (
            "zoo.cfg.dynamic.10000000a",
            "server.1=a:1:2\nversion=5",
            "version is not allowed in a dynamic configuration",
        ),
        ("zoo.cfg.dynamic.10000000a", "server.1=a:1:2\nclientPort=5", "clientPort is not allowed"),
        ("zoo.cfg.dynamic.next", "server.1=a", "zoo.cfg.dynamic.next: server.1=a is invalid"),
    ] {
        let mut files = files.to_vec();
        files.push((file, text));
        let error = member("1", lines, &files).unwrap_err();
        assert!(error.message.contains(part), "{error}");
    }
    for (name, version) in [
        ("x.dynamic", 0),
        ("x", 0),
        ("a.b/c", 0),
        ("x.dynamic.0", 0),
        ("x.dynamic.1001", 0x1001),
        ("x.-1", 0),
    ] {
        assert_eq!(config::ensemble::version_of(Path::new(name)), version, "{name}");
    }
}

#[test]
fn invalid_ensemble_configuration_fails_startup() {
    for (my_id, lines, exit_code, part) in [
        ("9", "", 1, "My id 9 not in the peer list"),
        ("x", "", 2, "myid:1: \"x\" is invalid"),
        ("", "", 2, "myid:1"),
        ("255", "server.255=d:1:2\nextendedTypesEnabled=true", 2, "Cannot be larger than 254"),
        ("1", "initLimit=0", 2, "initLimit is not set"),
        ("1", "syncLimit=-1", 2, "syncLimit is not set"),
        ("9", "syncLimit=0", 2, "syncLimit is not set"),
        (
            "2",
            "clientPort=2181",
            2,
            "differ from the client address in this server's server.N line",
        ),
        (
            "1",
            "quorum.auth.learnerRequireSasl=true",
            2,
            "enableSasl is disabled, so cannot enable quorum.auth.learnerRequireSasl",
        ),
        (
            "1",
            "quorum.auth.serverRequireSasl=true",
            2,
            "enableSasl is disabled, so cannot enable quorum.auth.serverRequireSasl",
        ),
        (
            "1",
            "quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=true",
            2,
            "learnerRequireSasl is disabled, so cannot enable quorum.auth.serverRequireSasl",
        ),
        ("1", "server.2=b:1:2:leader", 2, "zoo.cfg:7: Unrecognised peertype: leader"),
        ("1", "server.2=b:1:1", 2, "must be different"),
        ("1", "server.2=b:1:x", 2, "x is not a port"),
    ] {
        let error = member(my_id, &format!("{THREE}{lines}"), &[]).unwrap_err();
        assert_eq!(error.exit_code, exit_code, "{lines}: {error}");
        assert!(error.message.contains(part), "{lines}: {error}");
    }
}

#[test]
fn suspicious_ensemble_configuration_causes_warnings() {
    for (my_id, lines, part) in [
        ("1", "", "2 voting servers tolerate no failure"),
        (
            "1",
            "server.4=d:1:2\nserver.5=e:1:2",
            "4 voting servers tolerate no more failures than 3",
        ),
        (
            "1",
            "peerType=observer",
            "peerType=observer conflicts with the server list; using the listed role, participant",
        ),
        (
            "3",
            "",
            "peerType=participant conflicts with the server list; using the listed role, observer",
        ),
        ("1000", "server.1000=a:1:2", "myid 1000 is not from 0 to 255"),
        ("1", "electionPortBindRetry=-5", "using 3"),
        ("1", "oraclePath=/o\ngroup.1=1:2", "has no effect with groups"),
        (
            "1",
            "audit.impl.class=org.example.Log",
            "audit.impl.class=org.example.Log is not supported yet",
        ),
    ] {
        let notices = member(my_id, &format!("{THREE}{lines}"), &[]).unwrap().notices;
        assert!(
            notices.iter().any(|one| one.level == Level::Warn && one.message.contains(part)),
            "{lines}: {notices:?}"
        );
    }
}

#[test]
fn secrets_are_not_shown() {
    let lines =
        "DigestAuthenticationProvider.superDigest=super:hunter2=\nmy.own.password=hunter2\n";
    let loaded =
        load(lines, "-Dzookeeper.SASLAuthenticationProvider.superPassword=hunter2").unwrap();
    assert!(!format!("{loaded:?}").contains("hunter2"));
    let config = loaded.config;
    assert!(!config.initial_config.unwrap().reveal().contains("hunter2"));
    assert_eq!(config.properties.0["zookeeper.my.own.password"], "hunter2");
    assert!(config.properties.iter_masked().all(|(_, shown)| shown == "***"));
}

#[test]
fn secret_of_a_misspelled_option_is_not_shown() {
    let lines = "ssl.trustStore.pasword=hunter2\nssl.keyStore.pass=hunter2\nssl.quorum.keyStore.\
                 pwd=hunter2\nssl.keyStore.passwordhunter2\nssl.keyStore.paswordhunter2\n";
    let loaded = load(lines, "-Dzookeeper.ssl.keyStore.pasword=hunter2").unwrap();
    let shown: Vec<_> = loaded.config.properties.iter_masked().collect();
    assert!(shown.len() == 6 && shown.iter().all(|(_, value)| *value == "***"), "{shown:?}");
    let text = format!(
        "{shown:?}{:?}{}",
        loaded.notices,
        loaded.config.initial_config.as_ref().unwrap().reveal()
    );
    assert!(!text.contains("hunter2"), "{text}");
    assert!(
        text.contains(
            "unknown option ssl.keyStore.password...; is = missing after ssl.keyStore.password?"
        ),
        "{text}"
    );
    assert!(
        text.contains(
            "unknown option ssl.trustStore.pasword; did you mean ssl.trustStore.password?"
        ),
        "{text}"
    );
}

#[test]
fn misspelled_or_misplaced_security_option_fails_startup() {
    for (lines, flags, part) in [
        (
            "quorum.auth.enableSASL=true",
            "",
            "zoo.cfg:3: unknown option quorum.auth.enableSASL; did you mean \
             quorum.auth.enableSasl?",
        ),
        ("sessionRequireClientSaslAuth=TRUE", "", "did you mean sessionRequireClientSASLAuth?"),
        (
            "zookeeper.enforce.auth.enabled=true",
            "",
            "has no effect in zoo.cfg; use enforce.auth.enabled",
        ),
        (
            "",
            "-Dzookeeper.quorum.auth.enableSasl=true",
            "has no effect: quorum.auth.enableSasl is read from zoo.cfg only",
        ),
        ("", "-DsslQuorum=true", "has no effect: it is read from zoo.cfg only"),
    ] {
        let error = load(lines, flags).unwrap_err();
        assert!(error.exit_code == 2 && error.message.contains(part), "{lines} {flags}: {error}");
        assert!(
            error.message.contains("; fix it, or remove it to start without this security setting"),
            "{error}"
        );
        let (lines, flags) = (
            lines.replace("=true", "=false").replace("=TRUE", "=false"),
            flags.replace("=true", "=false"),
        );
        assert!(
            warnings(&lines, &flags).iter().any(|warning| warning.contains(part)),
            "{lines} {flags}"
        );
    }
    // The correctly spelled key also enables the setting.
    let found = warnings("sslQuorum=true", "-DsslQuorum=true");
    assert!(
        found.iter().any(|warning| warning.contains("has no effect: it is read from zoo.cfg only")),
        "{found:?}"
    );
}

#[test]
fn invalid_port_is_reported_only_once() {
    for lines in [
        "secureClientPort=99999\nssl.keyStore.location=/k",
        "secureClientPort=tls\nsecureClientPortAddress=127.0.0.1",
        "clientPort=99999",
        "clientPort=2181\ninitLimit=x\nsyncLimit=5\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:\
         4\nserver.3=127.0.0.1:5:6",
    ] {
        let sandbox = Sandbox::new();
        sandbox.write("myid", "1");
        let error =
            load_file(&format!("dataDir={}\n{lines}", sandbox.path().display()), "").unwrap_err();
        assert!(error.exit_code == 2 && error.message.lines().count() == 1, "{lines}: {error}");
    }
}

#[test]
fn client_port_and_secure_client_port_must_differ() {
    let error = load("secureClientPort=2181", "").unwrap_err();
    // Java fails when it binds the second one.
    assert!(
        error.exit_code == 1
            && error.message.contains("secureClientPort=2181 is the same as clientPort"),
        "{error}"
    );
    load(
        "clientPortAddress=127.0.0.1\nsecureClientPort=2181\nsecureClientPortAddress=127.0.0.2",
        "",
    )
    .unwrap();
}

#[test]
fn directories_that_cannot_be_used_give_exit_code_3() {
    let sandbox = Sandbox::new();
    let base = sandbox.path().display().to_string();
    let configured =
        |lines: &str| load_file(&format!("clientPort=2181\n{lines}"), "").unwrap().config;
    let prepare = |lines: &str| configured(lines).prepare_directories();
    configured(&format!("dataDir={base}/a\n")).check_directories().unwrap();
    assert!(!sandbox.path().join("a").exists(), "a check makes nothing");
    prepare(&format!("dataDir={base}/a\ndataLogDir={base}/b\n")).unwrap();
    assert!(
        sandbox.path().join("a/version-2").is_dir() && sandbox.path().join("b/version-2").is_dir()
    );
    assert_eq!(std::fs::read_dir(sandbox.path().join("a/version-2")).unwrap().count(), 0);
    sandbox.write("file", "");
    sandbox.write("a/version-2/log.1", "");
    sandbox.write("b/version-2/snapshot.0", "");
    std::fs::create_dir_all(sandbox.path().join("c/version-2")).unwrap();
    for (lines, part) in [
        (format!("dataDir={base}/file\n"), "cannot create"),
        (format!("dataDir={base}/none\ndatadir.autocreate=false\n"), "is missing"),
        (format!("dataDir={base}/a\ndataLogDir={base}/c\n"), "contains transaction logs"),
        (format!("dataDir={base}/c\ndataLogDir={base}/b\n"), "contains snapshots"),
        ("dataDir=/proc/none\n".to_owned(), "cannot create"),
    ] {
        // Only an attempt shows that /proc takes no directory of ours.
        assert!(
            lines.contains("/proc")
                || configured(&lines).check_directories().is_err_and(|error| error.exit_code == 3),
            "{lines}"
        );
        let error = prepare(&lines).unwrap_err();
        assert_eq!(error.exit_code, 3, "{lines}");
        assert!(error.message.contains(part), "{lines}: {error}");
    }
    // One directory for both holds both.
    prepare(&format!("dataDir={base}/a\n")).unwrap();
}

#[test]
fn every_allowed_digest_algorithm_is_implemented() {
    let row = rows().find(|row| row.name == "DigestAuthenticationProvider.digestAlg").unwrap();
    let Kind::Choice(names) = row.kind else { panic!("{row:?}") };
    for name in names {
        assert!(name.parse::<oxkeeper_auth::DigestAlgorithm>().is_ok(), "{name}");
    }
}

#[test]
fn jvm_variables_define_foreign_properties_without_warnings() {
    for name in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"] {
        let flags = r#"-Dkeytab="/a b"\\ -Dzookeeper.of.another.program=1"#;
        let parsed = args::parse([], |asked| (asked == name).then(|| flags.to_owned())).unwrap();
        let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
        let loaded = oxkeeper_config::load(&request).unwrap();
        assert_eq!(loaded.config.properties.0["keytab"], r"/a b\\");
        assert!(loaded.notices.iter().all(|notice| !notice.message.contains("another")));
    }
}
