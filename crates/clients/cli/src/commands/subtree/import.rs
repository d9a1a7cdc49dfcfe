//! `import`, in three passes over an export. The first validates the file, and the second compares
//! it with the server ([`Plan`]). If the [`Guard`] permits the plan, the third writes, and its
//! [`Report`] accounts for every request, also after a failure. `--delete` selects its znodes
//! before the first write, and deletes them after the last, so that a failed import deletes nothing.

use super::clickhouse::KeeperFilter;
use super::guard::Guard;
use super::plan::{AclMatch, Comparison, OnExisting, Plan, State};
use super::report::{MAX_LISTED_ZNODES, Report};
use super::surplus::Surplus;
use super::{file_failure, quotas, surplus, target_path};
use crate::commands::admin_rpc::format_cell;
use crate::commands::pruning::Pruning;
use crate::commands::sequences::{self, LaggingCounter, SequenceCounters};
use crate::commands::window::RequestWindow;
use crate::commands::{Arguments, Context, export_file};
use crate::formats::export::{Kind, Node, Quotas, Trailer};
use crate::formats::failure::{CallError, Failure, LARGE_REQUEST_BYTES, Origin};
use crate::formats::path;
use crate::formats::text;
use crate::session::{ANY_VERSION, CallResult, NO_TTL};
use crate::terminal::files;
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use oxkeeper_driver::client::{CreateMode, Operation, wire_text};
use oxkeeper_driver::{Acl, Pending};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::path::SYSTEM;
use serde_json::json;
use std::fs;

/// Exit code of an import that could not restore all counters of sequential znodes.
const EXIT_COUNTERS_BEHIND: u8 = 3;

type Visitor<'a> = &'a mut dyn FnMut(Node) -> Result<(), Failure>;

pub(crate) fn import(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    // Up to 0.9.0, `-n` opened the ACLs. As a dry run it would make old scripts do nothing.
    if arguments.parsed.has("n") {
        return Err(Failure::refused(
            "Nothing was imported: -n is ambiguous. Use --dry-run for a preview, or --open-acls \
             to replace the exported ACLs with world:anyone",
        ));
    }

    let root = arguments.operand(2);
    path::validate(root, false).map_err(CallError::Path)?;
    let mut on_existing = match (arguments.parsed.has("f"), arguments.has_switch("skip-existing")) {
        (true, true) => return Err(Failure::refused("Use -f or --skip-existing, not both")),
        (true, false) => OnExisting::Replace,
        (false, true) => OnExisting::Keep,
        (false, false) => OnExisting::KeepIfSame,
    };
    let max_children = if arguments.parsed.has("s") { u64::MAX } else { sequences::MAX_CHILDREN };
    let guard = Guard::new(&arguments, context.target.server_path(root))?;
    let source = Source::validate(context, &arguments)?;

    let is_dry_run = arguments.has_switch("dry-run");
    let keeps_acls = arguments.has_switch("keep-acls");
    let mut plan = Plan::new(context, root, on_existing, keeps_acls, is_dry_run);
    let progress = if is_dry_run && context.console.prints_to_terminal {
        Progress::hidden()
    } else {
        Progress::znodes("Checking", Some(source.count))
    };
    source.read(&mut |node| plan.add(node).map(|()| progress.add(1)))?;
    plan.await_all()?;
    drop(progress);

    let is_expected = |path: &str| plan.covers(path) || source.filter.skips(path);
    let surplus = if is_dry_run || source.deletes {
        surplus::find(context, root, source.deletes, is_expected)?
    } else {
        Surplus { znodes: Pruning::new(context, false), is_complete: true, total: 0 }
    };

    source.filter.report();
    plan.warn();
    quotas::warn(context, root, &source.quotas)?;
    let objection = guard.objection(source.root.as_deref(), plan.replaced, &surplus);
    if is_dry_run {
        let printed = print_dry_run(context, plan, &surplus.znodes, source.deletes, max_children);
        if let Some(objection) = objection {
            if let Err(failure) = &printed {
                context.console.failure(failure);
            }
            let message = format!("The import would be refused: {objection}");
            return Err(Failure::new(message, 1, Origin::Server));
        }
        printed?;
        // With `--skip-existing`, success does not claim that the existing znodes were compared.
        let is_sufficient = surplus.is_complete || on_existing == OnExisting::Keep;
        return if is_sufficient { Ok(()) } else { Err(Failure::Reported) };
    }
    if let Some(objection) = objection {
        return Err(Failure::refused(format!("Nothing was imported: {objection}")));
    }
    let (states, sequences) = plan.approve()?;

    // The guard also covers a znode that another client creates after the check.
    let is_protected = source.root.as_ref().is_some_and(|root| guard.protects_existing(root));
    if is_protected && on_existing == OnExisting::Replace {
        on_existing = OnExisting::KeepIfSame;
    }

    let total = states.len() as u64;
    let report = Report::new(root, total, source.count - total);
    let in_flight = RequestWindow::for_known_sizes();
    let mut importer = Importer { context, root, on_existing, keeps_acls, in_flight, report };
    let result = importer.import_all(&source, &states);

    let mut report = importer.report;
    // A failed request takes precedence over a read error or a signal.
    let request_failure = report.failure().cloned();
    let other_failure = result.and_then(|()| Ok(interrupt::check()?)).err();
    if let Some(failure) = request_failure.or(other_failure) {
        return Err(report.print_incomplete(context, failure));
    }

    let (tally, deleted) = surplus.znodes.run(false, |_| {});
    report.deletion = source.deletes.then_some(tally);
    // Znodes that must stay do not prevent the rest of the import.
    let deleted = match deleted {
        Ok(()) | Err(Failure::Reported) => deleted,
        Err(failure) => return Err(report.print_incomplete(context, failure)),
    };

    let restored = restore_counters(context, &report, sequences, max_children);
    if deleted.is_err()
        && let Err(failure) = &restored
    {
        context.console.failure(failure);
    }
    deleted.and(restored)
}

