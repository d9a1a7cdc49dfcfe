//! Predicts a stopped member's vote, so that an operator can choose among the survivors of an
//! ensemble.

use oxkeeper_ledger::{StartOptions, start};
use oxkeeper_proto::{DataState, OwnVote};
use oxkeeper_store::disk::DryRunDisk;
use oxkeeper_store::{Directories, DiskRef, OpenOptions, RealDisk, Role, Seat, names};

/// Runs the member's start without changing a file, and describes the vote that it would cast.
/// There is no zoo.cfg, so the member counts as a voter with the default options.
pub(super) fn describe(directories: Directories) -> String {
    let my_id = std::fs::read_to_string(directories.data.join(names::MY_ID)).ok();
    let id = my_id.and_then(|text| text.trim().parse().ok());
    let role = Role::Member { id, seat: Seat::AmongVoters };
    let open = OpenOptions { role, ..OpenOptions::default() };
    let options = StartOptions { open, ..StartOptions::new(directories, 0) };
    let disk: DiskRef = DryRunDisk::over(RealDisk::shared());
    let verdict = match start(&disk, &options, &mut |_| {}) {
        Ok(started) => started.member.expect("a member has a verdict"),
        Err(error) => {
            return format!("This member has no vote, because it would not start: {error}");
        }
    };

    let caveat = match verdict.state() {
        DataState::Whole => "",
        DataState::New => " It would count as a new member.",
        DataState::Restored => " It was restored, and has not been part of an ensemble since.",
        DataState::Gap => return "This member has no vote: it has lost transactions".to_owned(),
        DataState::Diverged => {
            return "This member has no vote: its tree may not match its history".to_owned();
        }
    };
    let OwnVote { epoch, zxid } = verdict.vote();
    format!(
        "Vote of this member: epoch {epoch}, zxid {zxid}.{caveat} An election prefers the highest \
         epoch, and then the highest zxid"
    )
}
