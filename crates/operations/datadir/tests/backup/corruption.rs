//! Corrupt and missing files in the source and in the backup.

use super::{Server, back_up, build, files};
use fastrand::Rng;
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::restore::Point;
use oxkeeper_datadir::{Failure, txnlog};
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use oxkeeper_store::format::log::{FILE_HEADER, scan};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

struct Fixture {
    server: Server,
    data: Directories,
    backup: PathBuf,
    _scratch: TempDir,
}

impl Fixture {
    fn new(transactions: i64) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let data = Directories::single(scratch.path().join("data"));
        let mut server = Server::start(&data, 0);
        server.create(transactions);
        Self { server, data, backup: scratch.path().join("backup"), _scratch: scratch }
    }

    fn source(&self, name: &str) -> PathBuf {
        self.data.logs().join(name)
    }

    fn copy(&self, name: &str) -> PathBuf {
        self.backup.join("version-2").join(name)
    }

    fn open(&self) -> Backup {
        Backup::open(self.data.clone(), &self.backup).unwrap()
    }

    #[track_caller]
    fn assert_complete(&self) {
        assert_eq!(
            build(&self.backup, Point::End).unwrap().tree.digest(),
            self.server.tree.digest()
        );
        assert!(!self.backup.join("earlier-1").exists());
    }
}

/// Runs a pass and its check, as `--once` does. Returns the notes.
fn run(backup: &mut Backup) -> Result<String, Failure> {
    let mut notes = backup.pass(None).unwrap().notes;
    notes.extend(backup.verify(&|_| {})?);
    Ok(notes.join("\n"))
}

/// Edits a file's data in place. Its mtime changes even within one clock tick.
fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let modified = fs::metadata(path).unwrap().modified().unwrap();
    let mut bytes = fs::read(path).unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
    File::open(path).unwrap().set_modified(modified - Duration::from_secs(60)).unwrap();
}

const FAULTS: [fn(&mut Vec<u8>); 3] =
    [|bytes| bytes[700] ^= 4, |bytes| bytes[512..1024].fill(0), |bytes| bytes[..512].fill(0)];

#[test]
fn a_corrupt_source_log_fails_the_backup_until_the_next_snapshot() {
    for fault in FAULTS {
        let mut fixture = Fixture::new(30);
        edit(&fixture.source("log.1"), fault);
        let mut running = fixture.open();
        assert!(run(&mut running).unwrap_err().message.contains("log.1 is corrupt"));
        assert_eq!(running.pass(None).unwrap().notes, [""; 0]);

        fixture.server.snapshot();
        fixture.server.create(5);
        run(&mut running).unwrap();
        fixture.assert_complete();
    }
}

#[test]
fn a_corrupt_source_log_does_not_displace_its_copy() {
    for fault in FAULTS {
        let mut fixture = Fixture::new(30);
        run(&mut fixture.open()).unwrap();
        fixture.server.create(5);
        edit(&fixture.source("log.1"), fault);

        assert!(run(&mut fixture.open()).unwrap().contains("log.1 is corrupt"));
        fixture.assert_complete();
    }
}

#[test]
fn a_corrupt_copy_is_repaired_or_kept() {
    for fault in FAULTS {
        let mut fixture = Fixture::new(30);
        fixture.server.snapshot();
        fixture.server.create(5);
        run(&mut fixture.open()).unwrap();
        let copy = fixture.copy("log.1");
        let intact = fs::read(&copy).unwrap();

        edit(&copy, fault);
        assert!(run(&mut fixture.open()).unwrap().contains("log.1 is corrupt"));
        assert_eq!(fs::read(&copy).unwrap(), intact);

        edit(&copy, fault);
        let corrupt = fs::read(&copy).unwrap();
        fs::remove_file(fixture.source("log.1")).unwrap();
        assert!(run(&mut fixture.open()).unwrap().contains("log.1 is corrupt"));
        assert_eq!(fs::read(&copy).unwrap(), corrupt);
        fixture.assert_complete();
    }
}

/// Under load, a log continues past the zxid of the snapshot for which it is rolled.
#[test]
fn records_behind_corruption_are_copied_if_a_snapshot_needs_them() {
    let mut fixture = Fixture::new(30);
    fixture.server.log.roll().unwrap();
    fixture.server.create(5);
    let mut other = Fixture::new(25);
    other.server.snapshot();
    fs::copy(other.source("snapshot.19"), fixture.source("snapshot.19")).unwrap();
    edit(&fixture.source("log.1"), FAULTS[0]);

    for _ in 0..2 {
        let notes = run(&mut fixture.open()).unwrap();
        assert!(notes.contains("log.1 is corrupt") && !notes.contains("has lost"), "{notes}");
        fixture.assert_complete();
    }
}

