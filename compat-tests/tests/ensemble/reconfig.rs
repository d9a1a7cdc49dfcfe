//! Dynamic reconfiguration: refused changes, servers that join, leave, or change role or ports,
//! including the leader, and the dynamic files. Each scenario runs on ZooKeeper, Oxkeeper and mixed
//! ensembles, under a load that must lose no write; replies and files must be equal.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::consistency::{SyncGuarantee, find_violations};
use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile,
};
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Reader, op, request};
use oxkeeper_compat_tests::loads::recorded_load::{
    LoadOptions, RecordedLoad, lost_writes_on_server,
};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Mode, POLL, Plan, server_under_test};
use oxkeeper_compat_tests::servers::subject::Subject::{Java38, Java39};
use oxkeeper_compat_tests::servers::subject::{
    Subject, class_path, four_letter, oxkeeper_binary, serves,
};
use oxkeeper_compat_tests::servers::tools::{run, short_lived_java};
use oxkeeper_testkit::{ChildGuard, is_soak};

/// Three voters, the last of which leads at first, and one that joins later.
type Members = [Subject; 4];

const LEADER: usize = 2;
const JOINER: usize = 3;
const CONFIG: &str = "/zookeeper/config";
/// Sessions survive a rollback to ZooKeeper only with this option.
const ALLOW_ROLLBACK: (&str, &str) = ("oxkeeper.compatibleWith", "3.9");

/// The arguments of a reconfiguration.
#[derive(Clone, Copy, Default)]
struct Change<'a> {
    joining: Option<&'a str>,
    leaving: Option<&'a str>,
    members: Option<&'a str>,
}

/// An ensemble and the observations of a scenario, with masked addresses and versions.
struct Scenario {
    ensemble: Ensemble,
    /// The current client address of each member.
    addresses: Vec<SocketAddr>,
    hosts: Vec<Ipv4Addr>,
    transcript: Vec<String>,
}

impl Scenario {
    fn begin(name: &str, members: Members, standalone_enabled: bool) -> Scenario {
        let lines: &[(&str, &str)] =
            if standalone_enabled { &[] } else { &[("standaloneEnabled", "false")] };
        Scenario::begin_with(name, members, lines)
    }

    /// As [`Scenario::begin`], with additional lines in every zoo.cfg.
    fn begin_with(name: &str, members: Members, lines: &[(&str, &str)]) -> Scenario {
        let mut plan = Plan::new(&members[..3], &members[3..]).line("reconfigEnabled", "true");
        for (key, value) in lines {
            plan = plan.line(key, value);
        }
        plan.observers_are_shadows = true;
        Scenario::start(Ensemble::new(name, &plan))
    }

    fn start(mut ensemble: Ensemble) -> Scenario {
        ensemble.start_with_leader(LEADER);
        let addresses = ensemble.addresses();
        let hosts = addresses
            .iter()
            .map(|address| address.ip().to_string().parse().expect("IPv4"))
            .collect();
        Scenario { ensemble, addresses, hosts, transcript: Vec::new() }
    }

    /// Starts a load on the voters. It is light, because it mostly runs while JVMs start.
    fn start_load(&self) -> RecordedLoad {
        let shape = LoadOptions { timeout: Duration::from_secs(4), ..LoadOptions::light() };
        RecordedLoad::begin(&self.addresses[..JOINER], &shape)
    }

    /// The server line of a member with its default ports.
    fn line(&self, index: usize, role: &str) -> String {
        self.line_at(index, role, (2888, 3888), 2181)
    }

    fn line_at(
        &self,
        index: usize,
        role: &str,
        (quorum, election): (u16, u16),
        client: u16,
    ) -> String {
        let host = self.hosts[index];
        format!("server.{}={host}:{quorum}:{election}:{role};{host}:{client}", index + 1)
    }

    /// Masks addresses and versions, which differ between ensembles.
    fn masked(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (index, host) in self.hosts.iter().enumerate() {
            text = text.replace(&host.to_string(), &format!("<{}>", index + 1));
        }
        let lines = text
            .lines()
            .map(|line| if line.starts_with("version=") { "version=<v>" } else { line });
        lines.collect::<Vec<_>>().join(" | ")
    }

    fn record(&mut self, text: String) {
        println!("  {text}");
        self.transcript.push(text);
    }

    /// Sends a reconfiguration to a member and returns the error.
    fn try_reconfig(
        &mut self,
        member: usize,
        is_super: bool,
        version: i64,
        change: Change<'_>,
    ) -> i32 {
        let reconfig = request::reconfig(change.joining, change.leaving, change.members, version);
        let mut client = Client::connect(self.addresses[member]);
        if is_super {
            client.add_superuser_auth();
        }
        let before = client.last_zxid;
        let reply = client.call(&reconfig);
        let error = reply.error;
        let rendered =
            if error == 0 { self.render_config(reply.body(), Some(before)) } else { String::new() };
        let Change { joining, leaving, members } = change;
        let description = self.masked(&format!("{joining:?} {leaving:?} {members:?}"));
        self.record(format!(
            "{description} from {version} as {}: {error} {rendered}",
            if is_super { "super" } else { "anybody" }
        ));
        error
    }

