//! Resolves the names of servers. Each connect looks them up again. While no name server answers,
//! the last known addresses are used, as in Java, so that an ensemble can elect and follow a leader
//! without one. An answer that arrives later and differs is reported, too.
//!
//! They are also used after the answer "no such name", which a faulty name server can give for a
//! running server. But the address may then belong to another one, so callers can ask `is_gone`.

use crate::timers::{LOOKUP_POLL_MS, LOOKUP_TIMEOUT};
use log::warn;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::HostPort;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

/// The limit on cached names. It is needed because any process that reaches the election port can
/// announce host names, which are then looked up.
const MAX_NAMES: usize = 200;
/// The limit on callers that wait for the late answer to one query. Further callers are not
/// notified, and see the new addresses at their next lookup.
const MAX_CALLBACKS: usize = 64;

/// The cache of the whole process.
static NAMES: Mutex<Names> = Mutex::new(Names { last: BTreeMap::new(), pending: BTreeMap::new() });

/// Receives a late answer.
type Callback = Box<dyn FnOnce(&[SocketAddr]) + Send>;

struct Names {
    /// What is known of each name that has had an address.
    last: BTreeMap<String, Known>,
    /// Lookups that are in progress.
    pending: BTreeMap<String, Pending>,
}

struct Known {
    addresses: Vec<SocketAddr>,
    /// Whether the last definite answer was "no such name". A timeout does not change this.
    is_gone: bool,
}

struct Pending {
    started: Instant,
    /// Receive the answer if it is late.
    callbacks: Vec<Callback>,
}

/// Runs each lookup on its own thread. `K` is the caller's id for a lookup.
pub(crate) struct Lookups<K> {
    sender: Sender<LookupResult<K>>,
    receiver: Receiver<LookupResult<K>>,
    /// The number of lookups whose first answer has not been taken yet.
    outstanding: usize,
    /// The monotonic instant at which to check for answers. The lookup threads do not wake the
    /// event loop.
    check_at_ms: u64,
}

/// The addresses of one name.
pub(crate) struct LookupResult<K> {
    pub key: K,
    pub found: io::Result<Vec<SocketAddr>>,
    /// A second answer to the same lookup: the first one held the last known addresses.
    pub is_late: bool,
}

impl<K: Copy + Send + 'static> Lookups<K> {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = channel();
        Self { sender, receiver, outstanding: 0, check_at_ms: 0 }
    }

    pub(crate) fn begin(&mut self, key: K, HostPort { host, port }: HostPort, now_ms: u64) {
        self.outstanding += 1;
        self.check_at_ms = now_ms;

        let sender = self.sender.clone();
        let look_up = move || {
            let late = sender.clone();
            // Sending fails only when the server has stopped.
            let found = look_up_with_update(&host, port, move |found| {
                drop(late.send(LookupResult { key, found: Ok(found), is_late: true }))
            });
            let _ = sender.send(LookupResult { key, found, is_late: false });
        };

        if let Err(error) = thread::Builder::new().name("Resolver".to_owned()).spawn(look_up) {
            let _ = self.sender.send(LookupResult {
                key,
                found: Err(spawn_error(&error)),
                is_late: false,
            });
        }
    }

    /// Returns the answers since the last call.
    pub(crate) fn take_results(&mut self, now_ms: u64) -> Vec<LookupResult<K>> {
        self.check_at_ms = now_ms + LOOKUP_POLL_MS;
        let answers: Vec<_> = self.receiver.try_iter().collect();
        self.outstanding -= answers.iter().filter(|answer| !answer.is_late).count();
        answers
    }

    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        (self.outstanding > 0).then_some(self.check_at_ms)
    }
}

/// Explains a failure to start a lookup thread. The bare error, EAGAIN, would read like a failure
/// of the name server.
fn spawn_error(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "cannot start a thread for the lookup: {error}; check the thread limit (TasksMax, \
         pids.max, ulimit -u)"
    ))
}

fn names() -> MutexGuard<'static, Names> {
    unpoisoned(NAMES.lock())
}

/// Looks a name up. The first lookup of a name may block for long.
///
/// # Errors
/// The name has no address, and none is known from before.
pub fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    look_up_with_update(host, port, |_| ())
}

