//! Measures the memory of an idle TLS connection.

mod tls {
    pub(crate) mod common;
}

use tls::common;

use common::context;
use oxkeeper_tls::{Family, Phase, PortMode, Side};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

#[test]
fn idle_tls_session_uses_little_memory() {
    const SESSIONS: usize = 50;
    let stores = [("ssl.keyStore.location", "server.pem"), ("ssl.trustStore.location", "ca.pem")];
    let server = context(Family::Client, Side::Server, &stores);
    let client = context(
        Family::Client,
        Side::Client,
        &[("ssl.keyStore.location", "client.pem"), stores[1]],
    );
    let open = || {
        let (mut accepted, mut dialled) =
            (server.accept(PortMode::Tls, &[]), client.dial(&["localhost"]));
        let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
        dialled.receive(&mut [], &mut plain, &mut to_server).unwrap();
        while !to_server.is_empty() {
            accepted
                .receive(&mut std::mem::take(&mut to_server), &mut plain, &mut to_client)
                .unwrap();
            dialled
                .receive(&mut std::mem::take(&mut to_client), &mut plain, &mut to_server)
                .unwrap();
        }
        assert_eq!(accepted.phase(), Phase::Open);
        accepted
    };
    // What is made once is made now, and the cache of sessions is full.
    for _ in 0..300 {
        drop(open());
    }
    let before = ALLOCATOR.current_usage();
    let sessions: Vec<_> = (0..SESSIONS).map(|_| open()).collect();
    let bytes = (ALLOCATOR.current_usage() - before) / sessions.len();
    println!("{bytes} bytes");
    assert!(bytes < 6000, "{bytes} bytes");
}
