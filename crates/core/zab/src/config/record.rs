//! `oxkeeper.members`, the membership record: a copy of the ensemble configuration in the data
//! directory. The files next to zoo.cfg may be read-only, or be reset with a container, and an
//! acknowledged reconfiguration must survive that.
//!
//! The record overrides those files only if it recognises them, by checksum, as superseded
//! versions. An operator can therefore still write a new server list, and a copied data directory
//! does not carry its servers into another ensemble. ZooKeeper ignores the record.
//!
//! It also stores the real hosts of servers whose lines have a wildcard address, which the other
//! files lose.

use crate::config::quorum::Sid;
use crate::config::{Config, ConfigError};
use std::num::ParseIntError;
use std::str::FromStr;

/// The maximum number of superseded configurations to remember.
const MAX_SUPERSEDED: usize = 64;
/// The lowest version that an ensemble gives a configuration: the start of epoch 1. A lower number
/// in the name of a dynamic file, such as a date, is an operator's.
const MIN_ASSIGNED_VERSION: u64 = 1 << 32;
const HEAD: &str = "# The configuration of the ensemble, as Oxkeeper keeps it beside the history. \
                    It counts while the files beside zoo.cfg are older.\n";
const SUPERSEDED: &str = "superseded=";
/// The prefix of the lines that store real hosts for wildcard addresses. These lines precede the
/// `superseded=` line, where a reader that does not know them skips them.
const RESOLVED: &str = "reached.";
const PROPOSED: &str = "[proposed]\n";
const CHECKSUM: &str = "checksum=";

/// The record, as it is on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipRecord {
    /// Checksums of the earlier files next to zoo.cfg, the latest last.
    superseded: Vec<u64>,
    active: Config,
    proposed: Option<Config>,
    /// `active` with the hosts that were last known in place of its wildcards.
    resolved: Config,
}

/// The configurations that a member knows at its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownConfigs {
    /// The active configuration.
    pub active: Config,
    /// The last proposed configuration, if it is later.
    pub last_seen: Option<Config>,
    /// The membership record that the server updates from now on.
    pub copy: MembershipRecord,
    /// Whether the record was later than the files next to zoo.cfg.
    pub is_from_record: bool,
    /// Whether an operator has edited those files: the record does not recognise them, and they are
    /// neither later than it nor left over from before it. They then override the configuration in
    /// `/zookeeper/config`.
    pub is_edited: bool,
    /// Whether the record exists but is corrupt. It may have been later than those files.
    pub is_record_corrupt: bool,
}

/// Why the text of a [`MembershipRecord`] cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorruptMembershipRecord {
    /// The text ends before its checksum line.
    #[error("the file is truncated")]
    Truncated,
    /// Its checksum does not match.
    #[error("checksum mismatch")]
    WrongChecksum,
    /// The list of superseded files is missing.
    #[error("the list of superseded files is missing")]
    NoFileList,
    /// An entry of that list is not a number.
    #[error("{0}")]
    BadFileList(ParseIntError),
    /// A configuration in it is invalid.
    #[error("{0}")]
    BadConfig(ConfigError),
}

/// Reads what [`MembershipRecord::to_text`] has written.
impl FromStr for MembershipRecord {
    type Err = CorruptMembershipRecord;

    fn from_str(text: &str) -> Result<Self, CorruptMembershipRecord> {
        let (text, checksum) =
            text.rsplit_once(CHECKSUM).ok_or(CorruptMembershipRecord::Truncated)?;
        if u64::from_str_radix(checksum.trim_end(), 16) != Ok(checksum_of(text)) {
            return Err(CorruptMembershipRecord::WrongChecksum);
        }

        let (before, rest) = text.split_once(&format!("\n{SUPERSEDED}")).unwrap_or_default();
        let (head, configs) = rest.split_once('\n').ok_or(CorruptMembershipRecord::NoFileList)?;
        let resolved: Vec<&str> =
            before.lines().filter_map(|line| line.strip_prefix(RESOLVED)).collect();
        let superseded = head
            .split_terminator(',')
            .map(|sum| u64::from_str_radix(sum, 16))
            .collect::<Result<_, _>>();
        let (active, proposed) = configs
            .split_once(PROPOSED)
            .map_or((configs, None), |(first, second)| (first, Some(second)));

        let config = |text: &str| Config::parse(text).map_err(CorruptMembershipRecord::BadConfig);
        let active = config(active)?;
        Ok(Self {
            superseded: superseded.map_err(CorruptMembershipRecord::BadFileList)?,
            resolved: active.with_hosts_from(&[&config(&resolved.join("\n"))?]),
            active,
            proposed: proposed.map(config).transpose()?,
        })
    }
}

impl MembershipRecord {
    /// The name of the file in the snapshot directory.
    pub const NAME: &str = "oxkeeper.members";

