//! One server or an ensemble of three, and what can be read from outside about its work.

use super::bystanders;
use crate::dataset::DATA;
use crate::ensemble::{self, Ensemble};
use crate::frame;
use crate::server::{self, BlockingSession, Server, ServerKind};
use oxkeeper_testkit::launcher::four_letter_within;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Time limit of the four-letter commands that only observe.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

enum Servers {
    Standalone(Server),
    Ensemble(Ensemble),
}

/// Running servers of one kind; killed when dropped.
pub(crate) struct Deployment {
    servers: Servers,
    pub kind: ServerKind,
    /// Shapes that have run here. Each has a subtree of its own.
    roots: usize,
    /// CPU time of each compiler thread of Java when it was last seen. These threads come and go.
    compilers: RefCell<BTreeMap<PathBuf, Duration>>,
}

impl Deployment {
    pub(crate) fn start(kind: &ServerKind, members: usize, parent: &Path) -> io::Result<Self> {
        let servers = match members {
            1 => Servers::Standalone(Server::start(kind, parent)?),
            _ => Servers::Ensemble(Ensemble::start(kind, parent, None, "")?),
        };
        Self::new(servers, kind)
    }

    pub(crate) fn from_ensemble(ensemble: Ensemble) -> io::Result<Self> {
        let kind = ensemble.kind.clone();
        Self::new(Servers::Ensemble(ensemble), &kind)
    }

    fn new(servers: Servers, kind: &ServerKind) -> io::Result<Self> {
        let deployment =
            Self { servers, kind: kind.clone(), roots: 0, compilers: RefCell::default() };
        deployment.create(bystanders::PATH)?;
        Ok(deployment)
    }

    /// Creates a znode below `/` that no shape has used, and returns its path.
    pub(crate) fn new_root(&mut self) -> io::Result<String> {
        self.roots += 1;
        let root = format!("/{:03}", self.roots);
        self.create(&root).map(|()| root)
    }

    fn create(&self, path: &str) -> io::Result<()> {
        let mut session = BlockingSession::open(self.addresses()?[0])?;
        session.call_ok(frame::create(path, &DATA))?;
        session.call(frame::close_session(0)).map(drop)
    }

    /// Returns the addresses for clients, the leader's first.
    pub(crate) fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        match &self.servers {
            Servers::Standalone(server) => Ok(vec![server.address]),
            Servers::Ensemble(ensemble) => {
                let mut addresses = ensemble.addresses().to_vec();
                addresses.rotate_left(ensemble.leader()?);
                Ok(addresses)
            }
        }
    }

    /// Returns the number of elections so far, if this is an ensemble and soon has a leader.
    pub(crate) fn epoch(&self) -> Option<u64> {
        let Servers::Ensemble(ensemble) = &self.servers else { return None };
        let begin = Instant::now();
        while begin.elapsed() < COMMAND_TIMEOUT {
            match ensemble.leader().and_then(|index| ensemble::epoch_at(ensemble.address(index))) {
                Ok(epoch) => return Some(epoch),
                Err(_) => std::thread::sleep(COMMAND_TIMEOUT / 100),
            }
        }
        None
    }

    fn pids(&self) -> Vec<u32> {
        match &self.servers {
            Servers::Standalone(server) => vec![server.pid()],
            Servers::Ensemble(ensemble) => ensemble.pids().collect(),
        }
    }

    /// CPU time of all servers so far, in steps of 10 ms.
    ///
    /// Java's compiler threads are left out. On a small machine they go on for minutes and can use
    /// as much as all other threads, but a server that has run for days no longer needs them.
    pub(crate) fn cpu(&self) -> Duration {
        let compilers = self.compiler_cpu();
        let all = self.pids().into_iter().filter_map(|pid| server::process_cpu(pid).ok());
        all.sum::<Duration>().saturating_sub(compilers)
    }

    /// CPU time of the JIT compilers of all servers so far.
    pub(crate) fn compiler_cpu(&self) -> Duration {
        let mut compilers = self.compilers.borrow_mut();
        if self.kind.is_java() {
            compilers.extend(self.pids().into_iter().flat_map(|pid| threads(pid, is_compiler)));
        }
        compilers.values().sum()
    }

    /// CPU time of each running thread, except Java's compilers. It is exact enough for an idle
    /// server, but misses threads that have exited.
    pub(crate) fn thread_cpu(&self) -> BTreeMap<PathBuf, Duration> {
        self.pids().into_iter().flat_map(|pid| threads(pid, |name| !is_compiler(name))).collect()
    }

    /// Sum of the most resident memory that each server has had since [`Deployment::reset_peaks`].
    pub(crate) fn peak_bytes(&self) -> u64 {
        self.pids().into_iter().map(server::peak_bytes).sum()
    }

    /// Lets the peaks of memory and the longest holds begin again.
    pub(crate) fn reset_peaks(&self) -> io::Result<()> {
        for address in self.oxkeeper_addresses() {
            four_letter_within(address, "srst", COMMAND_TIMEOUT)?;
        }
        self.pids().into_iter().try_for_each(server::reset_peak_memory)
    }

    /// The longest hold of a reactor, the core or the tree on any server, in CPU time, and the
    /// line of the source that began it. Only Oxkeeper reports it.
    pub(crate) fn longest_hold(&self) -> Option<(Duration, String)> {
        let holds = self.oxkeeper_addresses().into_iter().map(|address| {
            four_letter_within(address, "mntr", COMMAND_TIMEOUT)
                .ok()
                .and_then(|text| longest_hold(&text))
        });
        holds.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Returns the addresses if the servers are Oxkeeper's.
    fn oxkeeper_addresses(&self) -> Vec<SocketAddr> {
        match &self.servers {
            _ if self.kind.is_java() || self.kind.is_echo() => Vec::new(),
            Servers::Standalone(server) => vec![server.address],
            Servers::Ensemble(ensemble) => ensemble.addresses().to_vec(),
        }
    }
}

/// Returns the CPU time of a process's JIT compilers.
pub(crate) fn compiler_cpu(pid: u32) -> Duration {
    threads(pid, is_compiler).map(|(_, cpu)| cpu).sum()
}

fn is_compiler(thread_name: &str) -> bool {
    thread_name.contains("CompilerThre")
}

/// Returns the directory in /proc and the CPU time of each thread whose name is wanted.
fn threads(pid: u32, is_wanted: fn(&str) -> bool) -> impl Iterator<Item = (PathBuf, Duration)> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(move |thread| {
        let read = |name| std::fs::read_to_string(thread.path().join(name)).ok();
        read("comm").filter(|name| is_wanted(name))?;
        let nanoseconds = read("schedstat")?.split(' ').next()?.parse().ok()?;
        Some((thread.path(), Duration::from_nanos(nanoseconds)))
    })
}

/// Returns the greatest of the holds in an answer to `mntr`.
fn longest_hold(mntr: &str) -> Option<(Duration, String)> {
    let hold = |what: &str| {
        let value = |ending: &str| {
            let key = format!("zk_oxkeeper_longest_{what}_{ending}");
            mntr.lines().find_map(|line| line.strip_prefix(&key)).map(str::trim)
        };
        Some((
            Duration::from_micros(value("us")?.parse().ok()?),
            format!("{what} {}", value("at")?),
        ))
    };
    ["core_hold", "tree_hold", "turn"]
        .map(hold)
        .into_iter()
        .collect::<Option<Vec<_>>>()?
        .into_iter()
        .max()
}
