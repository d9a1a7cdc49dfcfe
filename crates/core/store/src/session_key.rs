//! The file with the session key, [`names::SESSION_KEY`]. It has a header line, the record in
//! hexadecimal, and a checksum.

use crate::disk::atomic_file::{rename_into_place, temporary_path};
use crate::disk::stored::{checked_text, checksum};
use crate::disk::{Disk, DiskRef, OpenMode, Stored};
use crate::names;
use oxkeeper_proto::KeyRecord;
use std::io;
use std::path::Path;

const HEADER_LINE: &str = "oxkeeper.key 1\n";

/// Reads the record in a `version-2` directory.
pub fn read(disk: &dyn Disk, directory: &Path) -> Stored<KeyRecord> {
    Stored::read(disk, &directory.join(names::SESSION_KEY), |bytes| {
        let digits = checked_text(bytes)?.strip_prefix(HEADER_LINE)?;
        let byte_at = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte_at).collect();
        KeyRecord::decode(&bytes?)
    })
}

/// Replaces the record atomically and durably. Only this process's user can read the file.
pub fn write(disk: &DiskRef, directory: &Path, record: &KeyRecord) -> io::Result<()> {
    let digits: String = record.encode().iter().map(|byte| format!("{byte:02x}")).collect();
    let body = format!("{HEADER_LINE}{digits}");
    let text = format!("{body}\n{}\n", checksum(&body));

    // A file that an earlier attempt has left would keep its owner and its mode.
    let temporary = temporary_path(directory, names::SESSION_KEY);
    if disk.exists(&temporary)? {
        disk.remove(&temporary)?;
    }

    let file = disk.open(&temporary, OpenMode::CreatePrivate)?;
    file.write_all_at(text.as_bytes(), 0)?;
    file.sync_data()?;
    drop(file);
    rename_into_place(disk, directory, &temporary, names::SESSION_KEY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use oxkeeper_proto::{KeyPhase, SessionKey};
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    const RECORD: KeyRecord = KeyRecord {
        key: SessionKey([0xab; 32]),
        first: 7,
        generation: 258,
        phase: KeyPhase::Open,
        is_shared: true,
    };

    #[test]
    fn the_file_is_private_even_after_an_interrupted_write() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        assert!(matches!(read(&RealDisk, directory), Stored::Missing));
        fs::write(temporary_path(directory, names::SESSION_KEY), "left over").unwrap();

        write(&RealDisk::shared(), directory, &RECORD).unwrap();
        let path = directory.join(names::SESSION_KEY);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(matches!(read(&RealDisk, directory), Stored::Valid(RECORD)));

        // Later releases must read this format.
        let expected = format!("oxkeeper.key 1\n{}00000007000001020101\n", "ab".repeat(32));
        assert!(fs::read_to_string(path).unwrap().starts_with(&expected));
    }

    #[test]
    fn any_changed_or_missing_byte_is_corruption() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(names::SESSION_KEY);
        write(&RealDisk::shared(), directory.path(), &RECORD).unwrap();
        let intact = fs::read(&path).unwrap();

        for at in 0..intact.len() {
            let mut changed = intact.clone();
            changed[at] ^= 1;
            for bytes in [&changed, &intact[..at]] {
                fs::write(&path, bytes).unwrap();
                assert!(matches!(read(&RealDisk, directory.path()), Stored::Corrupt), "{at}");
            }
        }
    }
}
