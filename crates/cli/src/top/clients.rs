//! The client table of `top`: resource usage per connection, sorted by the selected column.

use super::frame::{latency, short};
use super::polling::{Client, Server, Usage};
use super::table::{Column, shortened};

/// What the clients are sorted by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sort {
    #[default]
    Cpu,
    Requests,
    In,
    Out,
    Unsent,
    Watches,
    Ephemerals,
}

/// Each order with its name, whose first letter is its key, and the title of its column.
const SORTS: [(Sort, &str, &str); 7] = [
    (Sort::Cpu, "cpu", "CPU%"),
    (Sort::Requests, "requests", "REQ/S"),
    (Sort::In, "in", "IN/S"),
    (Sort::Out, "out", "OUT/S"),
    (Sort::Unsent, "unsent", "UNSENT"),
    (Sort::Watches, "watches", "WATCHES"),
    (Sort::Ephemerals, "ephemerals", "EPHEM"),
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
/// The columns that show a [`Usage`]. They are left out if no server tells it.
const OF_USAGE: std::ops::Range<usize> = 2..9;

impl Sort {
    /// Finds an order by its name, its key, or the title of its column.
    pub fn find(text: &str) -> Option<Self> {
        let is_it = |(_, name, title): &&(Sort, &str, &str)| {
            [name, &name[..1], title].iter().any(|known| known.eq_ignore_ascii_case(text))
        };
        SORTS.iter().find(is_it).map(|(sort, ..)| *sort)
    }

    /// Returns its name.
    pub fn name(self) -> &'static str {
        SORTS[self as usize].1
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
pub struct Clients<'a> {
    rows: Vec<Row<'a>>,
    sort: Sort,
    has_usage: bool,
}

impl<'a> Clients<'a> {
    /// Collects and sorts the clients.
    pub fn of(servers: &'a [Server], sort: Sort) -> Self {
        let mut rows = Vec::new();
        for server in servers {
            let Ok(answer) = &server.answer else { continue };
            // Connections without a session are those of four-letter commands, such as ours.
            for client in answer.clients.iter().filter(|client| !client.session.is_empty()) {
                let measured = || server.change.as_ref()?.clients.get(&client.address).copied();
                let rate =
                    client.usage.as_ref().map(|usage| usage.requests_per_s).or_else(measured);
                rows.push(Row { client, server: &server.name, rate });
            }
        }
        rows.sort_by(|a, b| {
            let by = |sort| b.figure(sort).total_cmp(&a.figure(sort));
            by(sort)
                .then(by(Sort::Requests))
                .then(b.client.received.cmp(&a.client.received))
                .then(a.client.address.cmp(&b.client.address))
        });
        let has_usage = rows.iter().any(|row| row.client.usage.is_some());
        Self { rows, sort, has_usage }
    }

    /// Returns their number.
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    /// Returns the columns. That of the order is shown in any window.
    pub fn columns(&self) -> Vec<Column> {
        let sorted = SORTS[self.sort as usize].2;
        self.shown(COLUMNS.map(|(title, rank)| (title, if title == sorted { 0 } else { rank })))
    }

    /// Returns the cells of each client, for a window of this width.
    pub fn rows(&self, width: usize) -> impl Iterator<Item = Vec<String>> {
        self.rows.iter().map(move |row| self.shown(row.cells(width)))
    }

    fn shown<T>(&self, all: [T; COLUMNS.len()]) -> Vec<T> {
        let mut shown = Vec::from(all);
        if !self.has_usage {
            shown.drain(OF_USAGE);
        }
        shown
    }
}

impl Row<'_> {
    fn figure(&self, sort: Sort) -> f64 {
        let of = |figure: fn(&Usage) -> f64| self.client.usage.as_ref().map_or(0.0, figure);
        match sort {
            Sort::Cpu => of(|usage| usage.cpu_percent),
            Sort::Requests => self.rate.unwrap_or(0.0),
            Sort::In => of(|usage| usage.bytes_in_per_s),
            Sort::Out => of(|usage| usage.bytes_out_per_s),
            Sort::Unsent => of(|usage| usage.unsent_bytes),
            Sort::Watches => of(|usage| usage.watches),
            Sort::Ephemerals => of(|usage| usage.ephemerals),
        }
    }

    fn cells(&self, width: usize) -> [String; COLUMNS.len()] {
        let (client, missing) = (self.client, || "-".to_owned());
        let usage = client.usage.as_ref();
        let figure = |sort| usage.map_or_else(missing, |_| short(self.figure(sort)));
        let identities = usage.map(|usage| &usage.identities).filter(|text| !text.is_empty());
        [
            client.address.clone(),
            self.rate.map_or_else(missing, short),
            figure(Sort::Cpu),
            figure(Sort::In),
            figure(Sort::Out),
            figure(Sort::Unsent),
            figure(Sort::Watches),
            figure(Sort::Ephemerals),
            identities.map_or_else(missing, |text| shortened(text, width / 5)),
            client.queued.to_string(),
            latency(&client.average_latency),
            latency(&client.maximum_latency),
            client.last_operation.clone(),
            client.session.clone(),
            shortened(self.server, width / 4),
        ]
    }
}