/// As [`look_up`], but calls `late`, on another thread, if different addresses arrive after the
/// last known ones were returned.
///
/// # Errors
/// As [`look_up`].
fn look_up_with_update(
    host: &str,
    port: u16,
    late: impl FnOnce(Vec<SocketAddr>) + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    look_up_by(host, port, |name| oxkeeper_net::look_up(name, 0), late)
}

/// Returns the address if the host is one and not a name.
pub(crate) fn parse_ip_literal(HostPort { host, port }: &HostPort) -> Option<SocketAddr> {
    host.parse::<IpAddr>().ok().map(|address| SocketAddr::new(address, *port))
}

/// Returns the last known addresses of a name, without a lookup.
pub(crate) fn last_known(HostPort { host, port }: &HostPort) -> Option<Vec<SocketAddr>> {
    names().last.get(host).map(|known| with_port(known.addresses.clone(), *port))
}

/// Returns whether a name has had an address, and the resolver has since answered that it has none.
pub(crate) fn is_gone(host: &str) -> bool {
    names().last.get(host).is_some_and(|known| known.is_gone)
}

fn look_up_by(
    host: &str,
    port: u16,
    query: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    late: impl FnOnce(Vec<SocketAddr>) + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }

    let mut names = names();
    let before = names.last.get(host).map(|known| known.addresses.clone());
    let is_pending = names.pending.contains_key(host);
    names
        .pending
        .entry(host.to_owned())
        .or_insert_with(|| Pending { started: Instant::now(), callbacks: Vec::new() });
    drop(names);

    let found = match &before {
        // A query for this name is already running. Do not start another, but treat it as timed
        // out, so that the last known addresses are used.
        Some(_) if is_pending => Err(io::ErrorKind::TimedOut.into()),
        Some(_) => query_within(host, query, LOOKUP_TIMEOUT),
        None => query_within(host, query, Duration::MAX),
    };

    let Some(before) = before else { return found.map(|found| with_port(found, port)) };
    match found {
        Ok(found) => Ok(with_port(found, port)),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {
            Ok(with_port(await_late_result(host, before, port, late), port))
        }
        // `record_gone` has logged it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(with_port(before, port)),
        Err(error) => {
            warn!(
                "Cannot resolve {host} ({error}): using its last known address {}",
                format_addresses(&before)
            );
            Ok(with_port(before, port))
        }
    }
}

/// Queries on its own thread, which continues after the limit and keeps the answer for later
/// lookups.
fn query_within(
    host: &str,
    query: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    limit: Duration,
) -> io::Result<Vec<SocketAddr>> {
    let (sender, receiver) = sync_channel(1);
    let name = host.to_owned();
    let query = move || {
        let found = query(&name).and_then(|found| {
            if found.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(found) }
        });
        if found.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            record_gone(&name);
        }
        finish_query(name, found.as_deref().ok());
        // After the limit nothing receives it.
        let _ = sender.send(found);
    };

    if let Err(error) = thread::Builder::new().name("Resolver".to_owned()).spawn(query) {
        names().pending.remove(host);
        return Err(spawn_error(&error));
    }
    receiver.recv_timeout(limit).unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Records that a name has no address any more, and logs that once.
fn record_gone(name: &str) {
    let mut names = names();
    let Some(known) = names.last.get_mut(name).filter(|known| !known.is_gone) else { return };
    known.is_gone = true;
    let addresses = format_addresses(&known.addresses);
    drop(names);

    warn!(
        "Cannot resolve {name} (no such name): using its last known address {addresses} only for \
         elections, to reach a leader, and to connect back"
    );
}

/// Caches the result of a query, and passes it to the callers that have stopped waiting.
fn finish_query(name: String, found: Option<&[SocketAddr]>) {
    let mut names = names();
    let callbacks =
        names.pending.remove(&name).map(|pending| pending.callbacks).unwrap_or_default();
    let has_room = names.last.len() < MAX_NAMES || names.last.contains_key(&name);
    if let Some(found) = found.filter(|_| has_room) {
        names.last.insert(name, Known { addresses: found.to_vec(), is_gone: false });
    }
    drop(names);

    let Some(found) = found else { return };
    for callback in callbacks {
        callback(found);
    }
}

