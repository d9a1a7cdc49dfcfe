//! Executes four-letter commands on dedicated threads, so that they never block client I/O.
//! Commands with potentially large output use a second thread, so that `srvr` and `ruok` do not
//! queue behind them.

use crate::clients::connection::UnsentAnswer;
use crate::clients::tasks::{FourLetterRequest, ReactorTask, Tasks};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::leadership_transfer::{self, RequestedRole};
use crate::dispatch::status::Status;
use crate::operator::views::Views;
use log::warn;
use oxkeeper_monitor::four_letter::{Chunks, Command, ServerView, Whitelist, may_be_long, render};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SendError};
use std::time::Duration;
use std::{fmt, thread};

/// Enough for millions of watches. Longer output is truncated with a warning.
const MAX_ANSWER_BYTES: usize = 256 << 20;
/// Commands with large output wait while more than this is unsent. A client that does not read its
/// response is closed after `nio.sessionlessCnxnTimeout`.
const UNSENT_LIMIT_BYTES: usize = 64 << 20;
/// Retry interval for those commands.
const UNSENT_PAUSE: Duration = Duration::from_millis(5);

pub struct FourLetterCommands {
    dispatcher: Arc<Dispatcher>,
    views: Views,
    tasks: Tasks,
    whitelist: Whitelist,
}

impl FourLetterCommands {
    pub fn new(dispatcher: Arc<Dispatcher>, tasks: Tasks) -> Self {
        let whitelist = dispatcher.services.config.four_letter_whitelist;
        Self { views: Views::new(dispatcher.clone()), dispatcher, tasks, whitelist }
    }

    /// Runs until all reactors have ended.
    pub fn run(self, questions: &Receiver<FourLetterRequest>) {
        let unsent = Arc::new(AtomicUsize::new(0));
        // Bounded, because each connection sends at most one command.
        let (to_long, long) = mpsc::channel();
        let (words, unsent) = (&self, &unsent);
        let answer_long =
            move || long.iter().for_each(|question| words.reply_in_turn(&question, unsent));
        thread::scope(move |scope| {
            let builder = thread::Builder::new().name("ReportThread".to_owned());
            if let Err(error) = builder.spawn_scoped(scope, answer_long) {
                warn!(
                    "Cannot start ReportThread: {error}. Four-letter commands with large output \
                     will delay the others"
                );
            }
            for question in questions {
                if !may_be_long(question.command) || !words.whitelist.allows(question.command) {
                    words.reply(&question, unsent);
                } else if let Err(SendError(question)) = to_long.send(question) {
                    words.reply_in_turn(&question, unsent);
                }
            }
        });
    }

    /// Replies once earlier answers have been read, unless the client has gone by then.
    fn reply_in_turn(&self, question: &FourLetterRequest, unsent: &Arc<AtomicUsize>) {
        while question.alive.strong_count() > 0 && !self.dispatcher.services.is_stopping() {
            if unsent.load(Ordering::Relaxed) < UNSENT_LIMIT_BYTES {
                return self.reply(question, unsent);
            }
            thread::sleep(UNSENT_PAUSE);
        }
    }

    fn reply(&self, question: &FourLetterRequest, unsent: &Arc<AtomicUsize>) {
        let text = self.answer(question);
        let unsent = UnsentAnswer::new(unsent, text.len());
        let task = ReactorTask::Answer { connection: question.connection, text, unsent };
        static DROPPED: SharedLogLimiter = SharedLogLimiter::new();
        if self.tasks[question.reactor].push(task).is_err()
            && let Some(more) = DROPPED.allow()
        {
            warn!(
                "Dropped the response to the four-letter command {}: the client I/O thread is \
                 overloaded. Retry, or use the AdminServer{more}",
                question.command.name()
            );
        }
    }

    fn answer(&self, question: &FourLetterRequest) -> Vec<u8> {
        let command = question.command;
        // ZooKeeper closes the connection on an unknown command.
        if command == Command::Ftfl && !self.dispatcher.services.config.clients.clickhouse_enabled {
            return Vec::new();
        }
        if !self.whitelist.allows(command) {
            return command.refusal().into_bytes();
        }
        if let Some(text) = self.move_leader(command) {
            return text.into_bytes();
        }
        if command == Command::Clts && self.views.is_serving() {
            return self.views.clients_for_anybody().into_bytes();
        }
        self.carry_out(question);
        self.views
            .gather_as(command.needs(), Status::takes_clients, |view| self.render(command, view))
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
            .then(|| leadership_transfer::ask(&self.dispatcher, requested))?;
        Some(if is_sent {
            format!("Sent {request} to leader.")
        } else {
            format!("Failed to send {request} to leader.")
        })
    }

    fn render(&self, command: Command, view: &ServerView<'_>) -> Vec<u8> {
        let mut text = Vec::new();
        let mut packets = 0;
        let mut chunks = Chunks::new(|chunk: &[u8]| {
            if text.len() + chunk.len() > MAX_ANSWER_BYTES {
                return Err(fmt::Error);
            }
            text.extend_from_slice(chunk);
            packets += 1;
            Ok(())
        });
        let rendered = render(command, view, &mut chunks).and_then(|()| chunks.finish());
        static CUT_OFF: SharedLogLimiter = SharedLogLimiter::new();
        if rendered.is_err()
            && let Some(more) = CUT_OFF.allow()
        {
            warn!(
                "Truncated the output of {name} after {} bytes. Use the AdminServer's \
                 /commands/{name} for the full output{more}",
                text.len(),
                name = command.name()
            );
        }
        if command == Command::Mntr {
            text.extend_from_slice(crate::system::lock_profile::lines().as_bytes());
        }
        // As in ZooKeeper, each chunk counts as a packet, and the statistics in the answer do not
        // include it.
        self.dispatcher.services.metrics.record(|recorder| recorder.batch().packets_sent(packets));
        text
    }

    /// Applies the side effects of a command.
    fn carry_out(&self, question: &FourLetterRequest) {
        match question.command {
            Command::Srst => {
                self.dispatcher.services.metrics.reset();
                crate::system::lock_profile::reset();
                self.dispatcher.core().forget_proposal_sizes();
            }
            Command::Crst => self.views.reset_connections(),
            Command::Stmk => {
                if let Some(mask) = question.mask {
                    self.dispatcher.services.trace_mask.store(mask, Ordering::Relaxed);
                }
            }
            _ => {}
        }
    }
}
