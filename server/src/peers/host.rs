//! What the peer thread and the election thread have in common: the server that they work for, and
//! how they are woken.

use oxkeeper_net::mio::Token;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::request::Now;

/// The token of a thread's waker.
pub(super) const WAKE: Token = Token(usize::MAX);

/// The part of the running server that the peer thread uses.
pub trait Host: Send + Sync {
    fn now(&self) -> Now;
    fn is_stopping(&self) -> bool;
    fn is_serving(&self) -> bool;
    /// When the core needs an [`Input::Tick`].
    fn next_timer_ms(&self) -> Option<u64>;
    /// Passes these inputs to the core and executes what follows.
    fn handle_inputs(&self, now: Now, inputs: &mut Vec<Input>);
    /// Whether the leader has sent more than the disk has taken, and should not be read for a
    /// while.
    fn is_log_behind(&self) -> bool;
}
