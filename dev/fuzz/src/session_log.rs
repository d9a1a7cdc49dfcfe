//! Fuzzes the session log. Clients control part of its content, and its files are not fsynced.

use crate::assert_bounded_memory;
use oxkeeper_proto::SessionId;
use oxkeeper_store::session_log::{SessionLogEntry, SessionLogIndex};

/// A file of notes as it is, and with the right checksum before each line. Whatever is decoded is
/// written as one line, which is decoded to the same note.
pub fn session_log(bytes: &[u8]) {
    let mut repaired = Vec::new();
    for line in bytes.split(|byte| *byte == b'\n') {
        let rest = line.get(9..).unwrap_or_default();
        repaired.extend(format!("{:08x} ", simd_adler32::adler32(&rest)).bytes());
        repaired.extend_from_slice(rest);
        repaired.push(b'\n');
    }
    for file in [bytes, &repaired] {
        assert_bounded_memory(file, 32, |file| {
            let mut book = SessionLogIndex::default();
            book.add(file.to_vec());
            book.notes(SessionId(1));
            for note in file.split(|byte| *byte == b'\n').filter_map(SessionLogEntry::decode) {
                book.notes(note.session);
                let mut line = Vec::new();
                note.encode(&mut line);
                assert_eq!(line.pop(), Some(b'\n'));
                assert!(!line.contains(&b'\n'), "a note is one line");
                assert_eq!(SessionLogEntry::decode(&line), Some(note));
            }
        });
    }
}
