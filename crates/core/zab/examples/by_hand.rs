//! Drives one `Peer` by hand: it elects itself, promises an epoch and commits a transaction, and
//! each of its outputs is printed before it is executed.
//! `cargo run -p oxkeeper-zab --example by_hand`.

use bytes::Bytes;
use oxkeeper_zab::{Config, DiskStep, DurableState, Input, Member, Output, Peer, PeerOptions, Sid};

fn main() {
    let config = Config::majority([(Sid(1), Member::participant("localhost", 2888, 3888))].into());
    let mut peer = Peer::member(PeerOptions::new(Sid(1)), config, DurableState::default(), 0);

    // An election ends when a vote has stood unchallenged for a while: only time has to pass.
    let mut now_ms = 0;
    while !peer.is_serving() {
        execute(&mut peer, now_ms);
        now_ms = peer.next_timer_ms().unwrap_or(now_ms);
        peer.handle(now_ms, Input::Tick);
    }
    println!("-- leading in epoch {} after {now_ms} ms", peer.epoch());

    let zxid = peer.next_zxid();
    peer.handle(
        now_ms,
        Input::Propose {
            zxid,
            payload: Bytes::from_static(b"any bytes: only a reconfig is decoded"),
        },
    );
    execute(&mut peer, now_ms);
    assert_eq!(peer.last_committed(), zxid);
}

/// Executes what the peer asks for, in order. A server would write files and send packets here.
fn execute(peer: &mut Peer, now_ms: u64) {
    while let Some(output) = peer.poll() {
        println!("{output:?}");
        match output {
            // Nothing commits before the log is durable.
            Output::Append { zxid, .. } => peer.handle(now_ms, Input::LogSynced { through: zxid }),
            // All disk work asked for before the barrier is durable.
            Output::Disk(DiskStep::Barrier(step)) => peer.handle(now_ms, Input::Done { step }),
            _ => {}
        }
    }
}
