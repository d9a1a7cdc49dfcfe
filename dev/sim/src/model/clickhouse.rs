//! The rules of ClickHouse Keeper's operations, on the naive tree.
//!
//! The log has only plain transactions, and replaying them would not show that the leader has made
//! the wrong ones of a request. So each answered write is also executed here, on a copy of the
//! znodes before its transaction. Both the reply and the znodes afterwards must agree.

use super::{Model, parent};
use crate::client::clickhouse::{ALL_FLAGS, Exchange, Outcome, READ_FLAGS, ROOT, SubRequest, op};
use crate::observations::Answer;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::txn::LoggedTxn;
use std::collections::BTreeMap;

/// How often each case of the dialect was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClickHouseCounts([usize; CASES.len()]);

#[derive(Clone, Copy)]
enum Case {
    AllFlags,
    ReadFlags,
    NoFlags,
    Filtered,
    FailedRead,
    Watch,
    Absent,
    Present,
    Created,
    Found,
    RemovedMany,
    RemovedNone,
    OverLimit,
    FailedMulti,
    Resubmitted,
}

/// The names of the cases, in their order.
const CASES: [&str; 15] = [
    "connections with all flags",
    "connections under a leader without the dialect",
    "connections without flags",
    "lists that leave out a child",
    "failed parts of multi-reads",
    "watches of multi-reads",
    "checks that find no znode",
    "checks that find the znode",
    "creates of a missing znode",
    "creates of an existing znode",
    "removals of several znodes",
    "removals of nothing",
    "removals over their limit",
    "failed multis",
    "writes handed on to another leader",
];

impl ClickHouseCounts {
    /// Returns the name and the count of each case.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, usize)> {
        CASES.into_iter().zip(self.0)
    }

    fn count(&mut self, case: Case, happened: bool) {
        self.0[case as usize] += usize::from(happened);
    }
}

impl std::ops::AddAssign for ClickHouseCounts {
    fn add_assign(&mut self, other: Self) {
        for (sum, more) in self.0.iter_mut().zip(other.0) {
            *sum += more;
        }
    }
}

/// What the rules need to know of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Znode {
    data: Vec<u8>,
    version: i32,
    owner: i64,
    /// It tells a znode that was deleted and created again from one that has stayed.
    czxid: i64,
}

type Znodes = BTreeMap<String, Znode>;

impl Model {
    /// Compares a read with the present tree.
    pub(super) fn check_keeper_read(&mut self, read: &Exchange) {
        assert!(op::is_read(read.op), "no transaction of its own has the zxid of {read:?}");
        if let Some(flags) = read.flags() {
            let case = match flags {
                ALL_FLAGS => Case::AllFlags,
                READ_FLAGS => Case::ReadFlags,
                0 => Case::NoFlags,
                _ => panic!("the flags {flags:#x} are offered"),
            };
            return self.clickhouse_cases.count(case, true);
        }

        let expected: Vec<Outcome> = read.parts.iter().map(|part| self.read(part)).collect();
        assert!(expected == read.outcomes, "{read:?}, not {expected:?}");
        if read.op == op::MULTI_READ {
            for (part, outcome) in read.parts.iter().zip(&expected) {
                self.clickhouse_cases.count(Case::FailedRead, outcome.answer.is_none());
                self.clickhouse_cases.count(Case::Watch, part.watch && outcome.answer.is_some());
            }
        }
    }

    fn read(&mut self, part: &SubRequest) -> Outcome {
        let Some(node) = self.nodes.get(&part.path) else {
            return Outcome::new(ErrorCode::NO_NODE);
        };
        let answer = match part.op {
            op::EXISTS => Answer::Stat(node.stat),
            op::GET_DATA => Answer::Data(node.data.clone(), node.stat),
            _ => {
                let mut names = self.children(&part.path);
                names.retain(|name| {
                    let owner = self.nodes[&format!("{}/{name}", part.path)].stat.ephemeral_owner;
                    [true, owner == 0, owner != 0][part.argument as usize]
                });
                self.clickhouse_cases
                    .count(Case::Filtered, names.len() < node.stat.num_children as usize);
                Answer::Children(names, (part.op != op::GET_CHILDREN).then_some(node.stat))
            }
        };
        Outcome { error: ErrorCode::OK, answer: Some(answer) }
    }

