//! A learner tells the leader which connections have closed, so that a dead client's session need
//! not outlast that learner's lease. A session whose client may be connected keeps that protection.

use crate::ensemble::{Client, Ensemble, TICK_MS, ping};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::core::SliceLimits;

const TIMEOUT_MS: u64 = 30_000;
const REPORT_MS: u64 = TICK_MS / 2;
/// Less than two thirds of the timeout, so that a learner's reports prove nothing yet.
const SILENCE_MS: u64 = TIMEOUT_MS / 2;

/// Returns an ensemble, and a client of a follower that the leader knows.
fn with_client() -> (Ensemble, Client) {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let client = world.client(world.followers()[0], TIMEOUT_MS as i32);
    world.advance(2 * REPORT_MS);
    (world, client)
}

fn resume_on(world: &mut Ensemble, member: usize, session: SessionId) -> Client {
    world.connect(member, TIMEOUT_MS as i32, session)
}

/// Freezes the follower of a silent client. Returns whether the session outlasts its own timeout,
/// because the leader waits for the follower's lease.
fn is_lease_awaited(world: &mut Ensemble, client: Client) -> bool {
    let leader = world.leader();
    world.advance(SILENCE_MS);
    world.pause(client.member);

    world.advance(TIMEOUT_MS - SILENCE_MS + 2 * TICK_MS);
    world.members[leader].tree.session_timeout_ms(client.session).is_some()
}

/// Advances to just after a session report of the followers.
fn advance_past_report(world: &mut Ensemble, member: usize) {
    let before = world.session_reports(member);
    while world.session_reports(member) == before {
        world.advance(1);
    }
}

#[test]
fn the_lease_is_awaited_for_an_open_connection() {
    let (mut world, client) = with_client();
    assert!(is_lease_awaited(&mut world, client));
}

#[test]
fn the_lease_is_not_awaited_for_a_closed_connection() {
    let (mut world, client) = with_client();
    world.send(client, &ping());
    world.disconnect(client);
    assert!(!is_lease_awaited(&mut world, client));
}

#[test]
fn a_closed_connection_does_not_shorten_the_timeout() {
    let (mut world, client) = with_client();
    let leader = world.leader();
    world.send(client, &ping());
    world.disconnect(client);

    world.advance(TIMEOUT_MS);
    assert!(world.members[leader].tree.session_timeout_ms(client.session).is_some());
}

#[test]
fn a_session_that_is_resumed_before_the_next_report_is_not_listed() {
    let (mut world, client) = with_client();
    world.disconnect(client);
    let client = resume_on(&mut world, client.member, client.session);
    assert!(is_lease_awaited(&mut world, client));
}

#[test]
fn a_session_is_listed_only_after_its_last_activity() {
    let (mut world, client) = with_client();
    world.send(client, &ping());
    world.disconnect(client);

    advance_past_report(&mut world, client.member);
    assert_eq!(world.listed_as_closed, []);
    advance_past_report(&mut world, client.member);
    assert_eq!(world.listed_as_closed, [client.session]);
}

#[test]
fn a_new_quorum_connection_does_not_list_the_sessions_of_the_old_one() {
    let (mut world, client) = with_client();
    let leader = world.leader();
    world.disconnect(client);
    world.reset_links(client.member);

    world.wait_for_leader_after(leader);
    world.advance(4 * REPORT_MS);
    assert_eq!(world.listed_as_closed, []);
}

#[test]
fn the_close_of_an_old_connection_leaves_the_lease_of_the_new_server() {
    let (mut world, old) = with_client();
    let other = world.followers()[1];
    let new = resume_on(&mut world, other, old.session);
    world.advance(REPORT_MS);
    world.disconnect(old);

    assert!(is_lease_awaited(&mut world, new));
    assert_eq!(world.listed_as_closed, [old.session]);
}

#[test]
fn a_revalidation_does_not_overtake_the_list() {
    let (mut world, client) = with_client();
    let leader = world.leader();
    let others: Vec<_> = (0..8).map(|_| world.client(client.member, TIMEOUT_MS as i32)).collect();
    world.set_slice_limits(SliceLimits { slice: 1, ..SliceLimits::DEFAULT });
    world.disconnect(client);

    // The list follows a report that takes several slices.
    advance_past_report(&mut world, client.member);
    assert_eq!(world.listed_as_closed, [client.session]);
    assert!(world.is_expiry_waiting(leader), "{} sessions fit in a slice", others.len());

    // The follower freezes before its next report could name the resumed session.
    let client = resume_on(&mut world, client.member, client.session);
    assert_eq!(world.connect_response(client), Some(client.session));
    world.advance(REPORT_MS - 100);
    assert!(!world.is_expiry_waiting(leader));
    assert!(world.earliest_expiry_ms(client.session) > world.now_ms);
}

#[test]
#[cfg(debug_assertions)]
fn each_closed_session_mutant_is_detected() {
    use oxkeeper_proto::{Mutant, mutant};

    let tests: [fn(); Mutant::CLOSED_SESSION_MUTANTS.len()] = [
        a_session_that_is_resumed_before_the_next_report_is_not_listed,
        a_session_is_listed_only_after_its_last_activity,
        a_new_quorum_connection_does_not_list_the_sessions_of_the_old_one,
        the_close_of_an_old_connection_leaves_the_lease_of_the_new_server,
        a_revalidation_does_not_overtake_the_list,
    ];
    for ((bug, _), test) in Mutant::CLOSED_SESSION_MUTANTS.iter().zip(tests) {
        mutant::select(Some(*bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{bug:?}");
    }
}
