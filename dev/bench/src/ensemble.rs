//! Starts and controls an ensemble of three servers of one kind on this machine. `trio` runs the
//! workloads on it.

use crate::server::{self, Kind, Scratch};
use oxkeeper_testkit::ports::free_port;
use rustix::process::{Pid, Signal};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

pub const MEMBERS: usize = 3;
/// Time limit for electing a leader with two followers. Java needs minutes for five million znodes.
const READY_WITHIN: Duration = Duration::from_secs(300);
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The mode that a member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Leader,
    Follower,
}

/// Three running members; dropping the value kills them and removes their directories.
pub struct Ensemble {
    pub kind: Kind,
    scratch: Scratch,
    members: Box<[Member; MEMBERS]>,
    environment: Vec<(&'static str, PathBuf)>,
}

struct Member {
    child: Option<Child>,
    client: SocketAddr,
    directory: PathBuf,
}

impl Ensemble {
    /// Starts three members below `parent`, with additional lines of zoo.cfg and a copy of the data
    /// directory `seed`, if given. Waits until one leads and two follow.
    pub fn start(
        kind: &Kind,
        parent: &Path,
        seed: Option<&Path>,
        settings: &str,
    ) -> io::Result<Self> {
        Self::start_with(kind, parent, seed, settings, Vec::new())
    }

