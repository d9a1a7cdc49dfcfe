//! Connects to other servers: resolves their names and tries their addresses until one answers.
//!
//! A *dial* is the whole effort to reach one server. It makes an *attempt*, a single TCP connect,
//! for each *candidate* address.

use super::connection::{Connection, SocketOptions, TokenAllocator};
use super::names::{self, LookupResult, Lookups};
use super::transport::Transport;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::HostPort;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;

/// The limit on the addresses that one lookup adds to a dial.
const MAX_ADDRESSES: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct DialOptions {
    pub strategy: DialStrategy,
    /// The duration after which the next address is tried if the previous attempt has no answer
    /// yet.
    pub next_address_ms: u64,
    pub socket: SocketOptions,
}

/// How the addresses of one server are tried.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DialStrategy {
    /// Earlier attempts continue when the next one starts. Each attempt times out after `limit_ms`.
    Parallel { limit_ms: u64 },
    /// The next attempt replaces the earlier one. The attempt on the last address has no timeout.
    /// While it waits, the host names are looked up again, since the server may be about to start
    /// at another address.
    Sequential,
}

/// The progress of a dial. `K` is the caller's id for the server.
pub(crate) enum DialEvent<K> {
    /// The dial has ended with a connection.
    Connected(OutboundConnection<K>),
    /// An attempt has failed; other addresses may be left.
    AddressFailed { to: K, address: SocketAddr, reason: io::Error },
    /// A name could not be resolved; other names may be left.
    NotResolved { to: K, error: io::Error },
    /// The dial has ended: all addresses have failed.
    Unreachable { to: K },
}

/// A connection that a dial has made.
pub(crate) struct OutboundConnection<K> {
    pub to: K,
    /// The host name as configured, which TLS and Kerberos verify.
    pub host: String,
    pub connection: Connection,
}

/// All dials of one port.
pub(crate) struct Dialer<K> {
    options: DialOptions,
    tokens: TokenAllocator,
    dials: BTreeMap<K, Dial>,
    lookups: Lookups<LookupKey<K>>,
    events: Vec<DialEvent<K>>,
    next_serial: u64,
}

/// Identifies the host that a lookup is for: the one at `index` in the dial to the server `to`.
/// `serial` is that dial's serial number, so that a late result for an earlier dial can be ignored.
#[derive(Clone, Copy)]
struct LookupKey<K> {
    to: K,
    serial: u64,
    index: usize,
}

/// The state of the effort to reach one server, over all its addresses.
struct Dial {
    serial: u64,
    hosts: Vec<HostPort>,
    /// Outstanding lookups.
    lookups: usize,
    untried: VecDeque<Candidate>,
    attempts: Vec<Attempt>,
    /// When the next address is tried, unless the attempts fail before.
    next_at_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Candidate {
    /// Index of the host that it belongs to.
    host: usize,
    address: SocketAddr,
}

struct Attempt {
    candidate: Candidate,
    connection: Connection,
    deadline_ms: Option<u64>,
}

impl Dial {
    /// Adds the addresses of a host. If an attempt goes to an address that the host no longer has,
    /// the new ones come first.
    fn add(&mut self, host: usize, found: &[SocketAddr], now_ms: u64) {
        let has_moved = |attempt: &&Attempt| {
            attempt.candidate.host == host && !found.contains(&attempt.candidate.address)
        };
        let moved_from = self.attempts.iter().find(has_moved).map(|attempt| attempt.candidate);

        let is_known = |address: &SocketAddr| {
            let attempted = self.attempts.iter().map(|attempt| &attempt.candidate);
            attempted.chain(&self.untried).any(|candidate| candidate.address == *address)
        };
        let new = found.iter().filter(|address| !is_known(address)).take(MAX_ADDRESSES);
        let new: Vec<Candidate> = new.map(|&address| Candidate { host, address }).collect();

        if let Some(earlier) = moved_from.filter(|_| !new.is_empty()) {
            self.untried.push_back(earlier);
            for candidate in new.into_iter().rev() {
                self.untried.push_front(candidate);
            }
            self.next_at_ms = now_ms;
        } else {
            self.untried.extend(new);
        }
    }
}

impl<K: Copy + Ord + Send + 'static> Dialer<K> {
    pub(crate) fn new(options: DialOptions, tokens: TokenAllocator) -> Self {
        Self {
            options,
            tokens,
            dials: BTreeMap::new(),
            lookups: Lookups::new(),
            events: Vec::new(),
            next_serial: 0,
        }
    }

