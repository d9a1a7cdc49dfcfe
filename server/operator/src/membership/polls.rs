//! Sends and answers the status requests of `oxkeeper.autoReconfig` on the election connections.

use super::Context;
use oxkeeper_config::Failure;
use oxkeeper_server_peers::election::rpc::{MEMBERSHIP_PREFIX, RpcError, RpcRequest};
use oxkeeper_server_peers::handshake::probe;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use oxkeeper_zab::membership::{Answer, Answers};
use oxkeeper_zab::{HostPort, Sid};
use std::sync::mpsc::{channel, sync_channel};
use std::thread;
use std::time::Duration;

/// A request with this suffix asks the receiver to test whether it can connect to the sender's
/// election port.
const PROBE_SUFFIX: &[u8] = b" probe";
/// Bound on queued requests. Each peer has one outstanding.
const MAX_QUEUED: usize = 32;
/// Limit on that connection test. Packets to the address of a deleted pod are dropped, so the
/// attempt can hang, and the thread answers no other request in the meantime.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks these servers for their status.
pub(super) fn query_status(context: &Context, servers: &[Sid], probes: bool) -> Answers {
    let request = [MEMBERSHIP_PREFIX, if probes { PROBE_SUFFIX } else { b"" }].concat();
    let is_stopping = || context.dispatcher.services.is_stopping();
    let outcomes = context.peers.call(servers, request.into(), is_stopping);
    let answers = servers.iter().zip(outcomes).filter_map(|(sid, outcome)| match outcome {
        Ok(response) => Some((*sid, Answer::decode(&response))),
        Err(RpcError::Silent) => Some((*sid, Answer::Silent)),
        Err(RpcError::Unreachable | RpcError::Busy) => None,
    });
    Answers(answers.collect())
}

/// Starts the thread that answers status requests. It is separate from the thread that sends them;
/// otherwise two servers that poll each other would each wait for the other's response.
pub(super) fn serve(threads: &mut ThreadGroup, context: Context) -> Result<(), Failure> {
    let (sender, requests) = sync_channel::<Option<RpcRequest>>(MAX_QUEUED);
    let for_stop = sender.clone();
    context.peers.set_membership_handler(Box::new(move |it| sender.try_send(Some(it)).is_ok()));

    let body = move || {
        let is_running = |_: &RpcRequest| !context.dispatcher.services.is_stopping();
        for request in requests.iter().map_while(|request| request.filter(is_running)) {
            let reaches_sender = request.payload.ends_with(PROBE_SUFFIX)
                && can_connect(context.peers.election_addresses(request.from));
            let view = context.view();
            let status =
                unpoisoned(context.state.lock()).status(&view, request.from, reaches_sender);
            context.peers.respond(request, status.encode());
        }
    };

    let stop = move || drop(for_stop.send(None));
    threads.spawn_with_stop(ShutdownStage::FourLetterCommands, "MemberStatus", stop, body).map(drop)
}

/// Returns whether one of the addresses accepts a connection. A DNS lookup cannot be cancelled, so
/// each attempt has a thread of its own.
fn can_connect(addresses: Vec<HostPort>) -> bool {
    let (sender, connected) = channel();
    for address in addresses {
        let sender = sender.clone();
        let attempt = move || probe::connect(&address, None).map(|()| sender.send(()));
        let _ = thread::Builder::new().name("Resolver".to_owned()).spawn(attempt);
    }
    drop(sender);
    connected.recv_timeout(PROBE_TIMEOUT).is_ok()
}
