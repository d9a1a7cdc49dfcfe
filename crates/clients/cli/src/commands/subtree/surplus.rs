//! Finds the znodes that an export lacks, for `import --dry-run` and `import --delete`.

use crate::commands::Context;
use crate::commands::admin_rpc::format_cell;
use crate::commands::pruning::{Pruning, is_system_znode};
use crate::commands::walk::{Leaves, Walk};
use crate::formats::failure::Failure;
use crate::terminal::progress::Progress;
use oxkeeper_proto::ErrorCode;

/// The znodes that an export lacks.
pub(super) struct Surplus<'a> {
    pub znodes: Pruning<'a>,
    /// False if some children could not be listed.
    pub is_complete: bool,
    /// The size of the subtree, without ephemeral znodes and `/zookeeper`.
    pub total: u64,
}

/// Selects the znodes below `root` for which `is_expected` is false. Ephemeral znodes belong to the
/// sessions of their ensemble, and are not compared.
///
/// # Errors
/// The walk fails, or the import `deletes` and a znode cannot be read.
pub(super) fn find<'a>(
    context: &'a Context<'a>,
    root: &str,
    deletes: bool,
    is_expected: impl Fn(&str) -> bool,
) -> Result<Surplus<'a>, Failure> {
    let progress = Progress::znodes("Looking for other znodes", None);
    let mut surplus = Pruning::new(context, false);
    let mut is_complete = true;
    let mut total = 0;
    let mut walk = Walk::new(context.session, root, usize::MAX, Leaves::Skip);
    while let Some(batch) = walk.next_batch()? {
        progress.add(batch.len() as u64);
        for znode in batch.iter().filter(|znode| !is_system_znode(context, &znode.path)) {
            if znode.error.is_some_and(|code| code != ErrorCode::NO_NODE) {
                let problem =
                    format!("the children of {} cannot be listed", format_cell(&znode.path));
                if deletes {
                    return Err(Failure::refused(format!(
                        "Nothing was imported: {problem}. --delete needs READ permission"
                    )));
                }
                is_complete = false;
                progress.suspend(|| context.console.error(&format!("Not compared: {problem}")));
            }

            total += u64::from(!znode.is_ephemeral());
            if znode.depth == 0 || znode.is_ephemeral() || is_expected(&znode.path) {
                surplus.keep(&znode.path);
            } else {
                surplus.select(znode);
            }
        }
    }
    Ok(Surplus { znodes: surplus, is_complete, total })
}
