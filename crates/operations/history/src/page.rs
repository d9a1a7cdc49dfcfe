//! Lists the newest events first, a page at a time, for callers whose time and memory are bounded.

use crate::entry::{Entry, TxnPosition, Value};
use crate::error::Error;
use crate::files::History;
use crate::query::{Bound, Query};
use crate::rebuild::END_OF_HISTORY;
use oxkeeper_proto::Zxid;
use std::collections::VecDeque;
use std::ops::ControlFlow;

/// The memory of an entry beside its path and values, roughly.
const ENTRY_BYTES: usize = 300;

/// The newest entries that a query finds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Events and gaps, newest first. The events of one transaction are never split across pages.
    /// If they do not fit on one page, only the last ones are listed.
    pub entries: Vec<Entry>,
    /// [`Query::until`] for the next page; `None` if the search has reached the beginning.
    pub older: Option<Zxid>,
}

/// The newest entries of one log that fit into a page, oldest first.
struct Newest {
    entries: VecDeque<Entry>,
    /// The estimated memory of `entries`.
    bytes: usize,
    /// The zxid of the newest entry that was dropped for lack of room.
    dropped: Option<Zxid>,
}

impl History<'_> {
    /// Returns the newest entries that match `query`, at most `max_entries`. The logs are searched
    /// one by one, newest first. If the budget runs out in an older log, the page still has the
    /// newest entries, and [`Page::older`] says where to continue.
    ///
    /// # Errors
    /// A log cannot be read, or the budget does not suffice for the newest log of the range.
    pub fn latest(&self, query: &Query, max_entries: usize) -> Result<Page, Error> {
        let mut page = Page::default();
        let mut until =
            if let Some(Bound::Zxid(until)) = query.until { until } else { END_OF_HISTORY };
        // The entries get half of the memory budget. The other half is for the two subtrees that a
        // search may hold at a time.
        let mut free_bytes = self.budget.memory_bytes / 2;
        let log_count = self.files.logs.partition_point(|log| log.zxid <= until).max(1);

        for index in (0..log_count).rev() {
            // The search of the first log begins with the gap before it, if there is one.
            let since = (index > 0).then(|| self.files.logs[index].zxid);
            let free_entries = max_entries.max(1) - page.entries.len();
            let Newest { mut entries, bytes, dropped } =
                match self.newest(query, since, until, free_entries, free_bytes) {
                    Err(Error::Stopped | Error::TooLarge) if index + 1 < log_count => {
                        return Ok(Page { older: Some(until), ..page });
                    }
                    found => found?,
                };

            if let Some(dropped) = dropped {
                // Some events of the transaction `dropped` did not fit. Move all of it to the next
                // page, unless it is the only transaction on this page: then it fits on no page.
                let is_alone = page.entries.is_empty()
                    && entries.iter().all(|entry| zxid_of(entry) == dropped);
                entries.retain(|entry| is_alone || zxid_of(entry) != dropped);
                page.older = Some(if is_alone { Zxid(dropped.0 - 1) } else { dropped });
            }
            page.entries.extend(entries.into_iter().rev());

            if dropped.is_some() {
                break;
            }
            let Some(since) = since else { break };
            if matches!(query.since, Some(Bound::Zxid(wanted)) if wanted >= since) {
                break;
            }
            until = Zxid(since.0 - 1);
            if page.entries.len() >= max_entries || bytes >= free_bytes {
                return Ok(Page { older: Some(until), ..page });
            }
            free_bytes -= bytes;
        }
        Ok(page)
    }

    /// Searches a range of zxids, and keeps as many entries and bytes as there is room for, but at
    /// least one entry.
    fn newest(
        &self,
        query: &Query,
        since: Option<Zxid>,
        until: Zxid,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Newest, Error> {
        let since = since.map(Bound::Zxid);
        let until = Some(Bound::Zxid(until));

        let mut newest = Newest { entries: VecDeque::new(), bytes: 0, dropped: None };
        self.search(&Query { since, until, ..query.clone() }, &mut |entry| {
            let is_wanted = match &entry {
                Entry::Event(event) => {
                    query.covers(TxnPosition { zxid: event.zxid, time_ms: event.time_ms })
                }
                Entry::Gap(gap) => query.overlaps(gap),
                Entry::SessionLogEntry(_) => false,
            };
            if is_wanted {
                newest.bytes += memory_bytes(&entry);
                newest.entries.push_back(entry);
            }

            loop {
                let allowed_entries = if newest.bytes > max_bytes { 1 } else { max_entries };
                if newest.entries.len() <= allowed_entries {
                    break;
                }
                let oldest = newest.entries.pop_front().expect("there are several");
                newest.bytes -= memory_bytes(&oldest);
                newest.dropped = Some(zxid_of(&oldest));
            }
            ControlFlow::Continue(())
        })?;
        Ok(newest)
    }
}

/// Returns the zxid by which an entry is assigned to a page: the lowest [`Query::until`] that still
/// includes the entry. For a gap, that is the zxid after the last one before the gap.
fn zxid_of(entry: &Entry) -> Zxid {
    match entry {
        Entry::Event(event) => event.zxid,
        Entry::Gap(gap) => Zxid(gap.after.0.saturating_add(1)),
        Entry::SessionLogEntry(_) => unreachable!("a page has no notes"),
    }
}

fn memory_bytes(entry: &Entry) -> usize {
    let Entry::Event(event) = entry else { return ENTRY_BYTES };
    let values = event.before.iter().chain(&event.after);
    ENTRY_BYTES + event.path.len() + values.map(Value::memory_bytes).sum::<usize>()
}
