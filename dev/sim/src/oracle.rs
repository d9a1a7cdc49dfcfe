//! Checks every recovery of a standalone server. Everything that a reply has shown must be there,
//! byte for byte, once and in order, and nothing that was never proposed or was refused.

use crate::client::ClientEvent;
use crate::model::{ClickHouseCounts, Model};
use crate::observations::Observations;
use crate::process::Event;
use crate::start::Recovery;
use bytes::Bytes;
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_proto::{OpCode, SessionId, Zxid};
use oxkeeper_tree::{NoopSink, Tree};
use std::collections::{BTreeMap, BTreeSet};

const SYSTEM_ERROR: i32 = -1;
const SESSION_EXPIRED: i32 = -112;
const SESSION_MOVED: i32 = -118;

/// Tracks and checks the state of a standalone server.
pub(crate) struct Oracle {
    /// The proposed transactions by zxid. The last ones may not be durable.
    history: BTreeMap<i64, Bytes>,
    /// The highest zxid that a client has seen.
    pub max_seen_zxid: i64,
    /// The writes, by session and cxid, that have failed because the log had no space.
    refused: BTreeSet<(i64, i32)>,
    /// Sessions whose end was refused. They may have been refused while it was in progress.
    refused_closes: BTreeSet<i64>,
    /// A tree with the history up to the last recovery.
    reference: Tree,
    /// The zxid of each successful write by session and cxid.
    names: BTreeMap<(i64, i32), i64>,
    /// The transactions of `reference`.
    transactions: Vec<(i64, Bytes)>,
    /// The session and cxid of each of them.
    done: BTreeSet<(i64, i32)>,
    /// Counts acknowledged writes.
    pub acknowledged: usize,
    /// Counts writes that have failed because the log had no space.
    pub refusals: usize,
}

impl Oracle {
    /// Returns the oracle for a server with an empty directory.
    pub(crate) fn new(reference: Tree) -> Self {
        Self {
            history: BTreeMap::new(),
            max_seen_zxid: 0,
            refused: BTreeSet::new(),
            refused_closes: BTreeSet::new(),
            reference,
            names: BTreeMap::new(),
            transactions: Vec::new(),
            done: BTreeSet::new(),
            acknowledged: 0,
            refusals: 0,
        }
    }

    /// Takes an event of the process.
    pub(crate) fn handle_event(&mut self, event: Event) {
        match event {
            Event::Proposed(zxid, payload) => {
                self.check_request_order(zxid, &payload);
                assert!(
                    self.history.insert(zxid.0, payload).is_none(),
                    "{zxid} was given out twice"
                );
            }
            Event::Refused(from) => {
                assert!(
                    from.0 > self.max_seen_zxid,
                    "{from} was refused, {:#x} had been shown",
                    self.max_seen_zxid
                );

                self.names.retain(|_, zxid| *zxid < from.0);
                let gone = self.history.split_off(&from.0);
                let headers = gone
                    .values()
                    .map(|payload| LoggedTxn::read(payload).expect("a transaction").header);
                self.refused_closes.extend(
                    headers
                        .filter(|header| header.kind == OpCode::CLOSE_SESSION.0)
                        .map(|header| header.client_id),
                );
            }
        }
    }

    /// Checks that the writes of a session take effect in their order.
    fn check_request_order(&mut self, zxid: Zxid, payload: &Bytes) {
        let (session, xid) = request_id(payload);
        if xid == 0
            || LoggedTxn::read(payload).expect("a transaction").header.kind == OpCode::ERROR.0
        {
            return;
        }

        self.names.insert((session, xid), zxid.0);
        let later = self.names.range((session, xid + 1)..=(session, i32::MAX)).next();
        assert_eq!(
            later, None,
            "session {session:#x}: cxid {xid} comes at {zxid}, and a later one before it"
        );
    }

    /// Returns the zxid of a write.
    pub(crate) fn zxid_of(&self, request: (i64, i32)) -> Option<i64> {
        self.names.get(&request).copied()
    }

    /// Checks what a client has learned.
    pub(crate) fn check_client_event(&mut self, event: ClientEvent) {
        match event {
            ClientEvent::Write { session, xid, error: SYSTEM_ERROR, .. } => {
                self.refusals += 1;
                self.refused.insert((session.0, xid));
            }
            // These answers have no transaction.
            ClientEvent::Write { zxid, error: SESSION_EXPIRED | SESSION_MOVED, .. } => {
                self.max_seen_zxid = self.max_seen_zxid.max(zxid)
            }
            ClientEvent::Write { session, xid, zxid, .. } => {
                self.acknowledged += 1;
                let payload = self
                    .history
                    .get(&zxid)
                    .unwrap_or_else(|| panic!("{zxid:#x} was acknowledged and never proposed"));
                assert_eq!(
                    request_id(payload),
                    (session.0, xid),
                    "{zxid:#x} was acknowledged to another"
                );
                self.max_seen_zxid = self.max_seen_zxid.max(zxid);
            }
            ClientEvent::Read { zxid, .. } | ClientEvent::Zxid(zxid) => {
                self.max_seen_zxid = self.max_seen_zxid.max(zxid)
            }
            ClientEvent::Session(session) => {
                // A write from before the last recovery is in the reference.
                if let Some(zxid) = self.find(session, OpCode::CREATE_SESSION) {
                    self.max_seen_zxid = self.max_seen_zxid.max(zxid);
                }
            }
            ClientEvent::NoSession(session) => {
                // Only a session that has ended, or was never durable, may be refused. Its end may
                // be in the reference or behind it.
                let is_alive = self.reference.session_timeout_ms(session).is_some();
                assert!(
                    !is_alive
                        || self.has_ended(session)
                        || self.refused_closes.contains(&session.0),
                    "{session} lives and was denied"
                );
            }
        }
    }

