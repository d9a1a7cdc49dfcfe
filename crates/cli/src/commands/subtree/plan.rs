//! Compares an export with the server's znodes before an import writes, and for `--dry-run`. It
//! only reads, so it cannot tell whether the server would permit the writes.

use super::report::MAX_NAMED;
use super::{WINDOW, target};
use crate::commands::Context;
use crate::commands::sequences::{Sequences, children_ever};
use crate::export::{Kind, Node};
use crate::failure::{CallError, Failure};
use crate::text;
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_proto::ErrorCode;
use serde_json::json;
use std::collections::{BTreeMap, HashSet, VecDeque};

const REMEDY: &str = "`import --skip-existing` keeps them and creates only the missing znodes; \
                      `import -f` replaces their data and ACLs";

/// What an import does about a znode that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExisting {
    /// One that differs from the export is a conflict. Equal ones are none, so that an import can
    /// be run again.
    KeepIfSame,
    Keep,
    Replace,
}

/// What the server has at the path of an exported znode.
#[derive(Clone, Copy, Debug)]
pub enum State {
    Missing,
    Exists { has_same_acl: bool },
}

/// The comparison of the znodes so far.
pub struct Plan<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    on_existing: OnExisting,
    is_dry_run: bool,
    in_flight: VecDeque<(String, Node, Pending, Pending)>,
    /// One for each znode that is not ephemeral, in the order of the file.
    states: Vec<State>,
    sequences: Sequences,
    /// The counters that parents would have once the znodes are created, if they are not 0.
    counters: BTreeMap<String, u64>,
    /// The paths that were compared, and the parents that were looked up.
    known: HashSet<String>,
    /// The first parent that is neither on the server nor earlier in the file.
    missing_parent: Option<String>,
    first_existing: Option<String>,
    /// The znodes that prevent the import, with their differences.
    conflicts: Vec<(String, Vec<&'static str>)>,
    created: u64,
    replaced: u64,
    unchanged: u64,
    skipped: u64,
}

