//! `find`, which prints the znodes that pass all tests while it walks the tree, or deletes them
//! afterwards.

mod acl_pattern;
mod activity;
mod expression;
mod glob;

pub(super) use expression::OPTIONS;

use super::admin_rpc::format_cell;
use super::pruning::{Pruning, is_system_znode};
use super::scan::{Scan, valid_roots, without_trailing_slash};
use super::walk::{Leaves, Walk, Znode};
use super::{Arguments, Context};
use crate::formats::failure::Failure;
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use activity::{Activity, MAY_BE_IN_USE};
use expression::Expression;
use oxkeeper_driver::Acl;
use oxkeeper_proto::ErrorCode;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

pub(super) fn find(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let expression = Expression::parse(&arguments.tokens[1..], now.as_millis() as i64)?;
    confirm_custom_schemes(context, &expression)?;
    if expression.deletes {
        return delete_matches(context, &expression);
    }

    let scan = Scan::start(context, "Searching");
    let search = Search { context, scan: &scan, expression: &expression };
    scan.walk(&expression.roots, expression.max_depth, |batch| search.print_matches(batch))?;
    scan.finish()
}

/// Fails unless each `-acl` pattern that needs a custom scheme finds it in some ACL. Only that tells
/// it from a typing error, which would match nothing, or everything after `-not`.
fn confirm_custom_schemes(context: &Context<'_>, expression: &Expression) -> Result<(), Failure> {
    let mut unseen: Vec<_> =
        expression.acl_patterns().filter(|pattern| !pattern.fits_built_in_scheme()).collect();
    if unseen.is_empty() {
        return Ok(());
    }

    let progress = Progress::znodes("Looking for the scheme", None);
    for root in valid_roots(&expression.roots)? {
        let mut walk = Walk::new(context.session, root, expression.max_depth, Leaves::Skip);
        while !unseen.is_empty()
            && let Some(batch) = walk.next_batch()?
        {
            progress.add(batch.len() as u64);
            context.read_acls(&batch, |_, reply| {
                if let Ok((acl, _)) = reply {
                    unseen.retain(|pattern| !pattern.finds_custom_scheme(&acl));
                }
                Ok(())
            })?;
        }
    }
    unseen.first().map_or(Ok(()), |pattern| Err(pattern.unknown_scheme_failure()))
}

fn delete_matches(context: &Context<'_>, expression: &Expression) -> Result<(), Failure> {
    if expression.roots.iter().any(|root| is_system_znode(context, without_trailing_slash(root))) {
        return Err(Failure::refused("-delete deletes nothing under /zookeeper."));
    }
    context.console.continue_without_reader();

    let scan = Scan::start(context, "Searching");
    context.session.summarize_changes("Nothing was changed".to_owned());
    let search = Search { context, scan: &scan, expression };
    let mut pruning = Pruning::new(context, expression.selects_ephemerals());
    let mut activity = expression.latest_old_ms().map(Activity::new);
    scan.walk(&expression.roots, expression.max_depth, |batch| {
        for (znode, is_match) in search.evaluate(batch)? {
            if is_match {
                pruning.select(znode)
            } else {
                pruning.keep(&znode.path)
            }
            if let Some(activity) = &mut activity {
                activity.note(znode, is_match);
            }
        }
        Ok(())
    })?;
    let scanned = scan.finish();
    for path in activity.iter().flat_map(Activity::possibly_in_use) {
        pruning.spare(path, MAY_BE_IN_USE);
    }

    let print = |path: &str| context.print_result(|| format_cell(path), || json!({"path": path}));
    let (tally, result) = pruning.run(expression.is_dry_run, print);
    let action = if expression.is_dry_run { "Would delete" } else { "Deleted" };
    tally.print(context, action, "deleted", expression.is_dry_run);
    if expression.tests_emptiness() {
        context.session.summarize_changes(format!(
            "{}. Preview it again with --dry-run, because parents may have become empty",
            tally.text(action)
        ));
    }
    result.and(scanned)
}

struct Search<'a> {
    context: &'a Context<'a>,
    scan: &'a Scan<'a>,
    expression: &'a Expression,
}

/// Whether each znode that was read matches, by its path; `None` if it was deleted meanwhile.
type Changes<'z> = HashMap<&'z str, Option<bool>>;

