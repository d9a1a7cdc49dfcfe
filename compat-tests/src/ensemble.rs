//! Runs ensembles of Java's servers and ours in any mixture. Each member is a process with its own
//! loopback address and directory; it can be started, stopped, killed, paused and replaced. Also
//! finds out who leads and how learners were synchronised. `chronicle` has the clients, `network`
//! the links that can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use oxkeeper_testkit::{Rng, TIMEOUT, Wait, seed};

use crate::connection::Connection;
use crate::load::header;
use crate::subject::{
    OldRelease, Options, Server, Subject, TemporaryDirectory, copy_directory, four_letter,
    free_port, workspace,
};
use crate::wire::{Reader, Request, op, request};

/// A wait whose probes query servers: a Java server that starts answers slowly if it is asked
/// often.
pub const POLL: Wait = Wait::DEFAULT.every(Duration::from_millis(50));

/// A member's mode (`Mode:` in `srvr`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Leader,
    Follower,
    Observer,
    Standalone,
    ReadOnly,
}

/// How a leader synchronised a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Synchronisation {
    Diff,
    Trunc,
    Snap,
}

/// Members and options of an ensemble.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Servers that vote; the first one is server 1.
    pub voters: Vec<Subject>,
    /// Servers that observe, numbered after the voters.
    pub observers: Vec<Subject>,
    /// Whether only the observers' own zoo.cfg names them, as for a shadow of a running ensemble.
    pub observers_are_shadows: bool,
    pub tick_ms: u32,
    /// Ticks.
    pub init_limit: u32,
    /// Ticks.
    pub sync_limit: u32,
    /// Properties and lines for all members. They override the fields above.
    pub options: Options,
    /// Whether the members have an AdminServer, on port 8080 of their addresses.
    pub has_admin: bool,
    /// Whether the other members' zoo.cfg lists an unreachable address before each member's real
    /// one.
    pub has_unreachable_addresses: bool,
    /// Lines for single members. They override everything else.
    pub own_lines: Vec<(usize, String, String)>,
}

impl Plan {
    /// A plan with short ticks, all four-letter words, and real syncs.
    pub fn new(voters: &[Subject], observers: &[Subject]) -> Plan {
        let options = Options::usual().line("forceSync", "yes").line("preAllocSize", "256");
        let (voters, observers) = (voters.to_vec(), observers.to_vec());
        Plan {
            voters,
            observers,
            observers_are_shadows: false,
            tick_ms: 500,
            init_limit: 20,
            sync_limit: 10,
            options,
            has_admin: false,
            own_lines: Vec::new(),
            has_unreachable_addresses: false,
        }
    }

    /// Uses the times of ZooKeeper's sample configuration, which most ensembles run with.
    pub fn with_sample_times(self) -> Plan {
        Plan { tick_ms: 2000, init_limit: 10, sync_limit: 5, ..self }
    }

    pub fn line(mut self, key: &str, value: &str) -> Plan {
        self.options = self.options.line(key, value);
        self
    }

    /// Whether a member runs ZooKeeper 3.4.
    fn has_3_4(&self) -> bool {
        let mut subjects = self.voters.iter().chain(&self.observers);
        subjects.any(|subject| matches!(subject, Subject::Old(release) if release.line() == "3.4"))
    }

    /// Gives the members an AdminServer.
    pub fn with_admin(self) -> Plan {
        Plan { has_admin: true, ..self }
    }

    /// Adds a line to one member's zoo.cfg.
    pub fn own_line(mut self, index: usize, key: &str, value: &str) -> Plan {
        self.own_lines.push((index, key.to_owned(), value.to_owned()));
        self
    }

    pub fn tick_ms(mut self, tick_ms: u32) -> Plan {
        self.tick_ms = tick_ms;
        self
    }
}

/// Addresses and namespaces of an ensemble's members.
#[derive(Clone, Debug)]
pub struct Site {
    /// The address of each member.
    pub hosts: Vec<Ipv4Addr>,
    /// The network namespace of each member, if any.
    pub namespaces: Vec<Option<String>>,
}

impl Site {
    /// Chooses loopback addresses that no other ensemble uses, so that every port is free.
    pub fn loopback(members: usize) -> Site {
        // The port serves only as a number that no other test has, in any process.
        let number = free_port();
        // Three digits each, so that texts with addresses have the same length in all ensembles.
        let [second, third] = [number / 150, number].map(|part| 100 + (part % 150) as u8);
        let host = |member: usize| Ipv4Addr::new(127, second, third, 101 + member as u8);
        Site { hosts: (0..members).map(host).collect(), namespaces: vec![None; members] }
    }
}

/// A member of an ensemble. Indices count from 0, server numbers from 1.
pub struct Member {
    pub server: Server,
    pub is_observer: bool,
    is_running: bool,
}