    /// Renders the configuration in a reply. Its version must equal its zxid and be new.
    fn render_config(&self, body: &[u8], after: Option<i64>) -> String {
        let (text, mzxid, version) = configuration(body);
        let config_version = text
            .lines()
            .last()
            .and_then(|line| i64::from_str_radix(line.strip_prefix("version=")?, 16).ok());
        assert_eq!(config_version, Some(mzxid), "{text}");
        assert!(
            after.is_none_or(|after| mzxid > after),
            "version {mzxid:x} is not later than {after:x?}"
        );
        format!("{} (node version {version})", self.masked(&text))
    }

    fn reconfig(&mut self, member: usize, change: Change<'_>) {
        let error = self.try_reconfig(member, true, -1, change);
        assert_eq!(error, 0, "{}\n{}", self.ensemble.modes(), self.transcript.join("\n"));
    }

    /// As [`Scenario::reconfig`], through a member that may lose its role, and with it the reply.
    fn reconfig_without_reply(&self, member: usize, change: Change<'_>) {
        let mut client = Client::connect(self.addresses[member]);
        client.add_superuser_auth();
        let reconfig = request::reconfig(change.joining, change.leaving, change.members, -1);
        if let Ok(reply) = client.try_call(&reconfig) {
            assert_eq!(reply.error, 0);
        }
    }

    fn check_mode(&self, index: usize, mode: Mode) -> Result<(), String> {
        let text = four_letter(self.addresses[index], b"srvr").unwrap_or_default();
        let has_mode = text
            .lines()
            .any(|line| line.to_lowercase() == format!("mode: {mode:?}").to_lowercase());
        if has_mode { Ok(()) } else { Err(text) }
    }

    fn wait_for(&self, index: usize, mode: Mode) {
        if let Err(text) = POLL.poll(|| self.check_mode(index, mode)) {
            let log = self.ensemble.members[index].server.log_tail();
            panic!("server {} is not {mode:?}: {text}\n{log}", index + 1);
        }
    }

    /// Waits until clients see the same configuration at these members, records it, and returns the
    /// node's data.
    fn record_config(&mut self, members: &[usize]) -> Vec<u8> {
        let texts = POLL.for_ok("equal configurations", || {
            let texts: Vec<Option<Vec<u8>>> =
                members.iter().map(|index| read_config(self.addresses[*index])).collect();
            if texts.iter().all(|text| {
                text.is_some()
                    && text.as_ref().map(|body| configuration(body).0)
                        == texts[0].as_ref().map(|body| configuration(body).0)
            }) {
                return Ok(texts);
            }
            let rendered: Vec<_> =
                texts.iter().map(|text| text.as_ref().map(|body| configuration(body).0)).collect();
            Err(format!("{rendered:?}"))
        });
        let body = texts[0].clone().expect("looked at");
        let rendered = self.render_config(&body, None);
        self.record(format!("servers {members:?} show {rendered}"));
        body
    }

    /// As [`Scenario::record_config`], and records the files that contain the configuration.
    fn record_config_and_files(&mut self, members: &[usize]) {
        let (text, version, _) = configuration(&self.record_config(members));
        for &index in members {
            let membership = self.wait_for_membership(index, &text);
            let files = self.wait_for_files(index, version);
            self.record(format!("server {}: {membership}; {files}", index + 1));
        }
    }

    /// Waits until `conf` shows this configuration.
    fn wait_for_membership(&self, index: usize, text: &str) -> String {
        POLL.for_ok(format!("{text} at server {}", index + 1), || {
            let conf = four_letter(self.addresses[index], b"conf").unwrap_or_default();
            if conf.contains(text) {
                let wanted = ["clientPort=", "electionPort=", "quorumPort=", "peerType="];
                let lines =
                    conf.lines().filter(|line| wanted.iter().any(|start| line.starts_with(start)));
                return Ok(lines.collect::<Vec<_>>().join(" "));
            }
            Err(conf)
        })
    }

    /// Returns the dynamic files once they contain this version and no temporary file is left.
    fn wait_for_files(&self, index: usize, version: i64) -> String {
        let server = &self.ensemble.members[index].server;
        let name = format!("zoo.cfg.dynamic.{version:x}");
        POLL.for_ok(format!("{name} at server {}", index + 1), || {
            let entries = fs::read_dir(&server.directory).expect("a member has a directory");
            let names: BTreeSet<String> = entries
                .flatten()
                .map(|entry| entry.file_name().to_string_lossy().into_owned())
                .collect();
            let keys = properties(&fs::read_to_string(server.configuration()).unwrap_or_default());
            let dynamic_file =
                fs::canonicalize(&server.directory).expect("a directory").join(&name);
            let is_referenced = keys.get("dynamicConfigFile").is_some_and(|config_version| {
                *config_version == dynamic_file.display().to_string()
            });
            // Java keeps its next file if it hears of old reconfigurations once more while it is
            // synchronised.
            let is_obsolete = |next: String| {
                server.subject != Subject::Oxkeeper
                    && next.lines().any(|line| line == format!("version={version:x}"))
            };
            let is_settled = !names.iter().any(|name| name.ends_with(".tmp"))
                && fs::read_to_string(server.directory.join("zoo.cfg.dynamic.next"))
                    .ok()
                    .is_none_or(is_obsolete);
            if names.contains(&name) && is_referenced && is_settled {
                let kept = self.masked(&fs::read_to_string(dynamic_file).expect("a dynamic file"));
                let keys: Vec<&str> = keys.keys().map(String::as_str).collect();
                let has_backup = names.contains("zoo.cfg.bak");
                return Ok(format!("{kept}; {}; backup {has_backup}", keys.join(" ")));
            }
            Err(format!("{names:?} {keys:?}"))
        })
    }

