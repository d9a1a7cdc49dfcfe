//! The definitions of all options, in a file for each subject.
//!
//! An option is defined once, by a row of `options!`:
//!
//! ```text
//! /// What the option does. This is the text of the manual.
//! "snapCount" as SNAP_COUNT: i64 => {
//!     scope: FileOrProperty, kind: ANY_JAVA_INT, default: "100000", unit: "transactions",
//!     status: Supported(ByKey),
//! }
//! ```
//!
//! The fields are those of [`OptionRow`], in this order: `scope`, `kind`, the optional `default`,
//! `unit`, `guide_title`, `secure_when` and `widens_if_written`, and `status`. Most options only
//! fill a field of the configuration, and have a setter: `Supported(Set(|c, v| ...))`. Code that
//! needs an option for more than that names its [`Key`], the constant after `as`.
//!
//! The compiler checks that rows and keys match. `ByKey` without a key is an error, and so is a key
//! whose type does not fit the row. A key that no code uses is reported as dead code.
//!
//! Every key store and trust store has the options `password`, `passwordPath` and `type`. After a
//! row, `password_and_type("ssl.keyStore", "key store")` adds these three, with the given prefix
//! and the store's name in the manual.
//!
//! In a setter, `c` is the `ServerConfig`, `m` the `MemberOptions`, and `v` the parsed value.

