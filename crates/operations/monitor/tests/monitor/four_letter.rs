//! Compares the responses to four-letter commands with those of a standalone ZooKeeper 3.9.5. The
//! vectors and the capture script are in `vectors/four_letter`; each test rebuilds the server state
//! that the script produced.

use std::collections::BTreeSet;
use std::fmt::{self, Write};

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::table::rows;
use oxkeeper_monitor::four_letter::*;
use oxkeeper_monitor::health::Health;
use oxkeeper_monitor::metrics::*;
use oxkeeper_proto::{SessionId, Zxid};

macro_rules! vector {
    ($name:literal) => {
        include_str!(concat!("../vectors/four_letter/", $name, ".txt"))
    };
}

const ONE: SessionId = SessionId(0x0100_0000_0000_000a);
const TWO: SessionId = SessionId(0x0100_0000_0000_000b);
/// 2026-11-23 01:40:00 UTC, the date that the script puts in place of every expiry.
const EXPIRY_MS: i64 = 1_795_398_000_000;
const JAVA_VERSION: &str =
    "3.9.5-293c895a8d966a3ecb92872be4a1daf87d725da2, built on 2026-02-11 20:18 UTC";

fn response(command: Command, view: &ServerView<'_>) -> String {
    let mut out = String::new();
    render(command, view, &mut out).expect("a string takes everything");
    out
}

fn serving<'a>() -> ServerView<'a> {
    ServerView {
        serving: true,
        version: JAVA_VERSION,
        trace_mask: TRACE_MASK_DEFAULT,
        ..ServerView::default()
    }
}

fn session(
    id: SessionId,
    last_operation: &'static str,
    last_cxid: i64,
    last_zxid: i64,
) -> Option<ConnectionSession> {
    Some(ConnectionSession {
        id,
        last_operation,
        established_ms: 1_795_398_000_123,
        timeout_ms: 30_000,
        last_cxid,
        last_zxid,
        last_response_ms: 987_654,
        last_latency_ms: 7,
        min_latency_ms: 7,
        average_latency_ms: 7,
        max_latency_ms: 7,
    })
}

fn connection(
    address: &str,
    interest_ops: u32,
    received: u64,
    sent: u64,
    session: Option<ConnectionSession>,
) -> ConnectionView {
    ConnectionView {
        address: address.parse().expect("an address"),
        interest_ops,
        is_on_secure_port: false,
        queued: 0,
        received,
        sent,
        session,
    }
}

fn connections() -> Vec<ConnectionView> {
    vec![
        connection(
            "[::1]:40002",
            1,
            4,
            5,
            session(TWO, oxkeeper_proto::OpCode::GET_CHILDREN.short_name(), 3, 6),
        ),
        connection("127.0.0.1:49999", 0, 1, 0, None),
        connection(
            "127.0.0.1:40001",
            1,
            266,
            267,
            session(ONE, oxkeeper_proto::OpCode::SET_DATA.short_name(), 0x109, 0x10a),
        ),
        connection("127.0.0.1:40003", 1, 0, 0, session(SessionId::NONE, "NA", -1, -1)),
    ]
}

#[test]
fn short_command_responses_match_zookeeper() {
    let view = serving();
    for (command, expected) in [
        (Command::Ruok, vector!("ruok")),
        (Command::Isro, vector!("isro")),
        (Command::Gtmk, vector!("gtmk")),
        (Command::Crst, vector!("crst")),
        (Command::Srst, vector!("srst")),
        (Command::Hash, vector!("hash.fresh")),
        (Command::Wchs, vector!("wchs.fresh")),
        (Command::Wchp, vector!("wchp.fresh")),
        (Command::TelnetClose, vector!("allowed.telnet")),
    ] {
        assert_eq!(response(command, &view), expected, "{command:?}");
    }
    let view = ServerView { trace_mask: 1 << 40 | 306, ..serving() };
    assert_eq!(response(Command::Stmk, &view), vector!("stmk"));
    assert_eq!(response(Command::Isro, &ServerView { mode: Mode::ReadOnly, ..serving() }), "ro");
    assert_eq!(Command::Ruok.not_whitelisted_message(), vector!("refused.ruok"));
    assert_eq!(Command::TelnetClose.not_whitelisted_message(), vector!("refused.telnet"));
}

