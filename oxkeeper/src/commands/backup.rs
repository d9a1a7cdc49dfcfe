//! `oxkeeper backup` and `oxkeeper restore`. [`crate::download`] takes backups over the network.

use super::actions::{directories, path, text, zxid};
use crate::common::calendar::LocalZone;
use crate::common::locate::{self, directories_of};
use crate::common::point_in_time;
use crate::download;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::{Calendar as _, Retention, backup, loss, restore};
use oxkeeper_store::Directories;
use std::fmt::Display;
use std::io::{self, Write};
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a continuous backup waits for the server to repair its files.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a continuous backup reports its success, and checks whether a daily state is due.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn back_up(matches: &ArgMatches) -> Result<u8, Failure> {
    let target = path(matches, "to").expect("required");
    let has_source = matches.contains_id("source");
    if let Some(name) = text(matches, "acknowledge") {
        acknowledge(target, name, has_source)?;
    }
    if !has_source {
        return Ok(0);
    }

    let retention = matches.get_one::<i32>("retain").map(|count| Retention {
        snapshots: count.unsigned_abs() as usize,
        days: matches.get_one::<u16>("retain-days").map_or(0, |days| usize::from(*days)),
    });
    if matches.contains_id("server") {
        return download::run(matches, retention);
    }

    let source = server_directories(matches, "from")?.expect("one of them is required");
    let mut run = Run { backup: backup::Backup::open(source, target)?, target, retention };
    if !matches.get_flag("once") {
        let interval_ms = *matches.get_one::<u64>("interval").expect("it has a default");
        return run.continuously(Duration::from_millis(interval_ms));
    }

    // A continuous backup may begin before the server's first write.
    if !matches.contains_id("config") && !matches.contains_id("log-dir") {
        run.backup.check_source_has_log()?;
    }
    let outcome = run.once();

    // No other failure may hide a loss of data.
    if let Err(loss) = loss::check(target) {
        print_notes(outcome.err().map(|failure| failure.message));
        return Err(loss);
    }
    outcome.map(|()| 0)
}

fn acknowledge(target: &Path, name: &str, has_source: bool) -> Result<(), Failure> {
    if loss::acknowledge(target, name)? {
        say!("Acknowledged the loss after {name}. Its files stay until you delete them");
        return Ok(());
    }

    // A scheduled backup may keep the option after the files were deleted.
    let message = format!("Nothing to acknowledge: {} has no kept state {name}", target.display());
    if !has_source {
        return Err(Failure::unexpected(message));
    }
    eprintln!("{message}");
    Ok(())
}

/// A backup of a server's directories.
struct Run<'a> {
    backup: backup::Backup,
    target: &'a Path,
    retention: Option<Retention>,
}

