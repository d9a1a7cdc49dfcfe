//! Resource usage per client, for `/api/clients` and the four-letter command `clts`.
//!
//! The response lists the top connections by every [`SortKey`], so that the caller can sort by any
//! of them. Rates are computed on the server: ranked by totals, a client that has only just become
//! busy would be hidden among thousands of others.

use crate::four_letter::{ConnectionSession, ConnectionView};
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::clients::{Clients, Host, Usage};
use oxkeeper_admin_api::routes::ClientsQuery;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::wire::request::{Identities, Now};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

/// Default number of connections listed per sort key.
pub const DEFAULT_LIMIT: usize = 100;
/// The number of hosts listed in the ranking by connection count.
const MAX_ADDRESSES: usize = 20;
/// Limits on the identities shown per connection. Clients control how many they have and how long
/// each is, so the response would otherwise be unbounded.
const MAX_IDENTITIES: usize = 8;
const MAX_IDENTITY_CHARS: usize = 200;
/// The minimum interval between samples, and the minimum time by which a rate is divided.
const MIN_SPAN_MS: u64 = 1000;
/// Nanoseconds of CPU time per second that make 1 % of a core.
const CPU_NS_PER_PERCENT: f64 = 1e7;

/// A connection and its resource usage.
#[derive(Clone, Debug)]
pub struct Client {
    /// What `cons` shows of it.
    pub connection: ConnectionView,
    /// Its IP address and authenticated identities.
    pub identities: Identities,
    /// CPU time that its reactor has spent on it.
    pub cpu_ns: u64,
    /// Bytes that it has sent to the server.
    pub bytes_in: u64,
    /// Bytes that it has received from the server.
    pub bytes_out: u64,
    /// Bytes of replies and events that it has not received yet.
    pub unsent_bytes: u64,
    /// Time for which rate limits have delayed it, milliseconds.
    pub delayed_ms: u64,
    /// Number of its watches.
    pub watches: u64,
    /// Number of its session's ephemeral znodes.
    pub ephemerals: u64,
}

/// What clients are ranked by. The first four are rates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortKey {
    /// CPU time.
    Cpu,
    /// Requests.
    Requests,
    /// Bytes from the client.
    In,
    /// Bytes to the client.
    Out,
    /// Bytes that wait for the client.
    Unsent,
    /// Watches.
    Watches,
    /// Ephemeral znodes.
    Ephemerals,
}

impl SortKey {
    /// All keys, each with its name in requests and responses. They are in declaration order, so
    /// that a key can be used as an index.
    pub const ALL: [(Self, &'static str); 7] = [
        (Self::Cpu, "cpu"),
        (Self::Requests, "requests"),
        (Self::In, "in"),
        (Self::Out, "out"),
        (Self::Unsent, "unsent"),
        (Self::Watches, "watches"),
        (Self::Ephemerals, "ephemerals"),
    ];
}

/// Which clients a request lists, and in which order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The order of the list.
    pub sort: SortKey,
    /// The number of top connections that are listed for each sort key.
    pub limit: usize,
    /// Lists only the connection of this session.
    pub session: Option<SessionId>,
    /// Whether the caller may know who the clients are.
    pub shows_identities: bool,
}

impl Default for Selection {
    fn default() -> Self {
        Self { sort: SortKey::Cpu, limit: DEFAULT_LIMIT, session: None, shows_identities: true }
    }
}

/// An invalid parameter of a [`Selection`]. Its text lists the valid values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadParameter {
    /// `sort` names no [`SortKey`].
    #[error("invalid sort: expected cpu, requests, in, out, unsent, watches or ephemerals")]
    Sort,
    /// `limit` is not a number.
    #[error("invalid limit: expected a number of connections")]
    Limit,
    /// `session` is not a session id.
    #[error("invalid session: expected an id such as 0x100000a2b3c0001")]
    Session,
}