/// Prints the znodes that the file lacks, and the summary. Fails if the import would.
fn print_dry_run(
    context: &Context<'_>,
    plan: Plan<'_>,
    surplus: &Pruning<'_>,
    deletes: bool,
    max_children: u64,
) -> Result<(), Failure> {
    let print = |action: &str, path: &str| {
        context.print_result(
            || format!("{action:8} {}  (not in the file)", format_cell(path)),
            || json!({"would": action, "path": path}),
        );
    };

    let extra = surplus.paths().count();
    if deletes {
        let (tally, result) = surplus.run(true, |path| print("delete", path));
        return plan.print(max_children, extra, Some(tally)).and(result);
    }
    for path in surplus.paths() {
        interrupt::check()?;
        print("extra", path);
    }
    plan.print(max_children, extra, None)
}

fn restore_counters(
    context: &Context<'_>,
    report: &Report<'_>,
    sequences: SequenceCounters,
    max_children: u64,
) -> Result<(), Failure> {
    let restored = sequences.restore(context, max_children);
    let lagging = restored.map_err(|failure| report.print_incomplete(context, failure))?;
    report.print(context, &lagging);
    if lagging.is_empty() { Ok(()) } else { Err(lagging_counters_failure(&lagging)) }
}

/// A valid export, which can be read several times.
struct Source<'a> {
    name: &'a str,
    /// The znodes of standard input or a pipe. A file is read again instead.
    buffered: Option<Vec<Node>>,
    filter: KeeperFilter<'a>,
    /// The exported path on its server, if the header has one.
    root: Option<String>,
    /// Whether `--open-acls` replaces each exported ACL with the open ACL.
    opens_acls: bool,
    /// The number of znodes that [`Self::read`] passes on.
    count: u64,
    /// Whether `--delete` was given, which needs a complete export.
    deletes: bool,
    quotas: Quotas,
}