#[test]
fn commands_report_that_the_server_is_not_serving() {
    let view = ServerView {
        serving: false,
        health: Some(Health::starting(1_700_000_000_000)),
        ..serving()
    };
    let sentence = "This ZooKeeper instance is not currently serving requests";
    for command in Command::ALL {
        let expected = match command {
            Command::Ruok => "imok".to_owned(),
            Command::Isro => "null".to_owned(),
            Command::Gtmk | Command::Stmk => "306".to_owned(),
            Command::Envi => "Environment:\n".to_owned(),
            Command::Hash => sentence.to_owned(),
            Command::Hlth => Health::starting(1_700_000_000_000).to_json() + "\n",
            Command::TelnetClose => String::new(),
            _ => format!("{sentence}\n"),
        };
        assert_eq!(response(command, &view), expected, "{command:?}");
    }
}

#[test]
fn srvr_and_stat_match_zookeeper() {
    let statistics = Statistics {
        latency_average_ms: 0.1625,
        latency_max_ms: 7,
        packets_received: 286,
        packets_sent: 288,
        connections: 4,
        zxid: Zxid(0x10a),
        nodes: 9,
        ..Statistics::default()
    };
    assert_eq!(response(Command::Srvr, &ServerView { statistics, ..serving() }), vector!("srvr"));
    let later = Statistics { packets_received: 287, packets_sent: 289, ..statistics };
    assert_eq!(
        response(
            Command::Stat,
            &ServerView { statistics: later, connections: connections_of_stat(), ..serving() }
        ),
        vector!("stat")
    );

    let metrics = Metrics::new();
    metrics.record(|recorder| recorder.requests_done(RequestKind::Update, 30, 1));
    metrics.reset();
    metrics.record(|recorder| {
        recorder.batch().packets_received(1);
        recorder.batch().packets_sent(1);
    });
    let reset = Statistics {
        connections: 4,
        zxid: Zxid(0x10a),
        nodes: 9,
        ..Statistics::from_reading(&metrics.read())
    };
    assert_eq!(
        response(Command::Srvr, &ServerView { statistics: reset, ..serving() }),
        vector!("srvr.reset")
    );
}

/// The order in which the Java server had them at that moment.
fn connections_of_stat() -> Vec<ConnectionView> {
    let mut connections = connections();
    connections.swap(0, 1);
    connections
}

#[test]
fn srvr_output_depends_on_the_role() {
    let view = ServerView { mode: Mode::ReadOnly, ..serving() };
    assert!(
        response(Command::Srvr, &view)
            .contains("UTC\nREAD-ONLY mode; serving only read-only clients\nLatency")
    );
    assert!(response(Command::Srvr, &view).contains("\nMode: read-only\n"));
    let statistics = Statistics { proposal_sizes: [48, 32, 112], ..Statistics::default() };
    let leader =
        response(Command::Srvr, &ServerView { mode: Mode::Leader, statistics, ..serving() });
    assert!(
        leader.ends_with("Mode: leader\nNode count: 0\nProposal sizes last/min/max: 48/32/112\n")
    );
}

#[test]
fn cons_matches_zookeeper() {
    assert_eq!(
        response(Command::Cons, &ServerView { connections: connections(), ..serving() }),
        vector!("cons")
    );
    let reset = vec![
        connection("127.0.0.1:49999", 0, 1, 0, None),
        connection("[::1]:40002", 1, 0, 0, session(TWO, "NA", -1, -1)),
        connection("127.0.0.1:40001", 1, 0, 0, session(ONE, "NA", -1, -1)),
        connection("127.0.0.1:40003", 1, 0, 0, None),
    ];
    assert_eq!(
        response(Command::Cons, &ServerView { connections: reset, ..serving() }),
        vector!("cons.reset")
    );
}

fn configuration() -> ConfigurationView {
    ConfigurationView {
        client_port: 2181,
        secure_client_port: -1,
        data_dir: "/data/version-2".to_owned(),
        data_log_dir: "/data/version-2".to_owned(),
        tick_time_ms: 3000,
        max_client_connections: 0,
        min_session_timeout_ms: 6000,
        max_session_timeout_ms: 60_000,
        client_port_listen_backlog: -1,
        server_id: 0,
        quorum: None,
    }
}

