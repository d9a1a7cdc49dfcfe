//! The interface for SASL mechanisms.

use crate::Identity;
use core::fmt;

/// The result of a token from the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MechanismStep {
    /// Send this token, and expect another one.
    Continue(Vec<u8>),
    /// The client is authenticated.
    Done {
        /// Token of the last reply, if any.
        token: Option<Vec<u8>>,
        /// Identities that the connection gets, in this order.
        identities: Vec<Identity>,
    },
    /// Authentication has failed. Options decide whether the connection is closed.
    Failed,
}

/// A SASL exchange on one connection. It ends with `Done` or `Failed`, and takes no further tokens
/// then.
pub trait Mechanism: Send {
    /// Handles a token from the client.
    fn step(&mut self, token: &[u8]) -> MechanismStep;

    /// Returns why the exchange has failed, for the log.
    fn failure(&self) -> Option<&str> {
        None
    }
}

/// The SASL mechanism of a server. Its `Debug` form shows no secret.
pub trait MechanismFactory: fmt::Debug + Send + Sync {
    /// Begins an exchange on a connection.
    fn begin(&self) -> Box<dyn Mechanism>;

    /// Whether [`Mechanism::step`] may block on file I/O. If so, the server must not call it on a
    /// reactor thread.
    fn may_block(&self) -> bool;
}
