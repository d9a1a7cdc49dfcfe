//! The file [`names::RESTORE_MARKER`], which `oxkeeper restore` leaves beside its snapshot.
//!
//! It has the line `oxkeeper.restored 1`, one line per value, and an Adler-32 checksum. Zxids and
//! hashes are hexadecimal. Unknown keys are ignored.
//!
//! | key | value |
//! |---|---|
//! | `zxid` | the restore point; the marker is void once the history ends elsewhere |
//! | `time` | the time of the state, in milliseconds since 1970 |
//! | `replaced_epoch` | the highest epoch of the replaced directories |
//! | `bump` | who raises the epoch: `never`, `leader` or `always` |
//! | `begin` | zxid and hash of an epoch's first transaction in the source |

use crate::disk::atomic_file::write_atomically;
use crate::disk::stored::{checked_text, checksum};
use crate::disk::{Disk, DiskRef, Stored};
use crate::format::epoch_record::{parse_milestone, parse_zxid};
use crate::names;
use oxkeeper_proto::{Bump, EpochStarts, RestoreMarker};
use std::io;
use std::path::Path;

const HEADER_LINE: &str = "oxkeeper.restored 1";

/// Reads the marker in a `version-2` directory.
pub fn read(disk: &dyn Disk, directory: &Path) -> Stored<RestoreMarker> {
    Stored::read(disk, &directory.join(names::RESTORE_MARKER), parse)
}

/// Replaces the marker atomically and durably.
pub(crate) fn write(disk: &DiskRef, directory: &Path, marker: &RestoreMarker) -> io::Result<()> {
    write_atomically(disk, directory, names::RESTORE_MARKER, to_text(marker).as_bytes())
}

fn parse(bytes: &[u8]) -> Option<RestoreMarker> {
    let mut lines = checked_text(bytes)?.lines();
    if lines.next() != Some(HEADER_LINE) {
        return None;
    }

    let mut marker = RestoreMarker::default();
    let mut source_starts = Vec::new();
    for line in lines {
        match line.split_once(' ')? {
            ("zxid", zxid) => marker.zxid = parse_zxid(zxid)?,
            ("time", time_ms) => marker.time_ms = Some(time_ms.parse().ok()?),
            ("replaced_epoch", epoch) => marker.replaced_epoch = epoch.parse().ok()?,
            ("bump", "leader") => marker.bump = Bump::Leader,
            ("bump", "always") => marker.bump = Bump::Always,
            ("begin", value) => source_starts.push(parse_milestone(value)?),
            _ => {}
        }
    }

    marker.source_starts = EpochStarts::new(source_starts);
    Some(marker)
}

fn to_text(marker: &RestoreMarker) -> String {
    let bump = match marker.bump {
        Bump::Never => "never",
        Bump::Leader => "leader",
        Bump::Always => "always",
    };

    let mut lines = vec![HEADER_LINE.to_owned(), format!("zxid {:x}", marker.zxid)];
    lines.extend(marker.time_ms.map(|time_ms| format!("time {time_ms}")));
    lines.push(format!("replaced_epoch {}", marker.replaced_epoch));
    lines.push(format!("bump {bump}"));
    for begin in marker.source_starts.list() {
        lines.push(format!("begin {:x} {:016x}", begin.zxid, begin.mark.0));
    }

    let body = lines.join("\n");
    format!("{body}\n{}\n", checksum(&body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::{Mark, Milestone, Zxid};

    #[test]
    fn the_marker_round_trips_and_detects_corruption() {
        for (bump, time_ms) in [(Bump::Never, None), (Bump::Leader, Some(7)), (Bump::Always, None)]
        {
            let marker = RestoreMarker {
                zxid: Zxid::new(2, 9),
                source_starts: EpochStarts::new(vec![Milestone { zxid: Zxid(1), mark: Mark(5) }]),
                time_ms,
                replaced_epoch: 12,
                bump,
            };
            let text = to_text(&marker).into_bytes();
            assert_eq!(parse(&text), Some(marker));

            for at in 0..text.len() {
                let mut changed = text.clone();
                changed[at] ^= 1;
                assert_eq!(parse(&changed), None, "byte {at}");
                assert_eq!(parse(&text[..at]), None, "{at} bytes");
            }
        }
    }
}
