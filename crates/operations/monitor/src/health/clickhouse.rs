//! Warns about `/keeper` znodes that were copied from ClickHouse Keeper.
//!
//! ClickHouse reads them to detect Keeper's protocol extensions. If they exist as real znodes, it
//! sends operations that this server does not answer as Keeper would, and retries forever. This
//! happens regardless of `oxkeeper.clickhouse.enabled`.

use oxkeeper_proto::clickhouse::FLAGS_PATH;

/// The znodes from which ClickHouse detects Keeper. It reads `/keeper/api_version` if the feature
/// flags are missing, so both must be deleted.
pub const KEEPER_ZNODES: [&str; 2] = [FLAGS_PATH, "/keeper/api_version"];

/// The remedy if any of [`KEEPER_ZNODES`] exists.
pub const REMEDY: &str = "delete the copied znodes with `oxkeeper cli deleteall /keeper`, and \
                          restart the ClickHouse servers that hang. oxkeeper.clickhouse.enabled \
                          has no effect while /keeper/feature_flags exists";

/// Returns the finding's message. `znodes` are those of [`KEEPER_ZNODES`] that exist.
#[must_use]
pub fn message(znodes: &[&str]) -> String {
    format!(
        "ClickHouse would hang because the tree contains {} from ClickHouse Keeper",
        znodes.join(" and ")
    )
}
