//! Chooses the members with which a server starts under `oxkeeper.autoReconfig`: those of the
//! membership record in the data directory, or else those listed in zoo.cfg.

use std::path::Path;

use oxkeeper_store::disk::Stored;
use oxkeeper_zab::{Config, KnownConfigs, MembershipRecord, Sid};

use super::Loader;
use crate::{auto_reconfig, rows};

impl Loader {
    /// Returns the recorded members, or the `listed` ones if there is no valid record.
    pub(super) fn recorded_members(&mut self, listed: Config, me: Sid, data_dir: &Path) -> Config {
        if listed.is_hierarchical() || self.dynamic_file.is_some() {
            let origin = self.origin(rows::AUTO_RECONFIG);
            self.problems.push(format!(
                "{origin}: oxkeeper.autoReconfig needs server.N lines in zoo.cfg itself, without \
                 groups, weights or dynamicConfigFile: remove those or this option"
            ));
        }

        let snap_dir = data_dir.join("version-2");
        let discarded = self.discarded_version();
        let stored = auto_reconfig::load_membership(me, &listed, &snap_dir, discarded);
        let is_record_corrupt = matches!(stored, Stored::Corrupt);
        let copy = self.usable_record(stored, &snap_dir.join(MembershipRecord::NAME));

        // No proposed configuration is passed, because there is no `.dynamic.next` file under this
        // option.
        let known = MembershipRecord::begin(me, listed, None, copy);
        let active = known.active.clone();
        // Both flags are cleared. `is_from_record` would make the server rewrite zoo.cfg, which it
        // never does under `oxkeeper.autoReconfig`. `is_edited` would make an edited zoo.cfg
        // override the active members, but here zoo.cfg only says which servers are wanted.
        self.known_configs = Some(KnownConfigs {
            is_from_record: false,
            is_edited: false,
            is_record_corrupt,
            ..known
        });
        active
    }

    /// Parses `oxkeeper.discardMembership`: the configuration version of the record to ignore.
    fn discarded_version(&mut self) -> Option<u64> {
        let text = self.get(rows::DISCARD_MEMBERSHIP).filter(|text| !text.is_empty())?;
        let origin = self.origin(rows::DISCARD_MEMBERSHIP);
        let version = u64::from_str_radix(text.trim_start_matches("0x"), 16).ok();
        match version {
            Some(_) => self.warn(format!(
                "{origin}: oxkeeper.discardMembership can lose acknowledged writes; remove it as \
                 soon as the ensemble serves"
            )),
            None => self.problems.push(format!(
                "{origin}: invalid oxkeeper.discardMembership {text:?}; expected the hexadecimal \
                 version that the health check `membership` prints"
            )),
        }
        version
    }

    /// Warns about options that need `oxkeeper.autoReconfig` if that is off.
    pub(super) fn check_membership_options(&mut self) {
        let is_used = self.is_set_explicitly(rows::ENSEMBLE_SIZE_FILE)
            || self.is_set_explicitly(rows::DISCARD_MEMBERSHIP);
        if is_used && !self.get(rows::AUTO_RECONFIG) {
            self.warn(format!(
                "{}: oxkeeper.ensembleSizeFile and oxkeeper.discardMembership have no effect \
                 without oxkeeper.autoReconfig=true",
                self.file.display()
            ));
        }
    }
}
