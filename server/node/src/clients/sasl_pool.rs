//! A thread pool for SASL steps that may block, such as Kerberos reading its keytab. Running them
//! here keeps a slow disk from stalling the client I/O threads.

use crate::clients::tasks::{ReactorTask, TaskQueues};
use crate::dispatch::services::Services;
use log::warn;
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_config::Failure;
use oxkeeper_replica::front::SaslStep;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

/// A step takes less than a millisecond unless the disk is slow, so a few threads suffice.
const THREADS: usize = 4;

/// A SASL step and the reactor that gets its result. The queue is bounded because a connection has
/// at most one step pending.
pub struct Step {
    pub(crate) reactor: usize,
    pub(crate) step: SaslStep,
}

/// Starts the threads if the SASL mechanism can block. They exit when the reactors drop the sender.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start(
    threads: &mut ThreadGroup,
    services: &Services,
    tasks: &TaskQueues,
) -> Result<Option<Sender<Step>>, Failure> {
    if !services.schemes.sasl().is_some_and(|sasl| sasl.mechanism_factory.may_block()) {
        return Ok(None);
    }

    let (sender, steps) = channel();
    let steps = Arc::new(Mutex::new(steps));
    for index in 1..=THREADS {
        let tasks = tasks.clone();
        let steps = steps.clone();
        threads.spawn(
            ShutdownStage::FourLetterCommands,
            &format!("SaslLogin-{index}"),
            move || run(&tasks, &steps),
        )?;
    }
    Ok(Some(sender))
}

fn run(tasks: &TaskQueues, steps: &Mutex<Receiver<Step>>) {
    let mut log_limiter: LogLimiter = LogLimiter::default();
    // One thread at a time holds the lock and waits for a step. The braces release the lock before
    // the step runs, so that the threads work in parallel.
    while let Ok(Step { reactor, mut step }) = { unpoisoned(steps.lock()).recv() } {
        step.run();
        if tasks[reactor].push(ReactorTask::SaslResult(step)).is_err()
            && let Some(suppressed) = log_limiter.pass(clock::now_ms())
        {
            warn!(
                "Dropped a SASL response because a client I/O thread is overloaded; the client \
                 must authenticate again. Add CPUs, or reduce the connection rate{suppressed}"
            );
        }
    }
}