#[test]
fn conf_and_dirs_match_zookeeper() {
    let mut view = ServerView {
        configuration: configuration(),
        data_dir_size_bytes: 67_108_880,
        log_dir_size_bytes: 67_108_880,
        ..serving()
    };
    assert_eq!(response(Command::Conf, &view), vector!("conf"));
    assert_eq!(response(Command::Dirs, &view), vector!("dirs"));
    let membership =
        "server.1=127.0.0.1:32121:32131:participant;127.0.0.1:32111\nversion=100000000";
    view.configuration.quorum = Some(QuorumConfigurationView {
        init_limit: 10,
        sync_limit: 5,
        election_algorithm: 3,
        election_ports: vec![32131, 32132],
        quorum_ports: vec![32121],
        observer: false,
        membership: Some(membership.to_owned()),
    });
    let rows = "initLimit=10\nsyncLimit=5\nelectionAlg=3\nelectionPort=32131|32132\n\
                quorumPort=32121\npeerType=0\nmembership: \n";
    assert_eq!(response(Command::Conf, &view), format!("{}{rows}{membership}", vector!("conf")));
}

#[test]
fn dump_matches_zookeeper() {
    let ephemerals = vec![
        (ONE, vec!["/a/e2".to_owned(), "/a/e1".to_owned()]),
        (TWO, vec!["/q\u{e9}".to_owned()]),
    ];
    let address = |text: &str| text.parse().expect("an address");
    let view = ServerView {
        sessions: SessionsView::Tracked {
            local: None,
            global: vec![SessionBucket { expires_ms: EXPIRY_MS, sessions: vec![ONE, TWO] }],
        },
        ephemerals: Some(&ephemerals),
        ephemeral_sessions: 2,
        // Not in order of time: the answer is.
        connection_buckets: vec![
            ConnectionBucket {
                expires_ms: EXPIRY_MS + 999,
                connections: vec![(address("[::1]:40002"), TWO), (address("127.0.0.1:40001"), ONE)],
            },
            ConnectionBucket {
                expires_ms: EXPIRY_MS,
                connections: vec![
                    (address("127.0.0.1:49999"), SessionId::NONE),
                    (address("127.0.0.1:40003"), SessionId::NONE),
                ],
            },
        ],
        ..serving()
    };
    assert_eq!(response(Command::Dump, &view), vector!("dump"));
}

#[test]
fn dump_output_depends_on_the_role() {
    let bucket = |session| vec![SessionBucket { expires_ms: EXPIRY_MS, sessions: vec![session] }];
    let sets = |session| {
        format!("Session Sets (1)/(1):\n1 expire at Mon Nov 23 01:40:00 UTC 2026:\n\t{session}\n")
    };
    for (sessions, expected) in [
        (
            SessionsView::Tracked { local: Some(bucket(ONE)), global: bucket(TWO) },
            format!("Local {}Global {}", sets(ONE), sets(TWO)),
        ),
        (
            SessionsView::Learner { local: None, global: vec![(TWO, 4000), (ONE, 30_000)] },
            format!("Global Sessions(2):\n{ONE}\t30000ms\n{TWO}\t4000ms\n"),
        ),
        (
            SessionsView::Learner { local: Some(bucket(ONE)), global: Vec::new() },
            format!("Local {}Global Sessions(0):\n", sets(ONE)),
        ),
    ] {
        let text = response(Command::Dump, &ServerView { sessions, ..serving() });
        let rest = "ephemeral nodes dump:\nSessions with Ephemerals (0):\nConnections \
                    dump:\nConnections Sets (0)/(0):\n";
        assert_eq!(text, format!("SessionTracker dump:\n{expected}{rest}"));
    }
}

#[test]
fn busy_command_lists_paths_with_their_rates() {
    let rate = |path: &str, reads, writes| PathRate { path: path.to_owned(), reads, writes };
    let view = ServerView {
        busy_paths: vec![rate("/a b", 1500.04, 0.5), rate("/c", 0.0, 2.0)],
        ..serving()
    };
    assert_eq!(response(Command::Busy, &view), "1500.0\t0.5\t/a b\n0.0\t2.0\t/c\n");
}

