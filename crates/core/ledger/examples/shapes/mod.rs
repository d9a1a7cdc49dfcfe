//! The shapes of tree that measurements fill: short names with equal data, and the long paths of a
//! database's replicas.

use oxkeeper_proto::records::{CreateTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_tree::{NoopSink, Tree};

/// Name, and what it fills a tree with.
pub(crate) const SHAPES: [(&str, Shape); 2] = [("short", Shape::Short), ("long", Shape::Long)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Names of 7 bytes, 1,000 for each parent, and 100 bytes of data.
    Short,
    /// Paths of 110 bytes in 7 parts, the last one of 24 bytes, 16 for each parent. 42 % have no
    /// data, the others 79 bytes.
    Long,
}

/// Creates nodes, and counts the bytes of their names and data.
pub(crate) struct Filler<'a> {
    tree: &'a mut Tree,
    pub nodes: usize,
    pub name_and_data_bytes: usize,
}

impl<'a> Filler<'a> {
    pub(crate) fn new(tree: &'a mut Tree) -> Self {
        Self { tree, nodes: 0, name_and_data_bytes: 0 }
    }

    /// Creates this many nodes, parents among them.
    pub(crate) fn fill(&mut self, shape: Shape, nodes: usize) {
        let end = self.nodes + nodes;
        for number in 0.. {
            let (path, data) = match shape {
                Shape::Short => {
                    (format!("/bench/{:05}/{:07}", number / 1000, number), &[b'x'; 100][..])
                }
                Shape::Long => (
                    long_path(number),
                    if number * 7 % 50 < 21 { &[][..] } else { &[b'x'; 79][..] },
                ),
            };
            self.create(&path, data);
            if self.nodes >= end {
                return;
            }
        }
    }

    /// Creates a node, after its ancestors.
    fn create(&mut self, path: &str, data: &[u8]) {
        let (parent, name) = path.rsplit_once('/').expect("a path");
        if self.tree.get(parent).is_none() {
            self.create(parent, b"");
        }

        let zxid = self.tree.last_zxid().0 + 1;
        let header =
            TxnHeader { zxid, time: 1_700_000_000_000 + zxid, kind: 1, ..TxnHeader::default() };
        let txn = CreateTxn {
            path: Some(path.into()),
            data: Some(data),
            acl: None,
            ephemeral: false,
            parent_c_version: -1,
        };
        self.tree.apply(&LoggedTxn { header, txn: Txn::Create(txn), digest: None }, &mut NoopSink);

        self.nodes += 1;
        self.name_and_data_bytes += name.len() + data.len();
    }
}

fn long_path(number: usize) -> String {
    let table = number / 256;
    let group = number / 16 % 16;
    format!(
        "/production/tables/{table:08x}-7b1c-4e0f-9a55-{table:012x}/shard-01/replicas/\
         parts-{group:05}/all_{number:08}_{number:08}_00"
    )
}

/// Returns the resident memory of this process.
pub(crate) fn resident_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a line");
    line.trim_end_matches("kB").trim().parse::<usize>().expect("a number") * 1024
}
