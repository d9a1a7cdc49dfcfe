//! Tests election connections over real sockets, with correct and misbehaving peers. The tests
//! control the clock, so none waits for a timeout.

use bytes::Bytes;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, EnsembleConfig};
use oxkeeper_net::mio::{Events, Poll};
use oxkeeper_server_peers::election::links::ElectionLinks;
use oxkeeper_zab::{HostPort, InitialMessage, LeaseMessage, PeerState, Sid, encode_notification};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Long enough for whatever is expected to come.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A file of server lines, as a member reads it.
fn ensemble(my_id: i64, lines: &str) -> EnsembleConfig {
    let scratch = tempfile::tempdir().unwrap();
    let directory = scratch.path();
    std::fs::write(directory.join("myid"), my_id.to_string()).unwrap();
    let file: PathBuf = directory.join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort=0\ninitLimit=5\nsyncLimit=2\ntickTime=2000\n{lines}",
        directory.display()
    );
    std::fs::write(&file, text).unwrap();
    let parsed = args::parse([file.display().to_string()], |_| None).unwrap();
    let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
    let loaded = config::load(&request).unwrap();
    loaded.config.ensemble.expect("an ensemble")
}

/// Ports that are free and stay so.
fn ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| oxkeeper_testkit::ports::free_port().unwrap())
}

fn lines(ports: &[u16]) -> String {
    ports
        .iter()
        .enumerate()
        .map(|(index, port)| format!("server.{}=127.0.0.1:1:{port}\n", index + 1))
        .collect()
}

struct Node {
    poll: Poll,
    links: ElectionLinks,
    received: Vec<(Sid, Bytes)>,
    now_ms: u64,
}

impl Node {
    fn new(ensemble: &EnsembleConfig) -> Self {
        let poll = Poll::new().unwrap();
        let links = ElectionLinks::open(ensemble, poll.registry());
        let mut node = Self { poll, links, received: Vec::new(), now_ms: 1000 };
        node.turn();
        node
    }

    /// One round of its thread; 5 ms pass.
    fn turn(&mut self) {
        let mut events = Events::with_capacity(16);
        let due = self.links.next_timer_ms().is_some_and(|at| at <= self.now_ms);
        self.poll.poll(&mut events, Some(Duration::from_millis(if due { 0 } else { 5 }))).unwrap();
        self.now_ms += 5;
        for event in &events {
            self.links.on_event(self.poll.registry(), event, self.now_ms);
        }
        self.links.tick(self.poll.registry(), self.now_ms);
        self.received.extend(self.links.take_received());
    }

    fn send(&mut self, to: i64, message: &str) {
        self.links.send(
            self.poll.registry(),
            Sid(to),
            Bytes::copy_from_slice(message.as_bytes()),
            self.now_ms,
        );
    }

    fn has(&self, from: i64, message: &str) -> bool {
        self.received.iter().any(|(sid, bytes)| (sid.0, &bytes[..]) == (from, message.as_bytes()))
    }

    fn address(&self) -> SocketAddr {
        self.links.listening().next().expect("it listens")
    }
}

fn run_until(nodes: &mut [&mut Node], mut condition: impl FnMut(&[&mut Node]) -> bool) {
    let begin = Instant::now();
    while !condition(nodes) {
        assert!(begin.elapsed() < TIMEOUT, "it did not happen");
        for node in nodes.iter_mut() {
            node.turn();
        }
    }
}

/// A peer that is only a socket.
struct FakePeer(TcpStream);

impl FakePeer {
    fn connect(node: &Node, bytes: &[u8]) -> Self {
        let mut stream = TcpStream::connect(node.address()).unwrap();
        stream.set_nonblocking(true).unwrap();
        stream.write_all(bytes).unwrap();
        Self(stream)
    }

