//! Finds the gaps between transaction logs, for `txnlog --verify`.

use crate::Failure;
use crate::walk::{to_failure, walk};
use oxkeeper_kernel::files::directory_of;
use oxkeeper_store::walk::{Cause, DataFile, Files, Gap, Step};
use oxkeeper_store::{names, snapshot};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;

/// Returns the gaps between those of these logs that are in the same directory, each with the name
/// of an intact snapshot that covers it. Snapshots are sought beside the logs, or in `data_dir`.
///
/// # Errors
/// A log or directory cannot be read.
pub fn gaps_between(
    logs: &[&Path],
    data_dir: Option<&Path>,
) -> Result<Vec<(Gap, Option<String>)>, Failure> {
    let mut by_directory = BTreeMap::<_, Vec<_>>::new();
    for path in logs {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let log = names::log_zxid(&name).map(|zxid| DataFile { zxid, name });
        by_directory.entry(directory_of(path)).or_default().extend(log);
    }

    let mut gaps = Vec::new();
    for (directory, mut logs) in by_directory.into_iter().filter(|(_, logs)| logs.len() > 1) {
        let snapshots = data_dir.map_or(directory.into(), |it| it.join(names::VERSION_DIRECTORY));
        let mut files = Files::open(&snapshots, directory, None).map_err(to_failure)?;
        logs.sort();
        files.logs = logs;

        walk(&files, oxkeeper_proto::Zxid(files.logs[0].zxid.0 - 1), &mut |step| {
            // The verdict of each file has the faults within it.
            if let Step::Gap(gap @ Gap { cause: Cause::Missing | Cause::Fork(_), .. }) = step
                && files.logs.iter().any(|log| Some(log.zxid) == gap.before)
            {
                let cover = covering_snapshot(&files, &gap);
                gaps.push((gap, cover));
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(gaps)
}

/// Returns the oldest intact snapshot from which a start would not meet a gap.
fn covering_snapshot(files: &Files, gap: &Gap) -> Option<String> {
    let mut later = files.snapshots.iter().filter(|file| file.zxid > gap.after);
    let cover = later.find(|file| {
        let mut is_bridged = true;
        let walked = walk(files, file.zxid, &mut |step| {
            match step {
                Step::Gap(next) => is_bridged = next.before != gap.before,
                Step::Record(..) => {}
                _ => return ControlFlow::Continue(()),
            }
            ControlFlow::Break(())
        });
        let is_intact = || snapshot::verify(&files.disk, &files.snapshot_path(file)).is_ok();
        walked.is_ok() && is_bridged && is_intact()
    });
    cover.map(|file| file.name.clone())
}
