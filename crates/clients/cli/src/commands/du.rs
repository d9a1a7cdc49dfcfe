//! `du`, which prints the bytes of data and the number of znodes in each subtree, largest first.

use super::admin_rpc::format_cell;
use super::scan::{Scan, parse_depth};
use super::walk::Znode;
use super::{Arguments, Context};
use crate::formats::failure::Failure;
use crate::terminal::interrupt;
use serde_json::json;
use std::cmp::Reverse;

pub(super) fn du(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.parsed;
    let max_depth = match (options.value("d"), options.has("s")) {
        (Some(_), true) => return Err(Failure::refused("-s cannot be combined with -d")),
        (Some(depth), false) => parse_depth("-d", depth)?,
        (None, true) => 0,
        (None, false) => usize::MAX,
    };

    // `max_depth` limits only which rows are printed. The total of a row includes all its
    // descendants, so the walk has no depth limit.
    let scan = Scan::start(context, "Counting");
    let mut usage =
        Usage { max_depth, counts_paths: arguments.has_switch("paths"), ..Usage::default() };
    scan.walk(&options.operands[1..], usize::MAX, |batch| {
        for znode in batch {
            if let Some(code) = znode.error {
                scan.report(&znode.path, code);
            }
            usage.add(znode);
        }
        Ok(())
    })?;
    let outcome = scan.finish();

    usage.sum_subtrees();
    let order = usage.largest_first(arguments.has_switch("inodes"));
    print_rows(context, &usage, &order, options.has("h"))?;
    outcome
}

fn print_rows(
    context: &Context<'_>,
    usage: &Usage,
    order: &[usize],
    is_human_readable: bool,
) -> Result<(), Failure> {
    // Programs get tabs and no heading, as from Unix's du.
    let is_table = context.console.prints_to_terminal && !context.console.is_json();
    if is_table && !order.is_empty() {
        context.console.line(&format!("{:>12} {:>10}  PATH", "BYTES", "ZNODES"));
    }

    for &index in order {
        interrupt::check()?;
        let Row { bytes, znodes, .. } = usage.rows[index];
        let path = usage.path(index);
        let line = || {
            let size = if is_human_readable { human_readable(bytes) } else { bytes.to_string() };
            let path = format_cell(&path);
            if is_table {
                format!("{size:>12} {znodes:>10}  {path}")
            } else {
                format!("{size}\t{znodes}\t{path}")
            }
        };
        context.print_result(line, || json!({"path": path, "bytes": bytes, "znodes": znodes}));
    }
    Ok(())
}

/// The totals of all subtrees down to a depth. A million rows must fit into little memory, so they
/// share one string for their names, and hold no paths.
#[derive(Default)]
struct Usage {
    max_depth: usize,
    counts_paths: bool,
    /// In the order of the walk, so parents precede their children.
    rows: Vec<Row>,
    /// The name of each row, or the path if it is a root.
    names: String,
    /// The indexes in `rows` of the latest row's ancestors, root first, and of that row itself.
    ancestors: Vec<usize>,
}

struct Row {
    bytes: u64,
    znodes: u64,
    /// The index of the parent's row. A root has its own index here.
    parent: usize,
    /// The offset of the name in `Usage::names`. The name ends where the next row's name begins.
    name_start: usize,
}

impl Usage {
    /// Counts the next znode of a depth-first walk in its own row, or in its nearest ancestor's.
    fn add(&mut self, znode: &Znode) {
        if znode.depth <= self.max_depth {
            let index = self.rows.len();
            self.ancestors.truncate(znode.depth);
            let parent = self.ancestors.last().copied().unwrap_or(index);
            self.ancestors.push(index);

            self.rows.push(Row { bytes: 0, znodes: 0, parent, name_start: self.names.len() });
            self.names += if znode.depth == 0 { &znode.path } else { znode.name() };
        }

        let row = self.rows.last_mut().expect("the root has a row");
        row.bytes += znode.data_length() as u64;
        if self.counts_paths {
            row.bytes += znode.path.len() as u64;
        }
        row.znodes += 1;
    }

    /// Adds each row to its parent. Call once, after the walk.
    fn sum_subtrees(&mut self) {
        for index in (0..self.rows.len()).rev() {
            let Row { bytes, znodes, parent, .. } = self.rows[index];
            if parent != index {
                self.rows[parent].bytes += bytes;
                self.rows[parent].znodes += znodes;
            }
        }
    }

    /// Returns the indexes of the rows. Equal ones stay in the order of the walk.
    fn largest_first(&self, is_by_znodes: bool) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.rows.len()).collect();
        order.sort_unstable_by_key(|&index| {
            let Row { bytes, znodes, .. } = self.rows[index];
            let size = if is_by_znodes { (znodes, bytes) } else { (bytes, znodes) };
            (Reverse(size), index)
        });
        order
    }

    fn path(&self, mut index: usize) -> String {
        let mut names = vec![self.name(index)];
        while self.rows[index].parent != index {
            index = self.rows[index].parent;
            // The root `/` must not double the slash after it.
            names.push(self.name(index).trim_end_matches('/'));
        }
        names.reverse();
        names.join("/")
    }

    fn name(&self, index: usize) -> &str {
        let end = self.rows.get(index + 1).map_or(self.names.len(), |next| next.name_start);
        &self.names[self.rows[index].name_start..end]
    }
}

/// Formats bytes as `du -h` does, rounded up: `512`, `1.5K`, `23M`.
fn human_readable(bytes: u64) -> String {
    let mut size = bytes as f64;
    let mut suffix = "";
    for larger in ["K", "M", "G", "T"] {
        if size.ceil() >= 1024.0 {
            size /= 1024.0;
            suffix = larger;
        }
    }

    let tenths = (size * 10.0).ceil();
    if tenths < 100.0 && !suffix.is_empty() {
        format!("{:.1}{suffix}", tenths / 10.0)
    } else {
        format!("{}{suffix}", size.ceil())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_rounded_up_as_by_du() {
        for (bytes, text) in [
            (0, "0"),
            (1023, "1023"),
            (1024, "1.0K"),
            (1025, "1.1K"),
            (10_239, "10K"),
            (10_241, "11K"),
            ((1 << 20) - 1, "1.0M"),
            (5 << 30, "5.0G"),
        ] {
            assert_eq!(human_readable(bytes), text);
        }
    }
}
