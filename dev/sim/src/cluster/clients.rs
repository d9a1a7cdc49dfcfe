//! The connections between clients and servers, with the bytes that a server has not read.

use super::*;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::limits::flow::Eviction;
use oxkeeper_replica::reload::Connection;
use oxkeeper_replica::wire::request::ConnId;

/// A server's socket. It takes a client's requests while the server is paused, and holds them after
/// the client has gone.
pub(super) struct Socket {
    pub host: usize,
    pub front: usize,
    pub slot: u32,
    /// The client that has opened it.
    pub client: usize,
    pub disconnect: DisconnectReason,
    /// The unread frames, each with its session.
    unread: VecDeque<(SessionId, Vec<u8>)>,
    /// Whether the server reads it.
    is_read: bool,
    /// When the client has closed it and the server can notice.
    pub close_visible_at_ms: Option<u64>,
    /// When it was used last, and how long it may be idle.
    last_active_ms: u64,
    idle_timeout_ms: u64,
    timing: RequestTiming,
}

impl Socket {
    /// Returns its host, front and slot.
    fn place(&self) -> (usize, usize, u32) {
        (self.host, self.front, self.slot)
    }

    pub(super) fn is_at(&self, place: (usize, usize, u32)) -> bool {
        self.place() == place
    }
}

impl Cluster {
    /// Lets time pass for the clients. One that connects to a stopped server is refused.
    pub(super) fn tick_clients(&mut self) {
        let now_ms = self.now.mono_ms;
        for index in 0..CLIENTS {
            let client = &mut self.clients[index];
            let is_due = client.next_timer_ms().is_some_and(|at| at <= now_ms);
            if is_due {
                client.tick(now_ms);
            }

            if client.connect_target.is_some_and(|server| self.hosts[server].member.is_none()) {
                client.connection_refused(now_ms);
            }
            if let Some(server) = self.clients[index].take_probe_target() {
                let is_serving =
                    self.hosts[server].member.as_ref().is_some_and(|member| member.is_serving);
                self.clients[index].probe_answered(now_ms, is_serving);
            }

            self.propagate_client_close(index);
            let host = self.client_hosts[index];
            let is_paused = self.hosts[host].paused_until_ms > now_ms;
            if is_paused && !self.hosts[host].is_isolated_leader && !self.is_healing {
                self.submit_to_paused_server(index);
            }

            if is_due {
                self.send_frames(index);
            }
            if is_due && !is_paused {
                self.read_socket(index, host);
                self.process_outputs(host);
            }
        }
    }

    /// A client does not know that its server is paused: its requests wait in the socket, even if
    /// the client is gone before the server continues.
    fn submit_to_paused_server(&mut self, index: usize) {
        let client = &mut self.clients[index];
        if !matches!(client.connection, ConnectionState::Up { .. })
            || !self.random.one_in(100)
            || index >= self.scenario.clients
        {
            return;
        }

        if self.random.one_in(3) {
            // The client times out, or its network fails.
            self.disconnect_client(index);
        } else if client.can_submit() {
            client.submit_random_request(
                self.now.mono_ms,
                &mut self.random,
                self.oracle.max_seen_zxid,
            );
            self.send_frames(index);
        }
    }

    /// Ends a client's connection. The server notices when it has read everything before.
    pub(super) fn disconnect_client(&mut self, index: usize) {
        let Some((front, slot)) = self.clients[index].connection.place() else { return };
        self.clients[index].connection_lost(self.now.mono_ms);
        self.close_from_client(self.client_hosts[index], front, slot);
    }

    /// Lets servers notice connections that clients have closed.
    pub(super) fn propagate_client_close(&mut self, index: usize) {
        if let Some((front, slot)) = self.clients[index].take_closed_connection() {
            self.close_from_client(self.client_hosts[index], front, slot);
        }
    }

    fn close_from_client(&mut self, host: usize, front: usize, slot: u32) {
        let now_ms = self.now.mono_ms;
        let late_ms = if self.random.one_in(3) { self.random.below(20_000) } else { 0 };
        let is_reset = self.random.one_in(4);

        if let Some(socket) =
            self.sockets.iter_mut().find(|socket| socket.is_at((host, front, slot)))
        {
            socket.close_visible_at_ms = Some(now_ms + late_ms);
            if is_reset {
                // Unread frames are lost, and the server notices the end whatever it waits for.
                socket.unread.clear();
                socket.is_read = true;
            }
        }
    }

