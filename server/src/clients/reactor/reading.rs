//! How a reactor reads its connections: their first bytes, and then requests.

use super::*;

impl Reactor {
    /// Reads each listed connection once. Those that are listed again wait for the next turn.
    pub(super) fn read_ready(&mut self, now: Now, front: &mut Front, mut tree: TreeOfTurn<'_>) {
        for _ in 0..self.ready.len() {
            let Some(slot) = self.ready.pop_front() else { break };
            let Some(mut connection) = self.connections[slot as usize].take() else { continue };
            connection.is_listed = false;
            let is_alive = self.read(now, front, slot, &mut connection, &mut tree);
            tree.let_writers_in();
            if connection.phase == Phase::Handshake {
                self.begin_handshake(front, slot, *connection);
                continue;
            }
            self.connections[slot as usize] = Some(connection);
            if !is_alive {
                tree.release();
                self.close(front, slot);
            }
        }
        drop(tree);
        self.resume();
    }

    /// Reads one connection. Returns false if it has to be closed.
    fn read(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut TreeOfTurn<'_>,
    ) -> bool {
        if connection.phase == Phase::Lingering {
            return self.discard_input(connection);
        }
        let is_full = self.outputs.is_full(slot);
        if !is_full && front.has_backlog(slot) {
            let tree = tree.get(|tree| {
                if self.has_inbox_items() {
                    front.drain(now, tree, &mut self.outputs);
                }
            });
            front.answer_backlog(now, tree, slot, &mut self.outputs);
            return true;
        }
        if connection.is_closed_by_peer && front.is_waiting(slot) {
            return false;
        }
        // A peer that has closed its side may still wait for an answer (`nc -N`).
        let is_held_back = is_full || connection.is_paused || self.services.is_leaving();
        if is_held_back || !connection.is_readable || !connection.phase.reads_requests() {
            return true;
        }
        if connection.phase == Phase::Beginning {
            tree.release();
            match self.read_beginning(front, slot, connection) {
                Beginning::Requests => {}
                Beginning::Wait => return true,
                Beginning::Broken => return false,
            }
        }
        connection.times.active_ms = now.mono_ms;
        self.read_requests(now, front, slot, connection, tree)
    }

