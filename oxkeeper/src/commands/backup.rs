//! `oxkeeper backup` and `oxkeeper restore`. [`crate::download`] takes backups over the network.

use super::actions::{directories, path, text, zxid};
use crate::common::calendar::LocalZone;
use crate::common::locate::{self, directories_of};
use crate::common::point_in_time;
use crate::download;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::{Calendar as _, backup, restore};
use oxkeeper_store::Directories;
use std::io::{self, Write};
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a continuous backup waits for the server to repair its files.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn back_up(matches: &ArgMatches) -> Result<u8, Failure> {
    if matches.contains_id("server") {
        return download::run(matches);
    }

    let source = server_directories(matches, "from")?.expect("one of them is required");
    let target = path(matches, "to").expect("required");
    let mut backup_directory = backup::Backup::open(source, target)?;
    let is_once = matches.get_flag("once");
    let interval =
        Duration::from_millis(*matches.get_one::<u64>("interval").expect("it has a default"));
    let retain = matches.get_one::<i32>("retain").and_then(|count| usize::try_from(*count).ok());

    // A continuous backup may begin before the server's first write.
    let knows_log_directory = matches.contains_id("config") || matches.contains_id("log-dir");
    if is_once && !knows_log_directory {
        backup_directory.check_source_has_log()?;
    }

    let mut failing_since = None;
    loop {
        let progress = Progress::bytes("Backing up");
        let pass = backup_directory.pass_with_progress(retain, &|bytes| progress.add(bytes));
        drop(progress);

        let pass = match pass {
            Err(failure) if !is_once && backup_directory.awaits_repair() => {
                let since = failing_since.get_or_insert_with(|| {
                    eprintln!("Waiting for the server to repair its files: {}", failure.message);
                    Instant::now()
                });
                if since.elapsed() > REPAIR_TIMEOUT {
                    return Err(failure);
                }
                std::thread::sleep(interval);
                continue;
            }
            pass => pass?,
        };
        failing_since = None;
        for note in &pass.notes {
            eprintln!("{note}");
        }

        // Verify before purging, so that a backup that fails verification keeps its older files.
        if is_once {
            let progress = Progress::bytes("Verifying");
            let notes = backup_directory.verify(&LocalZone::new(), &|bytes| progress.add(bytes))?;
            drop(progress);
            for note in notes {
                eprintln!("{note}");
            }
        }

        // Only a new snapshot replaces old files, so a run that copies nothing deletes nothing.
        let purge_result = match retain {
            Some(retain) if !pass.snapshots.is_empty() => {
                backup_directory.retain(retain, &LocalZone::new())?.check_complete()
            }
            _ => Ok(()),
        };

        if is_once || !pass.snapshots.is_empty() || pass.transactions > 0 {
            print_pass(&pass)?;
        }
        if is_once {
            return purge_result.map(|()| 0);
        }

        // Leftover files only cost space, whereas exiting would leave new writes without a backup.
        if let Err(failure) = purge_result {
            eprintln!("{failure}");
        }
        std::thread::sleep(interval);
    }
}

fn print_pass(pass: &backup::Pass) -> io::Result<()> {
    let through =
        pass.through.map_or("nothing yet".to_owned(), |zxid| format!("through zxid {zxid}"));
    say!(
        "{through}: {} transactions and {} snapshots copied",
        pass.transactions,
        pass.snapshots.len()
    );
    io::stdout().flush()
}

