//! Quotas are stored below `/zookeeper`, so an import does not set them. An export notes them, and
//! the import warns of each that its target lacks.

use crate::commands::Context;
use crate::commands::admin_rpc::format_cell;
use crate::commands::quota::LIMITS;
use crate::commands::walk::{Leaves, Walk};
use crate::formats::export::Quotas;
use crate::formats::failure::Failure;
use crate::formats::text;
use oxkeeper_proto::path::QUOTA;

/// Returns the readable quotas of `root` and its descendants.
pub(super) fn read(context: &Context<'_>, root: &str) -> Result<Quotas, Failure> {
    let directory = format!("{QUOTA}{}", root.trim_end_matches('/'));
    let mut quotas = Quotas::new();
    let mut walk = Walk::new(context.session, &directory, usize::MAX, Leaves::Skip);
    while let Some(batch) = walk.next_batch()? {
        let limits = batch.iter().filter(|znode| znode.depth > 0 && znode.name() == LIMITS);
        context.read_values(limits, |znode, value| {
            let relative = &znode.path[directory.len()..znode.path.len() - LIMITS.len() - 1];
            let limits = text::data(&value.unwrap_or_default()).into_owned();
            // `delquota` with an option leaves the limit -1, which means none.
            if limits.replace("-1", "").contains(|c: char| c.is_ascii_digit()) {
                quotas.insert(relative.to_owned(), limits);
            }
            Ok(())
        })?;
    }
    Ok(quotas)
}

/// Warns of each exported quota that the subtree at `root` does not have.
pub(super) fn warn(context: &Context<'_>, root: &str, exported: &Quotas) -> Result<(), Failure> {
    if exported.is_empty() {
        return Ok(());
    }

    let present = read(context, root)?;
    for (relative, limits) in exported {
        if present.get(relative) != Some(limits) {
            context.console.error(&format_cell(format!(
                "Warning: the quota of {} is not carried over ({limits}). Set it with `setquota`",
                super::join(root, relative)
            )));
        }
    }
    Ok(())
}
