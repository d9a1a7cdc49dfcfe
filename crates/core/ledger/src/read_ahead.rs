//! Reads transaction log records in batches, ahead of the replay that applies them to the tree.

use crate::ledger::LedgerError;
use oxkeeper_proto::Zxid;
use oxkeeper_store::recovery::Replay;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Smaller logs are read on the calling thread, because starting a second thread would take longer
/// than reading them.
const MIN_READ_AHEAD_BYTES: u64 = if cfg!(test) { 1 << 10 } else { 1 << 20 };
/// Bytes after which a batch is passed on.
const BATCH_BYTES: usize = if cfg!(test) { 100 } else { 64 << 10 };
/// The number of batches that may wait for the replay.
const BATCHES_AHEAD: usize = 8;

/// Consecutive records.
#[derive(Default)]
struct Batch {
    /// The payloads of the records, concatenated.
    bytes: Vec<u8>,
    /// For each record, its zxid and the offset in `bytes` at which its payload ends.
    records: Vec<(Zxid, usize)>,
}

/// Passes the records to `on_record`, in order. Another thread reads and verifies the records of a
/// large log ahead of `on_record`.
///
/// # Errors
/// When `on_record` fails, after which it is not called again. Or when the log cannot be read, in
/// which case `on_record` has received all earlier records.
pub(crate) fn for_each_record(
    log: &Replay,
    on_record: impl FnMut(Zxid, &[u8]) -> Result<(), LedgerError>,
) -> Result<(), LedgerError> {
    if log.bytes() < MIN_READ_AHEAD_BYTES {
        read(log, on_record)
    } else {
        read_on_two_threads(log, on_record)
    }
}

fn read_on_two_threads(
    log: &Replay,
    mut on_record: impl FnMut(Zxid, &[u8]) -> Result<(), LedgerError>,
) -> Result<(), LedgerError> {
    thread::scope(|scope| {
        let (sender, batches) = sync_channel(BATCHES_AHEAD);
        let reader = thread::Builder::new().name("log-read".to_owned());
        if reader.spawn_scoped(scope, move || send_batches(log, &sender)).is_err() {
            return read(log, on_record);
        }

        for batch in batches {
            let Batch { bytes, records } = batch?;
            let mut start = 0;
            for (zxid, end) in records {
                on_record(zxid, &bytes[start..end])?;
                start = end;
            }
        }
        Ok(())
    })
}

/// Sends all records of the log, and then the outcome of reading it.
fn send_batches(log: &Replay, sender: &SyncSender<Result<Batch, LedgerError>>) {
    let mut batch = Batch::default();
    let outcome = read(log, |zxid, payload| {
        batch.bytes.extend_from_slice(payload);
        batch.records.push((zxid, batch.bytes.len()));
        if batch.bytes.len() >= BATCH_BYTES {
            sender.send(Ok(std::mem::take(&mut batch))).map_err(|_| LedgerError {
                reason: "transaction log replay has stopped".to_owned(),
            })?;
        }
        Ok(())
    });

    // A send fails only if the replay has failed and dropped the receiver, so errors are ignored.
    let _ = sender.send(Ok(batch));
    let _ = sender.send(outcome.map(|()| Batch::default()));
}

fn read(
    log: &Replay,
    mut on_record: impl FnMut(Zxid, &[u8]) -> Result<(), LedgerError>,
) -> Result<(), LedgerError> {
    let mut records = log.records();
    while let Some(record) =
        records.read_next().map_err(|error| LedgerError { reason: error.to_string() })?
    {
        on_record(record.zxid, record.payload)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_store::OpenOptions;
    use oxkeeper_store::format::log::{FILE_HEADER, write_record};
    use oxkeeper_store::recovery::recover;

    /// Returns a log of this many records, all different.
    fn log(records: i64) -> Replay {
        let mut bytes = FILE_HEADER.to_vec();
        for zxid in 1..=records {
            let mut payload = vec![zxid as u8; 32 + zxid as usize % 50];
            payload[12..20].copy_from_slice(&zxid.to_be_bytes());
            write_record(&mut bytes, &payload);
        }
        let options = OpenOptions { trust_empty_snapshot: true, ..OpenOptions::default() };
        recover(&[("log.1", &bytes)], &options).expect("a good log").replay()
    }

    #[test]
    fn read_ahead_returns_all_records_in_order() {
        for count in [0, 1, 5, 1000] {
            let log = log(count);
            assert_eq!(log.bytes() >= MIN_READ_AHEAD_BYTES, count == 1000);
            let mut seen = Vec::new();
            let outcome = for_each_record(&log, |zxid, payload| {
                seen.push((zxid, payload.to_vec()));
                Ok(())
            });
            assert_eq!(outcome, Ok(()));
            let mut records = log.records();
            for (zxid, payload) in &seen {
                let expected = records.read_next().expect("readable").expect("as many");
                assert_eq!((expected.zxid, expected.payload), (*zxid, &payload[..]));
            }
            assert_eq!(seen.len() as i64, count);
        }
    }

    #[test]
    fn an_error_stops_the_read_ahead() {
        let mut taken = 0;
        let outcome = for_each_record(&log(1000), |zxid, _| {
            taken += 1;
            if zxid.0 < 500 { Ok(()) } else { Err(LedgerError { reason: "enough".to_owned() }) }
        });
        assert_eq!((outcome, taken), (Err(LedgerError { reason: "enough".to_owned() }), 500));
    }
}
