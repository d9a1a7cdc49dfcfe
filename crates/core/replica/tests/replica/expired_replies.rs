//! A leader only reports a session as unknown after a quorum has confirmed that it still leads. A
//! newer leader may have created the session.

use bytes::Bytes;
use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_proto::{OpCode, SessionId, Zxid};
use oxkeeper_replica::core::{Core, CoreOptions, Input, Output};
use oxkeeper_replica::execution::inbox::Item;
use oxkeeper_replica::wire::request::{ConnId, Now};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::packet::{self, LearnerInfo, PROTOCOL_VERSION, RequestData, RequestEncoder};
use oxkeeper_zab::{
    Config, DiskStep, DurableState, LinkId, Packet, PacketKind, Peer, PeerOptions, PeerState,
    PeerStep, Sid, encode_notification,
};
use std::sync::Arc;

const CONNECTION: ConnId = ConnId { front: 0, slot: 0, generation: 0 };
const FOLLOWER: LinkId = LinkId(1);

struct Leader {
    core: Core,
    tree: Tree,
    now: Now,
}

impl Leader {
    /// Creates server 3 of an ensemble of three as the leader of server 1.
    fn with_one_follower() -> Self {
        Self::with_followers(&[Sid(1)])
    }

    /// Creates server 3 as the leader of the smallest possible majority. Each follower's link has
    /// the number of its server.
    fn with_followers(followers: &[Sid]) -> Self {
        let options = CoreOptions::new(1000, 3);
        let (tree, now) = (
            Tree::new(TreeOptions::default()),
            Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 },
        );
        let members: Vec<String> = (1..=2 * followers.len() + 1)
            .map(|sid| format!("server.{sid}=127.0.0.{sid}:1:2"))
            .collect();
        let config = Config::parse(&members.join("\n")).expect("members");
        let durable = DurableState::default();
        let peer_options =
            PeerOptions { bootstrap_timeout_ms: Some(0), ..PeerOptions::new(Sid(3)) };
        let peer = Peer::member(peer_options, config, durable, now.mono_ms);
        let schemes =
            Arc::new(Schemes::new(&SchemeOptions::default()).expect("the default schemes exist"));
        let core = Core::member(options, schemes, peer, &tree, now);
        let mut leader = Self { core, tree, now };

        for &from in followers {
            let message = encode_notification(PeerState::Looking, Sid(3), 0, 1, 0, "version=0");
            leader.handle(Input::Notification { from, message });
        }
        leader.now.mono_ms += 5_000;
        leader.handle(Input::Tick);

        for &sid in followers {
            leader.handle(Input::LinkUp { link: link_of(sid) });
            let info = LearnerInfo {
                sid: Some(sid.0),
                protocol_version: PROTOCOL_VERSION,
                config_version: Some(0),
                is_oxkeeper: false,
                summary: None,
                supports_leases: false,
                supports_probes: false,
                supports_cumulative_commits: false,
                supports_digest_polls: false,
                supports_session_key: false,
            };
            let packet = Packet::with_data(PacketKind::FOLLOWERINFO, Zxid::ZERO, info.encode());
            leader.handle(Input::Packet { link: link_of(sid), packet });
        }

        let epoch_ack =
            Packet::with_data(PacketKind::ACKEPOCH, Zxid::ZERO, Bytes::from_static(&[0; 4]));
        let ack = Packet::new(PacketKind::ACK, Zxid::new(1, 0));
        let mut outputs = Vec::new();
        for packet in [&epoch_ack, &ack, &ack] {
            for &sid in followers {
                let input = Input::Packet { link: link_of(sid), packet: packet.clone() };
                outputs.extend(leader.handle(input));
            }
        }
        assert!(sent(&outputs).contains(&PacketKind::UPTODATE), "{outputs:?}");
        leader
    }

    /// Passes an input to the core and returns its outputs. Disk steps complete at once.
    fn handle(&mut self, input: Input) -> Vec<Output> {
        self.core.handle(self.now, &self.tree, input);
        let mut outputs = Vec::new();
        while let Some(output) = self.core.poll() {
            if let Output::Disk(DiskStep::Barrier(step)) = output {
                self.core.handle(self.now, &self.tree, Input::Done { step });
            }
            outputs.push(output);
        }
        outputs
    }

    fn receive(&mut self, packet: Packet) -> Vec<Output> {
        self.handle(Input::Packet { link: FOLLOWER, packet })
    }
}

fn link_of(sid: Sid) -> LinkId {
    LinkId(sid.0.cast_unsigned())
}

fn sent(outputs: &[Output]) -> Vec<PacketKind> {
    let kind = |output: &Output| match output {
        Output::Peer(PeerStep::Send { packet, .. }) => Some(packet.kind),
        _ => None,
    };
    outputs.iter().filter_map(kind).collect()
}

