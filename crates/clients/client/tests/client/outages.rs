//! What the user of a client sees while DNS or the servers are unavailable.

use crate::common::{OwnedOutput, SESSION, TIMEOUT_MS, TestClient, options};
use oxkeeper_client::{ConnectString, Input, Operation, State};
use oxkeeper_proto::{ErrorCode, OpCode};
use std::net::SocketAddr;
use std::num::NonZeroU32;

const GET: Operation<'_> = Operation::GetData { path: b"/a", watch: None };

fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn states(world: &mut TestClient) -> Vec<State> {
    let state = |seen| if let OwnedOutput::Session(state, _) = seen { Some(state) } else { None };
    world.outputs.drain(..).filter_map(state).collect()
}

fn failed(tag: u64, error: ErrorCode) -> OwnedOutput {
    OwnedOutput::Completed(tag, error.0, vec![])
}

/// Returns a client that is connected to the first of two names and awaits another lookup.
fn looking_up() -> TestClient {
    let mut world = TestClient::new(options("one:1,two:2"));
    world.input(Input::Resolved(vec![vec![address(1)], vec![address(2)]]));
    world.accept(SESSION, false);
    world.outputs.clear();
    world.advance_to_next_timer();
    assert_eq!(world.next(), OwnedOutput::Resolve(2));
    world
}

fn move_to(world: &mut TestClient, hosts: &str) {
    let hosts = ConnectString::hosts_like_c(hosts.as_bytes()).unwrap();
    world.client.set_servers(world.now_ms, hosts);
    world.advance(0);
}

#[test]
fn a_failed_dns_lookup_keeps_the_last_addresses_and_host_name() {
    for answer in [vec![vec![], vec![address(2)]], vec![vec![], vec![]], vec![]] {
        let mut world = looking_up();
        world.input(Input::Resolved(answer));
        world.assert_no_output();
        assert_eq!(world.client.host_of(address(1)), "one");
    }
}

#[test]
fn a_reused_address_belongs_to_the_name_that_resolves() {
    let mut world = looking_up();
    world.input(Input::Resolved(vec![vec![address(2)], vec![]]));
    assert_eq!(world.client.host_of(address(2)), "one");
}

#[test]
fn a_stale_address_is_tried_after_the_others_and_briefly() {
    let mut world = TestClient::new(options("one:1,two:2,three:3"));
    world.input(Input::Resolved(vec![vec![address(1)], vec![address(2)], vec![address(3)]]));
    world.accept(SESSION, false);
    world.link_down();
    world.advance(0);
    world.input(Input::Resolved(vec![vec![address(1)], vec![], vec![address(3)]]));
    for (port, limit_ms) in [(3, TIMEOUT_MS / 3), (2, TIMEOUT_MS / 10)] {
        assert_eq!(world.outputs.back(), Some(&OwnedOutput::Connect(address(port))));
        assert_eq!(world.client.next_timer_ms(), Some(world.now_ms + limit_ms));
        world.link_down();
        world.advance(0);
    }
}

#[test]
fn a_hanging_lookup_delays_neither_pings_nor_failover() {
    let mut world = looking_up();
    for _ in 0..9 {
        assert_eq!(world.sent_headers(), [(-2, OpCode::PING)]);
        world.reply(-2, 0, ErrorCode::OK, &[]);
        world.advance_to_next_timer();
    }
    world.link_down();
    world.advance(0);
    world.advance(0);
    assert_eq!(world.outputs.back(), Some(&OwnedOutput::Connect(address(2))));
}

#[test]
fn failed_or_hung_rebalancing_reports_one_disconnect_in_time() {
    let failures: [fn(&mut TestClient); 5] = [
        TestClient::link_down,
        |_| {},
        |world| world.input(Input::LinkUp),
        |world| move_to(world, "127.0.0.1:3"),
        |world| world.client.set_servers(world.now_ms, Vec::new()),
    ];
    for failure in failures {
        let mut world = TestClient::open("127.0.0.1:1");
        world.advance(TIMEOUT_MS / 2);
        move_to(&mut world, "127.0.0.1:2");
        failure(&mut world);
        while world.client.next_timer_ms().is_some_and(|due_ms| due_ms <= TIMEOUT_MS * 2 / 3) {
            world.advance_to_next_timer();
        }
        assert_eq!(states(&mut world), [State::Connecting]);
        world.advance(TIMEOUT_MS);
        assert_eq!(states(&mut world), []);
    }
}

#[test]
fn client_side_expiry_is_opt_in_and_needs_an_established_session() {
    for (has_session, is_enabled) in [(true, true), (true, false), (false, true)] {
        let mut world = TestClient::new(options("127.0.0.1:1"));
        world.client.set_client_side_expiry(is_enabled);
        if has_session {
            world.accept(SESSION, false);
            world.advance(1000);
            world.event(1, "/heard");
        }
        while !world.client.state().is_over() && world.now_ms < 5 * TIMEOUT_MS {
            world.advance_to_next_timer();
        }
        let expired_ms = states(&mut world).contains(&State::Expired).then_some(world.now_ms);
        assert_eq!(expired_ms, (has_session && is_enabled).then_some(1000 + TIMEOUT_MS * 4 / 3));
    }
}

#[test]
fn an_overdue_request_times_out_and_is_not_sent_later() {
    for mut world in [TestClient::open("127.0.0.1:1"), TestClient::new(options("127.0.0.1:1"))] {
        world.client.set_request_timeout_ms(NonZeroU32::new(500));
        for tag in [1, 2] {
            world.advance(100);
            world.submit(tag, &GET).unwrap();
        }
        world.advance_to_next_timer();
        assert_eq!(world.now_ms, 600);
        world.outputs.retain(|seen| matches!(seen, OwnedOutput::Completed(..)));
        assert_eq!(world.next(), failed(1, ErrorCode::REQUEST_TIMEOUT));
        assert_eq!(world.next(), failed(2, ErrorCode::CONNECTION_LOSS));
        world.advance(100);
        world.accept(SESSION, false);
        assert_eq!(world.sent_headers(), []);
    }
}