    fn read_requests(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut TreeOfTurn<'_>,
    ) -> bool {
        let Connection { stream, input, is_closed_by_peer, .. } = connection;
        let (dispatcher, outputs) = (&self.dispatcher, &mut self.outputs);
        let mut flow = Flow::Continue;
        let max_frame = self.services.config.jute_max_buffer_bytes as usize;
        let long_frame = max_frame / 5 * 4;
        let outcome =
            input.read_frames(stream, &mut self.scratch, max_frame, *is_closed_by_peer, |frame| {
                let tree = tree.get(|tree| {
                    if dispatcher.reactors[self.index].has_inbox_items() {
                        front.drain(now, tree, outputs);
                    }
                });
                if frame.len() >= long_frame {
                    front.note_long_request(slot, frame);
                }
                let out = &mut outputs.buffers[slot as usize];
                flow = front.frame(now, tree, slot, frame, out.tail());
                // One read may bring thousands of requests with answers of a megabyte each.
                let continues =
                    flow == Flow::Continue && out.pending_bytes() <= PENDING_LIMIT_BYTES;
                if continues { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
        if !matches!(
            outcome,
            Ok(ReadOutcome::WouldBlock | ReadOutcome::Stopped | ReadOutcome::More)
        ) {
            tree.release();
        }
        match flow {
            Flow::Continue => {}
            Flow::Pause => connection.is_paused = true,
            Flow::Drop => return false,
            Flow::Close => connection.phase = connection.phase.ended(),
        }
        match outcome {
            Ok(ReadOutcome::WouldBlock) if connection.stream.has_more() => {
                list(&mut self.ready, connection, slot)
            }
            Ok(ReadOutcome::WouldBlock) => connection.is_readable = false,
            Ok(ReadOutcome::Stopped) => {}
            Ok(ReadOutcome::More) => list(&mut self.ready, connection, slot),
            Ok(ReadOutcome::Closed) => {
                info!(
                    "Unable to read additional data from client, it probably closed the socket: \
                     address = {}, session = {}",
                    JavaAddress(connection.peer),
                    front.session(slot)
                );
                self.recorder.add(Counter::ConnectionDropCount, 1);
                return false;
            }
            Ok(ReadOutcome::BadLength(length)) => {
                warn!(
                    "Close of session {}: Len error. A message from {} with advertised length of \
                     {length} is either a malformed message or too large to process (length is \
                     greater than jute.maxbuffer={max_frame})",
                    front.session(slot),
                    JavaAddress(connection.peer)
                );
                return false;
            }
            Err(error) => {
                debug!(
                    "Close of session {} of {}: {error}",
                    front.session(slot),
                    JavaAddress(connection.peer)
                );
                self.recorder.add(Counter::ConnectionDropCount, 1);
                return false;
            }
        }
        // A write has no reply yet.
        let is_idle =
            self.outputs.buffers[slot as usize].pending_bytes() == 0 && !connection.is_readable;
        if !is_idle || connection.phase.is_ending() {
            self.outputs.mark(slot);
        }
        true
    }

    /// Discards what a lingering connection receives. Returns false when the peer has closed its
    /// side.
    fn discard_input(&mut self, connection: &mut Connection) -> bool {
        loop {
            match connection.stream.read(&mut self.scratch) {
                Ok(0) => return false,
                Ok(_) => {}
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
    }

    /// Finds out whether a connection begins with a four-letter word, and passes that on to be
    /// answered.
    fn read_beginning(
        &mut self,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
    ) -> Beginning {
        match connection.input.read_prefix(&mut connection.stream, 4) {
            Ok(Prefix::Ready) => {}
            Ok(Prefix::WouldBlock) => {
                connection.is_readable = false;
                return Beginning::Wait;
            }
            Ok(Prefix::Closed) | Err(_) => return Beginning::Broken,
        }
        let word: [u8; 4] = connection.input.prefix()[..4].try_into().expect("four bytes");
        let Some(command) = Command::parse(&word) else {
            // No request begins like a record of TLS: it would be longer than any limit allows.
            let is_tls = first_bytes(&word) != FirstBytes::Plain
                && self.services.config.security.client_port_unification;
            if is_tls && !connection.stream.is_protected() {
                connection.phase = Phase::Handshake;
                return Beginning::Wait;
            }
            self.count_plain(connection);
            connection.phase = Phase::Requests;
            return Beginning::Requests;
        };
        let mut mask = None;
        // The mask follows the word. A refused word is answered without it.
        if command == Command::Stmk && self.services.config.four_letter_whitelist.allows(command) {
            match connection.input.read_prefix(&mut connection.stream, 12) {
                Ok(Prefix::Ready) => {
                    let bytes = connection.input.prefix()[4..12].try_into().expect("eight bytes");
                    mask = Some(i64::from_be_bytes(bytes));
                }
                Ok(Prefix::WouldBlock) => {
                    connection.is_readable = false;
                    return Beginning::Wait;
                }
                Ok(Prefix::Closed) | Err(_) => return Beginning::Broken,
            }
        }
        self.count_plain(connection);
        connection.phase = Phase::Word;
        connection.input.discard_prefix();
        front.count_received(slot, word.len());
        // The statistics in the answer include the question.
        self.record(clock::now(), front);
        // ZooKeeper logs this as INFO, and `top`, probes and collectors then fill its log.
        debug!(
            "Processing {} command from {}",
            String::from_utf8_lossy(&word),
            JavaAddress(connection.peer)
        );
        let alive = Arc::downgrade(connection.alive.insert(Arc::new(())));
        let question =
            Question { reactor: self.index, connection: connection.id(slot), command, mask, alive };
        if self.helpers.words.send(question).is_ok() { Beginning::Wait } else { Beginning::Broken }
    }

    /// Counts a connection without TLS, as Java does with Netty, without which it has no TLS.
    fn count_plain(&self, connection: &Connection) {
        if self.services.config.security.takes_tls_clients() && !connection.stream.is_protected() {
            let is_local = connection.peer.ip().to_canonical().is_loopback();
            self.services.metrics.count_lasting(if is_local {
                Lasting::NonMtlsLocal
            } else {
                Lasting::NonMtlsRemote
            });
        }
    }

    /// Gives a connection whose client begins with TLS to the threads for handshakes.
    fn begin_handshake(&mut self, front: &mut Front, slot: u32, mut connection: Connection) {
        front.closed(slot);
        let is_free = connection.stream.deregister(&self.registry).is_ok();
        let (Some(handshakes), Some(admission), true) =
            (&self.helpers.handshakes, connection.admission, is_free)
        else {
            return;
        };
        let received = connection.input.prefix().to_vec();
        let accepted = Accepted {
            stream: connection.stream,
            peer: connection.peer,
            admission,
            limits_later: None,
            is_by_secure_port: false,
            identities: Vec::new(),
        };
        handshakes.begin(accepted, received, &self.recorder);
    }
}

/// How reading a connection continues after its first bytes.
enum Beginning {
    Requests,
    /// The first bytes are incomplete, or another thread goes on: with a four-letter word or a TLS
    /// handshake.
    Wait,
    Broken,
}