    /// Ends the connections of a server that has stopped.
    pub(super) fn drop_sockets(&mut self, host: usize) {
        self.sockets.retain(|socket| socket.host != host);
    }

    /// Returns the front and the slot of each socket of a server.
    pub(super) fn socket_slots(&self, host: usize) -> Vec<(usize, u32)> {
        let sockets = self.sockets.iter().filter(|socket| socket.host == host);
        sockets.map(|socket| (socket.front, socket.slot)).collect()
    }

    /// Closes a socket that the server's process knows nothing of.
    pub(super) fn drop_socket(&mut self, host: usize, (front, slot): (usize, u32)) {
        self.sockets.retain(|socket| !socket.is_at((host, front, slot)));
        if let Some(index) = self.client_at(host, front, slot) {
            self.clients[index].connection_lost(self.now.mono_ms);
        }
    }

    /// Moves all sockets of a reloaded server from their old fronts and slots to the new ones.
    pub(super) fn move_sockets(
        &mut self,
        host: usize,
        moves: &[((usize, u32), ConnId, &Connection)],
    ) {
        let find = |front: &mut usize, slot: &mut u32| {
            let (_, id, connection) = moves.iter().find(|(old, ..)| *old == (*front, *slot))?;
            *front = usize::from(id.front);
            *slot = id.slot;
            Some(*connection)
        };

        for socket in self.sockets.iter_mut().filter(|socket| socket.host == host) {
            let connection = find(&mut socket.front, &mut socket.slot).expect("others are closed");
            let mut frames = VecDeque::new();
            let mut r = Reader::new(&connection.unread);
            while let Ok(Some(frame)) = r.buffer() {
                frames.push_back((connection.session, frame.to_vec()));
            }
            frames.append(&mut socket.unread);

            socket.unread = frames;
            socket.is_read = connection.queued_reads.is_empty();
            socket.last_active_ms = self.now.mono_ms;
        }

        for (client, _) in
            self.clients.iter_mut().zip(&self.client_hosts).filter(|(_, at)| **at == host)
        {
            if let ConnectionState::Up { front, slot }
            | ConnectionState::Connecting { front, slot } = &mut client.connection
            {
                find(front, slot).expect("others are closed");
            }
        }
    }

    fn close_connection(&mut self, host: usize, front: usize, slot: u32) {
        self.finish_theft((host, front, slot), false);
        self.sockets.retain(|socket| !socket.is_at((host, front, slot)));
        let now = self.local_now(host);
        if let Some(member) = self.hosts[host].member.as_mut() {
            member.close_connection(now, front, slot);
        }
    }

    /// Lets servers read what clients have left behind, and notice that they are gone.
    pub(super) fn drain_closed_sockets(&mut self) {
        self.close_idle_sockets();
        self.close_abandoned_sockets();
        self.read_closed_sockets();
    }

    /// Returns the sockets that match, on servers that are not paused.
    fn running_sockets(
        &self,
        is_wanted: impl Fn(&Socket) -> bool,
    ) -> impl Iterator<Item = &Socket> {
        self.sockets.iter().filter(move |socket| {
            let host = &self.hosts[socket.host];
            is_wanted(socket)
                && host.paused_until_ms <= self.now.mono_ms
                && host.paused_since_ms.is_none()
        })
    }

    fn close_idle_sockets(&mut self) {
        let now_ms = self.now.mono_ms;
        let is_silent = |socket: &Socket| {
            socket.last_active_ms.max(self.hosts[socket.host].resumed_at_ms)
                + socket.idle_timeout_ms
                < now_ms
        };
        let silent: Vec<_> = self.running_sockets(is_silent).map(Socket::place).collect();

        for (host, front, slot) in silent {
            self.close_from_server(host, front, slot);
            self.process_outputs(host);
        }
    }