    /// Does the same as [`Self::start`], with these environment variables for the members.
    pub fn start_with(
        kind: &Kind,
        parent: &Path,
        seed: Option<&Path>,
        settings: &str,
        environment: Vec<(&'static str, PathBuf)>,
    ) -> io::Result<Self> {
        let scratch = Scratch::new(parent)?;
        let ports: Vec<u16> = (0..3 * MEMBERS).map(|_| free_port()).collect::<io::Result<_>>()?;
        let mut servers = String::new();
        for index in 0..MEMBERS {
            servers += &format!(
                "server.{}=127.0.0.1:{}:{}\n",
                index + 1,
                ports[MEMBERS + index],
                ports[2 * MEMBERS + index]
            );
        }
        let make = |index: usize| -> io::Result<Member> {
            let directory = scratch.path().join(format!("{}", index + 1));
            let data = directory.join("data");
            match seed {
                Some(seed) => server::copy_tree(seed, &data)?,
                None => fs::create_dir_all(&data)?,
            }
            fs::write(data.join("myid"), format!("{}\n", index + 1))?;
            fs::write(
                directory.join("zoo.cfg"),
                format!(
                    "tickTime=2000\ninitLimit=60\nsyncLimit=5\ndataDir={}\nclientPort={}\n\
                     maxClientCnxns=0\n4lw.commands.whitelist=*\n{settings}{servers}",
                    data.display(),
                    ports[index]
                ),
            )?;
            fs::write(directory.join("log4j.properties"), "log4j.rootLogger=OFF\n")?;
            Ok(Member {
                child: None,
                client: SocketAddr::from((Ipv4Addr::LOCALHOST, ports[index])),
                directory,
            })
        };
        let members = Box::new([make(0)?, make(1)?, make(2)?]);
        let mut ensemble = Self { kind: kind.clone(), scratch, members, environment };
        for index in 0..MEMBERS {
            ensemble.spawn(index)?;
        }
        ensemble.wait()?;
        Ok(ensemble)
    }

    /// Starts a stopped member without waiting.
    pub fn spawn(&mut self, index: usize) -> io::Result<()> {
        let member = &mut self.members[index];
        let log =
            fs::File::options().create(true).append(true).open(member.directory.join("output"))?;
        let mut command = self.kind.command(&member.directory, member.client.port());
        command.envs(self.environment.iter().cloned());
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        member.child = Some(child);
        Ok(())
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) -> io::Result<()> {
        match self.members[index].child.take() {
            Some(mut child) => child.kill().and_then(|()| child.wait()).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Sends a signal to a running member.
    pub fn signal(&self, index: usize, signal: Signal) -> io::Result<()> {
        let pid =
            self.members[index].child.as_ref().and_then(|child| Pid::from_raw(child.id() as i32));
        let pid =
            pid.ok_or_else(|| io::Error::other(format!("member {} does not run", index + 1)))?;
        Ok(rustix::process::kill_process(pid, signal)?)
    }

    /// Waits until a member that was told to stop has ended.
    pub fn wait_for_end(&mut self, index: usize) -> io::Result<()> {
        self.members[index].child.take().map_or(Ok(()), |mut child| child.wait().map(|_| ()))
    }

    /// Returns whether a member was killed or has been waited for.
    pub fn has_ended(&self, index: usize) -> bool {
        self.members[index].child.is_none()
    }

    /// Deletes the logs and snapshots of a stopped member.
    pub fn remove_data(&self, index: usize) -> io::Result<()> {
        fs::remove_dir_all(self.data(index).join("version-2"))
    }

    pub fn data(&self, index: usize) -> PathBuf {
        self.members[index].directory.join("data")
    }

    pub fn address(&self, index: usize) -> SocketAddr {
        self.members[index].client
    }

    pub fn addresses(&self) -> [SocketAddr; MEMBERS] {
        [0, 1, 2].map(|index| self.address(index))
    }

    /// Returns the mode of a member, if it serves.
    pub fn mode(&self, index: usize) -> Option<Mode> {
        mode_at(self.address(index))
    }

    /// Waits until one member leads and the others follow.
    pub fn wait(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        loop {
            let modes = [0, 1, 2].map(|index| self.mode(index));
            let leaders = modes.iter().filter(|mode| **mode == Some(Mode::Leader)).count();
            if leaders == 1 && modes.iter().all(Option::is_some) {
                return Ok(());
            }
            let has_ended = |member: &mut Member| {
                !member.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
            };
            let is_broken = self.members.iter_mut().any(has_ended);
            if is_broken || begin.elapsed() > READY_WITHIN {
                let why = if is_broken {
                    "a member has ended"
                } else {
                    "no leader with two followers in time"
                };
                let text = format!(
                    "{}: {why} ({modes:?}) under {}",
                    self.kind.name(),
                    self.scratch.path().display()
                );
                return Err(io::Error::other(text));
            }
            std::thread::sleep(LOOK_EVERY);
        }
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

    /// Resident memory of all three, bytes.
    pub fn memory(&self) -> u64 {
        self.pids().map(server::resident_bytes).sum()
    }

    /// Process ids of the running members.
    pub fn pids(&self) -> impl Iterator<Item = u32> + '_ {
        self.members.iter().filter_map(|member| member.child.as_ref().map(Child::id))
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for index in 0..MEMBERS {
            let _ = self.kill(index);
        }
    }
}

/// Returns the mode of the server at this address, if it serves.
pub fn mode_at(address: SocketAddr) -> Option<Mode> {
    let answer = srvr(address)?;
    match answer.lines().find_map(|line| line.strip_prefix("Mode: "))?.trim() {
        "leader" => Some(Mode::Leader),
        "follower" => Some(Mode::Follower),
        _ => None,
    }
}

/// Returns the epoch of the last transaction of the server at this address.
pub fn epoch_at(address: SocketAddr) -> io::Result<u64> {
    let epoch = || {
        let answer = srvr(address)?;
        let zxid = answer.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
        u64::from_str_radix(zxid.trim(), 16).ok().map(|zxid| zxid >> 32)
    };
    epoch().ok_or_else(|| io::Error::other(format!("{address} tells no zxid")))
}

fn srvr(address: SocketAddr) -> Option<String> {
    ask(address, "srvr", Duration::from_secs(2)).ok()
}

/// Asks a four-letter word. The error is `TimedOut` if the whole answer does not come in time.
pub fn ask(address: SocketAddr, word: &str, within: Duration) -> io::Result<String> {
    let begin = Instant::now();
    let mut stream = TcpStream::connect_timeout(&address, within)?;
    stream.set_read_timeout(Some(within))?;
    stream.write_all(word.as_bytes())?;
    let mut answer = Vec::new();
    while begin.elapsed() < within {
        match (&stream).take(1 << 20).read_to_end(&mut answer) {
            Ok(0) => return String::from_utf8(answer).map_err(io::Error::other),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
