//! Decides whether the recorded membership is still valid under `oxkeeper.autoReconfig`. zoo.cfg
//! lists the wanted servers, and the record in the data directory ([`MembershipRecord`]) lists the
//! actual voters.
//!
//! A server that runs without the option, for example after a rollback of the Helm chart, does not
//! update the record, so the record becomes stale. If this server started with the stale version, a
//! leader that does not reconfigure would reject it. To detect this case, the server saves its
//! accepted epoch at shutdown. If the accepted epoch differs at the next start, another server
//! process has used the directory in between, and the record is discarded.

use crate::dynamic::read_recorded_membership;
use oxkeeper_store::disk::{Disk, OpenMode, RealDisk, Stored};
use oxkeeper_store::format::epoch_record::parse_epoch;
use oxkeeper_store::names::ACCEPTED_EPOCH;
use oxkeeper_zab::membership::recorded_membership;
use oxkeeper_zab::{Config, MembershipRecord, Sid};
use std::io;
use std::path::Path;

/// The name of the file that holds a copy of [`ACCEPTED_EPOCH`] from a shutdown until the next
/// start.
const EPOCH_AT_STOP: &str = "oxkeeper.members.epoch";

/// Removes the epoch saved at the last shutdown, and the membership record if it is stale. Call it
/// before the member takes part in an election.
///
/// # Errors
/// A file operation fails.
pub fn record_start(data: &dyn Disk, snap_dir: &Path) -> io::Result<()> {
    let remove = |name: &str| match data.remove(&snap_dir.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| data.sync_directory(snap_dir)),
    };
    if has_epoch_changed_since_stop(snap_dir) {
        remove(MembershipRecord::NAME)?;
    }
    remove(EPOCH_AT_STOP)
}

/// Saves a copy of the accepted epoch for the next start. Call it at shutdown, when the accepted
/// epoch can no longer change.
///
/// # Errors
/// A file operation fails.
pub fn record_stop(data: &dyn Disk, snap_dir: &Path) -> io::Result<()> {
    let epoch = data.read(&snap_dir.join(ACCEPTED_EPOCH))?;
    data.open(&snap_dir.join(EPOCH_AT_STOP), OpenMode::Create)?.write_all_at(&epoch, 0)
}

/// Whether the accepted epoch has changed since [`record_stop`] saved it.
fn has_epoch_changed_since_stop(snap_dir: &Path) -> bool {
    let read = |name| Stored::read(&RealDisk, &snap_dir.join(name), parse_epoch);

    let at_stop = match read(EPOCH_AT_STOP) {
        Stored::Valid(epoch) => epoch,
        // The last run did not save the epoch, for example because it crashed. A power failure or a
        // full disk may have left the file empty. Only a proven change may discard the record.
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => return false,
    };
    match read(ACCEPTED_EPOCH) {
        Stored::Valid(accepted) => accepted != at_stop,
        Stored::Missing => true,
        // The start fails on this file, and must leave the record for the next attempt.
        Stored::Corrupt | Stored::Unreadable(_) => false,
    }
}

/// Returns the record that overrides the members `listed` in zoo.cfg. A record that does not apply
/// counts as missing. `discarded` is the configuration version in `oxkeeper.discardMembership`.
pub(crate) fn load_membership(
    me: Sid,
    listed: &Config,
    snap_dir: &Path,
    discarded: Option<u64>,
) -> Stored<MembershipRecord> {
    if has_epoch_changed_since_stop(snap_dir) {
        return Stored::Missing;
    }

    match read_recorded_membership(&snap_dir.join(MembershipRecord::NAME)) {
        Stored::Valid(record) => recorded_membership(me, listed, record, discarded)
            .map_or(Stored::Missing, Stored::Valid),
        // The server would start with the listed members, whose version the health check prints.
        Stored::Corrupt if discarded == Some(listed.version) => Stored::Missing,
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use tempfile::TempDir;

    fn members(host: &str, count: usize, version: u64) -> Config {
        let lines: String =
            (1..=count).map(|sid| format!("server.{sid}={host}{sid}:1:2\n")).collect();
        Config { version, ..Config::parse(&lines).unwrap() }
    }

    /// Returns the directory of a member that began with three members and last had five.
    fn scaled_up_data_dir() -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        let mut copy = MembershipRecord::new(members("zk", 3, 0));
        copy.activate(&members("zk", 5, 7));
        fs::write(directory.path().join(MembershipRecord::NAME), copy.to_text()).unwrap();
        fs::write(directory.path().join(ACCEPTED_EPOCH), "4").unwrap();
        directory
    }

    fn voters_at_start(listed: Config, snap_dir: &Path) -> usize {
        let copy = match load_membership(Sid(1), &listed, snap_dir, None) {
            Stored::Valid(record) => Some(record),
            Stored::Missing => None,
            other => panic!("{other:?}"),
        };
        MembershipRecord::begin(Sid(1), listed, None, copy).active.voters().count()
    }

    #[test]
    fn recorded_membership_overrides_zoo_cfg_of_the_same_ensemble() {
        let directory = scaled_up_data_dir();
        for (host, listed, voters) in
            [("zk", 2, 5), ("zk", 3, 5), ("zk", 4, 5), ("zk", 7, 5), ("zk", 1, 5), ("other", 3, 3)]
        {
            let found = voters_at_start(members(host, listed, 0), directory.path());
            assert_eq!(found, voters, "{listed} of {host}");
        }
    }

    #[test]
    fn a_corrupt_or_unreadable_epoch_does_not_discard_the_recorded_membership() {
        for name in [EPOCH_AT_STOP, ACCEPTED_EPOCH] {
            let directory = scaled_up_data_dir();
            let path = directory.path().join(name);
            let voters = || voters_at_start(members("zk", 4, 0), directory.path());
            record_stop(&RealDisk, directory.path()).unwrap();

            fs::write(&path, "t").unwrap();
            assert_eq!(voters(), 5, "corrupt {name}");
            fs::remove_file(&path).unwrap();
            fs::create_dir(&path).unwrap();
            assert_eq!(voters(), 5, "unreadable {name}");
        }
    }

    #[test]
    fn a_corrupt_record_is_discarded_with_the_version_of_the_listed_members() {
        let directory = scaled_up_data_dir();
        fs::write(directory.path().join(MembershipRecord::NAME), "corrupt").unwrap();
        let load =
            |discarded| load_membership(Sid(1), &members("zk", 3, 0), directory.path(), discarded);
        assert!(matches!(load(None), Stored::Corrupt));
        assert!(matches!(load(Some(7)), Stored::Corrupt));
        assert!(matches!(load(Some(0)), Stored::Missing));
    }

    #[test]
    fn recorded_membership_is_discarded_after_another_server_used_the_directory() {
        let directory = scaled_up_data_dir();
        let voters = || voters_at_start(members("zk", 4, 0), directory.path());
        let accept = |epoch| fs::write(directory.path().join(ACCEPTED_EPOCH), epoch).unwrap();
        record_stop(&RealDisk, directory.path()).unwrap();
        assert_eq!(voters(), 5, "after a stop");
        record_start(&RealDisk, directory.path()).unwrap();
        accept("5");
        assert_eq!(voters(), 5, "after an election and a crash");
        record_stop(&RealDisk, directory.path()).unwrap();
        accept("6");
        assert_eq!(voters(), 4, "after another server's election");
        record_start(&RealDisk, directory.path()).unwrap();
        assert_eq!(voters(), 4, "after a crash that follows");
    }
}
