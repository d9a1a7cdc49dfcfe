//! The network between members: election messages, quorum connections and partitions.

use super::*;
use oxkeeper_zab::packet::{LeaderFlags, RequestData, WANTS_TO_LEAD, decode_touched};
use oxkeeper_zab::{PacketKind, Suspicion};

impl Link {
    pub(super) fn in_transit(&mut self, direction: usize) -> &mut InTransit<Vec<u8>> {
        if direction == TO_LEADER { &mut self.to_leader } else { &mut self.to_learner }
    }

    /// Returns whether bytes have arrived at a member's end.
    pub(super) fn has_bytes_for(&self, host: usize, now_ms: u64) -> bool {
        (self.leader.0 == host && self.to_leader.has_arrived(now_ms))
            || (self.learner.0 == host && self.to_learner.has_arrived(now_ms))
    }
}

impl Cluster {
    pub(super) fn set_partitioned(&mut self, from: usize, to: usize, cut: bool) {
        if from == to {
            return;
        }

        self.partitions.insert((from, to), cut);
        if cut {
            self.heartbeats.remove(&(to, from));
            // Messages in transit are lost, except the newest, which is sent again when the way is
            // open.
            if let Some(last) = self.election.remove(&(from, to)).and_then(InTransit::into_last) {
                self.held_back.insert((from, to), last);
            }
        } else {
            if let Some(message) = self.held_back.remove(&(from, to)) {
                self.election.entry((from, to)).or_default().send(
                    self.now.mono_ms,
                    self.latency.between(from, to),
                    message,
                );
            }
            if !self.is_partitioned(to, from) {
                self.notify_election_link(from, to, true);
                self.notify_election_link(to, from, true);
            }
        }
    }

    pub(super) fn is_partitioned(&self, from: usize, to: usize) -> bool {
        self.partitions.get(&(from, to)).copied().unwrap_or(false)
    }

    /// Drops the packets for a member's quorum port, or lets them pass again.
    pub(super) fn set_port_blocked(&mut self, host: usize, is_blocked: bool) {
        self.hosts[host].is_port_blocked = is_blocked;
        for link in self.links.values_mut().filter(|link| is_blocked && link.leader.0 == host) {
            link.stalled = [true; 2];
        }

        for from in 0..self.hosts.len() {
            for (link, leader, port) in std::mem::take(&mut self.hosts[from].pending_connects) {
                self.dial(from, link, leader, port);
            }
        }
    }

    pub(super) fn reset_links(&mut self, is_reset: impl Fn(&Link) -> bool) {
        let ids = self.links.iter().filter(|(_, link)| is_reset(link)).map(|(id, _)| *id);
        for id in ids.collect::<Vec<_>>() {
            self.reset_link(id);
        }
    }

    /// Resets a link: the last bytes in each direction are lost, and both sides notice.
    pub(super) fn reset_link(&mut self, id: u64) {
        let Some(link) = self.links.remove(&id) else { return };
        for (side, (host, number)) in [link.leader, link.learner].into_iter().enumerate() {
            if link.open[side] {
                self.deliver_inputs(host, vec![Input::LinkDown { link: number }]);
            }
        }
    }

    /// Opens the election connections of a member that has started.
    pub(super) fn open_election_links(&mut self, host: usize) {
        for other in 0..self.hosts.len() {
            if other != host
                && !self.is_partitioned(host, other)
                && !self.is_partitioned(other, host)
            {
                self.notify_election_link(host, other, true);
                self.notify_election_link(other, host, true);
            }
        }
    }

    /// Tells a member whether its election connection with another one is open.
    pub(super) fn notify_election_link(&mut self, host: usize, other: usize, is_up: bool) {
        if self.hosts[other].member.is_some() || !is_up {
            self.deliver_inputs(host, vec![Input::ElectionLink { peer: sid_of(other), is_up }]);
        }
    }

    pub(super) fn deliver_election(&mut self, to: usize) {
        let now_ms = self.now.mono_ms;
        let from: Vec<usize> = self
            .election
            .iter()
            .filter(|((_, t), queue)| *t == to && queue.has_arrived(now_ms))
            .map(|((f, _), _)| *f)
            .collect();
        if from.is_empty() {
            return;
        }

        let from = from[self.random.below(from.len() as u64) as usize];
        let message = self
            .election
            .get_mut(&(from, to))
            .and_then(|queue| queue.take(now_ms))
            .expect("it has arrived");

        if Suspicion::decode(&message).is_some()
            && [from, to].iter().any(|end| self.hosts[*end].java_mode.is_some())
        {
            // Java neither sends nor reads this.
            return;
        }

        self.hash_event((from as u64) << 8 | to as u64);
        self.deliver_inputs(to, vec![Input::Notification { from: sid_of(from), message }]);
    }

