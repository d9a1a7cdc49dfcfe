//! Simulates clients that fail over while their requests are stuck in the old server.

use super::*;

/// The maximum steps for each stage.
const TIMEOUT_STEPS: usize = 300;

/// A client with stuck requests.
pub(super) struct StuckRequests {
    client: usize,
    /// The server in which its requests are stuck, or which cannot have them committed.
    host: usize,
    destination: Destination,
    until_step: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    /// It has gone to another server, and makes requests there.
    OtherServer,
    /// It comes back to the same server, which still has the earlier requests.
    SameServer,
}

impl Cluster {
    /// Lets a client make requests and pauses its server; or pauses all others, so that nothing is
    /// committed.
    pub(super) fn begin_stuck_requests(&mut self, random: &mut Random) {
        let is_up = |index: usize| {
            matches!(self.clients[index].connection, ConnectionState::Up { .. })
                && self.clients[index].can_submit()
        };
        let candidates: Vec<usize> = (0..self.scenario.clients)
            .filter(|index| is_up(*index) && self.serves(self.client_hosts[*index]))
            .collect();
        // The observers of a follower share its link to the leader, which cannot notice a session
        // that moves among them. Java has the same limit.
        if candidates.is_empty() || self.stuck_requests.is_some() || self.options.observer_masters {
            return;
        }

        let client = candidates[random.below(candidates.len() as u64) as usize];
        let host = self.client_hosts[client];
        let destination =
            if random.one_in(2) { Destination::OtherServer } else { Destination::SameServer };

        let now_ms = self.now.mono_ms;
        for other in 0..self.hosts.len() {
            if (other == host) == (destination == Destination::OtherServer) {
                self.hosts[other].paused_until_ms = now_ms + 20_000;
                self.hosts[other].paused_since_ms.get_or_insert(now_ms);
            }
        }

        trace!(
            "{host}: client {client} is on an errand, elsewhere {}",
            destination == Destination::OtherServer
        );
        for _ in 0..1 + random.below(2) {
            self.clients[client].submit_write(now_ms, random);
        }
        self.send_frames(client);
        if destination == Destination::SameServer {
            self.read_socket(client, host);
            self.process_outputs(host);
        }

        self.clients[client].forced_server = match destination {
            Destination::OtherServer => {
                (0..self.hosts.len()).find(|other| *other != host && self.leads(*other))
            }
            Destination::SameServer => Some(host),
        };
        self.disconnect_client(client);
        self.stuck_requests = Some(StuckRequests {
            client,
            host,
            destination,
            until_step: self.report[Counter::Steps] + TIMEOUT_STEPS,
        });
    }

    fn serves(&self, host: usize) -> bool {
        self.hosts[host].paused_until_ms <= self.now.mono_ms
            && self.hosts[host].member.as_ref().is_some_and(|member| member.is_serving)
    }

    fn leads(&self, host: usize) -> bool {
        self.serves(host)
            && self.hosts[host]
                .member
                .as_ref()
                .is_some_and(|member| member.peer().role() == Role::Leading)
    }

    /// Runs the client until it has an answer or times out, and then resumes the paused servers.
    pub(super) fn continue_stuck_requests(&mut self) {
        let Some(StuckRequests { client, host, destination, until_step }) = self.stuck_requests
        else {
            return;
        };

        let at = self.clients[client].connect_target.unwrap_or(self.client_hosts[client]);
        if self.serves(at) && self.random.one_in(3) {
            self.client_step(client, at);
            self.process_outputs(at);
        }

        let is_up = matches!(self.clients[client].connection, ConnectionState::Up { .. });
        let is_done = is_up
            && self.clients[client].has_been_answered
            && (destination == Destination::SameServer || self.client_hosts[client] != host);
        if !is_done && self.report[Counter::Steps] < until_step && !self.is_healing {
            return;
        }

        if is_done && destination == Destination::OtherServer {
            // It ends, or comes back to the server with its first requests.
            self.clients[client].forced_server = self.random.one_in(2).then_some(host);
            self.disconnect_client(client);
        }

        self.stuck_requests = None;
        let now_ms = self.now.mono_ms;
        for host in self.hosts.iter_mut().filter(|host| !host.is_isolated_leader) {
            host.paused_until_ms = host.paused_until_ms.min(now_ms);
        }
    }
}
