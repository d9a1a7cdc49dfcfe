//! Runs ensembles with any mixture of ZooKeeper and Oxkeeper servers. Each member is a process with
//! its own loopback address and directory; it can be started, stopped, killed, paused and replaced.

mod logs;
mod plan;
mod trees;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;

pub use oxkeeper_testkit::launcher::Mode;
use oxkeeper_testkit::{Wait, launcher};

pub use self::logs::{
    LogPositions, Synchronisation, received_synchronisations, sent_synchronisations,
};
pub use self::plan::{MemberHosts, Plan};
pub use self::trees::{Tree, difference, read_tree};
use crate::servers::subject::{Server, Subject, TemporaryDirectory, copy_directory, four_letter};
use crate::support::paths::target_directory;

/// A wait whose probes query servers: a Java server that starts answers slowly if it is asked
/// often.
pub const POLL: Wait = Wait::DEFAULT.every(Duration::from_millis(50));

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
    site: MemberHosts,
    directory: TemporaryDirectory,
    name: String,
}

impl Ensemble {
    /// Writes the members' configurations and starts none of them.
    pub fn new(name: &str, plan: &Plan) -> Ensemble {
        Ensemble::at(name, plan, MemberHosts::loopback(plan.voters.len() + plan.observers.len()))
    }

    /// As [`Ensemble::new`], with given addresses.
    pub fn at(name: &str, plan: &Plan, site: MemberHosts) -> Ensemble {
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
            launcher::write_myid(&server.data_directory(), index + 1).expect("myid");
            ensemble.members.push(Member { server, is_observer, is_running: false });
        }
        ensemble
    }

    /// The client address of a member.
    pub fn address(&self, index: usize) -> SocketAddr {
        self.members[index].server.address()
    }

    /// Returns the AdminServer's response to a command, or an empty text if there is no
    /// AdminServer.
    pub fn admin(&self, index: usize, command: &str) -> String {
        let address = SocketAddr::from((self.site.hosts[index], 8080));
        crate::clients::http::get_at(address, &format!("/commands/{command}"))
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
        self.start_stopped(&self.all_members());
    }

    /// Starts those of these members that are stopped, and waits until they serve.
    fn start_stopped(&mut self, members: &[usize]) {
        let stopped: Vec<usize> =
            members.iter().copied().filter(|index| !self.is_running(*index)).collect();
        for &index in &stopped {
            self.spawn(index);
        }
        for index in stopped {
            self.wait_until_serving(index);
        }
    }

    /// Starts a new ensemble with only these members, and waits until they serve.
    fn found_with(&mut self, members: &[usize]) {
        for &index in members {
            // Empty servers wait for all voters, except on loopback addresses.
            let data = self.members[index].server.data_directory();
            if !self.site.hosts[index].is_loopback() && !data.join("version-2").exists() {
                self.initialize(index);
            }
        }
        self.start_stopped(members);
    }

    /// Starts a new ensemble in which this member leads: a quorum starts first, in which it has the
    /// highest number and therefore wins. The other members follow, except shadows.
    ///
    /// # Panics
    /// If another one leads.
    pub fn start_with_leader(&mut self, leader: usize) {
        let helpers = self.plan.voters.len() / 2;
        assert!(
            leader >= helpers,
            "no quorum in which server {} has the highest number",
            leader + 1
        );
        let first: Vec<usize> = (0..helpers).chain([leader]).collect();
        self.found_with(&first);
        assert_eq!(self.wait_for_leader(), leader, "{}", self.modes());
        let waiting =
            if self.plan.observers_are_shadows { self.voters() } else { self.all_members() };
        self.start_stopped(&waiting);
        assert_eq!(self.wait_for_leader(), leader, "{}", self.modes());
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        assert!(self.is_running(index), "server {} does not run", index + 1);
        self.members[index].server.kill();
        self.members[index].is_running = false;
    }

    /// Sends SIGTERM to a member and waits until it has exited.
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

    /// Replaces a stopped member's binary: another server takes over its directory, zoo.cfg and
    /// addresses.
    pub fn replace_binary(&mut self, index: usize, subject: Subject) {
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

    /// Creates a member's file `initialize`, which lets it start once without the other voters.
    pub fn initialize(&self, index: usize) {
        let data = self.members[index].server.data_directory();
        fs::write(data.join("initialize"), "").expect("a file");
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
        launcher::mode(self.address(index))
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

    /// Waits until the member serves clients.
    ///
    /// # Panics
    /// If it exits, or does not serve in time.
    pub fn wait_until_serving(&mut self, index: usize) {
        let serves = POLL.holds(|| {
            let server = &mut self.members[index].server;
            if let Some(status) = server.exit_status() {
                panic!("server {} exited with {status}:\n{}", index + 1, server.log_tail());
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

    /// As [`Ensemble::wait_for_leader`], but asks only these voters: others may be partitioned and
    /// still believe that they lead.
    ///
    /// # Panics
    /// If that does not happen in time.
    pub fn wait_for_leader_among(&self, voters: &[usize]) -> usize {
        self.wait_for("a leader", || {
            let modes: Vec<Option<Mode>> = voters.iter().map(|index| self.mode(*index)).collect();
            launcher::find_leader(&modes, self.plan.voters.len() / 2).map(|leader| voters[leader])
        })
    }

    /// Returns the values of `mntr` by key, without the prefix `zk_`.
    pub fn mntr(&self, index: usize) -> BTreeMap<String, String> {
        let text = four_letter(self.address(index), b"mntr").unwrap_or_default();
        let pair = |line: &str| {
            line.strip_prefix("zk_")?
                .split_once('\t')
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
        };
        text.lines().filter_map(pair).collect()
    }

    /// Checks that an Oxkeeper member lists as many connections in `dump` as in `cons`. Only the
    /// latter can be compared with ZooKeeper, whose `dump` sometimes lists an extra one.
    pub fn assert_dump_lists_each_connection(&self, index: usize) {
        if self.members[index].server.subject != Subject::Oxkeeper {
            return;
        }
        let query = |command: &[u8]| four_letter(self.address(index), command).expect("a reply");
        let (dump, cons) = (query(b"dump"), query(b"cons"));
        assert_eq!(dump.matches("\tip: ").count(), cons.matches(" /").count(), "{dump}{cons}");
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
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.server.kill();
        }
        if std::thread::panicking() {
            // Names from `cases!` have colons, which class paths and CI artifacts cannot contain.
            let kept = target_directory().join("ensembles").join(self.name.replace("::", "."));
            let _ = fs::remove_dir_all(&kept);
            copy_directory(&self.directory.path, &kept);
            eprintln!("kept the directories and logs of {} in {}", self.name, kept.display());
            for (index, member) in self.members.iter().enumerate() {
                let log = fs::read(member.server.log_path()).unwrap_or_default();
                for line in logs::last_warnings(&String::from_utf8_lossy(&log)) {
                    eprintln!("server {}: {line}", index + 1);
                }
            }
        }
    }
}

/// Returns the server under test: ours, or the one in `OXKEEPER_ENSEMBLE_SUBJECT` (`java380`,
/// `java396`), which checks the tests themselves against Java.
///
/// # Panics
/// If the variable has another value.
pub fn server_under_test() -> Subject {
    match std::env::var("OXKEEPER_ENSEMBLE_SUBJECT").as_deref() {
        Err(_) | Ok("oxkeeper") => Subject::Oxkeeper,
        Ok("java380") => Subject::Java38,
        Ok("java396") => Subject::Java39,
        Ok(other) => panic!("OXKEEPER_ENSEMBLE_SUBJECT: no subject {other:?}"),
    }
}