    /// Delivers some of the bytes on one of a member's links.
    pub(super) fn deliver_packets(&mut self, host: usize) {
        if let Some(id) = self.pending_sync(host)
            && self.random.one_in(16)
        {
            self.catch_up(id);
        }

        let now_ms = self.now.mono_ms;
        let ids: Vec<u64> = self
            .links
            .iter()
            .filter(|(_, link)| link.has_bytes_for(host, now_ms))
            .map(|(id, _)| *id)
            .collect();
        if ids.is_empty() {
            return;
        }

        let id = ids[self.random.below(ids.len() as u64) as usize];
        let count = 1 + self.random.below(6) as usize;
        let splits = self.random.one_in(4);
        let cut_at = self.random.bits() as usize;

        let store = self.hosts[host].member.as_ref().map(|member| member.store().clone());
        let link = &self.links[&id];
        let is_leader = link.leader.0 == host;
        let side = usize::from(!is_leader);
        let number = if is_leader { link.leader.1 } else { link.learner.1 };
        let direction = if is_leader { TO_LEADER } else { TO_LEARNER };

        let mut arrivals = Vec::new();
        let mut failed = false;
        for _ in 0..count {
            let link = self.links.get_mut(&id).expect("found just now");
            let queue = link.in_transit(direction);
            let Some(mut piece) = queue.take(now_ms) else { break };
            if splits && piece.len() > 1 {
                let rest = piece.split_off(1 + cut_at % (piece.len() - 1));
                queue.put_back(rest);
            }
            let store = if is_leader { None } else { store.as_deref() };
            failed |= link.readers[side]
                .feed(&piece, MAX_PACKET_BYTES, store, |arrival| arrivals.push(arrival))
                .is_err();

            // The sender refills the socket meanwhile, so a small window costs no throughput.
            self.flush(id, direction);
        }

        let link = &self.links[&id];
        if !link.open[side] {
            return;
        }

        let endpoints = [link.leader.0, link.learner.0];
        let now = self.local_now(host);
        let involves_java = endpoints.into_iter().any(|end| self.hosts[end].java_mode.is_some());
        if arrivals.is_empty() {
            // A part of a long packet shows that its sender is alive.
            self.deliver_inputs(host, vec![Input::Progress { link: number }]);
        }

        for arrival in arrivals {
            let Some(member) = self.hosts[host].member.as_mut() else { return };
            match arrival {
                Incoming::Packet(packet) => {
                    let packet =
                        if involves_java { strip_extensions(packet, is_leader) } else { packet };
                    self.report.trace = self
                        .report
                        .trace
                        .wrapping_mul(31)
                        .wrapping_add(packet.zxid.0 as u64 ^ packet.kind.0 as u64);
                    let reported = is_leader.then(|| packet.clone());
                    let link = self.links.get_mut(&id).filter(|_| is_leader);
                    let implied = link.and_then(|link| link.dropped.implied_ack(&packet));
                    self.report[Counter::ImpliedAcks] += usize::from(implied.is_some());

                    let packets = [packet].into_iter().chain(implied);
                    let inputs = packets.map(|packet| Input::Packet { link: number, packet });
                    member.handle(now, inputs.collect());
                    if let Some(packet) = reported {
                        self.note_learner_report(host, id, &packet);
                    }
                }
                Incoming::Snapshot(received) => {
                    member.handle(now, vec![Input::Progress { link: number }]);
                    member.receive(now, number, received);
                }
            }
            self.process_outputs(host);
        }

        if failed {
            // The disk has refused the snapshot because of a fault.
            self.reset_link(id);
        }
    }

    /// Returns whether a member follows an observer master.
    pub(super) fn uses_observer_master(&self, host: usize) -> bool {
        let master = self.hosts[host].member.as_ref().and_then(|member| member.peer().upstream());
        let master = master.and_then(|sid| self.hosts[sid.0 as usize - 1].member.as_ref());
        master.is_some_and(|member| member.peer().is_observer_master())
    }

