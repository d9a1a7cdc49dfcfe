//! Finds transaction logs of two different histories in one directory, as unpacking an archive over
//! a used directory leaves them.

use super::Store;
use crate::format::log::visit_records;
use crate::recovery::evidence::MixedLogs;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::lineage::Mark;
use oxkeeper_proto::zxid::Zxid;
use std::collections::BTreeMap;

impl Store {
    /// Reads all logs, and compares the records in which they overlap. Skips what it cannot read.
    pub(super) fn find_mixed_logs(&self) -> Option<MixedLogs> {
        let directory = self.directories.logs();
        let logs = self.logs().ok()?;
        // Only the records that a later log may repeat are kept, each with the name of its log.
        let mut overlapping: BTreeMap<Zxid, (Mark, &str)> = BTreeMap::new();
        let mut mixed = None;

        for (index, (_, name)) in logs.iter().enumerate() {
            let Ok(file) = LogFile::open(&self.disk, &directory, name) else { continue };
            let next_log = logs.get(index + 1).map(|(first, _)| *first);

            let _ = visit_records(&mut file.bytes(), |record| {
                let zxid = record.zxid;
                let mark = Mark::of(record.payload);
                match overlapping.get(&zxid) {
                    Some((earlier_mark, earlier)) if earlier_mark.differs(mark) => {
                        let paths = [directory.join(earlier), directory.join(name)];
                        mixed = Some(MixedLogs { zxid, paths });
                    }
                    None if next_log.is_some_and(|first| first <= zxid) => {
                        overlapping.insert(zxid, (mark, name));
                    }
                    _ => {}
                }
                mixed.is_none()
            });
            if mixed.is_some() {
                break;
            }
        }
        mixed
    }
}