/// The members of an ensemble; dropping the value kills them.
pub struct Ensemble {
    pub plan: Plan,
    pub members: Vec<Member>,
    site: Site,
    directory: TemporaryDirectory,
    name: String,
}

impl Ensemble {
    /// Writes the members' configurations and starts none of them.
    pub fn new(name: &str, plan: &Plan) -> Ensemble {
        Ensemble::at(name, plan, Site::loopback(plan.voters.len() + plan.observers.len()))
    }

    /// As [`Ensemble::new`], with given addresses.
    pub fn at(name: &str, plan: &Plan, site: Site) -> Ensemble {
        let directory = TemporaryDirectory::new();
        let mut ensemble = Ensemble {
            plan: plan.clone(),
            members: Vec::new(),
            site,
            directory,
            name: name.to_owned(),
        };
        for index in 0..plan.voters.len() + plan.observers.len() {
            let is_observer = index >= plan.voters.len();
            let subject = if is_observer {
                plan.observers[index - plan.voters.len()]
            } else {
                plan.voters[index]
            };
            let path = ensemble.directory.path.join(format!("member{}", index + 1));
            let server = Server::prepare(subject, &ensemble.options_of(index), &path);
            fs::create_dir_all(server.data_directory()).expect("data directory");
            fs::write(server.data_directory().join("myid"), format!("{}\n", index + 1))
                .expect("myid");
            ensemble.members.push(Member { server, is_observer, is_running: false });
        }
        ensemble
    }

    /// The `server.N` lines of a member. They are the same for all unless the plan has unreachable
    /// addresses.
    fn server_lines(&self, of: usize) -> Vec<(String, String)> {
        // ZooKeeper 3.4 cannot parse a client address in these lines.
        let has_3_4 = self.plan.has_3_4();
        let line = |(index, host): (usize, &Ipv4Addr)| {
            let role = if index >= self.plan.voters.len() { "observer" } else { "participant" };
            let is_dead = self.plan.has_unreachable_addresses && index != of;
            let dead = if is_dead {
                format!("{}:2888:3888|", self.unreachable_host(index))
            } else {
                String::new()
            };
            let clients = if has_3_4 { String::new() } else { format!(";{host}:2181") };
            (format!("server.{}", index + 1), format!("{dead}{host}:2888:3888:{role}{clients}"))
        };
        self.site.hosts.iter().enumerate().map(line).collect()
    }

    /// An address without a server. Java uses any address that answers a ping, and may never reach
    /// a member whose first address refuses connections; nothing can be sent to a broadcast
    /// address.
    fn unreachable_host(&self, index: usize) -> Ipv4Addr {
        let has_java = self
            .plan
            .voters
            .iter()
            .chain(&self.plan.observers)
            .any(|subject| *subject != Subject::Oxkeeper);
        if has_java {
            Ipv4Addr::new(127, 255, 255, 255)
        } else {
            Ipv4Addr::new(127, 255, 254, index as u8 + 1)
        }
    }

    fn options_of(&self, index: usize) -> Options {
        let mut lines = vec![
            ("tickTime".to_owned(), self.plan.tick_ms.to_string()),
            ("initLimit".to_owned(), self.plan.init_limit.to_string()),
            ("syncLimit".to_owned(), self.plan.sync_limit.to_string()),
            ("clientPort".to_owned(), "2181".to_owned()),
        ];
        let is_voter = index < self.plan.voters.len();
        let known = if self.plan.observers_are_shadows && is_voter {
            self.plan.voters.len()
        } else {
            usize::MAX
        };
        lines.extend(self.server_lines(index).into_iter().take(known));
        if !is_voter {
            lines.push(("peerType".to_owned(), "observer".to_owned()));
        }
        lines.extend(self.plan.options.lines.clone());
        if self.plan.has_admin {
            let host = self.site.hosts[index].to_string();
            let own = [
                ("admin.enableServer", "true"),
                ("admin.serverAddress", &host),
                ("admin.serverPort", "8080"),
            ];
            lines.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        let own = self.plan.own_lines.iter().filter(|(of, ..)| *of == index);
        lines.extend(own.map(|(_, key, value)| (key.clone(), value.clone())));
        Options {
            properties: self.plan.options.properties.clone(),
            environment: self.plan.options.environment.clone(),
            lines,
            host: Some(self.site.hosts[index]),
            namespace: self.site.namespaces[index].clone(),
            // Ensembles have several members, and two may run at once.
            heap_mib: self.plan.options.heap_mib.or(Some(256)),
            logs_info: true,
        }
    }

    /// The client address of a member.
    pub fn address(&self, index: usize) -> SocketAddr {
        self.members[index].server.address()
    }

    /// Returns the AdminServer's response to a command, or an empty text if there is no
    /// AdminServer.
    pub fn admin(&self, index: usize, command: &str) -> String {
        let address = SocketAddr::from((self.site.hosts[index], 8080));
        crate::http::get_at(address, &format!("/commands/{command}"))
            .map(|answer| answer.text())
            .unwrap_or_default()
    }

    /// The client addresses of all members.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.members.len()).map(|index| self.address(index)).collect()
    }