    /// Executes a step for the connections of a member.
    pub(super) fn execute(&mut self, host: usize, step: PeerStep) {
        match step {
            PeerStep::Notify { to, message } => {
                let to = to.0 as usize - 1;
                assert_ne!(to, host, "nobody sends to himself over the network");
                self.last_sent.insert((host, to), message.clone());
                if self.hosts.get(to).is_none_or(|other| other.member.is_none())
                    || self.is_partitioned(host, to)
                {
                    self.held_back.insert((host, to), message);
                } else {
                    // A newer message replaces the one that was held back.
                    self.held_back.remove(&(host, to));
                    let queue = self.election.entry((host, to)).or_default();
                    queue.send(
                        self.firewall.pass(self.now.mono_ms, host, to),
                        self.latency.between(host, to),
                        message,
                    );
                    queue.limit(100);
                }
            }
            PeerStep::Listen { on, port } => {
                let listening_ports = &mut self.hosts[host].listening_ports;
                listening_ports.retain(|other| *other != port);
                listening_ports.extend(on.then_some(port));
            }
            PeerStep::Dial { link, leader, port, .. } => self.dial(host, link, leader, port),
            PeerStep::Send { link, packet } => self.send(host, link, &packet),
            PeerStep::Synchronise { link, job } => self.begin_catch_up(host, link, job),
            PeerStep::Close { link } => self.close_link(host, link),
        }
    }

    fn close_link(&mut self, host: usize, link: LinkId) {
        self.hosts[host].pending_connects.retain(|(dial, ..)| *dial != link);

        let Some(id) = self.find_link(host, link) else { return };
        let link = self.links.get_mut(&id).expect("found just now");
        let side = usize::from(link.learner.0 == host);
        link.open[side] = false;
        let (other, number) = if side == 0 { link.learner } else { link.leader };
        let other_open = link.open[1 - side];
        let is_blocked = self.hosts[link.leader.0].is_port_blocked;

        // What was sent before may be lost or arrive.
        if !other_open || !(is_blocked || self.is_partitioned(host, other)) {
            self.links.remove(&id);
            if other_open {
                self.deliver_inputs(other, vec![Input::LinkDown { link: number }]);
            }
        }
    }

    fn dial(&mut self, host: usize, link: LinkId, leader: Sid, port: LearnerPort) {
        if !self.hosts[host].is_serving() {
            self.hosts[host].unjoined.insert(leader, self.now.mono_ms);
        }

        let to = leader.0 as usize - 1;
        if self.hosts[to].is_port_blocked {
            return self.hosts[host].pending_connects.push((link, leader, port));
        }

        let is_known =
            self.hosts[host].member.as_ref().is_some_and(|member| member.knows_address(leader));
        let reachable = is_known
            && self.hosts[to].listening_ports.contains(&port)
            && self.hosts[to].member.is_some()
            && !self.is_partitioned(host, to)
            && !self.is_partitioned(to, host);
        if !reachable {
            return self.deliver_inputs(host, vec![Input::LinkDown { link }]);
        }

        self.oracle.note_connection(host, port == LearnerPort::Observers);

        let id = self.next_link;
        self.next_link += 1;
        let number = LinkId(id);
        self.links.insert(
            id,
            Link {
                learner: (host, link),
                leader: (to, number),
                to_leader: InTransit::default(),
                to_learner: InTransit::default(),
                queues: Default::default(),
                pending_sync: None,
                dropped: DroppedProposals::default(),
                readers: [LinkReader::default(), LinkReader::default()],
                open: [true, true],
                stalled: [false, false],
                activity_reports: VecDeque::new(),
                has_successor: false,
                has_repeated_promise: false,
                is_acknowledged: false,
            },
        );

        self.deliver_inputs(to, vec![Input::LinkUp { link: number }]);
        self.deliver_inputs(host, vec![Input::LinkUp { link }]);
    }

    /// Holds back the packets for a learner until its synchronisation is sent. A server does that
    /// on another thread, so the leader may commit more transactions first.
    fn begin_catch_up(&mut self, host: usize, link: LinkId, job: SyncJob) {
        self.report[Counter::DiffRequests] += usize::from(job.wants_diff);
        let Some(id) = self.find_link(host, link) else { return };
        self.links.get_mut(&id).expect("found just now").pending_sync = Some(job);
        if self.random.one_in(2) {
            self.catch_up(id);
        }
    }

