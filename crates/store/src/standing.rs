//! Judges at a start what a member may have forgotten, by the record that it keeps of itself
//! (`oxkeeper.epochs`).
//!
//! Java ignores the record and may have run here since. Then the epochs may have grown, and what
//! the record holds as committed is still true. `docs/internals/consensus.md` has the rules.

use oxkeeper_proto::lineage::{Begins, Mark, Milestone, Standing};
use oxkeeper_proto::zxid::Zxid;
use std::fmt::Write;

/// The record of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The member's number; `None` if it was not known.
    pub server: Option<i64>,
    /// The highest promised epoch.
    pub accepted: i64,
    /// The epoch of its history.
    pub current: i64,
    /// The epoch that `currentEpoch` may have become since.
    pub next: i64,
    /// No leader has synchronised these files and they have led nobody, or the server has run alone
    /// since.
    pub is_new: bool,
    /// The last transaction that is known to be committed and is durable here.
    pub held: Option<Milestone>,
    /// The first transaction of each epoch.
    pub begins: Begins,
    /// First zxid of a log that was removed while the server was running, until a snapshot covers
    /// it.
    pub lost_log: Option<Zxid>,
}

/// The first line. Version 1 takes a file with it for a missing one, which is safe.
const TITLE: &str = "oxkeeper.epochs 2";

impl Record {
    /// Reads a record; `None` if it is damaged. Version 1 has one line: the epochs and a checksum.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let (body, sum) = text.rsplit_once([' ', '\n'])?;
        if sum != checksum(body) {
            return None;
        }
        let Some(lines) = body.strip_prefix(TITLE) else {
            let mut numbers = body.split(' ').map(|number| number.parse().ok());
            let (accepted, current) = (numbers.next()??, numbers.next()??);
            let next = numbers.next().unwrap_or(Some(current))?;
            return Some(Self { accepted, current, next, ..Self::default() });
        };
        let mut record = Self::default();
        let mut begins = Vec::new();
        for line in lines.lines().filter(|line| !line.is_empty()) {
            let (key, value) = line.split_once(' ')?;
            match key {
                "server" => record.server = Some(value.parse().ok()?),
                "accepted" => record.accepted = value.parse().ok()?,
                "current" => record.current = value.parse().ok()?,
                "next" => record.next = value.parse().ok()?,
                "standing" => record.is_new = value == "new",
                "held" => record.held = Some(parse_milestone(value)?),
                "lost" => record.lost_log = Some(Zxid(i64::from_str_radix(value, 16).ok()?)),
                "begin" => begins.push(parse_milestone(value)?),
                // Written by a later version.
                _ => {}
            }
        }
        record.begins = Begins::new(begins);
        Some(record)
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> String {
        let mut text = TITLE.to_owned();
        let mut line =
            |key: &str, value: String| write!(text, "\n{key} {value}").expect("a string takes all");
        if let Some(server) = self.server {
            line("server", server.to_string());
        }
        line("accepted", self.accepted.to_string());
        line("current", self.current.to_string());
        line("next", self.next.to_string());
        line("standing", if self.is_new { "new" } else { "whole" }.to_owned());
        let milestone = |at: &Milestone| format!("{:x} {:016x}", at.zxid, at.mark.0);
        if let Some(held) = &self.held {
            line("held", milestone(held));
        }
        if let Some(log) = self.lost_log {
            line("lost", format!("{log:x}"));
        }
        for begin in self.begins.list() {
            line("begin", milestone(begin));
        }
        let sum = checksum(&text);
        text.push('\n');
        text.push_str(&sum);
        text.push('\n');
        text
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", simd_adler32::adler32(&text.as_bytes()))
}

fn parse_milestone(text: &str) -> Option<Milestone> {
    let (zxid, mark) = text.split_once(' ')?;
    Some(Milestone {
        zxid: Zxid(i64::from_str_radix(zxid, 16).ok()?),
        mark: Mark(u64::from_str_radix(mark, 16).ok()?),
    })
}

/// The findings of a start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartFindings {
    /// The last zxid of the history; -1 if the database is missing and must not be created
    /// (`db.autocreate=false`).
    pub last: Zxid,
    /// There is neither a log nor a snapshot.
    pub is_empty: bool,
    /// The operator has put the file `initialize` there, and confirms that these files are all
    /// there is.
    pub is_initialized: bool,
    /// An unfinished snapshot beyond the end of the log.
    pub unfinished: Option<Zxid>,
    /// This transaction is committed, and its log is missing although later ones are there.
    pub missing: Option<Zxid>,
    /// The server's number.
    pub server: Option<i64>,
    /// The mark of the transaction in the log at the zxid that the record holds as committed.
    pub mark_at_held: Mark,
}