    pub fn all_members(&self) -> Vec<usize> {
        (0..self.members.len()).collect()
    }

    pub fn voters(&self) -> Vec<usize> {
        (0..self.plan.voters.len()).collect()
    }

    pub fn is_running(&self, index: usize) -> bool {
        self.members[index].is_running
    }

    /// Starts a member without waiting.
    pub fn spawn(&mut self, index: usize) {
        let member = &mut self.members[index];
        assert!(!member.is_running, "server {} runs", index + 1);
        member.server.spawn();
        member.is_running = true;
    }

    /// Starts a member and waits until it serves.
    pub fn start(&mut self, index: usize) {
        self.spawn(index);
        self.wait_until_serving(index);
    }

    /// Starts all stopped members and waits until they serve.
    pub fn start_all(&mut self) {
        let waiting: Vec<usize> =
            self.all_members().into_iter().filter(|index| !self.is_running(*index)).collect();
        waiting.iter().for_each(|index| self.spawn(*index));
        waiting.iter().for_each(|index| self.wait_until_serving(*index));
    }

    /// Starts a new ensemble in which this member leads: a quorum starts first, in which it has the
    /// highest number and therefore wins. The other members follow, except shadows.
    ///
    /// # Panics
    /// If another one leads.
    pub fn start_led_by(&mut self, leader: usize) {
        let helpers = self.plan.voters.len() / 2;
        assert!(
            leader >= helpers,
            "no quorum in which server {} has the highest number",
            leader + 1
        );
        let first: Vec<usize> = (0..helpers).chain([leader]).collect();
        first.iter().for_each(|index| self.spawn(*index));
        first.iter().for_each(|index| self.wait_until_serving(*index));
        assert_eq!(self.wait_for_leader(), leader, "{}", self.modes());
        let waiting =
            if self.plan.observers_are_shadows { self.voters() } else { self.all_members() };
        waiting.iter().filter(|index| !first.contains(index)).for_each(|index| self.spawn(*index));
        waiting.iter().for_each(|index| self.wait_until_serving(*index));
        assert_eq!(self.wait_for_leader(), leader, "{}", self.modes());
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        assert!(self.is_running(index), "server {} does not run", index + 1);
        self.members[index].server.kill();
        self.members[index].is_running = false;
    }

    /// Sends SIGTERM to a member and waits until it has ended.
    pub fn terminate(&mut self, index: usize) -> ExitStatus {
        self.members[index].is_running = false;
        self.members[index].server.terminate()
    }

    /// As [`Ensemble::terminate`], after these bytes have reached the member's log. A write can be
    /// acknowledged without this member, which would then restart with an empty log.
    ///
    /// # Panics
    /// If the bytes do not appear in time.
    pub fn terminate_after_logging(&mut self, index: usize, bytes: &[u8]) -> ExitStatus {
        self.wait_until_logged(index, bytes);
        self.terminate(index)
    }

    /// Pauses a member with SIGSTOP, and waits until that has taken effect.
    pub fn pause(&self, index: usize) {
        self.members[index].server.pause();
    }

    /// Resumes a paused member with SIGCONT.
    pub fn resume(&self, index: usize) {
        self.members[index].server.resume();
    }

    /// Replaces a stopped member's program: another server takes over its directory, zoo.cfg and
    /// addresses.
    pub fn replace_program(&mut self, index: usize, subject: Subject) {
        assert!(!self.is_running(index), "server {} runs", index + 1);
        self.members[index].server.subject = subject;
        let voters = self.plan.voters.len();
        let kind = if index < voters {
            &mut self.plan.voters[index]
        } else {
            &mut self.plan.observers[index - voters]
        };
        *kind = subject;
    }

    /// Prepares a standalone server on a member's directory without starting it. Its zoo.cfg
    /// replaces the member's until [`Ensemble::write_configuration`].
    pub fn standalone(&self, index: usize, subject: Subject) -> Server {
        assert!(!self.is_running(index), "server {} runs", index + 1);
        let mut options = self.options_of(index);
        options.lines.retain(|(key, _)| !key.starts_with("server.") && key != "peerType");
        Server::prepare(subject, &options, &self.members[index].server.directory)
    }

    /// Restores a member's zoo.cfg.
    pub fn write_configuration(&self, index: usize) {
        self.members[index].server.write_configuration();
    }

