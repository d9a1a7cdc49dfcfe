//! Starts leadership transfers: on an operator's request, for a reload, or during a graceful
//! shutdown. A server that shuts down first drains its clients and then, if it is the leader, lets
//! a follower take over without an election.

use crate::dispatch::dispatcher::Dispatcher;
use log::{info, warn};
use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::clock::wait_until;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{AfterTransfer, Role};
use std::time::Duration;

/// How long a shutdown waits for outstanding client requests.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a shutdown waits for the leadership transfer. The core has its own, shorter timeout, so
/// this one matters only if the core is delayed by contention for its lock.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(8);

/// The role requested for this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedRole {
    /// Become the leader.
    Lead,
    /// Give up the leadership.
    Follow,
}

/// Requests a leadership transfer unless this server already has that role. Returns false if none
/// is possible, for example because the other servers run ZooKeeper.
pub fn request(dispatcher: &Dispatcher, requested: RequestedRole) -> bool {
    let to = {
        let core = dispatcher.core();
        let peer = core.peer();
        if dispatcher.links.is_none() || !peer.is_serving() {
            return false;
        }
        let wants_to_lead = requested == RequestedRole::Lead;
        let is_leading = peer.role() == Role::Leading;
        if wants_to_lead == is_leading {
            return true;
        }

        let to = wants_to_lead.then(|| peer.me());
        if !peer.can_transfer_leadership(to) {
            return false;
        }
        to
    };

    let direction = if requested == RequestedRole::Lead { "to" } else { "away from" };
    info!("Requesting a leadership transfer {direction} this server");
    dispatcher.handle(
        dispatcher.services.now(),
        [Input::TransferLeadership { departure: AfterTransfer::Follow, to }],
    );
    true
}

/// Sets whether this server is about to stop or reload, so that no leader names it as successor.
pub fn set_stopping(dispatcher: &Dispatcher, is_stopping: bool) {
    if dispatcher.links.is_some() {
        dispatcher.handle(dispatcher.services.now(), [Input::Stopping(is_stopping)]);
    }
}

/// Drains the client connections, then transfers the leadership if this server has it.
pub fn before_stop(dispatcher: &Dispatcher) {
    set_stopping(dispatcher, true);
    dispatcher.services.start_draining();
    dispatcher.wake_reactors();

    // Only a connection with a session has a session timeout.
    let has_clients = || {
        dispatcher
            .reactors
            .iter()
            .any(|reactor| unpoisoned(reactor.front.lock()).connections().any(|c| c.timeout_ms > 0))
    };
    if !wait_until(DRAIN_TIMEOUT, || !has_clients()) {
        info!(
            "Timed out waiting for outstanding requests at shutdown; closing their connections \
             without a response"
        );
    }

    let leads = || dispatcher.services.status.get().leads_ensemble();
    if leads() {
        dispatcher.handle(
            dispatcher.services.now(),
            [Input::TransferLeadership { departure: AfterTransfer::Stop, to: None }],
        );
        if !wait_until(TRANSFER_TIMEOUT, || !leads()) {
            warn!("Leadership transfer timed out; shutting down while still the leader");
        }
    }
}
