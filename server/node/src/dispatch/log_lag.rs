//! Makes a leader step down when its own transaction log falls too far behind. The followers can
//! form a quorum without the leader's ACK, so its queue of unwritten transactions could otherwise
//! grow until memory runs out.

use crate::dispatch::dispatcher::Dispatcher;
use log::warn;
use oxkeeper_replica::core::Input;
use oxkeeper_zab::{AfterTransfer, Role};
use std::sync::atomic::Ordering;

/// The limit on unwritten transactions while the log disk is full or the log is lost.
const MAX_BLOCKED_BYTES: usize = 32 << 20;
/// The limit on unwritten transactions while the disk is only slow or stalled. It is high, so that
/// a burst of writes or a running snapshot does not make the leader step down.
const MAX_UNWRITTEN_BYTES: usize = 512 << 20;

/// Makes this server give up the leadership if too much waits for its log.
pub fn resign_if_behind(dispatcher: &Dispatcher) {
    let services = &dispatcher.services;
    let is_blocked = services.log_gate.is_blocked();
    let bytes = dispatcher.unwritten_bytes.load(Ordering::Relaxed);
    let max_bytes = if is_blocked { MAX_BLOCKED_BYTES } else { MAX_UNWRITTEN_BYTES };
    if bytes <= max_bytes || services.config.ensemble.is_none() {
        return;
    }

    let must_resign = {
        let core = dispatcher.core();
        let peer = core.peer();
        peer.role() == Role::Leading && peer.is_serving() && !peer.is_transferring_leadership()
    };
    if must_resign {
        warn!(
            "Stepping down as leader: {} MiB of transactions are waiting to be written to the \
             local transaction log",
            bytes >> 20
        );
        let resign = Input::TransferLeadership { departure: AfterTransfer::Resign, to: None };
        dispatcher.handle(services.now(), [resign]);
    }
}