impl Selection {
    /// Reads the parameters of a request. An empty one counts as missing.
    ///
    /// # Errors
    /// A parameter is wrong.
    pub fn parse(query: &ClientsQuery) -> Result<Self, BadParameter> {
        fn non_empty(parameter: &Option<String>) -> Option<&str> {
            parameter.as_deref().map(str::trim).filter(|text| !text.is_empty())
        }

        let mut selection = Self::default();
        if let Some(text) = non_empty(&query.sort) {
            let found = SortKey::ALL.iter().find(|(_, name)| name.eq_ignore_ascii_case(text));
            let (sort_key, _) = found.ok_or(BadParameter::Sort)?;
            selection.sort = *sort_key;
        }
        if let Some(text) = non_empty(&query.limit) {
            selection.limit = text.parse().map_err(|_| BadParameter::Limit)?;
        }
        if let Some(text) = non_empty(&query.session) {
            selection.session = Some(text.parse().map_err(|_| BadParameter::Session)?);
        }
        Ok(selection)
    }
}

/// The counters from which a connection's rates are computed.
#[derive(Clone, Copy, Default)]
struct Totals {
    cpu_ns: u64,
    requests: u64,
    bytes_in: u64,
    bytes_out: u64,
}

/// The totals of all connections at one time, by client address and session.
#[derive(Default)]
struct Sample {
    at_ms: u64,
    totals: HashMap<(SocketAddr, SessionId), Totals>,
}

/// Keeps the totals from earlier requests, to compute rates at the next one.
#[derive(Default)]
pub struct RateTracker {
    /// The sample from which rates are computed. Two samples are kept so that this one is at least
    /// [`MIN_SPAN_MS`] old, however frequent the requests are.
    older: Sample,
    /// The latest sample. It replaces `older` when the next one is taken.
    newer: Sample,
}

/// A client with a session, and its current rates.
struct Row<'a> {
    client: &'a Client,
    session: &'a ConnectionSession,
    cpu_percent: f64,
    requests_per_s: f64,
    bytes_in_per_s: f64,
    bytes_out_per_s: f64,
}

impl Row<'_> {
    fn value(&self, key: SortKey) -> f64 {
        match key {
            SortKey::Cpu => self.cpu_percent,
            SortKey::Requests => self.requests_per_s,
            SortKey::In => self.bytes_in_per_s,
            SortKey::Out => self.bytes_out_per_s,
            SortKey::Unsent => self.client.unsent_bytes as f64,
            SortKey::Watches => self.client.watches as f64,
            SortKey::Ephemerals => self.client.ephemerals as f64,
        }
    }
}

impl Client {
    fn totals(&self) -> Totals {
        Totals {
            cpu_ns: self.cpu_ns,
            requests: self.connection.received,
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
        }
    }
}

impl RateTracker {
    /// Returns the response. `clients` are all connections of the server.
    pub fn report(&mut self, now: Now, clients: &[Client], selection: Selection) -> Clients {
        let with_session = || {
            clients.iter().filter_map(|client| Some((client, client.connection.session.as_ref()?)))
        };

        if now.mono_ms >= self.newer.at_ms + MIN_SPAN_MS {
            let totals = with_session().map(|(client, session)| {
                ((client.connection.address, session.id), client.totals())
            });
            let sample = Sample { at_ms: now.mono_ms, totals: totals.collect() };
            self.older = std::mem::replace(&mut self.newer, sample);
        }

        let rows: Vec<Row<'_>> = with_session()
            .filter(|(_, session)| selection.session.is_none_or(|id| id == session.id))
            .map(|(client, session)| self.row(now, client, session))
            .collect();
        let listed = top_rows(&rows, selection).into_iter();
        let (_, sort_name) = SortKey::ALL[selection.sort as usize];

        Clients {
            connection_count: clients.len() as u64,
            sort: sort_name.to_owned(),
            clients: listed.map(|at| usage(&rows[at], selection.shows_identities)).collect(),
            addresses: hosts(clients),
        }
    }

    fn row<'a>(&self, now: Now, client: &'a Client, session: &'a ConnectionSession) -> Row<'a> {
        // A connection that is newer than the sample has its rates since it was established.
        let (before, span_ms) =
            match self.older.totals.get(&(client.connection.address, session.id)) {
                Some(before) => (*before, now.mono_ms.saturating_sub(self.older.at_ms)),
                None => (Totals::default(), (now.wall_ms - session.established_ms).max(0) as u64),
            };
        let rate = |total: u64, before: u64| {
            // A total that has shrunk was reset by `crst`.
            let increase = total.checked_sub(before).unwrap_or(total);
            increase as f64 * 1000.0 / span_ms.max(MIN_SPAN_MS) as f64
        };

        let totals = client.totals();
        Row {
            client,
            session,
            cpu_percent: rate(totals.cpu_ns, before.cpu_ns) / CPU_NS_PER_PERCENT,
            requests_per_s: rate(totals.requests, before.requests),
            bytes_in_per_s: rate(totals.bytes_in, before.bytes_in),
            bytes_out_per_s: rate(totals.bytes_out, before.bytes_out),
        }
    }
}