    /// Applies the transaction of a write, and compares the reply and the effect with the rules.
    pub(super) fn apply_keeper_write(&mut self, write: &Exchange, logged: &LoggedTxn<'_>) {
        let mut znodes = self.znodes();
        let mut expected = vec![Outcome::new(ErrorCode::OK); write.parts.len()];
        for (at, part) in write.parts.iter().enumerate() {
            if let Err(error) = execute(&mut znodes, part, logged, &mut self.clickhouse_cases) {
                expected[at..].fill(Outcome::new(ErrorCode::RUNTIME_INCONSISTENCY));
                expected[at].error = error;
                znodes = self.znodes();
                self.clickhouse_cases.count(Case::FailedMulti, write.op == op::MULTI);
                break;
            }
        }
        assert!(expected == write.outcomes, "{write:?}, not {expected:?}");

        self.apply(logged);
        assert_eq!(self.znodes(), znodes, "the effect of {write:?}");
        self.clickhouse_cases.count(Case::Resubmitted, logged.header.cxid < 0);
    }

    fn znodes(&self) -> Znodes {
        let shared = self.nodes.iter().filter(|(path, _)| path.starts_with(ROOT));
        let described = shared.map(|(path, node)| {
            let data = node.data.clone().unwrap_or_default();
            let version = node.stat.version;
            let owner = node.stat.ephemeral_owner;
            let czxid = node.stat.czxid;
            (path.clone(), Znode { data, version, owner, czxid })
        });
        described.collect()
    }
}

fn execute(
    znodes: &mut Znodes,
    part: &SubRequest,
    logged: &LoggedTxn<'_>,
    counts: &mut ClickHouseCounts,
) -> Result<(), ErrorCode> {
    let SubRequest { path, argument, .. } = part;
    let is_within = |other: &String| other == path || other.starts_with(&format!("{path}/"));
    let size = znodes.keys().filter(|other| is_within(other)).count();
    let has_version = znodes.get(path).is_some_and(|znode| [-1, znode.version].contains(argument));

    match part.op {
        op::CHECK_NOT_EXISTS => {
            counts.count(if has_version { Case::Present } else { Case::Absent }, true);
            if has_version {
                return Err(ErrorCode::NODE_EXISTS);
            }
        }
        op::CREATE_IF_NOT_EXISTS if size > 0 => counts.count(Case::Found, true),
        op::CREATE if size > 0 => return Err(ErrorCode::NODE_EXISTS),
        op::CREATE | op::CREATE_IF_NOT_EXISTS => {
            if path != ROOT && znodes.get(parent(path)).ok_or(ErrorCode::NO_NODE)?.owner != 0 {
                return Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS);
            }
            counts.count(Case::Created, part.op == op::CREATE_IF_NOT_EXISTS);
            let owner = if *argument == 1 { logged.header.client_id } else { 0 };
            let znode =
                Znode { data: part.data.clone(), version: 0, owner, czxid: logged.header.zxid };
            znodes.insert(path.clone(), znode);
        }
        op::REMOVE_RECURSIVE if size > *argument as usize => {
            counts.count(Case::OverLimit, true);
            return Err(ErrorCode::NOT_EMPTY);
        }
        op::REMOVE_RECURSIVE => {
            counts.count(Case::RemovedNone, size == 0);
            counts.count(Case::RemovedMany, size > 1);
            znodes.retain(|other, _| !is_within(other));
        }
        _ if size == 0 => return Err(ErrorCode::NO_NODE),
        _ if !has_version => return Err(ErrorCode::BAD_VERSION),
        op::DELETE if size > 1 => return Err(ErrorCode::NOT_EMPTY),
        op::DELETE => drop(znodes.remove(path)),
        op::SET_DATA => {
            let znode = znodes.get_mut(path).expect("it has a version");
            znode.data = part.data.clone();
            znode.version += 1;
        }
        op::CHECK => {}
        other => panic!("nobody asks for operation {other}"),
    }
    Ok(())
}
