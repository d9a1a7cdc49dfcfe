//! An ensemble whose links or fsyncs can be slowed down while an operation is timed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use super::count::{Delays, Unit};
use super::requests;
use super::rows::{Feature, Role, Setup};
use crate::clients::client::Client;
use crate::environment::network::Network;
use crate::servers::ensemble::{Ensemble, Mode, Plan};
use crate::servers::quorum_security::{QuorumSecurity, Secrets};
use crate::servers::subject::{Subject, TemporaryDirectory};
use crate::support::paths::{target_directory, workspace};

pub(super) const SESSION_TIMEOUT_MS: i32 = 30_000;
/// Relative to the directory in which a server runs.
const LOG_DIRECTORY: &str = "logs";

/// The voters and one observer.
pub struct Testbed {
    pub(super) ensemble: Ensemble,
    /// What [`Testbed::slow_down`] delays, and by how much.
    pub(super) slow: Option<(Unit, Duration)>,
    modes: Vec<Mode>,
    network: Network,
    disks: SlowDisks,
    /// Keeps the certificates and JAAS files.
    _secrets: Option<Secrets>,
}

impl Testbed {
    /// Starts an Oxkeeper binary, or ZooKeeper if there is none.
    ///
    /// # Panics
    /// Without root, or if an emulator has no effect.
    pub fn start(setup: &Setup, binary: Option<&Path>) -> Testbed {
        let subject = binary.map_or(Subject::Java39, |_| Subject::Oxkeeper);
        let name = format!("waits-{subject}-{}", setup.name.replace([' ', ','], "-"));
        let disks = SlowDisks::new();
        let mut plan = plan(setup, subject);
        plan.options.environment = disks.environment();

        let mut network = Network::new(setup.voters + 1);
        network.disable_slow_start();

        let mut secrets = None;
        let mut ensemble = if setup.feature == Some(Feature::QuorumSecurity) {
            let security = QuorumSecurity::TlsAndDigest;
            let (mut ensemble, files) = Secrets::prepare_at(&name, plan, security, network.site());
            files.require_security(&mut ensemble, security);
            secrets = Some(files);
            ensemble
        } else {
            Ensemble::at(&name, &plan, network.site())
        };
        for member in &mut ensemble.members {
            member.server.binary = binary.map(Path::to_owned);
            member.server.options.logs_info = false;
        }
        ensemble.start_all();

        let mut testbed =
            Testbed { ensemble, slow: None, modes: Vec::new(), network, disks, _secrets: secrets };
        testbed.find_roles();
        requests::populate(&testbed);
        testbed.assert_delays_apply(setup.delays);
        testbed
    }

    /// A server that bypassed an emulator would seem never to wait.
    fn assert_delays_apply(&mut self, delays: Delays) {
        for unit in Unit::ALL {
            let delay = delays.get(unit);
            self.slow = Some((unit, delay));
            let time = requests::write(self, Role::Leader);
            assert!(time >= delay, "a write took only {time:?} with slow {unit}");
        }
    }

    /// Waits until all members serve, and records their roles. Asking before each sample would
    /// cost more CPU time than most operations.
    pub(super) fn find_roles(&mut self) {
        let ensemble = &self.ensemble;
        self.modes = ensemble.wait_for("all members to serve one leader", || {
            let modes = ensemble.all_members().into_iter().map(|index| ensemble.mode(index));
            let modes: Vec<Mode> = modes.collect::<Option<_>>()?;
            let leaders = modes.iter().filter(|mode| **mode == Mode::Leader).count();
            (leaders == 1).then_some(modes)
        });
    }

    /// Panics if an unplanned election has changed the roles, which makes a row's name wrong.
    pub(super) fn assert_same_leader(&self) {
        let mode = self.ensemble.mode(self.member(Role::Leader));
        assert_eq!(mode, Some(Mode::Leader), "the leader has changed");
    }

