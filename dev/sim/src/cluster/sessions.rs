//! Checks that leaders expire sessions neither too early nor too late.

use super::*;

impl Cluster {
    /// Checks when a leader begins or ends a session.
    pub(super) fn check_session_txn(
        &mut self,
        host: usize,
        serves: bool,
        is_proposed: bool,
        payload: &Bytes,
    ) {
        let is_leader = self.hosts[host]
            .member
            .as_ref()
            .is_some_and(|member| member.peer().role() == Role::Leading);
        if !serves || !is_leader {
            return;
        }

        let LoggedTxn { header, txn, .. } = LoggedTxn::read(payload).expect("a transaction");
        match txn {
            Txn::CreateSession(created) => {
                let running_ms = self.running_ms(host);
                self.hosts[host].timeout_checker.extend_deadline(
                    header.client_id,
                    running_ms,
                    created.time_out as u64,
                );
            }
            Txn::CloseSession(_) if header.cxid == 0 && is_proposed => {
                self.hosts[host]
                    .timeout_checker
                    .check_not_early(header.client_id, self.now.mono_ms);
                self.lease_checker.note_expiry_proposed(self.now.mono_ms, header.zxid);
            }
            _ => {}
        }
    }

    /// Notes a committed transaction that may be the expiry of a session.
    pub(super) fn note_expiry(&mut self, payload: &[u8]) {
        let header = TxnHeader::read(&mut Reader::new(payload)).expect("a transaction");
        if header.kind == OpCode::CLOSE_SESSION.0 && header.cxid == 0 {
            self.lease_checker.note_expiry_committed(header.client_id, header.zxid);
        }
    }

    /// Notes the sessions that a leader may not expire yet, because a lease may still cover them.
    pub(super) fn excuse_leased_sessions(&mut self, host: usize) {
        let running_ms = self.running_ms(host);
        let now = self.local_now(host);
        let Host { member: Some(member), timeout_checker, .. } = &mut self.hosts[host] else {
            return;
        };

        for (session, _) in member.live_sessions() {
            if member.awaits_lease(now, session) {
                timeout_checker.extend_deadline(session.0, running_ms, 0);
            }
        }
    }

    /// Checks that a leader which has just looked at the clock has ended all silent sessions.
    pub(super) fn check_silent_sessions(&mut self, host: usize) {
        let running_ms = self.running_ms(host);
        let now = self.local_now(host);
        // A new leader waits for the leases of short sessions, and for observers that take none.
        let unleased_ms = if self.had_java {
            u64::from(self.options.sync_limit) * self.options.tick_ms
        } else {
            0
        };
        let Host { member: Some(member), timeout_checker, .. } = &mut self.hosts[host] else {
            return;
        };

        // A session that a client asks for is touched when it is let in, which may wait for a
        // leader or for earlier writes.
        for client in self
            .clients
            .iter()
            .filter(|client| matches!(client.connection, ConnectionState::Connecting { .. }))
        {
            timeout_checker.extend_deadline(client.session.0, running_ms, client.timeout_ms());
        }

        if !member.is_serving || member.peer().role() != Role::Leading {
            return;
        }

        // A leader that transfers leadership leaves the expiry to the next one.
        timeout_checker.note_transfer(running_ms, member.peer().is_transferring_leadership());
        if member.peer().is_transferring_leadership() {
            return;
        }

        // `no-expiry-without-quorum`: timeouts may begin again when a quorum is back.
        let base_ms = member.peer().lease_base_ms();
        let lacked_quorum = timeout_checker.note_lease(now.mono_ms, base_ms, member.ticked_base_ms);
        for (session, timeout_ms) in member.live_sessions() {
            if lacked_quorum {
                let timeout_ms = self.max_timeout_ms.max(timeout_ms as u64);
                timeout_checker.extend_deadline(session.0, running_ms, timeout_ms);
            }
            if member.awaits_lease(now, session) || member.is_expiry_waiting(now) {
                timeout_checker.extend_deadline(session.0, running_ms, 0);
            }
            timeout_checker.check_not_overdue(
                session.0,
                running_ms,
                lease::expiry_ms(timeout_ms as u64) + unleased_ms,
                self.options.tick_ms,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower without a lease reports late. A tick first defers the expiry for that report, and
    /// then credits it, so the checker must look before the tick.
    #[test]
    fn an_expiry_that_a_late_report_defers_is_not_overdue() {
        // About one ensemble in ten reaches the situation.
        assert!((1..=400).any(|seed| defers_and_credits_in_one_tick(seed) == Some(true)));
    }

    /// Returns `None` if the ensemble of this seed is unsuitable.
    fn defers_and_credits_in_one_tick(seed: u64) -> Option<bool> {
        let mut cluster = Cluster::new(seed, Some(ClusterFaults::default()));
        cluster.options.silence_ms = 0;
        cluster.lease_checker.is_disabled = true;
        assert!(cluster.heal());
        for index in 0..CLIENTS {
            cluster.disconnect_client(index);
        }

        let clients = cluster.connect_idle_clients(&mut Random::new(seed)).ok()?;
        let (client, (leader, link)) = clients.iter().find_map(|client| {
            let link = cluster.links.values().find(|link| link.learner.0 == client.host)?;
            Some((client, link.leader))
        })?;
        cluster.clients[client.index].restart(cluster.now.mono_ms);
        let tick_ms = cluster.options.tick_ms;
        cluster.run_fairly_for(tick_ms, 50).ok()?;
        // The checker must have seen that this leader needs no lease.
        cluster.tick_member(leader, cluster.local_now(leader));

        // The follower has reported the last activity. Now it answers no PING, but its link makes
        // progress.
        cluster.pause(client.host, lease::expiry_ms(client.timeout_ms) + 5 * tick_ms);
        while cluster.hosts[client.host].paused_until_ms > cluster.now.mono_ms + 50 {
            cluster.deliver_inputs(leader, vec![Input::Progress { link }]);
            cluster.run_fairly_for(50, 50).ok()?;
        }
        cluster.advance_clock(tick_ms);
        for host in [client.host, leader] {
            while cluster.links.values().any(|link| link.has_bytes_for(host, cluster.now.mono_ms)) {
                cluster.deliver_packets(host);
            }
        }

        let now = cluster.local_now(leader);
        let session = oxkeeper_proto::SessionId(client.session);
        let was_covered = cluster.hosts[leader].member.as_ref()?.awaits_lease(now, session);
        cluster.tick_member(leader, now);

        let member = cluster.hosts[leader].member.as_ref()?;
        Some(was_covered && !member.awaits_lease(now, session) && !member.is_closing(session))
    }
}
