//! Checks the snapshot and logs for `/keeper` znodes copied from ClickHouse Keeper, which make
//! ClickHouse hang.

use oxkeeper_history::{Budget, History, Point, Source};
use oxkeeper_monitor::health::clickhouse::{self, MARKS, REMEDY};
use oxkeeper_store::Directories;

/// Returns a warning if the newest state, of snapshot and logs together, has such znodes. Files
/// that cannot be read are left to the other checks.
pub fn warning(places: &Directories) -> Option<String> {
    let source = Source::new(places.snapshots(), places.logs());
    let history = History::open(&source, Budget::UNLIMITED).ok()?;
    let nodes = history.export("/keeper", Point::End).ok()?.nodes;
    let marks: Vec<&str> = MARKS.into_iter().filter(|mark| nodes.contains_key(*mark)).collect();
    (!marks.is_empty()).then(|| format!("{}: {REMEDY}", clickhouse::text(&marks)))
}