    /// Returns a link on which a member has yet to send a synchronisation.
    pub(super) fn pending_sync(&self, host: usize) -> Option<u64> {
        let is_pending =
            |link: &Link| link.pending_sync.is_some() && link.leader.0 == host && link.open[0];
        self.links.iter().find(|(_, link)| is_pending(link)).map(|(id, _)| *id)
    }

    /// Sends a learner what it lacks from the files of its leader.
    fn catch_up(&mut self, id: u64) {
        let link = self.links.get_mut(&id).expect("the link is open");
        let (host, number) = link.leader;
        let job = link.pending_sync.take().expect("a synchronisation is pending");
        let member = self.hosts[host].member.as_mut().expect("the member has asked for it");
        let store = member.store().clone();

        let mut pieces = Vec::new();
        let mut take = |_| Ok(member.stream_snapshot());
        // Half of the time, the leader falls back to a snapshot file and its log.
        let take = (self.random.one_in(2) || !job.is_tree_committed).then_some(&mut take as _);
        let resources = SyncResources { take, ..SyncResources::default() };
        let outcome = sync_learner(&store, &job, resources, &mut |piece| {
            pieces.push(piece.to_vec());
            Ok(())
        });

        let SyncOutcome { plan, last } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                trace!("   {host} cannot synchronise {number:?}: {error} ({job:?})");
                return self.reset_link(id);
            }
        };
        let Ok((dropped, count)) = link.queues[TO_LEARNER].drop_through(last) else {
            trace!("   {host} has been reconfigured while it synchronised {number:?}");
            return self.reset_link(id);
        };
        link.dropped = dropped;
        self.report[Counter::DroppedPackets] += count;
        self.count_sync(plan);

        for piece in pieces {
            self.send_bytes(id, TO_LEARNER, piece);
        }
        self.flush(id, TO_LEARNER);
        if self.random.one_in(2) {
            self.deliver_inputs(host, vec![Input::Progress { link: number }]);
        }
    }

    pub(super) fn count_sync(&mut self, plan: SyncPlan) {
        match plan {
            SyncPlan::Diff { .. } => self.report[Counter::Diffs] += 1,
            SyncPlan::Trunc { .. } => self.report[Counter::Truncs] += 1,
            SyncPlan::Snap => self.report[Counter::Snaps] += 1,
        }
    }

    /// Finds the link that a member has open under this number. One of its earlier processes may
    /// have had another.
    pub(super) fn find_link(&self, host: usize, number: LinkId) -> Option<u64> {
        let matches = |link: &Link| {
            (link.leader == (host, number) && link.open[0])
                || (link.learner == (host, number) && link.open[1])
        };
        self.links.iter().find(|(_, link)| matches(link)).map(|(id, _)| *id)
    }

    pub(super) fn send(&mut self, host: usize, link: LinkId, packet: &Packet) {
        if packet.kind == PacketKind::REQUEST {
            self.count_forwarded(host, packet);
        }

        if let Some(link) = self.links.values_mut().find(|it| it.leader == (host, link)) {
            let flags = LeaderFlags::decode(packet.data.as_deref());
            link.has_successor |=
                packet.kind == PacketKind::PING && flags.is_some_and(|it| it.successor.is_some());
            assert!(
                !link.has_successor || packet.kind != PacketKind::PROPOSAL,
                "seed {}: member {host} proposes after it has named its successor",
                self.scenario.seed
            );
        }

        let Some(id) = self.find_link(host, link) else { return };
        let direction =
            if self.links[&id].learner == (host, link) { TO_LEADER } else { TO_LEARNER };
        self.enqueue(id, direction, packet);

        if !self.links[&id].stalled[direction] && is_session_report(packet) {
            // Reports can be lost with a link. Behind it, a member vouches only for the clients
            // that it has kept.
            let is_serving =
                self.hosts[host].member.as_ref().is_some_and(|member| member.is_serving);
            let activity_reports = self.hosts[host]
                .timeout_checker
                .report(|session| is_serving || self.is_connected(host, session));
            let link = self.links.values_mut().find(|other| other.learner == (host, link));
            if let Some(link) = link {
                link.activity_reports.push_back(activity_reports);
            }
        }
    }

    /// Checks that a write outlives one failed leader at most (`resubmitted-once`). Only numbered
    /// ones can be told apart.
    fn count_forwarded(&mut self, host: usize, packet: &Packet) {
        let is_relayed = self.hosts[host]
            .member
            .as_ref()
            .is_some_and(|member| member.peer().is_observer_master());
        let Some(RequestData { session, body, .. }) =
            RequestData::decode(packet.data.as_ref()).filter(|_| !is_relayed)
        else {
            return;
        };

        if body.windows(5).any(|bytes| bytes == [crate::client::NUMBERED_DATA_PREFIX, 0, 0, 0, 0]) {
            let role_ids = self.forwarded.entry((session.0, body)).or_default();
            role_ids.retain(|role_id| !self.transferred.contains(role_id));
            role_ids.push(self.hosts[host].role_id);
            assert!(
                role_ids.len() <= 2,
                "seed {}: member {host} hands a write of {session} on for the second time",
                self.scenario.seed
            );
        }
    }

    /// Notes the stage of a learner's link, and takes the sessions in its answer to a PING.
    fn note_learner_report(&mut self, host: usize, id: u64, packet: &Packet) {
        if packet.kind == PacketKind::ACKEPOCH
            && let Some(link) = self.links.get_mut(&id)
            && let Some(learner) = &self.hosts[link.learner.0].member
        {
            let is_uncounted =
                packet.data.as_ref().is_some_and(|data| data.starts_with(&[0xff; 4]));
            link.has_repeated_promise =
                is_uncounted && learner.peer().standing() == Standing::Whole;
        }

        if let (PacketKind::ACK, Some(link)) = (packet.kind, self.links.get_mut(&id)) {
            link.is_acknowledged = true;
        }

        if !matches!(packet.kind, PacketKind::PING | PacketKind::SESSIONS | PacketKind::REVALIDATE)
        {
            return;
        }

        let running_ms = self.running_ms(host);
        for (session, timeout_ms) in decode_touched(packet.data.as_ref()) {
            self.hosts[host].timeout_checker.extend_deadline(
                session.0,
                running_ms,
                timeout_ms as u64,
            );
            if let (PacketKind::REVALIDATE, Some(link)) = (packet.kind, self.links.get(&id)) {
                self.note_resumption(link.learner.0, session);
            }
        }

        if is_session_report(packet)
            && let Some(activity_reports) =
                self.links.get_mut(&id).and_then(|link| link.activity_reports.pop_front())
        {
            trace!(
                "{host}: hears from {:?} at {}",
                decode_touched(packet.data.as_ref()),
                self.now.mono_ms
            );
            self.hosts[host].timeout_checker.merge_report(activity_reports);
        }
    }

    /// Puts bytes onto a link.
    pub(super) fn send_bytes(&mut self, id: u64, direction: usize, bytes: Vec<u8>) {
        let mut ends = [self.links[&id].learner.0, self.links[&id].leader.0];
        ends.rotate_left(direction);
        let [from, to] = ends;
        let sent_ms = if self.is_partitioned(from, to) {
            self.retransmit_at_ms
        } else {
            Some(self.now.mono_ms)
        };

        let link = self.links.get_mut(&id).expect("the link is open");
        match sent_ms {
            Some(sent_ms) if !link.stalled[direction] => link.in_transit(direction).send_bytes(
                sent_ms,
                self.latency.between(from, to),
                bytes,
            ),
            // A stream cannot lose its middle, so nothing arrives any more, and nobody knows.
            _ => link.stalled[direction] = true,
        }
    }
}

/// Returns whether a learner names the sessions that it has heard from. The answer to a heartbeat
/// does not.
fn is_session_report(packet: &Packet) -> bool {
    matches!(packet.kind, PacketKind::PING | PacketKind::SESSIONS)
        && packet.data.as_deref().is_some_and(|data| data != WANTS_TO_LEAD)
}

/// Removes from a packet what Java does not send or read.
fn strip_extensions(mut packet: Packet, is_from_learner: bool) -> Packet {
    // The length of the data that Java has in such a packet.
    let length = match packet.kind {
        PacketKind::PING if !is_from_learner => 0,
        PacketKind::FOLLOWERINFO | PacketKind::OBSERVERINFO => 20,
        PacketKind::LEADERINFO => 4,
        PacketKind::DIFF | PacketKind::TRUNC | PacketKind::SNAP => 0,
        _ => return packet,
    };
    packet.data = packet
        .data
        .map(|data| data.slice(..length.min(data.len())))
        .filter(|data| !data.is_empty());
    packet
}