    /// Replaces the files of a running follower with a snapshot from the leader.
    pub(super) fn resynchronize(&mut self, member: usize) {
        self.ensemble.kill(member);
        self.ensemble.remove_data(member);
        let logs = self.ensemble.members[member].server.directory.join(LOG_DIRECTORY);
        if logs.exists() {
            fs::remove_dir_all(logs).expect("removable logs");
        }

        self.ensemble.start(member);
        self.connect_to(member).close();
    }

    fn members(&self, role: Role) -> Vec<usize> {
        let mode = match role {
            Role::Leader => Mode::Leader,
            Role::Follower => Mode::Follower,
            Role::Observer => Mode::Observer,
        };
        (0..self.modes.len()).filter(|index| self.modes[*index] == mode).collect()
    }

    /// Of the followers, this is the one with the lowest id, which loses a tied election.
    pub(super) fn member(&self, role: Role) -> usize {
        self.members(role)[0]
    }

    pub(super) fn connect(&self, role: Role) -> Client {
        self.connect_to(self.member(role))
    }

    /// Opens a session on a server that [`Testbed::connect`] never chooses.
    pub(super) fn connect_to_other_follower(&self) -> Client {
        self.connect_to(self.members(Role::Follower)[1])
    }

    fn connect_to(&self, index: usize) -> Client {
        Client::with_session_timeout(self.ensemble.address(index), SESSION_TIMEOUT_MS)
    }

    /// Times an operation. Only it is delayed, so that its preparation costs no time.
    pub(super) fn time(&mut self, operation: impl FnOnce()) -> Duration {
        self.slow_down();
        let start = Instant::now();
        operation();
        let time = start.elapsed();
        self.speed_up();
        time
    }

    pub(super) fn slow_down(&mut self) {
        match self.slow {
            Some((Unit::RoundTrips, delay)) => {
                self.network.set_round_trip(delay.as_millis() as u64)
            }
            Some((Unit::Fsyncs, delay)) => self.disks.set_latency(delay),
            None => {}
        }
    }

    pub(super) fn speed_up(&mut self) {
        self.network.set_round_trip(0);
        self.disks.set_latency(Duration::ZERO);
    }
}

fn plan(setup: &Setup, subject: Subject) -> Plan {
    let plan = Plan::new(&vec![subject; setup.voters], &[subject])
        .with_sample_config_timeouts()
        .line("maxClientCnxns", "0")
        .line("preAllocSize", "16384");

    match setup.feature {
        Some(Feature::ObserverMaster) => plan.line("observerMasterPort", "2191"),
        Some(Feature::LocalSessions) => {
            plan.line("localSessionsEnabled", "true").line("localSessionsUpgradingEnabled", "true")
        }
        Some(Feature::LogDirectory) => plan.line("dataLogDir", LOG_DIRECTORY),
        Some(Feature::QuorumSecurity) | None => plan,
    }
}

/// The control file of `dev/bench/slow_disk.c`, which all members of an ensemble share.
struct SlowDisks {
    control: File,
    directory: TemporaryDirectory,
}

impl SlowDisks {
    fn new() -> SlowDisks {
        let directory = TemporaryDirectory::new();
        let control = File::create_new(directory.path.join("control")).expect("a control file");
        // Four fields, of which the latency is the first.
        control.set_len(32).expect("a writable control file");
        SlowDisks { control, directory }
    }

    fn environment(&self) -> Vec<(String, String)> {
        static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
        let library = LIBRARY.get_or_init(compile_slow_disk);
        vec![
            ("LD_PRELOAD".to_owned(), library.display().to_string()),
            ("SLOW_DISK".to_owned(), self.directory.path.join("control").display().to_string()),
        ]
    }

    fn set_latency(&self, latency: Duration) {
        let latency_us = latency.as_micros() as u64;
        self.control.write_all_at(&latency_us.to_ne_bytes(), 0).expect("a writable control file");
    }
}

/// The library is not with the data, since /dev/shm may forbid executables.
fn compile_slow_disk() -> PathBuf {
    let source = workspace().join("dev/bench/slow_disk.c");
    oxkeeper_testkit::compile_preload_library(&source, &target_directory())
}
