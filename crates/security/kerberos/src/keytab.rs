//! Gives the library a private copy of a keytab, so that it finds the keys that Java would: names
//! match in any letter case, and the keys stay available while the file is unreadable.

use crate::memory_file::MemoryFile;
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::bounded;
use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::ops::Range;
use std::sync::Mutex;

/// The first bytes of a keytab in format version 2.
const MAGIC: [u8; 2] = [5, 2];

/// The keytab of one principal.
pub(crate) struct Keytab {
    pub file: String,
    /// The principal, including its realm.
    pub principal: String,
    /// The copy that the library reads; `None` until the file has been copied successfully.
    copy: Mutex<Option<MemoryFile>>,
}

impl Keytab {
    pub(crate) fn new(file: &str, principal: String) -> Self {
        Self { file: file.to_owned(), principal, copy: Mutex::default() }
    }

    /// Reads the file again, and returns the path to give to the library. The path of a copy never
    /// changes.
    pub(crate) fn path(&self) -> String {
        // After a failure, the previous keys stay active.
        let _ = self.refresh();
        unpoisoned(self.copy.lock()).as_ref().map_or(&*self.file, MemoryFile::path).to_owned()
    }

    /// Updates the copy, and returns a number that changes with its content.
    pub(crate) fn refresh(&self) -> io::Result<u64> {
        let mut copy = unpoisoned(self.copy.lock());
        let content = bounded::read(&self.file).and_then(|bytes| {
            respell(bytes, &self.principal)
                .ok_or_else(|| io::Error::other("the file is empty or is not a keytab"))
        });

        if let Some(copy) = &mut *copy {
            let content = content?;
            let is_truncated = entries(&content).is_truncated;
            // A truncated file never replaces a complete copy. It does replace a truncated one,
            // which exists if the process has started with such a file; the complete entries work.
            if content != copy.content() && (!is_truncated || entries(copy.content()).is_truncated)
            {
                copy.replace(MemoryFile::new(&content)?)?;
            }
            if is_truncated {
                return Err(io::Error::other(
                    "the file is truncated, or keytabs were concatenated",
                ));
            }
        } else {
            // If there is no copy, the library gets the original path. It supports more keytab
            // types than this code does, and otherwise reports a better error.
            *copy = content.and_then(|content| MemoryFile::new(&content)).ok();
        }

        let mut hasher = DefaultHasher::new();
        hasher.write(copy.as_ref().map_or(&[], MemoryFile::content));
        Ok(hasher.finish())
    }
}

/// Renames the entries that differ from `principal` only in letter case, unless one matches
/// exactly. Returns `None` if there is no entry at all.
fn respell(mut keytab: Vec<u8>, principal: &str) -> Option<Vec<u8>> {
    let names = entries(&keytab).names;
    if names.is_empty() {
        return None;
    }

    let (name, realm) = principal.rsplit_once('@').unwrap_or((principal, ""));
    let wanted: Vec<&[u8]> =
        [realm].into_iter().chain(name.split('/')).map(str::as_bytes).collect();
    let matches = |name: &Name, is_equal: fn(&[u8], &[u8]) -> bool| {
        name.len() == wanted.len()
            && name.iter().zip(&wanted).all(|(at, part)| is_equal(&keytab[at.clone()], part))
    };
    if names.iter().any(|name| matches(name, |found, part| found == part)) {
        return Some(keytab);
    }

    let similar: Vec<Name> =
        names.into_iter().filter(|name| matches(name, <[u8]>::eq_ignore_ascii_case)).collect();
    for name in similar {
        for (at, part) in name.into_iter().zip(&wanted) {
            keytab[at].copy_from_slice(part);
        }
    }
    Some(keytab)
}

/// The positions of a principal's realm and components.
type Name = Vec<Range<usize>>;

struct Entries {
    /// The principal of each complete entry.
    names: Vec<Name>,
    /// Whether the last entry is incomplete, which the library ignores silently.
    is_truncated: bool,
}

fn entries(keytab: &[u8]) -> Entries {
    let mut names = Vec::new();
    let mut rest = keytab.strip_prefix(&MAGIC).unwrap_or_default();
    while let Some((length, body)) = rest.split_first_chunk() {
        // A negative length marks a deleted entry, and 0 the end.
        let length = i32::from_be_bytes(*length);
        let split = body.split_at_checked(length.unsigned_abs() as usize);
        let Some((entry, after)) = split.filter(|_| length != 0) else {
            return Entries { names, is_truncated: length > 0 };
        };
        if length > 0 {
            names.extend(entry_name(entry, keytab.len() - body.len()));
        }
        rest = after;
    }
    Entries { names, is_truncated: false }
}

/// Returns the positions of an entry's principal in the keytab. The entry begins at `offset`.
fn entry_name(entry: &[u8], offset: usize) -> Option<Name> {
    // An entry begins with the number of components. The realm and the components follow, each
    // after its length. All these numbers have two bytes.
    let number =
        |at: usize| Some(usize::from(u16::from_be_bytes(*entry.get(at..)?.first_chunk()?)));
    let mut name = Name::new();
    let mut end = 2;
    for _ in 0..=number(0)? {
        let start = end + 2;
        end = start + number(end)?;
        name.push(offset + start..offset + end);
    }
    (end <= entry.len()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYTAB: &[u8] = include_bytes!("../tests/tickets/zookeeper.keytab");
    const PRINCIPAL: &str = "zookeeper/localhost@TEST.LOCAL";
    const OTHER_CASE: &str = "ZooKeeper/LOCALHOST@test.local";

    #[test]
    fn names_match_in_any_letter_case_and_exact_ones_first() {
        let other = respell(KEYTAB.to_vec(), OTHER_CASE).unwrap();
        assert!(other.windows(9).any(|bytes| bytes == b"LOCALHOST"));
        assert_eq!(respell(other.clone(), PRINCIPAL).unwrap(), KEYTAB);
        assert_eq!(respell(other.clone(), "zookeeper@TEST.LOCAL").unwrap(), other);

        let deleted = [0xff, 0xff, 0xff, 0xfe, 0, 0];
        let both = [&other[..], &deleted, &KEYTAB[2..]].concat();
        assert_eq!(respell(both.clone(), PRINCIPAL).unwrap(), both);
    }

    #[test]
    fn corrupt_keytabs_do_not_panic() {
        assert_eq!(respell(KEYTAB[..40].to_vec(), PRINCIPAL), None);
        for index in 0..KEYTAB.len() {
            for byte in [0, 0x7f, 0x80, 0xff] {
                let mut corrupt = KEYTAB.to_vec();
                corrupt[index] = byte;
                assert!(respell(corrupt, OTHER_CASE).is_none_or(|it| it.len() == KEYTAB.len()));
            }
        }
    }
}
