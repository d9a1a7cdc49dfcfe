//! `oxkeeper backup`. [`crate::download`] takes backups over the network.

use super::actions::{directories, path, text};
use crate::common::locate::directories_of;
use crate::common::point_in_time;
use crate::download;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::{Retention, backup, loss};
use oxkeeper_store::Directories;
use std::fmt::Display;
use std::io::{self, Write};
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
    let checked = if matches.contains_id("config") || matches.contains_id("log-dir") {
        Ok(())
    } else {
        run.backup.check_source_has_log().and_then(|()| run.backup.check_source_is_data_directory())
    };
    let outcome = checked.and_then(|()| run.once());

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

pub(super) fn print_notes(notes: impl IntoIterator<Item = impl Display>) {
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

/// Returns a server's directories: those in the zoo.cfg of `--config`, or else the values of the
/// option `name` and of `--log-dir`. Returns `None` if neither `--config` nor `name` is given.
pub(super) fn server_directories(
    matches: &ArgMatches,
    name: &str,
) -> Result<Option<Directories>, Failure> {
    match (path(matches, "config"), path(matches, name)) {
        (Some(config), _) => directories_of(config).map(Some),
        (None, data) => Ok(data.map(|data| directories(Some(data), path(matches, "log-dir")))),
    }
}