    /// Deletes a member's logs and snapshots; `myid` stays.
    pub fn remove_data(&mut self, index: usize) {
        assert!(!self.is_running(index), "server {} runs", index + 1);
        fs::remove_dir_all(self.members[index].server.data_directory().join("version-2"))
            .expect("a member has a directory");
    }

    /// Returns a member's mode, or `None` if it does not serve.
    pub fn mode(&self, index: usize) -> Option<Mode> {
        if !self.is_running(index) {
            return None;
        }
        let text = four_letter(self.address(index), b"srvr").ok()?;
        let line = text.lines().find_map(|line| line.strip_prefix("Mode: "))?;
        Some(match line {
            "leader" => Mode::Leader,
            "follower" => Mode::Follower,
            "observer" => Mode::Observer,
            "standalone" => Mode::Standalone,
            "read-only" => Mode::ReadOnly,
            other => panic!("server {}: mode {other:?}", index + 1),
        })
    }

    /// Describes all members with their program and mode, for messages.
    pub fn modes(&self) -> String {
        let one = |index: usize| {
            format!("{}: {} {:?}", index + 1, self.members[index].server.subject, self.mode(index))
        };
        self.all_members().into_iter().map(one).collect::<Vec<_>>().join(", ")
    }

    /// Waits for a condition; a failure shows the members' modes.
    #[track_caller]
    pub fn wait_until(&self, what: impl Display, mut condition: impl FnMut() -> bool) {
        self.wait_for(what, || condition().then_some(()));
    }

    /// Waits for a value; a failure shows the members' modes.
    #[track_caller]
    pub fn wait_for<T>(&self, what: impl Display, mut probe: impl FnMut() -> Option<T>) -> T {
        match POLL.poll(|| probe().ok_or(())) {
            Ok(value) => value,
            Err(()) => panic!("timed out waiting for {what}; {}", self.modes()),
        }
    }

    /// Waits until a member has logged this text since `positions`.
    #[track_caller]
    pub fn wait_for_log(&self, index: usize, positions: &LogPositions, text: &str) {
        let is_logged = || self.log_since(index, positions).contains(text);
        let what = format!("{text:?} in the log of server {}", index + 1);
        self.members[index].server.wait_until(what, is_logged);
    }

    /// Waits until the member serves clients.
    ///
    /// # Panics
    /// If it ends, or does not serve in time.
    pub fn wait_until_serving(&mut self, index: usize) {
        let serves = POLL.holds(|| {
            let server = &mut self.members[index].server;
            if let Some(status) = server.ended() {
                panic!("server {} ended with {status}:\n{}", index + 1, server.log_tail());
            }
            self.mode(index).is_some()
        });
        assert!(serves, "server {} does not serve; {}", index + 1, self.modes());
    }

    /// Waits until exactly one running member leads and a quorum follows. Returns the leader's
    /// index.
    ///
    /// # Panics
    /// If that does not happen in time.
    pub fn wait_for_leader(&self) -> usize {
        self.wait_for_leader_among(&self.voters())
    }

    /// As [`Ensemble::wait_for_leader`], but asks only these voters: others may be cut off and
    /// still believe that they lead.
    ///
    /// # Panics
    /// If that does not happen in time.
    pub fn wait_for_leader_among(&self, voters: &[usize]) -> usize {
        self.wait_for("a leader", || {
            let modes: Vec<Option<Mode>> = voters.iter().map(|index| self.mode(*index)).collect();
            let leaders: Vec<usize> = voters
                .iter()
                .zip(&modes)
                .filter(|(_, mode)| **mode == Some(Mode::Leader))
                .map(|(index, _)| *index)
                .collect();
            let followers = modes.iter().filter(|mode| **mode == Some(Mode::Follower)).count();
            let has_quorum = followers + 1 > self.plan.voters.len() / 2;
            (leaders.len() == 1 && has_quorum).then(|| leaders[0])
        })
    }

    /// Returns the values of `mntr` by key, without the prefix `zk_`.
    pub fn monitor(&self, index: usize) -> BTreeMap<String, String> {
        let text = four_letter(self.address(index), b"mntr").unwrap_or_default();
        let pair = |line: &str| {
            line.strip_prefix("zk_")?
                .split_once('\t')
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
        };
        text.lines().filter_map(pair).collect()
    }

    /// Returns the current end of each member's log, for [`Ensemble::log_since`].
    pub fn log_positions(&self) -> LogPositions {
        let length = |member: &Member| {
            fs::metadata(member.server.log_path()).map_or(0, |data| data.len() as usize)
        };
        LogPositions(self.members.iter().map(length).collect())
    }

