//! Prints a past subtree in the format of `oxkeeper cli import`.

use super::{json, to_driver_acl};
use crate::common::calendar::LocalZone;
use crate::common::output;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::formats::export;
use oxkeeper_history::{Data, Export, Kind};
use std::io::Write as _;

/// Writes the znodes to standard output, and a summary and the warnings to standard error.
/// `is_doubtful` says that the user has overridden a check of the digests.
pub(super) fn print(
    matches: &ArgMatches,
    root: &str,
    exported_state: &Export,
    is_doubtful: bool,
    warnings: impl IntoIterator<Item = String>,
) -> Result<(), Failure> {
    let is_only = matches.get_flag("only");
    // Even with `--only`, the whole subtree has been read, because the sequence counter of a znode
    // depends on its children.
    let nodes = exported_state.nodes.iter().filter(|(path, _)| !is_only || *path == root);
    let mut out = output::buffered_stdout();
    writeln!(out, "{}", export::header(root))?;

    let mut count = 0;
    let mut skipped = 0;
    for (path, node) in nodes.filter(|(path, _)| !export::is_system_znode(root, path)) {
        let kind = match node.kind {
            Kind::Persistent => export::Kind::Persistent,
            Kind::Container => export::Kind::Container,
            Kind::Ttl(ttl_ms) => export::Kind::Ttl(ttl_ms),
            Kind::Ephemeral(owner) if matches.get_flag("ephemerals") => {
                export::Kind::Ephemeral(owner.0)
            }
            Kind::Ephemeral(_) => {
                skipped += 1;
                continue;
            }
        };

        let exported = export::Node {
            path: export::relative(root, path).to_owned(),
            data: if let Data::Bytes(data) = &node.value.data { Some(data.to_vec()) } else { None },
            acl: node.value.acl.iter().flat_map(|acl| acl.iter().map(to_driver_acl)).collect(),
            kind,
            next_sequence: u32::try_from(node.next_sequence).unwrap_or(0),
        };
        writeln!(out, "{}", exported.line())?;
        count += 1;
    }

    // A state that follows a missing log may lack znodes.
    let is_complete = !is_only && !is_doubtful && exported_state.inconsistent_zxid.is_none();
    writeln!(out, "{}", export::Trailer { is_complete, ..Default::default() }.line(count))?;
    out.flush()?;
    oxkeeper_cli::sync_stdout()?;

    let time = exported_state
        .time_ms
        .map_or(String::new(), |ms| format!(" ({})", LocalZone::new().format_iso(ms)));
    let mut remarks = vec![format!(
        "Exported {count} znodes of {root} as of zxid {}{time}; skipped {skipped} ephemeral \
         znodes.",
        exported_state.zxid
    )];
    remarks.extend(exported_state.inconsistent_zxid.map(|zxid| {
        format!(
            "Transaction {zxid} is inconsistent with the preceding state; a log is probably \
             missing. Compare with another server or a backup."
        )
    }));
    remarks.extend(warnings);

    for remark in remarks {
        let line = if matches.get_flag("json") { json::remark(&remark) } else { remark };
        // Without standard error there is no way to report anything.
        let _ = writeln!(output::stderr(), "{line}");
    }
    Ok(())
}