    /// Returns the first record of a member, from the files next to zoo.cfg.
    pub fn new(active: Config) -> Self {
        Self { superseded: Vec::new(), resolved: active.clone(), active, proposed: None }
    }

    /// Returns a configuration with the hosts that were last known in place of its wildcards.
    pub fn with_known_hosts(&self, config: &Config) -> Config {
        config.with_hosts_from(&[&self.resolved])
    }

    /// Returns whether a list has the active members, groups and weights, whatever its version.
    pub fn has_members_of(&self, list: &Config) -> bool {
        Config { version: self.resolved.version, ..self.with_known_hosts(list) } == self.resolved
    }

    /// Returns the active configuration, and then the proposed one if there is one.
    pub fn configs(&self) -> impl Iterator<Item = &Config> {
        [&self.active].into_iter().chain(&self.proposed)
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        let sums: Vec<String> = self.superseded.iter().map(|sum| format!("{sum:x}")).collect();
        let differing = self
            .resolved
            .members
            .iter()
            .filter(|(sid, member)| self.active.members.get(sid) != Some(member));
        let resolved: Vec<String> =
            differing.map(|(sid, member)| format!("{RESOLVED}server.{sid}={member}\n")).collect();
        let resolved = resolved.concat();

        let mut text =
            format!("{HEAD}{resolved}{SUPERSEDED}{}\n{}\n", sums.join(","), self.active.to_text());
        if let Some(proposed) = &self.proposed {
            text.push_str(&format!("{PROPOSED}{}\n", proposed.to_text()));
        }
        text.push_str(&format!("{CHECKSUM}{:x}\n", checksum_of(&text)));
        text
    }

    /// Records a proposed configuration. One that is not later than the active one withdraws an
    /// earlier proposal.
    pub fn propose(&mut self, config: &Config) {
        self.proposed = Some(config.clone()).filter(|config| config.version > self.active.version);
    }

    /// Records a configuration that is active. Files that contain the previous configuration count
    /// as superseded from now on.
    pub fn activate(&mut self, config: &Config) {
        let before = checksum_of(&self.active.to_text());
        self.supersede(before);
        self.active = config.clone();
        self.resolved = self.with_known_hosts(config);
        self.proposed.take_if(|proposed| proposed.version <= config.version);
    }

    /// Makes this record override `files` if they have a server in common.
    pub fn override_files(&mut self, files: &Config) {
        if self.resolved.shares_a_member(files) {
            self.supersede(checksum_of(&files.to_text()));
        }
    }

    /// Makes this record override the server list in `zoo.cfg.bak`. That is the list with which the
    /// server began, which may be from before the record. It has version 0, so only its content
    /// tells it from an edit.
    pub fn override_backup(&mut self, backup: &Config) {
        self.supersede(checksum_of(&backup.to_text()));
    }

    /// Remembers `files`, the checksum of a configuration, as superseded. The oldest checksums
    /// beyond the limit are forgotten.
    fn supersede(&mut self, files: u64) {
        self.superseded.retain(|sum| *sum != files);
        self.superseded.push(files);
        let surplus = self.superseded.len().saturating_sub(MAX_SUPERSEDED);
        self.superseded.drain(..surplus);
    }

    /// Returns whether `files` are from before this record: it knows them as superseded, or an
    /// ensemble has given them a lower version.
    pub fn outdates(&self, files: &Config) -> bool {
        let is_lower = (MIN_ASSIGNED_VERSION..self.active.version).contains(&files.version);
        let is_known = self.superseded.contains(&checksum_of(&files.to_text()));
        is_lower || (is_known && files.version < self.active.version)
    }

    /// Returns whether the configuration was active, and its transaction therefore committed, even
    /// if the history here ends before it.
    pub fn was_active(&self, config: &Config) -> bool {
        self.active.version == config.version
    }