    /// Kills these members and restarts them, optionally with another implementation.
    fn restart(&mut self, members: &[usize], swap_with: Option<Subject>) {
        for &index in members {
            self.ensemble.kill(index);
        }
        for &index in members {
            if let Some(subject) = swap_with {
                let other = if self.ensemble.members[index].server.subject == subject {
                    Java39
                } else {
                    subject
                };
                self.ensemble.replace_binary(index, other);
            }
            self.ensemble.spawn(index);
        }
    }
}

/// Returns text, mzxid and version of the configuration node.
fn configuration(body: &[u8]) -> (String, i64, i32) {
    let mut reader = Reader::new(body);
    let text = String::from_utf8(reader.buffer().expect("data").unwrap_or_default().to_vec())
        .expect("UTF-8");
    let _czxid = reader.long().expect("a Stat");
    let mzxid = reader.long().expect("a Stat");
    reader.take(16).expect("a Stat");
    (text, mzxid, reader.int().expect("a Stat"))
}

/// Reads `/zookeeper/config` from a member; `None` if it does not serve.
fn read_config(address: SocketAddr) -> Option<Vec<u8>> {
    let mut client = Client::try_connect_with(address, None, 10_000)?;
    let requests = [request::path(op::SYNC, CONFIG), request::read(op::DATA, CONFIG, false)];
    let reply = client.try_call_all(&requests).ok()?.remove(1);
    reply.is_ok().then(|| reply.body().to_vec())
}

fn properties(text: &str) -> BTreeMap<String, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
        .collect()
}

/// Requests that are refused, through each member. The only successful one changes nothing.
fn invalid_reconfigs(name: &str, members: Members) -> Vec<String> {
    let mut scenario = Scenario::begin(name, members, true);
    let membership = [0, 1, 2].map(|index| scenario.line(index, "participant")).join(",");
    for member in [0, LEADER] {
        for is_super in [false, true] {
            for (version, joining, leaving, members) in [
                (7, None, None, None),
                (-1, Some("nonsense"), None, None),
                (-1, Some("server.9=127.0.0.1:1:2:participant"), None, None),
                (-1, Some("server.9=127.0.0.1:1:1;2"), None, None),
                (-1, Some("server.9=127.0.0.1:1:2:emperor;2"), None, None),
                (-1, Some("server.9=127.0.0.1:1:2|127.0.0.2:1:2;2"), None, None),
                (-1, Some("server.9=127.0.0.1:1:70000;2"), None, None),
                (-1, Some("server.9=127.0.0.1:1:a;2"), None, None),
                (-1, Some("server.9=127.0.0.1:1:2;3;4"), None, None),
                (-1, Some("server.x=127.0.0.1:1:2;2"), None, None),
                (-1, Some("server.8=10.9.8.7:1:2;3,server.9=10.9.8.7:1:4;5"), None, None),
                (-1, Some("server.8=10.9.8.7:1:2;10.9.8.7:3,server.9=10.9.8.7:3:4;5"), None, None),
                (-1, None, Some("x"), None),
                (-1, None, Some("1,2"), None),
                (-1, None, Some("1,2,3"), None),
                (
                    -1,
                    Some(
                        "server.7=127.0.0.1:1:2;3,server.8=127.0.0.1:1:2;3,server.9=127.0.0.1:1:2;\
                         3",
                    ),
                    None,
                    None,
                ),
                (-1, Some("server.9=127.0.0.1:1:2;3"), Some("1,2"), None),
                (-1, None, None, Some("nonsense")),
                (-1, None, None, Some("")),
                (-1, None, None, Some("server.1=127.0.0.1:1:2;3")),
                (-1, None, None, Some("server.x=127.0.0.1:1:2;3,server.2=127.0.0.1:1:2;3")),
                (
                    -1,
                    None,
                    None,
                    Some("server.1=127.0.0.1:1:2;3,server.2=127.0.0.1:1:2:observer;3"),
                ),
                (
                    -1,
                    None,
                    None,
                    Some("server.1=127.0.0.1:1:2;3,server.2=127.0.0.1:1:2;3,group.1=1"),
                ),
                (
                    -1,
                    None,
                    None,
                    Some(
                        "server.7=127.0.0.1:1:2;3,server.8=127.0.0.1:1:2;3,server.9=127.0.0.1:1:2;\
                         3",
                    ),
                ),
            ] {
                scenario.try_reconfig(
                    member,
                    is_super,
                    version,
                    Change { joining, leaving, members },
                );
            }
        }
        scenario.try_reconfig(member, false, -1, Change::default());
        scenario.try_reconfig(
            member,
            false,
            -1,
            Change { members: Some(&membership), ..Change::default() },
        );
        scenario.reconfig(member, Change::default());
        scenario.reconfig(
            member,
            Change { joining: Some(""), leaving: Some(" 9 ,, "), ..Change::default() },
        );
        scenario.reconfig(
            member,
            Change { members: Some(&membership.replace(',', "\n")), ..Change::default() },
        );
        let version = configuration(&read_config(scenario.addresses[member]).expect("it serves")).1;
        let mut client = Client::connect(scenario.addresses[member]);
        client.add_superuser_auth();
        let from = [version - 1, version, version];
        let errors =
            from.map(|version| client.call(&request::reconfig(None, None, None, version)).error);
        scenario.record(format!(
            "from the version before, from the last one, and once more: {errors:?}"
        ));
    }
    scenario.record_config_and_files(&[0, 1, 2]);
    scenario.transcript
}