    fn accept(node: &mut Node, listener: &TcpListener) -> Self {
        listener.set_nonblocking(true).unwrap();
        let mut accepted = None;
        run_until(&mut [node], |_| {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        let (stream, _) = accepted.unwrap();
        stream.set_nonblocking(true).unwrap();
        Self(stream)
    }

    /// Whether it has been closed; what is read is thrown away.
    fn is_closed(&mut self) -> bool {
        match self.0.read(&mut [0; 1024]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() != ErrorKind::WouldBlock,
        }
    }

    fn read(&mut self, node: &mut Node, count: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        run_until(&mut [node], |_| {
            let mut part = vec![0; count - bytes.len()];
            match self.0.read(&mut part) {
                Ok(0) => panic!("closed after {bytes:?}"),
                Ok(read) => bytes.extend_from_slice(&part[..read]),
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}"),
            }
            bytes.len() == count
        });
        bytes
    }

    fn message(&mut self, node: &mut Node) -> String {
        let head = self.read(node, 4);
        let length = u32::from_be_bytes(head.try_into().unwrap());
        String::from_utf8(self.read(node, length as usize)).unwrap()
    }
}

fn initial_message(sid: i64, port: u16) -> Vec<u8> {
    InitialMessage {
        sid: Sid(sid),
        addresses: vec![HostPort { host: "127.0.0.1".to_owned(), port }],
    }
    .encode(false)
}

fn framed(message: &str) -> Vec<u8> {
    let mut bytes = (message.len() as u32).to_be_bytes().to_vec();
    bytes.extend(message.bytes());
    bytes
}

#[test]
fn compatible_with_3_4_sends_the_bare_id_and_the_address_only_if_that_fails() {
    let ports = ports::<3>();
    let [lower, higher] = [0, 2].map(|at| TcpListener::bind(("127.0.0.1", ports[at])).unwrap());
    let mut node = Node::new(&ensemble(2, &(lines(&ports) + "oxkeeper.compatibleWith=3.4")));
    let bare_id = 2i64.to_be_bytes().to_vec();
    node.send(1, "vote");
    let mut peer = FakePeer::accept(&mut node, &lower);
    assert_eq!(peer.read(&mut node, 8), bare_id);
    assert_eq!(peer.message(&mut node), "vote");
    node.send(3, "vote");
    for expected in [&bare_id, &initial_message(2, ports[1]), &bare_id] {
        let mut peer = FakePeer::accept(&mut node, &higher);
        assert_eq!(peer.read(&mut node, expected.len()), *expected);
        node.now_ms += 2000;
    }
}

#[test]
fn compatible_with_3_4_sends_only_a_looking_vote_unasked_on_a_new_connection() {
    for (state, is_sent) in [(PeerState::Looking, true), (PeerState::Following, false)] {
        let config = lines(&ports::<3>()) + "oxkeeper.compatibleWith=3.4";
        let mut node = Node::new(&ensemble(2, &config));
        let vote = encode_notification(state, Sid(1), 1, 1, 1, "");
        node.links.send(node.poll.registry(), Sid(3), vote, node.now_ms);
        let mut peer =
            FakePeer::connect(&node, &[&3i64.to_be_bytes()[..], &framed("ask")].concat());
        run_until(&mut [&mut node], |nodes| nodes[0].has(3, "ask"));
        node.send(3, "reply");
        assert_eq!(peer.message(&mut node) != "reply", is_sent);
    }
}

#[test]
fn zookeeper_3_4_5_gets_no_heartbeats() {
    let mut probe = [0; 74];
    probe[..4].copy_from_slice(b"beat");
    // The receiver and the kind.
    probe[19] = 3;
    probe[40] = 4;
    let probe = LeaseMessage::decode(&probe).unwrap();
    let mut node = Node::new(&ensemble(2, &lines(&ports::<3>())));
    for (vote_length, expected) in [(36, "vote"), (40, "beat")] {
        let vote = "v".repeat(vote_length);
        let mut peer =
            FakePeer::connect(&node, &[&3i64.to_be_bytes()[..], &framed(&vote)].concat());
        run_until(&mut [&mut node], |nodes| nodes[0].has(3, &vote));
        if expected == "beat" {
            assert_eq!(peer.message(&mut node), "vote", "resent on the new connection");
        }
        node.links.send_heartbeat(node.poll.registry(), &probe, node.now_ms);
        node.send(3, "vote");
        assert_eq!(&peer.message(&mut node)[..4], expected);
    }
}

#[test]
fn all_peers_exchange_messages_in_any_connection_order() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let text = lines(&ports::<3>());
        let mut nodes: Vec<Node> = (1..=3).map(|sid| Node::new(&ensemble(sid, &text))).collect();
        for sender in order {
            for to in (1..=3).filter(|to| *to != sender as i64 + 1) {
                nodes[sender].send(to, &format!("from {}", sender + 1));
            }
        }
        let mut nodes: Vec<&mut Node> = nodes.iter_mut().collect();
        run_until(&mut nodes, |nodes| {
            (1..=3).all(|from| {
                (1..=3).all(|to| {
                    from == to || nodes[to as usize - 1].has(from, &format!("from {from}"))
                })
            })
        });
        // Over what is there now nothing is lost or doubled, in either direction.
        for node in &mut nodes {
            node.received.clear();
        }
        for count in 0..20 {
            let message = format!("again {count}");
            nodes[0].send(3, &message);
            nodes[2].send(1, &message);
            run_until(&mut nodes, |nodes| nodes[0].has(3, &message) && nodes[2].has(1, &message));
        }
        assert_eq!((nodes[0].received.len(), nodes[2].received.len()), (20, 20));
    }
}