    /// Determines the configurations at startup. `files` and `next` are the active and the proposed
    /// configuration in the files next to zoo.cfg, and `copy` is the record of an earlier run.
    ///
    /// If the record is later than the files and no longer lists this server, the server starts
    /// with the files as its active configuration, and the record's as the proposed one. It then
    /// needs a quorum of both. Otherwise removed servers with outdated files could form an ensemble
    /// of their own.
    pub fn begin(me: Sid, files: Config, next: Option<Config>, copy: Option<Self>) -> KnownConfigs {
        let sum = checksum_of(&files.to_text());
        let is_known = |copy: &Self| {
            copy.superseded.contains(&sum) || checksum_of(&copy.active.to_text()) == sum
        };

        // The recorded hosts are also used after an operator has edited the files, but not if the
        // files describe another ensemble, with no member in common.
        let earlier = copy
            .as_ref()
            .filter(|copy| is_known(copy) || copy.resolved.shares_a_member(&files))
            .map(|copy| copy.resolved.clone());
        let hosts: Vec<&Config> = [&files].into_iter().chain(&earlier).collect();

        let recorded_version = copy.as_ref().map(|copy| copy.active.version);
        let Some(mut copy) = copy.filter(is_known) else {
            // There is no record, or it does not recognise the files. Files with a higher version
            // come from a reconfiguration that the record has missed, under ZooKeeper or with a
            // full disk. A lower version that an ensemble can have assigned is an old file from
            // before the record, whose servers could found a second ensemble.
            let is_edited = recorded_version.is_some_and(|recorded| {
                files.version == recorded || files.version < recorded.min(MIN_ASSIGNED_VERSION)
            });
            let copy = Self { resolved: files.with_hosts_from(&hosts), ..Self::new(files.clone()) };

            // A crash can leave the file of a proposal that has become active since. The edited
            // files replace that configuration, although their name may give a lower version.
            let last_seen = next.filter(|next| !is_edited || Some(next.version) > recorded_version);
            return KnownConfigs {
                copy,
                active: files,
                last_seen,
                is_from_record: false,
                is_edited,
                is_record_corrupt: false,
            };
        };

        let latest = |one: Option<Config>, other: Option<Config>| {
            one.into_iter().chain(other).max_by_key(|config| config.version)
        };
        let mut last_seen = latest(copy.proposed.clone(), next);
        let is_from_record = copy.active.version > files.version;
        if is_from_record {
            // The files may be read-only or be reset with the container, so the next start may find
            // them again and must recognise them.
            copy.supersede(sum);
        } else {
            copy.active = files.clone();
        }
        copy.resolved = copy.active.with_hosts_from(&hosts);

        let mut active = copy.active.clone();
        if is_from_record && !active.members.contains_key(&me) {
            last_seen = latest(Some(active), last_seen);
            active = files;
        }
        KnownConfigs {
            active,
            last_seen,
            copy,
            is_from_record,
            is_edited: false,
            is_record_corrupt: false,
        }
    }
}