/// An observer joins and becomes a voter; a voter becomes an observer; ports change; the leader
/// leaves and returns at other ports; all members are killed and restarted, finally with swapped
/// implementations.
fn membership_changes(name: &str, members: Members) -> Vec<String> {
    let lines = [("standaloneEnabled", "false"), ALLOW_ROLLBACK];
    let mut scenario = Scenario::begin_with(name, members, &lines);
    let load = scenario.start_load();
    load.wait_for(50, "at first");

    let joiner = scenario.line(JOINER, "observer");
    scenario.ensemble.spawn(JOINER);
    scenario.reconfig(0, Change { joining: Some(&joiner), ..Change::default() });
    scenario.wait_for(JOINER, Mode::Observer);
    scenario.record_config_and_files(&[0, 1, 2, 3]);

    let joiner = scenario.line(JOINER, "participant");
    scenario.reconfig(1, Change { joining: Some(&joiner), ..Change::default() });
    scenario.wait_for(JOINER, Mode::Follower);
    scenario.record_config_and_files(&[0, 1, 2, 3]);

    let observer = scenario.line(1, "observer");
    scenario.reconfig(LEADER, Change { joining: Some(&observer), ..Change::default() });
    scenario.wait_for(1, Mode::Observer);
    load.wait_for(50, "with an observer");
    scenario.record_config_and_files(&[0, 1, 2, 3]);

    let moved = scenario.line_at(0, "participant", (2888, 3888), 2182);
    scenario.reconfig(LEADER, Change { joining: Some(&moved), ..Change::default() });
    let before =
        std::mem::replace(&mut scenario.addresses[0], SocketAddr::from((scenario.hosts[0], 2182)));
    scenario.wait_for(0, Mode::Follower);
    assert!(TcpStream::connect(before).is_err(), "server 1 still listens on its old port");
    scenario.record_config_and_files(&[0, 1, 2, 3]);

    // The leader leaves and continues as a follower without a vote.
    scenario.reconfig_without_reply(LEADER, Change { leaving: Some("3"), ..Change::default() });
    let leader = wait_for_leader(&scenario, &[0, JOINER]);
    scenario.wait_for(1, Mode::Observer);
    scenario.wait_for(LEADER, Mode::Follower);
    load.wait_for(50, "without the first leader");
    scenario.record_config_and_files(&[0, 1, 3]);
    scenario.ensemble.kill(LEADER);

    // It returns at other ports with its old dynamic file.
    let moved = scenario.line_at(LEADER, "participant", (2889, 3889), 2183);
    let text = configuration(&read_config(scenario.addresses[leader]).expect("it serves")).0;
    let others: String = text
        .lines()
        .filter(|line| line.starts_with("server."))
        .map(|line| format!("{line}\n"))
        .collect();
    let directory = scenario.ensemble.members[LEADER].server.directory.clone();
    fs::write(directory.join("again.dynamic"), format!("{others}{moved}\n"))
        .expect("a dynamic file");
    let configured = fs::read_to_string(directory.join("zoo.cfg")).expect("zoo.cfg");
    let kept: Vec<&str> = configured
        .lines()
        .filter(|line| !line.starts_with("dynamicConfigFile") && !line.starts_with("clientPort"))
        .collect();
    let dynamic_file = directory.join("again.dynamic").display().to_string();
    fs::write(
        directory.join("zoo.cfg"),
        format!("{}\ndynamicConfigFile={dynamic_file}\n", kept.join("\n")),
    )
    .expect("zoo.cfg");
    scenario.addresses[LEADER] = SocketAddr::from((scenario.hosts[LEADER], 2183));
    let written = fs::read_to_string(directory.join("zoo.cfg")).expect("zoo.cfg");
    scenario.ensemble.spawn(LEADER);
    // A Java member repeats its last message on a new connection. A Java server may accept the old
    // configuration in it and return to its old port; then it is restarted.
    let is_java = scenario.ensemble.members[LEADER].server.subject != Subject::Oxkeeper;
    // The wait below reports a failure.
    let _ = POLL.holds(|| {
        if !is_java || scenario.check_mode(LEADER, Mode::Follower).is_ok() {
            return true;
        }
        if TcpStream::connect((scenario.hosts[LEADER], 2181)).is_ok() {
            scenario.ensemble.kill(LEADER);
            fs::write(directory.join("zoo.cfg"), &written).expect("zoo.cfg");
            scenario.ensemble.spawn(LEADER);
        }
        false
    });
    scenario.wait_for(LEADER, Mode::Follower);
    scenario.reconfig(0, Change { joining: Some(&moved), ..Change::default() });
    load.wait_for(50, "with the first leader again");
    scenario.record_config_and_files(&[0, 1, 2, 3]);

    // One change for all: two members change roles, one leaves.
    let membership = [
        scenario.line_at(0, "participant", (2888, 3888), 2182),
        scenario.line(1, "participant"),
        moved,
    ]
    .join("\n");
    scenario
        .reconfig_without_reply(leader, Change { members: Some(&membership), ..Change::default() });
    wait_for_leader(&scenario, &[0, 1, 2]);
    load.wait_for(50, "as three again");
    scenario.record_config_and_files(&[0, 1, 2]);
    scenario.ensemble.kill(JOINER);

    let acknowledged = restart_under_load(name, &mut scenario, load);
    assert!(acknowledged > 250, "{acknowledged}");
    scenario.transcript
}