/// The epoch files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EpochNumbers {
    /// `acceptedEpoch`.
    pub accepted: Option<i64>,
    /// `currentEpoch`.
    pub current: Option<i64>,
}

/// What a member may claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Whether the history is complete, which decides what the member's vote is worth.
    pub standing: Standing,
    /// The reason if it is not; empty for a directory that is simply new.
    pub reason: String,
    /// The highest promised epoch.
    pub accepted: i64,
    /// The epoch of its history.
    pub current: i64,
    /// The last transaction that it still holds as committed.
    pub held: Option<Milestone>,
}

/// Decides what a member with these files may claim. The first rule that fits counts.
pub fn judge(numbers: EpochNumbers, record: Option<&Record>, found: &StartFindings) -> Judgement {
    let epoch_of_last = i64::from(found.last.epoch()) * i64::from(found.last.0 > 0);
    let promised = record.map_or(0, |record| record.accepted);
    let accepted = numbers.accepted.unwrap_or(0);
    let held = record.and_then(|record| record.held);
    let (standing, reason, held) = if let Some(reason) = foreign(accepted, record, found) {
        (Standing::New, reason, held.filter(|held| found.mark_at_held.is_same(held.mark)))
    } else if let Some(reason) = missing(accepted.max(promised), held, found) {
        match found.is_initialized {
            true => (
                Standing::New,
                format!("{reason} The file `initialize` says that this is all there is."),
                None,
            ),
            false => (Standing::Gap, reason, held),
        }
    } else if record.map_or(numbers.accepted.is_none(), |record| {
        record.is_new && numbers.current.unwrap_or(0) <= record.current
    }) {
        (Standing::New, String::new(), held)
    } else if epoch_of_last > accepted.max(promised) {
        let reason =
            format!("The history is of epoch {epoch_of_last:x}, which was never promised here.");
        (Standing::New, reason, held)
    } else {
        (Standing::Whole, String::new(), held)
    };
    // An epoch file that the record does not explain proves nothing (`epoch-claimed-as-proven`). A
    // higher claim would win an election with a history that is not there.
    let is_foreign = standing == Standing::New && !reason.is_empty();
    let claimed = match (numbers.current, record) {
        _ if is_foreign => 0,
        (Some(current), Some(record)) if [record.current, record.next].contains(&current) => {
            current
        }
        // Java has followed a later leader, and has accepted every epoch that it has.
        (Some(current), Some(record)) if accepted > record.accepted && current <= accepted => {
            current
        }
        (_, Some(record)) => record.current,
        (current, None) => current.unwrap_or(0),
    };
    let current = claimed.max(epoch_of_last);
    // What Java has promised stands in its files alone, of which one may be damaged. A promise too
    // many does no harm.
    let accepted = accepted.max(promised).max(epoch_of_last).max(numbers.current.unwrap_or(0));
    Judgement { standing, reason, accepted, current, held }
}

/// Returns why these must be files from elsewhere, if they are.
fn foreign(accepted: i64, record: Option<&Record>, found: &StartFindings) -> Option<String> {
    let record = record?;
    if let (Some(before), Some(now)) = (record.server, found.server)
        && before != now
    {
        return Some(format!(
            "The files were written by server {before}, and this is server {now}."
        ));
    }
    if let Some(held) = record.held.filter(|held| found.mark_at_held.differs(held.mark)) {
        return Some(format!(
            "The log has another transaction {} than this server has committed.",
            held.zxid
        ));
    }
    let promised = record.accepted;
    (accepted < promised).then(|| {
        format!(
            "acceptedEpoch is {accepted}, and {promised} has been promised: the files are older \
             ones."
        )
    })
}