impl<'a> Source<'a> {
    fn validate(context: &'a Context<'a>, arguments: &'a Arguments) -> Result<Self, Failure> {
        let name = arguments.operand(1);
        let opens_acls = arguments.has_switch("open-acls");
        let skips_keeper = arguments.has_switch("skip-keeper");
        let mut filter = KeeperFilter::new(context, arguments.operand(2), skips_keeper);
        let deletes = arguments.has_switch("delete");

        let is_file = name != "-" && fs::metadata(name).is_ok_and(|metadata| metadata.is_file());
        let mut buffered = (!is_file).then(Vec::new);
        let mut count = 0;
        // Show progress only for a regular file: other input may be typed on the same terminal.
        let progress = if is_file { Progress::znodes("Reading", None) } else { Progress::hidden() };
        let is_whole_tree = context.target.server_path(arguments.operand(2)) == "/";
        let mut has_root = false;
        let (root, Trailer { is_complete, quotas }) = read_nodes(name, &mut |node| {
            progress.add(1);
            has_root |= node.path.is_empty();
            filter.note(&node, &progress);
            if filter.includes(&node) {
                if is_whole_tree && path::is_within(&node.path, SYSTEM) {
                    return Err(Failure::refused(format!(
                        "{name} has a znode that would replace the server's own {SYSTEM}. Import \
                         it to another path, or with a chroot"
                    )));
                }
                if !opens_acls && !arguments.parsed.has("m") {
                    refuse_masked(name, &node)?;
                }
                count += 1;
                if let Some(buffered) = &mut buffered {
                    buffered.push(node);
                }
            }
            Ok(())
        })?;

        if deletes && !(is_complete && has_root) {
            let (place, part) = if is_complete {
                ("", "the exported znode itself")
            } else {
                ("the last line of ", "\"complete\":true")
            };
            return Err(Failure::refused(format!(
                "--delete needs an export of a whole subtree, but {place}{name} lacks {part}. \
                 Export it again with this release, and without --only"
            )));
        }
        Ok(Self { name, buffered, filter, root, opens_acls, count, deletes, quotas })
    }

    /// Passes on the znodes in order, with the ACLs that they are to get.
    fn read(&self, each: Visitor<'_>) -> Result<(), Failure> {
        let mut admit = |mut node: Node| {
            interrupt::check()?;
            if self.opens_acls {
                node.acl = Acl::open();
            }
            if self.filter.includes(&node) { each(node) } else { Ok(()) }
        };
        match &self.buffered {
            Some(nodes) => nodes.iter().cloned().try_for_each(admit),
            None => read_nodes(self.name, &mut admit).map(drop),
        }
    }
}

/// Reads an export, and passes on its znodes in order. Returns its root and its last line.
fn read_nodes(name: &str, each: Visitor<'_>) -> Result<(Option<String>, Trailer), Failure> {
    let source = files::open_input(name).map_err(|error| file_failure("read", name, &error))?;
    let mut outcome = export_file::read_nodes(name, source, each);
    // Error messages quote the file's content, which may contain control characters.
    if let Err(Failure::Refused { message, .. } | Failure::Uncaught(message)) = &mut outcome {
        *message = text::escape_controls(message);
    }
    outcome
}

/// Refuses an ACL that would lock out a user. Old exports may have them.
fn refuse_masked(name: &str, node: &Node) -> Result<(), Failure> {
    match node.masked_id() {
        Some(id) if !matches!(node.kind, Kind::Ephemeral(_)) => Err(Failure::refused(format!(
            "{name}: the ACL of \"{}\" has digest:{id}, whose hash was masked in the export, so \
             no password matches it. Export again with ADMIN permission, use open ACLs with \
             `import --open-acls`, or accept such ACLs with `import -m`",
            node.path
        ))),
        _ => Ok(()),
    }
}

