//! Connection limits per client address and in total (`maxClientCnxns`, `maxCnxns`).

use oxkeeper_base::unpoisoned;
use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

/// Counts the connections of one or more listeners, on any thread.
#[derive(Debug)]
pub struct ConnectionLimits {
    /// 0: no limit.
    per_address: usize,
    /// 0: no limit.
    total: usize,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    by_address: HashMap<IpAddr, usize>,
    total: usize,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub struct Admission {
    limits: Arc<ConnectionLimits>,
    address: IpAddr,
}

/// The limit that refuses a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// `maxClientCnxns`: the client's address already has this many connections.
    PerAddress(usize),
    /// `maxCnxns`: the server already has this many connections.
    Total(usize),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PerAddress(count) => write!(f, "too many connections from one address: {count}"),
            Self::Total(count) => write!(f, "too many connections: {count}"),
        }
    }
}

impl ConnectionLimits {
    /// Creates the counters for these limits. A limit of 0 means unlimited.
    pub fn new(per_address: usize, total: usize) -> Arc<Self> {
        Arc::new(Self { per_address, total, counts: Mutex::default() })
    }

    /// Counts a connection, unless a limit is reached. The total is checked first.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Result<Admission, Refusal> {
        let mut counts = self.lock();
        self.check_counts(&counts, address)?;
        *counts.by_address.entry(address).or_default() += 1;
        counts.total += 1;
        Ok(Admission { limits: Arc::clone(self), address })
    }

    /// Checks whether [`Self::admit`] would accept a connection now, without counting one.
    pub fn check(&self, address: IpAddr) -> Result<(), Refusal> {
        self.check_counts(&self.lock(), address)
    }

    fn check_counts(&self, counts: &Counts, address: IpAddr) -> Result<(), Refusal> {
        if self.total != 0 && counts.total >= self.total {
            return Err(Refusal::Total(counts.total));
        }
        let count_for_address = counts.by_address.get(&address).copied().unwrap_or(0);
        if self.per_address != 0 && count_for_address >= self.per_address {
            return Err(Refusal::PerAddress(count_for_address));
        }
        Ok(())
    }

    /// Returns the number of connections.
    pub fn total(&self) -> usize {
        self.lock().total
    }

    /// Returns the number of connections of one address.
    pub fn count_for_address(&self, address: IpAddr) -> usize {
        self.lock().by_address.get(&address).copied().unwrap_or(0)
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        unpoisoned(self.counts.lock())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut counts = self.limits.lock();
        counts.total -= 1;
        if let Some(count) = counts.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}
