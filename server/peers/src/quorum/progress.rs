//! Keeps a *catch-up*, the synchronisation of a learner, from timing out after `initLimit` for as
//! long as the learner makes progress.
//!
//! A leader sees only what its socket accepts. It cannot tell a learner that drains the socket
//! buffers or loads a large snapshot from one that hangs, so the learner sends PROGRESS packets.

use super::link::is_outgoing;
use super::links::{Links, Task};
use crate::timers::PROGRESS_INTERVAL;
use oxkeeper_proto::Zxid;
use oxkeeper_zab::packet::REPORT_WHILE_SERVING;
use oxkeeper_zab::{LinkId, Packet, PacketKind};
use std::cell::Cell;
use std::sync::{Arc, Weak};
use std::time::Instant;

/// Reports the progress of one catch-up, at a limited rate.
#[derive(Clone)]
pub(super) struct Progress {
    /// Weak to avoid a reference cycle: `Links` owns a received snapshot, whose progress callback
    /// owns a `Progress`.
    links: Weak<Links>,
    link: LinkId,
    reports_to_leader: bool,
    last_report: Cell<Instant>,
}

impl Progress {
    /// Reports to this server's core only.
    pub(super) fn local(links: &Arc<Links>, link: LinkId) -> Self {
        let last_report = Cell::new(Instant::now());
        Self { links: Arc::downgrade(links), link, reports_to_leader: false, last_report }
    }

    /// Reports to this server's core, and also to the leader with PROGRESS packets. Use it only if
    /// the leader has asked for them, because ZooKeeper closes the link on such a packet.
    fn to_leader(links: &Arc<Links>, link: LinkId) -> Self {
        Self { reports_to_leader: true, ..Self::local(links, link) }
    }

    pub(super) fn report(&self) {
        if self.last_report.get().elapsed() >= PROGRESS_INTERVAL {
            self.report_now();
        }
    }

    fn report_now(&self) {
        self.last_report.set(Instant::now());
        let Some(links) = self.links.upgrade() else { return };
        links.submit(Task::Progress(self.link));
        if let Some(link) = links.get(self.link).filter(|_| self.reports_to_leader) {
            link.push(&Packet::new(PacketKind::PROGRESS, Zxid(-1)));
            links.flush(&[link]);
        }
    }
}

/// The reports that a leader has requested on one link.
#[derive(Default)]
pub(super) struct CatchUpReports {
    /// Reports while the synchronisation is being received. Set from the leader's PROGRESS packet,
    /// which requests the reports, until NEWLEADER.
    transfer: Option<Progress>,
    /// Sends one report when the first proposal after NEWLEADER arrives, before it is logged.
    /// Without it, the leader could not tell a learner with a slow fsync from a connection that
    /// loses all packets (`stuck-leader-resigns`).
    receipt: Option<Progress>,
}

impl CatchUpReports {
    pub(super) fn handle_packet(&mut self, links: &Arc<Links>, link: LinkId, packet: &Packet) {
        match packet.kind {
            PacketKind::PROGRESS if is_outgoing(link) => {
                self.transfer = Some(Progress::to_leader(links, link));
                // The zxid of this packet is not a transaction id. The leader sets it to
                // `REPORT_WHILE_SERVING` to allow reports after the catch-up too.
                self.receipt =
                    self.transfer.clone().filter(|_| packet.zxid == REPORT_WHILE_SERVING);
            }
            PacketKind::NEWLEADER => self.transfer = None,
            PacketKind::PROPOSAL => self.report_receipt(),
            PacketKind::UPTODATE => self.receipt = None,
            _ => {}
        }
    }

    /// Handles the arrival of a proposal, or of a part of one.
    pub(super) fn report_receipt(&mut self) {
        if self.transfer.is_none()
            && let Some(receipt) = self.receipt.take()
        {
            receipt.report_now();
        }
    }

    pub(super) fn transfer(&self) -> Option<&Progress> {
        self.transfer.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_monitor::metrics::Metrics;
    use oxkeeper_net::Wakeup;

    #[test]
    fn the_first_proposal_after_newleader_is_reported_if_the_leader_asks() {
        let [new_leader, proposal, up_to_date] =
            [PacketKind::NEWLEADER, PacketKind::PROPOSAL, PacketKind::UPTODATE];
        for (request, kinds, expected) in [
            (Some(REPORT_WHILE_SERVING), &[new_leader, proposal, proposal][..], 1),
            (Some(REPORT_WHILE_SERVING), &[proposal, new_leader, proposal], 1),
            (Some(REPORT_WHILE_SERVING), &[proposal, new_leader], 0),
            (Some(REPORT_WHILE_SERVING), &[new_leader, up_to_date, proposal], 0),
            (Some(Zxid(-1)), &[new_leader, proposal], 0),
            (None, &[new_leader, proposal], 0),
        ] {
            let links = Links::new(Wakeup::for_thread(std::thread::current()), Metrics::new());
            let mut reports = CatchUpReports::default();
            let first = request.map(|zxid| Packet::new(PacketKind::PROGRESS, zxid));
            let rest = kinds.iter().map(|kind| Packet::new(*kind, Zxid(7)));
            for packet in first.into_iter().chain(rest) {
                reports.handle_packet(&links, LinkId(LinkId::OUTGOING_BIT), &packet);
            }
            let mut tasks = Vec::new();
            links.tasks.take(&mut tasks);
            assert_eq!(tasks.len(), expected, "{request:?} {kinds:?}");
        }
    }
}
