//! Remembers that the server of a backup has lost its data, until an operator acknowledges that.
//!
//! The last state before the loss is *kept*: as an `earlier-N` directory in a continuous backup,
//! and as an exempt file among downloads. One empty file marks it, and the acknowledgement is a
//! second one, so that it needs no lock.

use crate::{Failure, archive, earlier};
use oxkeeper_kernel::files::directory_of;
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::{Disk as _, RealDisk, names};
use std::path::{Path, PathBuf};

/// The exit code of a backup that has copied its source, but needs an operator. It tells a
/// scheduler that a retry is of no use.
pub const EXIT_NEEDS_ATTENTION: u8 = 3;

/// Marks a kept state.
pub(crate) const LOST: &str = "oxkeeper.lost";
const ACKNOWLEDGED: &str = "oxkeeper.acknowledged";

/// Returns the `czxid` and `ctime` of a znode that a client has created. Two states that share
/// these have a common past.
pub(crate) fn origin(path: &str, stat: &StatPersisted) -> Option<(i64, i64)> {
    let is_system = path == "/zookeeper" || path.starts_with("/zookeeper/");
    (!is_system && stat.czxid != 0).then_some((stat.czxid, stat.ctime))
}

/// Returns the kept states whose loss is not acknowledged, oldest first.
pub fn unacknowledged(backup: &Path) -> Vec<PathBuf> {
    kept_states(backup).into_iter().filter(|kept| !is_acknowledged(kept)).collect()
}

/// Returns whether a state was kept because of a loss that is acknowledged by now.
pub(crate) fn is_acknowledged(kept: &Path) -> bool {
    marker(kept, ACKNOWLEDGED).exists()
}

/// Checks that a backup has no unacknowledged loss.
///
/// # Errors
/// It has one. The message has the command that acknowledges it.
pub fn check(backup: &Path) -> Result<(), Failure> {
    let Some(kept) = unacknowledged(backup).pop() else { return Ok(()) };
    let name = kept.file_name().unwrap_or_default().display();
    let in_chart = if kept.is_dir() { "" } else { " (in the Helm chart, set backup.acknowledge)" };
    let message = format!(
        "The server has lost its data, or is another server: its state shares no transaction or \
         znode with the earlier backup. That is kept as {}, outside the retention, and new data \
         is still copied. If you need the earlier data, restore it. Then acknowledge the loss, \
         which deletes nothing{in_chart}:\n  oxkeeper backup --to {} --acknowledge {name}",
        kept.display(),
        shell_word(&backup.to_string_lossy()),
    );
    Err(Failure { exit_code: EXIT_NEEDS_ATTENTION, message })
}

/// Acknowledges the loss after the kept state `name`, and all earlier losses. Returns false if no
/// state of that name was kept.
///
/// # Errors
/// The backup cannot be written.
pub fn acknowledge(backup: &Path, name: &str) -> Result<bool, Failure> {
    let states = kept_states(backup);
    let Some(last) = states.iter().position(|kept| kept.ends_with(name)) else { return Ok(false) };
    for kept in states[..=last].iter().filter(|kept| !is_acknowledged(kept)) {
        mark(kept, ACKNOWLEDGED)?;
    }
    Ok(true)
}

/// Returns the path from which `restore` reads the newest state despite an unacknowledged loss.
pub fn newest_state(backup: &Path) -> PathBuf {
    let newest = archive::list(backup).unwrap_or_default().pop();
    backup.join(newest.map_or(names::VERSION_DIRECTORY.to_owned(), |entry| entry.name()))
}

/// Quotes an argument for a command that the user may paste into a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@+,".contains(c);
    if word.chars().all(is_plain) && !word.is_empty() {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Durably creates a marker of a kept state.
pub(crate) fn mark(kept: &Path, kind: &str) -> Result<(), Failure> {
    let path = marker(kept, kind);
    RealDisk
        .open(&path, OpenMode::Create)
        .and_then(|_| RealDisk.sync_directory(directory_of(&path)))
        .map_err(|error| Failure::of_file(&path, &error))
}

fn kept_states(backup: &Path) -> Vec<PathBuf> {
    let mut states = earlier::directories(backup);
    states.extend(archive::list(backup).iter().flatten().map(|entry| backup.join(entry.name())));
    states.retain(|state| marker(state, LOST).exists());
    states
}

/// A directory has its markers inside, because its name is used again after it was deleted.
fn marker(kept: &Path, kind: &str) -> PathBuf {
    if kept.is_dir() {
        return kept.join(kind);
    }
    kept.with_file_name(format!("{kind}.{}", kept.file_name().unwrap_or_default().display()))
}
