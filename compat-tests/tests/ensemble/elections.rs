//! Runs Oxkeeper's election code, without a server, against two Java servers over real sockets. It
//! joins their leader whatever its own id, and wins with the highest id or the newest history.

use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, EnsembleConfig};
use oxkeeper_net::mio::{Events, Poll};
use oxkeeper_server_peers::election::links::ElectionLinks;
use oxkeeper_testkit::launcher::{self, MemberPorts, Mode};
use oxkeeper_testkit::{TIMEOUT, Wait};
use oxkeeper_zab::{Candidate, Election, ElectionOutput, PeerState, Sid};
use std::io::Read;
use std::net::TcpListener;
use std::time::{Duration, Instant};

/// Type of the first packet on a quorum port.
const FOLLOWER_INFO: i32 = 11;

/// The configuration of all members: three voters and an observer.
struct Ensemble {
    directory: TemporaryDirectory,
    settings: String,
    ports: Vec<MemberPorts>,
}

impl Ensemble {
    fn new() -> Self {
        let ports = MemberPorts::reserve(4).expect("free ports");
        let lines: Vec<_> = (1..).zip(&ports).map(|(id, ports)| ports.server_line(id)).collect();
        let settings =
            format!("tickTime=500\ninitLimit=10\nsyncLimit=5\n{}:observer", lines.join("\n"));
        Self { directory: TemporaryDirectory::new(), settings, ports }
    }

    fn java(&self, subject: Subject, sid: i64) -> Server {
        let options = launcher::parse_settings(&self.settings)
            .fold(Options::test_defaults(), |options, (key, value)| options.line(key, value));
        let directory = self.directory.path.join(format!("java-{sid}"));
        launcher::write_myid(&directory.join("data"), sid as usize).expect("myid");
        Server::spawn_in(subject, &options, &directory)
    }

    fn oxkeeper_config(&self, sid: i64) -> EnsembleConfig {
        let directory = self.directory.path.join(format!("oxkeeper-{sid}"));
        let server = launcher::Server::prepare(&directory, &self.settings).expect("zoo.cfg");
        launcher::write_myid(&server.data_directory(), sid as usize).expect("myid");
        let file = server.config_path();
        let parsed = args::parse([file.display().to_string()], |_| None).expect("arguments");
        let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
        config::load(&request).expect("a configuration").config.ensemble.expect("an ensemble")
    }
}

/// Our voter: the election and its links, driven by this thread.
struct Voter {
    poll: Poll,
    links: ElectionLinks,
    election: Election,
    begin: Instant,
}

impl Voter {
    fn new(ensemble: &EnsembleConfig, candidate: Candidate) -> Self {
        let poll = Poll::new().expect("a poll");
        let links = ElectionLinks::open(ensemble, poll.registry());
        let mut election = Election::new(
            ensemble.my_id,
            ensemble.is_observer,
            ensemble.options.election,
            &ensemble.config,
        );
        election.start(0, candidate);
        Self { poll, links, election, begin: Instant::now() }
    }

    fn turn(&mut self) -> Option<ElectionOutput> {
        let now = |begin: Instant| begin.elapsed().as_millis() as u64;
        let mut events = Events::with_capacity(16);
        self.poll.poll(&mut events, Some(Duration::from_millis(5))).expect("poll");
        let now_ms = now(self.begin);
        for event in &events {
            self.links.on_event(self.poll.registry(), event, now_ms);
        }
        self.links.tick(self.poll.registry(), now_ms);
        assert_eq!(self.links.failure(), None);
        for (from, message) in self.links.take_received() {
            self.election
                .receive(now_ms, from, &message)
                .unwrap_or_else(|error| panic!("{from}: {error}: {message:?}"));
        }
        if self.election.next_timer_ms().is_some_and(|at| at <= now_ms) {
            self.election.tick(now_ms);
        }
        let mut elected = None;
        while let Some(output) = self.election.poll() {
            match output {
                ElectionOutput::Send { to, message } => {
                    self.links.send(self.poll.registry(), to, message, now_ms)
                }
                ElectionOutput::Elected { .. } => elected = Some(output),
                // This test has no leader that could give up.
                ElectionOutput::VoterLooking { .. } => {}
                ElectionOutput::NewerConfig { from, config } => panic!("{from} has {config:?}"),
            }
        }
        elected
    }

