//! Compares an export with the server's znodes before an import writes, and for `--dry-run`. It
//! only reads, so it cannot tell whether the server would permit the writes.

use super::report::{MAX_LISTED_ZNODES, acls_text};
use super::target_path;
use crate::commands::Context;
use crate::commands::sequences::{SequenceCounters, children_created};
use crate::commands::window::RequestWindow;
use crate::commands::writes::Tally;
use crate::formats::export::{Kind, Node};
use crate::formats::failure::{CallError, Failure, Origin};
use crate::formats::{path, text};
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::clickhouse::FLAGS_PATH;
use oxkeeper_proto::records::Stat;
use serde_json::json;
use std::collections::{BTreeMap, HashSet};

const REMEDY: &str = "`import --skip-existing` keeps them and creates only the missing znodes; \
                      `import -f` replaces their data and ACLs";

/// What an import does about a znode that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnExisting {
    /// A znode that differs from the export is a conflict. An equal one is not, so that an import
    /// can be run again.
    KeepIfSame,
    /// `--skip-existing`: the znode stays unchanged.
    Keep,
    /// `-f`: the import overwrites different data, and a different ACL unless `--keep-acls` is given.
    Replace,
}

/// What the server has at the path of an exported znode.
#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    Missing,
    Exists(Comparison),
}

/// How an existing znode compares with the exported one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison {
    pub is_same_data: bool,
    pub acl: AclMatch,
}

impl Comparison {
    /// Stands for a znode that could not be compared.
    pub(super) const UNKNOWN: Self = Self { is_same_data: false, acl: AclMatch::Different };
}

/// How the ACL of an existing znode compares with the exported one. The variants are ordered from
/// the best match to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AclMatch {
    Same,
    /// The same but for digest hashes, which a server masks for a client without ADMIN.
    Masked,
    Different,
}

/// Why no child can be created in a parent.
#[derive(Clone, Copy)]
enum BadParent {
    /// It is neither on the server nor earlier in the file.
    Missing,
    Ephemeral,
}

impl BadParent {
    fn text(self, path: &str) -> String {
        match self {
            Self::Missing => format!("{path} does not exist. Create it first"),
            Self::Ephemeral => {
                format!("{path} is ephemeral and cannot have children. Delete it first")
            }
        }
    }
}

