//! Compares a copied log with its source, either of which may be corrupt.

use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{FileRef, read_full};
use oxkeeper_store::format::log::{FILE_HEADER, inspect, scan, write_record};
use oxkeeper_store::format::log_bytes::LogBytes as _;
use oxkeeper_store::txn_log::reader::LogWindow;
use std::io;

/// The valid records of a copy that its source lacks.
pub(super) struct Difference {
    /// The offset of the first one.
    pub offset: usize,
    /// The zxid before the first one.
    pub common: Option<Zxid>,
    /// The zxid of the last one.
    pub last: Zxid,
    /// Whether the source has another valid record in place of one.
    pub is_rewritten: bool,
}

impl Difference {
    pub fn find(source: FileRef, copy: FileRef) -> io::Result<Option<Self>> {
        let mut source = LogWindow::of(source)?;
        let mut found = None;
        let mut common = None;
        let mut encoded = Vec::new();

        inspect(&mut LogWindow::of(copy)?, |record| {
            encoded.clear();
            write_record(&mut encoded, record.payload);
            let offset = record.offset;
            let original = if record.end() <= source.length() {
                source.get(offset..record.end())?
            } else {
                &[]
            };
            if original == encoded {
                common = Some(record.zxid);
                return Ok(());
            }

            let last = record.zxid;
            let difference =
                found.get_or_insert(Self { offset, common, last, is_rewritten: false });
            difference.last = last;
            difference.is_rewritten |=
                scan(&[&FILE_HEADER[..], original].concat(), |_| {}).last.is_some();
            Ok(())
        })?;
        Ok(found)
    }
}

/// Returns whether two files have the same bytes in this range.
pub(super) fn equal(left: &FileRef, right: &FileRef, from: u64, to: u64) -> io::Result<bool> {
    let mut at = from;
    let (mut a, mut b) = (vec![0; 1 << 20], vec![0; 1 << 20]);
    while at < to {
        let n = usize::try_from(to - at).unwrap_or(usize::MAX).min(a.len());
        if read_full(&**left, &mut a[..n], at)? != n
            || read_full(&**right, &mut b[..n], at)? != n
            || a[..n] != b[..n]
        {
            return Ok(false);
        }
        at += n as u64;
    }
    Ok(true)
}