fn lagging_counters_failure(lagging: &[LaggingCounter]) -> Failure {
    let mut message =
        "All znodes were imported, but these sequence counters were not restored:".to_owned();
    for LaggingCounter { path, next, target, error } in lagging.iter().take(MAX_LISTED_ZNODES) {
        let reason =
            error.as_ref().map_or(String::new(), |error| format!(" ({})", error.message()));
        let next = next.map_or("unknown".to_owned(), |next| next.to_string());
        message +=
            &format!("\n  {path}: next sequence number is {next}, expected {target}{reason}");
    }

    if lagging.len() > MAX_LISTED_ZNODES {
        message += &format!("\n  and {} more", lagging.len() - MAX_LISTED_ZNODES);
    }
    if lagging.iter().any(|lagging| lagging.error.is_none()) {
        message += "\n`import -f -s` restores them, which may take a long time";
    }
    Failure::new(message, EXIT_COUNTERS_BEHIND, Origin::Server)
}

/// The requests that import a znode.
enum Requests {
    Create(Pending),
    /// setData and setACL, each only if that part differs.
    Replace {
        data: Option<CallResult<Pending>>,
        acl: Option<CallResult<Pending>>,
        is_masked: bool,
    },
}

/// The third pass, which writes the znodes.
struct Importer<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    on_existing: OnExisting,
    keeps_acls: bool,
    /// Each znode's path on the server, its exported form, and its requests.
    in_flight: RequestWindow<(String, Node, Requests)>,
    report: Report<'a>,
}