pub(super) fn restore_backup(matches: &ArgMatches) -> Result<u8, Failure> {
    let target = server_directories(matches, "to")?;
    if let Some(to) = &target
        && matches.get_flag("if-empty")
        && restore::has_data(to)?
    {
        say!("Restore skipped: {} already contains data", to.data.display());
        return Ok(0);
    }

    let local = LocalZone::new();
    let from = directories(path(matches, "from"), path(matches, "from-log-dir"));
    let point = restore_point(matches, &local)?;
    let ignores_digests = matches.get_flag("ignore-digests");
    let progress = Progress::bytes("Restoring");
    let add = |bytes| progress.add(bytes);
    let mut restored = restore::build_with_progress(&from, point, ignores_digests, &local, &add)?;
    drop(progress);

    for note in &restored.notes {
        eprintln!("{note}");
    }
    restored.check_complete().map_err(|failure| {
        Failure::unexpected(format!("{failure}. To accept the loss, pass that zxid with --to-zxid"))
    })?;
    if !ignores_digests {
        restored.check_unverified_digests()?;
    }

    let at =
        restored.time_ms.map_or(String::new(), |time_ms| format!(" of {}", local.date(time_ms)));
    say!(
        "zxid {}{at}: {} nodes, {} sessions, digest {:#x}; from {} and {} transactions, {} \
         digests verified",
        restored.zxid,
        // `node_count` counts the root twice, as in Java.
        restored.tree.node_count() - 1,
        restored.tree.session_count(),
        restored.tree.digest(),
        restored.snapshot,
        restored.transactions,
        restored.digests_matched
    );

    if let Some(target) = target {
        write_restored(matches, &mut restored, &target)?;
    }
    Ok(0)
}

fn restore_point(matches: &ArgMatches, local: &LocalZone) -> Result<restore::Point, Failure> {
    Ok(match (text(matches, "to-zxid"), text(matches, "to-time")) {
        (Some(text), _) => restore::Point::Zxid(zxid("to-zxid", text)?),
        (_, Some(text)) => {
            let time_ms = point_in_time::parse_time_ms(text, local, point_in_time::now_ms())
                .map_err(|error| Failure::usage(format!("--to-time {text}: {error}")))?;
            if let Some(note) = point_in_time::assumed_zone_note(text, time_ms, local) {
                eprintln!("{note}");
            }
            restore::Point::Time(time_ms)
        }
        _ => restore::Point::End,
    })
}

/// Applies the options that change the restored state, and writes it to a server's directories.
fn write_restored(
    matches: &ArgMatches,
    restored: &mut restore::Restored,
    target: &Directories,
) -> Result<(), Failure> {
    let session_count = restored.tree.session_count();
    let expires_sessions = !matches.get_flag("keep-sessions");
    if expires_sessions {
        restored.expire_sessions();
    }
    if let Some(epochs) = matches.get_one("bump-epoch").copied().and_then(NonZeroU32::new) {
        restored.bump_epoch(epochs)?;
    }

    let is_member = matches.get_flag("member")
        || path(matches, "config").map_or(Ok(false), names_an_ensemble)?;
    let allowed =
        restore::AllowedContent { epochs: is_member, state: matches.get_flag("move-aside") };

    // The caller has printed the earlier notes. Only the notes from writing are printed below.
    restored.notes.clear();
    let progress = Progress::step("Writing and verifying the snapshot");
    let written = restore::write(restored, target, allowed)?;
    drop(progress);

    for note in &restored.notes {
        eprintln!("{note}");
    }
    if expires_sessions && session_count > 0 {
        say!(
            "Expired {session_count} sessions, and removed their ephemeral znodes; the digest is now {:#x}",
            restored.tree.digest()
        );
    }
    say!("Restored and verified: {}", written.display());
    Ok(())
}

/// Returns a server's directories: those in the zoo.cfg of `--config`, or else the values of the
/// option `name` and of `--log-dir`. Returns `None` if neither `--config` nor `name` is given.
fn server_directories(matches: &ArgMatches, name: &str) -> Result<Option<Directories>, Failure> {
    match (path(matches, "config"), path(matches, name)) {
        (Some(config), _) => directories_of(config).map(Some),
        (None, data) => Ok(data.map(|data| directories(Some(data), path(matches, "log-dir")))),
    }
}

/// Whether a configuration belongs to a member of an ensemble.
fn names_an_ensemble(file: &Path) -> Result<bool, Failure> {
    Ok(locate::read_partial_config(file)?.is_member)
}
