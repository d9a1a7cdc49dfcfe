//! Serialises a server's record layer, so that the connection survives a reload of the server.
//!
//! The result contains the traffic keys, but not the secrets from which rustls derives the next
//! ones. [`HANDOFF_FORMAT`] identifies the layout, which uses [`oxkeeper_net::fields`]:
//!
//! | part | fields, with their widths in bytes |
//! |---|---|
//! | suite | its number in the IANA registry (2) |
//! | cipher for receiving, then for sending | key, IV, next sequence number (8) |
//! | counters | bytes encrypted with the key (8), consecutive empty records (4), flag: owes a key update |
//! | frames | flag: tracked; if so, length prefix (4), its bytes seen (4), body bytes left (4) |
//! | peer's chain | a byte string with one byte string per certificate |

use super::cipher::Cipher;
use super::{Frames, MAX_EMPTY_RECORDS, Records};
use crate::suites;
use oxkeeper_net::fields::{put_bytes, put_length, take_array, take_bytes, take_flag, take_length};

/// The version of an exported connection's layout, including the buffers that
/// `oxkeeper_net::Encrypted` appends. Raise it for any change.
pub const HANDOFF_FORMAT: u32 = 1;

impl Records {
    pub(super) fn export_state(&self, out: &mut Vec<u8>) {
        // No `..`, so that the compiler flags a new field. Only a client receives tickets.
        let Self {
            suite,
            receiving,
            sending,
            sealed_bytes,
            empty_records,
            owes_key_update,
            frames,
            peer_chain,
            key_schedule: _,
            ticket_bytes: _,
        } = self;

        out.extend_from_slice(&u16::from(suite.suite()).to_be_bytes());
        receiving.export(out);
        sending.export(out);
        out.extend_from_slice(&sealed_bytes.to_be_bytes());
        out.extend_from_slice(&empty_records.to_be_bytes());
        out.push((*owes_key_update).into());

        out.push(frames.is_some().into());
        if let Some(Frames { length, length_bytes_seen, body_bytes_left }) = frames {
            out.extend_from_slice(length);
            put_length(out, *length_bytes_seen);
            put_length(out, *body_bytes_left);
        }
        put_bytes(out, peer_chain);
    }

    /// Consumes what [`RecordLayer::export`](oxkeeper_net::RecordLayer::export) has written, and
    /// returns `None` if that is corrupt.
    ///
    /// Import an export at most once, and only if its source has encrypted nothing since and never
    /// will. Nonces would repeat otherwise.
    pub fn import(input: &mut &[u8]) -> Option<Self> {
        let suite = suites::by_number(u16::from_be_bytes(take_array(input)?))?;
        let receiving = Cipher::import(suite, input)?;
        let sending = Cipher::import(suite, input)?;
        let sealed_bytes = u64::from_be_bytes(take_array(input)?);
        let empty_records = u32::from_be_bytes(take_array(input)?);
        let owes_key_update = take_flag(input)?;
        let frames = if take_flag(input)? { Some(Frames::import(input)?) } else { None };

        Some(Self {
            suite,
            key_schedule: None,
            receiving,
            sending,
            sealed_bytes,
            empty_records: empty_records.min(MAX_EMPTY_RECORDS),
            ticket_bytes: 0,
            owes_key_update,
            frames,
            peer_chain: take_bytes(input)?.into(),
        })
    }
}

impl Frames {
    fn import(input: &mut &[u8]) -> Option<Self> {
        let length: [u8; 4] = take_array(input)?;
        let length_bytes_seen = take_length(input).filter(|seen| *seen < length.len())?;
        Some(Self { length, length_bytes_seen, body_bytes_left: take_length(input)? })
    }
}