impl Importer<'_> {
    /// Reads the export once more and writes it. `states` has the plan for each znode that is not
    /// ephemeral.
    fn import_all(&mut self, source: &Source<'_>, states: &[State]) -> Result<(), Failure> {
        let name = source.name;
        let progress = Progress::znodes("Importing", Some(source.count));
        let mut states = states.iter();
        let result = source.read(&mut |node| {
            progress.add(1);
            if !matches!(node.kind, Kind::Ephemeral(_)) {
                let changed = || Failure::refused(format!("{name} has changed during the import"));
                self.add(node, *states.next().ok_or_else(changed)?);
            }
            self.report.failure().map_or(Ok(()), |failure| Err(failure.clone()))
        });

        // Also after a failure, so that the report accounts for every request.
        self.await_all();
        result
    }

    /// Imports a znode, unless an earlier one turns out to have failed.
    fn add(&mut self, node: Node, state: State) {
        // A server closes the connection if a request exceeds `jute.maxbuffer`. All requests in
        // flight then fail with the same error, which hides the cause. So a large znode is sent
        // alone.
        let is_large = node.data.as_ref().is_some_and(|data| data.len() >= LARGE_REQUEST_BYTES);
        while self.in_flight.is_full() || (is_large && !self.in_flight.is_empty()) {
            self.await_oldest();
        }
        if self.report.failure().is_some() {
            return;
        }

        let path = target_path(self.root, &node);
        match state {
            State::Missing => self.create(path, node),
            State::Exists(comparison) => self.keep_or_replace(path, node, comparison),
        }
        if is_large {
            self.await_all();
        }
    }

    /// Requests the creation of a znode. The requests of a session are executed in order, so
    /// that parents exist before their children.
    fn create(&mut self, path: String, node: Node) {
        let (mode, ttl_ms) = match node.kind {
            Kind::Container => (CreateMode::CONTAINER, NO_TTL),
            Kind::Ttl(ttl_ms) => (CreateMode::PERSISTENT_WITH_TTL, ttl_ms),
            Kind::Persistent | Kind::Ephemeral(_) => (CreateMode::PERSISTENT, NO_TTL),
        };

        let sent = self.context.session.call_unchecked(&path, |zk| {
            zk.send_create(&path, node.data.as_deref(), &node.acl, mode, ttl_ms)
        });
        let bytes = node.data.as_ref().map_or(0, Vec::len);
        match sent {
            Ok(pending) => self.in_flight.push((path, node, Requests::Create(pending)), bytes),
            Err(error) => self.report.fail(&path, &node, "create", error, None),
        }
    }

    fn await_all(&mut self) {
        while !self.in_flight.is_empty() {
            self.await_oldest();
        }
    }

    fn await_oldest(&mut self) {
        match self.in_flight.pop() {
            None => {}
            Some((path, node, Requests::Create(pending))) => self.await_create(path, node, pending),
            Some((path, node, Requests::Replace { data, acl, is_masked })) => {
                let error_at = self.context.session.error_at(&path);
                let wait = |sent: CallResult<Pending>| sent?.wait().map(drop).map_err(&error_at);
                let data = data.map(wait);
                // If the server did mask the hashes, this client lacks ADMIN permission.
                let acl = acl.map(wait).filter(|result| {
                    !(is_masked && result.as_ref().is_err_and(|it| it.is(ErrorCode::NO_AUTH)))
                });

                // Another client has deleted the znode since the check.
                if data
                    .iter()
                    .chain(&acl)
                    .any(|it| it.as_ref().is_err_and(|it| it.is(ErrorCode::NO_NODE)))
                {
                    return self.create(path.clone(), node);
                }
                self.note_replacement(&path, &node, data, acl);
            }
        }
    }

    fn await_create(&mut self, path: String, node: Node, pending: Pending) {
        let result = pending.wait().map_err(self.context.session.error_at(&path));
        match result {
            Ok(_) => self.report.created += 1,
            // Another client has created it since the check.
            Err(error)
                if error.is(ErrorCode::NODE_EXISTS)
                    && self.on_existing != OnExisting::KeepIfSame =>
            {
                self.keep_or_replace(path, node, Comparison::UNKNOWN)
            }
            Err(error) => self.report.fail(&path, &node, "create", error, None),
        }
    }

    /// Requests the replacement of the parts that differ, if `-f` was given.
    fn keep_or_replace(&mut self, path: String, node: Node, comparison: Comparison) {
        // An ACL that differs only in masked hashes is set too, because an earlier `import -m` may
        // have stored the mask itself as the hash.
        let sets_acl = !self.keeps_acls && comparison.acl != AclMatch::Same;
        if self.on_existing != OnExisting::Replace || (comparison.is_same_data && !sets_acl) {
            return self.report.keep(&path);
        }

        let session = self.context.session;
        let value = node.data.as_deref();
        let data = (!comparison.is_same_data).then(|| {
            let wire = wire_text(&path);
            let set = Operation::SetData { path: &wire, data: value, version: ANY_VERSION };
            session.send(&set, &path)
        });
        let acl = sets_acl.then(|| session.request_set_acl(&path, &node.acl, ANY_VERSION));

        let bytes = value.map_or(0, <[u8]>::len);
        let is_masked = comparison.acl == AclMatch::Masked;
        self.in_flight.push((path, node, Requests::Replace { data, acl, is_masked }), bytes);
    }

    /// Counts a znode by the results of its setData and its setACL, where they were needed.
    fn note_replacement(
        &mut self,
        path: &str,
        node: &Node,
        data: Option<CallResult<()>>,
        acl: Option<CallResult<()>>,
    ) {
        let replaced_part = match (&data, &acl) {
            (None, None) => return self.report.keep(path),
            (Some(Ok(())), _) => Some("data"),
            (_, Some(Ok(()))) => Some("ACL"),
            _ => None,
        };
        self.report.replaced += u64::from(replaced_part.is_some());
        self.report.changed_acls += u64::from(matches!(acl, Some(Ok(()))));

        match (data, acl) {
            (Some(Err(error)), _) => self.report.fail(path, node, "setData", error, replaced_part),
            (_, Some(Err(error))) => self.report.fail(path, node, "setACL", error, replaced_part),
            _ => {}
        }
    }
}