#[test]
fn hash_and_watch_commands_match_zookeeper() {
    let by_path = vec![("/missing".to_owned(), vec![ONE])];
    // Java keeps a session whose watches have all fired.
    let by_session = vec![(TWO, vec![]), (ONE, vec!["/missing".to_owned()])];
    let view = ServerView {
        watch_summary: WatchSummary { connections: 2, paths: 1, watches: 1 },
        watches_by_path: Some(&by_path),
        watches_by_session: Some(&by_session),
        ..serving()
    };
    assert_eq!(response(Command::Wchs, &view), vector!("wchs"));
    assert_eq!(response(Command::Wchp, &view), vector!("wchp"));
    assert_eq!(response(Command::Wchc, &view), vector!("wchc"));
    // The digests themselves depend on times: take the zxids and the layout from Java.
    let captured: Vec<DigestView> = vector!("hash")
        .lines()
        .map(|line| line.split_once(": ").expect("two parts"))
        .map(|(zxid, digest)| DigestView {
            zxid: Zxid(i64::from_str_radix(zxid, 16).expect("hexadecimal")),
            digest: digest.parse().expect("decimal"),
        })
        .collect();
    assert_eq!(
        captured.iter().map(|entry| entry.zxid).collect::<Vec<_>>(),
        [Zxid(0x80), Zxid(0x100)]
    );
    assert_eq!(
        response(Command::Hash, &ServerView { digests: captured, ..serving() }),
        vector!("hash")
    );
}

#[test]
fn envi_keys_and_their_order_match_zookeeper() {
    let view = ServerView { environment: environment::gather(JAVA_VERSION), ..serving() };
    let text = response(Command::Envi, &view);
    let masked: String = text
        .lines()
        .map(|line| match line.split_once('=') {
            Some((key, _)) if key.starts_with("os.memory.") => format!("{key}=*MB\n"),
            Some((key, _)) => format!("{key}=*\n"),
            None => format!("{line}\n"),
        })
        .collect();
    assert_eq!(masked, vector!("envi"));
}

fn monitor(metrics: &Metrics, gauges: &GaugeValues, peer_state: Option<&str>) -> String {
    let reading = metrics.read();
    response(
        Command::Mntr,
        &ServerView {
            metrics: Some(MetricsView {
                reading: &reading,
                gauges,
                families: None,
                peer_state,
                observer_master_id: None,
            }),
            ..serving()
        },
    )
}

/// What a value looks like, not what it is.
fn shape(value: &str) -> &'static str {
    match value.parse::<f64>() {
        Err(_) => "text",
        Ok(_) if value.parse::<i64>().is_ok() => "integer",
        Ok(_) => "decimal",
    }
}

fn keys(text: &str) -> BTreeSet<(String, &'static str)> {
    let keys: Vec<_> = text
        .lines()
        .map(|line| line.split_once('\t').unwrap_or_else(|| panic!("no tab in {line}")))
        // ZooKeeper 3.10 adds these.
        .filter(|(key, _)| !key.starts_with("zk_op_count_") && !key.starts_with("zk_ttl_node_"))
        .map(|(key, value)| (key.to_owned(), shape(value)))
        .collect();
    let set: BTreeSet<_> = keys.iter().cloned().collect();
    assert_eq!(set.len(), keys.len(), "a key is printed twice");
    set
}

#[test]
fn mntr_keys_and_value_types_match_zookeeper_at_startup() {
    let actual = monitor(&Metrics::new(), &GaugeValues::default(), None);
    assert_eq!(keys(&actual), keys(vector!("mntr.fresh")));
    // Whatever Java has at zero or -1 on a fresh server is so here; the rest depends on the run.
    let values: BTreeSet<&str> = actual.lines().collect();
    let neutral: Vec<&str> = vector!("mntr.fresh")
        .lines()
        .filter(|line| line.ends_with("\t0") || line.ends_with("\t0.0") || line.ends_with("\t-1"))
        .collect();
    assert!(neutral.len() > 450);
    for line in neutral {
        assert!(values.contains(line), "{line}");
    }
}