/// Registers `late` for an answer that is outstanding. Returns the addresses to use until then:
/// `before`, unless the answer has just arrived.
fn await_late_result(
    host: &str,
    before: Vec<SocketAddr>,
    port: u16,
    late: impl FnOnce(Vec<SocketAddr>) + Send + 'static,
) -> Vec<SocketAddr> {
    let mut names = names();
    let Some(Pending { started, callbacks }) = names.pending.get_mut(host) else {
        return names.last.get(host).map_or(before, |known| known.addresses.clone());
    };

    if callbacks.len() < MAX_CALLBACKS {
        let known = before.clone();
        callbacks.push(Box::new(move |found| {
            if found != known {
                late(with_port(found.to_vec(), port));
            }
        }));
    }

    let is_late = started.elapsed() >= LOOKUP_TIMEOUT;
    drop(names);
    // Do not warn about a query that another connection has only just started.
    if is_late {
        warn!(
            "The name server has not answered for {host} yet: using its last known address {}",
            format_addresses(&before)
        );
    }
    before
}

fn format_addresses(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(|address| address.ip().to_string()).collect::<Vec<_>>().join(", ")
}

/// Sets the port and keeps the scope of IPv6 addresses.
fn with_port(mut found: Vec<SocketAddr>, port: u16) -> Vec<SocketAddr> {
    for address in &mut found {
        address.set_port(port);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_gone_from_a_negative_answer_until_the_next_address() {
        let name = "gone-test";
        let address = SocketAddr::from(([127, 0, 7, 1], 0));
        let is_gone_after = |answer: io::Result<Vec<SocketAddr>>| {
            let _ = query_within(name, |_| answer, Duration::MAX);
            is_gone(name)
        };
        let failure = || Err(io::Error::other("no name server"));

        assert!(!is_gone_after(Ok(vec![address])));
        assert!(!is_gone_after(failure()));
        assert!(is_gone_after(Err(io::ErrorKind::NotFound.into())));
        assert!(is_gone_after(failure()));
        assert_eq!(last_known(&HostPort { host: name.to_owned(), port: 0 }), Some(vec![address]));
        assert!(!is_gone_after(Ok(vec![address])));
    }

    #[test]
    fn the_last_known_addresses_are_used_while_no_name_server_answers() {
        let at = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let name = "names-test";
        let refused = |_: &str| Err(io::Error::other("no name server"));
        let never = |_| panic!("nothing was late");
        assert!(look_up_by(name, 1, refused, never).is_err(), "no address is known");
        assert_eq!(
            look_up_by(name, 2, move |_| Ok(vec![at("[fe80::1%3]:0")]), never).expect("found"),
            [at("[fe80::1%3]:2")]
        );
        assert_eq!(look_up_by(name, 3, refused, never).expect("known"), [at("[fe80::1%3]:3")]);
        assert_eq!(
            look_up_by(name, 3, |_| Ok(Vec::new()), never).expect("known"),
            [at("[fe80::1%3]:3")]
        );
        // On a busy machine an earlier query may still be running.
        while names().pending.contains_key(name) {
            thread::yield_now();
        }
        // A slow name server is neither waited for nor queried by a second thread, and its late
        // answer still counts.
        let (go, wait) = sync_channel::<()>(0);
        let slow = move |_: &str| {
            let _ = wait.recv();
            Ok(vec![at("127.0.7.2:0")])
        };
        let (sender, receiver) = channel();
        let late = |sender: &Sender<Vec<SocketAddr>>| {
            let sender = sender.clone();
            move |found| sender.send(found).expect("the test receives")
        };
        assert_eq!(look_up_by(name, 4, slow, late(&sender)).expect("known"), [at("[fe80::1%3]:4")]);
        assert_eq!(
            look_up_by(name, 5, |_| panic!("queried twice"), late(&sender)).expect("known"),
            [at("[fe80::1%3]:5")]
        );
        go.send(()).expect("the query waits");
        // Both callbacks run, each with its own port.
        assert_eq!(
            [receiver.recv(), receiver.recv()].map(Result::unwrap),
            [vec![at("127.0.7.2:4")], vec![at("127.0.7.2:5")]]
        );
        assert_eq!(
            last_known(&HostPort { host: name.to_owned(), port: 6 }).expect("known"),
            [at("127.0.7.2:6")]
        );
        assert_eq!(look_up("::1", 7).expect("an address"), [at("[::1]:7")]);
    }
}