#[test]
fn only_the_newest_message_is_queued_and_it_is_resent_on_reconnect() {
    for me in [1, 2] {
        let (other, text) = (3 - me, lines(&ports::<2>()));
        let mut node = Node::new(&ensemble(me, &text));
        for message in ["old", "older", "newest"] {
            node.send(other, message);
            node.turn();
        }
        let mut peer = Node::new(&ensemble(other, &text));
        run_until(&mut [&mut node, &mut peer], |nodes| nodes[1].has(me, "newest"));
        assert_eq!(peer.received.len(), 1, "{:?}", peer.received);
        // It goes, comes back and hears it again, without anybody sending anything.
        for _ in 0..3 {
            drop(peer);
            for _ in 0..10 {
                node.turn();
            }
            peer = Node::new(&ensemble(other, &text));
            run_until(&mut [&mut node, &mut peer], |nodes| nodes[1].has(me, "newest"));
        }
        assert!(node.received.is_empty());
    }
}

#[test]
fn connection_from_a_higher_id_is_kept_and_replaces_the_previous_one() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut first = FakePeer::connect(&node, &initial_message(3, 1));
    first.0.write_all(&framed("one")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(3, "one"));
    node.send(3, "hello");
    assert_eq!(first.message(&mut node), "hello");
    let mut second = FakePeer::connect(&node, &initial_message(3, 1));
    assert_eq!(second.message(&mut node), "hello");
    run_until(&mut [&mut node], |_| first.is_closed());
    node.send(3, "there");
    assert_eq!(second.message(&mut node), "there");
}

#[test]
fn lower_id_is_dialled_back_at_its_configured_or_announced_address() {
    let [own, configured, announced] = ports::<3>();
    let text = format!(
        "server.2=127.0.0.1:1:{configured}\nserver.3=127.0.0.1:1:{own}\nserver.5=127.0.0.1:1:2\n"
    );
    for (sid, port) in [(2, configured), (1, announced)] {
        let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let mut node = Node::new(&ensemble(3, &text));
        let mut caller = FakePeer::connect(&node, &initial_message(sid, port));
        let mut back = FakePeer::accept(&mut node, &listener);
        assert_eq!(back.read(&mut node, initial_message(3, own).len()), initial_message(3, own));
        run_until(&mut [&mut node], |_| caller.is_closed());
        back.0.write_all(&framed("hi")).unwrap();
        run_until(&mut [&mut node], |nodes| nodes[0].has(sid, "hi"));
        // It connects again, which replaces the old connection.
        let _caller = FakePeer::connect(&node, &initial_message(sid, port));
        let mut again = FakePeer::accept(&mut node, &listener);
        again.read(&mut node, initial_message(3, own).len());
        run_until(&mut [&mut node], |_| back.is_closed());
        node.send(sid, "yes");
        assert_eq!(again.message(&mut node), "yes");
    }
}

#[test]
fn lower_id_sends_its_initial_message_and_disconnects() {
    let [own, other] = ports::<2>();
    let listener = TcpListener::bind(("127.0.0.1", other)).unwrap();
    let mut node = Node::new(&ensemble(1, &lines(&[own, other])));
    node.send(2, "vote");
    let mut called = FakePeer::accept(&mut node, &listener);
    assert_eq!(called.read(&mut node, initial_message(1, own).len()), initial_message(1, own));
    run_until(&mut [&mut node], |_| called.is_closed());
    // More to say is no reason to call again at once; the message goes when the other has
    // connected.
    node.send(2, "newer");
    node.turn();
    assert!(listener.accept().is_err());
    let mut back = FakePeer::connect(&node, &initial_message(2, other));
    assert_eq!(back.message(&mut node), "newer");
}