impl Search<'_> {
    fn print_matches(&self, batch: &[Znode]) -> Result<(), Failure> {
        let mut matches = self.evaluate(batch)?;
        matches.retain(|(_, is_match)| *is_match);
        if matches.is_empty() {
            return Ok(());
        }

        self.scan.print(|| {
            for (znode, _) in matches {
                interrupt::check()?;
                self.context.print_result(|| format_cell(&znode.path), || znode_json(znode));
            }
            Ok(())
        })
    }

    /// Returns the znodes that still exist, and whether each passes all tests. It reads an ACL or a
    /// value only if the cheaper tests pass.
    fn evaluate<'z>(&self, batch: &'z [Znode]) -> Result<Vec<(&'z Znode, bool)>, Failure> {
        let expression = self.expression;
        let mut outcomes: Vec<_> = batch.iter().map(|it| (it, self.passes_metadata(it))).collect();

        if expression.acl_patterns().next().is_some() {
            let mut changes = Changes::new();
            self.context.read_acls(candidates(&outcomes), |znode, reply| {
                let outcome = reply.map(|(acl, _)| self.passes_acl(znode, &acl));
                changes.insert(&znode.path, self.settle(znode, outcome));
                Ok(())
            })?;
            apply(&mut outcomes, &changes);
        }

        if expression.tests_value() {
            let (empty, others): (Vec<_>, Vec<_>) =
                candidates(&outcomes).partition(|znode| znode.data_length() == 0);
            let outcome = Some(expression.matches_value(b""));
            let mut changes: Changes<'_> = empty.iter().map(|it| (&*it.path, outcome)).collect();
            self.context.read_values(others, |znode, reply| {
                let outcome = reply.map(|value| expression.matches_value(&value));
                changes.insert(&znode.path, self.settle(znode, outcome));
                Ok(())
            })?;
            apply(&mut outcomes, &changes);
        }
        Ok(outcomes)
    }

    /// Applies all tests except `-acl` and `-value`. Reports an unreadable znode as an error only
    /// if the search needs its Stat, its data or its children.
    fn passes_metadata(&self, znode: &Znode) -> bool {
        let expression = self.expression;
        let outcome = expression.matches_metadata(znode);
        let Some(code) = znode.error else { return outcome == Some(true) };

        // A name comes from the parent's child list. So, as in Unix, an unreadable znode can still
        // match a test of its name or path.
        let lacks_value = outcome == Some(true) && expression.tests_value();
        let lacks_children = znode.depth < expression.max_depth;
        if outcome.is_none() || lacks_value || lacks_children {
            self.scan.report(&znode.path, code);
        }
        outcome == Some(true) && !lacks_value
    }

    fn passes_acl(&self, znode: &Znode, acl: &[Acl]) -> bool {
        self.expression.matches_acl(acl).unwrap_or_else(|| {
            let path = format_cell(&znode.path);
            let message = format!("Masked password hash, which needs ADMIN permission: {path}");
            self.scan.report_failure(&Failure::refused(message));
            false
        })
    }

    /// Returns whether a znode matches after a read, or `None` if it was deleted meanwhile.
    fn settle(&self, znode: &Znode, outcome: Result<bool, ErrorCode>) -> Option<bool> {
        match outcome {
            Ok(is_match) => Some(is_match),
            Err(ErrorCode::NO_NODE) => None,
            Err(code) => {
                // A znode whose children are missing has been reported already.
                if znode.error.is_none() || znode.depth == self.expression.max_depth {
                    self.scan.report(&znode.path, code);
                }
                Some(false)
            }
        }
    }
}

fn candidates<'z>(outcomes: &[(&'z Znode, bool)]) -> impl Iterator<Item = &'z Znode> {
    outcomes.iter().filter(|(_, is_match)| *is_match).map(|(znode, _)| *znode)
}

fn apply(outcomes: &mut Vec<(&Znode, bool)>, changes: &Changes<'_>) {
    outcomes.retain_mut(|(znode, is_match)| {
        let outcome = changes.get(&*znode.path).copied().unwrap_or(Some(*is_match));
        *is_match = outcome == Some(true);
        outcome.is_some()
    });
}

/// Formats a match, with the fields of its Stat that tests look at.
fn znode_json(znode: &Znode) -> Value {
    let Some(stat) = &znode.stat else { return json!({"path": znode.path}) };
    json!({
        "path": znode.path,
        "dataLength": stat.data_length,
        "ctimeMs": stat.ctime,
        "mtimeMs": stat.mtime,
        "ephemeralOwner": format!("{:#x}", stat.ephemeral_owner),
    })
}