impl Run<'_> {
    fn once(&mut self) -> Result<(), Failure> {
        let pass = self.pass()?;
        print_pass(&pass)?;

        // Verify before purging, so that a backup that fails verification keeps its older files.
        self.verify()?;
        let freshness = self.backup.check_fresh(point_in_time::now_ms());
        let has_new_day = freshness.is_ok() && self.is_daily_state_due();
        let purged = self.retain(&pass, has_new_day);
        self.print_oldest_time();

        freshness?;
        self.report();
        purged
    }

    fn continuously(&mut self, interval: Duration) -> Result<u8, Failure> {
        let mut failing_since = None;
        let mut checkpoint: Option<Instant> = None;
        let mut reported_loss = None;
        loop {
            let pass = match self.pass() {
                Err(failure) if self.backup.awaits_repair() => {
                    let since = failing_since.get_or_insert_with(|| {
                        eprintln!("Waiting for the server to repair its files: {failure}");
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

            let loss = loss::check(self.target).err();
            if loss != reported_loss {
                print_notes(&loss);
                reported_loss = loss;
            }

            let is_first = checkpoint.is_none();
            let mut has_new_day = false;
            if pass.is_complete && checkpoint.is_none_or(|it| it.elapsed() > CHECKPOINT_INTERVAL) {
                checkpoint = Some(Instant::now());
                has_new_day = self.checkpoint();
            }

            // Leftover files only cost space, whereas exiting would leave new writes without a
            // backup.
            print_notes(self.retain(&pass, has_new_day).err());
            if !pass.snapshots.is_empty() || pass.transactions > 0 {
                print_pass(&pass)?;
            }
            if has_new_day || (is_first && checkpoint.is_some()) {
                self.print_oldest_time();
            }
            std::thread::sleep(interval);
        }
    }

    /// Reports the success of a continuous backup. Returns whether it has verified a new daily state.
    fn checkpoint(&mut self) -> bool {
        if self.backup.check_fresh(point_in_time::now_ms()).is_err() {
            return false;
        }

        let is_due = self.is_daily_state_due();
        if is_due && let Err(failure) = self.verify() {
            eprintln!("{failure}");
            return false;
        }
        self.report();
        is_due
    }

    fn pass(&mut self) -> Result<backup::Pass, Failure> {
        let progress = Progress::bytes("Backing up");
        let retain = self.retention.map(|retention| retention.snapshots);
        let pass = self.backup.pass_with_progress(retain, &|bytes| progress.add(bytes))?;
        drop(progress);
        print_notes(&pass.notes);
        Ok(pass)
    }

    fn verify(&mut self) -> Result<(), Failure> {
        let progress = Progress::bytes("Verifying");
        let notes = self.backup.verify(&|bytes| progress.add(bytes))?;
        drop(progress);
        print_notes(notes);
        Ok(())
    }

    fn is_scheduled(&self) -> bool {
        self.retention.is_some_and(|retention| retention.days > 0)
    }

    fn is_daily_state_due(&self) -> bool {
        self.is_scheduled() && self.backup.lacks_daily_state(point_in_time::now_ms())
    }

    /// Applies the retention. Only a new snapshot or daily state replaces old files, so a run that
    /// adds nothing deletes nothing.
    fn retain(&mut self, pass: &backup::Pass, has_new_day: bool) -> Result<(), Failure> {
        let has_news = has_new_day || !pass.snapshots.is_empty();
        let Some(retention) = self.retention.filter(|_| has_news) else { return Ok(()) };
        if has_new_day {
            self.backup.add_daily_state(point_in_time::now_ms());
        }

        let mut notes = Vec::new();
        let purged = self.backup.retain(retention, &mut notes)?;
        print_notes(notes);
        purged.check_complete()
    }

    /// Tells the server of a good backup. A source that is read-only still has that backup.
    fn report(&self) {
        if loss::unacknowledged(self.target).is_empty() {
            let _ = self.backup.report(self.is_scheduled(), point_in_time::now_ms());
        }
    }

    fn print_oldest_time(&self) {
        if let Some(time_ms) = self.backup.oldest_time_ms() {
            download::print_oldest_time(time_ms);
        }
    }
}

fn print_notes(notes: impl IntoIterator<Item = impl Display>) {
    for note in notes {
        eprintln!("{note}");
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
    check_is_unambiguous(&from.data)?;
    let ignores_digests = matches.get_flag("ignore-digests");
    let progress = Progress::bytes("Restoring");
    let add = |bytes| progress.add(bytes);
    let mut restored = restore::build_with_progress(&from, point, ignores_digests, &local, &add)?;
    drop(progress);

    print_notes(&restored.notes);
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

/// Refuses a backup with an unacknowledged loss. Zxids and times may occur in both of its states.
fn check_is_unambiguous(backup: &Path) -> Result<(), Failure> {
    let kept = loss::unacknowledged(backup);
    if kept.is_empty() {
        return Ok(());
    }

    // Each offered command is the user's own, with another `--from`.
    let mut others = String::new();
    let mut arguments = std::env::args_os().skip_while(|argument| argument != "restore").skip(1);
    while let Some(argument) = arguments.next() {
        let argument = argument.to_string_lossy();
        if argument == "--from" {
            arguments.next();
        } else if !argument.starts_with("--from=") {
            others += &format!(" {}", loss::shell_word(&argument));
        }
    }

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

    print_notes(&restored.notes);
    print_notes(restore::owner_warning(&written, target));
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
