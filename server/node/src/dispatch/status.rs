//! The server's serving status (joining, serving, leading or stopping), stored in an atomic so that
//! any thread can read it without a lock.

use std::sync::atomic::{AtomicU8, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Status {
    /// A member that is electing a leader or being synchronised. Its tree may hold transactions
    /// that were never committed. It accepts no writes, but may answer reads with
    /// `readonlymode.enabled`.
    Joining,
    /// A standalone server, a follower or an observer.
    Serving,
    /// The leader of an ensemble.
    Leading,
    /// The leader of an ensemble that leaves all clients to the others (`leaderServes=no`).
    LeadingWithoutClients,
    Stopping,
}

impl Status {
    /// All variants in the order of their discriminants, to convert a stored `u8` back.
    const ALL: [Self; 5] =
        [Self::Joining, Self::Serving, Self::Leading, Self::LeadingWithoutClients, Self::Stopping];

    /// Whether the tree holds committed transactions only, and writes are executed.
    pub fn is_serving(self) -> bool {
        matches!(self, Self::Serving | Self::Leading | Self::LeadingWithoutClients)
    }

    /// Whether clients may connect and write.
    pub fn accepts_clients(self) -> bool {
        matches!(self, Self::Serving | Self::Leading)
    }

    pub fn leads_ensemble(self) -> bool {
        matches!(self, Self::Leading | Self::LeadingWithoutClients)
    }
}

/// The status that the threads share.
pub struct SharedStatus(AtomicU8);

impl SharedStatus {
    pub(crate) fn new(status: Status) -> Self {
        Self(AtomicU8::new(status as u8))
    }

    pub fn get(&self) -> Status {
        Status::ALL[usize::from(self.0.load(Ordering::SeqCst))]
    }

    /// Changes the status, unless the server is stopping: that is final.
    pub fn set(&self, status: Status) {
        let unless_stopping = |current| (current != Status::Stopping as u8).then_some(status as u8);
        let _ = self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, unless_stopping);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.0.load(Ordering::SeqCst) == Status::Stopping as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_can_change_until_the_server_is_stopping() {
        let shared = SharedStatus::new(Status::Joining);
        for status in Status::ALL {
            shared.set(status);
            assert_eq!((shared.get(), shared.is_stopping()), (status, status == Status::Stopping));
        }
        shared.set(Status::Leading);
        assert_eq!(shared.get(), Status::Stopping);
    }
}