#[test]
fn mntr_keys_match_zookeeper_after_requests_and_a_reset() {
    let metrics = Metrics::new();
    let recorder = metrics.recorder();
    for bytes in [70, 70, 74] {
        recorder.observe_for_key(SummarySet::ReadPerNamespace, "a", bytes);
    }
    recorder.observe_for_key(SummarySet::WritePerNamespace, "a", 7);
    recorder.observe_for_key(SummarySet::WritePerNamespace, "q\u{e9}", 3);
    let text = monitor(&metrics, &GaugeValues::default(), None);
    assert_eq!(keys(&text), keys(vector!("mntr")));
    for suffix in ["a_read_per_namespace", "q\u{e9}_write_per_namespace"] {
        let of = |text: &str| {
            let mut lines: Vec<String> = text
                .lines()
                .filter(|line| line.contains(&format!("_{suffix}\t")))
                .map(str::to_owned)
                .collect();
            lines.sort_unstable();
            lines
        };
        assert_eq!(of(&text), of(vector!("mntr")));
    }
    metrics.reset();
    assert_eq!(
        keys(&monitor(&metrics, &GaugeValues::default(), None)),
        keys(vector!("mntr.reset"))
    );
}

#[test]
fn mntr_begins_with_version_and_state() {
    let text = monitor(&Metrics::new(), &GaugeValues::default(), Some("following - broadcast"));
    let head = format!(
        "zk_version\t{JAVA_VERSION}\nzk_server_state\tstandalone\nzk_peer_state\tfollowing - \
         broadcast\nzk_avg_latency\t0.0\n"
    );
    assert!(text.starts_with(&head), "{text}");
}

#[test]
fn mntr_of_an_observer_shows_its_observer_master() {
    let metrics = Metrics::new();
    let (reading, gauges) = (metrics.read(), GaugeValues::default());
    for (master, line) in [
        (Some(3), "\nzk_observer_master_id\t3\n"),
        (Some(-1), "\nzk_observer_master_id\t-1\n"),
        (None, ""),
    ] {
        let view = MetricsView {
            reading: &reading,
            gauges: &gauges,
            families: None,
            peer_state: None,
            observer_master_id: master,
        };
        let text = response(Command::Mntr, &ServerView { metrics: Some(view), ..serving() });
        assert!(text.contains(line), "{text}");
        assert_eq!(text.contains("observer_master_id"), master.is_some());
    }
}

/// A million watches, made as they are walked.
struct ManyWatches {
    paths: usize,
}

impl Listing for ManyWatches {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let mut path = String::new();
        for number in 0..self.paths {
            path.clear();
            write!(path, "/application/node-{number:07}")?;
            each(Entry::Path(&path))?;
            each(Entry::Session(ONE))?;
        }
        Ok(())
    }
}

#[test]
fn long_response_is_chunked_and_can_be_aborted() {
    let many = ManyWatches { paths: 1_000_000 };
    let view = ServerView { watches_by_path: Some(&many), ..serving() };
    let (mut bytes, mut longest) = (0, 0);
    let mut chunks = ChunkWriter::new(|piece: &[u8]| {
        bytes += piece.len();
        longest = longest.max(piece.len());
        Ok(())
    });
    render(Command::Wchp, &view, &mut chunks).expect("all is taken");
    chunks.finish().expect("all is taken");
    assert_eq!(
        bytes,
        1_000_000 * ("/application/node-0000000\n".len() + "\t0x10000000000000a\n".len()) + 1
    );
    assert!(longest < 17 * 1024, "{longest}");

    let mut pieces = 0;
    let mut chunks = ChunkWriter::new(|_: &[u8]| {
        pieces += 1;
        if pieces == 3 { Err(fmt::Error) } else { Ok(()) }
    });
    assert!(render(Command::Wchp, &view, &mut chunks).is_err());
    assert_eq!(pieces, 3);
}