/// What an import will do, according to the znodes that have been compared so far.
pub(super) struct Plan<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    on_existing: OnExisting,
    keeps_acls: bool,
    is_dry_run: bool,
    /// Each znode's path on the server, and its getData and getACL requests.
    in_flight: RequestWindow<(String, Node, Pending, Pending)>,
    /// One for each znode that is not ephemeral, in the order of the file.
    states: Vec<State>,
    sequences: SequenceCounters,
    /// The counters that parents would have once the znodes are created, if they are not 0.
    counters: BTreeMap<String, u64>,
    /// The paths that were compared, and the parents that were looked up.
    known: HashSet<String>,
    /// The paths of the ephemeral znodes in the file.
    skipped_paths: HashSet<String>,
    /// The existing znodes whose data or ACL this client may not read.
    unreadable: HashSet<String>,
    /// The existing znodes that are ephemeral, and so cannot get children.
    ephemerals: HashSet<String>,
    /// The first parent in which a missing znode cannot be created.
    bad_parent: Option<(String, BadParent)>,
    /// The existing ephemeral znodes that the import accepts. It cannot make them persistent, so it
    /// warns that the server may delete them.
    transient: Vec<String>,
    /// The number of ACLs that are [`AclMatch::Masked`].
    masked: u64,
    /// The first existing znode other than `/`, which the NodeExists error names.
    first_existing: Option<String>,
    /// The znodes that prevent the import, with their differences.
    conflicts: Vec<(String, Vec<&'static str>)>,
    created: u64,
    pub replaced: u64,
    /// How many of the replaced znodes get another ACL.
    changed_acls: u64,
    unchanged: u64,
    skipped: u64,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        context: &'a Context<'a>,
        root: &'a str,
        on_existing: OnExisting,
        keeps_acls: bool,
        is_dry_run: bool,
    ) -> Self {
        Self {
            context,
            root,
            on_existing,
            keeps_acls,
            is_dry_run,
            in_flight: RequestWindow::for_reads(),
            states: Vec::new(),
            sequences: SequenceCounters::default(),
            counters: BTreeMap::new(),
            known: HashSet::new(),
            skipped_paths: HashSet::new(),
            unreadable: HashSet::new(),
            ephemerals: HashSet::new(),
            bad_parent: None,
            transient: Vec::new(),
            masked: 0,
            first_existing: None,
            conflicts: Vec::new(),
            created: 0,
            replaced: 0,
            changed_acls: 0,
            unchanged: 0,
            skipped: 0,
        }
    }

    /// Asks the server for the znode at the place of an exported one.
    pub(super) fn add(&mut self, node: Node) -> Result<(), Failure> {
        if matches!(node.kind, Kind::Ephemeral(_)) {
            self.skipped += 1;
            self.skipped_paths.insert(target_path(self.root, &node));
            return Ok(());
        }
        while self.in_flight.is_full() {
            self.await_oldest()?;
        }

        let path = target_path(self.root, &node);
        self.sequences.note(&path, node.next_sequence);
        let session = self.context.session;
        let wire = wire_text(&path);

        // A getData of the missing /keeper/feature_flags would enable ClickHouse's extensions, and
        // the server would close this connection when the import creates that znode.
        if self.context.target.server_path(&path) == FLAGS_PATH {
            self.await_all()?;
            let acl = session.send(&Operation::GetAcl { path: &wire }, &path)?.wait();
            if acl.map_err(session.error_at(&path)).is_err_and(|error| error.is(ErrorCode::NO_NODE))
            {
                self.known.insert(path.clone());
                return self.note_missing(&path, &node);
            }
        }

        let data = session.send(&Operation::GetData { path: &wire, watch: None }, &path)?;
        let acl = session.send(&Operation::GetAcl { path: &wire }, &path)?;
        let bytes = node.data.as_ref().map_or(0, Vec::len);
        self.in_flight.push((path, node, data, acl), bytes);
        Ok(())
    }

    /// Returns whether the file has the znode at this path, or the import needs it as a parent.
    pub(super) fn covers(&self, path: &str) -> bool {
        self.known.contains(path) || self.skipped_paths.contains(path)
    }

    /// Completes the comparison.
    pub(super) fn await_all(&mut self) -> Result<(), Failure> {
        while !self.in_flight.is_empty() {
            self.await_oldest()?;
        }
        Ok(())
    }

    fn await_oldest(&mut self) -> Result<(), Failure> {
        let Some((path, node, data, acl)) = self.in_flight.pop() else { return Ok(()) };
        self.known.insert(path.clone());

        let error_at = self.context.session.error_at(&path);
        let data = data.wait().map_err(&error_at);
        self.in_flight.note_reply(data.as_ref().map_or(0, |data| data.len()));
        let (differences, comparison) = match (data, acl.wait().map_err(&error_at)) {
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_NODE) => {
                return self.note_missing(&path, &node);
            }
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_AUTH) => {
                self.unreadable.insert(path.clone());
                (vec!["unreadable"], Comparison::UNKNOWN)
            }
            (data, acl) => self.compare(&path, &node, &data?, &acl?)?,
        };
        self.note_existing(&path, &differences, comparison);
        Ok(())
    }

    /// Decides what the import does with an existing znode, which differs in these parts.
    fn note_existing(&mut self, path: &str, differences: &[&'static str], comparison: Comparison) {
        self.states.push(State::Exists(comparison));
        // The root always exists, and stays as it is without `-f`.
        let is_root = path == "/";
        if !is_root {
            self.first_existing.get_or_insert_with(|| path.to_owned());
        }

        let action = match self.on_existing {
            OnExisting::Replace if !differences.is_empty() => {
                self.replaced += 1;
                self.changed_acls +=
                    u64::from(!self.keeps_acls && comparison.acl == AclMatch::Different);
                self.sequences.note_change(path, 0);
                "replace"
            }
            _ if differences.is_empty() || is_root => {
                self.unchanged += 1;
                return;
            }
            OnExisting::KeepIfSame => {
                self.conflicts.push((path.to_owned(), differences.to_vec()));
                "exists"
            }
            OnExisting::Keep | OnExisting::Replace => {
                self.unchanged += 1;
                "keep"
            }
        };

        if self.is_dry_run {
            self.context.print_result(
                || line(action, path, differences),
                || json!({"would": action, "path": path, "differences": differences}),
            );
        }
    }

    fn note_missing(&mut self, path: &str, node: &Node) -> Result<(), Failure> {
        let parent = path::parent(path);
        if !self.known.contains(parent) {
            self.known.insert(parent.to_owned());
            match self.context.session.call(parent, |zk| zk.exists(parent, false)) {
                Ok(Some(stat)) => self.note_stat(parent, &stat),
                Ok(None) => self.note_bad_parent(parent, BadParent::Missing),
                Err(error) if error.is(ErrorCode::NO_AUTH) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.ephemerals.contains(parent) {
            self.note_bad_parent(parent, BadParent::Ephemeral);
        }

        self.sequences.note_change(path, 0);
        self.sequences.note_change(parent, 1);
        self.states.push(State::Missing);
        self.created += 1;
        *self.counters.entry(parent.to_owned()).or_default() += 1;

        if self.is_dry_run {
            let bytes = node.data.as_ref().map_or(0, Vec::len);
            self.context.print_result(
                || format!("create   {path}  ({bytes} bytes)"),
                || json!({"would": "create", "path": path, "dataLength": bytes}),
            );
        }
        Ok(())
    }

    fn note_bad_parent(&mut self, path: &str, cause: BadParent) {
        self.bad_parent.get_or_insert_with(|| (path.to_owned(), cause));
    }

    /// Notes what matters for the children of an existing znode.
    fn note_stat(&mut self, path: &str, stat: &Stat) {
        if children_created(stat) > 0 {
            self.counters.insert(path.to_owned(), children_created(stat));
        }
        if stat.ephemeral_owner != 0 {
            self.ephemerals.insert(path.to_owned());
        }
    }

    /// Compares the replies to getData and getACL with an exported znode. Returns the names of the
    /// properties that differ, and what to write. Also records the znode's sequence counter.
    fn compare(
        &mut self,
        path: &str,
        node: &Node,
        data: &[u8],
        acl: &[u8],
    ) -> Result<(Vec<&'static str>, Comparison), CallError> {
        let malformed = |_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.to_owned()));
        let (data, stat) = reply::data(data).map_err(malformed)?;
        let (entries, _) = reply::acl(acl).map_err(malformed)?;
        self.note_stat(path, &stat);

        let acl_matches = entries.iter().zip(&node.acl).map(|(entry, wanted)| {
            let id = text::data(entry.id);
            // Unlike Oxkeeper, ZooKeeper does not mask a login without a colon.
            let is_masked = || {
                id == oxkeeper_auth::mask_digest(&wanted.id)
                    || id.strip_suffix(":x") == wanted.id.split(':').next()
            };
            if entry.perms != wanted.perms || text::data(entry.scheme) != wanted.scheme {
                AclMatch::Different
            } else if id == wanted.id {
                AclMatch::Same
            } else if wanted.scheme == "digest" && is_masked() {
                AclMatch::Masked
            } else {
                AclMatch::Different
            }
        });
        let acl = match acl_matches.max() {
            _ if self.keeps_acls => AclMatch::Same,
            Some(worst) if entries.len() == node.acl.len() => worst,
            _ => AclMatch::Different,
        };
        self.masked += u64::from(acl == AclMatch::Masked);
        // Null and empty data are no conflict, but Java clients can tell them apart.
        let is_same_data = match self.on_existing {
            OnExisting::Replace => data == node.data.as_deref(),
            _ => data.unwrap_or_default() == node.data.as_deref().unwrap_or_default(),
        };

        // No request makes an ephemeral znode persistent.
        let is_transient = self.ephemerals.contains(path);
        if is_transient && self.on_existing != OnExisting::KeepIfSame {
            self.transient.push(path.to_owned());
        }

        let parts = [
            ("data", !is_same_data),
            ("ACL", acl == AclMatch::Different),
            ("kind", is_transient && self.on_existing != OnExisting::Replace),
        ];
        let differences = parts.into_iter().filter_map(|(part, differs)| differs.then_some(part));
        Ok((differences.collect(), Comparison { is_same_data, acl }))
    }

    /// Warns of what the import can neither check nor change.
    pub(super) fn warn(&self) {
        let warn = |text: String| self.context.console.error(&format!("Warning: {text}"));
        for path in self.transient.iter().take(MAX_LISTED_ZNODES) {
            warn(format!(
                "{path} stays an ephemeral znode, unlike in the export, so the server may delete it"
            ));
        }

        if self.transient.len() > MAX_LISTED_ZNODES {
            warn(format!(
                "{} more znodes keep a type that differs from the export",
                self.transient.len() - MAX_LISTED_ZNODES
            ));
        }

        if self.masked > 0 {
            warn(format!(
                "the digest hashes of {} existing znodes are masked. Without ADMIN permission \
                 they are neither compared nor replaced",
                self.masked
            ));
        }
    }

    /// Returns the state of each znode and the counters to restore. If a bad parent or a conflict
    /// prevents the import, prints the reason and fails.
    pub(super) fn approve(self) -> Result<(Vec<State>, SequenceCounters), Failure> {
        if let Some((parent, cause)) = self.bad_parent {
            let (key, code) = match cause {
                BadParent::Missing => ("missingParent", ErrorCode::NO_NODE),
                BadParent::Ephemeral => ("ephemeralParent", ErrorCode::NO_CHILDREN_FOR_EPHEMERALS),
            };
            self.context.print_result(
                || format!("Nothing was imported: {}", cause.text(&parent)),
                || json!({"path": self.root, "created": 0, key: parent}),
            );
            return Err(CallError::Keeper(code, Some(parent)).into());
        }

        let count = self.conflicts.len();
        if count == 0 {
            return Ok((self.states, self.sequences));
        }

        let text = || {
            let named = self.conflicts.iter().take(MAX_LISTED_ZNODES);
            let lines: Vec<String> =
                named.map(|(path, parts)| line("exists", path, parts)).collect();
            format!(
                "{}\nNothing was imported: {count} existing znodes differ from the export. {REMEDY}",
                lines.join("\n")
            )
        };
        self.context.print_result(text, || {
            let paths: Vec<&String> = self.conflicts.iter().map(|(path, _)| path).collect();
            json!({"path": self.root, "created": 0, "conflicts": paths})
        });

        // Scripts expect NodeExists, the error that creating the first existing znode would cause.
        Err(CallError::Keeper(ErrorCode::NODE_EXISTS, self.first_existing).into())
    }

    /// Prints the counters and the summary of a dry run. `extra` counts the znodes that the file
    /// lacks, and `deletion` is what `--delete` would do with them. Fails if the import would.
    pub(super) fn print(
        self,
        max_children: u64,
        extra: usize,
        deletion: Option<Tally>,
    ) -> Result<(), Failure> {
        let (raised, children) = self.print_counters();

        let Self { root, created, replaced, unchanged, skipped, .. } = self;
        let acls = acls_text("change", self.changed_acls);
        let exceeds_limit = children > max_children;
        let conflicts = self.conflicts.len();
        self.context.print_result(
            || {
                let limit = if exceeds_limit { " Raising all of them needs -s." } else { "" };
                let surplus = match deletion {
                    Some(tally) => format!(" {}.", tally.text("Would delete")),
                    None if extra > 0 => format!(" The file lacks {extra} znodes, which stay."),
                    None => String::new(),
                };
                format!(
                    "Would import {created} znodes into {root}, replace {replaced}{acls}, find \
                     {unchanged} unchanged, skip {skipped} ephemeral znodes, and raise {raised} \
                     sequence counters.{limit}{surplus} Nothing was changed"
                )
            },
            || {
                json!({
                    "dryRun": true, "path": root, "created": created, "replaced": replaced,
                    "unchanged": unchanged, "existing": conflicts, "skipped": skipped,
                    "aclsChanged": self.changed_acls,
                    "countersRaised": raised, "countersOverLimit": exceeds_limit,
                    "rewritten": 0, "extra": extra, "deleted": deletion.map_or(0, |it| it.changed),
                })
            },
        );

        let obstacle = match self.bad_parent {
            Some((parent, cause)) => cause.text(&parent),
            None if conflicts > 0 => {
                format!("{conflicts} of the znodes exist and differ. {REMEDY}")
            }
            None => return Ok(()),
        };
        Err(Failure::new(format!("The import would fail: {obstacle}"), 1, Origin::Server))
    }

    /// Prints the counters that the import would raise. Returns their number, and the number of
    /// children that this needs.
    fn print_counters(&self) -> (u64, u64) {
        let mut raised = 0;
        let mut children = 0;
        for (path, wanted) in self.sequences.targets() {
            let next = self.counters.get(path).copied().unwrap_or(0);
            let is_exempt = self.unreadable.contains(path) && !self.sequences.may_lag(path);
            if u64::from(wanted) > next && !is_exempt {
                raised += 1;
                children += u64::from(wanted) - next;
                self.context.print_result(
                    || format!("counter  {path}  (from {next} to {wanted})"),
                    || json!({"would": "raise", "path": path, "from": next, "to": wanted}),
                );
            }
        }
        (raised, children)
    }
}

fn line(action: &str, path: &str, differences: &[&str]) -> String {
    match differences {
        ["unreadable"] => format!("{action:8} {path}  (no read permission)"),
        _ => format!("{action:8} {path}  (different {})", differences.join(" and ")),
    }
}
