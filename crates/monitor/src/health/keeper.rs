//! The znodes by which ClickHouse recognises ClickHouse Keeper, and what is said about real ones.
//!
//! ClickHouse believes them on any server. It then sends operations that the server does not
//! answer as Keeper would, and repeats them for ever. This does not depend on
//! `oxkeeper.clickhouse.enabled`.

use oxkeeper_proto::keeper::FLAGS_PATH;

/// ClickHouse reads the second znode if the first is missing, so deleting the first is not enough.
pub const MARKS: [&str; 2] = [FLAGS_PATH, "/keeper/api_version"];

/// What to do about them.
pub const REMEDY: &str = "delete what was copied from Keeper with `oxkeeper cli deleteall \
                          /keeper`, and restart the ClickHouse servers that hang. \
                          oxkeeper.clickhouse.enabled has no effect while /keeper/feature_flags \
                          exists";

/// Says what is wrong with a tree that has these of [`MARKS`].
#[must_use]
pub fn text(marks: &[&str]) -> String {
    format!("ClickHouse would hang, because the tree has Keeper's {}", marks.join(" and "))
}