#[test]
fn each_command_declares_all_view_parts_that_it_prints() {
    // A view with only what `needs` names answers as a full one does.
    let ephemerals = vec![(ONE, vec!["/e".to_owned()])];
    let by_path = vec![("/w".to_owned(), vec![ONE])];
    let by_session = vec![(ONE, vec!["/w".to_owned()])];
    let reading = Metrics::new().read();
    let gauges = GaugeValues::default();
    for command in Command::ALL {
        let view = |needs: ViewParts| {
            let mut view = serving();
            if needs.connections {
                view.connections = connections();
            }
            if needs.statistics {
                view.statistics = Statistics { nodes: 9, connections: 3, ..Statistics::default() };
            }
            if needs.configuration {
                view.configuration = configuration();
            }
            if needs.directory_sizes {
                (view.data_dir_size_bytes, view.log_dir_size_bytes) = (5, 6);
            }
            if needs.sessions {
                view.sessions = SessionsView::Learner { local: None, global: vec![(ONE, 1)] };
                view.ephemerals = Some(&ephemerals);
                view.ephemeral_sessions = 1;
                view.connection_buckets =
                    vec![ConnectionBucket { expires_ms: 0, connections: vec![] }];
            }
            if needs.digests {
                view.digests = vec![DigestView { zxid: Zxid(1), digest: 2 }];
            }
            if needs.watch_summary {
                view.watch_summary = WatchSummary { connections: 1, paths: 2, watches: 3 };
            }
            if needs.watches_by_path {
                view.watches_by_path = Some(&by_path);
            }
            if needs.watches_by_session {
                view.watches_by_session = Some(&by_session);
            }
            if needs.environment {
                view.environment = vec![("user.name", "x".to_owned())];
            }
            if needs.busy_paths {
                view.busy_paths = vec![PathRate { path: "/a".to_owned(), reads: 1.0, writes: 0.0 }];
            }
            if needs.health {
                view.health = Some(Health::starting(1_700_000_000_000));
            }
            if needs.keeper_features {
                view.keeper_features = oxkeeper_proto::clickhouse::Features::READS;
            }
            if needs.metrics {
                view.metrics = Some(MetricsView {
                    reading: &reading,
                    gauges: &gauges,
                    families: None,
                    peer_state: None,
                    observer_master_id: None,
                });
            }
            view
        };
        let all = ViewParts {
            connections: true,
            statistics: true,
            configuration: true,
            directory_sizes: true,
            sessions: true,
            digests: true,
            keeper_features: true,
            watch_summary: true,
            watches_by_path: true,
            watches_by_session: true,
            environment: true,
            metrics: true,
            busy_paths: true,
            health: true,
        };
        assert_eq!(
            response(command, &view(command.view_parts())),
            response(command, &view(all)),
            "{command:?}"
        );
    }
}

#[test]
fn conf_prints_known_options_in_zookeeper_order() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("zoo.cfg");
    std::fs::write(
        &file,
        "dataDir=/nonexistent/data\nclientPort=2181\ntickTime=2000\nmaxClientCnxns=0",
    )
    .unwrap();
    let Ok(Invocation::Serve(request)) = args::parse([file.display().to_string()], |_| None) else {
        panic!("a file is a request to serve")
    };
    let config = oxkeeper_config::load(&request).unwrap().config;
    let view = ServerView {
        serving: true,
        configuration: ConfigurationView::from_config(&config, 31181),
        data_dir_size_bytes: 478,
        log_dir_size_bytes: 479,
        ..ServerView::default()
    };
    let mut text = String::new();
    render(Command::Conf, &view, &mut text).unwrap();
    assert_eq!(
        text,
        "clientPort=31181\nsecureClientPort=-1\ndataDir=/nonexistent/data/version-2\n\
         dataDirSize=478\ndataLogDir=/nonexistent/data/version-2\ndataLogSize=479\ntickTime=2000\n\
         maxClientCnxns=0\nminSessionTimeout=4000\nmaxSessionTimeout=40000\n\
         clientPortListenBacklog=-1\nserverId=0\n"
    );
    for (name, _) in text.lines().map(|line| line.split_once('=').unwrap()) {
        let computed = matches!(name, "dataDirSize" | "dataLogSize" | "serverId");
        assert!(computed || rows().any(|row| row.name == name), "{name}");
    }
}
