//! Validates transactions from other servers before they are logged or acknowledged. A malformed
//! one would crash this server when it commits, and again on every restart.

use super::{Core, Output};
use log::warn;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{LoggedTxn, NewNode, Txn, TxnError};
use oxkeeper_zab::Input as Zab;
use oxkeeper_zab::{LinkId, Packet, PacketKind, PeerStep};
use std::fmt;

/// Validating this many bytes of a packet is one unit of [`Core::work`].
const BYTES_PER_WORK_UNIT: usize = 128;

/// Why a transaction is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
enum InvalidTxn {
    Unreadable(TxnError),
    /// The transaction header has this zxid, which differs from the packet's.
    OtherZxid(Zxid),
    BadPath(String),
}

impl fmt::Display for InvalidTxn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidTxn::Unreadable(error) => write!(f, "cannot decode it: {error}"),
            InvalidTxn::OtherZxid(zxid) => write!(f, "its header has a different zxid, {zxid}"),
            InvalidTxn::BadPath(path) => {
                write!(f, "it creates a znode at the invalid path {path:?}")
            }
        }
    }
}

impl Core {
    /// Passes a packet to the peer. If it contains an invalid transaction, the link is closed
    /// instead.
    pub(super) fn packet(&mut self, now_ms: u64, link: LinkId, packet: Packet) {
        self.work +=
            (packet.data.as_ref().map_or(0, |data| data.len()) / BYTES_PER_WORK_UNIT) as u64;

        let error = transaction(&packet).and_then(|payload| check(packet.zxid, payload).err());
        let Some(error) = error else {
            // One ACK or COMMIT can commit many transactions, and each counts as work.
            let before = self.zab.last_committed().counter();
            self.zab.handle(now_ms, Zab::Packet { link, packet });
            self.work += u64::from(self.zab.last_committed().counter().saturating_sub(before));
            return;
        };

        warn!(
            "Closing the quorum connection after invalid transaction {}: {error}. Check that the \
             leader runs a supported version",
            packet.zxid
        );
        self.outputs.push_back(Output::Peer(PeerStep::Close { link }));
        self.zab.handle(now_ms, Zab::LinkDown { link });
    }
}

/// Returns the transaction that a packet contains.
fn transaction(packet: &Packet) -> Option<&[u8]> {
    /// INFORMANDACTIVATE has the next leader's server id before the transaction.
    const LEADER_BYTES: usize = 8;

    let data = packet.data.as_deref()?;
    match packet.kind {
        PacketKind::PROPOSAL | PacketKind::INFORM => Some(data),
        PacketKind::INFORMANDACTIVATE => data.get(LEADER_BYTES..),
        _ => None,
    }
}

fn check(zxid: Zxid, payload: &[u8]) -> Result<(), InvalidTxn> {
    let LoggedTxn { header, txn, .. } = LoggedTxn::read(payload).map_err(InvalidTxn::Unreadable)?;
    if header.zxid != zxid.0 {
        return Err(InvalidTxn::OtherZxid(Zxid(header.zxid)));
    }
    match &txn {
        Txn::Multi(parts) => parts.iter().try_for_each(check_create),
        txn => check_create(txn),
    }
}

/// Rejects a create whose path is relative or has an empty component. A snapshot could not store
/// such a znode, because an empty name looks like the end of the snapshot's znode list.
fn check_create(txn: &Txn<'_>) -> Result<(), InvalidTxn> {
    let Some(NewNode { path, .. }) = txn.new_node() else { return Ok(()) };
    if !path.starts_with('/') || path.ends_with('/') || path.contains("//") {
        return Err(InvalidTxn::BadPath(path.to_owned()));
    }
    Ok(())
}