/// Defines the `SECTION` of a file, and a constant for each key.
macro_rules! options {
    (
        title: $title:literal,
        introduction: $introduction:literal,
        $(
            $(#[doc = $effect:literal])+ $name:literal $(as $key:ident: $type:ty)? => $fields:tt
            $(password_and_type($prefix:literal, $store:literal))?
        )*
    ) => {
        pub(super) const SECTION: Section = Section {
            title: $title,
            introduction: $introduction,
            rows: &[$(
                options!(@row $name, concat!($($effect),+).trim_ascii_start(), $fields)
                    // The argument says whether the row has a key: `stringify!` gives "" without
                    // one.
                    .assert_readable(!stringify!($($key)?).is_empty()),
                $(
                    tls_row(concat!($prefix, ".password"), Secret,
                        concat!("The password of the ", $store, ".")),
                    tls_row(concat!($prefix, ".passwordPath"), Path,
                        concat!("A file that contains the password of the ", $store, ".")),
                    tls_row(concat!($prefix, ".type"), Text,
                        concat!("The format of the ", $store, ".")),
                )?
            )*],
        };
        $($(pub(crate) const $key: Key<$type> =
            Key::from_row(options!(@row $name, "", $fields));)?)*
    };
    (@row $name:literal, $effect:expr, {
        scope: $scope:expr, kind: $kind:expr,
        $(default: $default:literal,)? $(unit: $unit:literal,)?
        $(guide_title: $guide_title:literal,)? $(secure_when: $secure_when:ident,)?
        $(widens_if_written: $widens:literal,)?
        status: $status:expr,
    }) => {
        OptionRow {
            $(default: $default,)?
            $(unit: $unit,)?
            $(guide_title: Some($guide_title),)?
            $(secure_when: Some(SecureWhen::$secure_when),)?
            $(widens_if_written: $widens,)?
            ..OptionRow::new($name, $effect, $scope, $kind, $status)
        }
    };
}

mod access;
mod admin;
mod certificate_ids;
mod client_tls;
mod clients;
mod common;
mod java;
mod logging;
mod members;
mod metrics;
mod nodes;
mod quorum_security;
mod replication;
mod sasl;
mod storage;

pub(crate) use access::*;
pub(crate) use admin::*;
pub(crate) use certificate_ids::*;
pub(crate) use client_tls::*;
pub(crate) use clients::*;
pub(crate) use common::*;
pub(crate) use logging::*;
pub(crate) use members::*;
pub(crate) use metrics::*;
pub(crate) use nodes::*;
pub(crate) use quorum_security::*;
pub(crate) use replication::*;
pub(crate) use sasl::*;
pub(crate) use storage::*;

use std::path::PathBuf;

use crate::key::Key;
use crate::table::Reader::{ByKey, ByTls, Set};
use crate::table::Scope::{BareProperty, File, FileOrEitherProperty, FileOrProperty};
use crate::table::Status::{EnsembleOnly, Ignored, Supported, Unsupported, UnsupportedSecurity};
use crate::table::{OptionRow, SecureWhen};
use crate::value::Kind::{
    self, Bool, Choice, Class, Host, HoursOrDuration, Int, JavaInt, List, Path, Real, Secret,
    StrictBool, Text, YesNo, ZeroOrInt,
};
use crate::{SnapshotCompression, ZooKeeperVersion};

/// The options of one file, which are a section of the manual.
pub(crate) struct Section {
    pub title: &'static str,
    pub introduction: &'static str,
    pub rows: &'static [OptionRow],
}

/// All options, in the order of the manual.
pub(crate) static SECTIONS: &[Section] = &[
    common::SECTION,
    clients::SECTION,
    storage::SECTION,
    nodes::SECTION,
    members::SECTION,
    replication::SECTION,
    access::SECTION,
    sasl::SECTION,
    client_tls::SECTION,
    certificate_ids::SECTION,
    quorum_security::SECTION,
    admin::SECTION,
    metrics::SECTION,
    logging::SECTION,
    java::SECTION,
];

/// Returns the row of an option that the TLS library reads.
const fn tls_row(name: &'static str, kind: Kind, effect: &'static str) -> OptionRow {
    OptionRow::new(name, effect, FileOrProperty, kind, Supported(ByTls))
}

/// Returns the path in `java.security.auth.login.config`. Java also accepts a `file:` URL, and a
/// leading `=` (as in `-Dname==path`), which tells it to read no other JAAS file.
fn jaas_path(text: &str) -> PathBuf {
    let text = text.strip_prefix('=').unwrap_or(text);
    text.strip_prefix("file://").or_else(|| text.strip_prefix("file:")).unwrap_or(text).into()
}

/// An integer that Java reads with `Integer.parseInt`, as it does for zoo.cfg keys: decimal only.
const fn int(min: i64, max: i64) -> Kind {
    Int { min, max }
}

/// A property read with `Integer.getInteger` or `Long.getLong`: also `0x10`, `#10`, `010`.
const fn java_int(min: i64, max: i64) -> Kind {
    JavaInt { min, max }
}

const PORT: Kind = int(0, 65535);
const ANY_INT: Kind = int(i32::MIN as i64, i32::MAX as i64);
const ANY_JAVA_INT: Kind = java_int(i32::MIN as i64, i32::MAX as i64);
/// A system property that accepts 0 or any positive Java `int`.
const COUNT: Kind = java_int(0, i32::MAX as i64);
const POSITIVE: Kind = java_int(1, i32::MAX as i64);
/// A system property that accepts any Java `long`.
const LONG: Kind = java_int(i64::MIN, i64::MAX);

// Explanations of why an option is ignored or unsupported, for the manual and the log.
const OBSERVERS_SYNC: &str = "Observers always write logs and snapshots, so that they can sync \
                              incrementally after a restart.";
const NO_DELAY: &str = "TCP_NODELAY is always on.";
const OWN_THREADS: &str =
    "Oxkeeper uses client I/O threads (oxkeeper.reactors) and one log thread instead.";
const NO_NETTY: &str = "Oxkeeper does not use Netty.";
const JVM_ONLY: &str = "Oxkeeper has no JVM.";
const OWN_TICKETS: &str = "Tickets are obtained and renewed with the keytab.";
const CLIENT_ONLY: &str =
    "This is a client option; the scripts pass JVMFLAGS to both client and server.";
const LOGS_TO_STDERR: &str = "There is no trace log.";
const OWN_ADDRESSES: &str =
    "All addresses of a server are tried, 250 ms apart for elections and 1 s apart for the leader.";
const NEVER_BLOCKS: &str = "All sockets are non-blocking.";
const OWN_CHAIN: &str = "Oxkeeper has no request processor chain.";
const OWN_LOG: &str = "Configure logging with `root.logger`, `log.dir` and `log.file`.";
const TEST_ONLY: &str = "Only ZooKeeper's tests use it.";
const UNREAD_REQUESTS: &str =
    "Throttled requests stay unread in the socket and are dropped when it closes.";
const OWN_BATCHES: &str = "Writes that arrive during an fsync are batched into the next one.";
const NO_DEAD_WATCHERS: &str = "Dead watchers are removed at once.";
const NO_REPLY_CACHE: &str = "There is no response cache: encoding is faster than a lookup.";
const ONE_LEVEL: &str = "Set the level with root.logger.";
const ALWAYS_RELOADS: &str = "Changed certificates are always reloaded.";
const NO_CRL: &str = "CRLs are not fetched from distribution points; remove the option, and set \
                      ssl.revocationList.location or ssl.quorum.revocationList.location to a CRL \
                      file.";
const NO_OCSP: &str = "OCSP is not supported; remove the option, and use short-lived certificates.";
const OWN_PATH_STATS: &str =
    "Use the four-letter command `busy`, `oxkeeper cli top` or the console.";

/// The largest tickTime whose default session timeouts (2 and 20 ticks) still fit Java's int.
const MAX_TICK_TIME_MS: i64 = i32::MAX as i64 / 20;
