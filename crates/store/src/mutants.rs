//! The functions of `rules.rs`, each of which breaks its rule while a test has selected its mutant.
//! This module replaces that one in builds with debug assertions; see `docs/internals/testing.md`.

#[path = "rules.rs"]
mod intact;

use crate::recovery::Tail;
use oxkeeper_proto::mutant::is;
use oxkeeper_proto::{Mutant, Zxid};

pub(crate) fn is_written_anew(tail: &Tail, has_records: bool, was_closed: bool) -> bool {
    intact::is_written_anew(tail, has_records, was_closed || is(Mutant::PageCacheTrusted))
}

pub(crate) fn is_beyond(snapshot: Zxid, end: Zxid) -> bool {
    !is(Mutant::SnapshotNotCut) && intact::is_beyond(snapshot, end)
}
