//! Holds back the requests that exceed a rate limit ([`crate::limits::rates`]).
//!
//! A delayed request waits here with those behind it, and the connection is still read. Pings are
//! answered at once, out of order as their xid allows. So a client keeps its connection however
//! many requests it has sent, and one that stops pinging expires although it has requests left.

use super::pace::EFFORT_BYTES;
use super::slow::Wait;
use super::{Context, Flow, Front, Outlets, Stage, forecast};
use crate::limits::rates::{RuleSet, Subject, Usage};
use crate::request::Now;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{OpCode, Reader, Record as _};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;

/// A connection with more delayed bytes is not read.
const READ_AHEAD_BYTES: usize = 1 << 20;
/// While all connections of a front have more, each is read ahead by [`LEAST_READ_AHEAD_BYTES`].
const FRONT_READ_AHEAD_BYTES: usize = 8 << 20;
const LEAST_READ_AHEAD_BYTES: usize = 4 << 10;
/// Memory of a delayed frame besides its bytes.
const ENTRY_BYTES: usize = 48;
/// Bytes that count for the header and the Stat of each reply.
const REPLY_BYTES: usize = 88;

/// The rules as a front has them.
#[derive(Default)]
pub(super) struct Rules {
    /// Whether requests have to be looked at: there are rules, or requests from a time with some.
    pub apply: bool,
    version: u64,
    all: RuleSet,
    /// Positions of the rules for paths.
    of_paths: Vec<usize>,
    /// What the present request uses of the rules, by their positions.
    usages: Vec<(usize, Usage)>,
    /// Size of the delayed frames of all connections.
    delayed_bytes: usize,
}

/// What the rate limits keep for a connection.
#[derive(Default)]
pub(super) struct Delays {
    /// Positions of the rules for its address and identities.
    own: Vec<usize>,
    /// The version of the rules and the number of identities for which `own` was found.
    own_for: (u64, usize),
    /// The delayed frames, each with the time of its arrival.
    pub frames: VecDeque<(Box<[u8]>, u64)>,
    bytes: usize,
    /// When the first frame may go on; `None` if it has not taken its tokens yet.
    due_ms: Option<u64>,
    /// Whether a timer of the front is set for that time.
    pub sleeps: bool,
    /// Whether a step of a login is on another thread, for which the next frames wait.
    pub awaits_login: bool,
}

impl Delays {
    pub fn len(&self) -> usize {
        self.frames.len()
    }

    /// Returns whether the first frame is to be looked at.
    pub fn is_runnable(&self) -> bool {
        !self.frames.is_empty() && !self.sleeps && !self.awaits_login
    }

    /// Returns whether no more frames are to be read.
    pub fn is_full(&self, rules: &Rules) -> bool {
        let is_tight = rules.delayed_bytes > FRONT_READ_AHEAD_BYTES;
        self.awaits_login
            || self.bytes > if is_tight { LEAST_READ_AHEAD_BYTES } else { READ_AHEAD_BYTES }
    }

    /// Drops the frames of a connection that has ended.
    pub fn end(self, rules: &mut Rules) {
        rules.delayed_bytes -= self.bytes;
    }
}

impl Front {
    /// Adopts changed rate limits. Delayed requests are judged anew.
    #[inline]
    pub fn follow_rates(&mut self, outlets: &mut impl Outlets) {
        if self.options.limits.rates.version() != self.rules.version {
            self.adopt_rates(outlets);
        }
    }

    #[cold]
    fn adopt_rates(&mut self, outlets: &mut impl Outlets) {
        let (rates, rules) = (&self.options.limits.rates, &mut self.rules);
        // The version first: a change in between is then adopted once more in the next turn.
        rules.version = rates.version();
        rules.all = rates.rules();
        let is_of_path = |at: &usize| matches!(rules.all[*at].rule.subject, Subject::Path(_));
        rules.of_paths = (0..rules.all.len()).filter(is_of_path).collect();
        rules.apply = !rules.all.is_empty() || rules.delayed_bytes > 0;
        for (connection, slot) in self.connections.iter_mut().zip(0..) {
            if let Some(delays) = connection.delays.as_mut().filter(|delays| delays.len() > 0) {
                (delays.due_ms, delays.sleeps) = (None, false);
                outlets.out(slot);
            }
        }
    }

    /// Handles a request while there are rate limits.
    #[inline(never)]
    pub(super) fn limited_request(&mut self, context: &mut Context<'_>, frame: &[u8]) -> Flow {
        let (now, slot) = (context.now, context.slot);
        if split(frame).is_some_and(|(op, _)| op == OpCode::PING) {
            return self.request(context, frame);
        }
        let is_first = self.delays(slot).frames.is_empty();
        if is_first && !self.must_wait(now, context.tree, slot, frame) {
            return self.request(context, frame);
        }
        self.touch(now, slot);
        self.rules.delayed_bytes += frame.len() + ENTRY_BYTES;
        let delays = self.delays(slot);
        delays.bytes += frame.len() + ENTRY_BYTES;
        delays.frames.push_back((frame.into(), context.arrived_ms));
        if self.is_paused(slot) { Flow::Pause } else { Flow::Continue }
    }

