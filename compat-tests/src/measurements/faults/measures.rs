//! Reduces the events that `Faults.java` prints to the measures of one run.

use std::collections::BTreeMap;

/// Clients write every 500 ms, so no timely write fits between outages that are this close.
const MAX_GAP_MS: u64 = 100;
/// A shorter time without an acknowledged write may be the interval between two writes.
const MIN_STALL_MS: u64 = 650;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// How often Curator reported `SUSPENDED`.
    Disconnects,
    /// How often Curator reported `LOST`.
    Expiries,
    /// How often one of the client's locks had two holders.
    Overlaps,
    /// The longest time between two acknowledged writes.
    OutageMs,
    /// The sum of all outages. It replaces `OutageMs` where stalls recur.
    StalledMs,
    /// The time from a holder's death until a contender had its lock, or until the run ended.
    ReleaseMs,
    /// New epochs in which a write was acknowledged.
    Elections,
}

impl Measure {
    pub const ALL: [Measure; 7] = [
        Measure::Disconnects,
        Measure::Expiries,
        Measure::Overlaps,
        Measure::OutageMs,
        Measure::StalledMs,
        Measure::ReleaseMs,
        Measure::Elections,
    ];

    pub fn is_time(self) -> bool {
        matches!(self, Measure::OutageMs | Measure::StalledMs | Measure::ReleaseMs)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId {
    /// Index of the server that it first connected to.
    pub server: usize,
    pub timeout_ms: u64,
}

/// A measure of one client or, without a client, of the ensemble.
pub type Cell = (Measure, Option<ClientId>);

/// The cells of a run that are not zero.
#[derive(Clone, Debug, Default)]
pub struct Measures(pub BTreeMap<Cell, u64>);

impl Measures {
    pub fn parse(events: &str) -> Measures {
        let mut cells = BTreeMap::new();
        let mut holders = BTreeMap::new();
        for line in events.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, event, name, ref rest @ ..] = fields[..] else { continue };
            let (measure, ms) = match (event, rest) {
                ("SUSPENDED", _) => (Measure::Disconnects, None),
                ("LOST", _) => (Measure::Expiries, None),
                ("election", _) => (Measure::Elections, None),
                ("outage", &[length]) => (Measure::OutageMs, Some(length)),
                ("released" | "unreleased", &[wait]) => (Measure::ReleaseMs, Some(wait)),
                ("acquired" | "told", &[lock]) => {
                    let count = holders.entry((name, lock)).or_insert(0);
                    *count += if event == "acquired" { 1 } else { -1 };
                    if *count < 2 {
                        continue;
                    }
                    (Measure::Overlaps, None)
                }
                _ => continue,
            };
            let value: &mut u64 = cells.entry((measure, ClientId::parse(name))).or_default();
            *value = ms.map_or(*value + 1, |ms| (*value).max(ms.parse().expect("milliseconds")));
        }
        Measures(cells)
    }

    /// As [`Measures::parse`], but joins a client's consecutive outages. A write that happens to
    /// land inside a burst splits the wait in two, without shortening it.
    pub fn parse_burst(events: &str) -> Measures {
        let mut measures = Measures::parse(events);
        let mut outages = BTreeMap::new();
        for line in events.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            let [end, "outage", name, length] = fields[..] else { continue };
            let Some(client) = ClientId::parse(name) else { continue };
            let [end, length] = [end, length].map(|ms| ms.parse::<u64>().expect("milliseconds"));
            let start = end.saturating_sub(length);
            let outage = outages.entry(client).or_insert(start..end);
            if start > outage.end + MAX_GAP_MS {
                outage.start = start;
            }
            outage.end = end;
            let longest = measures.0.entry((Measure::OutageMs, Some(client))).or_default();
            *longest = (*longest).max(end - outage.start);
        }
        measures
    }

    /// As [`Measures::parse`], but adds up the outages. Nine stalls of 10 s are no better than one
    /// of 90 s.
    pub fn parse_stalls(events: &str) -> Measures {
        let mut measures = Measures::parse(events);
        measures.0.retain(|(measure, _), _| *measure != Measure::OutageMs);

        for line in events.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, "outage", name, length] = fields[..] else { continue };
            let length: u64 = length.parse().expect("milliseconds");
            if length > MIN_STALL_MS {
                *measures.0.entry((Measure::StalledMs, ClientId::parse(name))).or_default() +=
                    length;
            }
        }
        measures
    }

    pub fn get(&self, cell: Cell) -> u64 {
        self.0.get(&cell).copied().unwrap_or(0)
    }

    /// The clients for which this measure is not zero, with its values.
    pub fn of_clients(&self, wanted: Measure) -> impl Iterator<Item = (ClientId, u64)> {
        let cells = self.0.iter().filter(move |((measure, _), _)| *measure == wanted);
        cells.filter_map(|((_, client), value)| Some(((*client)?, *value)))
    }
}

impl ClientId {
    pub fn timeout_s(self) -> u64 {
        self.timeout_ms / 1000
    }

    fn parse(name: &str) -> Option<ClientId> {
        let (number, timeout_s) = name.split_once('/')?;
        Some(ClientId {
            server: number.parse::<usize>().ok()? - 1,
            timeout_ms: timeout_s.parse::<u64>().ok()? * 1000,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{ClientId, Measure, Measures};

    #[test]
    fn consecutive_outages_are_joined_only_behind_a_burst() {
        let events = "3000 outage 1/120 2000\n8000 outage 1/120 4999\n9500 outage 1/120 1000";
        let cell = (Measure::OutageMs, ClientId::parse("1/120"));
        assert_eq!(Measures::parse(events).get(cell), 4999);
        assert_eq!(Measures::parse_burst(events).get(cell), 7000);
    }

    #[test]
    fn recurring_stalls_are_added_up() {
        let events = "10000 outage all 10000\n10400 outage all 400\n22000 outage all 11000";
        assert_eq!(Measures::parse_stalls(events).0, [((Measure::StalledMs, None), 21_000)].into());
    }
}
