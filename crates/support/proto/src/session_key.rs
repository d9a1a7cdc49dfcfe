//! The key from which secret session passwords are computed, and the sessions that it protects.
//! `docs/internals/sessions.md` has the design.

use crate::{SessionId, mutant};
use std::fmt;

/// How many generations back a range still counts as its key's. It is half of all ranges, so that a
/// server with an outdated record does not mistake a new range for an old one.
const MAX_AGE: u8 = 127;

/// The random key that the servers of an ensemble share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionKey(pub [u8; 32]);

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The state of a generation. It only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyPhase {
    /// The range refuses the derived password, but no session is opened in it yet.
    Opening,
    /// A quorum has stored the generation, so new sessions are secret.
    Open,
    /// The range accepts the derived password, but clients keep their secret one.
    Closing,
    /// A quorum has stored `Closing`, so a client that reconnects gets the derived password.
    Closed,
}

/// What a server stores about the session key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The key.
    pub key: SessionKey,
    /// The key's first generation.
    pub first: u32,
    /// The current generation. Its lowest byte is the range of its session ids.
    pub generation: u32,
    /// The state of the current generation.
    pub phase: KeyPhase,
    /// Whether all members of an ensemble have joined under this key. The key of a standalone
    /// server is not shared.
    pub is_shared: bool,
}

impl KeyRecord {
    /// The length of the encoding.
    pub const BYTES: usize = 42;

    /// Returns the range of the current generation.
    pub const fn range(&self) -> u8 {
        self.generation as u8
    }

    /// Returns whether a session refuses the derived password.
    pub fn protects(&self, session: SessionId) -> bool {
        self.phase <= KeyPhase::Open && session.range() == Some(self.range())
    }

    /// Returns whether a session is in the current range or an earlier one of this key.
    pub fn covers(&self, session: SessionId) -> bool {
        session.range().is_some_and(|range| self.covers_range(range))
    }

    /// Returns whether a range is the current one or an earlier one of this key.
    pub fn covers_range(&self, range: u8) -> bool {
        let max_age = self.generation.saturating_sub(self.first).min(MAX_AGE.into());
        u32::from(self.range().wrapping_sub(range)) <= max_age
    }

    /// Returns whether two ensembles have each agreed on one of these keys.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.key != other.key && self.is_shared && other.is_shared
    }

    /// Returns whether every leader accepts the derived password of a secret session, so that its
    /// client may get that password (`password-keeps-session`).
    pub fn has_released(&self, session: SessionId) -> bool {
        let is_closed = self.phase == KeyPhase::Closed
            || (self.phase == KeyPhase::Closing && mutant!(ReleasedBeforeQuorum));
        self.covers(session) && (is_closed || session.range() != Some(self.range()))
    }

    /// Returns this record with protection turned off.
    #[must_use]
    pub fn close(self) -> Self {
        Self { phase: self.phase.max(KeyPhase::Closing), ..self }
    }

    /// Returns whether a leader with the `other` record must take this one instead.
    pub fn supersedes(&self, other: &Self) -> bool {
        if self.key != other.key {
            return self.is_shared && !other.is_shared;
        }
        let order = |record: &Self| (record.generation, record.phase, record.is_shared);
        order(self) > order(other)
    }

    /// Returns the encoding, which both the quorum protocol and the file use.
    pub fn encode(&self) -> Vec<u8> {
        let state = [self.phase as u8, u8::from(self.is_shared)];
        [&self.key.0[..], &self.first.to_be_bytes(), &self.generation.to_be_bytes(), &state]
            .concat()
    }

    /// Reads what [`Self::encode`] writes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        use KeyPhase::{Closed, Closing, Open, Opening};
        let (key, rest) = bytes.split_first_chunk()?;
        let (first, rest) = rest.split_first_chunk()?;
        let (generation, rest) = rest.split_first_chunk()?;
        let &[phase, is_shared] = rest else { return None };

        Some(Self {
            key: SessionKey(*key),
            first: u32::from_be_bytes(*first),
            generation: u32::from_be_bytes(*generation),
            phase: *[Opening, Open, Closing, Closed].get(usize::from(phase))?,
            is_shared: is_shared != 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::KeyPhase::{Closed, Closing, Open, Opening};
    use super::*;

    fn record(key: u8, generation: u32, phase: KeyPhase, is_shared: bool) -> KeyRecord {
        KeyRecord { key: SessionKey([key; 32]), first: 254, generation, phase, is_shared }
    }

    #[test]
    fn only_the_open_range_is_protected_and_only_closed_ones_are_released() {
        // Generation 257 has range 1, and follows the ranges 254, 255 and 0.
        for (phase, range, expected) in [
            (Opening, 1, [true, true, false]),
            (Open, 1, [true, true, false]),
            (Closing, 1, [false, true, false]),
            (Closed, 1, [false, true, true]),
            (Opening, 0, [false, true, true]),
            (Open, 254, [false, true, true]),
            (Closed, 253, [false; 3]),
            (Closed, 2, [false; 3]),
        ] {
            let record = record(7, 257, phase, true);
            let id = SessionId::first(1, 5).in_range(range);
            let found = [record.protects(id), record.covers(id), record.has_released(id)];
            assert_eq!(found, expected, "{phase:?} {range}");
        }
    }

    #[test]
    fn the_next_range_is_never_taken_for_an_earlier_one() {
        let record = record(7, 1000, Closed, true);
        assert!(!record.covers(SessionId::first(1, 5).in_range(record.range() + 1)));
        assert!(!record.covers(SessionId::first(1, 5)));
    }

    #[test]
    fn a_later_record_or_a_shared_key_supersedes() {
        for (later, earlier) in [
            (record(7, 300, Closing, true), record(7, 300, Open, true)),
            (record(7, 301, Opening, true), record(7, 300, Closed, true)),
            (record(7, 300, Open, true), record(7, 300, Open, false)),
            (record(7, 300, Open, true), record(8, 400, Closed, false)),
        ] {
            assert!(later.supersedes(&earlier) && !earlier.supersedes(&later), "{later:?}");
        }
        assert!(!record(8, 400, Open, true).supersedes(&record(7, 300, Open, true)));
    }

    #[test]
    fn records_are_decoded_only_whole_and_never_print_their_key() {
        let record = record(77, 300, Closing, true);
        let bytes = record.encode();
        assert_eq!(bytes.len(), KeyRecord::BYTES);
        assert_eq!(KeyRecord::decode(&bytes), Some(record));
        assert!((0..bytes.len()).all(|length| KeyRecord::decode(&bytes[..length]).is_none()));
        assert!(!format!("{record:?}").contains("77"));
    }
}
