//! Standalone servers and ensembles on free ports of 127.0.0.1.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use super::{
    MemberPorts, Process, find_leader, log_tail, mode, parse_settings, write_config, write_myid,
};
use crate::Wait;
use crate::ports::free_port;

/// A server's files, and its process while it runs. Dropping the value kills the process.
#[derive(Debug)]
pub struct Server {
    /// Holds `zoo.cfg`, `server.log` and, unless the settings have another `dataDir`, `data`.
    pub directory: PathBuf,
    /// The client address.
    pub address: SocketAddr,
    process: Option<Process>,
}

impl Server {
    /// Writes a `zoo.cfg` with `dataDir`, `clientPort` and these lines. Starts nothing.
    pub fn prepare(directory: &Path, settings: &str) -> io::Result<Self> {
        Self::prepare_on_port(directory, free_port()?, settings)
    }

    fn prepare_on_port(directory: &Path, port: u16, settings: &str) -> io::Result<Self> {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        let server = Self { directory: directory.to_owned(), address, process: None };
        let data = server.data_directory();
        fs::create_dir_all(&data)?;
        let text = format!("dataDir={}\nclientPort={port}\n{settings}", data.display());
        write_config(directory, parse_settings(&text))?;
        Ok(server)
    }

    /// Starts an Oxkeeper binary in this directory, and waits until it serves.
    pub fn start(binary: impl AsRef<Path>, directory: &Path, settings: &str) -> io::Result<Self> {
        let mut server = Self::prepare(&std::path::absolute(directory)?, settings)?;
        let mut command = Command::new(std::path::absolute(binary)?);
        server.spawn(command.arg(server.config_path()).current_dir(directory))?;
        let address = server.address;
        server.process()?.wait_until_serving_or_exited(address)?;
        server.process()?.check_running()?;
        Ok(server)
    }

    /// Starts the process without waiting. The command must already have all its arguments.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<()> {
        self.process = Some(Process::spawn(command, &self.log_path())?);
        Ok(())
    }

    /// Returns the process, or an error if it was not started or was killed.
    pub fn process(&mut self) -> io::Result<&mut Process> {
        self.process.as_mut().ok_or_else(|| io::Error::other("the server is not running"))
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Kills the process with SIGKILL; the files stay.
    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn config_path(&self) -> PathBuf {
        self.directory.join("zoo.cfg")
    }

    pub fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn log_path(&self) -> PathBuf {
        self.directory.join("server.log")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("end of {}:\n{}", self.log_path().display(), log_tail(&self.log_path()));
        }
    }
}

/// The voters of an ensemble. The member at index 0 has the id 1.
#[derive(Debug)]
pub struct Ensemble {
    pub members: Vec<Server>,
}

impl Ensemble {
    /// Writes each member's files in a subdirectory named after its id. Starts nothing.
    pub fn prepare(directory: &Path, size: usize, settings: &str) -> io::Result<Self> {
        let ports = MemberPorts::reserve(size)?;
        let lines: Vec<_> = (1..).zip(&ports).map(|(id, ports)| ports.server_line(id)).collect();
        let settings = format!("{settings}\n{}", lines.join("\n"));

        let mut members = Vec::new();
        for (id, ports) in (1..=size).zip(ports) {
            let directory = directory.join(id.to_string());
            let member = Server::prepare_on_port(&directory, ports.client, &settings)?;
            write_myid(&member.data_directory(), id)?;
            members.push(member);
        }
        Ok(Self { members })
    }

    /// Waits until one started member leads and the others follow, and returns the leader's index.
    /// Fails at once if a member exits.
    pub fn wait_for_leader(&mut self, wait: Wait) -> io::Result<usize> {
        let followers = self.members.iter().filter_map(Server::pid).count().saturating_sub(1);
        wait.poll(|| {
            let mut processes = self.members.iter_mut().flat_map(|member| &mut member.process);
            if let Err(exit) = processes.try_for_each(Process::check_running) {
                // The outer `Ok` stops the polling.
                return Ok(Err(exit));
            }
            let modes: Vec<_> = self.members.iter().map(|member| mode(member.address)).collect();
            find_leader(&modes, followers).map(Ok).ok_or(modes)
        })
        .map_err(|modes| io::Error::other(format!("timed out waiting for a leader: {modes:?}")))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TemporaryDirectory;

    #[test]
    fn waiting_for_a_leader_fails_with_the_log_of_a_member_that_exits() {
        let directory = TemporaryDirectory::new();
        let mut ensemble = Ensemble::prepare(&directory.path, 3, "").unwrap();
        let member = &mut ensemble.members[1];
        member.spawn(Command::new("cat").arg(member.data_directory().join("myid"))).unwrap();
        let error = ensemble.wait_for_leader(Wait::DEFAULT).unwrap_err().to_string();
        assert!(error.contains("exited") && error.ends_with("server.log:\n2\n"), "{error}");
    }
}
