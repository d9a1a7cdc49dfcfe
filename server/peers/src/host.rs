//! What the peer thread and the election thread have in common: the server that they work for, and
//! the constants of their event loops.

use oxkeeper_net::mio::Token;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;

/// The token of a thread's waker.
pub(super) const WAKE: Token = Token(usize::MAX);
/// The events that one iteration takes from the poll.
pub(super) const MAX_EVENTS: usize = 256;

/// The part of the running server that these threads use.
pub trait Host: Send + Sync {
    fn now(&self) -> Now;

    fn is_stopping(&self) -> bool;

    fn is_serving(&self) -> bool;

    /// Returns when the core needs an [`Input::Tick`].
    fn next_timer_ms(&self) -> Option<u64>;

    /// Passes these inputs to the core and executes its outputs.
    fn handle_inputs(&self, now: Now, inputs: &mut Vec<Input>);

    /// Returns whether so much waits for the transaction log that reading from the leader must
    /// pause.
    fn is_log_behind(&self) -> bool;
}
