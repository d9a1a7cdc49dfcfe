//! The threads of a server, and the order in which they end.

use crate::system::failure::Failure;
use log::warn;
use std::thread::{Builder, JoinHandle, Thread};

/// Threads end in this order. Until it has ended, each may have work for the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    Reactors,
    Peers,
    Maintenance,
    FourLetterWords,
    Log,
    Milestones,
    Snapshots,
    LogSpace,
    HugePages,
}

#[derive(Default)]
pub struct ThreadGroup {
    members: Vec<Member>,
}

struct Member {
    place: Place,
    thread: JoinHandle<()>,
    /// Makes the thread end, beside the status of the server.
    stop: Box<dyn FnOnce() + Send>,
}

impl ThreadGroup {
    /// Starts a thread that ends by the status of the server, or with those that it works for.
    ///
    /// # Errors
    /// The system has no thread for us.
    pub fn spawn(
        &mut self,
        place: Place,
        name: &str,
        body: impl FnOnce() + Send + 'static,
    ) -> Result<Thread, Failure> {
        self.spawn_until(place, name, || (), body)
    }

    /// Starts a thread that `stop` ends. It is called when the threads before it have ended.
    ///
    /// # Errors
    /// As [`Self::spawn`].
    pub fn spawn_until(
        &mut self,
        place: Place,
        name: &str,
        stop: impl FnOnce() + Send + 'static,
        body: impl FnOnce() + Send + 'static,
    ) -> Result<Thread, Failure> {
        let thread = Builder::new().name(name.to_owned()).spawn(body);
        let thread = thread.map_err(|error| {
            Failure::unexpected(format!(
                "cannot start thread {name}: {error}. Lower oxkeeper.reactors, or raise the task \
                 limit (TasksMax, pids.max or ulimit -u)"
            ))
        })?;
        let handle = thread.thread().clone();
        self.members.push(Member { place, thread, stop: Box::new(stop) });
        Ok(handle)
    }

    /// Ends the threads one after another. The status of the server must be `Stopping`.
    pub fn join(mut self) {
        self.members.sort_by_key(|member| member.place);
        for Member { thread, stop, .. } in self.members {
            stop();
            thread.thread().unpark();
            if thread.join().is_err() {
                warn!("A server thread panicked");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn threads_end_by_their_place_and_not_by_their_start() {
        let (sender, ended) = channel();
        let mut group = ThreadGroup::default();
        for place in [Place::Log, Place::HugePages, Place::Reactors] {
            let (stop, stopped) = channel::<()>();
            let sender = sender.clone();
            let body = move || {
                let _ = stopped.recv();
                sender.send(place).expect("the test receives");
            };
            group.spawn_until(place, "test", move || drop(stop), body).expect("a thread");
        }
        group.join();
        assert_eq!(
            ended.try_iter().collect::<Vec<_>>(),
            [Place::Reactors, Place::Log, Place::HugePages]
        );
    }
}
