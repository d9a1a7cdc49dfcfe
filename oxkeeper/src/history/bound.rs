//! Reads the options that take a zxid or a time, such as `--since` and `--at`.

use super::{json, text};
use crate::common::calendar::LocalZone;
use crate::common::{output, point_in_time};
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_history::Bound;
use oxkeeper_proto::Zxid;
use std::io::Write as _;
use std::ops::RangeInclusive;

/// Parses an option if it was given. For a local time, prints the assumed zone on standard error.
pub(super) fn parse(
    matches: &ArgMatches,
    option: &str,
    zxids: impl FnOnce() -> RangeInclusive<Zxid>,
) -> Result<Option<Bound>, Failure> {
    let Some(argument) = matches.get_one::<String>(option) else { return Ok(None) };
    let local = LocalZone::new();
    let bound = point_in_time::parse_bound(argument, &local, point_in_time::now_ms(), zxids)
        .map_err(|reason| {
            Failure::usage(format!("--{option} {}: {reason}", text::escape_line(argument)))
        })?;

    if let Bound::Time(time_ms) = bound
        && let Some(note) = point_in_time::assumed_zone_note(argument, time_ms, &local)
    {
        let line = if matches.get_flag("json") { json::remark(&note) } else { note };
        // Without standard error there is no way to report anything.
        let _ = writeln!(output::stderr(), "{line}");
    }
    Ok(Some(bound))
}