    /// Closes the connections whose clients have left while they waited for a leader.
    fn close_abandoned_sockets(&mut self) {
        let now_ms = self.now.mono_ms;
        let has_given_up = |socket: &Socket| {
            let member = self.hosts[socket.host].member.as_ref();
            socket.close_visible_at_ms.is_some_and(|from_ms| from_ms <= now_ms)
                && member.is_some_and(|m| m.is_waiting(socket.front, socket.slot))
        };
        let gone: Vec<_> = self.running_sockets(has_given_up).map(Socket::place).collect();

        for (host, front, slot) in gone {
            self.close_connection(host, front, slot);
            self.process_outputs(host);
        }
    }

    fn read_closed_sockets(&mut self) {
        let now_ms = self.now.mono_ms;
        let is_due = |socket: &Socket| {
            socket.close_visible_at_ms.is_some_and(|from_ms| from_ms <= now_ms) && socket.is_read
        };
        let due: Vec<_> = self
            .running_sockets(is_due)
            .map(|socket| (socket.place(), socket.unread.is_empty()))
            .collect();

        for ((host, front, slot), is_empty) in due {
            if is_empty || self.random.one_in(6) {
                self.read_frames(host, front, slot);
                self.process_outputs(host);
            }
        }
    }

    pub(super) fn client_step(&mut self, index: usize, host: usize) {
        let now = self.local_now(host);
        let now_ms = self.now.mono_ms;
        let client = &mut self.clients[index];
        let Host { member, is_isolated_leader, .. } = &mut self.hosts[host];
        let member = member.as_mut().expect("it is its turn");
        *is_isolated_leader &= member.peer().role() == Role::Leading;
        let is_isolated_leader = *is_isolated_leader;

        match client.connection {
            ConnectionState::Down if client.connect_target == Some(host) && !client.is_done => {
                if self.sockets.iter().filter(|socket| socket.host == host).count()
                    >= connection_limit(self.scenario.seed)
                {
                    self.report[Counter::RejectedConnections] += 1;
                    return client.connection_refused(now_ms);
                }

                self.client_hosts[index] = host;
                if self.options.local_sessions != LocalSessions::Off {
                    self.was_global[index] = self.oracle.is_global(client.session);
                }

                let front = self.random.below(member.reactors().count() as u64) as usize;
                let slot = member.accept(now, front);
                let idle_timeout_ms = client.timeout_ms() + self.options.tick_ms;
                self.sockets.push(Socket {
                    host,
                    front,
                    slot,
                    client: index,
                    disconnect: DisconnectReason::default(),
                    unread: VecDeque::new(),
                    is_read: true,
                    close_visible_at_ms: None,
                    last_active_ms: now_ms,
                    idle_timeout_ms,
                    timing: RequestTiming::new(now_ms, client.timeout_ms()),
                });

                client.connect(now_ms, front, slot);
                // Requests before the session is open wait for it.
                if is_isolated_leader && client.can_submit() {
                    client.submit_sync(now_ms, self.oracle.max_seen_zxid);
                } else if self.random.one_in(3) && client.can_submit() {
                    client.list_own_children(now_ms);
                } else if self.random.one_in(2) && client.can_submit() {
                    client.submit_random_request(
                        now_ms,
                        &mut self.random,
                        self.oracle.max_seen_zxid,
                    );
                }
            }
            ConnectionState::Connecting { .. } if self.client_hosts[index] == host => {}
            ConnectionState::Up { .. } if self.client_hosts[index] == host => {
                if self.random.one_in(80) {
                    return self.disconnect_client(index);
                }
                if self.random.one_in(400) && !self.is_healing {
                    // The client program ends, and nobody resumes its session.
                    self.disconnect_client(index);
                    return self.clients[index].restart(now_ms);
                }

                for _ in 0..1 + self.random.below(4) {
                    if client.can_submit() && is_isolated_leader {
                        client.submit_sync(now_ms, self.oracle.max_seen_zxid);
                    } else if client.can_submit() {
                        client.submit_random_request(
                            now_ms,
                            &mut self.random,
                            self.oracle.max_seen_zxid,
                        );
                    }
                }

                if client.can_submit()
                    && !is_isolated_leader
                    && member.is_serving
                    && let Some(mut random) = self.pending_reconfig.take()
                {
                    self.submit_reconfig(index, &mut random);
                }
            }
            _ => return,
        }

        self.send_frames(index);
        if !self.random.one_in(10) {
            self.read_socket(index, host);
        }
    }