/// Restarts the first three members unchanged, then with swapped implementations, and checks the
/// load. Returns the number of acknowledged writes.
fn restart_under_load(name: &str, scenario: &mut Scenario, load: RecordedLoad) -> usize {
    for swap_with in [None, Some(server_under_test())] {
        scenario.restart(&[0, 1, 2], swap_with);
        wait_for_leader(scenario, &[0, 1, 2]);
        scenario.record_config_and_files(&[0, 1, 2]);
    }
    let history = load.end();
    let violations = find_violations(&history, SyncGuarantee::AsJava);
    assert!(violations.is_empty(), "{violations:?}");
    for index in [0, 1, 2] {
        let missing = lost_writes_on_server(scenario.addresses[index], &history);
        assert!(missing.is_empty(), "{name}: {missing:?}");
    }
    history.acknowledged()
}

/// Reconfigures through zkCli, Java's and ours.
fn reconfig_with_zk_cli(name: &str, members: Members) -> Vec<String> {
    let mut scenario = Scenario::begin(name, members, true);
    let joiner = scenario.line(JOINER, "observer");
    let membership = [0, 1, 2].map(|index| scenario.line(index, "participant")).join(",");
    let version = configuration(&read_config(scenario.addresses[0]).expect("it serves")).1;
    let input = [
        "reconfig -remove 1".to_owned(),
        "addauth digest super:secret".to_owned(),
        "config".to_owned(),
        format!("reconfig -v {:x} -remove 1", version - 1),
        "reconfig -remove 1,2".to_owned(),
        "reconfig -add server.9=127.0.0.1:1:2".to_owned(),
        format!("reconfig -s -add {joiner}"),
        "config -c".to_owned(),
        "reconfig -remove 4".to_owned(),
        format!("reconfig -members {membership}"),
        "quit".to_owned(),
    ];
    let output = [true, false].map(|is_java| {
        let mut command =
            if is_java { short_lived_java(Java39) } else { Command::new(oxkeeper_binary()) };
        match is_java {
            true => command.args([
                "-Xmx256m",
                "-cp",
                &class_path(Java39),
                "org.apache.zookeeper.ZooKeeperMain",
            ]),
            false => command.arg("cli"),
        };
        command
            .args(["-server", &scenario.addresses[if is_java { LEADER } else { 0 }].to_string()]);
        let outcome = run(
            command,
            &scenario.ensemble.members[0].server.directory,
            &(input.join("\n") + "\n"),
        );
        let all = format!("{}\n{}", outcome.output, outcome.errors);
        let starts = [
            "server.",
            "version=",
            "Committed",
            "dataVersion",
            "aclVersion",
            "numChildren",
            "KeeperErrorCode",
            "Insufficient",
            "No quorum",
        ];
        let is_wanted = |line: &&str| {
            starts.iter().any(|start| line.starts_with(start)) || line.contains("is not valid")
        };
        let wanted: Vec<&str> = all.lines().map(str::trim).filter(is_wanted).collect();
        let rendered = scenario.masked(&wanted.join("\n"));
        assert!(rendered.contains("Committed new configuration"), "{all}");
        rendered
    });
    assert_eq!(output[1], output[0], "our zkCli and Java's");
    scenario.record(format!("zkCli: {}", output[0]));
    scenario.record_config_and_files(&[0, 1, 2]);
    scenario.transcript
}

/// Reconfigures through the C library: programs that are linked with Debian's or ours, with and
/// without threads, must print the same. See `compat-tests/c/reconfig.c`.
fn reconfig_with_c_library(name: &str, members: Members) -> Vec<String> {
    let mut scenario = Scenario::begin(name, members, true);
    // The initial configuration has no zxid yet.
    scenario.reconfig(0, Change::default());
    scenario.transcript.clear();
    for threading in Threading::BOTH {
        // The library at link time and at run time.
        let all = [
            (Implementation::Apache, Implementation::Apache),
            (Implementation::Apache, Implementation::Oxkeeper),
            (Implementation::Oxkeeper, Implementation::Oxkeeper),
        ];
        // CI compares only the original on Java's servers with ours on the others.
        let runs = match (is_soak(), members == [Java39; 4]) {
            (true, _) => &all[..],
            (false, true) => &all[..1],
            (false, false) => &all[1..2],
        };
        let mut first = Vec::new();
        for (linked_with, implementation) in runs {
            let program = compile("reconfig.c", threading, *linked_with, &[]);
            let output = run_c_program(
                &scenario,
                command_with_library(&program.path, threading, *implementation),
            );
            if first.is_empty() {
                first = output;
                continue;
            }
            for (at, (line, expected)) in output.iter().zip(&first).enumerate() {
                assert_eq!(
                    line, expected,
                    "{name}, {threading:?} on {implementation:?}: line {at}"
                );
            }
            assert_eq!(
                output.len(),
                first.len(),
                "{name}, {threading:?} on {implementation:?}: {output:?}"
            );
        }
        for line in first {
            scenario.record(line);
        }
    }
    scenario.record_config(&[0, 1, 2]);
    scenario.transcript
}

