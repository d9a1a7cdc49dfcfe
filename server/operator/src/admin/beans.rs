//! `/api/beans`: emulates ZooKeeper's JMX MBeans, with the names, attributes and types of 3.9.6.
//! The bridge in `packaging/jmx/ZooKeeperJmx.java` exposes them to JMX clients.
//!
//! The JDK has no JSON parser, so each attribute is one line of tab-separated fields: bean,
//! attribute, type and value. A name ending in `()` is an operation that returns the value. There
//! are no per-connection beans.

use super::AttachedServer;
use crate::refusal::Refusal;
use oxkeeper_config::value::Value as OptionValue;
use oxkeeper_config::{EnsembleConfig, ServerConfig, table};
use oxkeeper_java_text::{JavaDate, Zone};
use oxkeeper_monitor::admin::http::Response;
use oxkeeper_monitor::four_letter::{Mode, ServerView, ViewParts};
use oxkeeper_monitor::metrics::{LifetimeCounter, Value, report};
use oxkeeper_zab::{Config, HostPort, Member, MemberAddress, MemberRole, Sid};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::{Display, Write as _};

/// The attributes of a serving server that show a metric: name, type, and the key in `mntr`.
const METRICS: &[(&str, &str, &str)] = &[
    ("AuthFailedCount", "long", "auth_failed_count"),
    ("AvgRequestLatency", "double", "avg_latency"),
    ("LastClientResponseSize", "int", "last_client_response_size"),
    ("MaxClientResponseSize", "int", "max_client_response_size"),
    ("MaxRequestLatency", "long", "max_latency"),
    ("MinClientResponseSize", "int", "min_client_response_size"),
    ("MinRequestLatency", "long", "min_latency"),
    ("NonMTLSLocalConnCount", "long", "non_mtls_local_conn_count"),
    ("NonMTLSRemoteConnCount", "long", "non_mtls_remote_conn_count"),
    ("NumAliveConnections", "long", "num_alive_connections"),
    ("OutstandingRequests", "long", "outstanding_requests"),
    ("PacketsReceived", "long", "packets_received"),
    ("PacketsSent", "long", "packets_sent"),
];

/// The attributes that show an option: name, type, and the option. Some of these have no effect
/// here, and the attribute then shows what is configured.
const OPTIONS: &[(&str, &str, &str)] = &[
    ("ConnectionDecreaseRatio", "double", "connection_throttle_decrease_ratio"),
    ("ConnectionDropDecrease", "double", "connection_throttle_drop_decrease"),
    ("ConnectionDropIncrease", "double", "connection_throttle_drop_increase"),
    ("ConnectionFreezeTime", "int", "connection_throttle_freeze_time"),
    ("ConnectionMaxTokens", "int", "connection_throttle_tokens"),
    ("ConnectionTokenFillCount", "int", "connection_throttle_fill_count"),
    ("ConnectionTokenFillTime", "int", "connection_throttle_fill_time"),
    ("FlushDelay", "long", "flushDelay"),
    ("LargeRequestMaxBytes", "int", "largeRequestMaxBytes"),
    ("LargeRequestThreshold", "int", "largeRequestThreshold"),
    ("MaxBatchSize", "int", "maxBatchSize"),
    ("MaxWriteQueuePollTime", "long", "maxWriteQueuePollTime"),
    ("RequestStaleConnectionCheck", "boolean", "request_stale_connection_check"),
    ("RequestStaleLatencyCheck", "boolean", "request_stale_latency_check"),
    ("RequestThrottleDropStale", "boolean", "request_throttle_drop_stale"),
    ("RequestThrottleLimit", "int", "request_throttle_max_requests"),
    ("RequestThrottleStallTime", "int", "request_throttle_stall_time"),
    ("ThrottledOpWaitTime", "int", "throttled_op_wait_time"),
];

/// ZooKeeper's number for its only remaining `electionAlg`.
const FAST_LEADER_ELECTION: i32 = 3;

