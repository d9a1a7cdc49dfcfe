//! What a learner on a slow link tells the leader without being asked: that data is arriving
//! although there is nothing to acknowledge (`progress-keeps-follower`), and which sessions are
//! active. Until NEWLEADER, the server's network layer sends the progress reports instead.

use super::{Following, Stage};
use crate::interface::output::{ClientEvent, Output};
use crate::role::shared::Shared;
use crate::timers::{ping_interval_ms, session_report_timeout_ms};
use crate::wire::packet::{Packet, PacketKind, REPORT_WHILE_SERVING};
use oxkeeper_proto::Zxid;

/// Paces PROGRESS and SESSIONS packets.
#[derive(Default)]
pub(super) struct ProgressReports {
    /// Whether the leader has asked for these reports. ZooKeeper does not.
    is_enabled: bool,
    /// When the next PROGRESS packet may be sent.
    next_progress_ms: u64,
    /// When the last session report was sent.
    session_report_ms: u64,
}

impl ProgressReports {
    pub(super) fn handle_request(&mut self, packet: &Packet) {
        self.is_enabled = packet.zxid == REPORT_WHILE_SERVING;
    }

    pub(super) fn record_session_report(&mut self, now_ms: u64) {
        self.session_report_ms = now_ms;
    }
}

impl Following {
    /// Handles the arrival of a part of a packet.
    pub(super) fn handle_partial_packet(&mut self, now_ms: u64, shared: &mut Shared) {
        self.extend_deadline(now_ms, shared);
        self.report_overdue_sessions(now_ms, shared);

        // Report progress only if everything that was received is durable. A follower with a hung
        // disk receives data too, and the leader must still drop it.
        if shared.history.durable() >= shared.history.last_logged() {
            self.report_progress(now_ms, shared);
        }
    }

    /// Reports the sessions if the PING that asks for them is stuck behind other data. The leader
    /// could otherwise not tell active clients from crashed ones until the transfer ends.
    pub(super) fn report_overdue_sessions(&mut self, now_ms: u64, shared: &mut Shared) {
        let due_ms =
            self.progress.session_report_ms + session_report_timeout_ms(shared.options.tick_ms);
        if now_ms >= due_ms && self.progress.is_enabled && self.stage == Stage::Serving {
            self.progress.record_session_report(now_ms);
            shared.outputs.push_back(Output::Client(ClientEvent::SessionReportDue));
        }
    }

    pub(super) fn report_progress(&mut self, now_ms: u64, shared: &mut Shared) {
        let is_due = self.progress.is_enabled && now_ms >= self.progress.next_progress_ms;
        if is_due && matches!(self.stage, Stage::AwaitingUpToDate | Stage::Serving) {
            self.progress.next_progress_ms = now_ms + ping_interval_ms(shared.options.tick_ms);
            self.send(shared, Packet::new(PacketKind::PROGRESS, Zxid(-1)));
        }
    }
}
