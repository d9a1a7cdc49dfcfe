//! Ensemble-wide client administration: lists clients and lock holders (`who`), disconnects clients
//! and closes sessions (`endsession`).
//!
//! Each server knows only its own connections. The server that receives a request checks the
//! caller's permissions, queries the others ([`oxkeeper_server_peers::election::rpc`]) and filters
//! the result, so credentials are never forwarded.
//!
//! | module | content |
//! |---|---|
//! | `handlers` | handles queries about local connections |
//! | `fan_out` | fans a query out to all servers |
//! | `who` | the holder, waiters and watchers of a lock |
//! | `clients` | the busiest clients, and the details of one session |
//! | `authors` | the clients that made the changes in a znode's history |
//! | `end_session` | `disconnect` and `endsession` |
//! | `cli_requests` | handles requests from `oxkeeper cli` |
//! | `throttle` | limits the CPU time of these queries |

mod authors;
mod cli_requests;
mod clients;
mod consoles;
mod end_session;
mod fan_out;
mod handlers;
pub(crate) mod throttle;
mod who;

pub(crate) use clients::may_see_clients;
pub(crate) use end_session::{EndAction, Operator};
pub(crate) use who::child_path;

use crate::refusal::Refusal;
use crate::views::Views;
use oxkeeper_admin_api::members::Request;
use oxkeeper_admin_api::to_line;
use oxkeeper_config::Failure;
use oxkeeper_proto::SessionId;
use oxkeeper_server_node::clients::tasks::TaskQueues;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_peers::election::rpc::{PeerRpc, RpcError};
use oxkeeper_server_peers::peer_thread::PeerSockets;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use throttle::Throttle;

/// Queue capacity for CLI requests, and for queries from other servers.
const MAX_WAITING: usize = 16;

/// What the AdminServer and the threads of this module share.
pub struct ClientAdmin {
    dispatcher: Arc<Dispatcher>,
    tasks: TaskQueues,
    views: Views,
    /// The RPC transport to the other members; `None` on a standalone server.
    members: Option<PeerRpc>,
    /// Throttles requests from local callers.
    throttle: Throttle,
    /// Throttles queries from other servers.
    rpc_throttle: Throttle,
    /// Throttles searches of the session log, for local callers and other servers.
    session_log_throttle: Throttle,
    terminations: end_session::SessionTerminations,
}

impl ClientAdmin {
    /// Starts the threads. Call it before the reactors run.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(
        threads: &mut ThreadGroup,
        dispatcher: &Arc<Dispatcher>,
        tasks: &TaskQueues,
        sockets: Option<&PeerSockets>,
    ) -> Result<Arc<Self>, Failure> {
        let this = Arc::new(Self {
            dispatcher: dispatcher.clone(),
            tasks: tasks.clone(),
            views: Views::new(dispatcher.clone()),
            members: sockets.map(PeerSockets::rpc),
            throttle: Throttle::by_cpu_time(),
            rpc_throttle: Throttle::by_cpu_time(),
            session_log_throttle: Throttle::by_cpu_time(),
            terminations: end_session::SessionTerminations::default(),
        });

        let admin_requests =
            this.spawn_worker(threads, "AdminRpcRequests", cli_requests::handle)?;
        for reactor in &dispatcher.reactors {
            unpoisoned(reactor.front.lock()).set_admin_handler(enqueuer(admin_requests.clone()));
        }

        // Other members are answered by a thread that never waits for them. Otherwise two members
        // that ask at the same moment would wait for each other.
        if let Some(members) = &this.members {
            let peer_requests =
                this.spawn_worker(threads, "AdminRpcPeers", handlers::handle_peer_request)?;

            // Only `Authors` requests read files. They get their own thread, so that a hung disk
            // does not delay the requests of an `endsession`.
            let author_requests =
                this.spawn_worker(threads, "AdminRpcAuthors", authors::handle_peer_request)?;

            members.set_request_handler(Box::new(move |request| {
                let reads_files = request.payload.starts_with(authors::REQUEST_PREFIX);
                let queue = if reads_files { &author_requests } else { &peer_requests };
                queue.try_send(Some(request)).is_ok()
            }));
        }

        if dispatcher.services.config.operator.end_session_enabled {
            let for_thread = this.clone();
            let thread =
                threads.spawn(ShutdownStage::FourLetterCommands, "EndSession", move || {
                    end_session::run(&for_thread)
                })?;
            this.terminations.set_thread(thread);
        }
        Ok(this)
    }

    /// Starts a thread that handles the items of a queue until it gets `None`.
    fn spawn_worker<T: Send + 'static>(
        self: &Arc<Self>,
        threads: &mut ThreadGroup,
        name: &str,
        handle: fn(&Self, T),
    ) -> Result<SyncSender<Option<T>>, Failure> {
        let (sender, items) = sync_channel(MAX_WAITING);
        let this = self.clone();
        let for_stop = sender.clone();
        let run = move || {
            while let Ok(Some(item)) = items.recv() {
                if !this.is_stopping() {
                    handle(&this, item);
                }
            }
        };

        threads.spawn_with_stop(
            ShutdownStage::FourLetterCommands,
            name,
            move || drop(for_stop.send(None)),
            run,
        )?;
        Ok(sender)
    }

    /// Returns whether the other serving voters would lose their quorum without this server. False
    /// for a sole voter.
    pub fn is_needed_for_quorum(&self) -> bool {
        let Some(members) = &self.members else { return false };
        let core = self.dispatcher.core();
        let me = core.peer().me();
        let quorum = core.peer().config().quorum();
        drop(core);

        let others: Vec<_> = quorum.voters().iter().copied().filter(|sid| *sid != me).collect();
        if others.is_empty() || !quorum.is_voter(me) {
            return false;
        }

        // ZooKeeper does not support this query, so it counts as serving if reachable.
        let responses =
            members.call(&others, to_line(&Request::Serving).into(), || self.is_stopping());
        let not_serving = [Err(RpcError::Unreachable), Ok(b"false".to_vec())];
        let serves = |sid| {
            let mut responses = others.iter().zip(&responses);
            responses.any(|(other, answer)| *other == sid && !not_serving.contains(answer))
        };
        !quorum.is_reached(serves)
    }

    fn is_stopping(&self) -> bool {
        self.dispatcher.services.is_stopping()
    }
}

/// Returns a handler that queues an item for a worker, and returns false if the queue is full.
fn enqueuer<T: Send + 'static>(queue: SyncSender<Option<T>>) -> Box<dyn Fn(T) -> bool + Send> {
    Box::new(move |item| queue.try_send(Some(item)).is_ok())
}

/// Parses a session id. Returns `None` for invalid text and for [`SessionId::NONE`].
fn session_of(text: &str) -> Option<SessionId> {
    text.parse().ok().filter(|session| *session != SessionId::NONE)
}

fn parse_session(text: &str) -> Result<SessionId, Refusal> {
    session_of(text).ok_or_else(|| {
        let text = truncate(text, 40);
        Refusal::new(
            400,
            format!("Invalid session id {text:?}: expected a value such as 0x100000a2b3c0001."),
        )
    })
}

/// Truncates client-supplied text.
pub(crate) fn truncate(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
