//! Executes four-letter commands on dedicated threads, so that they never block client I/O.
//! Commands with potentially large output use a second thread, so that `srvr` and `ruok` do not
//! queue behind them.

use crate::views::{Namespaces, Views};
use log::warn;
use oxkeeper_monitor::four_letter::{
    ChunkWriter, Command, ServerView, Whitelist, has_long_response, render,
};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_server_node::clients::connection::UnsentResponse;
use oxkeeper_server_node::clients::tasks::{FourLetterRequest, ReactorTask, TaskQueues};
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::leadership_transfer::{self, RequestedRole};
use oxkeeper_server_node::dispatch::status::Status;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SendError};
use std::time::Duration;
use std::{fmt, thread};

/// Enough for millions of watches. Longer output is truncated with a warning.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Commands with large output wait while more than this is unsent. A client that does not read its
/// response is closed after `nio.sessionlessCnxnTimeout`.
const UNSENT_LIMIT_BYTES: usize = 64 << 20;
/// Retry interval for those commands.
const UNSENT_PAUSE: Duration = Duration::from_millis(5);

pub struct FourLetterCommands {
    dispatcher: Arc<Dispatcher>,
    views: Views,
    tasks: TaskQueues,
    whitelist: Whitelist,
}

impl FourLetterCommands {
    pub fn new(dispatcher: Arc<Dispatcher>, tasks: TaskQueues) -> Self {
        let whitelist = dispatcher.services.config.four_letter_whitelist;
        Self { views: Views::new(dispatcher.clone()), dispatcher, tasks, whitelist }
    }

    /// Runs until all reactors have exited.
    pub fn run(self, requests: &Receiver<FourLetterRequest>) {
        let commands = &self;
        let unsent = &Arc::new(AtomicUsize::new(0));

        // This channel has no capacity limit, but cannot grow without bound, because each
        // connection sends at most one command.
        let (long_sender, long_requests) = mpsc::channel();
        let respond_to_long_commands = move || {
            for request in long_requests {
                commands.reply_when_room(&request, unsent);
            }
        };

        thread::scope(move |scope| {
            let builder = thread::Builder::new().name("ReportThread".to_owned());
            if let Err(error) = builder.spawn_scoped(scope, respond_to_long_commands) {
                warn!(
                    "Cannot start ReportThread: {error}. Four-letter commands with large output \
                     will delay the others"
                );
            }

            for request in requests {
                if !has_long_response(request.command)
                    || !commands.whitelist.allows(request.command)
                {
                    commands.reply(&request, unsent);
                } else if let Err(SendError(request)) = long_sender.send(request) {
                    commands.reply_when_room(&request, unsent);
                }
            }
        });
    }

    /// Replies once earlier answers have been read, unless the client has gone by then.
    fn reply_when_room(&self, request: &FourLetterRequest, unsent: &Arc<AtomicUsize>) {
        while request.liveness_token.strong_count() > 0 && !self.dispatcher.services.is_stopping() {
            if unsent.load(Ordering::Relaxed) < UNSENT_LIMIT_BYTES {
                return self.reply(request, unsent);
            }
            thread::sleep(UNSENT_PAUSE);
        }
    }

    fn reply(&self, request: &FourLetterRequest, unsent: &Arc<AtomicUsize>) {
        let text = self.build_response(request);
        let unsent = UnsentResponse::new(unsent, text.len());
        let task = ReactorTask::Respond { connection: request.connection, text, unsent };

        static DROPPED: SharedLogLimiter = SharedLogLimiter::new();
        if self.tasks[request.reactor].push(task).is_err()
            && let Some(suppressed) = DROPPED.allow()
        {
            warn!(
                "Dropped the response to the four-letter command {}: the client I/O thread is \
                 overloaded. Retry, or use the AdminServer{suppressed}",
                request.command.name()
            );
        }
    }

    fn build_response(&self, request: &FourLetterRequest) -> Vec<u8> {
        let command = request.command;
        // Without the ClickHouse extensions, `ftfl` is an unknown command. ZooKeeper closes the
        // connection without a response in that case.
        if command == Command::Ftfl && !self.dispatcher.services.config.clients.clickhouse_enabled {
            return Vec::new();
        }
        if !self.whitelist.allows(command) {
            return command.not_whitelisted_message().into_bytes();
        }

        if let Some(text) = self.move_leader(command) {
            return text.into_bytes();
        }
        if command == Command::Clts && self.views.is_serving() {
            return self.views.clts_response().into_bytes();
        }

        self.apply_side_effects(request);
        self.views.gather_as(
            command.view_parts(),
            Status::accepts_clients,
            Namespaces::Named,
            |view| self.render(command, view),
        )
    }

    /// Handles ClickHouse Keeper's leadership transfer commands, `rqld` and `ydld`.
    fn move_leader(&self, command: Command) -> Option<String> {
        let (requested, request) = match command {
            Command::Rqld => (RequestedRole::Lead, "leadership request"),
            Command::Ydld => (RequestedRole::Follow, "yield leadership request"),
            _ => return None,
        };

        let is_sent = self
            .views
            .is_serving()
            .then(|| leadership_transfer::request(&self.dispatcher, requested))?;
        Some(if is_sent {
            format!("Sent {request} to leader.")
        } else {
            format!("Failed to send {request} to leader.")
        })
    }

    fn render(&self, command: Command, view: &ServerView<'_>) -> Vec<u8> {
        let mut text = Vec::new();
        let mut packets = 0;
        let mut chunks = ChunkWriter::new(|chunk: &[u8]| {
            if text.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(fmt::Error);
            }
            text.extend_from_slice(chunk);
            packets += 1;
            Ok(())
        });
        let rendered = render(command, view, &mut chunks).and_then(|()| chunks.finish());

        static TRUNCATED: SharedLogLimiter = SharedLogLimiter::new();
        if rendered.is_err()
            && let Some(suppressed) = TRUNCATED.allow()
        {
            warn!(
                "Truncated the output of {name} after {} bytes. Use the AdminServer's \
                 /commands/{name} for the full output{suppressed}",
                text.len(),
                name = command.name()
            );
        }

        if command == Command::Mntr {
            text.extend_from_slice(
                oxkeeper_server_runtime::system::lock_profile::mntr_lines().as_bytes(),
            );
        }
        // As in ZooKeeper, each chunk counts as a sent packet. The chunks are counted after
        // rendering, so the statistics in this response do not include them.
        self.dispatcher.services.metrics.record(|recorder| recorder.batch().packets_sent(packets));
        text
    }

    fn apply_side_effects(&self, request: &FourLetterRequest) {
        match request.command {
            Command::Srst => {
                self.dispatcher.services.metrics.reset();
                oxkeeper_server_runtime::system::lock_profile::reset();
                self.dispatcher.core().reset_proposal_sizes();
            }
            Command::Crst => self.views.reset_connections(),
            Command::Stmk => {
                if let Some(mask) = request.mask {
                    self.dispatcher.services.trace_mask.store(mask, Ordering::Relaxed);
                }
            }
            _ => {}
        }
    }
}