/// Groups and weights can only be replaced as a whole: by other groups, by a majority, and back. A
/// quorum of the new configuration must serve. The files contain them, and they hold after kill -9,
/// on other servers too.
fn reconfig_groups(name: &str, members: Members) -> Vec<String> {
    let lines =
        [("group.1", "1"), ("group.2", "2"), ("group.3", "3"), ("weight.3", "2"), ALLOW_ROLLBACK];
    let mut scenario = Scenario::begin_with(name, members, &lines);
    let load = scenario.start_load();
    load.wait_for(50, "in three groups");
    let lines = [0, 1, 2].map(|index| scenario.line(index, "participant")).join(",");
    let joiner = scenario.line(JOINER, "observer");
    for member in [0, LEADER] {
        for (joining, leaving, members) in [
            (None, None, None),
            (Some(joiner.as_str()), None, None),
            (None, Some("1"), None),
            (None, None, Some("group.1=1:2")),
            (None, None, Some("group.1=1:2,weight.3=x")),
            (None, None, Some("group.1=1:2,group.2=2:3")),
            (None, None, Some("group.1=1:2:3:4")),
            (None, None, Some("group.x=1:2:3")),
            (None, None, Some("weight.1=2")),
            (None, None, Some("group.1=1:2:3,weight.1=0,weight.2=0,weight.3=0")),
            (None, None, Some("server.7=127.0.0.1:1:2;3,group.1=1:2:3")),
            (None, None, Some("server.7=127.0.0.1:1:2;3,group.1=1:2:3:7,weight.7=5")),
        ] {
            let members = members.map(|rest| format!("{lines},{rest}"));
            scenario.try_reconfig(
                member,
                true,
                -1,
                Change { joining, leaving, members: members.as_deref() },
            );
        }
    }
    let rounds: [(&str, &[usize]); 4] = [
        // One group with an absent server, which is not needed: the second and the third have more
        // than half of the weight.
        ("server.7=127.0.0.1:1:2;3,group.1=1:2:3:7,weight.2=2,weight.3=2", &[0, 1, 2]),
        // The first server has no weight.
        ("group.1=1:2:3,weight.1=0,weight.2=1,weight.3=1", &[0, 1, 2]),
        // A majority.
        ("", &[0, 1, 2]),
        // Three groups, of which two must agree.
        ("group.1=1,group.2=2,group.3=3", &[0, 1, 2]),
    ];
    for (rest, serving) in rounds {
        let membership = format!("{lines},{rest}");
        scenario.reconfig(
            1,
            Change { members: Some(membership.trim_end_matches(',')), ..Change::default() },
        );
        load.wait_for(50, rest);
        scenario.record_config_and_files(serving);
        let incremental_error = scenario.try_reconfig(
            1,
            true,
            -1,
            Change { joining: Some(&joiner), ..Change::default() },
        );
        if incremental_error == 0 {
            scenario.reconfig(1, Change { leaving: Some("4"), ..Change::default() });
        }
        // The remaining members are a quorum each time.
        scenario.ensemble.kill(0);
        load.wait_for(50, "without the first");
        scenario.ensemble.spawn(0);
        scenario.wait_for(0, Mode::Follower);
    }
    restart_under_load(name, &mut scenario, load);
    scenario.transcript
}

/// Runs `reconfig.c` at the second member, which keeps its role, and returns its masked output.
fn run_c_program(scenario: &Scenario, mut command: Command) -> Vec<String> {
    scenario.wait_for(0, Mode::Follower);
    let membership = [0, 1, 2].map(|index| scenario.line(index, "participant"));
    let demoted = [scenario.line(0, "observer"), membership[1].clone(), membership[2].clone()];
    command.args([
        scenario.addresses[1].to_string(),
        membership.join(","),
        scenario.line(JOINER, "observer"),
        demoted.join(","),
    ]);
    let mut child = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut input = child.stdin.take().expect("piped");
    let mut lines = Vec::new();
    for line in BufReader::new(child.stdout.take().expect("piped")).lines() {
        let line = line.expect("UTF-8");
        if line == "-- demoted" {
            scenario.wait_for(0, Mode::Observer);
            input.write_all(b"\n").expect("the program waits for a line");
        }
        lines.push(scenario.masked(&line));
    }
    let status = child.wait_for_exit();
    assert!(
        status.success() && !lines.iter().any(|line| line.contains("in vain")),
        "{status}: {}",
        lines.join("\n")
    );
    lines
}

/// Kills all members during a change, after different delays. The result is the old or the new
/// configuration, equal on all members, and the new one if the change was acknowledged.
fn kill_during_reconfig(name: &str, members: Members) {
    let rounds = if is_soak() { 20 } else { 4 };
    let mut scenario = Scenario::begin(name, members, false);
    for round in 0..rounds {
        let before = configuration(&read_config(scenario.addresses[1]).expect("it serves")).0;
        let role =
            if before.contains(&scenario.line(0, "observer")) { "participant" } else { "observer" };
        let change = request::reconfig(Some(&scenario.line(0, role)), None, None, -1);
        let mut client = Client::connect(scenario.addresses[LEADER]);
        client.add_superuser_auth();
        let requester =
            std::thread::spawn(move || client.try_call(&change).ok().map(|reply| reply.error));
        std::thread::sleep(Duration::from_millis(round * 11 % 60));
        scenario.restart(&[0, 1, 2], None);
        let result = requester.join().expect("the requester");
        assert!(result.is_none_or(|error| error == 0), "{result:?}");
        scenario.record_config_and_files(&[0, 1, 2]);
        let after = configuration(&read_config(scenario.addresses[1]).expect("it serves")).0;
        let is_new = after.contains(&scenario.line(0, role));
        println!("  {role}: {result:?}, {is_new}");
        assert!(is_new || result.is_none(), "an acknowledged change is lost: {after}");
        assert!(is_new || after == before, "{before}\n{after}");
    }
}

