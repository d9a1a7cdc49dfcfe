//! Compares two snapshots as Java's SnapshotComparer does: by the sizes of their subtrees.

use crate::Failure;
use crate::snapshot::Snapshot;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::{BufRead, Write};
use std::time::{Duration, Instant};

/// Options of the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Difference in bytes from which a subtree is printed.
    pub bytes: i32,
    /// Difference in nodes from which a subtree is printed.
    pub nodes: i32,
    /// Whether to print each comparison.
    pub debug: bool,
    /// Whether to ask the user which depth or path to compare.
    pub interactive: bool,
}

/// A subtree.
struct Subtree {
    path: String,
    /// Bytes of data in the subtree.
    bytes: i64,
    /// Number of descendants.
    nodes: i64,
    /// Indexes into `IndexedSnapshot::subtrees`, sorted by name.
    children: Vec<usize>,
}

/// A snapshot prepared for the comparison. The path of the root is empty.
pub struct IndexedSnapshot {
    /// One subtree per znode. The root is first, and parents come before their children.
    subtrees: Vec<Subtree>,
    /// For each depth, the indexes of its subtrees, sorted by path.
    by_depth: Vec<Vec<usize>>,
    by_path: HashMap<String, usize>,
}

/// Compares UTF-16 units, as Java does.
fn compare_paths(left: &str, right: &str) -> Ordering {
    if left.is_ascii() && right.is_ascii() {
        left.cmp(right)
    } else {
        left.encode_utf16().cmp(right.encode_utf16())
    }
}

/// Computes the sizes of all subtrees, and prints the times that Java prints.
///
/// # Errors
/// The output cannot be written.
pub fn prepare(
    snapshot: &Snapshot,
    file_name: &str,
    reading: Duration,
    out: &mut dyn Write,
) -> Result<IndexedSnapshot, Failure> {
    writeln!(out, "Deserialized snapshot in {file_name} in {:.6} seconds", reading.as_secs_f64())?;

    let start_time = Instant::now();
    let prepared = IndexedSnapshot::new(snapshot);
    writeln!(out, "Processed data tree in {:.6} seconds", start_time.elapsed().as_secs_f64())?;
    Ok(prepared)
}

impl IndexedSnapshot {
    fn new(snapshot: &Snapshot) -> Self {
        let tree = &snapshot.tree;
        let mut prepared =
            Self { subtrees: Vec::new(), by_depth: Vec::new(), by_path: HashMap::new() };
        let size = |path: &str| {
            tree.get(path).and_then(|node| node.data()).map_or(0, |data| data.len() as i64)
        };
        prepared.subtrees.push(Subtree {
            path: String::new(),
            bytes: size(""),
            nodes: 0,
            children: Vec::new(),
        });
        prepared.by_depth.push(vec![0]);

        // Level by level, so that parents come before their children.
        for depth in 0.. {
            let mut below = Vec::new();
            for &parent in &prepared.by_depth[depth] {
                let path = prepared.subtrees[parent].path.clone();
                let Some(node) = tree.get(&path) else { continue };
                let mut names: Vec<&str> = node.children().collect();
                names.sort_by(|left, right| compare_paths(left, right));
                for name in names {
                    let child = format!("{path}/{name}");
                    let bytes = size(&child);
                    let at = prepared.subtrees.len();
                    below.push(at);
                    prepared.subtrees[parent].children.push(at);
                    prepared.subtrees.push(Subtree {
                        path: child,
                        bytes,
                        nodes: 0,
                        children: Vec::new(),
                    });
                }
            }

            if below.is_empty() {
                break;
            }
            below.sort_by(|left, right| {
                compare_paths(&prepared.subtrees[*left].path, &prepared.subtrees[*right].path)
            });
            prepared.by_depth.push(below);
        }

        prepared.sum_subtrees();
        prepared.by_path = prepared
            .subtrees
            .iter()
            .enumerate()
            .map(|(at, subtree)| (subtree.path.clone(), at))
            .collect();
        prepared
    }

    /// Adds the sizes of all descendants to each subtree. Children come after their parents, so one
    /// pass in reverse is enough.
    fn sum_subtrees(&mut self) {
        for at in (0..self.subtrees.len()).rev() {
            let mut bytes = 0;
            let mut nodes = self.subtrees[at].children.len() as i64;
            for &child in &self.subtrees[at].children {
                bytes += self.subtrees[child].bytes;
                nodes += self.subtrees[child].nodes;
            }
            self.subtrees[at].bytes += bytes;
            self.subtrees[at].nodes = nodes;
        }
    }

    /// Returns the number of nodes at each depth.
    fn table(&self) -> String {
        let mut text = format!(
            "Node count: {}\nTotal size: {}\nMax depth: {}\n",
            self.subtrees.len(),
            self.subtrees[0].bytes,
            self.by_depth.len()
        );
        for (depth, nodes) in self.by_depth.iter().enumerate() {
            let _ = writeln!(text, "Count of nodes at depth {depth}: {}", nodes.len());
        }
        text
    }

    fn at_depth(&self, depth: usize) -> &[usize] {
        self.by_depth.get(depth).map_or(&[], Vec::as_slice)
    }
}

