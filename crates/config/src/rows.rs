//! The rows of the table of options, in a file for each subject.

mod admin;
mod client_security;
mod general;
mod quorum_security;

use super::table::{OptionRow, Place, Status, in_build};
use super::value::Kind;
use std::path::PathBuf;

/// All options, in the order of the manual.
pub(super) const ROWS: [&[OptionRow]; 4] = [
    general::GENERAL,
    client_security::CLIENT_SECURITY,
    quorum_security::QUORUM_SECURITY,
    admin::ADMIN,
];

pub(super) const fn row(
    name: &'static str,
    place: Place,
    kind: Kind,
    default: &'static str,
    unit: &'static str,
    effect: &'static str,
    status: Status,
) -> OptionRow {
    OptionRow { name, place, kind, default, unit, effect, status }
}

pub(super) use Kind::{
    Bool, Class, Host, HoursOrDuration, Int, JavaInt, List, Path, Real, Secret, StrictBool, Text,
    YesNo,
};
pub(super) use Place::{BareProperty, File, FileOrEitherProperty, FileOrProperty};
pub(super) use Status::{EnsembleOnly, Ignored, KnownNotYet, Protective, Supported};

/// The path of the JAAS file. Java takes a URL, too, and a second `=` in front says that no other
/// file counts.
pub(super) fn jaas_path(text: &str) -> PathBuf {
    let text = text.strip_prefix('=').unwrap_or(text);
    text.strip_prefix("file://").or_else(|| text.strip_prefix("file:")).unwrap_or(text).into()
}

/// `Integer` of Java: zoo.cfg keys, decimal only.
pub(super) const fn int(min: i64, max: i64) -> Kind {
    Int { min, max }
}

/// A property read with `Integer.getInteger` or `Long.getLong`: also `0x10`, `#10`, `010`.
pub(super) const fn java_int(min: i64, max: i64) -> Kind {
    JavaInt { min, max }
}

pub(super) const PORT: Kind = int(0, 65535);
pub(super) const ANY_INT: Kind = int(i32::MIN as i64, i32::MAX as i64);
pub(super) const ANY_JAVA_INT: Kind = java_int(i32::MIN as i64, i32::MAX as i64);
pub(super) const COUNT: Kind = java_int(0, i32::MAX as i64);
pub(super) const POSITIVE: Kind = java_int(1, i32::MAX as i64);
pub(super) const LONG: Kind = java_int(i64::MIN, i64::MAX);

pub(super) const OBSERVERS_SYNC: &str =
    "Observers always write a log and snapshots: after a restart they need only what they missed.";
pub(super) const NO_DELAY: &str = "TCP_NODELAY is always on.";
pub(super) const OWN_THREADS: &str =
    "Threads here are the reactors (oxkeeper.reactors) and one log thread.";
pub(super) const NO_NETTY: &str = "There is one network layer, and it is not Netty.";
pub(super) const JVM_ONLY: &str = "There is no JVM here.";
pub(super) const OWN_TICKETS: &str = "Tickets are got with the keytab when they are needed.";
pub(super) const CLIENT_ONLY: &str =
    "A client's option; scripts share JVMFLAGS between client and server.";
pub(super) const LOGS_TO_STDERR: &str = "There is no trace log.";
pub(super) const OWN_ADDRESSES: &str = "All addresses of a server are tried: for elections a \
                                        quarter of a second apart, for a leader a second.";
pub(super) const NEVER_BLOCKS: &str = "Sockets never block here.";
pub(super) const OWN_CHAIN: &str = "There are no chains of processors here.";
pub(super) const OWN_LOG: &str = "The log goes where `root.logger`, `log.dir` and `log.file` say.";
pub(super) const TEST_ONLY: &str = "Only Java's own tests use it.";

/// The largest tickTime whose default session timeouts (2 and 20 ticks) still fit Java's int.
pub const MAX_TICK_TIME_MS: i64 = i32::MAX as i64 / 20;