fn wait_for_leader(scenario: &Scenario, voters: &[usize]) -> usize {
    scenario.ensemble.wait_for(format!("a leader among {voters:?}"), || {
        let is_leader = |index: &&usize| {
            four_letter(scenario.addresses[**index], b"srvr")
                .is_ok_and(|text| text.contains("Mode: leader"))
        };
        let followers = voters.iter().filter(|index| {
            four_letter(scenario.addresses[**index], b"srvr")
                .is_ok_and(|text| text.contains("Mode: follower"))
        });
        let followers = followers.count();
        voters.iter().find(is_leader).copied().filter(|_| followers + 1 == voters.len())
    })
}

/// A scenario, with its transcript on ZooKeeper, which all cases share.
struct Comparison {
    run: fn(&str, Members) -> Vec<String>,
    reference: OnceLock<Vec<String>>,
}

impl Comparison {
    const fn new(run: fn(&str, Members) -> Vec<String>) -> Comparison {
        Comparison { run, reference: OnceLock::new() }
    }
}

static INVALID: Comparison = Comparison::new(invalid_reconfigs);
static ZK_CLI: Comparison = Comparison::new(reconfig_with_zk_cli);
static GROUPS: Comparison = Comparison::new(reconfig_groups);
static C_LIBRARY: Comparison = Comparison::new(reconfig_with_c_library);
static CHANGES: Comparison = Comparison::new(membership_changes);

fn compare_with_java(name: &str, comparison: &Comparison, members: Members) {
    let Comparison { run, reference } = comparison;
    let expected = reference.get_or_init(|| run(&format!("reference of {name}"), [Java39; 4]));
    let actual = run(name, members);
    for (step, (actual, expected)) in actual.iter().zip(expected).enumerate() {
        assert_eq!(actual, expected, "step {step}");
    }
    assert_eq!(actual.len(), expected.len());
}