    pub(crate) fn is_dialling(&self, to: K) -> bool {
        self.dials.contains_key(&to)
    }

    /// Starts connecting to a server, unless that is in progress. [`Self::take_events`] returns the
    /// outcome.
    pub(crate) fn dial(&mut self, registry: &Registry, to: K, hosts: Vec<HostPort>, now_ms: u64) {
        if self.is_dialling(to) {
            return;
        }

        self.next_serial += 1;
        let dial = Dial {
            serial: self.next_serial,
            hosts,
            lookups: 0,
            untried: VecDeque::new(),
            attempts: Vec::new(),
            next_at_ms: now_ms,
        };
        self.dials.insert(to, dial);
        self.resolve(to, now_ms);
        self.advance(registry, to, now_ms);
    }

    /// Repeats the oldest attempt of a dial on a second socket, because TCP resends a lost SYN only
    /// after a second or more. The socket of an earlier repetition is closed. The original socket
    /// stays open, since the network may just be slow.
    pub(crate) fn retry_connect(&mut self, registry: &Registry, to: K, now_ms: u64) {
        let is_due = |dial: &&mut Dial| dial.untried.is_empty() && dial.next_at_ms <= now_ms;
        let Some(dial) = self.dials.get_mut(&to).filter(is_due) else { return };
        let Some(&Attempt { candidate, deadline_ms, .. }) = dial.attempts.first() else { return };

        dial.next_at_ms = now_ms + self.options.next_address_ms;
        // Index 0 is the original attempt. A later attempt for the same address is an earlier
        // repetition.
        if let Some(at @ 1..) = dial.attempts.iter().rposition(|it| it.candidate == candidate) {
            dial.attempts.remove(at).connection.close(registry);
        }

        // An error is reported when the first socket fails.
        if let Ok(connection) =
            connect(registry, candidate.address, self.tokens.next(), self.options.socket)
        {
            dial.attempts.push(Attempt { candidate, connection, deadline_ms });
        }
    }

    /// Ends a dial without an event.
    pub(crate) fn cancel(&mut self, registry: &Registry, to: K) {
        if let Some(dial) = self.dials.remove(&to) {
            close_all(registry, dial.attempts);
        }
        self.events.retain(|event| event.to() != to);
    }

    pub(crate) fn take_events(&mut self) -> Vec<DialEvent<K>> {
        std::mem::take(&mut self.events)
    }