    /// Handles those delayed requests of a connection whose time has come.
    pub(super) fn release_delayed(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        outlets: &mut impl Outlets,
    ) {
        while self.has_runnable_delays(slot) && outlets.has_room(slot) && !self.pace.is_over {
            let delays = self.delays(slot);
            let (frame, arrived_ms) = delays.frames.pop_front().expect("it has a runnable frame");
            let must_wait = match delays.due_ms {
                Some(due_ms) if due_ms > now.mono_ms => {
                    self.sleep_until(slot, due_ms);
                    true
                }
                Some(_) => false,
                None => self.must_wait(now, tree, slot, &frame),
            };
            if must_wait {
                self.delays(slot).frames.push_front((frame, arrived_ms));
                break;
            }
            self.rules.delayed_bytes -= frame.len() + ENTRY_BYTES;
            let delays = self.delays(slot);
            delays.bytes -= frame.len() + ENTRY_BYTES;
            delays.due_ms = None;
            if delays.frames.is_empty() {
                delays.frames = VecDeque::new();
            }
            let (out, wait) = (outlets.out(slot), Wait::RateLimit);
            let flow =
                self.request(&mut Context { now, tree, slot, out, arrived_ms, wait }, &frame);
            self.hand_gaps(slot, outlets);
            self.pace.spend(1 + frame.len() / EFFORT_BYTES);
            match flow {
                Flow::Continue => {}
                Flow::Pause => self.delays(slot).awaits_login = self.exchanges.is_away(slot),
                Flow::Drop | Flow::Close => {
                    self.connections[slot as usize].stage = Stage::Closing;
                    return outlets.close(slot);
                }
            }
        }
        if self.is_open(slot) && !self.is_paused(slot) {
            outlets.resume(slot);
        }
    }

    /// Returns whether delayed requests may go on, as far as the front's back-pressure decides.
    #[inline]
    pub(super) fn has_runnable_delays(&self, slot: u32) -> bool {
        let connection = &self.connections[slot as usize];
        connection.delays.as_ref().is_some_and(|delays| delays.is_runnable())
            && connection.stage == Stage::Open
            && !connection.is_paused
            && !self.is_quiescing
    }

    fn delays(&mut self, slot: u32) -> &mut Delays {
        self.connections[slot as usize].delays.get_or_insert_default()
    }

    fn sleep_until(&mut self, slot: u32, due_ms: u64) {
        let delays = self.delays(slot);
        (delays.due_ms, delays.sleeps) = (Some(due_ms), true);
        self.set_timer(slot, due_ms);
    }

    /// Takes the tokens for a request. If it has to wait for them, sets a timer and returns true.
    fn must_wait(&mut self, now: Now, tree: &Tree, slot: u32, frame: &[u8]) -> bool {
        // What opens, restores or ends a connection is free: a client cannot do without it.
        let is_counted = |op: OpCode| {
            (op.is_read() || op.is_write())
                && !matches!(op, OpCode::SET_WATCHES | OpCode::SET_WATCHES2)
        };
        let Some((op, body)) = split(frame) else { return false };
        let Some(op) = self.meaning(slot, op, body).filter(|op| is_counted(*op)) else {
            return false;
        };
        self.find_usages(tree, slot, op, body);
        let most_ms = self.longest_wait_ms(slot);
        let connection = &mut self.connections[slot as usize];
        let Rules { all, usages, .. } = &mut self.rules;
        let take = |(at, usage): (usize, Usage)| {
            all[at].take(now.mono_ms, usage, connection.session, most_ms)
        };
        let wait_ms = usages.drain(..).map(take).max().unwrap_or(0);
        if wait_ms > 0 {
            connection.stats.delayed_ms += wait_ms;
            self.sleep_until(slot, now.mono_ms + wait_ms);
        }
        wait_ms > 0
    }

    /// Fills [`Rules::usages`]. Each operation of a multi counts, with an equal share of its bytes,
    /// and a recursive removal counts once for each znode.
    fn find_usages(&mut self, tree: &Tree, slot: u32, op: OpCode, body: &[u8]) {
        let Rules { version, all, of_paths, usages, .. } = &mut self.rules;
        let connection = &mut self.connections[slot as usize];
        let (session, peer, identities) =
            (connection.session, connection.peer.ip(), &connection.identities);
        let Delays { own, own_for, .. } = &mut **connection.delays.get_or_insert_default();
        // A connection never loses an identity, so their number tells whether they have changed.
        if *own_for != (*version, identities.len()) {
            *own_for = (*version, identities.len());
            let covers = |at: &usize| all[*at].rule.subject.covers_client(peer, identities);
            *own = (0..all.len()).filter(covers).collect();
        }
        if own.is_empty() && of_paths.is_empty() {
            return;
        }
        let mut count = 0;
        forecast::weighed_operations(Some(tree), op, body, |op, path, znodes| {
            count += znodes as u64;
            let of_path = of_paths.iter().filter(|at| all[**at].rule.subject.covers_path(path));
            for &at in own.iter().chain(of_path) {
                let found =
                    usages.iter().position(|(other, _)| *other == at).unwrap_or_else(|| {
                        usages.push((at, Usage::default()));
                        usages.len() - 1
                    });
                let usage = &mut usages[found].1;
                *if op.is_read() { &mut usage.reads } else { &mut usage.writes } += znodes as u64;
                if all[at].rule.bytes.is_some() {
                    let payload_bytes = match op {
                        OpCode::GET_EPHEMERALS => forecast::reply_bytes(tree, session, op, body),
                        _ => forecast::payload_bytes(tree, op, path),
                    };
                    usage.bytes += (REPLY_BYTES + payload_bytes) as u64;
                }
            }
        });
        for (_, usage) in usages {
            usage.bytes += body.len() as u64 * (usage.reads + usage.writes) / count;
        }
    }
}

/// Returns the operation and the body of a request.
fn split(frame: &[u8]) -> Option<(OpCode, &[u8])> {
    let mut r = Reader::new(frame);
    let header = RequestHeader::read(&mut r).ok()?;
    Some((OpCode(header.kind), r.rest()))
}