    /// Returns what a member has logged since `positions`.
    pub fn log_since(&self, index: usize, positions: &LogPositions) -> String {
        let text = fs::read(self.members[index].server.log_path()).unwrap_or_default();
        String::from_utf8_lossy(text.get(positions.0[index]..).unwrap_or_default()).into_owned()
    }

    /// Waits until leader and learner have both logged how the learner was last synchronised since
    /// `positions`, and returns it.
    ///
    /// # Panics
    /// If they do not log it in time, or disagree.
    pub fn synchronisation(
        &self,
        leader: usize,
        learner: usize,
        positions: &LogPositions,
    ) -> Synchronisation {
        let agreed = POLL.poll(|| {
            let sent = sent_synchronisations(&self.log_since(leader, positions));
            let sent = sent
                .iter()
                .rev()
                .find(|(sid, _)| *sid == learner as i64 + 1)
                .map(|(_, kind)| *kind);
            let got =
                received_synchronisations(&self.log_since(learner, positions)).last().copied();
            match (sent, got) {
                (Some(sent), Some(got)) if sent == got => Ok(sent),
                differing => Err(differing),
            }
        });
        agreed.unwrap_or_else(|(sent, got)| {
            panic!(
                "server {} sent {sent:?}, server {} got {got:?}; {}\nlog of the leader:\n{}\nlog \
                 of the learner:\n{}",
                leader + 1,
                learner + 1,
                self.modes(),
                self.members[leader].server.log_tail(),
                self.members[learner].server.log_tail()
            )
        })
    }

    /// Returns whether a member's transaction logs contain these bytes.
    pub fn has_logged(&self, index: usize, bytes: &[u8]) -> bool {
        let directory = self.members[index].server.data_directory().join("version-2");
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let logs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("log."));
        logs.map(|entry| fs::read(entry.path()).unwrap_or_default())
            .any(|log| log.windows(bytes.len()).any(|window| window == bytes))
    }

    /// Waits until a member's transaction logs contain these bytes.
    #[track_caller]
    pub fn wait_until_logged(&self, index: usize, bytes: &[u8]) {
        Wait::DEFAULT.every(Duration::from_millis(5)).until(
            format!("\"{}\" in the transaction log of server {}", bytes.escape_ascii(), index + 1),
            || self.has_logged(index, bytes),
        );
    }

    /// Compares the trees of all running members node by node, and the digests that they recorded
    /// for each other. Returns the number of nodes.
    ///
    /// # Panics
    /// At the first difference.
    pub fn assert_same_everywhere(&self) -> usize {
        let running: Vec<usize> =
            self.all_members().into_iter().filter(|index| self.is_running(*index)).collect();
        self.assert_same_among(&running)
    }

    /// As [`Ensemble::assert_same_everywhere`], for these members only: a leader may refuse
    /// clients.
    ///
    /// # Panics
    /// At the first difference.
    pub fn assert_same_among(&self, running: &[usize]) -> usize {
        let mut trees: Vec<Tree> =
            running.iter().map(|index| tree_of(self.address(*index))).collect();
        if self.plan.has_3_4() {
            // It has the child `config` on 3.4 only after a snapshot from a later version.
            trees.iter_mut().for_each(|tree| drop(tree.remove("/zookeeper")));
        }
        for (index, tree) in running.iter().zip(&trees).skip(1) {
            if let Some(difference) = difference(&trees[0], tree) {
                panic!(
                    "servers {} and {} differ: {difference}; {}",
                    running[0] + 1,
                    index + 1,
                    self.modes()
                );
            }
        }
        let mut digests: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut mismatches = BTreeSet::new();
        let has_java = self.plan.voters.iter().any(|subject| *subject != Subject::Oxkeeper);
        for &index in running {
            // A snapshot from a Java server contains changes after the zxid in its name, so a Java
            // learner finds the digests of the transactions in between wrong.
            if !has_java || self.members[index].server.subject == Subject::Oxkeeper {
                mismatches.extend(self.monitor(index).get("digest_mismatches_count").cloned());
            }
            // Each server keeps the digests of recent zxids that are a multiple of 128.
            let has_digests = !matches!(
                self.members[index].server.subject,
                Subject::Old(release) if release < OldRelease::V3_6_4
            );
            let hashes = has_digests.then(|| four_letter(self.address(index), b"hash").ok());
            for line in hashes.flatten().unwrap_or_default().lines() {
                let (zxid, digest) =
                    line.split_once(": ").unwrap_or_else(|| panic!("hash: {line:?}"));
                digests.entry(zxid.to_owned()).or_default().insert(digest.to_owned());
            }
        }
        // Java's leader announces wrong digests for some rare transactions. All of our servers that
        // ran at the time count them alike.
        if has_java {
            mismatches.insert("0".to_owned());
        }
        let is_alike = mismatches.contains("0") && mismatches.len() <= 1 + usize::from(has_java);
        assert!(
            is_alike,
            "members count different digest mismatches: {mismatches:?}; {}",
            self.modes()
        );
        for (zxid, found) in &digests {
            assert_eq!(found.len(), 1, "digests at zxid {zxid}: {found:?}");
        }
        trees[0].len()
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.server.kill();
        }
        if std::thread::panicking() {
            let kept = kept_directory().join(&self.name);
            let _ = fs::remove_dir_all(&kept);
            copy_directory(&self.directory.path, &kept);
            eprintln!("kept the directories and logs of {} in {}", self.name, kept.display());
            for (index, member) in self.members.iter().enumerate() {
                let log = fs::read(member.server.log_path()).unwrap_or_default();
                for line in last_warnings(&String::from_utf8_lossy(&log)) {
                    eprintln!("server {}: {line}", index + 1);
                }
            }
        }
    }
}