    /// Puts the frames of a client into its server's socket.
    pub(super) fn send_frames(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let Some((front, slot)) = client.connection.place() else { return };
        let place = (self.client_hosts[index], front, slot);
        let Some(socket) = self.sockets.iter_mut().find(|socket| socket.is_at(place)) else {
            return;
        };

        let unread = socket.unread.len();
        while let Some(frame) = client.take_frame(self.now.mono_ms) {
            socket.unread.push_back((client.session, frame));
        }

        let is_running = self.hosts[place.0].paused_until_ms <= self.now.mono_ms;
        let member = self.hosts[place.0].member.as_mut();
        let is_unread =
            !socket.is_read || member.is_some_and(|it| it.reactors().is_paused(front, slot));
        if socket.unread.len() > unread && is_unread && is_running {
            // Like a reactor, the server notices that bytes have come in.
            socket.last_active_ms = self.now.mono_ms;

            let session = client.session.0;
            let timeout_ms = client.timeout_ms();
            let is_up = matches!(client.connection, ConnectionState::Up { .. });
            let now = self.local_now(place.0);
            let running_ms = self.running_ms(place.0);
            let now_ms = self.now.mono_ms;

            let host = &mut self.hosts[place.0];
            if let Some(member) = host.member.as_mut() {
                member.note_unread_bytes(now, front, slot);
                host.timeout_checker.extend_deadline(session, running_ms, timeout_ms);
                if is_up && member.is_serving && member.is_open(front, slot) {
                    host.timeout_checker.note_activity(session, now_ms, timeout_ms);
                }
            }
        }
    }

    /// Lets the server read the frames of a client.
    pub(super) fn read_socket(&mut self, index: usize, host: usize) {
        if let Some((front, slot)) = self.clients[index].connection.place()
            && self.client_hosts[index] == host
        {
            self.read_frames(host, front, slot);
        }
    }

    fn read_frames(&mut self, host: usize, front: usize, slot: u32) {
        let now = self.local_now(host);
        while self.hosts[host].reload.is_none() {
            let Some(socket) =
                self.sockets.iter_mut().find(|socket| socket.is_at((host, front, slot)))
            else {
                return;
            };

            let member = self.hosts[host].member.as_mut();
            if !socket.unread.is_empty()
                && member.is_some_and(|it| it.reactors().is_paused(front, slot))
            {
                return;
            }

            let next = if socket.is_read { socket.unread.pop_front() } else { return };
            let Some((session, frame)) = next else {
                if socket.close_visible_at_ms.is_some_and(|from_ms| from_ms <= self.now.mono_ms) {
                    self.close_connection(host, front, slot);
                }
                return;
            };

            socket.last_active_ms = self.now.mono_ms;
            socket.disconnect.note_request(frame.len());
            if socket.close_visible_at_ms.is_some() {
                let client = socket.client;
                self.note_stale_socket(client);
            }

            self.note_request(host, front, slot, session, &frame);
            let Some(member) = self.hosts[host].member.as_mut() else { return };
            let flow = member.read_frame(now, front, slot, &frame);
            self.note_served(host, front, slot);

            match flow {
                Flow::Continue => {}
                Flow::Pause => {
                    if let Some(socket) =
                        self.sockets.iter_mut().find(|socket| socket.is_at((host, front, slot)))
                    {
                        socket.is_read = false;
                    }
                }
                Flow::Drop | Flow::Close => {
                    self.process_outputs(host);
                    self.check_disconnect(host, front, slot);
                    self.close_from_server(host, front, slot);
                }
            }
        }
    }

