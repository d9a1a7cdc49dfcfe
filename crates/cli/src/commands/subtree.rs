//! Commands for subtrees that Java's zkCli does not have: `tree`, `export` and `import`.
//!
//! An export is not atomic: it may include concurrent changes. [`crate::export`] describes the
//! file, [`exporter`] writes it, and [`mod@import`] creates its znodes. [`clickhouse`] deals with
//! the znodes of ClickHouse Keeper.

mod clickhouse;
mod exporter;
mod import;
mod plan;
mod report;
mod target;
mod window;

pub(super) use exporter::export;
pub(super) use import::import;

use super::walk::{self, Branch};
use super::{Arguments, Context};
use crate::export::{Kind, Node};
use crate::failure::Failure;
use crate::text;
use oxkeeper_java_text::os_error_text;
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

    let mut count = 0u64;
    walk::depth_first(context.session, root, depth, &mut |branch| {
        count += 1;
        let stat = if arguments.parsed.has("s") {
            context.session.call(&branch.path, |zk| zk.exists(&branch.path, false))?
        } else {
            None
        };
        context.print_result(
            || branch_line(branch, stat.as_ref()),
            || {
                context.object(
                    json!({"path": branch.path, "depth": branch.is_last.len()}),
                    stat.as_ref(),
                )
            },
        );
        Ok(())
    })?;

    if !context.console.is_json() {
        context.console.line(&format!("{count} znode{}", if count == 1 { "" } else { "s" }));
    }
    Ok(())
}

/// Formats a znode as a line of `tree`.
fn branch_line(branch: &Branch, stat: Option<&Stat>) -> String {
    let mut line = String::new();
    if let Some((is_last, above)) = branch.is_last.split_last() {
        for is_last in above {
            line += if *is_last { "    " } else { "│   " };
        }
        line += if *is_last { "└── " } else { "├── " };
    }

    line += &text::escape_controls(&branch.name);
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
    match Kind::of(stat.ephemeral_owner) {
        Kind::Persistent => String::new(),
        Kind::Container => ", container".to_owned(),
        Kind::Ttl(ttl_ms) => format!(", ttl {ttl_ms} ms"),
        Kind::Ephemeral(session) => format!(", ephemeral, owner {session:#x}"),
    }
}

fn file_failure(what: &str, file: &str, error: &io::Error) -> Failure {
    Failure::refused(format!("Cannot {what} {file}: {}", os_error_text(error)))
}

/// Returns the path that an exported znode gets when it is imported into `root`.
fn target_path(root: &str, node: &Node) -> String {
    match (root, node.path.as_str()) {
        (root, "") => root.to_owned(),
        ("/", below) => below.to_owned(),
        (root, below) => format!("{root}{below}"),
    }
}
