//! Shared by the tests of this crate: payloads, a tree that is a list of zxids, and directories on
//! a simulated disk.
#![allow(dead_code)] // each test binary uses its part

use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::recovery::evidence::{Evidence, Overrides};
use oxkeeper_store::recovery::verdict::{MemberVerdict, Verdict, judge};
use oxkeeper_store::recovery::{Replay, read_opaque_body};
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, TERMINATOR};
use oxkeeper_store::{
    Directories, DiskRef, LogOptions, OpenError, OpenOptions, Opened, Refusal, Role, Seat, Store,
    TxnLog,
};
use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A transaction: header with this zxid, and data.
pub(crate) fn payload(zxid: i64, data: &[u8]) -> Vec<u8> {
    let mut payload = vec![0; 32];
    payload[12..20].copy_from_slice(&zxid.to_be_bytes());
    payload[20..28].copy_from_slice(&0x1a2_015b_f1e5i64.to_be_bytes());
    payload[28..32].copy_from_slice(&5i32.to_be_bytes());
    payload.extend_from_slice(data);
    payload
}

/// Small logs, so that padding and rolling are met.
pub(crate) fn options() -> LogOptions {
    LogOptions {
        pre_alloc_bytes: 16 << 10,
        size_limit_bytes: None,
        force_sync: true,
        reserve_bytes: 0,
    }
}

pub(crate) fn directories() -> Directories {
    Directories::single("/data")
}

pub(crate) fn shared(disk: &SimDisk) -> DiskRef {
    Arc::new(disk.clone())
}

/// Opens with bodies taken as they are.
pub(crate) fn open(disk: &SimDisk) -> Result<Opened<Vec<u8>>, OpenError> {
    Store::open_with_reader(
        &shared(disk),
        &directories(),
        &OpenOptions::default(),
        read_opaque_body,
    )
}

/// Judges an open directory as that of a member, and writes the verdict.
pub(crate) fn start_as(store: &Store, id: Option<i64>) -> Result<MemberVerdict, Refusal> {
    start_on(store, id, store.reread_evidence(), store.overrides())
}

/// Does the same as [`start_as`] with other evidence.
pub(crate) fn start_on(
    store: &Store,
    id: Option<i64>,
    evidence: Evidence,
    overrides: Overrides,
) -> Result<MemberVerdict, Refusal> {
    let evidence = Evidence { role: Role::Member { id, seat: Seat::Other }, ..evidence };
    let Verdict::Member(verdict) = judge(&evidence, None, overrides)? else { unreachable!() };
    store.epochs().record_member(&evidence, &verdict)?;
    Ok(*verdict)
}

/// Does the same as [`start_as`] as if the history ended with `last`.
pub(crate) fn start_at(store: &Store, last: Zxid) -> Result<MemberVerdict, Refusal> {
    let mut evidence = Evidence { is_empty: false, ..store.reread_evidence() };
    evidence.logs.last.zxid = last;
    start_on(store, None, evidence, Overrides::default())
}

/// Judges an open directory as that of a standalone server, and writes the verdict.
pub(crate) fn start_alone(store: &Store) -> Result<(), Refusal> {
    let evidence = Evidence { role: Role::Standalone, ..store.reread_evidence() };
    let Verdict::Standalone(verdict) = judge(&evidence, None, store.overrides())? else {
        unreachable!()
    };
    store.record_standalone(&verdict)
}

/// Writes a snapshot whose body says its zxid.
pub(crate) fn write_snapshot(
    store: &mut Store,
    zxid: Zxid,
    compression: Compression,
    size: usize,
) -> std::io::Result<()> {
    let mut writer = store.snapshot_writer(zxid, compression)?;
    writer.write_all(&body(zxid, size))?;
    let digest = SnapshotDigest { zxid, version: 2, digest: 0x51c6_d660 };
    let file = writer.finish(SnapshotEnd { digest: Some(digest), last_zxid: Some(zxid) })?;
    store.mark_verified(&file);
    Ok(())
}

/// The body of a snapshot: its zxid, bytes, the terminator.
pub(crate) fn body(zxid: Zxid, size: usize) -> Vec<u8> {
    let mut body = zxid.0.to_be_bytes().to_vec();
    body.extend((0..size).map(|i| (i * 7 + zxid.0 as usize) as u8));
    body.extend_from_slice(&TERMINATOR);
    body
}

/// The zxid and payload of every transaction in an opened log.
pub(crate) fn history(opened: &Opened<Vec<u8>>) -> Vec<(Zxid, Vec<u8>)> {
    records(&opened.log)
}

/// The zxid and payload of every record of a log.
pub(crate) fn records(log: &Replay) -> Vec<(Zxid, Vec<u8>)> {
    let (mut records, mut found) = (log.records(), Vec::new());
    while let Some(record) = records.read_next().expect("the log was judged before") {
        found.push((record.zxid, record.payload.to_vec()));
    }
    found
}

/// Starts on a simulated disk, and writes the first snapshot if there is none.
pub(crate) fn start(disk: &SimDisk, force_sync: bool) -> (Store, TxnLog) {
    let mut opened = open(disk).expect("starts");
    if opened.needs_snapshot {
        write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).expect("space");
    }
    let log = opened.store.txn_log(LogOptions { force_sync, ..options() }).expect("lists");
    (opened.store, log)
}

/// Logs and syncs transactions with so many bytes of data, one by one.
pub(crate) fn log_each(log: &mut TxnLog, zxids: RangeInclusive<i64>, bytes: usize) {
    for zxid in zxids {
        log.append(&[payload(zxid, &vec![zxid as u8 | 1; bytes])]).expect("space");
        log.sync().expect("syncs");
    }
}
