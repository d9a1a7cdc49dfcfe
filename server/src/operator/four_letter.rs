//! The thread that answers four-letter words, so that no reactor waits for a long answer.

use crate::clients::connection::UnsentAnswer;
use crate::clients::tasks::{Question, ReactorTask, Tasks};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::hand_over::{self, Wish};
use crate::dispatch::status::Status;
use crate::operator::views::Views;
use log::warn;
use oxkeeper_monitor::four_letter::{Chunks, Command, ServerView, Whitelist, render};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

/// Some millions of watches. A longer answer is cut off, with a warning in the log.
const LONGEST_ANSWER_BYTES: usize = 256 << 20;
/// Unsent bytes beyond which words with long answers wait. A client that does not read its answer
/// is closed by the deadline of connections without a session.
const UNSENT_LIMIT_BYTES: usize = 64 << 20;
/// Interval at which waiting words are tried again.
const UNSENT_PAUSE: Duration = Duration::from_millis(5);

pub struct FourLetterWords {
    dispatcher: Arc<Dispatcher>,
    views: Views,
    tasks: Tasks,
    whitelist: Whitelist,
}

impl FourLetterWords {
    pub fn new(dispatcher: Arc<Dispatcher>, tasks: Tasks) -> Self {
        let whitelist = dispatcher.services.config.four_letter_whitelist;
        Self { views: Views::new(dispatcher.clone()), dispatcher, tasks, whitelist }
    }

    /// Runs until all reactors have ended.
    pub fn run(self, questions: &Receiver<Question>) {
        let unsent = Arc::new(AtomicUsize::new(0));
        // The connections bound it: each has one word at most.
        let mut waiting: VecDeque<Question> = VecDeque::new();
        loop {
            let mut asked = if waiting.is_empty() {
                questions.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                questions.recv_timeout(UNSENT_PAUSE)
            };
            // Short answers never wait behind long ones, except for the one that is being written.
            loop {
                match asked {
                    Ok(question) if self.may_be_long(question.command) => {
                        waiting.push_back(question)
                    }
                    Ok(question) => self.reply(&question, &unsent),
                    Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                asked = questions.try_recv().map_err(|failure| match failure {
                    TryRecvError::Empty => RecvTimeoutError::Timeout,
                    TryRecvError::Disconnected => RecvTimeoutError::Disconnected,
                });
            }
            waiting.retain(|question| question.alive.strong_count() > 0);
            if unsent.load(Ordering::Relaxed) < UNSENT_LIMIT_BYTES
                && let Some(question) = waiting.pop_front()
            {
                self.reply(&question, &unsent);
            }
        }
    }

    fn may_be_long(&self, command: Command) -> bool {
        let needs = command.needs();
        self.whitelist.allows(command)
            && (needs.connections
                || needs.sessions
                || needs.watches_by_path
                || needs.watches_by_session)
    }

    fn reply(&self, question: &Question, unsent: &Arc<AtomicUsize>) {
        let text = self.answer(question);
        let unsent = UnsentAnswer::new(unsent, text.len());
        let task = ReactorTask::Answer { connection: question.connection, text, unsent };
        if self.tasks[question.reactor].push(task).is_err() {
            warn!(
                "The answer to {} is dropped: its reactor has too much to do",
                question.command.name()
            );
        }
    }

    fn answer(&self, question: &Question) -> Vec<u8> {
        let command = question.command;
        if !self.whitelist.allows(command) {
            return command.refusal().into_bytes();
        }
        if let Some(text) = self.move_leader(command) {
            return text.into_bytes();
        }
        self.carry_out(question);
        self.views
            .gather_as(command.needs(), Status::takes_clients, |view| self.render(command, view))
    }

    /// Answers the words that move the leader, as ClickHouse Keeper does.
    fn move_leader(&self, command: Command) -> Option<String> {
        let (wish, request) = match command {
            Command::Rqld => (Wish::Lead, "leadership request"),
            Command::Ydld => (Wish::Follow, "yield leadership request"),
            _ => return None,
        };
        let is_sent = self.views.is_serving().then(|| hand_over::ask(&self.dispatcher, wish))?;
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
            if text.len() + chunk.len() > LONGEST_ANSWER_BYTES {
                return Err(fmt::Error);
            }
            text.extend_from_slice(chunk);
            packets += 1;
            Ok(())
        });
        let rendered = render(command, view, &mut chunks).and_then(|()| chunks.finish());
        if rendered.is_err() {
            warn!("The answer to {} was cut off after {} bytes", command.name(), text.len());
        }
        // As in Java, each chunk counts as a packet, and the statistics in the answer do not
        // include it.
        self.dispatcher.services.metrics.record(|recorder| recorder.batch().packets_sent(packets));
        text
    }

    /// Carries out what a word does beside printing.
    fn carry_out(&self, question: &Question) {
        match question.command {
            Command::Srst => {
                self.dispatcher.services.metrics.reset();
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