/// Returns why the files must have held more, if they have.
fn missing(epoch: i64, held: Option<Milestone>, found: &StartFindings) -> Option<String> {
    if let Some(held) = held.filter(|held| held.zxid > found.last) {
        return Some(format!(
            "The history ends with {}, and had reached {}.",
            Zxid(found.last.0.max(0)),
            held.zxid
        ));
    }
    if let Some(zxid) = found.missing {
        return Some(format!("The log with {zxid} is gone."));
    }
    if let Some(zxid) = found.unfinished {
        return Some(format!(
            "The history ends with {}, and the snapshot {zxid} was not finished.",
            found.last
        ));
    }
    if found.is_empty && epoch >= 1 {
        return Some(format!(
            "There is neither a log nor a snapshot, and epoch {epoch} had begun."
        ));
    }
    (found.last.0 < 0).then(|| "There is no database, and db.autocreate is false.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    fn record() -> Record {
        let held = Milestone { zxid: z(5, 7), mark: Mark(9) };
        Record {
            server: Some(1),
            accepted: 6,
            current: 5,
            next: 5,
            held: Some(held),
            ..Record::default()
        }
    }

    fn found() -> StartFindings {
        StartFindings {
            last: z(5, 9),
            server: Some(1),
            mark_at_held: Mark(9),
            ..StartFindings::default()
        }
    }

    const FILES: EpochNumbers = EpochNumbers { accepted: Some(6), current: Some(5) };
    const NONE: EpochNumbers = EpochNumbers { accepted: None, current: None };

    /// Each row: what lies there, then the standing, the epochs accepted and current, and whether
    /// `held` stays.
    #[test]
    fn a_start_recognises_what_a_member_may_have_forgotten() {
        use Standing::{Gap, New, Whole};
        let files =
            |accepted, current| EpochNumbers { accepted: Some(accepted), current: Some(current) };
        let empty = StartFindings {
            last: Zxid::ZERO,
            is_empty: true,
            mark_at_held: Mark::UNKNOWN,
            ..found()
        };
        let unmarked = StartFindings { mark_at_held: Mark::UNKNOWN, ..found() };
        let initialized = |found: StartFindings| StartFindings { is_initialized: true, ..found };
        let no_held = Record { held: None, ..record() };
        let alone = Record { is_new: true, ..record() };
        let first = Record { accepted: 7, next: 7, ..alone.clone() };
        for (case, numbers, record, found, expected) in [
            ("as it was left", FILES, Some(record()), found(), (Whole, 6, 5, true)),
            (
                "Java has followed a later leader",
                files(8, 8),
                Some(record()),
                StartFindings { last: z(8, 1), ..found() },
                (Whole, 8, 8, true),
            ),
            (
                "Java has finished what was promised",
                files(6, 6),
                Some(record()),
                found(),
                (Whole, 6, 5, true),
            ),
            (
                "the same, with writes",
                files(6, 6),
                Some(record()),
                StartFindings { last: z(6, 1), ..found() },
                (Whole, 6, 6, true),
            ),
            (
                "a digit of currentEpoch has changed after Java",
                files(7, 9),
                Some(record()),
                found(),
                (Whole, 9, 5, true),
            ),
            (
                "a digit of acceptedEpoch has changed after Java",
                files(6, 8),
                Some(record()),
                found(),
                (Whole, 8, 5, true),
            ),
            (
                "a digit of currentEpoch has changed",
                files(6, 1),
                Some(record()),
                found(),
                (Whole, 6, 5, true),
            ),
            (
                "currentEpoch is gone",
                EpochNumbers { current: None, ..FILES },
                Some(record()),
                found(),
                (Whole, 6, 5, true),
            ),
            ("only Java was here", FILES, None, found(), (Whole, 6, 5, false)),
            // Others' files, or older ones.
            (
                "epoch files of a backup",
                files(3, 3),
                Some(record()),
                StartFindings { last: z(3, 9), ..unmarked },
                (New, 6, 3, false),
            ),
            (
                "acceptedEpoch is gone",
                EpochNumbers { accepted: None, ..FILES },
                Some(record()),
                found(),
                (New, 6, 5, true),
            ),
            (
                "of another server",
                FILES,
                Some(record()),
                StartFindings { server: Some(2), ..found() },
                (New, 6, 5, true),
            ),
            (
                "another life's log",
                FILES,
                Some(record()),
                StartFindings { mark_at_held: Mark(8), ..found() },
                (New, 6, 5, false),
            ),
            ("all but the record is gone", NONE, Some(record()), empty, (New, 6, 0, false)),
            (
                "a later history, by hand",
                files(6, 5),
                Some(record()),
                StartFindings { last: z(9, 1), ..found() },
                (New, 9, 9, true),
            ),
            // More was there.
            (
                "the log is shorter",
                FILES,
                Some(record()),
                StartFindings { last: z(5, 6), ..found() },
                (Gap, 6, 5, true),
            ),
            (
                "the same, and all there is",
                FILES,
                Some(record()),
                initialized(StartFindings { last: z(5, 6), ..found() }),
                (New, 6, 5, false),
            ),
            (
                "logs and snapshots are gone",
                FILES,
                Some(no_held.clone()),
                empty,
                (Gap, 6, 5, false),
            ),
            ("the same after Java", FILES, None, empty, (Gap, 6, 5, false)),
            (
                "Java was taking in a snapshot",
                FILES,
                None,
                StartFindings { unfinished: Some(z(5, 20)), ..found() },
                (Gap, 6, 5, false),
            ),
            (
                "a log between others is gone",
                FILES,
                Some(record()),
                StartFindings { missing: Some(z(4, 1)), ..found() },
                (Gap, 6, 5, true),
            ),
            (
                "no database",
                NONE,
                None,
                StartFindings { last: Zxid(-1), ..empty },
                (Gap, 0, 0, false),
            ),
            // New ones.
            ("an empty directory", NONE, None, empty, (New, 0, 0, false)),
            ("a restored one, or a single server's", NONE, None, found(), (New, 5, 5, false)),
            ("it ran alone since", FILES, Some(alone.clone()), found(), (New, 6, 5, true)),
            ("and then Java was a member", files(7, 7), Some(alone), found(), (Whole, 7, 7, true)),
            (
                "a crash while its first epoch became current",
                files(7, 7),
                Some(first),
                found(),
                (Whole, 7, 7, true),
            ),
            (
                "a new one of version 1",
                files(0, 0),
                Some(Record::default()),
                StartFindings { last: Zxid::ZERO, ..found() },
                (Whole, 0, 0, false),
            ),
        ] {
            let judgement = judge(numbers, record.as_ref(), &found);
            let Judgement { standing, accepted, current, held, .. } = &judgement;
            assert_eq!(
                (*standing, *accepted, *current, held.is_some()),
                expected,
                "{case}: {judgement:?}"
            );
        }
    }

    #[test]
    fn a_record_is_read_as_it_was_written_or_not_at_all() {
        let begins = Begins::new(vec![
            Milestone::default(),
            Milestone { zxid: z(5, 1), mark: Mark(u64::MAX) },
        ]);
        let record = Record { begins, is_new: true, next: 6, ..record() };
        let text = record.to_text();
        assert_eq!(Record::parse(text.as_bytes()), Some(record));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(Record::parse(&bytes), None, "byte {at}");
            assert_eq!(Record::parse(&text.as_bytes()[..at]), None, "{at} bytes");
        }
    }

    /// Written by commit e6b81e1, which takes a file of ours for a missing one.
    #[test]
    fn version_1_is_read() {
        let read = |text: &str| Record::parse(text.as_bytes());
        let record = Record { accepted: 2, current: 1, next: 1, ..Record::default() };
        assert_eq!(read("2 1 010a0084\n"), Some(record.clone()));
        assert_eq!(read("2 1 2 028400d6\n"), Some(Record { next: 2, ..record }));
        assert_eq!(read("2 2 010a0084\n"), None);
    }
}
