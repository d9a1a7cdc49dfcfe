//! `oxkeeper restore`.

mod members;
mod vote;

use super::actions::{directories, path, text, zxid};
use super::backup::{print_notes, server_directories};
use crate::common::calendar::LocalZone;
use crate::common::point_in_time;
use crate::preflight::identify;
use clap::ArgMatches;
use members::Members;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::{Calendar as _, loss, restore};
use oxkeeper_store::Directories;
use std::path::Path;

pub(super) fn run(matches: &ArgMatches) -> Result<u8, Failure> {
    let target = server_directories(matches, "to")?;
    if let Some(to) = &target
        && matches.get_flag("if-empty")
        && restore::has_data(to)?
    {
        say!("Restore skipped: {} already contains data", to.data.display());
        return Ok(0);
    }

    path(matches, "config").map_or(Ok(()), identify::check_is_stopped)?;
    let members = match (path(matches, "config"), &target) {
        (Some(file), Some(to)) => Some(Members::check(file, to, matches.get_flag("new-members"))?),
        _ => None,
    };

    let local = LocalZone::new();
    let from = directories(path(matches, "from"), path(matches, "from-log-dir"));
    let point = restore_point(matches, &local)?;
    check_is_unambiguous(&from.data)?;
    let survivor = restore::Survivor::read(&from);
    print_notes(survivor.as_ref().and_then(restore::Survivor::mismatch_note));

    let ignores_digests = matches.get_flag("ignore-digests");
    let progress = Progress::bytes("Restoring");
    let add = |bytes| progress.add(bytes);
    let mut restored = restore::build_with_progress(&from, point, ignores_digests, &local, &add)?;
    drop(progress);

    print_notes(restored.notes.drain(..));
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
        write_restored(matches, &mut restored, &from, &target, members.as_ref())?;
    } else if let Some(survivor) =
        survivor.filter(|_| point == restore::Point::End && from.data.is_dir())
    {
        // The start loads a tree of its own.
        drop(restored);
        say!("{}", vote::describe(survivor.directories));
    }
    Ok(0)
}

/// Refuses a backup with an unacknowledged loss. Zxids and times may occur in both of its states.
fn check_is_unambiguous(backup: &Path) -> Result<(), Failure> {
    let kept = loss::unacknowledged(backup);
    if kept.is_empty() {
        return Ok(());
    }

    let others = arguments_without(&["--from"]);
    let mut message = format!(
        "{} has unrelated states, because its server has lost its data or was replaced. Choose one:",
        backup.display()
    );
    let choices = kept.into_iter().map(|path| ("before", path));
    for (side, path) in choices.chain([("after", loss::newest_state(backup))]) {
        let path = loss::shell_word(&path.to_string_lossy());
        message +=
            &format!("\nThe state {side} the loss:\n  oxkeeper restore --from {path}{others}");
    }
    Err(Failure::unexpected(message))
}

/// Returns the user's arguments for an offered command, without these options and their values.
/// Each word has a space before it.
fn arguments_without(options: &[&str]) -> String {
    let mut kept = String::new();
    let mut arguments = std::env::args_os().skip_while(|argument| argument != "restore").skip(1);
    while let Some(argument) = arguments.next() {
        let argument = argument.to_string_lossy();
        if options.contains(&&*argument) {
            arguments.next();
        } else if !argument.split_once('=').is_some_and(|(name, _)| options.contains(&name)) {
            kept += &format!(" {}", loss::shell_word(&argument));
        }
    }
    kept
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
/// `members` is `None` without a configuration.
fn write_restored(
    matches: &ArgMatches,
    restored: &mut restore::Restored,
    from: &Directories,
    target: &Directories,
    members: Option<&Members>,
) -> Result<(), Failure> {
    let source_zxid = restored.zxid;
    let session_count = restored.tree.session_count();
    let keeps_sessions = matches.get_flag("keep-sessions");
    let has_new_members = matches.get_flag("new-members");
    if keeps_sessions {
        restored.keep_sessions(from);
    } else {
        restored.expire_sessions();
    }
    if let Some(epochs) = matches.get_one("bump-epoch") {
        restored.bump_epoch(*epochs)?;
    }
    if has_new_members {
        restored.forget_members();
    }

    let voters = members.map(Members::voters).unwrap_or_default();
    let fingerprint = restored.fingerprint(&voters);
    let described = match voters.is_empty() {
        true => fingerprint.clone(),
        false => format!("{fingerprint} (voters {voters:?})"),
    };
    if let Some(expected) =
        text(matches, "expect").filter(|it| !it.eq_ignore_ascii_case(&fingerprint))
    {
        return Err(Failure::unexpected(format!(
            "Fingerprint mismatch: expected {expected}, computed {described}. Nothing was written. \
             Use the same source, options and voters as on the other members"
        )));
    }

    let is_member = members.is_some_and(Members::may_have_epoch_files);
    let allowed = restore::AllowedContent {
        epochs: is_member || has_new_members || matches.get_flag("member"),
        state: matches.get_flag("move-aside"),
    };
    let progress = Progress::step("Writing and verifying the snapshot");
    let written = restore::write(restored, target, allowed)?;
    drop(progress);

    print_notes(&restored.notes);
    print_notes(restore::owner_warning(&written, target));
    if let Some(members) = members {
        members.finish(restored)?;
    }
    if keeps_sessions {
        eprintln!(
            "Kept {session_count} sessions. If the source lacks writes, a lock can have two holders"
        );
    } else if session_count > 0 {
        say!(
            "Expired {session_count} sessions, and removed their ephemeral znodes; the digest is now {:#x}",
            restored.tree.digest()
        );
    }

    say!(
        "If this undoes writes, restart all clients once the servers run: their caches keep the \
         undone values"
    );
    say!("Fingerprint: {described}");
    if members.is_none_or(Members::has_others) {
        let own = arguments_without(&["--to-zxid", "--to-time", "--expect"]);
        say!("Run this on every other member, and then start them in any order:");
        say!("  oxkeeper restore{own} --to-zxid {source_zxid} --expect {fingerprint}");
    }
    say!("Restored and verified: {}", written.display());
    Ok(())
}
