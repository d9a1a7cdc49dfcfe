//! The file names of a data directory, read exactly as Java reads them.
//!
//! Java splits a name at its dots into kind and zxid, and ignores the rest. So `log.5.bak` is a log
//! to Java, and `snapshot.5.tmp` a snapshot. Names of our own therefore begin with `oxkeeper.`

use oxkeeper_proto::zxid::Zxid;

/// The directory below dataDir and dataLogDir that holds the files.
pub const VERSION_DIRECTORY: &str = "version-2";
/// The highest epoch that a member has accepted.
pub const ACCEPTED_EPOCH: &str = "acceptedEpoch";
/// The epoch of a member's history.
pub const CURRENT_EPOCH: &str = "currentEpoch";
/// A member's server id, beside `version-2`.
pub const MY_ID: &str = "myid";
/// The copy of the dynamic configuration.
pub const MEMBERS: &str = "oxkeeper.members";
/// The prefix of every name that Java must ignore.
pub const OXKEEPER_PREFIX: &str = "oxkeeper.";
/// The lock of a running server.
pub const LOCK: &str = "oxkeeper.lock";
/// A file that reserves disk space, and is removed to free that space when the disk is full.
pub const RESERVE: &str = "oxkeeper.reserve";
/// Says that the last log was closed, or fsynced up to some offset.
pub const CLEAN_MARKER: &str = "oxkeeper.clean";
/// A member's checksummed epochs and last committed zxid ([`crate::format::epoch_record`]).
pub const EPOCH_RECORD: &str = "oxkeeper.epochs";
/// Describes a restored state until a server has served it ([`crate::restore_marker`]).
pub const RESTORE_MARKER: &str = "oxkeeper.restored";
/// What a continuous backup must contain ([`crate::format::backup_record`]).
pub const BACKUP_RECORD: &str = "oxkeeper.backup";
/// Identifies the log directory that belongs to a data directory ([`crate::txn_log::directory`]).
pub const LOG_DIRECTORY: &str = "oxkeeper.logdir";
/// The session log, beside the transaction logs ([`crate::session_log`]).
pub const SESSIONS: &str = "oxkeeper.sessions";
/// The session log before the last rotation.
pub const OLD_SESSION_LOG: &str = "oxkeeper.sessions.old";
/// The key of secret session passwords ([`crate::session_key`]).
pub const SESSION_KEY: &str = "oxkeeper.key";
/// A copy of the torn tail that startup has last removed from a log, kept for the operator.
pub const TORN_TAIL: &str = "oxkeeper.torn";
/// The prefix of the complete copy of a log, until that copy has replaced the log.
pub const LOG_COPY_PREFIX: &str = "oxkeeper.copy.";
/// The prefix of unfinished files, which the next start removes.
pub const TEMPORARY_PREFIX: &str = "oxkeeper.tmp.";
/// The preallocated file that becomes the next log.
pub const NEXT_LOG: &str = "oxkeeper.tmp.next-log";
/// The file that the log writes to test whether a full disk has space again.
pub const SPACE_PROBE: &str = "oxkeeper.tmp.trial";
/// The temporary file for the part of a snapshot that a slow learner has not received yet. It is
/// unlinked as soon as it is open.
pub const SPILL: &str = "oxkeeper.tmp.spill";
/// The prefix of *staged* files: a new snapshot and logs that are to replace the current ones, and
/// that recovery ignores until then.
pub const STAGED_PREFIX: &str = "oxkeeper.tmp.staged.";
/// The plan to install the staged history. Once it exists, that history replaces the old one.
pub const ADOPTION_PLAN: &str = "oxkeeper.adopting";
/// The prefix of files that are no longer part of the history.
pub const ASIDE_PREFIX: &str = "oxkeeper.aside.";
/// The prefix of a snapshot of the in-memory tree that a server saves when it exits with lost or
/// corrupt files. Startup never loads it.
pub const RESCUE_PREFIX: &str = "oxkeeper.rescue.";
/// The prefix of a file that names the `dataDir` of a rescue snapshot outside that directory.
pub const RESCUE_ORIGIN_PREFIX: &str = "oxkeeper.origin.";

/// The compression of a snapshot, which is the last part of its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// None (CHECKED in Java).
    #[default]
    None,
    /// gzip.
    Gz,
    /// The blocks of snappy-java's SnappyOutputStream.
    Snappy,
}

impl Compression {
    /// The end of the file name.
    pub const fn extension(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gz => ".gz",
            Self::Snappy => ".snappy",
        }
    }

    /// Reads `zookeeper.snapshot.compression.method`. Like Java, takes an unknown value for none.
    pub fn from_method(method: &str) -> Self {
        if method.eq_ignore_ascii_case("gz") {
            Self::Gz
        } else if method.eq_ignore_ascii_case("snappy") {
            Self::Snappy
        } else {
            Self::None
        }
    }

    /// Returns the compression of a file by its name.
    pub fn from_file_name(name: &str) -> Self {
        match name.trim_end_matches('.').rsplit_once('.') {
            Some((_, last)) => Self::from_method(last),
            None => Self::None,
        }
    }
}

/// Returns `log.<zxid>`.
pub fn log_name(first: Zxid) -> String {
    format!("log.{first:x}")
}

