//! The two roles in a handshake. Each may have its own key store and trust store.

use crate::context::Side;
use crate::key_selection::{CLIENT_AUTH, Purpose, SERVER_AUTH};

/// Indexes the arrays that have one entry per role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

impl Role {
    pub(crate) const ALL: [Self; 2] = [Self::Server, Self::Client];

    /// The key usage that a certificate needs in this role.
    pub(crate) fn purpose(self) -> Purpose {
        match self {
            Self::Server => SERVER_AUTH,
            Self::Client => CLIENT_AUTH,
        }
    }
}

impl Side {
    pub(crate) fn has(self, role: Role) -> bool {
        !matches!((self, role), (Self::Server, Role::Client) | (Self::Client, Role::Server))
    }
}