/// Returns the sessions in the answers to clients of this server.
fn answered_sessions(outputs: &[Output]) -> Vec<SessionId> {
    let session = |output: &Output| match output {
        Output::Front { item: Item::Session { session, .. }, .. } => Some(*session),
        _ => None,
    };
    outputs.iter().filter_map(session).collect()
}

#[test]
fn session_expiry_is_reported_to_a_client_only_after_a_quorum_confirms_the_leader() {
    let mut leader = Leader::with_one_follower();
    let before_confirmation = leader.handle(Input::ReopenSession {
        connection: CONNECTION,
        session: SessionId(0x77),
        timeout_ms: 4000,
    });
    assert_eq!(
        (answered_sessions(&before_confirmation), sent(&before_confirmation)),
        (vec![], vec![PacketKind::PING])
    );
    let confirmed = leader.receive(Packet::new(PacketKind::PING, Zxid::new(1, 0)));
    assert_eq!(answered_sessions(&confirmed), [SessionId::NONE]);
}

#[test]
fn session_expiry_is_reported_to_a_follower_only_after_a_quorum_confirms_the_leader() {
    let mut leader = Leader::with_followers(&[Sid(1), Sid(2)]);
    let data = packet::encode_revalidate(SessionId(0x77), 4000);
    let before_confirmation =
        leader.receive(Packet::with_data(PacketKind::REVALIDATE, Zxid(-1), data));
    assert_eq!(sent(&before_confirmation), [PacketKind::PING, PacketKind::PING]);

    // The follower that asks counts only once.
    let ping = Packet::new(PacketKind::PING, Zxid::new(1, 0));
    assert_eq!(sent(&leader.receive(ping.clone())), []);

    let confirmed = leader.handle(Input::Packet { link: link_of(Sid(2)), packet: ping });
    assert_eq!(sent(&confirmed), [PacketKind::REVALIDATE]);
}

#[test]
fn a_follower_that_revalidates_a_session_completes_the_quorum_of_three_voters() {
    let mut leader = Leader::with_one_follower();
    let data = packet::encode_revalidate(SessionId(0x77), 4000);
    let outputs = leader.receive(Packet::with_data(PacketKind::REVALIDATE, Zxid(-1), data));
    assert_eq!(sent(&outputs), [PacketKind::REVALIDATE]);
}

/// A Java follower with observers assigns the answers to its requests in order.
#[test]
fn session_revalidations_are_answered_in_request_order() {
    let mut leader = Leader::with_one_follower();
    let (alive, dead) = (SessionId(0x0100_0000_0000_0001), SessionId(0x77));
    let body = Bytes::copy_from_slice(&4000i32.to_be_bytes());
    let request = RequestData { session: alive, cxid: 0, op: OpCode::CREATE_SESSION, body };
    leader.receive(RequestEncoder::default().encode(&request, None));
    let mut outputs = Vec::new();
    for session in [alive, dead, alive, dead] {
        outputs.extend(leader.receive(Packet::with_data(
            PacketKind::REVALIDATE,
            Zxid(-1),
            packet::encode_revalidate(session, 4000),
        )));
    }
    leader.handle(Input::LogSynced { through: Zxid::new(1, 1) });
    outputs.extend(leader.receive(Packet::new(PacketKind::ACK, Zxid::new(1, 1))));
    let answers = |outputs: &[Output]| -> Vec<(SessionId, bool)> {
        let answer = |output: &Output| match output {
            Output::Peer(PeerStep::Send { packet, .. })
                if packet.kind == PacketKind::REVALIDATE =>
            {
                packet::decode_revalidated(packet.data.as_ref())
            }
            _ => None,
        };
        outputs.iter().filter_map(answer).collect()
    };
    assert_eq!(answers(&outputs)[..1], [(alive, true)], "nothing is in doubt yet");
    for _ in 0..4 {
        outputs.extend(leader.receive(Packet::new(PacketKind::PING, Zxid::new(1, 1))));
    }
    assert_eq!(answers(&outputs), [(alive, true), (dead, false), (alive, true), (dead, false)]);
}

#[test]
fn a_deposed_leader_does_not_report_a_session_as_expired() {
    let mut leader = Leader::with_one_follower();
    leader.handle(Input::ReopenSession {
        connection: CONNECTION,
        session: SessionId(0x77),
        timeout_ms: 4000,
    });
    let mut outputs = leader.handle(Input::LinkDown { link: FOLLOWER });
    for _ in 0..20 {
        leader.now.mono_ms += 1_000;
        outputs.extend(leader.handle(Input::Tick));
    }
    assert_eq!(answered_sessions(&outputs), []);
    assert!(
        outputs.iter().any(|output| matches!(output, Output::Serve(_))),
        "it has given up: {outputs:?}"
    );
}