    /// Notes a request that a server is about to read.
    fn note_request(
        &mut self,
        host: usize,
        front: usize,
        slot: u32,
        session: SessionId,
        frame: &[u8],
    ) {
        let Some(index) = self.client_at(host, front, slot) else {
            let running_ms = self.running_ms(host);
            let timeout_ms = self.max_timeout_ms;
            return self.hosts[host]
                .timeout_checker
                .extend_deadline(session.0, running_ms, timeout_ms);
        };

        let running_ms = self.running_ms(host);
        let timeout_ms = self.clients[index].timeout_ms();
        self.max_timeout_ms = self.max_timeout_ms.max(timeout_ms);
        let host = &mut self.hosts[host];
        host.timeout_checker.extend_deadline(session.0, running_ms, timeout_ms);

        let Some(member) = host.member.as_ref().filter(|member| member.is_serving) else { return };
        trace!("   client {index}: {session} sends {frame:?}");
        let oracle = &self.oracle;
        let last = member.tree().last_zxid();
        self.read_checker.note_request(host.role_id, session, frame, |name| {
            oracle.zxid_of(name).is_some_and(|zxid| zxid <= last)
        });
    }

    /// Counts a request as session activity if the server has served it. It ignores requests on
    /// connections that it is closing.
    fn note_served(&mut self, host: usize, front: usize, slot: u32) {
        let Some(index) = self.client_at(host, front, slot) else { return };
        let client = &self.clients[index];
        let host = &mut self.hosts[host];
        let is_open = host
            .member
            .as_ref()
            .is_some_and(|member| member.is_serving && member.is_open(front, slot));
        if is_open && matches!(client.connection, ConnectionState::Up { .. }) {
            trace!(
                "   client {index}: heard at {} for {}, {}",
                self.now.mono_ms,
                client.timeout_ms(),
                client.session
            );
            host.timeout_checker.note_activity(
                client.session.0,
                self.now.mono_ms,
                client.timeout_ms(),
            );
        }

        if let Some(socket) = self
            .sockets
            .iter_mut()
            .find(|socket| socket.is_at((self.client_hosts[index], front, slot)))
        {
            socket.timing.note_request(self.now.mono_ms);
        }
    }

    /// Lets a client notice that the server has closed its connection.
    pub(super) fn close_from_server(&mut self, host: usize, front: usize, slot: u32) {
        let client = self.client_at(host, front, slot);
        self.close_connection(host, front, slot);
        if let Some(index) = client {
            self.clients[index].connection_lost(self.now.mono_ms);
        }
    }

    fn client_at(&self, host: usize, front: usize, slot: u32) -> Option<usize> {
        (0..CLIENTS).find(|index| {
            self.client_hosts[*index] == host
                && self.clients[*index].connection.place() == Some((front, slot))
        })
    }

    /// Returns whether a session has a connection that both sides use.
    pub(super) fn is_connected(&self, host: usize, session: i64) -> bool {
        let Some(member) = self.hosts[host].member.as_ref().filter(|member| member.keeps_clients)
        else {
            return false;
        };
        let is_open = |client: &Client| match client.connection {
            ConnectionState::Up { front, slot } => member.is_open(front, slot),
            _ => false,
        };
        (0..CLIENTS).any(|index| {
            self.client_hosts[index] == host
                && self.clients[index].session.0 == session
                && is_open(&self.clients[index])
        })
    }

