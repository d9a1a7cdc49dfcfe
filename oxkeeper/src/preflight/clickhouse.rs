//! Checks the snapshot and logs for `/keeper` znodes copied from ClickHouse Keeper, which make
//! ClickHouse hang.

use oxkeeper_history::{Budget, History, Point, Source};
use oxkeeper_monitor::health::clickhouse::{self, KEEPER_ZNODES, REMEDY};
use oxkeeper_store::Directories;

/// Returns a warning if the newest state, of snapshot and logs together, has such znodes. Files
/// that cannot be read are left to the other checks.
pub(super) fn warning(data_dirs: &Directories) -> Option<String> {
    let source = Source::new(data_dirs.snapshots(), data_dirs.logs());
    let history = History::open(&source, Budget::UNLIMITED).ok()?;
    let nodes = history.export("/keeper", Point::End).ok()?.nodes;
    let znodes: Vec<&str> =
        KEEPER_ZNODES.into_iter().filter(|znode| nodes.contains_key(*znode)).collect();
    (!znodes.is_empty()).then(|| format!("{}: {REMEDY}", clickhouse::message(&znodes)))
}