/// Returns `snapshot.<zxid>` with the ending of the compression.
pub fn snapshot_name(zxid: Zxid, compression: Compression) -> String {
    format!("snapshot.{zxid:x}{}", compression.extension())
}

/// Adds a suffix to the name of a snapshot. The compression stays last, where Java looks for it.
pub(crate) fn with_suffix(snapshot: &str, suffix: &str) -> String {
    let compression = Compression::from_file_name(snapshot).extension();
    let plain = snapshot.strip_suffix(compression).unwrap_or(snapshot);
    format!("{plain}{suffix}{compression}")
}

/// Returns the name of a snapshot that is staged to replace the history.
pub(crate) fn staged_snapshot_name(zxid: Zxid) -> String {
    format!("{STAGED_PREFIX}{}", snapshot_name(zxid, Compression::None))
}

/// Returns the zxid in the name of a log; `None` for names that Java does not take for a log.
pub fn log_zxid(name: &str) -> Option<Zxid> {
    zxid_of(name, "log")
}

/// Returns the zxid in the name of a snapshot; `None` for names that Java does not take for a
/// snapshot.
pub fn snapshot_zxid(name: &str) -> Option<Zxid> {
    zxid_of(name, "snapshot")
}

/// Returns whether a log has the name that a server would give it, without a suffix like `.bak`.
pub fn is_standard_log_name(name: &str) -> bool {
    standard_log_zxid(name).is_some()
}

/// Returns the zxid in the name of a log, if that is a [standard name](is_standard_log_name).
pub(crate) fn standard_log_zxid(name: &str) -> Option<Zxid> {
    log_zxid(name).filter(|zxid| name == log_name(*zxid))
}

/// Returns the name of the log that a file is the complete copy of.
pub fn copied_log(name: &str) -> Option<&str> {
    name.strip_prefix(LOG_COPY_PREFIX).filter(|log| is_standard_log_name(log))
}

/// Returns whether a snapshot has a name that servers give to finished ones.
pub fn is_standard_snapshot_name(name: &str) -> bool {
    snapshot_zxid(name)
        .is_some_and(|zxid| name == snapshot_name(zxid, Compression::from_file_name(name)))
}

/// Returns `oxkeeper.aside.<name>.<label>`.
pub(crate) fn aside_name(name: &str, label: &str) -> String {
    format!("{ASIDE_PREFIX}{name}.{label}")
}

/// Returns the zxid in the name of a log or snapshot.
pub fn data_file_zxid(name: &str) -> Option<Zxid> {
    log_zxid(name).or_else(|| snapshot_zxid(name))
}

/// Splits `oxkeeper.aside.<name>.<label>`. Other names have no label.
pub fn split_aside_label(name: &str) -> (&str, Option<&str>) {
    let parts = name.strip_prefix(ASIDE_PREFIX).and_then(|rest| rest.rsplit_once('.'));
    parts.map_or((name, None), |(name, label)| (name, Some(label)))
}

/// Returns the index of the first log, in order, that can hold a zxid after `base`.
pub(crate) fn first_needed_log_index(logs: impl Iterator<Item = Zxid>, base: Zxid) -> usize {
    // The first needed log is the last one that begins at or before the zxid after `base`. A log
    // that begins exactly at that zxid makes the previous log unnecessary.
    logs.take_while(|log| *log <= base.next()).count().saturating_sub(1)
}

fn zxid_of(name: &str, kind: &str) -> Option<Zxid> {
    let mut pieces = name.split('.');
    if pieces.next() != Some(kind) {
        return None;
    }
    i64::from_str_radix(pieces.next()?, 16).ok().filter(|zxid| *zxid >= 0).map(Zxid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_parsed_as_in_zookeeper() {
        let cases = [
            ("log.1", Some(1)),
            ("log.100000001", Some(0x1_0000_0001)),
            ("log.1.bak", Some(1)),
            ("log.FF", Some(255)),
            ("log.", None),
            ("log", None),
            ("log..5", None),
            ("log.x", None),
            ("log.ffffffffffffffff", None),
            ("logs.1", None),
            ("snapshot.1", None),
            ("oxkeeper.tmp.log.1", None),
        ];
        for (name, zxid) in cases {
            assert_eq!(log_zxid(name), zxid.map(Zxid), "{name}");
        }
        for (name, plain) in
            [("log.ff", true), ("log.FF", false), ("log.0ff", false), ("log.ff.gz", false)]
        {
            assert_eq!(is_standard_log_name(name), plain, "{name}");
        }
        for (name, plain) in [
            ("snapshot.0", true),
            ("snapshot.0.gz", true),
            ("snapshot.a.snappy", true),
            ("snapshot.a.tmp", false),
        ] {
            assert_eq!(is_standard_snapshot_name(name), plain, "{name}");
        }
        assert_eq!(Compression::from_file_name("snapshot.5.gz"), Compression::Gz);
        assert_eq!(Compression::from_file_name("snapshot.5.snappy"), Compression::Snappy);
        assert_eq!(Compression::from_file_name("snapshot.5.tmp"), Compression::None);
        assert_eq!(Compression::from_file_name("snapshot.5"), Compression::None);
    }
}