impl<'a> Plan<'a> {
    pub fn new(
        context: &'a Context<'a>,
        root: &'a str,
        on_existing: OnExisting,
        is_dry_run: bool,
    ) -> Self {
        Self {
            context,
            root,
            on_existing,
            is_dry_run,
            in_flight: VecDeque::new(),
            states: Vec::new(),
            sequences: Sequences::default(),
            counters: BTreeMap::new(),
            known: HashSet::new(),
            missing_parent: None,
            first_existing: None,
            conflicts: Vec::new(),
            created: 0,
            replaced: 0,
            unchanged: 0,
            skipped: 0,
        }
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

    /// Completes the comparison.
    pub fn take_all(&mut self) -> Result<(), Failure> {
        while !self.in_flight.is_empty() {
            self.take()?;
        }
        Ok(())
    }

    fn take(&mut self) -> Result<(), Failure> {
        let Some((path, node, data, acl)) = self.in_flight.pop_front() else { return Ok(()) };
        self.known.insert(path.clone());
        let at = self.context.session.at(&path);
        let differences = match (data.wait().map_err(&at), acl.wait().map_err(&at)) {
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_NODE) => {
                return self.note_missing(&path, &node);
            }
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_AUTH) => vec!["unreadable"],
            (data, acl) => self.compare(&path, &node, &data?, &acl?)?,
        };
        let has_same_acl = matches!(differences[..], [] | ["data"]);
        self.states.push(State::Exists { has_same_acl });
        // The root always exists, and stays as it is without `-f`.
        let is_root = path == "/";
        if !is_root {
            self.first_existing.get_or_insert_with(|| path.clone());
        }
        let would = match self.on_existing {
            OnExisting::Replace if !differences.is_empty() => {
                self.replaced += 1;
                "replace"
            }
            _ if differences.is_empty() || is_root => {
                self.unchanged += 1;
                return Ok(());
            }
            OnExisting::KeepIfSame => {
                self.conflicts.push((path.clone(), differences.clone()));
                "exists"
            }
            OnExisting::Keep | OnExisting::Replace => {
                self.unchanged += 1;
                "keep"
            }
        };
        if self.is_dry_run {
            self.context.say(
                || line(would, &path, &differences),
                || json!({"would": would, "path": path, "differences": differences}),
            );
        }
        Ok(())
    }

    fn note_missing(&mut self, path: &str, node: &Node) -> Result<(), Failure> {
        let parent = parent_of(path);
        if !self.known.contains(parent) {
            self.known.insert(parent.to_owned());
            match self.context.session.call(parent, |zk| zk.exists(parent, false)) {
                Ok(Some(stat)) => drop(self.counters.insert(parent.into(), children_ever(&stat))),
                Ok(None) => drop(self.missing_parent.get_or_insert_with(|| parent.to_owned())),
                Err(error) if error.is(ErrorCode::NO_AUTH) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.states.push(State::Missing);
        self.created += 1;
        *self.counters.entry(parent.to_owned()).or_default() += 1;
        if self.is_dry_run {
            let bytes = node.data.as_ref().map_or(0, Vec::len);
            self.context.say(
                || format!("create   {path}  ({bytes} bytes)"),
                || json!({"would": "create", "path": path, "dataLength": bytes}),
            );
        }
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
        let is_same_acl = entries.len() == node.acl.len()
            && entries.iter().zip(&node.acl).all(|(entry, wanted)| {
                entry.perms == wanted.perms
                    && text::data(entry.scheme) == wanted.scheme
                    && text::data(entry.id) == wanted.id
            });
        let is_same_data = data.unwrap_or_default() == node.data.as_deref().unwrap_or_default();
        // An ephemeral znode would vanish with its session. Replacing does not change that.
        let is_same_kind = self.on_existing == OnExisting::Replace
            || !matches!(Kind::of(stat.ephemeral_owner), Kind::Ephemeral(_));
        let parts = [("data", is_same_data), ("ACL", is_same_acl), ("kind", is_same_kind)];
        Ok(parts.into_iter().filter(|(_, is_same)| !is_same).map(|(part, _)| part).collect())
    }

    /// Returns what the import needs, or prints why it must not start.
    pub fn approve(self) -> Result<(Vec<State>, Sequences), Failure> {
        if let Some(parent) = self.missing_parent {
            self.context.say(
                || format!("Nothing was imported: {parent} does not exist. Create it first"),
                || json!({"path": self.root, "created": 0, "missingParent": parent}),
            );
            return Err(CallError::Keeper(ErrorCode::NO_NODE, Some(parent)).into());
        }
        let count = self.conflicts.len();
        if count == 0 {
            return Ok((self.states, self.sequences));
        }
        let text = || {
            let named = self.conflicts.iter().take(MAX_NAMED);
            let lines: Vec<String> =
                named.map(|(path, parts)| line("exists", path, parts)).collect();
            format!(
                "{}\nNothing was imported: {count} existing znodes differ from the export. {REMEDY}",
                lines.join("\n")
            )
        };
        self.context.say(text, || {
            let paths: Vec<&String> = self.conflicts.iter().map(|(path, _)| path).collect();
            json!({"path": self.root, "created": 0, "conflicts": paths})
        });
        // Scripts know this error, which a create of the first existing znode gets.
        Err(CallError::Keeper(ErrorCode::NODE_EXISTS, self.first_existing).into())
    }

    /// Prints the counters and the sum of a dry run. Fails if the import would.
    pub fn print(self, max_children: u64) -> Result<(), Failure> {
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
        let Self { root, created, replaced, unchanged, skipped, .. } = self;
        let (needs_all, conflicts) = (children > max_children, self.conflicts.len());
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
                    "unchanged": unchanged, "existing": conflicts, "skipped": skipped,
                    "countersRaised": raised, "countersOverLimit": needs_all,
                })
            },
        );
        let obstacle = match self.missing_parent {
            Some(parent) => format!("{parent} does not exist. Create it first"),
            None if conflicts > 0 => {
                format!("{conflicts} of the znodes exist and differ. {REMEDY}")
            }
            None => return Ok(()),
        };
        Err(Failure::refused(format!("The import would fail: {obstacle}")))
    }
}

fn line(would: &str, path: &str, differences: &[&str]) -> String {
    match differences {
        ["unreadable"] => format!("{would:8} {path}  (it may not be read)"),
        _ => format!("{would:8} {path}  (other {})", differences.join(" and ")),
    }
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|path| !path.is_empty()).unwrap_or("/")
}
