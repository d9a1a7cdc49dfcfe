//! `find`, which prints the znodes that pass all tests while it walks the tree.

mod expression;
mod glob;

pub(super) use expression::OPTIONS;

use super::admin_rpc::format_cell;
use super::scan::Scan;
use super::walk::Znode;
use super::window::RequestWindow;
use super::{Arguments, Context};
use crate::formats::failure::{CallError, Failure};
use crate::session::CallResult;
use crate::terminal::interrupt;
use expression::Expression;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_driver::{Error, Pending};
use oxkeeper_proto::ErrorCode;
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

pub(super) fn find(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let expression = Expression::parse(&arguments.tokens[1..], now.as_millis() as i64)?;

    let scan = Scan::start(context, "Searching");
    let search = Search { context, scan: &scan, expression: &expression };
    scan.walk(&expression.roots, expression.max_depth, |batch| search.print_matches(batch))?;
    scan.finish()
}

struct Search<'a> {
    context: &'a Context<'a>,
    scan: &'a Scan<'a>,
    expression: &'a Expression,
}

impl Search<'_> {
    fn print_matches(&self, batch: &[Znode]) -> Result<(), Failure> {
        let mut matches = Vec::new();
        for znode in batch {
            if self.passes_without_value(znode) {
                matches.push(znode);
            }
        }
        if self.expression.tests_value() {
            matches = self.filter_by_value(matches)?;
        }
        if matches.is_empty() {
            return Ok(());
        }

        self.scan.print(|| {
            for znode in matches {
                interrupt::check()?;
                self.context.print_result(|| format_cell(&znode.path), || znode_json(znode));
            }
            Ok(())
        })
    }

    /// Applies all tests except `-value`. Reports an unreadable znode as an error only if the
    /// search needs its Stat, its data or its children.
    fn passes_without_value(&self, znode: &Znode) -> bool {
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

    /// Reads the values of the candidates, and returns those that match.
    fn filter_by_value<'z>(&self, candidates: Vec<&'z Znode>) -> CallResult<Vec<&'z Znode>> {
        let mut candidates = candidates.into_iter();
        let mut in_flight = RequestWindow::for_known_sizes();
        let mut matches = Vec::new();
        loop {
            while !in_flight.is_full()
                && let Some(znode) = candidates.next()
            {
                let bytes = znode.stat.as_ref().map_or(0, |stat| stat.data_length.max(0) as usize);
                let pending = if bytes > 0 { Some(self.request_value(&znode.path)?) } else { None };
                in_flight.push((znode, pending), bytes);
            }

            let Some((znode, pending)) = in_flight.pop() else { return Ok(matches) };
            let is_match = match pending {
                Some(pending) => self.await_match(&znode.path, pending)?,
                None => self.expression.matches_value(b""),
            };
            if is_match {
                matches.push(znode);
            }
        }
    }

    fn request_value(&self, path: &str) -> CallResult<Pending> {
        self.context.session.send(&Operation::GetData { path: &wire_text(path), watch: None }, path)
    }

    /// Waits for a value, and returns whether it matches.
    fn await_match(&self, path: &str, pending: Pending) -> CallResult<bool> {
        interrupt::check()?;
        let test = || -> Result<bool, Error> {
            let body = pending.wait()?;
            Ok(self.expression.matches_value(reply::data(&body)?.0.unwrap_or_default()))
        };

        match test().map_err(self.context.session.error_at(path)) {
            // The znode was deleted meanwhile.
            Err(CallError::Keeper(ErrorCode::NO_NODE, _)) => Ok(false),
            Err(CallError::Keeper(ErrorCode::NO_AUTH, _)) => {
                self.scan.report(path, ErrorCode::NO_AUTH);
                Ok(false)
            }
            result => result,
        }
    }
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
