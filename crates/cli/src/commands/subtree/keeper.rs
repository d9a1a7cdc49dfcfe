//! What `import` does about `/keeper`. An export from ClickHouse Keeper has znodes there by which
//! ClickHouse would take any server for Keeper.

use super::target;
use crate::commands::Context;
use crate::export::Node;
use crate::failure::Failure;
use crate::text;
use oxkeeper_proto::keeper::FLAGS_PATH;

const ROOT: &str = "/keeper";
const MARKS: [&str; 2] = [FLAGS_PATH, "/keeper/api_version"];

/// Decides for each znode of an import whether it is left out.
pub(super) struct KeeperFilter<'a> {
    context: &'a Context<'a>,
    /// The root of the import on the server. ClickHouse reads its znodes without any chroot.
    server_root: String,
    skips: bool,
    /// The number of znodes that were left out.
    skipped: u64,
}

impl<'a> KeeperFilter<'a> {
    pub fn new(context: &'a Context<'a>, root: &str, skips: bool) -> Result<Self, Failure> {
        let chroot = context.session.call(root, |zk| Ok(zk.handle().chroot().prefix().to_vec()))?;
        let server_root = match (&*text::data(&chroot), root) {
            (chroot, "/") if !chroot.is_empty() => chroot.to_owned(),
            (chroot, root) => format!("{chroot}{root}"),
        };
        Ok(Self { context, server_root, skips, skipped: 0 })
    }

    /// Returns whether a znode is to be imported, and warns if it makes ClickHouse hang.
    pub fn admits(&mut self, node: &Node) -> bool {
        let path = target(&self.server_root, node);
        let is_keepers =
            path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        if is_keepers && self.skips {
            self.skipped += 1;
            return false;
        }
        if MARKS.contains(&path.as_str()) {
            self.context.console.error(&format!(
                "Warning: with {path}, ClickHouse takes the server for ClickHouse Keeper and \
                 hangs. Leave {ROOT} out with `import --skip-keeper`, or delete it afterwards with \
                 `deleteall {ROOT}`"
            ));
        }
        true
    }

    /// Says how many znodes were left out, if that was asked for.
    pub fn report(&self) {
        if self.skips {
            self.context.say(
                || format!("Left out {} znodes of {ROOT}", self.skipped),
                || serde_json::json!({"path": ROOT, "skippedKeeper": self.skipped}),
            );
        }
    }
}
