//! Reads the server lists of a stopped server for `restore` and `discard`. As in
//! [`super::PartialConfig`], errors in other options are ignored.

use std::path::Path;

use oxkeeper_proto::Zxid;
use oxkeeper_store::RealDisk;
use oxkeeper_store::disk::Stored;
use oxkeeper_store::format::epoch_record::parse_epoch;
use oxkeeper_store::names::{CURRENT_EPOCH, MEMBERS, VERSION_DIRECTORY};
use oxkeeper_zab::{Config, MembershipRecord, Sid};

use super::Loader;
use crate::{Failure, dynamic, message_text, rows};

/// The server lists in a configuration and its data directory.
#[derive(Debug)]
pub struct MemberLists {
    /// The number in `myid`, if that file is valid.
    pub my_id: Option<Sid>,
    /// The members in zoo.cfg or its dynamic file.
    pub listed: Config,
    /// Whether a server with that list runs standalone.
    pub is_standalone: bool,
    /// The membership record.
    pub record: Stored<MembershipRecord>,
    /// The members with which the server would start: the listed or the recorded ones.
    pub active: Config,
    /// The members of a reconfiguration that may not have finished.
    pub pending: Option<Config>,
}

impl MemberLists {
    /// Reads a zoo.cfg, the files that it names, and the state files in `data_dir`.
    ///
    /// # Errors
    /// The configuration cannot be read, or its server list is invalid.
    pub fn read(file: &Path, data_dir: &Path) -> Result<Self, Failure> {
        let mut loader = Loader { file: file.to_owned(), ..Loader::default() };
        let invalid = |text: &str| {
            Failure::invalid(message_text::sanitize_message(text, &[file.display().to_string()]))
        };
        loader.add_file(file, None).map_err(|error| invalid(&error.message))?;
        loader.read_values();

        loader.problems.clear();
        let listed = loader.read_members().ok_or_else(|| invalid(&loader.problems.join("; ")))?;
        let is_standalone = !loader.is_distributed(&listed);
        if !loader.problems.is_empty() {
            return Err(invalid(&loader.problems.join("; ")));
        }

        let my_id = loader.read_my_id(data_dir).map(Sid);
        let active = match my_id {
            Some(me) => loader.members_at_start(listed.clone(), me, file, data_dir),
            None => listed.clone(),
        };

        let last_seen = loader.known_configs.and_then(|known| known.last_seen);
        let pending = last_seen.filter(|pending| pending.version > active.version);
        let record_path = data_dir.join(VERSION_DIRECTORY).join(MEMBERS);
        let record = dynamic::read_recorded_membership(&record_path);
        Ok(Self { my_id, listed, is_standalone, record, active, pending })
    }
}

impl Loader {
    /// Returns the members with which a server starts. If they can change at runtime, the record in
    /// the data directory may be newer than `files`, the members in the configuration.
    pub(super) fn members_at_start(
        &mut self,
        files: Config,
        me: Sid,
        config_file: &Path,
        data_dir: &Path,
    ) -> Config {
        if self.get(rows::AUTO_RECONFIG) {
            self.recorded_members(files, me, data_dir)
        } else if self.get(rows::RECONFIG_ENABLED) {
            self.latest_members(files, me, config_file, data_dir)
        } else {
            files
        }
    }

    /// Returns whether `members`, with which the server starts, have it as their only voter by a
    /// deliberate step. Lines that are missing from zoo.cfg are no such step.
    pub(super) fn is_alone_on_purpose(
        &self,
        members: &Config,
        my_id: Option<i64>,
        data_dir: &Path,
    ) -> bool {
        let voters: Vec<Sid> = members.voters().collect();
        let [voter] = voters[..] else { return false };
        if my_id.is_some_and(|id| Sid(id) != voter) {
            return false;
        }

        // Under `oxkeeper.autoReconfig`, the record outranks the list unless that is safe.
        if self.get(rows::AUTO_RECONFIG) {
            return true;
        }

        // A reconfiguration or an operator has written a dynamic file, unless zoo.cfg names one from
        // before the ensemble grew.
        let has_dynamic_file = self.dynamic_file.is_some();
        let directory = data_dir.join(VERSION_DIRECTORY);
        let Stored::Valid(record) = dynamic::read_recorded_membership(&directory.join(MEMBERS))
        else {
            return has_dynamic_file;
        };

        // An edit leaves the record alone, so one from an earlier epoch may be out of date.
        let epoch = Stored::read(&RealDisk, &directory.join(CURRENT_EPOCH), parse_epoch);
        let is_current = |config: &Config| {
            let since = i64::from(Zxid(config.version.cast_signed()).epoch());
            matches!(epoch, Stored::Valid(epoch) if epoch == since)
        };
        let has_shrunk = record.configs().all(|it| it.voters().eq([voter]) && is_current(it));
        has_shrunk || (has_dynamic_file && !record.outdates(members))
    }
}
