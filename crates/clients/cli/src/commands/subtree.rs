//! Commands for subtrees that Java's zkCli does not have: `tree`, `export` and `import`.
//!
//! An export is not atomic: it may include concurrent changes. [`crate::formats::export`] describes the
//! file, [`exporter`] writes it, and [`mod@import`] creates its znodes. [`clickhouse`] deals with
//! the znodes of ClickHouse Keeper.

mod clickhouse;
mod exporter;
mod guard;
mod import;
mod plan;
mod quotas;
mod report;
mod surplus;
mod target;

pub(super) use exporter::export;
pub(super) use import::import;

use super::walk::{Leaves, Walk, Znode};
use super::{Arguments, Context};
use crate::formats::export::Node;
use crate::formats::failure::{CallError, Failure};
use crate::formats::text;
use crate::terminal::interrupt;
use oxkeeper_java_text::os_error_text;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;
use serde_json::json;
use std::io;

pub(super) fn tree(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let root = arguments.operand(1);
    let depth: usize = arguments
        .parsed
        .value("d")
        .map_or(Ok(usize::MAX), |depth| text::java_number(depth, 10))
        .map_err(|_| Failure::refused("-d argument must be a number"))?;

    // Only the root must be readable. Other znodes are then shown without their children.
    context.session.call(root, |zk| zk.children(root, false))?;

    let mut count = 0u64;
    let mut is_last = Vec::new();
    let mut walk = Walk::new(context.session, root, depth, Leaves::Skip);
    while let Some(batch) = walk.next_batch()? {
        for znode in batch {
            interrupt::check()?;
            if let Some(code) = znode.error.filter(|code| *code != ErrorCode::NO_AUTH) {
                return Err(CallError::Keeper(code, Some(znode.path)).into());
            }

            count += 1;
            if znode.depth > 0 {
                is_last.truncate(znode.depth - 1);
                is_last.push(znode.is_last);
            }
            print_branch(context, &znode, &is_last, arguments.parsed.has("s"))?;
        }
    }

    if !context.console.is_json() {
        context.console.line(&format!("{count} znode{}", if count == 1 { "" } else { "s" }));
    }
    Ok(())
}

/// Prints one line of `tree`. `is_last` has an element for each level below the root, down to this
/// znode. It is true if the ancestor at that level, or the znode itself, is a last child.
fn print_branch(
    context: &Context<'_>,
    znode: &Znode,
    is_last: &[bool],
    with_stat: bool,
) -> Result<(), Failure> {
    let stat = if with_stat { znode.stat.as_ref() } else { None };
    if with_stat && stat.is_none() {
        return Err(CallError::Keeper(ErrorCode::NO_AUTH, Some(znode.path.clone())).into());
    }

    context.print_result(
        || branch_line(znode, is_last, stat),
        || context.object(json!({"path": znode.path, "depth": znode.depth}), stat),
    );
    Ok(())
}

fn branch_line(znode: &Znode, is_last: &[bool], stat: Option<&Stat>) -> String {
    let mut line = String::new();
    if let Some((is_last, above)) = is_last.split_last() {
        for is_last in above {
            line += if *is_last { "    " } else { "│   " };
        }
        line += if *is_last { "└── " } else { "├── " };
    }

    line += &text::escape_controls(if znode.depth == 0 { &znode.path } else { znode.name() });
    if let Some(stat) = stat {
        line += &format!(
            "  ({} bytes, version {}{})",
            stat.data_length,
            stat.version,
            owner_text(stat)
        );
    }
    line
}

fn owner_text(stat: &Stat) -> String {
    match stat.ephemeral_owner {
        0 => String::new(),
        session => format!(", ephemeral, owner {session:#x}"),
    }
}

fn file_failure(what: &str, file: &str, error: &io::Error) -> Failure {
    Failure::refused(format!("Cannot {what} {file}: {}", os_error_text(error)))
}

/// Returns the path that an exported znode gets when it is imported into `root`.
fn target_path(root: &str, node: &Node) -> String {
    join(root, &node.path)
}

/// Appends an export's relative path to `root`.
fn join(root: &str, relative: &str) -> String {
    match (root, relative) {
        (root, "") => root.to_owned(),
        ("/", below) => below.to_owned(),
        (root, below) => format!("{root}{below}"),
    }
}
