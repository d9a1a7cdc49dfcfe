//! How long the client waits for each address.

use crate::common::{OwnedOutput, SESSION, TIMEOUT_MS, TestClient, options};
use oxkeeper_client::{Input, Operation, Options, State, SubmitError};
use oxkeeper_proto::{ErrorCode, OpCode};

const READ_TIMEOUT_MS: u64 = TIMEOUT_MS * 2 / 3;

fn addresses(count: u64) -> Options {
    let hosts: Vec<String> = (1..=count).map(|port| format!("127.0.0.1:{port}")).collect();
    options(&hosts.join(","))
}

/// Advances to the next attempt, and returns its port and its time limit.
fn next_attempt(world: &mut TestClient) -> (u16, u64) {
    loop {
        match world.outputs.pop_front() {
            Some(OwnedOutput::Connect(address)) => {
                return (address.port(), world.client.next_timer_ms().unwrap() - world.now_ms);
            }
            Some(_) => {}
            None => world.advance_to_next_timer(),
        }
    }
}

#[test]
fn addresses_share_the_session_timeout_in_the_first_round_of_each_outage() {
    for (count, share_ms) in [(1, READ_TIMEOUT_MS), (2, 3000), (5, 1200), (100, 60)] {
        let mut world = TestClient::new(addresses(count));
        for _outage in 0..2 {
            for limit_ms in [share_ms, READ_TIMEOUT_MS] {
                for _ in 0..count {
                    assert_eq!(next_attempt(&mut world).1, limit_ms, "{count} addresses");
                }
            }
            world.accept(SESSION, false);
        }
    }
}

#[test]
fn any_byte_extends_the_limit_but_an_accepted_connection_does_not() {
    for (tls, answer) in
        [(false, Input::Received(&[0])), (true, Input::Received(&[])), (true, Input::TlsUp)]
    {
        let mut world = TestClient::new(Options { tls, ..addresses(5) });
        world.input(Input::LinkUp);
        assert_eq!(next_attempt(&mut world), (1, TIMEOUT_MS / 5));
        world.input(answer);
        assert_eq!(world.client.next_timer_ms(), Some(READ_TIMEOUT_MS));
        assert_eq!(next_attempt(&mut world), (2, TIMEOUT_MS / 5));
    }
}

#[test]
fn read_only_client_leaves_a_silent_read_write_server_early() {
    let mut world = TestClient::new(Options { can_be_read_only: true, ..addresses(3) });
    world.accept(SESSION, true);
    assert_eq!(world.client.state(), State::ReadOnly);
    world.outputs.clear();
    world.advance_to_next_timer();
    world.input(Input::Probed { is_read_write: true });
    assert_eq!(next_attempt(&mut world), (2, TIMEOUT_MS / 3));
}

/// A new leader restarts the session timeout, so the session survives whenever the election ends.
#[test]
fn electing_servers_are_retried_within_the_session_timeout_despite_silent_ones() {
    for silent in [[1, 2], [2, 3], [1, 5], [2, 4], [4, 5]] {
        let mut world = TestClient::new(addresses(5));
        let mut tried_ms = 0;
        let mut long_waits = Vec::new();
        for _ in 0..40 {
            let (port, limit_ms) = next_attempt(&mut world);
            assert!(world.now_ms - tried_ms < TIMEOUT_MS, "{silent:?}");
            if !silent.contains(&port) {
                tried_ms = world.now_ms;
                world.link_down();
            } else if limit_ms == READ_TIMEOUT_MS {
                long_waits.push(port);
            }
        }
        assert!(silent.iter().all(|port| long_waits.contains(port)), "they may just be slow");
    }
}

#[test]
fn a_round_of_refusals_keeps_the_short_limit_for_servers_that_then_fall_silent() {
    let mut world = TestClient::new(addresses(5));
    for _ in 0..10 {
        next_attempt(&mut world);
        world.link_down();
    }
    for port in 1..=5 {
        assert_eq!(next_attempt(&mut world), (port, TIMEOUT_MS / 5));
    }
    assert_eq!(next_attempt(&mut world).1, READ_TIMEOUT_MS);
}

#[test]
fn refusing_servers_are_retried_before_the_first_long_wait() {
    let mut world = TestClient::new(addresses(3));
    for port in [1, 2, 3, 2] {
        assert_eq!(next_attempt(&mut world), (port, TIMEOUT_MS / 3));
        if port == 2 {
            world.link_down();
        }
    }
    assert_eq!(next_attempt(&mut world), (1, READ_TIMEOUT_MS));
}

const REQUEST: Operation<'_> = Operation::Raw { op: OpCode::SYNC, body: &[], watch: None };

/// Removes the outputs, and returns the tag and code of each completion.
fn completions(world: &mut TestClient) -> Vec<(u64, ErrorCode)> {
    let completion = |output| match output {
        OwnedOutput::Completed(tag, code, _) => Some((tag, ErrorCode(code))),
        _ => None,
    };
    world.outputs.drain(..).filter_map(completion).collect()
}

/// Returns a client whose request has waited through one short attempt, and that makes the next.
fn after_short_attempt(count: u64) -> TestClient {
    let mut world = TestClient::new(addresses(count));
    world.submit(1, &REQUEST).unwrap();
    world.advance(TIMEOUT_MS / count);
    world.advance(0);
    assert_eq!(completions(&mut world), []);
    world
}

#[test]
fn unsent_request_survives_a_short_attempt_and_later_refusals() {
    let mut world = after_short_attempt(2);
    world.link_down();
    world.advance_to_next_timer();
    world.accept(SESSION, false);
    assert_eq!(world.sent_headers(), [(1, OpCode::SYNC)]);

    // The limit for unsent requests no longer applies.
    world.advance(READ_TIMEOUT_MS - 1);
    world.reply(1, 1, ErrorCode::OK, &[]);
    assert_eq!(completions(&mut world), [(1, ErrorCode::OK)]);
}

#[test]
fn unsent_requests_and_credentials_fail_after_two_thirds_of_the_session_timeout() {
    for count in [1, 2, 3, 5, 100] {
        for is_auth in [false, true] {
            let mut world = TestClient::new(addresses(count));
            if is_auth {
                world.client.add_auth(0, 1, b"digest", b"a:b").unwrap();
            } else {
                world.submit(1, &REQUEST).unwrap();
            }

            while world.now_ms < READ_TIMEOUT_MS {
                assert_eq!(completions(&mut world), [], "{count} addresses");
                world.advance_to_next_timer();
            }
            assert_eq!(world.now_ms, READ_TIMEOUT_MS);
            assert_eq!(completions(&mut world), [(1, ErrorCode::OPERATION_TIMEOUT)]);
        }
    }
}

#[test]
fn kept_request_can_be_cancelled_and_a_refusal_fails_the_next() {
    let mut world = after_short_attempt(5);
    world.client.fail_waiting(ErrorCode::SYSTEM_ERROR);
    world.submit(2, &REQUEST).unwrap();
    world.link_down();
    let expected = [(1, ErrorCode::SYSTEM_ERROR), (2, ErrorCode::CONNECTION_LOSS)];
    assert_eq!(completions(&mut world), expected);
}

#[test]
fn tls_error_fails_a_kept_request() {
    let mut world = after_short_attempt(5);
    world.input(Input::LinkDown { errno: 0, reason: "unknown CA", tls: true });
    assert_eq!(completions(&mut world), [(1, SubmitError::TLS)]);
}
