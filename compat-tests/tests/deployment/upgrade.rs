//! Upgrades three members from the previous release under a recorded load, and rolls back: one
//! member at a time and all at once, after a clean stop and after `kill -9`.
//!
//! The previous release is built from the repository's history, unoptimised, in `target/released`.
//! That takes some minutes, so CI does not run the test. `OXKEEPER_PREVIOUS_BIN` names a
//! binary to use instead.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::checkers::assertions::assert_consistent;
use oxkeeper_compat_tests::drills::interrupted_election;
use oxkeeper_compat_tests::drills::session_passwords::{
    RealClients, leader_last, reload_member, wait_for_status,
};
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, Mode, Plan, Synchronisation, received_synchronisations,
};
use oxkeeper_compat_tests::servers::reload::Installation;
use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, applied_zxid, four_letter, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::released;
use oxkeeper_compat_tests::support::released::{PREVIOUS_VERSION, run_ok};
use oxkeeper_driver::client::{CreateMode, State};
use oxkeeper_driver::{Acl, Builder, ZooKeeper};
use oxkeeper_testkit::TIMEOUT;

/// Enough writes for a snapshot, and for a zxid whose digest every member keeps.
const WRITES: u64 = 300;
const SESSION_TIMEOUT_MS: i32 = 60_000;
const EPHEMERAL_PATH: &str = "/held";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    Previous,
    Current,
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Clean,
    Kill,
}

#[test]
#[ignore = "needs the repository's history, and minutes to build the previous release"]
fn upgrade_and_rollback_under_load_lose_no_write() {
    let mut rollout = Rollout::begin(previous_binary());

    // In the order of the manual, with the leader last: up and back, each mixture of the releases
    // works under a leader of each.
    for release in [Release::Current, Release::Previous] {
        let [leader, one, other] = rollout.leader_first();
        for follower in [one, other] {
            rollout.restart_with(&[follower], release, Stop::Clean);
            rollout.check_admin_requests();
        }
        rollout.restart_with(&[leader], release, Stop::Clean);
        if release == Release::Current {
            rollout.wait_for_oxkeeper_files();
        }
    }

    // No member can tidy its directory, and members of both releases elect the next leader.
    for release in [Release::Current, Release::Previous] {
        let [leader, one, other] = rollout.leader_first();
        for index in [one, leader, other] {
            rollout.restart_with(&[index], release, Stop::Kill);
        }
    }

    // Nobody is left from whom a member could copy what it cannot read.
    for stop in [Stop::Clean, Stop::Kill] {
        for release in [Release::Current, Release::Previous] {
            rollout.restart_with(&[0, 1, 2], release, stop);
        }
    }
    rollout.end();
}

#[test]
#[ignore = "needs the repository's history, and minutes to build the previous release"]
fn the_previous_release_loses_nothing_after_a_power_cut_during_an_election() {
    interrupted_election::assert_nothing_is_lost(Subject::Oxkeeper, Some(&previous_binary()));
}