#[test]
fn disconnected_voter_is_dialled_without_a_notification_and_an_observer_is_not() {
    let [low, high, observer] = ports();
    let observer_port = TcpListener::bind(("127.0.0.1", observer)).unwrap();
    let members = format!("{}server.3=127.0.0.1:1:{observer}:observer\n", lines(&[low, high]));

    for (id, other) in [(1, 2), (2, 1)] {
        let mut node = Node::new(&ensemble(id, &members));
        // An hour of refused dials does not make the pause longer.
        for _ in 0..60 {
            node.now_ms += 60_000;
            node.turn();
            node.turn();
        }

        // The clock of the other server stays short of its own first dial.
        let mut peer = Node::new(&ensemble(other, &members));
        node.now_ms += 10_000;
        let began_ms = node.now_ms;
        let begin = Instant::now();
        while !node.links.take_changes().iter().any(|it| it.is_up && it.peer == Sid(other)) {
            assert!(begin.elapsed() < TIMEOUT && node.now_ms < began_ms + 20_000, "not dialled");
            peer.now_ms = 1000;
            node.turn();
            peer.turn();
        }
    }

    observer_port.set_nonblocking(true).unwrap();
    assert_eq!(observer_port.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn voter_that_does_not_connect_back_is_dialled_ever_more_rarely() {
    let ports = ports::<2>();
    let listener = TcpListener::bind(("127.0.0.1", ports[1])).unwrap();
    let mut node = Node::new(&ensemble(1, &lines(&ports)));
    listener.set_nonblocking(true).unwrap();

    // The vote of an election that ended long ago.
    node.send(2, "vote");
    node.now_ms += 200_000;
    let mut dials = 0;
    for _ in 0..150 {
        node.now_ms += 2000;
        node.turn();
        node.turn();
        dials += listener.incoming().map_while(Result::ok).count();
    }
    assert!((3..=10).contains(&dials), "{dials}");
}

#[test]
fn peer_connects_and_disconnects_are_reported() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut changes = Vec::new();
    let fake = FakePeer::connect(&node, &initial_message(3, 1));
    let mut expect = |node: &mut Node, expected: &[(i64, bool)]| {
        let begin = Instant::now();
        while changes.len() < expected.len() {
            assert!(begin.elapsed() < TIMEOUT, "{changes:?}");
            node.turn();
            changes.extend(
                node.links.take_changes().into_iter().map(|change| (change.peer.0, change.is_up)),
            );
        }
        assert_eq!(changes, expected);
        changes.clear();
    };
    expect(&mut node, &[(3, true)]);
    // Another connection of the same server is no end.
    let again = FakePeer::connect(&node, &initial_message(3, 1));
    expect(&mut node, &[(3, true)]);
    drop(fake);
    drop(again);
    expect(&mut node, &[(3, false)]);
    // One who could never be reached has not gone.
    node.send(2, "hello");
    for _ in 0..20 {
        node.turn();
    }
    assert_eq!(node.links.take_changes(), []);
}

#[test]
fn fragmented_messages_are_reassembled() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let big = "x".repeat(100_000);
    let mut all = initial_message(3, 1);
    all.extend(framed("small"));
    all.extend(framed(&big));
    all.extend(framed("end"));
    let mut fake = FakePeer::connect(&node, &[]);
    fake.0.set_nodelay(true).unwrap();
    for (index, piece) in all.chunks(1).take(60).chain(all[60..].chunks(30_000)).enumerate() {
        fake.0.set_nonblocking(false).unwrap();
        fake.0.write_all(piece).unwrap();
        if index % 2 == 0 {
            node.turn();
        }
    }
    run_until(&mut [&mut node], |nodes| nodes[0].has(3, "end"));
    assert!(node.has(3, "small") && node.has(3, &big));
    assert_eq!(node.received.len(), 3);
}

#[test]
fn legacy_and_anonymous_peers_are_accepted() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    // Before 3.5: the number alone.
    let mut old = FakePeer::connect(&node, &2i64.to_be_bytes());
    old.0.write_all(&framed("old")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(2, "old"));
    // Several addresses, whatever our own configuration says.
    let several =
        [HostPort { host: "a".to_owned(), port: 1 }, HostPort { host: "b".to_owned(), port: 2 }];
    let mut fake = FakePeer::connect(
        &node,
        &InitialMessage { sid: Sid(3), addresses: several.to_vec() }.encode(true),
    );
    fake.0.write_all(&framed("several")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(3, "several"));
    // Each gets a number below zero and is called back.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for sid in [-1, -2] {
        let _fake = FakePeer::connect(
            &node,
            &initial_message(i64::MAX, listener.local_addr().unwrap().port()),
        );
        let mut back = FakePeer::accept(&mut node, &listener);
        back.read(&mut node, initial_message(1, 12345).len());
        back.0.write_all(&framed("observer")).unwrap();
        run_until(&mut [&mut node], |nodes| nodes[0].has(sid, "observer"));
    }
}

