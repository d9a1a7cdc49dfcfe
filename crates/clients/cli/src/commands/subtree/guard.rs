//! Refuses an import whose plan suggests the wrong file, the wrong path or swapped servers.

use super::surplus::Surplus;
use crate::commands::Arguments;
use crate::commands::admin_rpc::format_cell;
use crate::commands::scan::invalid_value;
use crate::formats::failure::Failure;
use crate::formats::path;

/// A subtree of up to this many znodes may lose any share of them.
const MAX_SMALL_SUBTREE: u64 = 10;

/// The limits on what an import replaces and deletes.
pub(super) struct Guard {
    deletes: bool,
    /// `--max-delete`, which replaces the limit of half the subtree.
    max_deleted: Option<u64>,
    allows_nested: bool,
    /// The server's path of the target, with any chroot.
    target: String,
}

impl Guard {
    /// # Errors
    /// `--max-delete` is invalid, or would have no effect.
    pub(super) fn new(arguments: &Arguments, target: String) -> Result<Self, Failure> {
        let deletes = arguments.has_switch("delete");
        let max_deleted = match arguments.switch_value("max-delete") {
            None => None,
            Some(_) if !deletes => return Err(Failure::refused("--max-delete needs --delete")),
            Some(value) => {
                let invalid = |_| invalid_value("--max-delete", value, "a number of znodes");
                Some(value.parse().map_err(invalid)?)
            }
        };
        let allows_nested = arguments.has_switch("allow-nested");
        Ok(Self { deletes, max_deleted, allows_nested, target })
    }

    /// Returns whether existing znodes must stay as they are, because the exported path and the
    /// target are nested. A file does not identify its ensemble, so this holds for any file.
    pub(super) fn protects_existing(&self, exported_root: &str) -> bool {
        let source = exported_root.trim_end_matches('/');
        let target = self.target.trim_end_matches('/');
        let is_nested = path::is_within(source, target) != path::is_within(target, source);
        is_nested && !self.allows_nested
    }

    /// Returns why an import that replaces this many znodes is refused, if it is.
    pub(super) fn objection(
        &self,
        exported_root: Option<&str>,
        replaced: u64,
        surplus: &Surplus<'_>,
    ) -> Option<String> {
        let Self { target, .. } = self;
        let deleted = if self.deletes { surplus.znodes.deletable_count() } else { 0 };
        let mut reasons = Vec::new();

        if let Some(source) = exported_root.filter(|root| self.protects_existing(root))
            && replaced + deleted > 0
        {
            reasons.push(format!(
                "the exported path {} and the target {target} are nested, and it would replace \
                 {replaced} znodes and delete {deleted}. The target is the copy itself, not its \
                 parent. If both paths are right, add --allow-nested",
                format_cell(source)
            ));
        }

        let total = surplus.total;
        let exceeded_limit = match self.max_deleted {
            Some(max) => (deleted > max).then(|| max.to_string()),
            None => (total > MAX_SMALL_SUBTREE && 2 * deleted > total).then(|| "half".to_owned()),
        };
        if let Some(limit) = exceeded_limit {
            reasons.push(format!(
                "it would delete {deleted} of the {total} znodes in {target}, which is more than \
                 {limit}. Check the file and the server. If both are right, use --max-delete \
                 {deleted}"
            ));
        }
        (!reasons.is_empty()).then(|| reasons.join(". Also, "))
    }
}
