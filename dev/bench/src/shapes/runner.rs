//! What a shape runs on: it opens clients here, prepares its tree, and has its steps measured.

use super::bystanders::{self, ClientImpact};
use super::clients::Clients;
use super::deployment::Deployment;
use crate::server::device_written_bytes;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// Everything but a noisy step on Java may take this many times the limit. So the figures that
/// count are there on a busy machine, too.
const TIMEOUT_FACTOR: u32 = 6;
/// A server is calm when it uses at most half a processor for this long. Bystanders need less.
const IDLE_PERIOD: Duration = Duration::from_millis(50);
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// How large and how long shapes are.
#[derive(Clone, Copy)]
pub(super) struct Sizing<'a> {
    /// Factor for the numbers of clients, znodes and watches.
    pub scale: f64,
    /// Duration of a step that repeats its requests.
    pub duration: Duration,
    /// A noisy step on Java is aborted after this time.
    pub limit: Duration,
    /// The program whose `top` looks at the servers.
    pub oxkeeper: &'a Path,
    /// A directory on the servers' disk.
    pub directory: &'a Path,
}

/// The figures of one measured part of a shape, summed over all members.
#[derive(Clone, Debug, Default)]
pub(super) struct Step {
    pub key: &'static str,
    pub title: String,
    /// Answered requests; a multi is one.
    pub operations: u64,
    pub cpu: Duration,
    pub device_bytes: Option<u64>,
    pub peak_bytes: u64,
    /// The peak, less the memory at the beginning.
    pub added_bytes: u64,
    /// Only beside bystanders, as the next two.
    pub impact: Option<ClientImpact>,
    pub longest_hold: Option<Duration>,
    pub elections: Option<u64>,
    /// Whether it was aborted or has failed. The figures are then those up to that moment.
    pub is_incomplete: bool,
}

/// One run of one shape on one deployment.
pub(super) struct Runner<'a> {
    deployment: &'a Deployment,
    pub sizing: Sizing<'a>,
    /// An empty znode that belongs to this run.
    pub root: String,
    pub steps: Vec<Step>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(deployment: &'a mut Deployment, sizing: Sizing<'a>) -> io::Result<Self> {
        Ok(Self { root: deployment.new_root()?, deployment, sizing, steps: Vec::new() })
    }

    /// Scales a number of clients, znodes or watches.
    pub(super) fn size(&self, full: usize) -> usize {
        ((full as f64 * self.sizing.scale) as usize).max(4)
    }

    pub(super) fn is_echo(&self) -> bool {
        self.deployment.kind.is_echo()
    }

    pub(super) fn leader(&self) -> io::Result<SocketAddr> {
        Ok(self.deployment.addresses()?[0])
    }

    /// Opens sessions on all members, as the clients of a real program do.
    pub(super) fn connect_to_all(&self, sessions: usize) -> io::Result<Clients> {
        Clients::open(&self.deployment.addresses()?, sessions, self.setup_deadline())
    }

    /// Opens sessions on the leader, where they can do the most harm.
    pub(super) fn connect_to_leader(&self, sessions: usize) -> io::Result<Clients> {
        Clients::open(&[self.leader()?], sessions, self.setup_deadline())
    }

    fn setup_deadline(&self) -> Instant {
        Instant::now() + self.sizing.limit * TIMEOUT_FACTOR
    }

    /// Measures numbered rounds, one after the other, for the duration or until there have been
    /// `max_rounds`. Returns their number.
    pub(super) fn repeat(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        max_rounds: usize,
        mut round: impl FnMut(&mut Clients, usize) -> io::Result<()>,
    ) -> io::Result<usize> {
        let (duration, mut rounds) = (self.sizing.duration, 0);
        self.measure(name, clients, |clients| {
            let end = Instant::now() + duration;
            clients.deadline += duration;
            while rounds == 0 || (rounds < max_rounds && Instant::now() < end) {
                round(clients, rounds)?;
                rounds += 1;
            }
            Ok(())
        })?;
        Ok(rounds)
    }

    /// Measures a step, which has a key and a title, while nobody else uses the servers.
    pub(super) fn measure(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> io::Result<()> {
        self.begin(clients)?;
        let (step, result) = self.run_step(name, self.sizing.limit * TIMEOUT_FACTOR, clients, work);
        self.steps.push(step);
        result
    }

    /// Measures a step beside bystanders.
    pub(super) fn measure_with_bystanders(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> io::Result<()> {
        // The echo server would take each write of theirs for a change of the watched znode.
        if self.deployment.kind.is_echo() {
            return self.measure(name, clients, work);
        }
        let epoch = self.deployment.epoch();
        self.begin(clients)?;
        let limit =
            self.sizing.limit * if self.deployment.kind.is_java() { 1 } else { TIMEOUT_FACTOR };
        let measure = || self.run_step(name, limit, clients, work);
        let ((step, result), impact) =
            bystanders::measure_impact(&self.deployment.addresses()?, measure)?;
        let elections = self.deployment.epoch().zip(epoch).map(|(after, before)| after - before);
        let longest_hold = self.deployment.longest_hold().map(|(time, place)| {
            eprintln!("{}: the longest hold is {time:.1?}, {place}", step.key);
            time
        });
        self.steps.push(Step { impact: Some(impact), elections, longest_hold, ..step });
        result
    }

    fn begin(&self, clients: &mut Clients) -> io::Result<()> {
        // Sends pings if they are due: a step may leave its sessions idle.
        clients.wait(0)?;
        self.wait_until_idle();
        self.deployment.reset_peaks()
    }

    fn run_step(
        &self,
        (key, title): (&'static str, String),
        limit: Duration,
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> (Step, io::Result<()>) {
        let (cpu, bytes, answered) =
            (self.deployment.cpu(), self.deployment.peak_bytes(), clients.answered);
        let device_before = device_written_bytes(self.sizing.directory);
        clients.deadline = Instant::now() + limit;
        let result = work(clients);
        if result.is_ok() {
            self.wait_until_idle();
        }
        clients.deadline = self.setup_deadline();
        let peak_bytes = self.deployment.peak_bytes();
        let device_after = device_written_bytes(self.sizing.directory);
        let step = Step {
            key,
            title,
            operations: clients.answered - answered,
            cpu: self.deployment.cpu().saturating_sub(cpu),
            device_bytes: device_after.zip(device_before).map(|(after, before)| after - before),
            peak_bytes,
            added_bytes: peak_bytes.saturating_sub(bytes),
            is_incomplete: result.is_err(),
            ..Step::default()
        };
        (step, result)
    }

    /// Waits for what servers do after their last reply, so that it counts for the step that has
    /// caused it: followers apply writes, watches are removed, a snapshot is written.
    fn wait_until_idle(&self) {
        let begin = Instant::now();
        loop {
            let before = self.deployment.cpu();
            std::thread::sleep(IDLE_PERIOD);
            if self.deployment.cpu() <= before + IDLE_PERIOD / 2 || begin.elapsed() > IDLE_TIMEOUT {
                return;
            }
        }
    }
}
