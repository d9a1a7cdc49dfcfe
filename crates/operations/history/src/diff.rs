//! Computes a line diff between two versions of a znode's data.

use similar::algorithms::{Capture, Compact, IdentifyDistinct, Replace, myers};
use similar::{ChangeTag, DiffOp, group_diff_ops};
use std::time::{Duration, Instant};

const CONTEXT_LINES: usize = 3;
/// The time limit of the diff algorithm. After it, the result is still correct, but may not be the
/// shortest diff.
const MAX_SEARCH: Duration = Duration::from_millis(50);
/// The most lines of a value that are compared one by one. With more, the diff algorithm would need
/// far more memory than the values themselves.
const MAX_LINES: usize = 50_000;

/// One line of a diff. The text includes the newline, if the value has one there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    /// A line that both values have.
    Same(&'a str),
    /// A line that only the old value has.
    Removed(&'a str),
    /// A line that only the new value has.
    Added(&'a str),
    /// Equal lines are left out here.
    Skipped,
}

/// Compares two values line by line. Returns no lines if they are equal, and `None` if either is
/// not UTF-8. Values with more than 50,000 lines are removed and added as a whole.
pub fn difference<'a>(before: &'a [u8], after: &'a [u8]) -> Option<Vec<Line<'a>>> {
    let before = str::from_utf8(before).ok()?;
    let after = str::from_utf8(after).ok()?;
    if before == after {
        return Some(Vec::new());
    }

    let split = |text: &'a str| text.split_inclusive('\n').take(MAX_LINES + 1).collect::<Vec<_>>();
    let old = split(before);
    let new = split(after);
    if old.len().max(new.len()) > MAX_LINES {
        return Some(vec![Line::Removed(before), Line::Added(after)]);
    }

    let mut lines = Vec::new();
    for group in group_diff_ops(operations(&old, &new), CONTEXT_LINES) {
        if !lines.is_empty() {
            lines.push(Line::Skipped);
        }
        let changes = group.iter().flat_map(|op| op.iter_changes(&old, &new));
        lines.extend(changes.map(|change| match change.tag() {
            ChangeTag::Equal => Line::Same(change.value()),
            ChangeTag::Delete => Line::Removed(change.value()),
            ChangeTag::Insert => Line::Added(change.value()),
        }));
    }
    Some(lines)
}

/// Calls Myers' algorithm directly, because `similar`'s shortcuts would compile all its algorithms.
fn operations(old: &[&str], new: &[&str]) -> Vec<DiffOp> {
    let deadline = Instant::now() + MAX_SEARCH;
    // Numbers compare faster than lines.
    let numbers = IdentifyDistinct::<u32>::new(old, 0..old.len(), new, 0..new.len());

    let mut hook = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff_deadline(
        &mut hook,
        numbers.old_lookup(),
        numbers.old_range(),
        numbers.new_lookup(),
        numbers.new_range(),
        Some(deadline),
    );
    hook.into_inner().into_inner().into_ops()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Line::*;

    #[test]
    fn a_diff_shows_changed_lines_with_context() {
        let lines = difference(b"a\n1\n2\n3\n4\n5\n6\n7\nz", b"b\n1\n2\n3\n4\n5\n6\n7\nz\n");
        let first = [Removed("a\n"), Added("b\n"), Same("1\n"), Same("2\n"), Same("3\n"), Skipped];
        let second = [Same("5\n"), Same("6\n"), Same("7\n"), Removed("z"), Added("z\n")];
        assert_eq!(lines, Some([&first[..], &second].concat()));
        assert_eq!(difference(b"", b"new"), Some(vec![Added("new")]));
        assert_eq!((difference(b"a", b"a"), difference(b"a", b"\xff")), (Some(vec![]), None));
        let long = "\n".repeat(MAX_LINES + 1);
        assert_eq!(difference(b"a", long.as_bytes()), Some(vec![Removed("a"), Added(&long)]));
    }
}
