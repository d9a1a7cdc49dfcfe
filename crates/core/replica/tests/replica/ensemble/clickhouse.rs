//! ClickHouse Keeper's extensions. This file has the clients; requests are written byte by byte
//! from Keeper's layouts, and replies are read as ClickHouse reads them.

mod create2;
mod feature_flags;
mod reads;
mod sequence_limit;
mod writes;

use super::*;
use oxkeeper_proto::clickhouse::{FLAGS_PATH, Features};
use oxkeeper_proto::records::{Acl, MultiHeader, Stat};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{Write as _, perms};
use oxkeeper_replica::wire::clickhouse::KeeperExtensions;
use oxkeeper_tree::NoopSink;

const PERSISTENT: i32 = 0;
const EPHEMERAL: i32 = 1;
const CONTAINER: i32 = 4;

/// An operation with its record.
#[derive(Clone)]
struct Op(i32, Vec<u8>);

impl Op {
    fn new(code: i32, path: &str, rest: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut record = Vec::new();
        record.buffer(Some(path.as_bytes()));
        rest(&mut record);
        Self(code, record)
    }

    fn read(code: i32, path: &str, watch: bool) -> Self {
        Self::new(code, path, |out| out.boolean(watch))
    }

    fn filtered(path: &str, watch: bool, kind: u8) -> Self {
        Self::new(500, path, |out| out.extend([u8::from(watch), kind]))
    }

    fn creation(code: i32, path: &str, flags: i32, perms: i32) -> Self {
        Self::new(code, path, |out| {
            out.buffer(Some(b"new"));
            let open = open();
            out.vector(Some(&to_records(&open)), |out, acl| {
                Acl { perms, ..acl.clone() }.write(out)
            });
            out.int(flags);
        })
    }

    fn create(path: &str) -> Self {
        Self::creation(1, path, PERSISTENT, perms::ALL)
    }

    /// Creates a znode on which nobody has this permission.
    fn create_without(path: &str, perm: i32) -> Self {
        Self::creation(1, path, PERSISTENT, perms::ALL & !perm)
    }

    fn with_ttl(path: &str) -> Self {
        let mut op = Self::creation(21, path, 5, perms::ALL);
        op.1.long(60_000);
        op
    }

    fn set(path: &str, data: &[u8]) -> Self {
        Self::new(5, path, |out| {
            out.buffer(Some(data));
            out.int(-1);
        })
    }

    fn delete(path: &str) -> Self {
        Self::new(2, path, |out| out.int(-1))
    }

    fn check(path: &str, version: i32) -> Self {
        Self::new(13, path, |out| out.int(version))
    }

    fn check_not_exists(path: &str, version: i32) -> Self {
        Self::new(501, path, |out| out.int(version))
    }

    fn create_if_not_exists(path: &str, flags: i32) -> Self {
        Self::creation(502, path, flags, perms::ALL)
    }

    fn remove(path: &str, limit: i32) -> Self {
        Self::new(503, path, |out| out.int(limit))
    }

    fn list_of(code: i32, parts: impl IntoIterator<Item = Op>) -> Self {
        let mut record = Vec::new();
        for Op(kind, part) in parts {
            MultiHeader { kind, done: false, err: -1 }.write(&mut record);
            record.extend(part);
        }
        MultiHeader { kind: -1, done: true, err: -1 }.write(&mut record);
        Self(code, record)
    }

    fn multi(parts: impl IntoIterator<Item = Op>) -> Self {
        Self::list_of(14, parts)
    }

    fn multi_read(parts: impl IntoIterator<Item = Op>) -> Self {
        Self::list_of(22, parts)
    }

    fn frame(&self) -> Vec<u8> {
        request(1, OpCode(self.0), |out| out.extend(&self.1))
    }

    /// Describes a reply: its error, or `ok` and its body. The parts of a multi begin with their
    /// types.
    fn describe(&self, error: i32, body: &[u8]) -> String {
        let mut r = Reader::with_max_length(body, i32::MAX);
        let text = match (error, self.0) {
            (0, 14 | 22) => {
                let mut parts = Vec::new();
                while let MultiHeader { kind, done: false, err } =
                    MultiHeader::read(&mut r).unwrap()
                {
                    if kind == -1 {
                        assert_eq!(r.int(), Ok(err));
                    }
                    let has_body = err == 0 && kind != -1;
                    let result = if has_body { describe(kind, &mut r) } else { err.to_string() };
                    parts.push(format!("{kind}:{result}"));
                }
                parts.join(", ")
            }
            (0, code) => describe(code, &mut r),
            (error, _) => error.to_string(),
        };
        assert!(r.rest().is_empty(), "bytes behind {text}");
        text
    }
}

fn describe(code: i32, r: &mut Reader<'_>) -> String {
    let mut fields = vec!["ok".to_owned()];
    match code {
        1 | 15 | 21 | 502 => fields.push(r.ustring().unwrap().unwrap().into()),
        4 => fields.push(format!("{}B", r.buffer().unwrap().unwrap().len())),
        8 | 12 | 500 => {
            let names = r.vector(Reader::ustring).unwrap().unwrap();
            fields.extend(names.into_iter().map(|name| name.unwrap().into()));
            fields[1..].sort();
        }
        _ => {}
    }
    match code {
        12 | 500 => fields.push(format!("of {}", Stat::read(r).unwrap().num_children)),
        3 | 4 | 5 | 15 | 21 => fields.push(format!("v{}", Stat::read(r).unwrap().version)),
        _ => {}
    }
    fields.join(" ")
}

