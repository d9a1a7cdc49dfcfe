//! Simulates clients that fail over while their requests are stuck in the old server.

use super::*;

/// The most steps for each stage.
const TIMEOUT_STEPS: usize = 300;

/// A client with stuck requests.
pub(super) struct Errand {
    client: usize,
    /// The server in which its requests are stuck, or which cannot have them committed.
    host: usize,
    stage: Stage,
    until_step: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It has gone to another server, and makes requests there.
    Elsewhere,
    /// It comes back to the same server, which still has the earlier requests.
    Back,
}

impl Cluster {
    /// Lets a client make requests and pauses its server; or pauses all others, so that nothing is
    /// committed.
    pub(super) fn begin_errand(&mut self, chance: &mut Random) {
        let is_up = |index: usize| {
            matches!(self.clients[index].line, Line::Up { .. }) && self.clients[index].can_ask()
        };
        let candidates: Vec<usize> = (0..self.scenario.clients)
            .filter(|index| is_up(*index) && self.serves(self.at[*index]))
            .collect();
        // The observers of a follower share its link to the leader, which cannot notice a session
        // that moves among them. Java has the same limit.
        if candidates.is_empty() || self.errand.is_some() || self.options.observer_masters {
            return;
        }
        let client = candidates[chance.below(candidates.len() as u64) as usize];
        let host = self.at[client];
        let stage = if chance.one_in(2) { Stage::Elsewhere } else { Stage::Back };
        let now_ms = self.now.mono_ms;
        for other in 0..self.hosts.len() {
            if (other == host) == (stage == Stage::Elsewhere) {
                self.hosts[other].paused_until_ms = now_ms + 20_000;
                self.hosts[other].paused_since_ms.get_or_insert(now_ms);
            }
        }
        trace!("{host}: client {client} is on an errand, elsewhere {}", stage == Stage::Elsewhere);
        for _ in 0..1 + chance.below(2) {
            self.clients[client].ask_to_write(now_ms, chance);
        }
        self.send_frames(client);
        if stage == Stage::Back {
            self.read_socket(client, host);
            self.process_outputs(host);
        }
        self.clients[client].heads_for = match stage {
            Stage::Elsewhere => {
                (0..self.hosts.len()).find(|other| *other != host && self.leads(*other))
            }
            Stage::Back => Some(host),
        };
        self.break_line(client);
        self.errand =
            Some(Errand { client, host, stage, until_step: self.report.steps + TIMEOUT_STEPS });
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

    /// The client continues while the others wait.
    pub(super) fn run_errand(&mut self) {
        let Some(Errand { client, host, stage, until_step }) = self.errand else { return };
        let at = self.clients[client].wanted.unwrap_or(self.at[client]);
        if self.serves(at) && self.random.one_in(3) {
            self.client_step(client, at);
            self.process_outputs(at);
        }
        let is_up = matches!(self.clients[client].line, Line::Up { .. });
        let is_done = is_up
            && self.clients[client].has_been_answered
            && (stage == Stage::Back || self.at[client] != host);
        if !is_done && self.report.steps < until_step && !self.is_healing {
            return;
        }
        if is_done && stage == Stage::Elsewhere {
            // It ends, or comes back to the server with its first requests.
            self.clients[client].heads_for = self.random.one_in(2).then_some(host);
            self.break_line(client);
        }
        self.errand = None;
        let now_ms = self.now.mono_ms;
        self.hosts
            .iter_mut()
            .filter(|host| !host.is_quiet)
            .for_each(|host| host.paused_until_ms = host.paused_until_ms.min(now_ms));
    }
}
