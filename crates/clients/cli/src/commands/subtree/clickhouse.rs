//! Warns about or skips `/keeper` during an import. An export from ClickHouse Keeper has znodes
//! there that make ClickHouse mistake any server for Keeper, and hang.

use super::target_path;
use crate::commands::Context;
use crate::formats::export::Node;
use crate::formats::path;
use crate::terminal::progress::Progress;
use oxkeeper_proto::clickhouse::FLAGS_PATH;

const ROOT: &str = "/keeper";
/// The znodes by which ClickHouse recognises ClickHouse Keeper.
const MARKER_PATHS: [&str; 2] = [FLAGS_PATH, "/keeper/api_version"];

/// Decides for each znode of an import whether it is left out.
pub(super) struct KeeperFilter<'a> {
    context: &'a Context<'a>,
    /// The root of the import on the server. ClickHouse reads its znodes without any chroot.
    server_root: String,
    /// Whether `--skip-keeper` was given.
    skips: bool,
    /// The number of znodes that were left out.
    skipped: u64,
}

impl<'a> KeeperFilter<'a> {
    pub(super) fn new(context: &'a Context<'a>, root: &str, skips: bool) -> Self {
        Self { context, server_root: context.target.server_path(root), skips, skipped: 0 }
    }

    /// Returns whether a znode is to be imported.
    pub(super) fn includes(&self, node: &Node) -> bool {
        !self.skips || !path::is_within(&target_path(&self.server_root, node), ROOT)
    }

    /// Returns whether the import leaves the znode at this path of the client alone.
    pub(super) fn skips(&self, path: &str) -> bool {
        self.skips && path::is_within(&self.context.target.server_path(path), ROOT)
    }

    /// Counts a znode that is left out, and warns of one that makes ClickHouse hang.
    pub(super) fn note(&mut self, node: &Node, progress: &Progress) {
        let path = target_path(&self.server_root, node);
        if !self.includes(node) {
            self.skipped += 1;
        } else if MARKER_PATHS.contains(&path.as_str()) {
            let warning = format!(
                "Warning: {path} makes ClickHouse mistake this server for ClickHouse Keeper and \
                 hang. Skip {ROOT} with `import --skip-keeper`, or delete it afterwards with \
                 `deleteall {ROOT}`"
            );
            progress.suspend(|| self.context.console.error(&warning));
        }
    }

    /// Prints the number of skipped znodes, if `--skip-keeper` was given.
    pub(super) fn report(&self) {
        if self.skips {
            self.context.print_result(
                || format!("Skipped {} znodes of {ROOT}", self.skipped),
                || serde_json::json!({"path": ROOT, "skippedKeeper": self.skipped}),
            );
        }
    }
}