    /// Returns when [`Self::tick`] has something to do.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        if !self.events.is_empty() {
            return Some(0);
        }

        // A sequential dial looks its names up again while its last attempt is pending.
        let is_sequential = matches!(self.options.strategy, DialStrategy::Sequential);
        let dials = self.dials.values().flat_map(|dial| {
            let tries_next =
                !dial.untried.is_empty() || (is_sequential && !dial.attempts.is_empty());
            let deadlines = dial.attempts.iter().filter_map(|attempt| attempt.deadline_ms);
            deadlines.chain(tries_next.then_some(dial.next_at_ms))
        });
        dials.chain(self.lookups.next_timer_ms()).min()
    }

    /// Handles finished lookups and timers. `may_try_gone` says whether a server is worth trying at
    /// the last known address of a name that [is gone](names::is_gone).
    pub(crate) fn tick(
        &mut self,
        registry: &Registry,
        now_ms: u64,
        may_try_gone: impl Fn(K) -> bool,
    ) {
        for LookupResult { key, found, is_late } in self.lookups.take_results(now_ms) {
            let LookupKey { to, serial, index } = key;
            let Some(dial) = self.dials.get_mut(&to).filter(|dial| dial.serial == serial) else {
                continue;
            };
            // A late result is the second answer to a lookup, which was counted as finished with
            // its first.
            dial.lookups -= usize::from(!is_late);
            match found {
                Ok(_) if !may_try_gone(to) && names::is_gone(&dial.hosts[index].host) => {
                    let error = io::Error::new(io::ErrorKind::NotFound, "no such name");
                    self.events.push(DialEvent::NotResolved { to, error });
                }
                Ok(found) => dial.add(index, &found, now_ms),
                Err(error) => self.events.push(DialEvent::NotResolved { to, error }),
            }
            self.advance(registry, to, now_ms);
        }

        let is_expired =
            |attempt: &Attempt| attempt.deadline_ms.is_some_and(|at_ms| at_ms <= now_ms);
        for to in self.dials.keys().copied().collect::<Vec<_>>() {
            while let Some(at) =
                self.dials.get(&to).and_then(|dial| dial.attempts.iter().position(is_expired))
            {
                self.fail(registry, to, at, io::Error::other("timed out"), now_ms);
            }
            self.advance(registry, to, now_ms);
        }
    }

    /// Handles an event of the poll. Returns false if the token is not one of a dial.
    pub(crate) fn on_event(&mut self, registry: &Registry, token: Token, now_ms: u64) -> bool {
        let mut attempts = self.dials.iter().flat_map(|(to, dial)| {
            dial.attempts.iter().enumerate().map(|(at, attempt)| (*to, at, attempt))
        });
        let Some((to, at, attempt)) = attempts.find(|(.., it)| it.connection.token == token) else {
            return false;
        };

        // A non-blocking connect has succeeded once the socket has a peer address.
        let stream = attempt.connection.stream.socket();
        let outcome = match stream.take_error() {
            Ok(None) => stream.peer_address().map(drop),
            Ok(Some(error)) | Err(error) => Err(error),
        };
        match outcome {
            Ok(()) => self.succeed(registry, to, at),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
            Err(error) => {
                self.fail(registry, to, at, error, now_ms);
                self.advance(registry, to, now_ms);
            }
        }
        true
    }

    /// Ends a dial with the connection of this attempt.
    fn succeed(&mut self, registry: &Registry, to: K, at: usize) {
        let Some(Dial { mut hosts, mut attempts, .. }) = self.dials.remove(&to) else { return };
        let Attempt { candidate, mut connection, .. } = attempts.swap_remove(at);
        close_all(registry, attempts);

        match connection.rearm(registry) {
            Ok(()) => {
                let host = hosts.swap_remove(candidate.host).host;
                self.events.push(DialEvent::Connected(OutboundConnection { to, host, connection }));
            }
            Err(_) => self.events.push(DialEvent::Unreachable { to }),
        }
    }

    /// Adds the hosts that are IP addresses to a dial, and starts lookups for the others.
    fn resolve(&mut self, to: K, now_ms: u64) {
        let Some(dial) = self.dials.get_mut(&to) else { return };
        for (index, host) in dial.hosts.clone().into_iter().enumerate() {
            match names::parse_ip_literal(&host) {
                Some(address) => dial.add(index, &[address], now_ms),
                None => {
                    dial.lookups += 1;
                    self.lookups.begin(LookupKey { to, serial: dial.serial, index }, host, now_ms);
                }
            }
        }
    }

    /// Tries the next address if it is due, and ends the dial if nothing is left to wait for.
    fn advance(&mut self, registry: &Registry, to: K, now_ms: u64) {
        while let Some(dial) = self.dials.get_mut(&to) {
            if !dial.attempts.is_empty() && dial.next_at_ms > now_ms {
                return;
            }
            if dial.untried.is_empty() {
                return self.wait_or_end(to, now_ms);
            }

            let deadline_ms = match self.options.strategy {
                DialStrategy::Parallel { limit_ms } => Some(now_ms.saturating_add(limit_ms)),
                DialStrategy::Sequential => {
                    self.abandon_attempts(registry, to, now_ms);
                    None
                }
            };

            let Some(dial) = self.dials.get_mut(&to) else { return };
            let is_attempted = |address: SocketAddr| {
                dial.attempts.iter().any(|attempt| attempt.candidate.address == address)
            };
            let Some(candidate) =
                dial.untried.pop_front().filter(|candidate| !is_attempted(candidate.address))
            else {
                continue;
            };

            dial.next_at_ms = now_ms + self.options.next_address_ms;
            let address = candidate.address;
            match connect(registry, address, self.tokens.next(), self.options.socket) {
                Ok(connection) => {
                    return dial.attempts.push(Attempt { candidate, connection, deadline_ms });
                }
                Err(error) => {
                    self.events.push(DialEvent::AddressFailed { to, address, reason: error })
                }
            }
        }
    }

    fn abandon_attempts(&mut self, registry: &Registry, to: K, now_ms: u64) {
        while self.dials.get(&to).is_some_and(|dial| !dial.attempts.is_empty()) {
            let reason = io::Error::other("no answer yet, trying the next address");
            self.fail(registry, to, 0, reason, now_ms);
        }
    }

    /// Decides what follows when all known addresses have been tried.
    fn wait_or_end(&mut self, to: K, now_ms: u64) {
        let Some(dial) = self.dials.get_mut(&to) else { return };
        match self.options.strategy {
            _ if dial.lookups > 0 => dial.next_at_ms = now_ms + self.options.next_address_ms,
            _ if dial.attempts.is_empty() => {
                self.dials.remove(&to);
                self.events.push(DialEvent::Unreachable { to });
            }
            DialStrategy::Parallel { .. } => {}
            DialStrategy::Sequential => {
                dial.next_at_ms = now_ms + self.options.next_address_ms;
                self.resolve(to, now_ms);
            }
        }
    }

    /// Ends an attempt, so that the next address is due.
    fn fail(&mut self, registry: &Registry, to: K, at: usize, reason: io::Error, now_ms: u64) {
        let Some(dial) = self.dials.get_mut(&to) else { return };
        dial.next_at_ms = now_ms;
        let Attempt { candidate, connection, .. } = dial.attempts.swap_remove(at);
        connection.close(registry);
        self.events.push(DialEvent::AddressFailed { to, address: candidate.address, reason });
    }
}

