//! The client table of `top`: resource usage per connection, sorted by the selected column.

use super::polling::Server;
use super::sample::{Client, Usage};
use super::table::{Column, elide_middle};
use super::units::{abbreviate, latency};

/// What the clients are sorted by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SortOrder {
    #[default]
    Cpu,
    Requests,
    In,
    Out,
    Unsent,
    Watches,
    Ephemerals,
}

/// Each order with its name and the title of its column, in the order of the enum's variants. The
/// first letter of the name is the key that selects the order.
const SORTS: [(SortOrder, &str, &str); 7] = [
    (SortOrder::Cpu, "cpu", "CPU%"),
    (SortOrder::Requests, "requests", "REQ/S"),
    (SortOrder::In, "in", "IN/S"),
    (SortOrder::Out, "out", "OUT/S"),
    (SortOrder::Unsent, "unsent", "UNSENT"),
    (SortOrder::Watches, "watches", "WATCHES"),
    (SortOrder::Ephemerals, "ephemerals", "EPHEM"),
];

const COLUMNS: [Column; 15] = [
    ("CLIENT", 0),
    ("REQ/S", 0),
    ("CPU%", 0),
    ("IN/S", 7),
    ("OUT/S", 2),
    ("UNSENT", 3),
    ("WATCHES", 5),
    ("EPHEM", 6),
    ("IDENTITY", 1),
    ("QUEUED", 8),
    ("LAT avg", 10),
    ("max ms", 11),
    ("LAST", 9),
    ("SESSION", 0),
    ("SERVER", 4),
];
/// The columns that show a [`Usage`]. They are left out if no server reports it.
const USAGE_COLUMNS: std::ops::Range<usize> = 2..9;

impl SortOrder {
    /// Finds an order by its name, its key, or the title of its column.
    pub(super) fn find(text: &str) -> Option<Self> {
        let is_match = |(_, name, title): &&(SortOrder, &str, &str)| {
            [name, &name[..1], title].iter().any(|known| known.eq_ignore_ascii_case(text))
        };
        SORTS.iter().find(is_match).map(|(sort, ..)| *sort)
    }

    pub(super) fn name(self) -> &'static str {
        let (_, name, _) = SORTS[self as usize];
        name
    }
}

/// A client of one of the servers.
struct Row<'a> {
    client: &'a Client,
    server: &'a str,
    /// Requests per second. Unknown on the first refresh if the server reports no [`Usage`].
    rate: Option<f64>,
}

/// The clients of all servers, the heaviest first.
pub(super) struct Clients<'a> {
    rows: Vec<Row<'a>>,
    sort: SortOrder,
    has_usage: bool,
}

impl<'a> Clients<'a> {
    /// Collects and sorts the clients.
    pub(super) fn collect(servers: &'a [Server], sort: SortOrder) -> Self {
        let mut rows = Vec::new();
        for server in servers {
            let Ok(sample) = &server.sample else { continue };
            // Connections without a session are those of four-letter commands, such as ours.
            for client in sample.clients.iter().filter(|client| !client.session.is_empty()) {
                let measured = || server.rates.as_ref()?.clients.get(&client.address).copied();
                let rate =
                    client.usage.as_ref().map(|usage| usage.requests_per_s).or_else(measured);
                rows.push(Row { client, server: &server.name, rate });
            }
        }

        rows.sort_by(|a, b| {
            let by = |sort| b.figure(sort).total_cmp(&a.figure(sort));
            by(sort)
                .then(by(SortOrder::Requests))
                .then(b.client.received.cmp(&a.client.received))
                .then(a.client.address.cmp(&b.client.address))
        });

        let has_usage = rows.iter().any(|row| row.client.usage.is_some());
        Self { rows, sort, has_usage }
    }

    pub(super) fn count(&self) -> usize {
        self.rows.len()
    }

    /// Returns the columns. The one that the table is sorted by is shown at any width.
    pub(super) fn columns(&self) -> Vec<Column> {
        let (_, _, sorted) = SORTS[self.sort as usize];
        self.visible(COLUMNS.map(|(title, rank)| (title, if title == sorted { 0 } else { rank })))
    }

    /// Returns the cells of each client, for a window of this width.
    pub(super) fn rows(&self, width: usize) -> impl Iterator<Item = Vec<String>> {
        self.rows.iter().map(move |row| self.visible(row.cells(width)))
    }

    /// Removes the elements of the usage columns if no server reports usage.
    fn visible<T>(&self, all: [T; COLUMNS.len()]) -> Vec<T> {
        let mut visible = Vec::from(all);
        if !self.has_usage {
            visible.drain(USAGE_COLUMNS);
        }
        visible
    }
}

impl Row<'_> {
    /// Returns the value by which this order sorts the client, or 0 if it is unknown.
    fn figure(&self, sort: SortOrder) -> f64 {
        let from_usage = |figure: fn(&Usage) -> f64| self.client.usage.as_ref().map_or(0.0, figure);
        match sort {
            SortOrder::Cpu => from_usage(|usage| usage.cpu_percent),
            SortOrder::Requests => self.rate.unwrap_or(0.0),
            SortOrder::In => from_usage(|usage| usage.bytes_in_per_s),
            SortOrder::Out => from_usage(|usage| usage.bytes_out_per_s),
            SortOrder::Unsent => from_usage(|usage| usage.unsent_bytes),
            SortOrder::Watches => from_usage(|usage| usage.watches),
            SortOrder::Ephemerals => from_usage(|usage| usage.ephemerals),
        }
    }

    fn cells(&self, width: usize) -> [String; COLUMNS.len()] {
        let client = self.client;
        let missing = || "-".to_owned();
        let usage = client.usage.as_ref();
        let figure = |sort| usage.map_or_else(missing, |_| abbreviate(self.figure(sort)));
        let identities = usage.map(|usage| &usage.identities).filter(|text| !text.is_empty());

        [
            client.address.clone(),
            self.rate.map_or_else(missing, abbreviate),
            figure(SortOrder::Cpu),
            figure(SortOrder::In),
            figure(SortOrder::Out),
            figure(SortOrder::Unsent),
            figure(SortOrder::Watches),
            figure(SortOrder::Ephemerals),
            identities.map_or_else(missing, |text| elide_middle(text, width / 5)),
            client.queued.to_string(),
            latency(&client.average_latency),
            latency(&client.maximum_latency),
            client.last_operation.clone(),
            client.session.clone(),
            elide_middle(self.server, width / 4),
        ]
    }
}