/// Returns the last warnings and errors of a server's log, Java's or ours.
fn last_warnings(log: &str) -> Vec<&str> {
    let is_warning = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ");
    let mut last: Vec<&str> = log.lines().rev().filter(is_warning).take(5).collect();
    last.reverse();
    last
}

/// Returns the server under test: ours, or the one in `OXKEEPER_ENSEMBLE_SUBJECT` (`java380`,
/// `java396`), which checks the tests themselves against Java.
///
/// # Panics
/// If the variable has another value.
pub fn ours() -> Subject {
    match std::env::var("OXKEEPER_ENSEMBLE_SUBJECT").as_deref() {
        Err(_) | Ok("oxkeeper") => Subject::Oxkeeper,
        Ok("java380") => Subject::Java38,
        Ok("java396") => Subject::Java39,
        Ok(other) => panic!("OXKEEPER_ENSEMBLE_SUBJECT: no subject {other:?}"),
    }
}

/// Runs `count` of the cases, drawn from the seed. `OXKEEPER_CASES=all` runs every case,
/// `OXKEEPER_CASES=<text>` those whose name contains the text.
///
/// # Panics
/// If a case panics, or if no name contains the text.
pub fn run_cases<T>(
    what: &str,
    cases: Vec<(String, T)>,
    count: usize,
    mut run: impl FnMut(&str, T),
) {
    let seed = seed();
    let mut random = Rng::with_seed(seed);
    let wanted = std::env::var("OXKEEPER_CASES").ok();
    let (all, mut left) = (cases.len(), cases);
    let is_drawn = wanted.is_none();
    if let Some(text) = wanted.filter(|text| text != "all") {
        left.retain(|(name, _)| name.contains(&text));
    }
    let mut done = 0;
    while !left.is_empty() && (!is_drawn || done < count) {
        let at = if is_drawn { random.usize(..left.len()) } else { 0 };
        let (name, case) = left.remove(at);
        let since = Instant::now();
        println!("{what}: {name}");
        run(&name, case);
        done += 1;
        println!("{what}: {name}: {:.1} s", since.elapsed().as_secs_f64());
    }
    println!("{what}: {done} of {all} cases, seed {seed}");
    assert!(done > 0, "no {what} has a matching name");
}

/// As [`run_cases`], but without `OXKEEPER_CASES` it runs exactly the cases named in `usual`.
///
/// # Panics
/// As [`run_cases`], or if one of these names has no case.
pub fn run_fixed_cases<T>(
    what: &str,
    mut cases: Vec<(String, T)>,
    usual: &[&str],
    run: impl FnMut(&str, T),
) {
    if std::env::var_os("OXKEEPER_CASES").is_none() {
        cases.retain(|(name, _)| usual.contains(&name.as_str()));
        assert_eq!(cases.len(), usual.len(), "each of {usual:?} names one case");
    }
    run_cases(what, cases, usual.len(), run);
}

/// Directory that keeps the files of failed ensembles.
fn kept_directory() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| workspace().join("target"), PathBuf::from)
        .join("ensembles")
}

/// Lengths of the members' log files at one moment.
#[derive(Clone, Debug)]
pub struct LogPositions(Vec<usize>);

