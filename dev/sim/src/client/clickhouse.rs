//! The part of a simulated client that speaks ClickHouse Keeper's dialect, in a quarter of the
//! runs. Like ClickHouse, it reads the flags on each connection, sends only what they offer, and
//! loses its watches with the connection.
//!
//! `crates/clients/client` does not know the dialect. It carries these requests as raw bytes, and this
//! module reads the replies and events from the connection by itself. All its znodes are below
//! [`ROOT`], where no other request of the simulator sets a watch. All its decisions come from
//! random streams of their own, so runs without the dialect do not depend on it.

mod exchange;

pub(crate) use exchange::{Exchange, Outcome, SubRequest, op};

use crate::observations::{Answer, Observations, WatchKind};
use crate::random::Random;
use oxkeeper_proto::{ErrorCode, Reader};
use std::collections::BTreeMap;

/// The root of the subtree that all clients of the dialect share.
pub(crate) const ROOT: &str = "/house";
pub(crate) const FLAGS_PATH: &str = "/keeper/feature_flags";
/// Flags 0 to 5.
pub(crate) const ALL_FLAGS: u8 = 0xfc;
/// Those of them that need no leader: 0, 1 and 5.
pub(crate) const READ_FLAGS: u8 = 0xc4;
const EVENT_XID: i32 = -1;

/// Returns whether the dialect is used in the run of a seed.
pub(crate) fn is_enabled_in_run(seed: u64) -> bool {
    Random::new(seed ^ 0x00c1_1c41).one_in(4)
}

/// Returns whether members may differ in the option, as in half of the runs with the dialect.
pub(crate) fn is_mixed_run(seed: u64) -> bool {
    is_enabled_in_run(seed) && !Random::new(seed ^ 0xd1ff).one_in(2)
}

/// Returns whether the dialect is switched on for one process of a member. In a mixed run, a third
/// of the processes are without it.
pub(crate) fn is_enabled_in_process(seed: u64, incarnation: u64) -> bool {
    is_enabled_in_run(seed) && !(is_mixed_run(seed) && Random::new(!seed ^ incarnation).one_in(3))
}

/// What is known of the flags of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flags {
    Unread,
    Requested,
    Known(u8),
}

/// The state of the dialect in one client.
pub(crate) struct KeeperClient {
    random: Random,
    flags: Flags,
    /// The requests of this connection that have no reply yet, by xid.
    pending: BTreeMap<i32, (i32, Vec<SubRequest>)>,
    /// The watches of this connection.
    watches: Observations,
}

impl KeeperClient {
    /// Returns the state for all clients but one in a run with the dialect.
    pub(crate) fn draw(seed: u64, client: usize) -> Option<Self> {
        (is_enabled_in_run(seed) && client != 0).then(|| Self {
            random: Random::new(seed.rotate_left(17) ^ client as u64),
            flags: Flags::Unread,
            pending: BTreeMap::new(),
            watches: Observations::new(client),
        })
    }

    /// Forgets the last connection.
    pub(crate) fn begin_connection(&mut self, observations: &mut Observations) {
        self.flags = Flags::Unread;
        self.pending.clear();
        self.watches.end_watches();
        observations.watches.append(&mut self.watches.watches);
    }

    /// Draws the next request, as its operation and its body. Returns `None` if it is to be one of
    /// ZooKeeper's.
    pub(crate) fn request(&mut self, xid: i32, data: &[u8]) -> Option<(i32, Vec<u8>)> {
        let (op, parts) = match self.flags {
            Flags::Unread => {
                self.flags = Flags::Requested;
                (op::GET_DATA, vec![SubRequest::new(op::GET_DATA, FLAGS_PATH.to_owned(), 0)])
            }
            Flags::Known(ALL_FLAGS) if self.random.one_in(2) => self.write(data),
            Flags::Known(ALL_FLAGS | READ_FLAGS) if self.random.one_in(2) => self.read(),
            Flags::Requested | Flags::Known(_) => return None,
        };

        let body = exchange::encode(op, &parts);
        self.pending.insert(xid, (op, parts));
        Some((op, body))
    }

    /// Draws one of 15 paths, up to three levels below the root.
    fn path(&mut self) -> String {
        let depth = [0, 1, 1, 1, 2, 2, 2, 3][self.random.below(8) as usize];
        (0..depth).fold(ROOT.to_owned(), |path, _| format!("{path}/{}", self.random.below(2)))
    }

    fn pick(&mut self, values: &[i32]) -> i32 {
        values[self.random.below(values.len() as u64) as usize]
    }

    fn read(&mut self) -> (i32, Vec<SubRequest>) {
        if self.random.one_in(3) {
            return (op::FILTERED_LIST, vec![self.read_part(op::FILTERED_LIST)]);
        }
        let parts = (0..1 + self.random.below(5)).map(|_| {
            let op = self.pick(&op::READS);
            self.read_part(op)
        });
        (op::MULTI_READ, parts.collect())
    }