/// 64-bit FNV-1a.
fn checksum_of(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(version: u64, sids: &[i64]) -> Config {
        let lines: Vec<String> =
            sids.iter().map(|sid| format!("server.{sid}=h{sid}:1:2")).collect();
        Config::parse(&format!("{}\nversion={version:x}", lines.join("\n"))).unwrap()
    }

    /// What a start knows: the active version, the one seen, whether the record was used.
    fn begin(
        me: i64,
        files: Config,
        next: Option<Config>,
        copy: &MembershipRecord,
    ) -> (u64, Option<u64>, bool) {
        let copy = MembershipRecord::from_str(&copy.to_text()).unwrap();
        let known = MembershipRecord::begin(Sid(me), files, next, Some(copy));
        (known.active.version, known.last_seen.map(|config| config.version), known.is_from_record)
    }

    #[test]
    fn a_newer_membership_record_overrides_only_superseded_config_files() {
        let first = config(0, &[1, 2, 3]);
        let mut copy = MembershipRecord::new(first.clone());
        copy.propose(&config(0x10, &[3, 4, 5]));
        assert_eq!(begin(1, first.clone(), None, &copy), (0, Some(0x10), false));
        copy.activate(&config(0x10, &[3, 4, 5]));
        copy.activate(&config(0x20, &[3, 4, 5, 6]));
        assert_eq!(
            begin(3, first.clone(), None, &copy),
            (0x20, None, true),
            "files that never change"
        );
        assert_eq!(
            begin(3, config(0x10, &[3, 4, 5]), None, &copy),
            (0x20, None, true),
            "files that were written once"
        );
        assert_eq!(begin(3, config(0x20, &[3, 4, 5, 6]), None, &copy), (0x20, None, false));
        assert_eq!(
            begin(1, first.clone(), None, &copy),
            (0, Some(0x20), true),
            "a server that has left"
        );
        // An operator has written another list, or Java's server a later one; or this is another
        // ensemble.
        assert_eq!(begin(3, config(0, &[1, 2, 3, 4]), None, &copy), (0, None, false));
        assert_eq!(begin(3, config(0x30, &[3, 4]), None, &copy), (0x30, None, false));
        copy.propose(&config(0x30, &[3, 4]));
        assert_eq!(begin(3, first, Some(config(0x28, &[3])), &copy), (0x20, Some(0x30), true));
    }

    #[test]
    fn files_are_edited_if_the_record_neither_recognises_nor_precedes_them() {
        let mut copy = MembershipRecord::new(config(0, &[1, 2]));
        copy.activate(&config(0x20, &[1, 2, 3]));
        copy.propose(&config(0x30, &[1, 2, 3, 4]));

        for (files, is_edited) in [
            (config(0x20, &[1]), true),
            (config(0x11, &[1]), true),
            (config(0, &[1]), true),
            // Active, superseded, and activated without room for the record.
            (config(0x20, &[1, 2, 3]), false),
            (config(0, &[1, 2]), false),
            (config(0x30, &[1, 2, 3, 4]), false),
        ] {
            let known = MembershipRecord::begin(Sid(1), files.clone(), None, Some(copy.clone()));
            assert_eq!(known.is_edited, is_edited, "{files:?}");
            assert!(!MembershipRecord::begin(Sid(1), files, None, None).is_edited, "no record");
        }

        // As in ZooKeeper, the file of a pending configuration still counts.
        let with_next =
            |version| begin(1, config(0x11, &[1]), Some(config(version, &[1, 2])), &copy);
        assert_eq!(with_next(0x30), (0x11, Some(0x30), false));
        assert_eq!(with_next(0x20), (0x11, None, false));
    }

    #[test]
    fn a_lower_version_is_an_edit_only_if_no_ensemble_can_have_assigned_it() {
        let copy = MembershipRecord::new(config(0x2_0000_0005, &[1, 2, 3, 4, 5]));
        for (version, is_edited) in [
            (0, true),
            (0x2027_0103, true),
            (0xffff_ffff, true),
            (0x1_0000_0000, false),
            (0x2_0000_0004, false),
            (0x2_0000_0005, true),
            (0x2_0000_0006, false),
        ] {
            let files = config(version, &[1, 2, 3]);
            let known = MembershipRecord::begin(Sid(1), files, None, Some(copy.clone()));
            assert_eq!(known.is_edited, is_edited, "{version:x}");
        }
    }

    #[test]
    fn the_server_list_of_the_backup_is_superseded() {
        let first = config(0, &[1, 2, 3]);
        let mut copy = MembershipRecord::new(config(0x20, &[1, 2, 3, 4, 5]));
        assert_eq!(begin(1, first.clone(), None, &copy), (0, None, false));

        copy.override_backup(&first);
        assert_eq!(begin(1, first, None, &copy), (0x20, None, true));
        assert_eq!(begin(1, config(0, &[1, 2]), None, &copy), (0, None, false), "an edit");
    }

    #[test]
    fn known_hosts_survive_wildcard_addresses_and_restarts() {
        let with = |host: &str, more: &str| {
            Config::parse(&format!("server.1=a:1:2\nserver.2={host}:1:2\n{more}")).unwrap()
        };
        let first = with("b", "");
        let leader_config = with("0.0.0.0", "version=10");
        let mut copy = MembershipRecord::new(first.clone());
        copy.activate(&leader_config);
        let foreign = Config::parse("server.1=x:1:2\nserver.2=0:1:2").unwrap();
        for (files, host) in [
            (first.clone(), "b"),
            (leader_config.clone(), "b"),
            (with("0", "server.3=c:1:2"), "b"),
            (foreign, "0.0.0.0"),
        ] {
            let known = MembershipRecord::begin(
                Sid(1),
                files,
                None,
                Some(MembershipRecord::from_str(&copy.to_text()).unwrap()),
            );
            assert_eq!(
                known.copy.with_known_hosts(&known.active).members[&Sid(2)].addresses[0].host,
                host
            );
        }
        let text = copy.to_text();
        assert!(
            !text.split_once(SUPERSEDED).unwrap().1.contains(RESOLVED),
            "Oxkeeper 0.1.0 reads what follows the list of files"
        );
    }

    #[test]
    fn config_files_that_are_reset_at_each_start_stay_superseded() {
        let first = config(0, &[1, 2]);
        let mut copy = MembershipRecord::new(first.clone());
        for version in 1..500 {
            copy.activate(&config(version, &[1, 2]));
            if version % 50 == 0 {
                copy = MembershipRecord::begin(Sid(1), first.clone(), None, Some(copy)).copy;
            }
        }
        assert_eq!(begin(1, first, None, &copy), (499, None, true));
        assert_eq!(copy.superseded.len(), MAX_SUPERSEDED);
    }

    #[test]
    fn a_corrupt_membership_record_is_rejected() {
        let mut copy = MembershipRecord::new(config(1, &[1, 2]));
        copy.activate(&config(2, &[1]));
        copy.propose(&config(3, &[1, 2]));
        let text = copy.to_text();
        assert_eq!(MembershipRecord::from_str(&text), Ok(copy));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            // The line's end after the checksum says nothing.
            let is_refused =
                MembershipRecord::from_str(&String::from_utf8(bytes).unwrap()).is_err();
            assert!(is_refused || at + 1 == text.len(), "{at}");
            assert!(
                MembershipRecord::from_str(&text[..at]).is_err() || at + 1 == text.len(),
                "{at}"
            );
        }
    }
}