#[test]
fn a_write_in_progress_is_not_corruption() {
    let fixture = Fixture::new(2);
    let log = fixture.source("log.1");
    let whole = fs::read(&log).unwrap();
    let mut running = fixture.open();

    for length in 0..=scan(&whole, |_| {}).valid_end {
        edit(&log, |bytes| *bytes = [&whole[..length], &[0; 1024]].concat());
        assert_eq!(run(&mut running).unwrap(), "", "{length}");
        assert_eq!(txnlog::verify_strictly(&log).unwrap().problem, None, "{length}");
    }
    fixture.assert_complete();
}

#[test]
fn a_long_run_of_zeros_does_not_hide_later_records() {
    let fixture = Fixture::new(1000);
    edit(&fixture.source("log.1"), |bytes| bytes[FILE_HEADER.len()..70_000].fill(0));
    assert!(run(&mut fixture.open()).unwrap_err().message.contains("log.1 is corrupt"));
}

#[test]
fn a_running_backup_replaces_deleted_files() {
    let fixture = Fixture::new(5);
    let mut running = fixture.open();
    run(&mut running).unwrap();
    for name in ["snapshot.0", "log.1"] {
        fs::remove_file(fixture.copy(name)).unwrap();
        run(&mut running).unwrap();
        fixture.assert_complete();
    }

    fs::remove_file(fixture.copy("snapshot.0")).unwrap();
    fs::remove_file(fixture.source("snapshot.0")).unwrap();
    let pass = running.pass(None).unwrap();
    assert!(pass.through.is_none() && pass.notes[0].contains("Cannot restore"), "{pass:?}");
    assert!(run(&mut running).is_err());
}

#[test]
fn only_the_checks_reject_valid_records_behind_a_zeroed_sector() {
    let fixture = Fixture::new(30);
    let log = fixture.source("log.1");
    edit(&log, FAULTS[1]);
    assert_eq!(txnlog::verify(&log).unwrap().problem, None);
    assert!(txnlog::verify_strictly(&log).unwrap().problem.unwrap().contains("up to zxid 0x1e"));

    let (message, _) = super::refusal(&fixture.data.data);
    assert!(message.contains("log.1 is corrupt"), "{message}");
    assert!(build(&fixture.data.data, Point::Time(20_000)).is_err());
}

#[test]
fn a_configuration_version_above_the_last_zxid_does_not_make_a_snapshot_fuzzy() {
    let mut fixture = Fixture::new(5);
    fixture.server.tree.set_config_node("version=500000010", Zxid::new(5, 16), 0);
    fixture.server.snapshot();
    fixture.server.create(5);
    fs::remove_file(fixture.source("snapshot.0")).unwrap();

    assert_eq!(run(&mut fixture.open()).unwrap(), "");
    fixture.assert_complete();
}

/// Checksums and zxids show no fault here.
#[test]
fn transactions_lost_before_an_election_fail_the_backup() {
    for kept in [0, 4] {
        let mut fixture = Fixture::new(kept);
        fixture.server.log.roll().unwrap();
        fixture.server.create(1);
        fixture.server.log.roll().unwrap();
        fixture.server.tree.set_last_zxid(Zxid::new(1, 0));
        fixture.server.create(3);
        fs::remove_file(fixture.source(&format!("log.{}", kept + 1))).unwrap();

        assert!(run(&mut fixture.open()).unwrap_err().message.contains("Digest mismatch"));
    }
}

#[test]
fn a_non_ascii_path_does_not_hide_transactions_lost_before_an_election() {
    let run_without = |lost| {
        let mut fixture = Fixture::new(0);
        fixture.server.path_prefix = "/Zürich";
        fixture.server.create(1);
        fixture.server.snapshot();
        fixture.server.path_prefix = "/n";
        fixture.server.create(lost);
        fixture.server.log.roll().unwrap();
        fixture.server.tree.set_last_zxid(Zxid::new(1, 0));
        fixture.server.create(3);
        fs::remove_file(fixture.source("log.2")).unwrap();
        run(&mut fixture.open())
    };

    assert!(run_without(20).unwrap_err().message.contains("Digest mismatch at zxid 0x100000001"));
    // These transactions have no versions, so a small loss looks like another charset.
    assert!(run_without(1).unwrap().contains("may be missing before zxid 0x100000001"));
}

#[test]
fn a_snapshot_of_another_server_fails_the_backup() {
    let fixture = Fixture::new(9);
    let mut other = Fixture::new(0);
    other.server.clock_error_ms = 1;
    other.server.create(5);
    other.server.snapshot();
    fs::copy(other.source("snapshot.5"), fixture.source("snapshot.5")).unwrap();
    fs::remove_file(fixture.source("snapshot.0")).unwrap();

    assert!(run(&mut fixture.open()).unwrap_err().message.contains("Digest mismatch"));
}