/// Prints the tables of both snapshots, and then the differences: for each depth, or as the user
/// asks.
///
/// # Errors
/// The output cannot be written, or standard input ends before the last answer.
pub fn compare(
    left: &IndexedSnapshot,
    right: &IndexedSnapshot,
    options: Options,
    input: &mut dyn BufRead,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    writeln!(out, "{}\n{}", left.table(), right.table())?;
    let depths = left.by_depth.len().max(right.by_depth.len());
    let threshold = format!(
        "Printing analysis for nodes difference larger than {} bytes or node count difference \
         larger than {}.",
        options.bytes, options.nodes
    );
    let pair = Pair { left, right, options };

    if !options.interactive {
        writeln!(out, "{threshold}")?;
        for depth in 0..depths {
            writeln!(out, "Analysis for depth {depth}")?;
            pair.compare_subtrees(left.at_depth(depth), right.at_depth(depth), out)?;
        }
        writeln!(out, "All layers compared.")?;
        return Ok(());
    }

    let mut current = 0;
    while current < depths {
        writeln!(out, "Current depth is {current}")?;
        writeln!(
            out,
            "- Press enter to move to print current depth layer;\n- Type a number to jump to and \
             print all nodes at a given depth;\n- Enter an ABSOLUTE path to print the immediate \
             subtree of a node. Path must start with '/'."
        )?;
        out.flush()?;

        let mut answer = String::new();
        if input.read_line(&mut answer)? == 0 {
            return Err(Failure::unexpected("No answer: standard input is closed"));
        }
        let answer = answer.trim_end_matches(['\n', '\r']);

        writeln!(out, "{threshold}")?;
        let last = depths - 1;
        if answer.is_empty() {
            writeln!(out, "Analysis for depth {current}")?;
            pair.compare_subtrees(left.at_depth(current), right.at_depth(current), out)?;
            current += 1;
        } else if answer.starts_with('/') {
            writeln!(out, "Analysis for node {answer}")?;
            let in_left = left.by_path.get(answer);
            let in_right = right.by_path.get(answer);
            if in_left.is_none() && in_right.is_none() {
                writeln!(out, "Path {answer} is neither found in left tree nor right tree.")?;
            } else {
                let children = |tree: &'_ IndexedSnapshot, at: Option<&usize>| {
                    at.map_or(Vec::new(), |at| tree.subtrees[*at].children.clone())
                };
                pair.compare_subtrees(&children(left, in_left), &children(right, in_right), out)?;
            }
        } else {
            match answer.parse::<i32>() {
                Ok(depth) => match usize::try_from(depth).ok().filter(|depth| *depth < depths) {
                    Some(depth) => {
                        current = depth;
                        writeln!(out, "Analysis for depth {depth}")?;
                        pair.compare_subtrees(left.at_depth(depth), right.at_depth(depth), out)?;
                    }
                    None => {
                        writeln!(out, "Depth must be in range [0, {last}]")?;
                        continue;
                    }
                },
                Err(_) => writeln!(
                    out,
                    "Input {answer} is not valid. Depth must be in range [0, {last}]. Path must \
                     be an absolute path which starts with '/'."
                )?,
            }
        }

        writeln!(out)?;
    }
    writeln!(out, "All layers compared.")?;
    Ok(())
}

/// The two snapshots that are compared.
struct Pair<'a> {
    left: &'a IndexedSnapshot,
    right: &'a IndexedSnapshot,
    options: Options,
}

impl Pair<'_> {
    /// Compares two sorted lists of subtrees.
    fn compare_subtrees(
        &self,
        left: &[usize],
        right: &[usize],
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let Options { bytes, nodes, debug, interactive } = self.options;
        let is_large = |a: i64, b: i64| a > i64::from(bytes) || b > i64::from(nodes);
        let shows_all = debug || interactive;

        let print_only_in = |side: &str,
                             subtree: &Subtree,
                             out: &mut dyn Write|
         -> Result<(), Failure> {
            let Subtree { path, bytes, nodes, .. } = subtree;
            if is_large(*bytes, *nodes) {
                writeln!(
                    out,
                    "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant \
                     count: {nodes}"
                )?;
            } else if shows_all {
                writeln!(out, "Filtered {side} node {path} of size {bytes}")?;
            }
            Ok(())
        };

        let mut left = left.iter().peekable();
        let mut right = right.iter().peekable();
        loop {
            let a = left.peek().map(|at| &self.left.subtrees[**at]);
            let b = right.peek().map(|at| &self.right.subtrees[**at]);
            match (a, b) {
                (None, None) => return Ok(()),
                (Some(a), None) => {
                    print_only_in("left", a, out)?;
                    left.next();
                }
                (None, Some(b)) => {
                    print_only_in("right", b, out)?;
                    right.next();
                }
                (Some(a), Some(b)) => {
                    let order = compare_paths(&a.path, &b.path);
                    if debug {
                        let relation = match order {
                            Ordering::Less => "left is less",
                            Ordering::Equal => "same",
                            Ordering::Greater => "right is less",
                        };
                        writeln!(out, "Comparing {} to {}\n{relation}", a.path, b.path)?;
                    }
                    match order {
                        Ordering::Less => print_only_in("left", a, out)?,
                        Ordering::Greater => print_only_in("right", b, out)?,
                        Ordering::Equal => {
                            let bytes = b.bytes - a.bytes;
                            let nodes = b.nodes - a.nodes;
                            if is_large(bytes.abs(), nodes.abs()) {
                                writeln!(
                                    out,
                                    "Node {} found in both trees. Delta: {bytes} bytes, {nodes} \
                                     descendants",
                                    a.path
                                )?;
                            } else if shows_all {
                                writeln!(
                                    out,
                                    "Filtered node {} of left size {}, right size {}",
                                    a.path, a.bytes, b.bytes
                                )?;
                            }
                        }
                    }

                    if order != Ordering::Greater {
                        left.next();
                    }
                    if order != Ordering::Less {
                        right.next();
                    }
                }
            }
        }
    }
}
