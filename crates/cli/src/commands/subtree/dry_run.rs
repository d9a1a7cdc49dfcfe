//! `import --dry-run`: compares an export with the server's znodes, and prints what an import would
//! change. It only reads, so it cannot tell whether the server would permit the writes.

use super::{WINDOW, target};
use crate::commands::Context;
use crate::commands::sequences::{Sequences, children_ever};
use crate::export::{Kind, Node};
use crate::failure::{CallError, Failure};
use crate::text;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_driver::{Acl, Pending};
use oxkeeper_proto::ErrorCode;
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};

/// The comparison of the znodes so far.
pub(super) struct Plan<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    replaces: bool,
    keeps_acl: bool,
    in_flight: VecDeque<(String, Node, Pending, Pending)>,
    sequences: Sequences,
    /// The counters that parents would have once the znodes are created, if they are not 0.
    counters: BTreeMap<String, u64>,
    has_parent: bool,
    created: u64,
    replaced: u64,
    unchanged: u64,
    /// Znodes that exist, and would end an import without `-f`.
    in_the_way: u64,
    skipped: u64,
}

impl<'a> Plan<'a> {
    pub fn new(
        context: &'a Context<'a>,
        root: &'a str,
        replaces: bool,
        keeps_acl: bool,
    ) -> Result<Self, Failure> {
        let parent = parent_of(root);
        let (has_parent, counter) =
            match context.session.call(parent, |zk| zk.exists(parent, false)) {
                Err(error) if error.is(ErrorCode::NO_AUTH) => (true, None),
                found => found.map(|stat| (stat.is_some(), stat.as_ref().map(children_ever)))?,
            };
        Ok(Self {
            context,
            root,
            replaces,
            keeps_acl,
            in_flight: VecDeque::new(),
            sequences: Sequences::default(),
            counters: counter.map(|counter| (parent.to_owned(), counter)).into_iter().collect(),
            has_parent,
            created: 0,
            replaced: 0,
            unchanged: 0,
            in_the_way: 0,
            skipped: 0,
        })
    }

    /// Asks the server for the znode at the place of an exported one.
    pub fn add(&mut self, node: Node) -> Result<(), Failure> {
        if matches!(node.kind, Kind::Ephemeral(_)) {
            self.skipped += 1;
            return Ok(());
        }
        if self.in_flight.len() == WINDOW {
            self.take()?;
        }
        let path = target(self.root, &node);
        self.sequences.note(&path, node.next_sequence);
        let (session, wire) = (self.context.session, wire_text(&path));
        let data = session.send(&Operation::GetData { path: &wire, watch: None }, &path)?;
        let acl = session.send(&Operation::GetAcl { path: &wire }, &path)?;
        self.in_flight.push_back((path, node, data, acl));
        Ok(())
    }

    fn take(&mut self) -> Result<(), Failure> {
        let Some((path, node, data, acl)) = self.in_flight.pop_front() else { return Ok(()) };
        let at = self.context.session.at(&path);
        let bytes = node.data.as_ref().map_or(0, Vec::len);
        let differences = match (data.wait().map_err(&at), acl.wait().map_err(&at)) {
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_NODE) => {
                self.created += 1;
                *self.counters.entry(parent_of(&path).to_owned()).or_default() += 1;
                self.context.say(
                    || format!("create   {path}  ({bytes} bytes)"),
                    || json!({"would": "create", "path": path, "dataLength": bytes}),
                );
                return Ok(());
            }
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_AUTH) => vec!["unreadable"],
            (data, acl) => self.compare(&path, &node, &data?, &acl?)?,
        };
        let would = match self.replaces {
            // The root always exists, and stays as it is without `-f`.
            false if path != "/" => {
                self.in_the_way += 1;
                "exists"
            }
            true if !differences.is_empty() => {
                self.replaced += 1;
                "replace"
            }
            _ => {
                self.unchanged += 1;
                return Ok(());
            }
        };
        let remark = match differences[..] {
            [] => "the same".to_owned(),
            ["unreadable"] => "it may not be read".to_owned(),
            _ => format!("other {}", differences.join(" and ")),
        };
        self.context.say(
            || format!("{would:8} {path}  ({remark})"),
            || json!({"would": would, "path": path, "differences": differences}),
        );
        Ok(())
    }

    /// Returns in what a znode differs from the exported one, and notes its counter.
    fn compare(
        &mut self,
        path: &str,
        node: &Node,
        data: &[u8],
        acl: &[u8],
    ) -> Result<Vec<&'static str>, CallError> {
        let broken = |_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.to_owned()));
        let (data, stat) = reply::data(data).map_err(broken)?;
        let (entries, _) = reply::acl(acl).map_err(broken)?;
        if children_ever(&stat) > 0 {
            self.counters.insert(path.to_owned(), children_ever(&stat));
        }
        let open = Acl::open();
        let wanted: &[Acl] = if self.keeps_acl { &node.acl } else { &open };
        let is_same_acl = entries.len() == wanted.len()
            && entries.iter().zip(wanted).all(|(entry, wanted)| {
                entry.perms == wanted.perms
                    && text::data(entry.scheme) == wanted.scheme
                    && text::data(entry.id) == wanted.id
            });
        let is_same_data = data.unwrap_or_default() == node.data.as_deref().unwrap_or_default();
        let parts = [("data", is_same_data), ("ACL", is_same_acl)];
        Ok(parts.into_iter().filter(|(_, is_same)| !is_same).map(|(part, _)| part).collect())
    }

    /// Prints the counters and the sum. Fails if the import would.
    pub fn finish(mut self, most_children: u64) -> Result<(), Failure> {
        while !self.in_flight.is_empty() {
            self.take()?;
        }
        let (mut raised, mut children) = (0, 0);
        for (path, wanted) in self.sequences.wanted() {
            let next = self.counters.get(path).copied().unwrap_or(0);
            if u64::from(wanted) > next {
                raised += 1;
                children += u64::from(wanted) - next;
                self.context.say(
                    || format!("counter  {path}  (from {next} to {wanted})"),
                    || json!({"would": "raise", "path": path, "from": next, "to": wanted}),
                );
            }
        }
        let Self { root, created, replaced, unchanged, in_the_way, skipped, .. } = self;
        let needs_all = children > most_children;
        self.context.say(
            || {
                let limit = if needs_all { " Raising all of them needs -s." } else { "" };
                format!(
                    "Would import {created} znodes into {root}, replace {replaced}, find \
                     {unchanged} unchanged, leave out {skipped} ephemeral ones, and raise {raised} \
                     counters.{limit} Nothing was changed"
                )
            },
            || {
                json!({
                    "dryRun": true, "path": root, "created": created, "replaced": replaced,
                    "unchanged": unchanged, "existing": in_the_way, "skipped": skipped,
                    "countersRaised": raised, "countersOverLimit": needs_all,
                })
            },
        );
        let obstacle = if !self.has_parent {
            format!("{} does not exist. Create it first", parent_of(root))
        } else if in_the_way > 0 {
            format!("{in_the_way} of the znodes exist. `import -f` replaces them")
        } else {
            return Ok(());
        };
        Err(Failure::refused(format!("The import would fail: {obstacle}")))
    }
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|path| !path.is_empty()).unwrap_or("/")
}