#[test]
fn malformed_input_closes_only_its_own_connection() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut good = FakePeer::connect(&node, &initial_message(3, 1));
    let with = |tail: &[u8]| [&initial_message(2, 1)[..], tail].concat();
    let raw = |version: i64, length: i32, text: &[u8]| {
        [&version.to_be_bytes()[..], &2i64.to_be_bytes(), &length.to_be_bytes(), text].concat()
    };
    for bytes in [
        raw(-65537, 3, b"a:1"),
        raw(-65536, 0, b""),
        raw(-65536, -1, b""),
        raw(-65536, 2049, b""),
        raw(-65536, 3, b"aaa"),
        raw(-65536, 3, b"\xff\xff\xff"),
        initial_message(1, 1),
        with(&[0, 0, 0, 0]),
        with(&[0xff; 4]),
        with(&(512 * 1024 + 1u32).to_be_bytes()),
        b"GET / HTTP/1.1\r\n\r\n".iter().map(|byte| byte | 0x80).collect(),
    ] {
        let mut fake = FakePeer::connect(&node, &bytes);
        run_until(&mut [&mut node], |_| fake.is_closed());
    }
    // One that goes away in the middle.
    drop(FakePeer::connect(&node, &initial_message(2, 1)[..15]));
    good.0.write_all(&framed("still here")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(3, "still here"));
    node.send(3, "me too");
    assert_eq!(good.message(&mut node), "me too");
    assert_eq!(node.received.len(), 1);
}

#[test]
fn unidentified_connection_times_out() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut silent = FakePeer::connect(&node, &[]);
    let mut slow = FakePeer::connect(&node, &initial_message(3, 1)[..1]);
    let mut known = FakePeer::connect(&node, &initial_message(2, 1));
    known.0.write_all(&framed("known")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(2, "known"));
    // A byte now and then does not help: the limit is tickTime times syncLimit for all of it.
    let begin = node.now_ms;
    for (index, byte) in initial_message(3, 1)[1..5].iter().enumerate() {
        node.now_ms = begin + 900 * (index as u64 + 1);
        slow.0.write_all(&[*byte]).unwrap();
        node.turn();
        assert!(!slow.is_closed() && !silent.is_closed());
    }
    node.now_ms = begin + 4000;
    run_until(&mut [&mut node], |_| silent.is_closed());
    run_until(&mut [&mut node], |_| slow.is_closed());
    assert!(!known.is_closed());
}

#[test]
fn flood_of_unidentified_connections_does_not_block_a_member() {
    let _budget = crate::lock_descriptor_budget();
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut flood = Vec::new();
    for _ in 0..300 {
        flood.push(FakePeer::connect(&node, &[0xff]));
        node.turn();
    }
    let mut fake = FakePeer::connect(&node, &initial_message(3, 1));
    fake.0.write_all(&framed("in")).unwrap();
    run_until(&mut [&mut node], |nodes| nodes[0].has(3, "in"));
    let open = flood.iter_mut().filter_map(|fake| (!fake.is_closed()).then_some(())).count();
    assert!(open <= 64, "{open}");
}

#[test]
fn receive_queue_is_bounded() {
    let mut node = Node::new(&ensemble(1, &lines(&ports::<3>())));
    let mut fake = FakePeer::connect(&node, &initial_message(3, 1));
    node.turn();
    let all: Vec<u8> = (0..1000).flat_map(|count| framed(&format!("{count:04}"))).collect();
    fake.0.set_nonblocking(false).unwrap();
    fake.0.write_all(&all).unwrap();
    let mut max = 0;
    run_until(&mut [&mut node], |nodes| {
        max = max.max(nodes[0].received.len());
        nodes[0].has(3, "0999")
    });
    // The newest are there, in order, at most a hundred of a turn.
    let last: Vec<String> = node
        .received
        .iter()
        .rev()
        .take(50)
        .map(|(_, bytes)| String::from_utf8(bytes.to_vec()).unwrap())
        .collect();
    assert_eq!(last, (950..1000).rev().map(|count| format!("{count:04}")).collect::<Vec<_>>());
}