cases!(
    invalid_reconfigs_are_refused_as_in_zookeeper,
    compare_with_java,
    [
        oxkeeper_led_by_java39(
            &INVALID,
            [server_under_test(), server_under_test(), Java39, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper(&INVALID, [server_under_test(); 4]),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper(&INVALID, [Java39, Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39(
            &INVALID,
            [Java39, server_under_test(), Java39, server_under_test()]
        ),
    ]
);

#[test]
fn members_agree_on_the_configuration_after_kills_during_a_reconfig() {
    kill_during_reconfig("reconfig-kills", [server_under_test(); 4]);
}

/// The leader is removed and names its successor. The members must not wait for votes that Java's
/// servers do not send in this state: a candidate gives up only after initLimit, which is longer
/// than the test waits.
fn remove_leader(name: &str, members: Members) {
    let mut scenario = Scenario::begin_with(name, members, &[("initLimit", "1000")]);
    scenario.reconfig_without_reply(LEADER, Change { leaving: Some("3"), ..Change::default() });
    let leader = wait_for_leader(&scenario, &[0, 1]);
    println!("  server {} leads", leader + 1);
    // Adds it again.
    scenario.reconfig(
        leader,
        Change { joining: Some(&scenario.line(LEADER, "participant")), ..Change::default() },
    );
    scenario.wait_for(LEADER, Mode::Follower);
}

cases!(
    a_removed_leader_is_replaced_before_init_limit,
    remove_leader,
    [
        oxkeeper_java39_led_by_oxkeeper([
            server_under_test(),
            Java39,
            server_under_test(),
            server_under_test()
        ]),
        oxkeeper_led_by_java39([
            server_under_test(),
            server_under_test(),
            Java39,
            server_under_test()
        ]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39([Java39, server_under_test(), Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39([server_under_test(), Java39, Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper([
            Java39,
            server_under_test(),
            server_under_test(),
            server_under_test()
        ]),
        #[ignore = "part of the release check"]
        all_oxkeeper([server_under_test(); 4]),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_java38([Java38, server_under_test(), Java38, server_under_test()]),
    ]
);

cases!(
    zk_cli_reconfigures_an_ensemble,
    compare_with_java,
    [
        oxkeeper_led_by_java39(
            &ZK_CLI,
            [server_under_test(), server_under_test(), Java39, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper(&ZK_CLI, [server_under_test(); 4]),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper(&ZK_CLI, [Java39, Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39(
            &ZK_CLI,
            [Java39, server_under_test(), Java39, server_under_test()]
        ),
    ]
);

cases!(
    groups_and_weights_need_a_non_incremental_reconfig,
    compare_with_java,
    [
        #[ignore = "part of the release check"]
        all_oxkeeper(&GROUPS, [server_under_test(); 4]),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper(&GROUPS, [Java39, Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java39(
            &GROUPS,
            [server_under_test(), server_under_test(), Java39, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39(
            &GROUPS,
            [Java39, server_under_test(), Java39, server_under_test()]
        ),
    ]
);

cases!(
    the_c_library_reconfigures_an_ensemble,
    compare_with_java,
    [
        java38_oxkeeper_led_by_java38(
            &C_LIBRARY,
            [Java38, server_under_test(), Java38, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper(&C_LIBRARY, [server_under_test(); 4]),
        #[ignore = "part of the release check"]
        all_java38(&C_LIBRARY, [Java38; 4]),
    ]
);

cases!(
    reconfigs_match_zookeeper_and_lose_no_write,
    compare_with_java,
    [
        oxkeeper_led_by_java39(
            &CHANGES,
            [server_under_test(), server_under_test(), Java39, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper(&CHANGES, [server_under_test(); 4]),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper(&CHANGES, [Java39, Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39(
            &CHANGES,
            [Java39, server_under_test(), Java39, server_under_test()]
        ),
    ]
);

#[test]
fn ack_metrics_follow_a_role_change() {
    let plan = Plan::new(&[server_under_test(); 3], &[server_under_test()])
        .line("reconfigEnabled", "true")
        .line("standaloneEnabled", "false");
    let mut scenario = Scenario::start(Ensemble::new("reconfig-acknowledgements", &plan));
    let joiner = scenario.line(JOINER, "participant");
    scenario.reconfig(LEADER, Change { joining: Some(&joiner), ..Change::default() });
    scenario.wait_for(JOINER, Mode::Follower);
    let observer = scenario.line(0, "observer");
    scenario.reconfig(LEADER, Change { joining: Some(&observer), ..Change::default() });
    scenario.wait_for(0, Mode::Observer);
    // Each write now needs the joiner's acknowledgement.
    scenario.ensemble.kill(1);
    let ack_count = |index| {
        scenario.ensemble.mntr(index)["cnt_proposal_ack_creation_latency"]
            .parse::<u64>()
            .expect("a number")
    };
    let before = [ack_count(JOINER), ack_count(0)];
    let mut client = Client::connect(scenario.addresses[0]);
    for number in 0..10 {
        client.call_ok(&request::create(&format!("/{number}"), "x"));
    }
    scenario.ensemble.wait_until("ten counted ACKs", || ack_count(JOINER) >= before[0] + 10);
    assert_eq!(ack_count(0), before[1]);
}

/// zoo.cfg cannot be written, as in a ConfigMap or below a read-only /etc, and old and new
/// configuration share one voter. After a restart of all machines, removed ones first, acknowledged
/// writes of the new ensemble exist.
#[test]
fn a_reconfig_survives_restarts_with_a_read_only_zoo_cfg() {
    let plan = Plan::new(&[server_under_test(); 3], &[server_under_test()])
        .line("reconfigEnabled", "true")
        .line("standaloneEnabled", "false");
    let ensemble = Ensemble::new("reconfig-read-only", &plan);
    for member in &ensemble.members {
        // A directory in place of the temporary file stops even root.
        fs::create_dir(member.server.directory.join("zoo.cfg.oxkeeper-new")).expect("writable");
    }
    let mut scenario = Scenario::start(ensemble);
    // The observer must become a voter before it can be half of a quorum.
    let joiner = scenario.line(JOINER, "participant");
    scenario.reconfig(LEADER, Change { joining: Some(&joiner), ..Change::default() });
    scenario.wait_for(JOINER, Mode::Follower);
    let members = format!("{},{joiner}", scenario.line(LEADER, "participant"));
    scenario.reconfig(LEADER, Change { members: Some(&members), ..Change::default() });
    for removed in [0, 1] {
        scenario.ensemble.kill(removed);
    }
    Client::connect(scenario.addresses[LEADER]).call_ok(&request::create("/later", "x"));
    let after = fs::read_to_string(scenario.ensemble.members[LEADER].server.configuration())
        .expect("there");
    assert!(!after.contains("dynamicConfigFile"), "zoo.cfg was written: {after}");
    for remaining in [LEADER, JOINER] {
        scenario.ensemble.kill(remaining);
    }
    for removed in [0, 1] {
        scenario.ensemble.spawn(removed);
    }
    // The removed members must not elect each other. A member reports a critical finding only after
    // it has looked for a leader for seconds, so by then both have had their chance.
    scenario.ensemble.wait_until("the removed members to give up", || {
        [0, 1].into_iter().all(|removed| {
            assert!(
                !serves(scenario.addresses[removed]),
                "the removed server {} serves",
                removed + 1
            );
            let health = four_letter(scenario.addresses[removed], b"hlth").unwrap_or_default();
            serde_json::from_str::<serde_json::Value>(&health)
                .is_ok_and(|health| health["verdict"] == "critical")
        })
    });
    for remaining in [LEADER, JOINER] {
        scenario.ensemble.spawn(remaining);
    }
    wait_for_leader(&scenario, &[LEADER, JOINER]);
    for index in 0..4 {
        let what = format!("a session at server {}", index + 1);
        let mut client =
            scenario.ensemble.wait_for(what, || Client::try_connect(scenario.addresses[index]));
        client.sync();
        assert!(client.exists("/later"), "server {} lacks an acknowledged write", index + 1);
    }
}
