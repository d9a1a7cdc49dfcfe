//! Carries the requests and sessions of clients between a learner and its leader.

use super::{Peer, State};
use crate::interface::input::LinkId;
use crate::wire::packet::{self, AuthIds, Packet, PacketKind, RequestData};
use bytes::Bytes;
use oxkeeper_proto::{OpCode, SessionId, Zxid};

/// Keeps a CLOSED packet within 32 KiB, which the leader accepts with any `jute.maxbuffer`.
const MAX_CLOSED_PER_PACKET: usize = 4096;

impl Peer {
    /// Forwards a request of this learner's client to the leader. The request is dropped unless
    /// this learner is serving.
    pub fn request(
        &mut self,
        session: SessionId,
        cxid: i32,
        op: OpCode,
        body: Bytes,
        auth: Option<AuthIds>,
    ) {
        let packet = self.requests.encode(&RequestData { session, cxid, op, body }, auth);
        if let State::Following(following) = &mut self.state
            && op == OpCode::SYNC
        {
            following.record_local_sync();
        }
        self.send_upstream(packet);
    }

    /// Asks the leader whether a session is valid; answered by [`crate::ClientEvent::Revalidated`].
    pub fn revalidate(&mut self, session: SessionId, timeout_ms: i32) {
        if let State::Following(following) = &mut self.state {
            following.record_local_revalidation(session, timeout_ms);
        }
        let data = packet::encode_revalidate(session, timeout_ms);
        self.send_upstream(Packet::with_data(PacketKind::REVALIDATE, Zxid(-1), data));
    }

    /// Answers [`crate::ClientEvent::Ping`] with the sessions that were heard from.
    pub fn answer_ping(&mut self, zxid: Zxid, touched: &[(SessionId, i32)]) {
        self.send_session_report(PacketKind::PING, zxid, touched);
    }

    /// Answers [`crate::ClientEvent::SessionReportDue`] with the sessions that were heard from.
    pub fn report_sessions(&mut self, touched: &[(SessionId, i32)]) {
        self.send_session_report(PacketKind::SESSIONS, Zxid(-1), touched);
    }

    /// Tells the leader that these sessions no longer have a connection to this learner, if the
    /// leader has asked for that. An earlier session report must have listed their last activity.
    pub fn report_closed_sessions(&mut self, sessions: &[SessionId]) {
        if let State::Following(following) = &self.state
            && following.reports_closed_sessions()
        {
            for part in sessions.chunks(MAX_CLOSED_PER_PACKET) {
                let data = packet::encode_closed(part);
                self.send_upstream(Packet::with_data(PacketKind::CLOSED, Zxid(-1), data));
            }
        }
    }

    /// Answers [`crate::ClientEvent::Revalidate`].
    pub fn answer_revalidate(&mut self, link: LinkId, session: SessionId, is_valid: bool) {
        if let State::Leading(leading) = &self.state
            && leading.links().any(|learner| learner == link)
        {
            let data = packet::encode_revalidated(session, is_valid);
            self.shared.send(link, Packet::with_data(PacketKind::REVALIDATE, Zxid(-1), data));
        }
    }

    /// Tells the other learners that a session was resumed on the one with this [first
    /// link](Self::first_link), or on this leader. The next leader does not know which server owns
    /// a session, so each server has to know which of its connections are stale
    /// (`newest-connection-writes`).
    pub fn announce_session_move(&mut self, session: SessionId, owner: Option<LinkId>) {
        if let State::Leading(leading) = &self.state {
            leading.announce_session_move(&mut self.shared, session, owner);
        }
    }

    fn send_session_report(&mut self, kind: PacketKind, zxid: Zxid, touched: &[(SessionId, i32)]) {
        self.send_upstream(Packet::with_data(kind, zxid, packet::encode_touched(touched)));
        if let State::Following(following) = &mut self.state {
            following.finish_session_report(&mut self.shared);
        }
    }

    fn send_upstream(&mut self, packet: Packet) {
        if let State::Following(following) = &self.state
            && following.is_serving()
            && let Some(link) = following.link()
        {
            self.shared.send(link, packet);
        }
    }
}