#[test]
fn binding_a_port_in_use_is_retried_and_then_stops_the_server() {
    let [port] = ports();
    let occupier = TcpListener::bind(("127.0.0.1", port)).unwrap();
    for (more, attempts) in
        [("", 3), ("electionPortBindRetry=5\n", 5), ("electionPortBindRetry=-1\n", 3)]
    {
        let mut node = Node::new(&ensemble(1, &format!("{}{more}", lines(&[port, 2, 3]))));
        for attempt in 1..attempts {
            assert_eq!(node.links.failure(), None, "{more} {attempt}");
            node.now_ms += 1000;
            node.turn();
        }
        let failure = node.links.failure().unwrap_or_else(|| panic!("{more}: it goes on"));
        assert_eq!(failure.exit_code, 14);
        assert!(failure.message.contains(&format!("127.0.0.1:{port}")), "{}", failure.message);
    }
    let mut node =
        Node::new(&ensemble(1, &format!("{}electionPortBindRetry=0\n", lines(&[port, 2, 3]))));
    for _ in 0..50 {
        node.now_ms += 1000;
        node.turn();
        assert_eq!((node.links.failure(), node.links.listening().count()), (None, 0));
    }
    drop(occupier);
    node.now_ms += 1000;
    run_until(&mut [&mut node], |nodes| nodes[0].links.listening().count() == 1);
}

#[test]
fn host_names_are_resolved_and_all_addresses_are_tried() {
    let [own, dead, other] = ports::<3>();
    let listener = TcpListener::bind(("127.0.0.1", other)).unwrap();
    let text = format!(
        "multiAddress.enabled=true\nserver.1=localhost:1:{dead}|127.0.0.1:1:{other}|no.such.host.\
         invalid:1:3\nserver.2=localhost:1:{own}\n"
    );
    let mut node = Node::new(&ensemble(2, &text));
    run_until(&mut [&mut node], |nodes| {
        nodes[0].links.listening().any(|address| address.port() == own)
    });
    node.send(1, "hello");
    let mut called = FakePeer::accept(&mut node, &listener);
    let initial_message = InitialMessage {
        sid: Sid(2),
        addresses: vec![HostPort { host: "localhost".to_owned(), port: own }],
    }
    .encode(true);
    assert_eq!(called.read(&mut node, initial_message.len()), initial_message);
    assert_eq!(called.message(&mut node), "hello");
}

#[test]
fn listeners_honour_listen_on_all_ips_and_follow_reconfiguration() {
    let [first, second] = ports::<2>();
    let ensemble = ensemble(
        1,
        &format!(
            "quorumListenOnAllIPs=true\nserver.1=192.0.2.1:1:{first}\nserver.2=127.0.0.1:1:2\n"
        ),
    );
    let mut node = Node::new(&ensemble);
    // A connection of another test may hold the port for a moment.
    run_until(&mut [&mut node], |nodes| nodes[0].links.listening().next().is_some());
    assert!(node.address().ip().is_unspecified() && node.address().port() == first);
    let mut moved = ensemble.config.clone();
    moved.members.get_mut(&Sid(1)).unwrap().addresses[0].election_port = second;
    node.links.set_config(node.poll.registry(), &moved, None);
    run_until(&mut [&mut node], |nodes| {
        nodes[0].links.listening().any(|address| address.port() == second)
    });
    assert!(TcpStream::connect(("127.0.0.1", first)).is_err());
}

/// As when hundreds of observers start together and the server gets no processor time for a while.
#[test]
fn hundreds_of_simultaneous_peers_are_all_answered() {
    let _budget = crate::lock_descriptor_budget();
    let mut node = Node::new(&ensemble(1, &lines(&ports::<2>())));
    let mut callers: Vec<FakePeer> = (100..300)
        .map(|sid| {
            let mut bytes = initial_message(sid, 1);
            bytes.extend(framed("vote"));
            FakePeer::connect(&node, &bytes)
        })
        .collect();
    let begin = Instant::now();
    while !callers.is_empty() {
        assert!(begin.elapsed() < TIMEOUT, "{} were not heard", callers.len());
        node.turn();
        for (sid, _) in std::mem::take(&mut node.received) {
            node.send(sid.0, "answer");
        }
        callers.retain_mut(|caller| {
            let mut answer = [0; 16];
            match caller.0.read(&mut answer) {
                Ok(count) => {
                    assert_eq!(answer[..count], framed("answer"), "closed unheard");
                    false
                }
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
                    true
                }
            }
        });
    }
}
