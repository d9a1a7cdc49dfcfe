//! Compares the record layer of this crate with that of rustls, on the server's side: the time for
//! a small request and its reply, and the memory of an idle connection. It also times the server's
//! part of a handshake.
//!
//!     cargo run --release -p oxkeeper-tls --example records

use oxkeeper_net::RecordLayer;
use oxkeeper_tls::{Context, Family, Options, PortMode, Records, Session, Side};
use std::hint::black_box;
use std::time::{Duration, Instant};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../keystore/tests/stores/");
const CONNECTIONS: usize = 2000;
/// The fastest of so many rounds counts, so that other processes do not.
const ROUNDS: usize = 500;
const READS: usize = 200;
/// A `getData`, and its reply with 100 bytes.
const REQUEST: [u8; 40] = [1; 40];
const REPLY: [u8; 192] = [2; 192];

fn main() {
    let (server, client) =
        (context(Side::Server, "server.pem"), context(Side::Client, "client.pem"));
    let connect = || connect(&server, &client);
    let handshake = (0..ROUNDS).map(|_| connect().2).min().unwrap_or_default();
    println!("a handshake: {} us", handshake.as_micros());
    let (mut session, peer, _) = connect();
    let mut plain = Vec::new();
    let rustls_layer = time(peer, |request, unsent| {
        plain.clear();
        session.receive(request, &mut plain, unsent).expect("a record");
        session.send(&REPLY, unsent).expect("an open session");
    });
    let (session, peer, _) = connect();
    let mut records = into_records(session);
    let oxkeeper_layer = time(peer, |request, unsent| {
        records.open(request).expect("a record");
        records.seal(&REPLY, unsent).expect("an open session");
    });
    println!("a read: {rustls_layer} ns with rustls, {oxkeeper_layer} ns with ours");
    // Both sets stay alive, so that neither gets the other's memory.
    let (oxkeeper_layer, _kept) = memory(|| Box::new(into_records(connect().0)));
    let (rustls_layer, _) = memory(|| Box::new(connect().0));
    println!(
        "an idle connection: {rustls_layer} bytes with rustls, {oxkeeper_layer} bytes with ours"
    );
}

fn context(side: Side, key: &str) -> Context {
    let lookup = |name: &str| match name {
        "ssl.keyStore.location" => Some(format!("{STORES}{key}")),
        "ssl.trustStore.location" => Some(format!("{STORES}ca.pem")),
        _ => None,
    };
    let options = Options::read(Family::Client, &lookup).expect("options");
    Context::open(options, side).expect("stores")
}

fn into_records(session: Session) -> Records {
    session.into_records().expect("an open session").records
}

/// Returns the server's end, the client's, and the time that the server has taken.
fn connect(server: &Context, client: &Context) -> (Session, Session, Duration) {
    let mut spent = Duration::ZERO;
    let (mut accepted, mut dialled) =
        (server.accept(PortMode::Tls, &[]), client.dial(&["localhost"]));
    let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    loop {
        let mut received = std::mem::take(&mut to_client);
        dialled.receive(&mut received, &mut plain, &mut to_server).expect("a handshake");
        if to_server.is_empty() {
            return (accepted, dialled, spent);
        }
        let mut received = std::mem::take(&mut to_server);
        let start = Instant::now();
        accepted.receive(&mut received, &mut plain, &mut to_client).expect("a handshake");
        spent += start.elapsed();
    }
}

/// Returns the nanoseconds of one call of `answer`.
fn time(mut peer: Session, mut answer: impl FnMut(&mut [u8], &mut Vec<u8>)) -> u128 {
    let mut unsent = Vec::new();
    let round = |_| {
        let mut requests = vec![Vec::new(); READS];
        for request in &mut requests {
            peer.send(&REQUEST, request).expect("a session");
        }
        let start = Instant::now();
        for request in &mut requests {
            unsent.clear();
            answer(request, &mut unsent);
            black_box(&unsent);
        }
        start.elapsed().as_nanos() / READS as u128
    };
    (0..ROUNDS).map(round).min().unwrap_or_default()
}

/// Returns by how many bytes the process grows for each connection, which includes what AWS-LC
/// allocates.
fn memory<T>(mut connect: impl FnMut() -> T) -> (usize, Vec<T>) {
    let resident = || {
        let status = std::fs::read_to_string("/proc/self/smaps_rollup").expect("Linux");
        let line = status.lines().find_map(|line| line.strip_prefix("Anonymous:")).expect("a line");
        line.trim_end_matches("kB").trim().parse::<usize>().expect("a number") * 1024
    };
    drop(connect());
    let before = resident();
    let all: Vec<T> = (0..CONNECTIONS).map(|_| connect()).collect();
    ((resident() - before) / CONNECTIONS, all)
}
