//! The forms of `setAcl` that may change many znodes: `-R`, `--add`, `--remove` and `--dry-run`.

use super::edit::Edit;
use crate::commands::Context;
use crate::commands::admin_rpc::format_cell;
use crate::commands::scan::Scan;
use crate::commands::walk::{self, Leaves, Walk, Znode};
use crate::commands::writes::Writes;
use crate::formats::export::acl_json;
use crate::formats::failure::{CallError, Failure};
use crate::formats::{acl, path};
use crate::session::CallResult;
use crate::terminal::progress::Progress;
use oxkeeper_driver::Acl;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;
use serde_json::json;

const CHANGED: &str = "Changed the ACL of";

/// Runs plain `setAcl -R`. As in zkCli, it continues after a znode that the server refuses. Each
/// znode is written before it is read, because only the new ACL may permit reading it.
pub(super) fn replace(
    context: &Context<'_>,
    root: &str,
    acl: &[Acl],
    version: i32,
) -> Result<(), Failure> {
    // As in zkCli, a missing root fails without a write. An unreadable one may be about to open.
    match context.session.call(root, |zk| zk.exists(root, false)) {
        Ok(None) => return Err(CallError::Keeper(ErrorCode::NO_NODE, Some(root.to_owned())).into()),
        Err(error) if !error.is(ErrorCode::NO_AUTH) => return Err(error.into()),
        _ => {}
    }

    let mut refusals = Vec::new();
    let mut listener = |path: &str, error: Option<CallError>| {
        refusals.extend(error.map(|error| (path.to_owned(), error)));
    };
    let mut writes = Writes::new(context.session, &mut listener);

    let progress = Progress::znodes("Setting ACLs", None);
    let mut unlisted = Vec::new();
    let mut walk = Walk::new(context.session, root, usize::MAX, Leaves::Skip);
    let mut send_all = || -> CallResult<()> {
        while let Some(batch) = walk.next_batch_after(|path| writes.set_acl(path, acl, version))? {
            progress.add(batch.len() as u64);
            unlisted.extend(batch.iter().filter_map(|znode| znode.check().err()));
        }
        Ok(())
    };
    let sent = send_all();
    let result = sent.and(writes.finish());
    let tally = writes.tally;
    drop(progress);

    refusals.sort_by(|(left, _), (right, _)| walk::compare_as_listed(left, right));
    for (_, error) in refusals {
        if context.console.is_json() {
            context.console.failure(&error.into());
        } else {
            // zkCli prints the errors without newlines.
            context.console.print(&error.text());
        }
    }
    for error in &unlisted {
        context.console.failure(&error.clone().into());
    }

    // Scripts get only zkCli's output.
    context.session.summarize_changes(tally.text(CHANGED));
    if context.console.is_json() || context.console.is_read_by_a_person() {
        if tally.failed > 0 && !context.console.is_json() {
            context.console.line("");
        }
        tally.print(context, CHANGED, "changed", false);
    }
    result?;
    if tally.failed == 0 && unlisted.is_empty() { Ok(()) } else { Err(Failure::Reported) }
}

/// Reads each ACL down to `max_depth`, and writes those that `edit` changes, conditional on their
/// version.
pub(super) fn edit(
    context: &Context<'_>,
    root: &str,
    max_depth: usize,
    edit: Edit,
    is_dry_run: bool,
) -> Result<(), Failure> {
    path::validate(root, false).map_err(CallError::Path)?;
    let scan = Scan::start(context, "Editing ACLs");
    let mut listener = |_: &str, error: Option<CallError>| {
        if let Some(error) = error {
            scan.print(|| context.console.failure(&error.into()));
        }
    };
    let writes = Writes::new(context.session, &mut listener);
    let mut editor = Editor { context, scan: &scan, edit, is_dry_run, writes, is_complete: true };

    let sent = scan.walk(&[root.to_owned()], max_depth, |batch| {
        context.read_acls(batch, |znode, reply| editor.visit(znode, znode.depth < max_depth, reply))
    });
    let result = sent.and(editor.writes.finish().map_err(Failure::from));
    let tally = editor.writes.tally;
    let is_complete = editor.is_complete;
    let edit = editor.edit;
    let scanned = scan.finish();

    // That is normal in a second run, but may also be a typing error.
    for entry in edit.unseen_removals().iter().filter(|_| result.is_ok()) {
        let user = format_cell(format!("{}:{}", entry.scheme, acl::split_digest(&entry.id).0));
        context.console.error(&format!("Warning: no ACL has the entry of {user} in --remove"));
    }

    let action = if is_dry_run { "Would change the ACL of" } else { CHANGED };
    tally.print(context, action, "changed", is_dry_run);

    // This refusal is the client's own, so a script must not end as if the ACLs were changed.
    if result.is_ok() && !is_complete && !is_dry_run {
        if let Err(failure) = &scanned {
            context.console.failure(failure);
        }
        return Err(Failure::skipped("The change is incomplete: see the skipped znodes above."));
    }
    result.and(scanned)?;
    if is_complete && tally.failed == 0 { Ok(()) } else { Err(Failure::Reported) }
}

struct Editor<'a> {
    context: &'a Context<'a>,
    scan: &'a Scan<'a>,
    edit: Edit,
    is_dry_run: bool,
    writes: Writes<'a>,
    /// False once a znode was skipped although it may need the change.
    is_complete: bool,
}

impl Editor<'_> {
    fn visit(
        &mut self,
        znode: &Znode,
        needs_children: bool,
        reply: Result<(Vec<Acl>, Stat), ErrorCode>,
    ) -> CallResult<()> {
        let path = &znode.path;
        let (old, stat) = match reply {
            Ok(reply) => reply,
            Err(ErrorCode::NO_NODE) => {
                self.writes.tally.skipped += 1;
                return Ok(());
            }
            Err(code) => {
                self.writes.tally.failed += 1;
                self.scan.report(path, code);
                return Ok(());
            }
        };

        // ADMIN permission is enough to edit the ACL, but not to list the children.
        if let Some(code) = znode.error.filter(|_| needs_children && stat.num_children > 0) {
            self.scan.report(path, code);
        }

        match self.edit.apply(&old) {
            Ok(None) => self.writes.tally.skipped += 1,
            Ok(Some(new)) if self.is_dry_run => {
                self.writes.tally.changed += 1;
                let text = || format_cell(format!("{path}  {}", acl::format(&new)));
                let value = || json!({"would": "change", "path": path, "acl": acl_json(&new)});
                self.scan.print(|| self.context.print_result(text, value));
            }
            Ok(Some(new)) => self.writes.set_acl(path, &new, stat.aversion)?,
            Err(reason) => {
                self.writes.tally.skipped += 1;
                self.is_complete = false;
                let message = format!("Skipped {}: {reason}", format_cell(path));
                self.scan.print(|| self.context.console.failure(&Failure::refused(message)));
            }
        }
        Ok(())
    }
}