    /// Runs the election and returns the voter's state, the leader, and the epoch of the vote.
    fn elect(&mut self) -> (PeerState, i64, i64) {
        TURNS.for_ok("an election", || match self.turn() {
            Some(ElectionOutput::Elected { state, leader, peer_epoch, .. }) => {
                Ok((state, leader.0, peer_epoch))
            }
            _ => Err(format!("{:?}", self.election.vote())),
        })
    }
}

/// A wait without pauses, since each turn of the voter blocks in its poll.
const TURNS: Wait = Wait::DEFAULT.every(Duration::ZERO);

const EMPTY: Candidate = Candidate { zxid: 0, epoch: 0, has_gap: false };

fn follows_the_established_leader(subject: Subject, sid: i64) {
    let ensemble = Ensemble::new();
    let others: Vec<i64> = (1..=3).filter(|other| *other != sid).collect();
    let mut servers: Vec<Server> =
        others.iter().map(|other| ensemble.java(subject, *other)).collect();
    for server in &mut servers {
        server.wait_until_serving();
    }
    // Both histories are empty, so the higher number wins.
    let leader = others[1];
    assert_eq!(launcher::mode(servers[1].address()), Some(Mode::Leader));
    // An established leader with a quorum stays, even if our history is better. Its votes contain
    // its epoch.
    let better = Candidate { zxid: 0x7_0000_0000, epoch: 7, has_gap: false };
    for candidate in [EMPTY, Candidate { has_gap: true, ..EMPTY }, better] {
        let mut voter = Voter::new(&ensemble.oxkeeper_config(sid), candidate);
        assert_eq!(voter.elect(), (PeerState::Following, leader, 1), "{candidate:?}");
    }
    let mut observer = Voter::new(&ensemble.oxkeeper_config(4), EMPTY);
    assert_eq!(observer.elect(), (PeerState::Observing, leader, 1));
}

/// Two Java servers that are still looking elect our voter and connect to it.
fn is_elected(subject: Subject, sid: i64, candidate: Candidate) {
    let ensemble = Ensemble::new();
    let followers = TcpListener::bind(("127.0.0.1", ensemble.ports[sid as usize - 1].quorum))
        .expect("our quorum port");
    followers.set_nonblocking(true).expect("nonblocking");
    let mut voter = Voter::new(&ensemble.oxkeeper_config(sid), candidate);
    let servers: Vec<Server> =
        (1..=3).filter(|other| *other != sid).map(|other| ensemble.java(subject, other)).collect();
    assert_eq!(voter.elect(), (PeerState::Leading, sid, candidate.epoch));
    let accepted = TURNS.poll(|| followers.accept().inspect_err(|_| _ = voter.turn()));
    let (mut follower, _) =
        accepted.unwrap_or_else(|_| panic!("no server follows: {}", servers[0].log_tail()));
    follower.set_nonblocking(false).expect("blocking");
    follower.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut kind = [0; 4];
    follower.read_exact(&mut kind).expect("a packet");
    assert_eq!(i32::from_be_bytes(kind), FOLLOWER_INFO);
    assert_eq!(voter.election.vote().leader, Sid(sid));
}

#[test]
fn lowest_id_follows_a_java_39_leader() {
    follows_the_established_leader(Subject::Java39, 1);
}

#[test]
fn middle_id_follows_a_java_39_leader() {
    follows_the_established_leader(Subject::Java39, 2);
}

#[test]
fn highest_id_follows_a_java_39_leader() {
    follows_the_established_leader(Subject::Java39, 3);
}

#[test]
fn lowest_id_follows_a_java_38_leader() {
    follows_the_established_leader(Subject::Java38, 1);
}

#[test]
fn highest_id_follows_a_java_38_leader() {
    follows_the_established_leader(Subject::Java38, 3);
}

#[test]
fn highest_id_is_elected_by_java_39() {
    is_elected(Subject::Java39, 3, EMPTY);
}

#[test]
fn highest_id_is_elected_by_java_38() {
    is_elected(Subject::Java38, 3, EMPTY);
}

#[test]
fn highest_zxid_is_elected_by_java_39() {
    is_elected(Subject::Java39, 1, Candidate { zxid: 0x1_0000_0005, epoch: 1, has_gap: false });
}

#[test]
fn highest_zxid_is_elected_by_java_38() {
    is_elected(Subject::Java38, 2, Candidate { zxid: 5, epoch: 0, has_gap: false });
}