    /// Gives the clients what the reactors have for them.
    pub(super) fn deliver_to_clients(&mut self, host: usize) {
        let fronts = self.hosts[host].member.as_mut().map_or(0, |it| it.reactors().count());
        let now = self.local_now(host);
        for front in 0..fronts {
            let Some(member) = self.hosts[host].member.as_mut() else { return };
            for output in member.take_events(now, front) {
                match output {
                    ConnectionEvent::Bytes(slot, bytes) => {
                        self.deliver_bytes(host, front, slot, &bytes);
                    }
                    ConnectionEvent::Resume(slot) => {
                        if let Some(socket) =
                            self.sockets.iter_mut().find(|socket| socket.is_at((host, front, slot)))
                        {
                            socket.is_read = true;
                        }
                    }
                    ConnectionEvent::KeptAlive(session, timeout_ms) => {
                        let running_ms = self.running_ms(host);
                        self.hosts[host]
                            .timeout_checker
                            .extend_deadline(session.0, running_ms, timeout_ms);
                    }
                    ConnectionEvent::Evicted(slot, reason) => {
                        trace!("{host}: evicts {front}/{slot}: {reason:?}");
                        if reason == Eviction::Unverifiable {
                            // The session has to live for a full timeout from now.
                            self.note_served(host, front, slot);
                            self.report[Counter::ThrottledDisconnects] += 1;
                        } else {
                            self.report[Counter::Evictions] += 1;
                        }
                        self.close_from_server(host, front, slot);
                    }
                    ConnectionEvent::Close(slot) => {
                        self.check_disconnect(host, front, slot);
                        self.close_from_server(host, front, slot)
                    }
                }
            }
        }

        for index in (0..CLIENTS).filter(|index| self.client_hosts[*index] == host) {
            if let Some((session, timeout_ms, timing)) = self.global_session(index) {
                self.lease_checker.note_open_connection(
                    self.now.mono_ms,
                    host,
                    session,
                    timeout_ms,
                    timing,
                );
            }
        }
    }

    fn deliver_bytes(&mut self, host: usize, front: usize, slot: u32, bytes: &[u8]) {
        self.finish_theft((host, front, slot), true);
        let socket = self.sockets.iter_mut().find(|socket| socket.is_at((host, front, slot)));
        if let Some(socket) = socket {
            socket.last_active_ms = self.now.mono_ms;
        }

        let Some(index) = self.client_at(host, front, slot) else { return };
        if let Some((session, timeout_ms, timing)) = self.global_session(index) {
            self.lease_checker.note_reply(self.now.mono_ms, host, session, timeout_ms, timing);
        }

        for event in self.clients[index].receive(self.now.mono_ms, bytes) {
            self.check_client_event(host, index, event);
        }
        self.propagate_client_close(index);
    }

    /// Returns the session, the timeout and the request timing of a client that is connected with a
    /// global session. If it has resumed that with another timeout, the shorter one counts.
    pub(super) fn global_session(&self, index: usize) -> Option<(i64, u64, RequestTiming)> {
        let client = &self.clients[index];
        let host = self.client_hosts[index];
        let timing = self.request_timing(index)?;
        let member = self.hosts[host].member.as_ref().filter(|member| member.keeps_clients)?;
        let logged_ms = member.tree().session_timeout_ms(client.session)? as u64;
        Some((client.session.0, client.timeout_ms().min(logged_ms), timing))
    }

    /// Returns the request timing of a client that has a session on its connection.
    pub(super) fn request_timing(&self, index: usize) -> Option<RequestTiming> {
        let ConnectionState::Up { front, slot } = self.clients[index].connection else {
            return None;
        };
        let place = (self.client_hosts[index], front, slot);
        self.sockets.iter().find(|socket| socket.is_at(place)).map(|socket| socket.timing)
    }

    fn check_client_event(&mut self, host: usize, index: usize, event: ClientEvent) {
        if let ClientEvent::Session(session) = event {
            self.passwords.newest_session = Some(session);
            let owners = self.clients.iter().filter(|client| client.session == session).count();
            assert_eq!(
                owners, 1,
                "seed {}: {session} was given to two clients",
                self.scenario.seed
            );
        }

        // As in Java, a server without a leader does not know whether sessions are local. Its
        // clients must expect that, even if there is a leader before the answer arrives.
        let may_be_read_only =
            self.options.read_only_after_ms.is_some() && self.clients[index].can_be_read_only;
        let may_be_denied = self.options.local_sessions != LocalSessions::Off && may_be_read_only;
        // The same holds for a client that leaves while its session is being made global.
        if let ClientEvent::NoSession(session) = event
            && (may_be_denied || !self.was_global[index])
        {
            if self.oracle.is_alive(session) {
                self.report.note_excuse(Counter::LiveSessionDenied);
            }
            return;
        }

        match event {
            ClientEvent::Write { zxid, .. } => self.hash_event(zxid as u64),
            ClientEvent::Read { session, xid, zxid } => {
                self.read_checker.note_reply(session, xid, zxid)
            }
            _ => {}
        }
        self.oracle.check_client_event(host, event);
    }
}
