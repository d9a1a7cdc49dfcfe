//! What a shape runs on: it opens clients here, prepares its tree, and has its acts measured.

use super::bystanders::{self, Noticed};
use super::clients::Clients;
use super::site::Site;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// Everything but a careless act on Java may take this many times the limit. So the figures that
/// count are there on a busy machine, too.
const PATIENCE: u32 = 6;
/// A server is calm when it uses at most half a processor for this long. Bystanders need less.
const CALM: Duration = Duration::from_millis(50);
const CALM_WITHIN: Duration = Duration::from_secs(1);

/// How large and how long shapes are.
#[derive(Clone, Copy)]
pub struct Extent<'a> {
    /// Factor for the numbers of clients, znodes and watches.
    pub scale: f64,
    /// Duration of an act that repeats its requests.
    pub duration: Duration,
    /// A careless act on Java is cut off after this time.
    pub limit: Duration,
    /// The program whose `top` looks at the servers.
    pub oxkeeper: &'a Path,
}

/// The figures of one measured part of a shape, summed over all members.
#[derive(Clone, Debug, Default)]
pub struct Act {
    pub key: &'static str,
    pub title: String,
    /// Answered requests; a multi is one.
    pub operations: u64,
    pub cpu: Duration,
    pub peak_bytes: u64,
    /// The peak, less the memory at the beginning.
    pub added_bytes: u64,
    /// Only beside bystanders, as the next two.
    pub noticed: Option<Noticed>,
    pub longest_hold: Option<Duration>,
    pub elections: Option<u64>,
    /// Whether it was cut off or has failed. The figures are then those up to that moment.
    pub is_incomplete: bool,
}

/// One run of one shape on one site.
pub struct Stage<'a> {
    site: &'a Site,
    pub extent: Extent<'a>,
    /// An empty znode that belongs to this run.
    pub root: String,
    pub acts: Vec<Act>,
}

impl<'a> Stage<'a> {
    pub fn new(site: &'a mut Site, extent: Extent<'a>) -> io::Result<Self> {
        Ok(Self { root: site.new_root()?, site, extent, acts: Vec::new() })
    }

    /// Scales a number of clients, znodes or watches.
    pub fn size(&self, full: usize) -> usize {
        ((full as f64 * self.extent.scale) as usize).max(4)
    }

    pub fn leader(&self) -> io::Result<SocketAddr> {
        Ok(self.site.addresses()?[0])
    }

    /// Opens sessions on all members, as the clients of a real program do.
    pub fn spread(&self, sessions: usize) -> io::Result<Clients> {
        Clients::open(&self.site.addresses()?, sessions, self.prepared_by())
    }

    /// Opens sessions on the leader, where they can do the most harm.
    pub fn at_leader(&self, sessions: usize) -> io::Result<Clients> {
        Clients::open(&[self.leader()?], sessions, self.prepared_by())
    }

    fn prepared_by(&self) -> Instant {
        Instant::now() + self.extent.limit * PATIENCE
    }

    /// Measures numbered rounds, one after the other, for the duration or until there have been
    /// `most`. Returns their number.
    pub fn repeat(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        most: usize,
        mut round: impl FnMut(&mut Clients, usize) -> io::Result<()>,
    ) -> io::Result<usize> {
        let (duration, mut rounds) = (self.extent.duration, 0);
        self.measure(name, clients, |clients| {
            let end = Instant::now() + duration;
            clients.deadline += duration;
            while rounds == 0 || (rounds < most && Instant::now() < end) {
                round(clients, rounds)?;
                rounds += 1;
            }
            Ok(())
        })?;
        Ok(rounds)
    }

    /// Measures an act, which has a key and a title, while nobody else uses the servers.
    pub fn measure(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> io::Result<()> {
        self.begin(clients)?;
        let (act, done) = self.figures(name, self.extent.limit * PATIENCE, clients, work);
        self.acts.push(act);
        done
    }

    /// Measures an act beside bystanders.
    pub fn disturb(
        &mut self,
        name: (&'static str, String),
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> io::Result<()> {
        // The echo server would take each write of theirs for a change of the watched znode.
        if self.site.kind.is_echo() {
            return self.measure(name, clients, work);
        }
        let epoch = self.site.epoch();
        self.begin(clients)?;
        let limit = self.extent.limit * if self.site.kind.is_java() { 1 } else { PATIENCE };
        let measure = || self.figures(name, limit, clients, work);
        let ((act, done), noticed) = bystanders::beside(&self.site.addresses()?, measure)?;
        let elections = self.site.epoch().zip(epoch).map(|(after, before)| after - before);
        let longest_hold = self.site.longest_hold().map(|(time, place)| {
            eprintln!("{}: the longest hold is {time:.1?}, {place}", act.key);
            time
        });
        self.acts.push(Act { noticed: Some(noticed), elections, longest_hold, ..act });
        done
    }

    fn begin(&self, clients: &mut Clients) -> io::Result<()> {
        // Sends pings if they are due: an act may leave its sessions idle.
        clients.wait(0)?;
        self.wait_until_calm();
        self.site.forget_peaks()
    }

    fn figures(
        &self,
        (key, title): (&'static str, String),
        limit: Duration,
        clients: &mut Clients,
        work: impl FnOnce(&mut Clients) -> io::Result<()>,
    ) -> (Act, io::Result<()>) {
        let (cpu, bytes, answered) = (self.site.cpu(), self.site.peak_bytes(), clients.answered);
        clients.deadline = Instant::now() + limit;
        let done = work(clients);
        if done.is_ok() {
            self.wait_until_calm();
        }
        clients.deadline = self.prepared_by();
        let peak_bytes = self.site.peak_bytes();
        let act = Act {
            key,
            title,
            operations: clients.answered - answered,
            cpu: self.site.cpu().saturating_sub(cpu),
            peak_bytes,
            added_bytes: peak_bytes.saturating_sub(bytes),
            is_incomplete: done.is_err(),
            ..Act::default()
        };
        (act, done)
    }

    /// Waits for what servers do after their last reply, so that it counts for the act that has
    /// caused it: followers apply writes, watches are removed, a snapshot is written.
    fn wait_until_calm(&self) {
        let begin = Instant::now();
        loop {
            let before = self.site.cpu();
            std::thread::sleep(CALM);
            if self.site.cpu() <= before + CALM / 2 || begin.elapsed() > CALM_WITHIN {
                return;
            }
        }
    }
}
