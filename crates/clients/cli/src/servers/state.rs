//! Asks servers for `srvr` and `hlth`, and derives their state. It opens no session.

use crate::servers::address::Address;
use crate::servers::endpoint::Endpoint;
use crate::servers::srvr::Srvr;
use oxkeeper_admin_api::health::Health;
use oxkeeper_base::failure::Failure;
use std::thread;
use std::time::Duration;

/// Limit of simultaneous connections. It is well below the default of `maxClientCnxns`.
const MAX_PARALLEL_QUERIES: usize = 16;

/// What one server answers.
pub struct Responses {
    pub address: Address,
    pub srvr: Result<String, Failure>,
    pub hlth: Option<String>,
}

/// What the response to `srvr` says about a server.
pub enum State<'a> {
    Serving(Srvr<'a>),
    NotServing(&'a str),
    Down(String),
}

impl Responses {
    /// Queries one server.
    pub fn query(address: &Address, timeout: Duration) -> Self {
        let mut responses = Self::query_srvr(address, timeout);
        responses.hlth = responses.query_health(timeout);
        responses
    }

    /// Queries several servers at once, so that their timeouts do not add up.
    pub fn query_all(addresses: &[Address], timeout: Duration) -> Vec<Self> {
        let mut all = in_parallel(addresses, |address| Self::query_srvr(address, timeout));

        // Send `hlth` only after every `srvr` has finished. If a member hangs, its leader can
        // notice that while our `srvr` times out, and then reports it in `hlth`.
        let healths = in_parallel(&all, |responses| responses.query_health(timeout));
        for (responses, hlth) in all.iter_mut().zip(healths) {
            responses.hlth = hlth;
        }
        all
    }

    fn query_srvr(address: &Address, timeout: Duration) -> Self {
        let srvr = Endpoint::new(address.clone()).send("srvr", timeout);
        Self { address: address.clone(), srvr, hlth: None }
    }

    fn query_health(&self, timeout: Duration) -> Option<String> {
        Endpoint::new(self.address.clone()).query_health(Srvr(self.srvr.as_ref().ok()?), timeout)
    }

    pub fn state(&self) -> State<'_> {
        match &self.srvr {
            Ok(text) if Srvr(text).mode().is_some() => State::Serving(Srvr(text)),
            Ok(text) => State::NotServing(
                text.lines().next().unwrap_or("connection closed without a response"),
            ),
            Err(failure) => State::Down(failure.to_string()),
        }
    }

    /// Returns the mode in `srvr`, if the server is serving.
    pub fn mode(&self) -> Option<&str> {
        Srvr(self.srvr.as_ref().ok()?).mode()
    }

    /// Returns `None` for ZooKeeper.
    pub fn health(&self) -> Option<Health> {
        Health::read(self.hlth.as_deref()?)
    }

    /// Returns whether the server serves reads and writes, as far as it reports that.
    pub fn is_ok(&self) -> bool {
        self.mode().is_some() && self.health().is_none_or(|health| health.serving == "all")
    }
}

/// Returns the results in the order of the items.
fn in_parallel<T: Sync, R: Send>(items: &[T], query: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let query = &query;
    let mut results = Vec::new();
    for batch in items.chunks(MAX_PARALLEL_QUERIES) {
        thread::scope(|scope| {
            let spawn = |item| thread::Builder::new().spawn_scoped(scope, move || query(item));
            let threads: Vec<_> = batch.iter().map(spawn).collect();

            for (item, thread) in batch.iter().zip(threads) {
                results.push(match thread {
                    Ok(thread) => thread.join().expect("a query does not panic"),
                    // A container at its limit of threads still needs its status.
                    Err(_) => query(item),
                });
            }
        });
    }
    results
}