/// Servers 1 and 3 have a write that server 2 lacks. Server 1 is discarded, and server 3 is down.
#[test]
#[ignore = "needs the repository's history, and minutes to build the previous release"]
fn a_discarded_member_elects_no_stale_leader_on_the_previous_release() {
    let mut ensemble = Ensemble::new("upgrade-discard", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.start_all();
    ensemble.terminate(1);
    ensemble.wait_for_leader_among(&[0, 2]);
    let client = ZooKeeper::connect(&ensemble.address(0).to_string(), SESSION_TIMEOUT_MS).unwrap();
    assert!(client.wait_connected(TIMEOUT).is_connected());
    client.create("/kept", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    ensemble.kill(0);
    ensemble.kill(2);

    let server = &mut ensemble.members[0].server;
    run_ok(
        Command::new(oxkeeper_binary()).args(["discard", "--config"]).arg(server.configuration()),
    );
    server.binary = Some(previous_binary());
    for _ in 0..3 {
        ensemble.spawn(0);
        ensemble.spawn(1);
        ensemble.wait_until("server 1 has no vote", || {
            let health = four_letter(ensemble.address(1), b"hlth").unwrap_or_default();
            health.contains("vote-uncounted")
        });
        ensemble.kill(0);
        ensemble.kill(1);
    }

    ensemble.start_all();
    let client = ZooKeeper::connect(&ensemble.address(0).to_string(), SESSION_TIMEOUT_MS).unwrap();
    assert!(client.wait_connected(TIMEOUT).is_connected());
    client.get("/kept", false).unwrap();
}

/// Upgrades by reloads and goes back as the manual says, with an observer behind an observer master.
/// Some clients begin under the previous release, and others with secret passwords.
#[test]
#[ignore = "needs the repository's history, and minutes to build the previous release"]
fn clients_keep_their_sessions_through_an_upgrade_and_back() {
    const OBSERVER: usize = 3;
    let previous = previous_binary();
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[Subject::Oxkeeper])
        .line("maxSessionTimeout", "20000")
        .line("observerMasterPort", "2191");
    let mut ensemble = Ensemble::new("upgrade-sessions", &plan);
    let installations: Vec<_> =
        ensemble.members.iter_mut().map(|member| Installation::of(&mut member.server)).collect();
    for installation in &installations {
        installation.link(&previous);
    }
    ensemble.start_all();
    let mut clients = vec![RealClients::start(&ensemble, "/early")];

    let order = |ensemble: &Ensemble| [vec![OBSERVER], leader_last(ensemble)].concat();
    let install = |ensemble: &mut Ensemble, clients: &mut [RealClients], binary: &Path| {
        for index in order(ensemble) {
            installations[index].link(binary);
            reload_member(ensemble, index);
            for clients in &mut *clients {
                clients.wait_for_writes(&format!("server {} runs {}", index + 1, binary.display()));
            }
        }
    };
    // A reload keeps connections, so only a restart makes clients present their passwords.
    let restart_all = |ensemble: &mut Ensemble, clients: &mut [RealClients]| {
        for index in order(ensemble) {
            ensemble.terminate(index);
            ensemble.start(index);
            for clients in &mut *clients {
                clients.wait_for_writes(&format!("server {} has restarted", index + 1));
            }
        }
    };

    install(&mut ensemble, &mut clients, &oxkeeper_binary());
    wait_for_status(&ensemble, "sessions: protected");
    clients.push(RealClients::start(&ensemble, "/late"));
    restart_all(&mut ensemble, &mut clients);
    clients[1].assert_protected(&ensemble);

    install(&mut ensemble, &mut clients, &previous);
    restart_all(&mut ensemble, &mut clients);
    wait_for_status(&ensemble, "sessions: protected");
    for clients in clients {
        clients.assert_sessions_kept();
    }
}

/// An ensemble under load, and a client that does nothing but hold an ephemeral znode.
struct Rollout {
    ensemble: Ensemble,
    previous: PathBuf,
    releases: [Release; 3],
    load: RecordedLoad,
    holder: ZooKeeper,
    /// The holder's session.
    owner: i64,
    logs: TemporaryDirectory,
}

impl Rollout {
    fn begin(previous: PathBuf) -> Self {
        let logs = TemporaryDirectory::new();
        let mut plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
            .with_sample_config_timeouts()
            .line("snapCount", "250")
            .line("oxkeeper.endSession.enabled", "true")
            .line("oxkeeper.clickhouse.enabled", "true");
        for index in 0..3 {
            if let Some(directory) = log_directory(&logs, index) {
                plan = plan.member_line(index, "dataLogDir", &directory.display().to_string());
            }
        }
        let mut ensemble = Ensemble::new("upgrade", &plan);
        for member in &mut ensemble.members {
            member.server.binary = Some(previous.clone());
        }
        ensemble.start_all();
        let load = RecordedLoad::begin(&ensemble.addresses(), &LoadOptions::default());
        let (holder, owner) = create_ephemeral(&ensemble, &[0, 1, 2], EPHEMERAL_PATH);
        let releases = [Release::Previous; 3];
        let rollout = Self { ensemble, previous, releases, load, holder, owner, logs };
        rollout.check_digests_under_load("the previous release serves");
        rollout
    }

    fn leader_first(&self) -> [usize; 3] {
        let leader = self.ensemble.wait_for_leader();
        [0, 1, 2].map(|step| (leader + step) % 3)
    }

    fn running(&self, release: Release) -> Vec<usize> {
        (0..3).filter(|index| self.releases[*index] == release).collect()
    }

    /// Stops these members, and starts another release on their directories.
    fn restart_with(&mut self, members: &[usize], release: Release, stop: Stop) {
        let what = format!("members {members:?} go to {release:?} after {stop:?}");
        println!("{what}");
        let binary = match release {
            Release::Previous => self.previous.clone(),
            Release::Current => oxkeeper_binary(),
        };
        for &index in members {
            match stop {
                Stop::Clean => drop(self.ensemble.terminate(index)),
                Stop::Kill => self.ensemble.kill(index),
            }
            self.ensemble.members[index].server.binary = Some(binary.clone());
            self.releases[index] = release;
        }
        if members.len() == 1 {
            self.load.wait_for(WRITES / 10, &format!("{what}: two members serve"));
        }
        let positions = self.ensemble.log_positions();
        self.ensemble.start_all();
        self.check_digests_under_load(&what);

        let banner = version_output(&binary);
        for &index in members {
            let version = &self.ensemble.mntr(index)["version"];
            assert!(banner.contains(version), "{what}: {version} is not {banner}");
            // A snapshot from the leader would hide that the member has not opened its own files.
            let log = self.ensemble.log_since(index, &positions);
            let received = received_synchronisations(&log);
            let has_led = self.ensemble.mode(index) == Some(Mode::Leader);
            assert!(has_led || !received.is_empty(), "{what}:\n{log}");
            assert!(!received.contains(&Synchronisation::Snap), "{what}:\n{log}");
        }
    }

    /// Lets the load write, and compares the members' digests. A restart forgets the digests and
    /// the count of mismatches, so they cannot wait for the end.
    fn check_digests_under_load(&self, what: &str) {
        self.load.wait_for(WRITES, what);
        self.ensemble.wait_until(format!("{what}: a digest that all members have"), || {
            let mut digests: BTreeMap<String, Vec<String>> = BTreeMap::new();
            for address in self.ensemble.addresses() {
                let output = four_letter(address, b"hash").unwrap_or_default();
                for (zxid, digest) in output.lines().filter_map(|line| line.split_once(": ")) {
                    digests.entry(zxid.to_owned()).or_default().push(digest.to_owned());
                }
            }
            for (zxid, found) in &digests {
                assert!(found.iter().all(|one| *one == found[0]), "{what}: {zxid} has {found:?}");
            }
            digests.values().any(|found| found.len() == 3)
        });
        for index in 0..3 {
            assert_eq!(self.ensemble.mntr(index)["digest_mismatches_count"], "0", "{what}");
        }
    }

    /// While both releases run: admin requests work in both directions and disturb no member.
    fn check_admin_requests(&self) {
        let previous = self.running(Release::Previous);
        let current = self.running(Release::Current);
        let leader = self.ensemble.wait_for_leader();
        let what = format!("admin requests while member {leader} leads {:?}", self.releases);
        println!("{what}");
        let epoch = || applied_zxid(self.ensemble.address(leader)).map(|zxid| zxid >> 32);
        let before = epoch();
        let positions = self.ensemble.log_positions();
        self.end_remote_session(current[0], previous[0]);
        self.end_remote_session(previous[0], current[0]);
        self.check_digests_under_load(&what);
        assert_eq!(epoch(), before, "{what}: there was an election");
        for &index in &previous {
            let log = self.ensemble.log_since(index, &positions);
            assert!(!log.contains(" ERROR "), "{what}:\n{log}");
            assert_eq!(received_synchronisations(&log), [], "{what}:\n{log}");
        }
    }

    /// Has the member `local` find and close a session of the member `remote`.
    fn end_remote_session(&self, local: usize, remote: usize) {
        let cli = |index: usize, arguments: &[&str]| {
            let mut command = Command::new(oxkeeper_binary());
            command
                .args(["cli", "-server", &self.ensemble.address(index).to_string()])
                .args(arguments);
            let outcome = run(command, &self.ensemble.members[index].server.directory, "");
            assert_eq!(outcome.code, Some(0), "{arguments:?}: {outcome:?}");
            outcome.output + &outcome.errors
        };
        let (victim, session) = create_ephemeral(&self.ensemble, &[remote], "/victim");
        let session = format!("{session:#x}");
        // Only the remote member knows the client's address.
        let output = cli(local, &["who", "/victim"]);
        let is_complete = |line: &str| line.contains(&session) && line.contains(" 127.");
        assert!(output.lines().any(is_complete), "{output}");

        cli(local, &["endsession", "-f", &session]);
        self.ensemble.wait_until("the session on the other release to expire", || {
            victim.state() == State::Expired
        });
    }

    /// Makes sure that the rollback begins with the files that ZooKeeper does not have.
    fn wait_for_oxkeeper_files(&self) {
        for (index, member) in self.ensemble.members.iter().enumerate() {
            let data = member.server.data_directory();
            let _client = create_ephemeral(&self.ensemble, &[index], &format!("/noted-{index}"));
            let logs = log_directory(&self.logs, index);
            assert!(logs.is_none() || data.join("version-2/oxkeeper.logdir").exists());
            let session_log = logs.unwrap_or(data).join("version-2/oxkeeper.sessions");
            self.ensemble.wait_until(session_log.display(), || session_log.exists());
        }
    }

    /// Checks every reply, session and ephemeral znode of the load, and the members' trees.
    fn end(self) {
        let (_, stat) =
            self.ensemble.wait_for("the holder", || self.holder.get(EPHEMERAL_PATH, false).ok());
        assert_eq!(stat.ephemeral_owner, self.owner);
        assert_consistent(&self.ensemble, self.load);
    }
}

/// Returns a member's `dataLogDir`. The third member has one directory for everything.
fn log_directory(logs: &TemporaryDirectory, index: usize) -> Option<PathBuf> {
    (index < 2).then(|| logs.path.join(index.to_string()))
}

/// Opens a session on these members and creates an ephemeral znode. Returns the session's id, too.
fn create_ephemeral(ensemble: &Ensemble, members: &[usize], path: &str) -> (ZooKeeper, i64) {
    let addresses: Vec<_> = members.iter().map(|at| ensemble.address(*at).to_string()).collect();
    let builder = Builder::new(&addresses.join(","), SESSION_TIMEOUT_MS).expect("addresses");
    let client = builder.start().expect("a client");
    assert_eq!(client.wait_connected(TIMEOUT), State::Connected);
    client.create(path, None, &Acl::open(), CreateMode::EPHEMERAL, -1).expect(path);
    let (_, stat) = client.get(path, false).expect(path);
    (client, stat.ephemeral_owner)
}

fn version_output(binary: &Path) -> String {
    run_ok(Command::new(binary).arg("--version"))
}

fn previous_binary() -> PathBuf {
    let binary = released::previous();
    let banner = version_output(&binary);
    assert!(banner.starts_with(&format!("oxkeeper {PREVIOUS_VERSION}")), "{banner}");
    assert_ne!(banner, version_output(&oxkeeper_binary()), "both programs are the same release");
    binary
}
