//! Tests the peer thread over real sockets. The tests stand in for the core: they submit its steps
//! and receive its inputs.

use bytes::Bytes;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_peers::host::Host;
use oxkeeper_server_peers::peer_thread::{PeerSockets, Peers};
use oxkeeper_server_peers::quorum::links::{Links, Task};
use oxkeeper_store::RealDisk;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_zab::{DurableState, LearnerPort, LinkId, Packet, PacketKind, Peer, PeerStep, Sid};
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Long enough for whatever is expected to come.
const TIMEOUT: Duration = Duration::from_secs(60);
const LEADER_LINK: LinkId = LinkId(LinkId::OUTGOING_BIT | 1);

struct FakeHost {
    started: Instant,
    is_stopping: AtomicBool,
    inputs: Sender<Input>,
}

impl Host for FakeHost {
    fn now(&self) -> Now {
        Now { mono_ms: self.started.elapsed().as_millis() as u64, wall_ms: 0 }
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    fn is_serving(&self) -> bool {
        false
    }

    fn next_timer_ms(&self) -> Option<u64> {
        None
    }

    fn handle_inputs(&self, _: Now, inputs: &mut Vec<Input>) {
        for input in inputs.drain(..) {
            // These depend on scheduling, and on how TCP splits the bytes.
            if !matches!(input, Input::Stalled { .. } | Input::Progress { .. }) {
                self.inputs.send(input).unwrap();
            }
        }
    }

    fn is_log_behind(&self) -> bool {
        false
    }
}

/// Server 1 of two, of which only the peer thread runs.
struct Server {
    host: Arc<FakeHost>,
    links: Arc<Links>,
    inputs: Receiver<Input>,
    thread: Option<JoinHandle<()>>,
    quorum_port: u16,
    /// The quorum port of server 2.
    leader_port: u16,
    _directory: TempDir,
}

impl Server {
    fn start(extra_lines: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [quorum_port, leader_port, own_election, other_election] =
            [(); 4].map(|()| free_port().unwrap());
        let text = format!(
            "dataDir={}\nclientPort=0\ninitLimit=5\nsyncLimit=2\ntickTime=2000\n\
             server.1=127.0.0.1:{quorum_port}:{own_election}\n\
             server.2=127.0.0.1:{leader_port}:{other_election}\n{extra_lines}",
            directory.path().display()
        );
        let file = directory.path().join("zoo.cfg");
        fs::write(&file, text).unwrap();
        fs::write(directory.path().join("myid"), "1").unwrap();

        let parsed = args::parse([file.display().to_string()], |_| None).unwrap();
        let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
        let config = oxkeeper_config::load(&request).unwrap().config;
        let ensemble = config.ensemble.as_ref().unwrap();
        config.prepare_directories().unwrap();
        let opened = oxkeeper_ledger::open(
            &RealDisk::shared(),
            &config.directories(),
            &oxkeeper_store::OpenOptions::default(),
            config.tree_options(),
        );
        let store = Arc::new(Mutex::new(opened.unwrap().store));
        let options = config.peer_options(ensemble, 1);
        let peer = Peer::member(options, ensemble.config.clone(), DurableState::default(), 0);

        let (sender, inputs) = channel();
        let host = FakeHost { started: Instant::now(), is_stopping: false.into(), inputs: sender };
        let host = Arc::new(host);
        let sockets = PeerSockets::open(ensemble, None, &Metrics::new()).unwrap();
        let links = sockets.links().clone();
        let (peers, _) =
            Peers::new(host.clone(), sockets, peer.leases().clone(), store, 1 << 20, channel().0);
        let thread = Some(thread::spawn(move || peers.run(2000)));
        Self { host, links, inputs, thread, quorum_port, leader_port, _directory: directory }
    }

    fn step(&self, step: PeerStep) {
        self.links.submit(Task::Step(step));
    }

    fn next_input(&self) -> Input {
        self.inputs.recv_timeout(TIMEOUT).unwrap()
    }

    fn dial_leader(&self) {
        let port = LearnerPort::Quorum;
        self.step(PeerStep::Dial { link: LEADER_LINK, leader: Sid(2), port, is_probe: false });
    }

    /// Opens the quorum port and connects to it.
    fn accept_learner(&self) -> (TcpStream, LinkId) {
        self.step(PeerStep::Listen { on: true, port: LearnerPort::Quorum });
        let started = Instant::now();
        let learner = loop {
            match TcpStream::connect((Ipv4Addr::LOCALHOST, self.quorum_port)) {
                Ok(learner) => break learner,
                Err(error) => assert!(started.elapsed() < TIMEOUT, "{error}"),
            }
            thread::sleep(Duration::from_millis(1));
        };

        let Input::LinkUp { link } = self.next_input() else { panic!("no link was opened") };
        (learner, link)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.host.is_stopping.store(true, Ordering::SeqCst);
        self.links.wakeup.wake();
        let outcome = self.thread.take().unwrap().join();
        assert!(outcome.is_ok() || thread::panicking());
    }
}

fn encoded(packet: &Packet) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.encode(&mut bytes);
    bytes
}

#[test]
fn connect_packets_and_disconnect_of_a_learner_reach_the_core_in_order() {
    let server = Server::start("");
    let (mut learner, id) = server.accept_learner();
    let sent = Packet::new(PacketKind::PING, Zxid(7));
    learner.write_all(&encoded(&sent)).unwrap();
    let input = server.next_input();
    assert!(matches!(input, Input::Packet { link, packet } if link == id && packet == sent));

    drop(learner);
    assert!(matches!(server.next_input(), Input::LinkDown { link } if link == id));
}

#[test]
fn large_packet_closes_the_link_of_an_unidentified_learner() {
    let server = Server::start("");
    let (mut learner, id) = server.accept_learner();
    let packet = Packet::with_data(PacketKind::REQUEST, Zxid(7), Bytes::from(vec![0; 20 << 10]));
    // The server may close the connection before all of it is written.
    let _ = learner.write_all(&encoded(&packet));
    assert!(matches!(server.next_input(), Input::LinkDown { link } if link == id));
}

#[test]
fn queued_packets_reach_the_leader_before_the_link_is_closed() {
    let server = Server::start("");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, server.leader_port)).unwrap();
    server.dial_leader();
    assert!(matches!(server.next_input(), Input::LinkUp { link: LEADER_LINK }));

    let packet = Packet::new(PacketKind::ACK, Zxid(7));
    server.links.send(LEADER_LINK, &packet, &mut Vec::new());
    server.links.close(LEADER_LINK);

    let (mut leader, _) = listener.accept().unwrap();
    leader.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut received = Vec::new();
    leader.read_to_end(&mut received).unwrap();
    assert_eq!(received, encoded(&packet));
}

#[test]
fn refused_connection_to_the_leader_is_reported() {
    let server = Server::start("");
    server.dial_leader();
    assert!(matches!(server.next_input(), Input::LinkDown { link: LEADER_LINK }));
}

#[test]
fn oracle_is_reported_when_it_changes_and_a_missing_file_says_no() {
    let directory = tempfile::tempdir().unwrap();
    let oracle = directory.path().join("oracle");
    fs::write(&oracle, "1\n").unwrap();
    let server = Server::start(&format!("oraclePath={}\n", oracle.display()));
    assert!(matches!(server.next_input(), Input::Oracle { answer: Some(true) }));

    fs::remove_file(&oracle).unwrap();
    assert!(matches!(server.next_input(), Input::Oracle { answer: Some(false) }));
}