/// Answers the JMX bridge, which forwards its caller's credentials, and reads errors as plain text.
pub(super) fn respond(attached: Result<&AttachedServer, Refusal>) -> Response {
    let (status, text) = match attached {
        Ok(attached) => (200, lines(attached)),
        Err(Refusal { status, text }) => (status, text),
    };
    Response::text(status, "text/plain;charset=utf-8", text)
}

fn lines(attached: &AttachedServer) -> String {
    let services = &attached.services;
    let membership = services.config.ensemble.as_ref().map(|ensemble| {
        let core = attached.dispatcher.core();
        Membership {
            ensemble,
            config: core.peer().config().clone(),
            leader: core.peer().leader(),
            pending_revalidations: core.pending_revalidations(),
        }
    });

    let parts = ViewParts {
        statistics: true,
        configuration: true,
        directory_sizes: true,
        metrics: true,
        ..ViewParts::default()
    };
    attached.views.gather(parts, |view| {
        let mut beans = Beans {
            config: &services.config,
            secure_address: services.secure_port.address(),
            view,
            metrics: metrics(view),
            name: String::new(),
            lines: String::new(),
        };

        let since_ms = services.now().wall_ms - services.uptime_ms() as i64;
        let since = JavaDate { epoch_ms: since_ms, zone: &Zone::local() }.to_string();
        match &membership {
            Some(membership) => beans.member(membership, &since),
            None if view.serving => {
                beans.name =
                    format!("name0=StandaloneServer_port{}", view.configuration.client_port);
                beans.server(&since);
                beans.tree("name1");
            }
            None => {}
        }
        beans.lines
    })
}

/// Returns the numbers of `mntr`, whatever provider of metrics is configured.
fn metrics(view: &ServerView<'_>) -> BTreeMap<String, f64> {
    let mut numbers = BTreeMap::new();
    let Some(metrics) = view.metrics else { return numbers };
    let Ok(()) = report(metrics.reading, metrics.gauges, |key, value| {
        match value {
            Value::Integer(number) => numbers.insert(key.to_owned(), number as f64),
            Value::Decimal(number) => numbers.insert(key.to_owned(), number),
            Value::Text(_) => None,
        };
        Ok::<(), Infallible>(())
    });
    numbers
}

/// What a member knows of its ensemble, with or without a leader.
struct Membership<'a> {
    ensemble: &'a EnsembleConfig,
    config: Config,
    leader: Option<Sid>,
    pending_revalidations: usize,
}

/// Builds the response, one line per attribute.
struct Beans<'a> {
    config: &'a ServerConfig,
    secure_address: Option<std::net::SocketAddr>,
    view: &'a ServerView<'a>,
    metrics: BTreeMap<String, f64>,
    /// The bean that attributes are added to.
    name: String,
    lines: String,
}