impl Ensemble {
    /// Starts members that keep their clients, with the option on or off. The last one leads first,
    /// and then the second.
    fn with_extensions(
        is_on: [bool; 3],
        change: impl Fn(&mut CoreOptions),
    ) -> (Self, [Arc<KeeperExtensions>; 3]) {
        let all_extensions = is_on.map(|is_on| Arc::new(KeeperExtensions::new(is_on)));
        let start = |at: usize| {
            let mut member = member(at, 0, LocalSessions::Off, |core, peer| {
                change(core);
                peer.keeper_features = if is_on[at] { Features::WRITES } else { Features::NONE };
            });
            member.core.set_keeper_extensions(all_extensions[at].clone());
            member.front.set_keeper_extensions(all_extensions[at].clone());
            member
        };
        let mut world = Self::of((0..3).map(start).collect());
        world.keep_clients();
        assert_eq!(world.leader(), 2);
        (world, all_extensions)
    }

    fn all_with_extensions() -> Self {
        Self::with_extensions([true; 3], |_| {}).0
    }

    /// Connects a client that reads the flags, and expects these.
    fn clickhouse_with(&mut self, at: usize, features: Features) -> Client {
        let client = self.client(at, 30_000);
        self.send(client, &get(1, FLAGS_PATH));
        let mut expected = vec![0, 0, 0, 1, features.0];
        Stat { data_length: 1, ..Stat::default() }.write(&mut expected);
        assert_eq!(self.replies(client), [(1, 0, expected)]);
        client
    }

    fn clickhouse(&mut self, at: usize) -> Client {
        self.clickhouse_with(at, Features::ALL)
    }

    fn send_all(&mut self, client: Client, ops: &[Op]) {
        for op in ops.iter() {
            self.send(client, &op.frame());
        }
    }

    /// Describes the replies that have come for these operations.
    fn answers(&mut self, client: Client, ops: &[Op]) -> Vec<String> {
        let replies = self.replies(client);
        assert!(replies.len() <= ops.len() && replies.iter().all(|(xid, ..)| *xid == 1));
        ops.iter().zip(replies).map(|(op, (_, error, body))| op.describe(error, &body)).collect()
    }

    fn ask(&mut self, client: Client, op: Op) -> String {
        self.send(client, &op.frame());
        // A heavy write may wait for its turn.
        self.advance(1);
        self.answers(client, &[op]).pop().expect("a reply")
    }

    #[track_caller]
    fn expect<const N: usize>(&mut self, client: Client, cases: [(Op, &str); N]) {
        for (number, (op, expected)) in cases.into_iter().enumerate() {
            assert_eq!(self.ask(client, op), expected, "case {number} at member {}", client.member);
        }
    }

    fn create_all(&mut self, client: Client, paths: impl IntoIterator<Item = impl AsRef<str>>) {
        let creates = paths.into_iter().map(|path| Op::create(path.as_ref()));
        assert!(self.ask(client, Op::multi(creates)).starts_with("1:ok"));
    }

    /// Returns kind and path of the events that a client has got.
    fn events(&mut self, client: Client) -> Vec<String> {
        let describe = |(xid, _, body): (i32, i32, Vec<u8>)| {
            assert_eq!(xid, -1);
            let kind = ["", "created", "deleted", "set", "children"][usize::from(body[3])];
            format!("{kind} {}", std::str::from_utf8(&body[12..]).unwrap())
        };
        self.replies(client).into_iter().map(describe).collect()
    }

    /// Describes the last transaction in the log of a member.
    fn last_logged(&self, at: usize) -> String {
        fn describe(txn: &Txn<'_>) -> String {
            match txn {
                Txn::Multi(entries) => {
                    format!("[{}]", entries.iter().map(describe).collect::<Vec<_>>().join(", "))
                }
                Txn::Check(check) => format!("check {}", check.path.as_deref().unwrap()),
                Txn::Delete(delete) => format!("delete {}", delete.path.as_deref().unwrap()),
                Txn::Error(error) => error.err.to_string(),
                _ => match txn.new_node() {
                    Some(node) => format!("{} {}", txn.op().name().unwrap(), node.path),
                    None => txn.op().name().unwrap().to_owned(),
                },
            }
        }
        describe(&LoggedTxn::read(self.members[at].payloads.last().unwrap()).unwrap().txn)
    }

    /// Checks that a replay of the leader's log meets each announced digest, and ends with the tree
    /// of each running member.
    fn check_log(&self) {
        let running = self.members.iter().filter(|member| member.paused_since_ms.is_none());
        let last = running.clone().next_back().unwrap();
        let mut tree = Tree::new(last.tree.options());
        for payload in &last.payloads {
            let applied = tree.apply(&LoggedTxn::read(payload).unwrap(), &mut NoopSink);
            assert_eq!(applied.digest_mismatch, None);
        }
        for member in running {
            assert_eq!(
                (member.tree.digest(), member.tree.node_count()),
                (tree.digest(), tree.node_count())
            );
        }
    }

    /// Lets nothing be committed until [`Ensemble::commit`].
    fn hold_commits(&mut self) {
        self.members.iter_mut().for_each(|member| member.is_log_stalled = true);
    }

    fn commit(&mut self) {
        (0..3).for_each(|at| self.resume_log(at));
        self.advance(200);
    }
}