/// Returns the indices of the top `limit` rows by any sort key, in descending order of `sort`.
fn top_rows(rows: &[Row<'_>], Selection { sort, limit, .. }: Selection) -> Vec<usize> {
    // Ties are broken by CPU time. A key whose value is 0 for all rows thus selects the same rows
    // as the CPU key, and does not make the list longer.
    let order = |sort_key: SortKey| {
        move |one: &usize, other: &usize| {
            let by = |key| rows[*other].value(key).total_cmp(&rows[*one].value(key));
            by(sort_key).then(by(SortKey::Cpu)).then(one.cmp(other))
        }
    };

    let mut all: Vec<usize> = (0..rows.len()).collect();
    if limit < all.len() {
        let mut listed = Vec::new();
        for (sort_key, _) in SortKey::ALL {
            let (top, _, _) = all.select_nth_unstable_by(limit, order(sort_key));
            listed.extend_from_slice(top);
        }
        all = listed;
    }

    all.sort_unstable_by(order(sort));
    all.dedup();
    all
}

fn usage(row: &Row<'_>, shows_identities: bool) -> Usage {
    let Row { client, session, .. } = row;
    let authenticated = client.identities.iter().filter(|identity| &*identity.scheme != "ip");
    let max_identities = if shows_identities { MAX_IDENTITIES } else { 0 };
    let round = |rate: f64| (rate * 1000.0).round() / 1000.0;

    Usage {
        address: client.connection.address.to_string(),
        session: Session(session.id),
        identities: authenticated.take(max_identities).map(format_identity).collect(),
        established_ms: session.established_ms,
        timeout_ms: session.timeout_ms,
        last_operation: session.last_operation.to_owned(),
        average_ms: session.average_latency_ms,
        max_ms: session.max_latency_ms,
        queued: client.connection.queued,
        requests: client.connection.received,
        cpu_us: client.cpu_ns / 1000,
        bytes_in: client.bytes_in,
        bytes_out: client.bytes_out,
        unsent_bytes: client.unsent_bytes,
        delayed_ms: client.delayed_ms,
        watches: client.watches,
        ephemerals: client.ephemerals,
        cpu_percent: round(row.cpu_percent),
        requests_per_s: round(row.requests_per_s),
        bytes_in_per_s: round(row.bytes_in_per_s),
        bytes_out_per_s: round(row.bytes_out_per_s),
    }
}

/// Returns an identity as `whoAmI` shows it, without the hash of a password.
fn format_identity(identity: &Identity) -> String {
    let name: String = user_name(identity).chars().take(MAX_IDENTITY_CHARS).collect();
    format!("{}:{name}", identity.scheme)
}

/// Returns the hosts with the most connections. This reveals a client that leaks connections, which
/// no ranking of single connections would show.
fn hosts(clients: &[Client]) -> Vec<Host> {
    let mut counts: HashMap<IpAddr, u64> = HashMap::new();
    for client in clients {
        *counts.entry(client.connection.address.ip()).or_default() += 1;
    }

    let mut counts: Vec<(IpAddr, u64)> = counts.into_iter().collect();
    counts.sort_unstable_by_key(|(host, count)| (Reverse(*count), *host));
    let first = counts.into_iter().take(MAX_ADDRESSES);
    first.map(|(host, connections)| Host { host: host.to_string(), connections }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_admin_api::routes::Query as _;
    use serde_json::{Value, json};

    /// A client that has used 1 s of CPU time and 1,000 of all else since time 0.
    fn client(number: u16) -> Client {
        let session = ConnectionSession {
            id: SessionId(number.into()),
            last_operation: "GETD",
            established_ms: 0,
            timeout_ms: 30_000,
            last_cxid: 0,
            last_zxid: 0,
            last_response_ms: 0,
            last_latency_ms: 0,
            min_latency_ms: 0,
            average_latency_ms: 0,
            max_latency_ms: 0,
        };
        let address = SocketAddr::from(([10, 0, 0, 1 + u8::from(number > 10)], number));
        Client {
            connection: ConnectionView {
                address,
                interest_ops: 1,
                is_on_secure_port: false,
                queued: 0,
                received: 1000,
                sent: 1000,
                session: (number > 0).then_some(session),
            },
            identities: vec![Identity::ip(address.ip()), Identity::new("digest", "alice:HASH")]
                .into(),
            cpu_ns: 1_000_000_000,
            bytes_in: 1000,
            bytes_out: 1000,
            unsent_bytes: 0,
            delayed_ms: 0,
            watches: 0,
            ephemerals: 0,
        }
    }

    fn ask(rates: &mut RateTracker, at_ms: u64, clients: &[Client], selection: Selection) -> Value {
        let now = Now { mono_ms: at_ms, wall_ms: at_ms as i64 };
        oxkeeper_admin_api::to_value(&rates.report(now, clients, selection))
    }

    #[test]
    fn heaviest_client_by_each_sort_key_is_listed_and_sorted_first() {
        let mut clients: Vec<Client> = (0..1000).map(client).collect();
        // It has used more than any other, but is idle now.
        clients[1].cpu_ns *= 50;
        let mut rates = RateTracker::default();
        let first = ask(&mut rates, 100_000, &clients, Selection::default());
        assert_eq!(first["clients"][0]["cpu_percent"], 50.0);
        assert_eq!(first["clients"].as_array().map(Vec::len), Some(DEFAULT_LIMIT));
        assert_eq!(first["connection_count"], 1000);
        assert_eq!(first["addresses"][0], json!({"host": "10.0.0.2", "connections": 989}));
        clients[0x100].cpu_ns += 1_500_000_000;
        clients[0x101].connection.received += 10;
        clients[0x102].bytes_in += 10;
        clients[0x103].bytes_out += 10;
        clients[0x104].unsent_bytes = 5;
        clients[0x105].watches = 5;
        clients[0x106].ephemerals = 5;
        let keys = ["cpu_percent", "requests_per_s", "bytes_in_per_s", "bytes_out_per_s"];
        let keys = keys.into_iter().chain(["unsent_bytes", "watches", "ephemerals"]);
        for ((sort, _), key) in SortKey::ALL.into_iter().zip(keys) {
            let selection = Selection { sort, limit: 1, ..Selection::default() };
            let answer = ask(&mut rates, 102_000, &clients, selection);
            let top = &answer["clients"][0];
            assert_eq!(top["session"], format!("0x10{}", sort as usize));
            assert_eq!(top[key].as_f64(), Some(if sort == SortKey::Cpu { 75.0 } else { 5.0 }));
            assert_eq!(answer["clients"].as_array().map(Vec::len), Some(7));
        }
    }

    #[test]
    fn identities_omit_password_hashes_and_can_be_hidden() {
        for (shows_identities, shown) in [(true, json!(["digest:alice"])), (false, json!([]))] {
            let selection =
                Selection { session: Some(SessionId(2)), shows_identities, ..Selection::default() };
            let answer = ask(&mut RateTracker::default(), 5000, &[client(1), client(2)], selection);
            assert_eq!(answer["clients"][0]["address"], "10.0.0.1:2");
            assert_eq!(answer["clients"][0]["identities"], shown);
            assert!(answer["clients"][1].is_null());
        }
    }

    #[test]
    fn query_parameters_are_parsed_and_validated() {
        let default = Selection::default();
        for (key, text, expected) in [
            ("sort", "", Some(default)),
            ("sort", " OUT", Some(Selection { sort: SortKey::Out, ..default })),
            ("sort", "size", None),
            ("limit", "0", Some(Selection { limit: 0, ..default })),
            ("limit", "-1", None),
            (
                "session",
                "0xffffffffffffffff",
                Some(Selection { session: Some(SessionId(-1)), ..default }),
            ),
            ("session", "-7", Some(Selection { session: Some(SessionId(-7)), ..default })),
            ("session", "0x", None),
        ] {
            let parsed = Selection::parse(&ClientsQuery::from_pairs(&[(key.into(), text.into())]));
            assert_eq!(parsed.ok(), expected, "{key}={text}");
        }
    }
}
