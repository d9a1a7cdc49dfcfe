//! Asks servers for `srvr` and `hlth`, and derives their state. It opens no session.

use oxkeeper_admin_api::health::Health;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::query::send_command;
use oxkeeper_cli::servers::srvr::Srvr;
use std::thread;
use std::time::Duration;

/// Limit of simultaneous connections. It is well below the default of `maxClientCnxns`.
const MAX_PARALLEL_QUERIES: usize = 16;

/// What one server answers.
pub(super) struct Responses {
    pub address: Address,
    pub srvr: Result<String, Failure>,
    pub hlth: Option<String>,
}

/// What the response to `srvr` says about a server.
pub(super) enum State<'a> {
    Serving(Srvr<'a>),
    NotServing(&'a str),
    Down(String),
}

impl Responses {
    pub(super) fn query(address: &Address, timeout: Duration) -> Self {
        let srvr = send_command(address, "srvr", timeout);
        let hlth = query_health(address, &srvr, timeout);
        Self { address: address.clone(), srvr, hlth }
    }

    /// Queries several servers at once, so that their timeouts do not add up.
    pub(super) fn query_all(addresses: &[Address], timeout: Duration) -> Vec<Self> {
        let mut all = in_parallel(addresses, |address| Self {
            address: address.clone(),
            srvr: send_command(address, "srvr", timeout),
            hlth: None,
        });

        // Send `hlth` only after every `srvr` has finished. If a member hangs, its leader can
        // notice that while our `srvr` times out, and then reports it in `hlth`.
        let healths = in_parallel(&all, |it| query_health(&it.address, &it.srvr, timeout));
        for (responses, hlth) in all.iter_mut().zip(healths) {
            responses.hlth = hlth;
        }
        all
    }

    pub(super) fn state(&self) -> State<'_> {
        match &self.srvr {
            Ok(text) if Srvr(text).mode().is_some() => State::Serving(Srvr(text)),
            Ok(text) => State::NotServing(
                text.lines().next().unwrap_or("connection closed without a response"),
            ),
            Err(failure) => State::Down(failure.to_string()),
        }
    }

    /// Returns the mode in `srvr`, if the server is serving.
    pub(super) fn mode(&self) -> Option<&str> {
        Srvr(self.srvr.as_ref().ok()?).mode()
    }

    /// Returns `None` for ZooKeeper.
    pub(super) fn health(&self) -> Option<Health> {
        Health::read(self.hlth.as_deref()?)
    }

    /// Returns whether the server serves reads and writes, as far as it reports that.
    pub(super) fn is_ok(&self) -> bool {
        self.mode().is_some() && self.health().is_none_or(|health| health.serving == "all")
    }
}

fn query_health(
    address: &Address,
    srvr: &Result<String, Failure>,
    timeout: Duration,
) -> Option<String> {
    // ZooKeeper does not know `hlth`, so it is sent only to Oxkeeper. A server that is not serving
    // does not report its version, so it may be Oxkeeper.
    let srvr = Srvr(srvr.as_ref().ok()?);
    let may_be_oxkeeper = srvr.is_oxkeeper() || srvr.is_not_serving();
    may_be_oxkeeper.then(|| send_command(address, "hlth", timeout).ok()).flatten()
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