/// Finds in a leader's log, Java's or ours, which learner was synchronised how, in order.
pub fn sent_synchronisations(log: &str) -> Vec<(i64, Synchronisation)> {
    let mut found = Vec::new();
    // Java's line about a snapshot does not name the learner, but each learner has its own thread.
    let mut served: BTreeMap<&str, i64> = BTreeMap::new();
    for line in log.lines() {
        let number_after = |text: &str| -> Option<i64> {
            let rest = line.split_once(text)?.1.trim_start();
            rest[..rest.find(|character: char| !character.is_ascii_digit()).unwrap_or(rest.len())]
                .parse()
                .ok()
        };
        let thread = line.split_once("LearnerHandler-").map_or("", |(_, rest)| {
            let end = rest
                .find(|character: char| !"0123456789.:/[".contains(character))
                .unwrap_or(rest.len());
            rest[..end].trim_end_matches(':')
        });
        if let Some(sid) = number_after("Synchronising learner ") {
            if line.contains("Some(Diff") {
                found.push((sid, Synchronisation::Diff));
            } else if line.contains("Some(Trunc") {
                found.push((sid, Synchronisation::Trunc));
            }
            // For a learner that needs the files, the thread that has read them logs the kind.
        } else if let Some(sid) = number_after("Synchronised learner ") {
            let kind = line
                .split_once(" with ")
                .map_or("", |(_, rest)| rest)
                .split(' ')
                .next()
                .and_then(synchronisation_kind);
            found.extend(kind.map(|kind| (sid, kind)));
        } else if let Some(sid) = number_after("Synchronizing with Learner sid:") {
            served.insert(thread, sid);
        } else if let Some(sid) = number_after("for peer sid:") {
            if line.contains("Sending DIFF") {
                found.push((sid, Synchronisation::Diff));
            } else if line.contains("Sending TRUNC") {
                found.push((sid, Synchronisation::Trunc));
            }
        } else if line.contains("Sending snapshot last zxid of peer")
            && let Some(sid) = served.get(thread)
        {
            found.push((*sid, Synchronisation::Snap));
        }
    }
    found
}

/// Parses the name of a packet that starts a synchronisation.
fn synchronisation_kind(word: &str) -> Option<Synchronisation> {
    match word {
        "DIFF" => Some(Synchronisation::Diff),
        "TRUNC" => Some(Synchronisation::Trunc),
        "SNAP" => Some(Synchronisation::Snap),
        _ => None,
    }
}

/// Finds in a learner's log, Java's or ours, how it was synchronised, in order.
pub fn received_synchronisations(log: &str) -> Vec<Synchronisation> {
    let kind = |line: &str| {
        if line.contains("Getting a diff from") {
            Some(Synchronisation::Diff)
        } else if line.contains("Getting a snapshot from") {
            Some(Synchronisation::Snap)
        } else if line.contains("Truncating log to get in sync with the leader") {
            Some(Synchronisation::Trunc)
        } else {
            let (_, rest) = line.split_once("Synchronising with leader ")?;
            synchronisation_kind(rest.split_once(" using ")?.1.split(' ').next()?)
        }
    };
    log.lines().filter_map(kind).collect()
}

/// A member's tree: for each path the bytes of data, Stat and ACL, and the names of the children.
pub type Tree = BTreeMap<String, Vec<u8>>;

/// Reads a member's whole tree through its client port, after a sync.
///
/// # Panics
/// If the member does not reply.
pub fn tree_of(address: SocketAddr) -> Tree {
    let mut reader = TreeReader::open(address);
    reader.ask(&[request::path(op::SYNC, "/")]);
    let mut tree = Tree::new();
    let mut level = vec!["/".to_owned()];
    while !level.is_empty() {
        let mut next = Vec::new();
        for paths in level.chunks(100) {
            let requests: Vec<Request> = paths
                .iter()
                .flat_map(|path| {
                    [
                        request::read(op::DATA, path, false),
                        request::path(op::ACL, path),
                        request::read(op::CHILDREN, path, false),
                    ]
                })
                .collect();
            let replies = reader.ask(&requests);
            for (path, replies) in paths.iter().zip(replies.chunks(3)) {
                let names = Reader::new(&replies[2]).strings().ok().flatten().unwrap_or_default();
                let mut names: Vec<String> = names
                    .into_iter()
                    .flatten()
                    .map(|name| String::from_utf8_lossy(name).into_owned())
                    .collect();
                names.sort();
                let mut bytes = replies[..2].concat();
                bytes.extend(names.join("/").into_bytes());
                // Its client addresses depend on the file that each member has read.
                if path != "/zookeeper/config" {
                    tree.insert(path.clone(), bytes);
                }
                let parent = if path == "/" { "" } else { path };
                next.extend(names.into_iter().map(|name| format!("{parent}/{name}")));
            }
        }
        level = next;
    }
    reader.close();
    tree
}

/// Describes the first difference between two trees.
pub fn difference(one: &Tree, other: &Tree) -> Option<String> {
    let paths: BTreeSet<&String> = one.keys().chain(other.keys()).collect();
    let show = |bytes: Option<&Vec<u8>>| {
        bytes.map_or("nothing".to_owned(), |bytes| bytes.escape_ascii().to_string())
    };
    let path = paths.into_iter().find(|path| one.get(*path) != other.get(*path))?;
    Some(format!("{path}: {} and {}", show(one.get(path)), show(other.get(path))))
}

