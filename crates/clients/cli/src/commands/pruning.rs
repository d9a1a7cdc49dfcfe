//! Deletes selected znodes of a walk, for `find -delete` and `import --delete`.
//!
//! All znodes are selected before the first is deleted, so a dry run is exact. Each delete is
//! conditional on the data version, and the server refuses it if the znode has got a new child.

use super::Context;
use super::admin_rpc::format_cell;
use super::walk::Znode;
use super::writes::{Tally, Writes};
use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use crate::session::CallResult;
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use oxkeeper_proto::path::SYSTEM;
use std::collections::BTreeMap;

const HAS_OTHER_CHILDREN: &str = "it has children that stay";

/// The znodes to delete.
pub(super) struct Pruning<'a> {
    context: &'a Context<'a>,
    deletes_ephemerals: bool,
    /// The data version of each selected znode, or why it must stay. Parents sort before their
    /// children.
    selected: BTreeMap<String, Result<i32, &'static str>>,
    /// The number of selected znodes that belong to the server.
    reserved: u64,
}

/// Returns whether a znode is the server's `/zookeeper` or below it.
pub(super) fn is_system_znode(context: &Context<'_>, path: &str) -> bool {
    path::is_within(&context.target.server_path(path), SYSTEM)
}

impl<'a> Pruning<'a> {
    pub(super) fn new(context: &'a Context<'a>, deletes_ephemerals: bool) -> Self {
        Self { context, deletes_ephemerals, selected: BTreeMap::new(), reserved: 0 }
    }

    /// Selects a znode. Every znode of the walk must be passed to this or to [`Self::keep`], in the
    /// walk's order.
    pub(super) fn select(&mut self, znode: &Znode) {
        if znode.path == "/" || is_system_znode(self.context, &znode.path) {
            self.reserved += 1;
            return;
        }

        let version = match &znode.stat {
            Some(_) if znode.is_ephemeral() && !self.deletes_ephemerals => {
                Err("it is ephemeral; select it with -ephemeral or -owner")
            }
            Some(_) if znode.error.is_none() && znode.has_unlisted_children() => {
                Err(HAS_OTHER_CHILDREN)
            }
            Some(stat) if znode.error.is_none() => Ok(stat.version),
            _ => Err("it cannot be read"),
        };
        if version.is_err() {
            self.keep(&znode.path);
        }
        // Overlapping subtrees select a znode twice.
        let earlier = self.selected.entry(znode.path.clone()).or_insert(version);
        *earlier = earlier.and_then(|first| version.map(|_| first));
    }

    /// Notes a znode that stays, and therefore keeps its ancestors.
    pub(super) fn keep(&mut self, path: &str) {
        let mut ancestor = path::parent(path);
        while let Some(version @ Ok(_)) = self.selected.get_mut(ancestor) {
            *version = Err(HAS_OTHER_CHILDREN);
            ancestor = path::parent(ancestor);
        }
    }

    /// Withdraws the selection of a znode after the walk.
    pub(super) fn spare(&mut self, path: &str, reason: &'static str) {
        if let Some(version @ Ok(_)) = self.selected.get_mut(path) {
            *version = Err(reason);
            self.keep(path);
        }
    }

    /// Returns the number of znodes that [`Self::run`] tries to delete.
    pub(super) fn deletable_count(&self) -> u64 {
        self.selected.values().filter(|version| version.is_ok()).count() as u64
    }

    /// Returns the selected paths, parents first.
    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.selected.keys().map(String::as_str)
    }

    /// Deletes the znodes, children first, and passes each deleted path to `print`. Reports those
    /// that stay on standard error. Returns the tally, and a failure unless all are gone.
    pub(super) fn run(
        &self,
        is_dry_run: bool,
        print: impl Fn(&str),
    ) -> (Tally, Result<(), Failure>) {
        let console = self.context.console;
        let progress = if is_dry_run {
            Progress::hidden()
        } else {
            Progress::znodes("Deleting", Some(self.selected.len() as u64))
        };
        let mut listener = |path: &str, error: Option<CallError>| match error {
            None => self.context.print_above(&progress, || print(path)),
            Some(error) => progress.suspend(|| console.failure(&error.into())),
        };
        let mut writes = Writes::new(self.context.session, &mut listener);

        let mut kept = 0;
        let mut send_all = || -> CallResult<()> {
            for (path, version) in self.selected.iter().rev() {
                interrupt::check()?;
                progress.add(1);
                match version {
                    Ok(_) if is_dry_run => {
                        writes.tally.changed += 1;
                        print(path);
                    }
                    Ok(version) => writes.delete(path, *version)?,
                    Err(reason) => {
                        kept += 1;
                        let message = format!("Skipped {}: {reason}", format_cell(path));
                        progress.suspend(|| console.failure(&Failure::refused(message)));
                    }
                }
            }
            Ok(())
        };
        let sent = send_all();
        let result = sent.and(writes.finish()).map_err(Failure::from);

        let mut tally = writes.tally;
        tally.skipped += kept + self.reserved;
        let is_complete = kept + tally.failed == 0;
        (tally, result.and(if is_complete { Ok(()) } else { Err(Failure::Reported) }))
    }
}
