//! The files that a power cut during an election can leave. `tests/store/election.rs` of `store`
//! shows that there are no others.

use std::fs;
use std::path::Path;

use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, EPOCH_RECORD, TEMPORARY_PREFIX};

use crate::checkers::assertions::assert_present;
use crate::loads::writer::SequentialWriter;
use crate::servers::ensemble::{Ensemble, Plan};
use crate::servers::subject::Subject;

/// The servers that run. The third is stopped, so that no intact server can help them.
const QUORUM: [usize; 2] = [0, 1];

/// Starts a quorum of `subject` on each set of files, and checks that it has all writes. `binary`
/// selects another release of Oxkeeper.
///
/// # Panics
/// If the servers form no quorum, or a write is missing.
pub fn assert_nothing_is_lost(subject: Subject, binary: Option<&Path>) {
    let mut ensemble =
        Ensemble::new("interrupted election", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.start_all();
    ensemble.terminate(2);

    let mut acknowledged = Vec::new();
    for (name, has_record, has_current) in [
        ("none", false, false),
        ("record", true, false),
        ("current", false, true),
        ("both", true, true),
    ] {
        restart(&mut ensemble, Subject::Oxkeeper, None, |_| {});
        let mut writer = SequentialWriter::open(&ensemble, 0, name);
        writer.write(5);
        acknowledged.extend(writer.acknowledged.clone());
        drop(writer);

        restart(&mut ensemble, subject, binary, |it| interrupt(it, has_record, has_current));
        assert_present(&ensemble, &acknowledged);
    }
}

/// Stops the quorum, changes each server's `version-2`, and starts them as `subject`.
fn restart(
    ensemble: &mut Ensemble,
    subject: Subject,
    binary: Option<&Path>,
    change: impl Fn(&Path),
) {
    for index in QUORUM {
        ensemble.kill(index);
    }
    for index in QUORUM {
        change(&ensemble.members[index].server.data_directory().join("version-2"));
        ensemble.replace_binary(index, subject);
        ensemble.members[index].server.binary = binary.map(Path::to_owned);
    }
    for index in QUORUM {
        ensemble.spawn(index);
    }
    for index in QUORUM {
        ensemble.wait_until_serving(index);
    }
}

/// Promises the next epoch. The record and `currentEpoch` are renamed or still temporary.
fn interrupt(directory: &Path, has_record: bool, has_current: bool) {
    let read = |name| fs::read(directory.join(name)).expect("the member has written it");
    let before = EpochRecord::parse(&read(EPOCH_RECORD)).expect("a valid record");
    let epoch = before.accepted + 1;
    let record =
        EpochRecord { accepted: epoch, current: before.next, next: epoch, is_new: false, ..before };

    let files = [
        (ACCEPTED_EPOCH, epoch.to_string(), true),
        (EPOCH_RECORD, record.to_text(), has_record),
        (CURRENT_EPOCH, epoch.to_string(), has_current),
    ];
    for (name, text, is_renamed) in files {
        let prefix = if is_renamed { "" } else { TEMPORARY_PREFIX };
        fs::write(directory.join(format!("{prefix}{name}")), text).expect("it is writable");
    }
}