    fn has_ended(&self, session: SessionId) -> bool {
        self.find(session, OpCode::CLOSE_SESSION).is_some()
    }

    /// Returns the zxid of a session's transaction since the last recovery.
    fn find(&self, session: SessionId, kind: OpCode) -> Option<i64> {
        let matches = |payload: &Bytes| {
            let header = LoggedTxn::read(payload).expect("a transaction").header;
            header.client_id == session.0 && header.kind == kind.0
        };
        self.history.iter().find(|(_, payload)| matches(payload)).map(|(zxid, _)| *zxid)
    }

    /// Checks what a process has recovered, which becomes the history.
    ///
    /// # Panics
    /// When something is missing, invented or different.
    pub(crate) fn check_recovery(&mut self, start: &Recovery, tree: &Tree) {
        let last = start.last.0;
        self.names.retain(|_, zxid| *zxid <= last);
        assert!(
            last >= self.max_seen_zxid,
            "{:#x} had been shown, the history ends with {last:#x}",
            self.max_seen_zxid
        );

        let mut next = start.snapshot;
        for (zxid, payload) in &start.records {
            next = next.next();
            assert_eq!(*zxid, next, "records are consecutive");
            // Transactions before the last recovery were compared and dropped.
            if let Some(proposed) = self.history.get(&zxid.0) {
                assert!(proposed == payload, "{zxid} has other bytes than were proposed");
            } else {
                assert!(*zxid <= self.reference.last_zxid(), "{zxid} was never proposed");
            }
        }
        assert_eq!(next, start.last, "the last record is the end of the history");

        assert_eq!(
            (start.mismatches, start.has_orphans),
            (0, false),
            "digests agree, and ephemerals have sessions"
        );

        let mut lost = self.history.split_off(&(last + 1));
        lost.clear();
        for (zxid, payload) in std::mem::take(&mut self.history) {
            let request = request_id(&payload);
            assert!(!self.refused.contains(&request), "{zxid:#x} was refused and is there");
            assert!(
                request.1 == 0 || self.done.insert(request),
                "session {:#x} cxid {} is there twice",
                request.0,
                request.1
            );

            let logged = LoggedTxn::read(&payload).expect("a transaction");
            self.reference.apply(&logged, &mut NoopSink);
            self.transactions.push((zxid, payload));
        }

        self.max_seen_zxid = last;
        assert_eq!(self.reference.last_zxid(), Zxid(last), "a history without holes");
        self.compare(tree);
    }

    /// Replays the history up to the last recovery on the naive tree, and compares what clients
    /// have observed. Returns the cases of ClickHouse Keeper's dialect among that.
    pub(crate) fn replay(&self, clients: &[&Observations]) -> ClickHouseCounts {
        let txns = self.transactions.iter().map(|(zxid, payload)| (*zxid, payload));
        let model = Model::replay(txns, clients);
        model.compare(&self.reference);
        model.clickhouse_cases
    }

    fn compare(&self, tree: &Tree) {
        assert_eq!(tree.last_zxid(), self.reference.last_zxid());
        assert_eq!(tree.digest(), self.reference.digest(), "the digest at {}", tree.last_zxid());

        let sessions = |tree: &Tree| tree.sessions().collect::<BTreeSet<_>>();
        assert_eq!(sessions(tree), sessions(&self.reference));
        for (session, _) in tree.sessions() {
            let ephemerals = |tree: &Tree| tree.ephemerals(session).collect::<BTreeSet<_>>();
            assert_eq!(ephemerals(tree), ephemerals(&self.reference));
        }
        self.compare_node(tree, "/");
    }

    fn compare_node(&self, tree: &Tree, path: &str) {
        let expected = self.reference.get(path).expect("walked");
        let Some(actual) = tree.get(path) else { panic!("{path} is missing") };
        assert_eq!(expected.stat(), actual.stat(), "{path}");
        assert_eq!(expected.data(), actual.data(), "{path}");

        let names = |node: oxkeeper_tree::Node<'_>| {
            node.children().map(str::to_owned).collect::<BTreeSet<_>>()
        };
        let children = names(expected);
        assert_eq!(children, names(actual), "{path}");
        for child in children {
            let path = if path == "/" { format!("/{child}") } else { format!("{path}/{child}") };
            self.compare_node(tree, &path);
        }
    }
}

/// Returns the session and cxid of a transaction.
fn request_id(payload: &[u8]) -> (i64, i32) {
    let header = LoggedTxn::read(payload).expect("a transaction").header;
    (header.client_id, header.cxid)
}
