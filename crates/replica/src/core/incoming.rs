//! Validates transactions from other servers before they are logged or acknowledged. A malformed
//! one would crash this server when it commits, and again on every restart.

use super::{Core, Output};
use crate::prepare::PrepareOptions;
use log::warn;
use oxkeeper_proto::txn::{LoggedTxn, NewNode, Txn, TxnError};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_tree::OwnerKind;
use oxkeeper_zab::Input as Zab;
use oxkeeper_zab::{LinkId, Packet, PacketKind, PeerStep};
use std::fmt;

/// Checking so many bytes of a packet is one unit of [`Core::work`].
const CHECKED_BYTES: usize = 128;

/// Why a transaction is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
enum InvalidTxn {
    Unreadable(TxnError),
    OtherZxid(Zxid),
    BadPath(String),
    NoOwner(SessionId),
}

impl fmt::Display for InvalidTxn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidTxn::Unreadable(error) => write!(f, "cannot decode it: {error}"),
            InvalidTxn::OtherZxid(zxid) => write!(f, "its header has a different zxid, {zxid}"),
            InvalidTxn::BadPath(path) => {
                write!(f, "it creates a znode at the invalid path {path:?}")
            }
            InvalidTxn::NoOwner(session) => {
                write!(f, "it creates an ephemeral znode with the invalid owner {session}")
            }
        }
    }
}

impl Core {
    /// Passes a packet to the peer. If it contains an invalid transaction, the link is closed
    /// instead.
    pub(super) fn packet(&mut self, now_ms: u64, link: LinkId, packet: Packet) {
        self.work += (packet.data.as_ref().map_or(0, |data| data.len()) / CHECKED_BYTES) as u64;
        let error = transaction(&packet)
            .and_then(|payload| check(packet.zxid, payload, &self.options.prepare).err());
        let Some(error) = error else {
            return self.zab.handle(now_ms, Zab::Packet { link, packet });
        };
        warn!(
            "Closing the quorum connection after invalid transaction {}: {error}. Check that the \
             leader runs a supported version and has the same extendedTypesEnabled setting as this \
             server",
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

fn check(zxid: Zxid, payload: &[u8], options: &PrepareOptions) -> Result<(), InvalidTxn> {
    let LoggedTxn { header, txn, .. } = LoggedTxn::read(payload).map_err(InvalidTxn::Unreadable)?;
    if header.zxid != zxid.0 {
        return Err(InvalidTxn::OtherZxid(Zxid(header.zxid)));
    }
    let session = SessionId(header.client_id);
    match &txn {
        Txn::Multi(parts) => parts.iter().try_for_each(|part| check_create(part, session, options)),
        txn => check_create(txn, session, options),
    }
}

/// Refuses nodes that a snapshot could not represent: an empty name looks like its end, and an
/// owner of an unknown type cannot be read back.
fn check_create(
    txn: &Txn<'_>,
    session: SessionId,
    options: &PrepareOptions,
) -> Result<(), InvalidTxn> {
    let Some(NewNode { path, is_ephemeral, .. }) = txn.new_node() else { return Ok(()) };
    if !path.starts_with('/') || path.ends_with('/') || path.contains("//") {
        return Err(InvalidTxn::BadPath(path.to_owned()));
    }
    if is_ephemeral && OwnerKind::of(session.0, options.owner_options()).is_none() {
        return Err(InvalidTxn::NoOwner(session));
    }
    Ok(())
}
