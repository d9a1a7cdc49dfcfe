//! Guards that clean up when a test ends, also by a panic.

use std::io;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus, Output};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::wait_for;

/// A child process, which is killed by its pid and reaped when the value is dropped.
#[derive(Debug)]
pub struct ChildGuard(Option<Child>);

impl ChildGuard {
    /// # Panics
    /// If the program cannot be started.
    #[track_caller]
    pub fn spawn(command: &mut Command) -> ChildGuard {
        match Self::try_spawn(command) {
            Ok(child) => child,
            Err(error) => panic!("{error}"),
        }
    }

    /// As [`ChildGuard::spawn`], but returns an error that names the program.
    pub fn try_spawn(command: &mut Command) -> io::Result<ChildGuard> {
        let child = command.spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", command.get_program().display()))
        })?;
        Ok(ChildGuard(Some(child)))
    }

    /// Returns whether the process has not exited. `/proc/PID` cannot tell: it stays until a dead
    /// child is reaped.
    pub fn is_running(&mut self) -> bool {
        self.try_wait().expect("a child of this process").is_none()
    }

    /// Waits until the process exits by itself.
    ///
    /// # Panics
    /// After [`TIMEOUT`](crate::TIMEOUT).
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let what = format!("the end of process {}", self.id());
        wait_for(what, || self.try_wait().expect("a child of this process"))
    }

    /// As [`Child::wait_with_output`], which has no time limit.
    ///
    /// # Errors
    /// Those of the pipes.
    pub fn wait_with_output(mut self) -> io::Result<Output> {
        self.0.take().expect("present until the guard is consumed").wait_with_output()
    }
}

impl Deref for ChildGuard {
    type Target = Child;

    fn deref(&self) -> &Child {
        self.0.as_ref().expect("present until the guard is consumed")
    }
}

impl DerefMut for ChildGuard {
    fn deref_mut(&mut self) -> &mut Child {
        self.0.as_mut().expect("present until the guard is consumed")
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            // `kill` sends nothing to a child that was reaped, whose pid may be another's by now.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Sets a flag when the value is dropped.
///
/// [`std::thread::scope`] joins its threads before it passes a panic on. If they run until a flag
/// is set, create this guard inside the scope, or a failed assertion hangs the test.
#[derive(Debug)]
#[must_use = "the flag is set as soon as the guard is dropped"]
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}