impl Beans<'_> {
    fn add(&mut self, attribute: &str, kind: &str, value: impl Display) {
        let value = value.to_string().replace('\n', "\\n").replace(char::is_control, "");
        // Writing to a string cannot fail.
        let _ = writeln!(self.lines, "{}\t{attribute}\t{kind}\t{value}", self.name);
    }

    fn metric(&mut self, attribute: &str, kind: &str, key: &str) {
        if let Some(number) = self.metrics.get(key).copied() {
            self.add(attribute, kind, if kind == "double" { number } else { number.round() });
        }
    }

    fn option(&mut self, attribute: &str, kind: &str, name: &str) {
        let row = table::find(name).expect("the name of an option");
        let set = self.config.properties.0.get(&format!("zookeeper.{name}"));
        match set.and_then(|text| row.kind.parse(text)).or_else(|| row.kind.parse(row.default)) {
            Some(OptionValue::Bool(value)) => self.add(attribute, kind, value),
            Some(OptionValue::Real(value)) => self.add(attribute, kind, value),
            value => self.add(attribute, kind, value.map_or(0, |value| value.int())),
        }
    }

    /// The beans of the ensemble, of each member, and of this member's role.
    fn member(&mut self, membership: &Membership<'_>, since: &str) {
        let Membership { ensemble, config, leader, pending_revalidations } = membership;
        let me = ensemble.my_id;
        let options = &ensemble.options;
        let view = self.view;

        let quorum = format!("name0=ReplicatedServer_id{me}");
        self.name.clone_from(&quorum);
        self.add("Name", "String", format!("ReplicatedServer_id{me}"));
        self.add("QuorumSize", "int", config.voters().count());
        self.add("InitLimit", "int", options.init_limit);
        self.add("SyncLimit", "int", options.sync_limit);
        self.add("SslQuorum", "boolean", options.tls.ssl_quorum);
        self.add("PortUnification", "boolean", options.tls.port_unification);
        self.add("ObserverElectionDelayMS", "long", options.observer_election_delay_ms);
        self.add("DigestEnabled", "boolean", self.config.nodes.digest_enabled);
        for (sid, member) in config.members.iter().filter(|(sid, _)| **sid != me) {
            self.name = format!("{quorum},name1=replica.{sid}");
            self.replica(*sid, Some(member), *leader);
        }

        let replica = format!("{quorum},name1=replica.{me}");
        self.name.clone_from(&replica);
        self.replica(me, config.members.get(&me), *leader);
        self.limits();
        let (state, role) = match view.mode {
            _ if !view.serving => ("leaderelection", "LeaderElection"),
            Mode::ReadOnly => ("leaderelection", "ReadOnlyServer"),
            Mode::Leader | Mode::Standalone => ("leading", "Leader"),
            Mode::Follower => ("following", "Follower"),
            Mode::Observer => ("observing", "Observer"),
        };
        self.add("State", "String", state);
        self.add("StartTime", "String", since);
        self.add("InitLimit", "int", options.init_limit);
        self.add("SyncLimit", "int", options.sync_limit);
        // Only a leader counts ticks.
        let leading_ms = self.metrics.get("leader_uptime").map_or(0, |ms| *ms as u64);
        self.add("Tick", "int", (leading_ms / u64::from(self.config.tick_time_ms.max(1))) as i32);
        self.add("ElectionType", "int", FAST_LEADER_ELECTION);
        self.add("ConfigVersion", "long", config.version);
        self.add("QuorumSystemInfo", "String", config.to_text());
        self.add("PartOfEnsemble", "boolean", config.members.contains_key(&me));

        self.name = format!("{replica},name2={role}");
        if !view.serving {
            return self.add("StartTime", "String", since);
        }
        self.server(since);
        self.role(ensemble);
        if matches!(view.mode, Mode::Follower | Mode::Observer) {
            self.add("PendingRevalidationCount", "int", pending_revalidations);
        }
        self.tree("name3");
    }

    fn replica(&mut self, sid: Sid, member: Option<&Member>, leader: Option<Sid>) {
        self.add("Name", "String", format!("replica.{sid}"));
        self.add("Leader", "boolean", leader == Some(sid));
        let Some(member) = member else { return };

        let addresses = |port: fn(&MemberAddress) -> u16| {
            let each = |address: &MemberAddress| {
                HostPort { host: address.host.clone(), port: port(address) }.to_string()
            };
            member.addresses.iter().map(each).collect::<Vec<_>>().join("|")
        };
        self.add("QuorumAddress", "String", addresses(|address| address.quorum_port));
        self.add("ElectionAddress", "String", addresses(|address| address.election_port));
        let client = member.client.as_ref().map(HostPort::to_string);
        self.add("ClientAddress", "String", client.unwrap_or_default());
        let is_observer = member.role == MemberRole::Observer;
        self.add("LearnerType", "String", if is_observer { "OBSERVER" } else { "PARTICIPANT" });
    }

    /// The attributes that a member has both in its own bean and in that of its role.
    fn limits(&mut self) {
        let configuration = &self.view.configuration;
        self.add("TickTime", "int", configuration.tick_time_ms);
        self.add("MaxClientCnxnsPerHost", "int", configuration.max_client_connections);
        self.add("MinSessionTimeout", "int", configuration.min_session_timeout_ms);
        self.add("MaxSessionTimeout", "int", configuration.max_session_timeout_ms);
        self.add("MaxCnxns", "int", self.config.clients.max_cnxns.unwrap_or(0));
    }

    /// The attributes of a server that serves, in any role.
    fn server(&mut self, since: &str) {
        let view = self.view;
        for (attribute, kind, key) in METRICS {
            self.metric(attribute, kind, key);
        }
        for (attribute, kind, name) in OPTIONS {
            self.option(attribute, kind, name);
        }
        for (attribute, name) in [
            ("CommitProcMaxCommitBatchSize", "commitProcessor.maxCommitBatchSize"),
            ("CommitProcMaxReadBatchSize", "commitProcessor.maxReadBatchSize"),
        ] {
            match view.mode {
                // ZooKeeper's standalone server does not read these options.
                Mode::Standalone => self.add(attribute, "int", 0),
                _ => self.option(attribute, "int", name),
            }
        }
        self.limits();

        self.add("Version", "String", view.version);
        self.add("StartTime", "String", since);
        self.add("ClientPort", "String", view.configuration.client_port);
        let secure_address = self.secure_address;
        let port = secure_address.map(|_| view.configuration.secure_client_port.to_string());
        self.add("SecureClientPort", "String", port.unwrap_or_default());
        self.add(
            "SecureClientAddress",
            "String",
            secure_address.map(|address| address.to_string()).unwrap_or_default(),
        );

        self.add("DataDirSize", "long", view.data_dir_size_bytes);
        self.add("LogDirSize", "long", view.log_dir_size_bytes);
        self.add("JuteMaxBufferSize", "int", self.config.jute_max_buffer_bytes);
        // There is no cache of replies.
        self.add("ResponseCachingEnabled", "boolean", false);

        let slow = view.metrics.map_or(0, |metrics| {
            metrics.reading.lifetime_counter(LifetimeCounter::FsyncThresholdExceeded)
        });
        self.add("FsyncThresholdExceedCount", "long", slow);
        // ZooKeeper shows the time of the last fsync. Only the mean is kept here.
        self.metric("TxnLogElapsedSyncTime", "long", "avg_fsynctime");
    }

    /// The attributes that only some roles have.
    fn role(&mut self, ensemble: &EnsembleConfig) {
        let view = self.view;
        let options = &ensemble.options;
        if !matches!(view.mode, Mode::Leader | Mode::Follower) {
            return;
        }
        let election_ms = view.elections.as_ref().map_or(0, |counts| counts.peer.last_election_ms);
        self.add("ElectionTimeTaken", "long", election_ms);

        // A follower synchronises learners only as an observer master.
        let has_learners = view.mode == Mode::Leader || options.observer_master_port.is_some();
        let limit = |max: u32| if has_learners { i64::from(max) } else { -1 };
        self.add("MaxConcurrentSnapSyncs", "int", limit(options.max_concurrent_snap_syncs));
        self.add("MaxConcurrentDiffSyncs", "int", limit(options.max_concurrent_diff_syncs));

        if view.mode == Mode::Leader {
            let [last, min, max] = view.statistics.proposal_sizes;
            self.add("CurrentZxid", "String", format!("{:#x}", view.statistics.zxid.0));
            self.add("LastProposalSize", "int", last);
            self.add("MinProposalSize", "int", min);
            self.add("MaxProposalSize", "int", max);
        } else if has_learners {
            self.option("ObserverMasterPacketSizeLimit", "int", "observerMaster.sizeLimit");
        } else {
            self.add("ObserverMasterPacketSizeLimit", "int", -1);
        }
    }

    /// The bean of the tree, below the current one.
    fn tree(&mut self, level: &str) {
        self.name += &format!(",{level}=InMemoryDataTree");
        self.metric("NodeCount", "int", "znode_count");
        self.metric("WatchCount", "int", "watch_count");
        self.add("LastZxid", "String", format!("{:#x}", self.view.statistics.zxid.0));
        self.metric("approximateDataSize()", "long", "approximate_data_size");
        self.metric("countEphemerals()", "int", "ephemerals_count");
    }
}
