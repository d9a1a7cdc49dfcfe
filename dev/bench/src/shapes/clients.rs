//! Sessions that send scripted requests, and check each reply and the number of watch events.

use super::request::{self, Request};
use crate::endpoint::Endpoint;
use crate::frame::NOTIFICATION_XID;
use crate::pool::{ConnectOptions, Connection, Pool};
use oxkeeper_testkit::launcher::four_letter_within;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The longest timeout that a server grants by default.
const SESSION_TIMEOUT_MS: i32 = 40_000;
/// Operations in each multi of [`Clients::write_in_batches`].
const BULK: usize = 1000;
const POLL: Duration = Duration::from_millis(100);

/// Sessions, numbered from 0 and dealt out to the servers in turn.
pub(super) struct Clients {
    pool: Pool,
    servers: Vec<SocketAddr>,
    scripts: Vec<Script>,
    /// Sessions that have got requests since the last wait.
    busy: Vec<usize>,
    unanswered: usize,
    /// Requests and four-letter commands that have been answered.
    pub answered: u64,
    /// Waiting ends at this time, with an error of the kind `TimedOut`.
    pub deadline: Instant,
}

#[derive(Default)]
struct Script {
    unsent: VecDeque<Request>,
    /// Operation and length of each reply that is due.
    due: VecDeque<(i32, usize)>,
}

impl Script {
    fn send(&mut self, connection: &mut Connection, outstanding: usize) {
        while self.due.len() < outstanding
            && let Some(request) = self.unsent.pop_front()
        {
            connection.push_frame(&request.frame, 0);
            self.due.push_back((request.op, request.reply_bytes));
        }
    }
}

impl Clients {
    pub(super) fn open(
        servers: &[SocketAddr],
        sessions: usize,
        deadline: Instant,
    ) -> io::Result<Self> {
        let endpoints: Vec<Endpoint> = servers.iter().map(|address| (*address).into()).collect();
        let opening = ConnectOptions {
            timeout_ms: SESSION_TIMEOUT_MS,
            ..ConnectOptions::throttled(sessions)
        };
        Ok(Self {
            pool: Pool::open_round_robin(&endpoints, opening)?.0,
            servers: servers.to_vec(),
            scripts: (0..sessions).map(|_| Script::default()).collect(),
            busy: Vec::new(),
            unanswered: 0,
            answered: 0,
            deadline,
        })
    }

    /// Adds requests to the script of a session. The next wait sends them.
    pub(super) fn queue(&mut self, session: usize, requests: impl IntoIterator<Item = Request>) {
        let unsent = &mut self.scripts[session].unsent;
        let before = unsent.len();
        unsent.extend(requests);
        self.unanswered += unsent.len() - before;
        self.busy.push(session);
    }

    /// Plays the scripts, each session with one request at a time, as a blocking client does.
    /// Waits for all replies, and for exactly this number of watch events.
    pub(super) fn wait(&mut self, events: usize) -> io::Result<()> {
        self.pipeline(1, events)
    }

    /// As [`Clients::wait`], with up to `outstanding` requests of each session at a time.
    pub(super) fn pipeline(&mut self, outstanding: usize, mut events: usize) -> io::Result<()> {
        self.pool.ping_if_due()?;
        for session in self.busy.drain(..) {
            let connection = self.pool.connection(session);
            self.scripts[session].send(connection, outstanding);
            connection.flush()?;
        }
        while self.unanswered > 0 || events > 0 {
            self.time_left()?;
            self.pool.ping_if_due()?;
            self.pool.poll_replies(POLL, |session, connection, reply, _| {
                if reply.xid == NOTIFICATION_XID {
                    let unexpected = || io::Error::other("a watch event that nobody waits for");
                    events = events.checked_sub(1).ok_or_else(unexpected)?;
                    return Ok(());
                }
                connection.match_reply(&reply)?;
                let script = &mut self.scripts[session];
                let (op, bytes) = script.due.pop_front().expect("the connection knew the request");
                if (reply.err, reply.body_len) != (0, bytes) {
                    return Err(io::Error::other(format!(
                        "operation {op} got the code {} and {} bytes, not 0 and {bytes}",
                        reply.err, reply.body_len
                    )));
                }
                self.unanswered -= 1;
                self.answered += 1;
                script.send(connection, outstanding);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Sends writes in large multis, to prepare or remove a tree. They must cause no event.
    pub(super) fn write_in_batches(
        &mut self,
        session: usize,
        writes: impl IntoIterator<Item = Request>,
    ) -> io::Result<()> {
        let mut writes = writes.into_iter().peekable();
        while writes.peek().is_some() {
            self.queue(session, [request::multi(writes.by_ref().take(BULK))]);
        }
        self.pipeline(4, 0)
    }

    /// Waits until every server has applied all writes that have been answered.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.servers.len() > 1 {
            (0..self.servers.len()).for_each(|session| self.queue(session, [request::sync()]));
        }
        self.wait(0)
    }

    /// Asks the first server a four-letter command.
    pub(super) fn four_letter(&mut self, command: &str) -> io::Result<String> {
        let response = four_letter_within(self.servers[0], command, self.time_left()?)?;
        self.answered += 1;
        Ok(response)
    }

    /// Closes all sessions at once, and waits until the servers have closed the connections.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.pool.begin_close();
        while !self.pool.is_closed() {
            self.time_left()?;
            self.pool.poll_replies(POLL, |_, _, _, _| Ok(()))?;
        }
        self.answered += self.scripts.len() as u64;
        Ok(())
    }

    /// Returns the time until the deadline, or the error that it has passed.
    pub(super) fn time_left(&self) -> io::Result<Duration> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::echo::{DATA_BYTES, Echo};
    use crate::server::ScratchDirectory;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn wait_fails_on_unexpected_replies_or_watch_events() {
        let scratch = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        let echo = Echo::bind(([127, 0, 0, 1], 0).into(), scratch.path()).unwrap();
        let (address, stop) = (echo.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let stop_flag = stop.clone();
        let server = std::thread::spawn(move || echo.run(&stop_flag).unwrap());
        let execute = |requests: Vec<Request>, events, time| {
            let mut clients = Clients::open(&[address], 1, Instant::now() + time).unwrap();
            clients.queue(0, requests);
            clients.wait(events).map(|()| clients.answered).map_err(|error| error.to_string())
        };
        let run = |requests, events| execute(requests, events, Duration::from_secs(60));
        let change = || {
            let read = request::get("/a", DATA_BYTES, true);
            vec![read, request::set("/a", b""), request::exists("/a", false)]
        };
        assert_eq!(run(change(), 1), Ok(3));
        assert_eq!(run(change(), 0).unwrap_err(), "a watch event that nobody waits for");
        assert_eq!(execute(change(), 2, Duration::from_millis(100)).unwrap_err(), "timed out");
        assert_eq!(
            run(vec![request::get("/a", DATA_BYTES + 1, false)], 0).unwrap_err(),
            "operation 4 got the code 0 and 172 bytes, not 0 and 173"
        );
        assert_eq!(
            run(vec![request::delete("/a")], 0).unwrap_err(),
            "operation 2 got the code -6 and 0 bytes, not 0 and 0"
        );
        stop.store(true, Ordering::Relaxed);
        server.join().unwrap();
    }
}