    fn read_part(&mut self, op: i32) -> SubRequest {
        let path = self.path();
        let filter = self.pick(&[0, 1, 2]);
        let filter = if op == op::FILTERED_LIST { filter } else { 0 };
        SubRequest { watch: self.random.one_in(3), ..SubRequest::new(op, path, filter) }
    }

    fn write(&mut self, data: &[u8]) -> (i32, Vec<SubRequest>) {
        const EXTENSION_OPS: [i32; 3] =
            [op::CHECK_NOT_EXISTS, op::CREATE_IF_NOT_EXISTS, op::REMOVE_RECURSIVE];
        const ZOOKEEPER_OPS: [i32; 4] = [op::CREATE, op::DELETE, op::SET_DATA, op::CHECK];
        match self.random.below(3) {
            0 => {
                let op = self.pick(&EXTENSION_OPS);
                (op, vec![self.write_part(op, data)])
            }
            // A znode with all its ancestors, as ClickHouse creates them.
            1 => {
                let last = self.write_part(op::CREATE_IF_NOT_EXISTS, data);
                let ancestors = last.path.match_indices('/').skip(1).map(|(end, _)| SubRequest {
                    path: last.path[..end].to_owned(),
                    argument: 0,
                    ..last.clone()
                });
                (op::MULTI, ancestors.chain([last.clone()]).collect())
            }
            _ => {
                let parts = (0..1 + self.random.below(4)).map(|_| {
                    let op = if self.random.one_in(3) {
                        self.pick(&ZOOKEEPER_OPS)
                    } else {
                        self.pick(&EXTENSION_OPS)
                    };
                    self.write_part(op, data)
                });
                (op::MULTI, parts.collect())
            }
        }
    }

    fn write_part(&mut self, op: i32, data: &[u8]) -> SubRequest {
        let path = self.path();
        let argument = match op {
            op::CREATE | op::CREATE_IF_NOT_EXISTS => {
                i32::from(path != ROOT && self.random.one_in(3))
            }
            op::REMOVE_RECURSIVE => self.pick(&[1, 2, 3, 10_000, 10_000]),
            _ => self.pick(&[-1, -1, 0, 1]),
        };
        SubRequest { data: data.to_vec(), ..SubRequest::new(op, path, argument) }
    }

    /// Reads whole frames from the server, and records what the model is to check.
    ///
    /// # Panics
    /// When a reply has another layout than ClickHouse expects, or an event has no watch.
    pub(crate) fn receive(&mut self, bytes: &[u8], observations: &mut Observations) {
        // The connect response, which has another header, comes before the flags are asked for.
        if self.flags == Flags::Unread {
            return;
        }

        let mut frames = Reader::with_max_length(bytes, i32::MAX);
        while !frames.rest().is_empty() {
            let frame = frames.buffer().expect("a whole frame").expect("a length");
            let mut r = Reader::new(frame);
            let xid = r.int().expect("xid");
            let zxid = r.long().expect("zxid");
            let error = r.int().expect("error");

            if xid == EVENT_XID {
                let kind = r.int().expect("kind");
                let _state = r.int().expect("state");
                let path = exchange::read_string(&mut r);
                if path.starts_with(ROOT) {
                    self.watches.watch_event(kind, &path, zxid);
                }
            } else if xid > 0 && zxid >= 0 {
                self.watches.note_reply(zxid);
                if let Some((op, parts)) = self.pending.remove(&xid) {
                    self.record_exchange(Exchange::decode(zxid, op, parts, error, r), observations);
                }
            }
        }

        observations.watches.append(&mut self.watches.watches);
    }

    fn record_exchange(&mut self, exchange: Exchange, observations: &mut Observations) {
        // These errors say nothing about the tree.
        const UNRELATED: [ErrorCode; 4] = [
            ErrorCode::SYSTEM_ERROR,
            ErrorCode::SESSION_EXPIRED,
            ErrorCode::SESSION_MOVED,
            ErrorCode::EPHEMERAL_ON_LOCAL_SESSION,
        ];
        if exchange.outcomes.iter().any(|outcome| UNRELATED.contains(&outcome.error)) {
            return;
        }

        if let Some(flags) = exchange.flags() {
            self.flags = Flags::Known(flags);
        }

        for (part, outcome) in exchange.parts.iter().zip(&exchange.outcomes) {
            let watch_kind = match (part.op, &outcome.answer) {
                _ if !part.watch => continue,
                (op::EXISTS, None) => WatchKind::Exist,
                (_, None) => continue,
                (_, Some(Answer::Children(..))) => WatchKind::Child,
                (_, Some(_)) => WatchKind::Node,
            };
            self.watches.note_watch(watch_kind, &part.path);
        }

        observations.exchanges.push(exchange);
    }
}

#[cfg(test)]
mod tests {
    /// `tests/sim/cluster.rs` has these seeds for situations that other requests would not lead to.
    #[test]
    fn pinned_seeds_do_not_use_the_clickhouse_dialect() {
        assert!(![83_287, 89_099].into_iter().any(super::is_enabled_in_run));
    }
}