/// A session that reads many nodes at once.
struct TreeReader {
    connection: Connection,
    xid: i32,
}

impl TreeReader {
    fn open(address: SocketAddr) -> TreeReader {
        let (connection, _) = POLL.for_some(format!("a session at {address}"), || {
            crate::load::connect(address, None, 30_000)
        });
        TreeReader { connection, xid: 0 }
    }

    /// Returns the bodies of the replies; a missing node has an empty one.
    fn ask(&mut self, requests: &[Request]) -> Vec<Vec<u8>> {
        let first = self.xid + 1;
        self.xid += requests.len() as i32;
        let frames: Vec<u8> =
            (first..).zip(requests).flat_map(|(xid, request)| request.frame(xid)).collect();
        self.connection.send(&frames);
        let reply = |xid: i32| {
            let payload = self
                .connection
                .receive(TIMEOUT)
                .unwrap_or_else(|failure| panic!("no reply: {failure:?}"));
            assert_eq!(header(&payload).0, xid, "replies come in order");
            payload[16..].to_vec()
        };
        (first..first + requests.len() as i32).map(reply).collect()
    }

    fn close(mut self) {
        self.xid += 1;
        self.connection.send(&request::bare(op::CLOSE_SESSION).frame(self.xid));
        let _ = self.connection.receive(Duration::from_secs(5));
    }
}

#[cfg(test)]
mod tests {
    use super::{Synchronisation, last_warnings, received_synchronisations, sent_synchronisations};

    #[test]
    fn warnings_are_found_in_the_logs_of_all_servers() {
        let log = "\
            2026-11-23 05:00:00,000 [myid:3] - WARN  [main:o.a.z.s.q.QuorumPeer@806] - newer\n\tat \
                   a.trace\n12 [main] ERROR org.apache.zookeeper.server.quorum.QuorumPeer - \
                   older\n2026-11-23 05:00:00,000 [myid:3] - ERROR [main:oxkeeper@1] - ours\n";
        let ends: Vec<&str> =
            last_warnings(log).into_iter().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(ends, ["newer", "older", "ours"]);
        let many = "- WARN  a\n".repeat(9);
        assert_eq!(last_warnings(&many).len(), 5);
    }

    #[test]
    fn synchronisations_are_found_in_the_logs_of_all_servers() {
        let newer = "\
            2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@806] - Synchronizing with \
             Learner sid: 1 maxCommittedLog=0x0\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41235:o.a.z.s.q.LearnerHandler@806] - Synchronizing with \
             Learner sid: 2 maxCommittedLog=0x0\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41235:o.a.z.s.q.LearnerHandler@573] - Sending snapshot \
             last zxid of peer is 0x0, zxid of leader\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@851] - Sending DIFF \
             zxid=0x0 for peer sid: 1\n2026-11-23 05:00:00,000 [myid:3] - DEBUG \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@861] - Sending TRUNC to \
             follower zxidToSend=0x4 for peer sid:1\n";
        use Synchronisation::{Diff, Snap, Trunc};
        assert_eq!(sent_synchronisations(newer), [(2, Snap), (1, Diff), (1, Trunc)]);
        let older = "\
            12 [LearnerHandler-/127.1.2.3:41234] INFO \
                     org.apache.zookeeper.server.quorum.LearnerHandler - Synchronizing with \
                     Learner sid: 5 maxCommittedLog=0x0\n12 [LearnerHandler-/127.1.2.3:41234] \
                     INFO org.apache.zookeeper.server.quorum.LearnerHandler - Sending snapshot \
                     last zxid of peer is 0x0\n";
        assert_eq!(sent_synchronisations(older), [(5, Snap)]);
        let ours = "\
            INFO zab - Synchronising learner 1 from 0x0 to 0x100000012: None\nINFO zab - \
                    Synchronising learner 2 from 0x100000015 to 0x100000012: Some(Trunc { to: \
                    Zxid(4294967314) })\nINFO links - Synchronised learner 1 at 127.1.2.3:41234 \
                    with SNAP 0x100000012: its history ended with 0x0, ours with \
                    0x100000012\nINFO zab - Synchronising learner 1 from 0x100000012 to \
                    0x100000012: Some(Diff { after: Zxid(1) })\n";
        assert_eq!(sent_synchronisations(ours), [(2, Trunc), (1, Snap), (1, Diff)]);
        let learner = "Getting a snapshot from leader 0x1\nx Truncating log to get in sync with \
                       the leader 0x0\ny Getting a diff from the leader 0x5\nSynchronising \
                       with leader 3 from 0x0 using SNAP 0x5";
        assert_eq!(received_synchronisations(learner), [Snap, Trunc, Diff, Snap]);
    }
}