fn close_all(registry: &Registry, attempts: Vec<Attempt>) {
    for attempt in attempts {
        attempt.connection.close(registry);
    }
}

fn connect(
    registry: &Registry,
    address: SocketAddr,
    token: Token,
    options: SocketOptions,
) -> io::Result<Connection> {
    Connection::register(registry, Transport::connect(address)?, address, token, options)
}

impl<K: Copy> DialEvent<K> {
    fn to(&self) -> K {
        match self {
            Self::Connected(OutboundConnection { to, .. })
            | Self::AddressFailed { to, .. }
            | Self::NotResolved { to, .. }
            | Self::Unreachable { to } => *to,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_net::mio::Poll;
    use std::net::TcpListener;

    #[test]
    fn connect_retry_replaces_the_previous_retry_and_keeps_the_first_socket() {
        let (poll, listener) = (Poll::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let socket = SocketOptions {
            keep_alive: false,
            caps_retransmit_backoff: true,
            tcp_user_timeout: None,
        };
        let strategy = DialStrategy::Parallel { limit_ms: 5000 };
        let mut dialer = Dialer::new(
            DialOptions { strategy, next_address_ms: 250, socket },
            TokenAllocator::in_range(0),
        );
        let port = listener.local_addr().unwrap().port();
        dialer.dial(poll.registry(), 1, vec![HostPort { host: "127.0.0.1".into(), port }], 0);
        for (now_ms, expected) in [(100, &[1][..]), (300, &[1, 2]), (400, &[1, 2]), (600, &[1, 3])]
        {
            dialer.retry_connect(poll.registry(), 1, now_ms);
            let tokens = dialer.dials[&1].attempts.iter().map(|it| it.connection.token.0);
            assert_eq!(tokens.collect::<Vec<_>>(), expected);
        }
        dialer.tick(poll.registry(), 5000, |_| true);
        assert!(!dialer.is_dialling(1));
    }
}