/// Corrupts, truncates or deletes a file. Returns whether it may have lost its tail.
fn inject_fault(path: &Path, random: &mut Rng) -> bool {
    if random.u8(..8) == 0 {
        fs::remove_file(path).unwrap();
        return true;
    }

    let mut is_tail = true;
    edit(path, |bytes| {
        let Some(at) = random.choice(0..bytes.len()) else { return };
        let sector = at / 512 * 512..(at / 512 * 512 + 512).min(bytes.len());
        // A record has fewer than 100 bytes.
        let reaches_last_record = sector.end + 100 > bytes.len();
        match random.u8(..5) {
            0 => bytes.truncate(at),
            1 => {
                bytes[sector].fill(0);
                is_tail = reaches_last_record;
            }
            2 => {
                random.fill(&mut bytes[sector]);
                is_tail = reaches_last_record;
            }
            _ => {
                bytes[at] ^= 1 << random.u8(..8);
                is_tail = false;
            }
        }
    });
    is_tail
}

#[test]
fn random_faults_fail_the_backup_or_leave_the_right_tree() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("OXKEEPER_SEED").unwrap_or(1);
    let count = if std::env::var_os("OXKEEPER_SOAK").is_some() { 2000 } else { 100 };

    // Three logs, of which the last is in a new epoch, and a backup that ends within one of them.
    let mut original = Fixture::new(0);
    let mut states = vec![(Zxid::ZERO, original.server.tree.digest())];
    for step in 1..=60 {
        original.server.create(1);
        states.push((original.server.tree.last_zxid(), original.server.tree.digest()));
        match step {
            20 | 40 => original.server.snapshot(),
            10 | 30 | 55 => drop(back_up(&original.data, &original.backup.join(step.to_string()))),
            _ => {}
        }
        if step == 40 {
            original.server.tree.set_last_zxid(Zxid::new(1, 0));
        }
    }

    let successes =
        (0..count).filter(|n| run_seed(first.wrapping_add(*n), &original, &states)).count();
    assert!((count / 2..count).contains(&(successes as u64)), "{successes} of {count} succeeded");
}

/// Returns whether the backup reported success.
fn run_seed(seed: u64, original: &Fixture, states: &[(Zxid, u64)]) -> bool {
    let mut random = Rng::with_seed(seed);
    let scratch = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| scratch.path().join(name));
    let copied_steps = random.choice([10, 30, 55]).unwrap();
    copy_files(&original.data.data, &data);
    copy_files(&original.backup.join(copied_steps.to_string()), &backup);
    fs::write(backup.join("version-2/oxkeeper.lock"), "").unwrap();

    let mut running = Backup::open(Directories::single(&data), &backup).unwrap();
    if random.u8(..3) == 0 {
        run(&mut running).unwrap();
    }

    let mut context = format!("seed {seed}, {copied_steps} copied");
    let mut has_lost_tail = false;
    let mut has_lost_newest = false;
    let mut is_source_intact = true;
    let mut is_backup_intact = true;
    for _ in 0..random.u8(1..=3) {
        let is_source = random.bool();
        let directory = if is_source { &data } else { &backup };
        let Some(name) = random.choice(files(directory)) else { continue };
        let is_tail = inject_fault(&directory.join("version-2").join(&name), &mut random);
        context += &format!(", {name} (source: {is_source}, tail: {is_tail})");
        has_lost_tail |= is_source && is_tail && name.starts_with("log.");
        has_lost_newest |= is_source && is_tail && name == "log.100000001";
        is_source_intact &= !is_source;
        is_backup_intact &= is_source;
    }

    let outcome = run(&mut running);
    context += &format!(": {outcome:?}");
    assert!(outcome.is_ok() || !is_source_intact, "{context}");
    // Only a lost tail can look like a truncation by a new leader.
    let is_displaced = backup.join("earlier-1").exists();
    assert!(has_lost_tail || !is_displaced, "{context}");
    if is_backup_intact && !is_displaced {
        let (zxid, digest) = states[copied_steps];
        assert_eq!(
            build(&backup, Point::Zxid(zxid)).expect(&context).tree.digest(),
            digest,
            "{context}"
        );
    }

    if outcome.is_ok() {
        let restored = build(&backup, Point::End).expect(&context);
        let allowed = if has_lost_newest { states } else { &states[states.len() - 1..] };
        assert!(allowed.contains(&(restored.zxid, restored.tree.digest())), "{context}");
    }
    outcome.is_ok()
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to.join("version-2")).unwrap();
    for name in files(from) {
        fs::copy(from.join("version-2").join(&name), to.join("version-2").join(&name)).unwrap();
    }
}
