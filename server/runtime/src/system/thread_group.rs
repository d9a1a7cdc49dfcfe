//! Spawns the server's threads and joins them in a fixed order at shutdown, so that each outlives
//! the threads that send it work.

use log::warn;
use oxkeeper_config::Failure;
use std::thread::{Builder, JoinHandle, Thread};

/// Shutdown order. A thread may send work to later stages until it exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShutdownStage {
    Reactors,
    Peers,
    Maintenance,
    FourLetterCommands,
    Log,
    /// The threads that write the small files: the last committed zxid, sessions and membership.
    StateFiles,
    Snapshots,
    /// Preallocation for the transaction log.
    LogSpace,
    HugePages,
}

#[derive(Default)]
pub struct ThreadGroup {
    members: Vec<Member>,
}

struct Member {
    stage: ShutdownStage,
    thread: JoinHandle<()>,
    /// Tells the thread to exit, if the `Stopping` status is not enough.
    stop: Box<dyn FnOnce() + Send>,
}

impl ThreadGroup {
    /// Starts a thread that exits on the `Stopping` status, or when its channel is closed.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn spawn(
        &mut self,
        stage: ShutdownStage,
        name: &str,
        body: impl FnOnce() + Send + 'static,
    ) -> Result<Thread, Failure> {
        self.spawn_with_stop(stage, name, || (), body)
    }

    /// Starts a thread with a `stop` callback, which runs once the earlier stages have exited.
    ///
    /// # Errors
    /// As [`Self::spawn`].
    pub fn spawn_with_stop(
        &mut self,
        stage: ShutdownStage,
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
        self.members.push(Member { stage, thread, stop: Box::new(stop) });
        Ok(handle)
    }

    /// Stops and joins the threads in order. The server's status must be `Stopping`.
    pub fn join(mut self) {
        self.members.sort_by_key(|member| member.stage);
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
    fn threads_stop_in_shutdown_stage_order_not_spawn_order() {
        let (sender, receiver) = channel();
        let mut group = ThreadGroup::default();
        for stage in [ShutdownStage::Log, ShutdownStage::HugePages, ShutdownStage::Reactors] {
            let (stop, stopped) = channel::<()>();
            let sender = sender.clone();
            let body = move || {
                let _ = stopped.recv();
                sender.send(stage).expect("the test receives");
            };
            group.spawn_with_stop(stage, "test", move || drop(stop), body).expect("a thread");
        }
        group.join();
        assert_eq!(
            receiver.try_iter().collect::<Vec<_>>(),
            [ShutdownStage::Reactors, ShutdownStage::Log, ShutdownStage::HugePages]
        );
    }
}
