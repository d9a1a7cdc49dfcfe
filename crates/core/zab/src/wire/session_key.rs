//! The data of SESSIONKEY packets, by which servers agree on the session key.
//!
//! A packet without data, before LEADERINFO, asks the learner for [`KeyReport`]s. The upstream
//! answers those with [`KeyAnnouncement`]s. Each has a fixed length, and its record comes last.

use crate::config::quorum::Sid;
use crate::wire::packet::{Packet, PacketKind};
use oxkeeper_proto::{KeyRecord, Reader, Write as _, Zxid};

/// Why a server keeps new sessions from getting secret passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// It runs ZooKeeper.
    Old,
    /// It was old a moment ago, so an old server may still be reconnecting.
    RecentlyOld,
    /// It has `oxkeeper.compatibleWith`.
    CompatibleWith,
    /// It is a member that has not joined.
    Absent,
    /// It has not stored the key.
    NotStored,
    /// It has started with protection off, so an old observer may still be reconnecting.
    Restarted,
}

/// What a server tells the leader about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyReport {
    pub sid: Sid,
    /// The server knows no session key. Its upstream reports that in its place.
    pub is_old: bool,
    pub has_compatible_with: bool,
    /// None of its clients can still hold a secret password.
    pub is_drained: bool,
    /// Whether `record` is durable.
    pub is_stored: bool,
    pub record: Option<KeyRecord>,
}

impl KeyReport {
    const BYTES: usize = 12 + KeyRecord::BYTES;

    pub(crate) fn old(sid: Sid) -> Self {
        Self {
            sid,
            is_old: true,
            has_compatible_with: false,
            is_drained: false,
            is_stored: false,
            record: None,
        }
    }

    /// Encodes a learner's own report, followed by those of its observers.
    pub(crate) fn to_packet(reports: &[Self]) -> Packet {
        let mut out = Vec::new();
        for report in reports {
            out.long(report.sid.0);
            out.boolean(report.is_old);
            out.boolean(report.has_compatible_with);
            out.boolean(report.is_drained);
            out.boolean(report.is_stored);
            write_record(&mut out, report.record);
        }
        Packet::with_data(PacketKind::SESSIONKEY, Zxid(-1), out.into())
    }

    /// Reads the complete reports of a packet.
    pub(crate) fn from_packet(packet: &Packet) -> Vec<Self> {
        let read = |bytes: &[u8; Self::BYTES]| {
            let mut r = Reader::new(bytes);
            Some(Self {
                sid: Sid(r.long().ok()?),
                is_old: r.boolean().ok()?,
                has_compatible_with: r.boolean().ok()?,
                is_drained: r.boolean().ok()?,
                is_stored: r.boolean().ok()?,
                record: KeyRecord::decode(r.rest()),
            })
        };
        let data = packet.data.as_deref().unwrap_or_default();
        data.as_chunks().0.iter().filter_map(read).collect()
    }
}

/// What the leader has concluded from the reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyAnnouncement {
    /// The server that keeps new sessions from getting secret passwords.
    pub blocker: Option<(Sid, Blocker)>,
    /// A server whose clients may still hold secret passwords.
    pub undrained: Option<Sid>,
    /// Whether every member has `oxkeeper.compatibleWith`.
    pub is_rollback_prepared: bool,
    pub record: Option<KeyRecord>,
}

impl KeyAnnouncement {
    pub(crate) fn to_packet(self) -> Packet {
        let mut out = Vec::new();
        out.push(self.blocker.map_or(u8::MAX, |(_, blocker)| blocker as u8));
        out.long(self.blocker.map_or(0, |(sid, _)| sid.0));
        out.boolean(self.undrained.is_some());
        out.long(self.undrained.map_or(0, |sid| sid.0));
        out.boolean(self.is_rollback_prepared);
        write_record(&mut out, self.record);
        Packet::with_data(PacketKind::SESSIONKEY, Zxid(-1), out.into())
    }

    /// Reads a packet. Bytes after the record are left for later releases.
    pub(crate) fn from_packet(packet: &Packet) -> Option<Self> {
        use Blocker::{Absent, CompatibleWith, NotStored, Old, RecentlyOld, Restarted};
        let (blocker, rest) = packet.data.as_deref()?.split_first()?;
        let blocker = [Old, RecentlyOld, CompatibleWith, Absent, NotStored, Restarted]
            .get(usize::from(*blocker))
            .copied();

        let mut r = Reader::new(rest);
        let blocking = Sid(r.long().ok()?);
        let has_undrained = r.boolean().ok()?;
        let undrained = Sid(r.long().ok()?);
        Some(Self {
            blocker: blocker.map(|blocker| (blocking, blocker)),
            undrained: has_undrained.then_some(undrained),
            is_rollback_prepared: r.boolean().ok()?,
            record: KeyRecord::decode(r.rest().get(..KeyRecord::BYTES)?),
        })
    }
}

/// Writes a record, or as many bytes that are not one.
fn write_record(out: &mut Vec<u8>, record: Option<KeyRecord>) {
    out.extend(record.map_or_else(|| vec![u8::MAX; KeyRecord::BYTES], |record| record.encode()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::{KeyPhase, SessionKey};

    const RECORD: KeyRecord = KeyRecord {
        key: SessionKey([b'K'; 32]),
        first: 3,
        generation: 4,
        phase: KeyPhase::Closed,
        is_shared: true,
    };

    #[test]
    fn messages_survive_encoding_and_are_not_read_in_part() {
        let own = KeyReport { is_old: false, record: Some(RECORD), ..KeyReport::old(Sid(2)) };
        let reports = [KeyReport { is_stored: true, ..own }, KeyReport::old(Sid(-1))];
        assert_eq!(KeyReport::from_packet(&KeyReport::to_packet(&reports)), reports);

        let full = KeyAnnouncement {
            blocker: Some((Sid(3), Blocker::NotStored)),
            undrained: Some(Sid(0)),
            is_rollback_prepared: true,
            record: Some(RECORD),
        };
        for announcement in [full, KeyAnnouncement::default()] {
            let mut packet = announcement.to_packet();
            assert_eq!(KeyAnnouncement::from_packet(&packet), Some(announcement));
            packet.data = packet.data.map(|data| data.slice(..data.len() - 1));
            assert_eq!(KeyAnnouncement::from_packet(&packet), None);
        }
    }

    #[test]
    fn a_printed_packet_does_not_show_the_key() {
        let packet = KeyAnnouncement { record: Some(RECORD), ..Default::default() }.to_packet();
        assert!(!format!("{packet:?}").contains("KK"), "{packet:?}");
    }
}
