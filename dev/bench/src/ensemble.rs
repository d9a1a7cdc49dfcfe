//! Starts and controls an ensemble of three servers of one kind on this machine.

use crate::server::{self, ScratchDirectory, ServerKind};
use oxkeeper_testkit::launcher::{self, Mode, Signal};
use oxkeeper_testkit::{Wait, copy_directory};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const MEMBERS: usize = 3;
/// Time limit for electing a leader with two followers. Java needs minutes for five million znodes.
const WAIT: Wait = Wait::DEFAULT.within(Duration::from_secs(300)).every(Duration::from_millis(5));
const SETTINGS: &str =
    "tickTime=2000\ninitLimit=60\nsyncLimit=5\nmaxClientCnxns=0\n4lw.commands.whitelist=*\n";

/// Three running members; dropping the value kills them and removes their directories.
pub struct Ensemble {
    pub kind: ServerKind,
    inner: launcher::Ensemble,
    _directory: ScratchDirectory,
    environment: Vec<(&'static str, PathBuf)>,
}

impl Ensemble {
    /// Starts three members below `parent`, with additional lines of zoo.cfg and a copy of the data
    /// directory `seed`, if given. Waits until one leads and two follow.
    pub fn start(
        kind: &ServerKind,
        parent: &Path,
        seed: Option<&Path>,
        settings: &str,
    ) -> io::Result<Self> {
        Self::start_with(kind, parent, seed, settings, Vec::new())
    }

    /// Does the same as [`Self::start`], with these environment variables for the members.
    pub fn start_with(
        kind: &ServerKind,
        parent: &Path,
        seed: Option<&Path>,
        settings: &str,
        environment: Vec<(&'static str, PathBuf)>,
    ) -> io::Result<Self> {
        let scratch = ScratchDirectory::new(parent)?;
        let inner =
            launcher::Ensemble::prepare(scratch.path(), MEMBERS, &format!("{SETTINGS}{settings}"))?;
        if let Some(seed) = seed {
            for (id, member) in (1..).zip(&inner.members) {
                copy_directory(seed, &member.data_directory())?;
                // The seed may have its own.
                launcher::write_myid(&member.data_directory(), id)?;
            }
        }
        let mut ensemble = Self { kind: kind.clone(), inner, _directory: scratch, environment };
        for index in 0..MEMBERS {
            ensemble.spawn(index)?;
        }
        ensemble.wait()?;
        Ok(ensemble)
    }

    /// Starts a stopped member without waiting.
    pub fn spawn(&mut self, index: usize) -> io::Result<()> {
        let member = &mut self.inner.members[index];
        member.spawn(self.kind.command(member)?.envs(self.environment.iter().cloned()))
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.inner.members[index].kill();
    }

    /// Sends a signal to a running member.
    pub fn signal(&mut self, index: usize, signal: Signal) -> io::Result<()> {
        self.inner.members[index].process()?.signal(signal)
    }

    /// Waits until a member that received SIGTERM has exited.
    pub fn wait_for_exit(&mut self, index: usize) -> io::Result<()> {
        self.inner.members[index].process()?.wait_for_exit(WAIT)?;
        self.kill(index);
        Ok(())
    }

    /// Returns whether a member was killed or has been waited for.
    pub fn is_stopped(&self, index: usize) -> bool {
        self.inner.members[index].pid().is_none()
    }

    pub fn address(&self, index: usize) -> SocketAddr {
        self.inner.members[index].address
    }

    pub fn addresses(&self) -> [SocketAddr; MEMBERS] {
        [0, 1, 2].map(|index| self.address(index))
    }

    /// Returns the mode of a member, if it serves.
    pub fn mode(&self, index: usize) -> Option<Mode> {
        launcher::mode(self.address(index))
    }

    /// Waits until one member leads and the others follow.
    pub fn wait(&mut self) -> io::Result<()> {
        self.inner.wait_for_leader(WAIT).map(drop)
    }

    /// Returns the index of the leader.
    pub fn leader(&self) -> io::Result<usize> {
        (0..MEMBERS)
            .find(|index| self.mode(*index) == Some(Mode::Leader))
            .ok_or_else(|| io::Error::other("there is no leader"))
    }

    /// CPU time used by the running members.
    pub fn cpu(&self) -> Duration {
        self.pids().filter_map(|pid| server::process_cpu(pid).ok()).sum()
    }

    /// Process ids of the running members.
    pub fn pids(&self) -> impl Iterator<Item = u32> + '_ {
        self.inner.members.iter().filter_map(launcher::Server::pid)
    }
}

/// Returns the epoch of the last transaction of the server at this address.
pub fn epoch_at(address: SocketAddr) -> io::Result<u64> {
    let zxid = launcher::applied_zxid(address)
        .ok_or_else(|| io::Error::other(format!("{address} reports no zxid")))?;
    Ok(zxid as u64 >> 32)
}
