//! Planned departures: before a server stops, its clients are sent away, and a follower takes over
//! from a leader. An operator may also move the leader.

use crate::dispatch::dispatcher::Dispatcher;
use crate::system::locks::unpoisoned;
use log::{info, warn};
use oxkeeper_replica::core::Input;
use oxkeeper_zab::{Departure, Role};
use std::thread;
use std::time::{Duration, Instant};

/// How long clients have for the answers to their last requests.
const CLIENTS_LIMIT: Duration = Duration::from_millis(500);
/// The core gives up earlier, unless its lock is held for long.
const LEADER_LIMIT: Duration = Duration::from_secs(7);
const INTERVAL: Duration = Duration::from_millis(1);

/// What an operator wants of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// It is to lead.
    Lead,
    /// Another one is to lead.
    Follow,
}

/// Asks the leader to hand over if that is what the wish needs. Returns false if it cannot, as
/// among members on Java's server.
pub fn ask(dispatcher: &Dispatcher, wish: Wish) -> bool {
    let to = {
        let core = dispatcher.core();
        let peer = core.peer();
        if dispatcher.links.is_none() || !peer.is_serving() {
            return false;
        }
        if (wish == Wish::Lead) == (peer.role() == Role::Leading) {
            return true;
        }
        let to = (wish == Wish::Lead).then(|| peer.me());
        if !peer.may_hand_over(to) {
            return false;
        }
        to
    };
    let direction = if wish == Wish::Lead { "to" } else { "away from" };
    info!("Requesting a leadership transfer {direction} this server");
    dispatcher
        .handle(dispatcher.services.now(), [Input::HandOver { departure: Departure::Follow, to }]);
    true
}

/// Sets whether this server is about to stop or reload, so that no leader names it as successor.
pub fn set_stopping(dispatcher: &Dispatcher, is_stopping: bool) {
    if dispatcher.links.is_some() {
        dispatcher.handle(dispatcher.services.now(), [Input::Stopping(is_stopping)]);
    }
}

/// Sends the clients of this server away, and then lets a follower take over if this server leads
/// an ensemble.
pub fn before_stop(dispatcher: &Dispatcher) {
    set_stopping(dispatcher, true);
    dispatcher.services.leave();
    dispatcher.reactors.iter().for_each(|reactor| reactor.wakeup.wake());
    let has_clients = || {
        dispatcher
            .reactors
            .iter()
            .any(|reactor| unpoisoned(reactor.front.lock()).connections().any(|c| c.timeout_ms > 0))
    };
    if !waits_for(CLIENTS_LIMIT, || !has_clients()) {
        info!(
            "Timed out waiting for outstanding requests at shutdown; closing their connections \
             without a response"
        );
    }
    let leads = || dispatcher.services.status.get().leads_ensemble();
    if leads() {
        dispatcher.handle(
            dispatcher.services.now(),
            [Input::HandOver { departure: Departure::Stop, to: None }],
        );
        if !waits_for(LEADER_LIMIT, || !leads()) {
            warn!("Leadership transfer timed out; shutting down while still the leader");
        }
    }
}

/// Returns whether it was done within the limit.
fn waits_for(limit: Duration, is_done: impl Fn() -> bool) -> bool {
    let begun = Instant::now();
    while !is_done() {
        if begun.elapsed() > limit {
            return false;
        }
        thread::sleep(INTERVAL);
    }
    true
}
