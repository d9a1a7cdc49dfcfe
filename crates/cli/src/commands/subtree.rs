//! Commands for subtrees that Java's zkCli does not have: `tree`, `export` and `import`.
//!
//! An export is no snapshot: it may contain changes that clients make meanwhile. [`mod@export`]
//! describes the file, [`sequences`] restores the counters of sequential znodes, [`dry_run`] tells
//! what an import would do, and [`keeper`] deals with the znodes of ClickHouse Keeper.

mod dry_run;
mod keeper;

use super::export_file;
use super::sequences::{self, Behind, Sequences, children_ever};
use super::{Arguments, Context, walk};
use crate::export::{self, Kind, Node};
use crate::failure::{CallError, Failure, LARGE_BYTES};
use crate::{path, text};
use oxkeeper_driver::client::{CreateMode, Operation, reply, wire_text};
use oxkeeper_driver::{Acl, Pending};
use oxkeeper_java_text::system_text;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;
use serde_json::json;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

/// Number of znodes with requests in flight.
const WINDOW: usize = 256;
/// Exit code of an import that could not restore all counters of sequential znodes.
const EXIT_NUMBERS_BEGIN_ANEW: u8 = 3;
/// Number of parents to name in the message about them.
const MOST_NAMED: usize = 20;

pub(super) fn tree(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let root = arguments.operand(1);
    let depth: usize = arguments
        .given
        .value("d")
        .map_or(Ok(usize::MAX), |depth| text::java_number(depth, 10))
        .map_err(|_| Failure::refused("-d argument must be a number"))?;
    let mut count = 0u64;
    walk::depth_first(context.session, root, depth, &mut |branch| {
        count += 1;
        let stat = if arguments.given.has("s") {
            context.session.call(&branch.path, |zk| zk.exists(&branch.path, false))?
        } else {
            None
        };
        let text = || {
            let mut line = String::new();
            if let Some((is_last, above)) = branch.is_last.split_last() {
                above.iter().for_each(|is_last| line += if *is_last { "    " } else { "│   " });
                line += if *is_last { "└── " } else { "├── " };
            }
            line += &text::harmless(&branch.name);
            if let Some(stat) = &stat {
                line += &format!(
                    "  ({} bytes, version {}{})",
                    stat.data_length,
                    stat.version,
                    owner_text(stat)
                );
            }
            line
        };
        context.say(text, || {
            context
                .object(json!({"path": branch.path, "depth": branch.is_last.len()}), stat.as_ref())
        });
        Ok(())
    })?;
    if !context.console.is_json {
        context.console.line(&format!("{count} znode{}", if count == 1 { "" } else { "s" }));
    }
    Ok(())
}

fn owner_text(stat: &Stat) -> String {
    match Kind::of(stat.ephemeral_owner) {
        Kind::Persistent => String::new(),
        Kind::Container => ", container".to_owned(),
        Kind::Ttl(ttl_ms) => format!(", ttl {ttl_ms} ms"),
        Kind::Ephemeral(session) => format!(", ephemeral of {session:#x}"),
    }
}

pub(super) fn export(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let root = arguments.operand(1);
    path::validate(root, false).map_err(CallError::Path)?;
    let file = arguments.given.operands.get(2);
    let name = file.map_or("standard output", String::as_str);
    let (mut out, target) = match file {
        Some(file) => {
            let (out, target) =
                Target::create(Path::new(file)).map_err(|error| cannot("write", name, &error))?;
            (Box::new(BufWriter::new(out)) as Box<dyn Write>, Some(target))
        }
        None => (Box::new(Lines(context)) as Box<dyn Write>, None),
    };
    let mut exporter = Exporter {
        context,
        root,
        with_ephemerals: arguments.given.has("e"),
        accepts_masked: arguments.given.has("m"),
        in_flight: VecDeque::new(),
        count: 0,
        out: &mut *out,
        name,
    };
    exporter.line(export::header(root))?;
    walk::visit(context.session, root, false, &mut |path| {
        if export::is_left_out(root, path) { Ok(()) } else { exporter.ask(path) }
    })?;
    while !exporter.in_flight.is_empty() {
        exporter.take()?;
    }
    let count = exporter.count;
    exporter.line(export::end(count))?;
    out.flush()
        .and_then(|()| target.map_or(Ok(()), Target::keep))
        .map_err(|error| cannot("write", name, &error))?;
    if let Some(name) = file {
        context.say(
            || format!("Exported {count} znodes of {root} to {name}"),
            || json!({"exported": count, "path": root, "file": name}),
        );
    }
    Ok(())
}

/// The file of an export. An existing file is replaced only when the new one is complete.
struct Target {
    file: File,
    /// Temporary and final name; `None` if the file is written in place, such as a pipe.
    renamed: Option<(PathBuf, PathBuf)>,
}

impl Target {
    fn create(name: &Path) -> io::Result<(File, Self)> {
        let earlier = fs::metadata(name).ok();
        if earlier.as_ref().is_none_or(fs::Metadata::is_file) {
            // Replace the target of a symbolic link, not the link.
            let place = fs::canonicalize(name).unwrap_or_else(|_| name.to_owned());
            let mut temporary = place.clone().into_os_string();
            temporary.push(".unfinished");
            // The directory may not be writable, even if the file is.
            if let Ok(file) = File::create(&temporary) {
                if let Some(earlier) = earlier {
                    file.set_permissions(earlier.permissions())?;
                }
                return Ok((
                    file.try_clone()?,
                    Self { file, renamed: Some((temporary.into(), place)) },
                ));
            }
        }
        let file = File::create(name)?;
        Ok((file.try_clone()?, Self { file, renamed: None }))
    }

    fn keep(mut self) -> io::Result<()> {
        let Some((temporary, place)) = self.renamed.take() else { return Ok(()) };
        self.file.sync_all()?;
        fs::rename(temporary, place)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some((temporary, _)) = &self.renamed {
            let _ = fs::remove_file(temporary);
        }
    }
}

/// Writes to the console.
struct Lines<'a>(&'a Context<'a>);

impl Write for Lines<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.console.bytes(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.console.flush();
        Ok(())
    }
}

struct Exporter<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    with_ephemerals: bool,
    accepts_masked: bool,
    in_flight: VecDeque<(String, Pending, Pending)>,
    count: u64,
    out: &'a mut dyn Write,
    name: &'a str,
}

impl Exporter<'_> {
    fn ask(&mut self, path: &str) -> Result<(), Failure> {
        if self.in_flight.len() == WINDOW {
            self.take()?;
        }
        let wire = wire_text(path);
        let data =
            self.context.session.send(&Operation::GetData { path: &wire, watch: None }, path)?;
        let acl = self.context.session.send(&Operation::GetAcl { path: &wire }, path)?;
        self.in_flight.push_back((path.to_owned(), data, acl));
        Ok(())
    }

    fn take(&mut self) -> Result<(), Failure> {
        let Some((path, data, acl)) = self.in_flight.pop_front() else { return Ok(()) };
        let at = self.context.session.at(&path);
        let (data, acl) = match (data.wait().map_err(&at), acl.wait().map_err(&at)) {
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            (data, acl) => (data?, acl?),
        };
        let broken = |_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.clone()));
        let (data, stat) = reply::data(&data).map_err(broken)?;
        let (entries, _) = reply::acl(&acl).map_err(broken)?;
        let kind = Kind::of(stat.ephemeral_owner);
        if matches!(kind, Kind::Ephemeral(_)) && !self.with_ephemerals {
            return Ok(());
        }
        let entries: Vec<Acl> = entries
            .iter()
            .map(|entry| Acl {
                perms: entry.perms,
                scheme: text::data(entry.scheme).into_owned(),
                id: text::data(entry.id).into_owned(),
            })
            .collect();
        let next_sequence = u32::try_from(children_ever(&stat)).unwrap_or(0);
        let node = Node {
            path: export::relative(self.root, &path).to_owned(),
            data: data.map(<[u8]>::to_vec),
            acl: entries,
            kind,
            next_sequence,
        };
        if let Some(id) = node.masked_id().filter(|_| !self.accepts_masked) {
            return Err(Failure::refused(text::harmless(&format!(
                "The ACL of {path} has digest:{id}. The server masks hashes for clients without \
                 the permission ADMIN, and an import of this ACL would lock that user out. Log in \
                 with `addauth` before `export`, or accept such ACLs with `export -m`"
            ))));
        }
        self.count += 1;
        self.line(node.line())
    }

    /// Writes a line with one call, so that no event comes in between on the console.
    fn line(&mut self, mut line: String) -> Result<(), Failure> {
        line.push('\n');
        self.out.write_all(line.as_bytes()).map_err(|error| cannot("write", self.name, &error))
    }
}

fn cannot(what: &str, file: &str, error: &io::Error) -> Failure {
    Failure::refused(format!("Cannot {what} {file}: {}", system_text(error)))
}

pub(super) fn import(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let (name, root) = (arguments.operand(1), arguments.operand(2));
    path::validate(root, false).map_err(CallError::Path)?;
    let accepts_masked = arguments.given.has("m") || arguments.given.has("n");
    let check = |node: &Node| if accepts_masked { Ok(()) } else { refuse_masked(name, node) };
    if name != "-" {
        // Read the whole file first, so that nothing is imported from a damaged one.
        read_nodes(name, |node| check(&node))?;
    }
    let most = if arguments.given.has("s") { u64::MAX } else { sequences::MOST_CHILDREN };
    let (replaces, keeps_acl) = (arguments.given.has("f"), !arguments.given.has("n"));
    let mut filter = keeper::KeeperFilter::new(context, root, arguments.has_switch("skip-keeper"))?;
    let mut read_admitted = |add: &mut dyn FnMut(Node) -> Result<(), Failure>| {
        let admit = |node| {
            if filter.admits(&node) { check(&node).and_then(|()| add(node)) } else { Ok(()) }
        };
        read_nodes(name, admit).map(|()| filter.report())
    };
    if arguments.has_switch("dry-run") {
        let mut plan = dry_run::Plan::new(context, root, replaces, keeps_acl)?;
        read_admitted(&mut |node| plan.add(node))?;
        return plan.finish(most);
    }
    let mut importer = Importer {
        context,
        root,
        replaces,
        keeps_acl,
        in_flight: VecDeque::new(),
        outcome: Outcome::default(),
        sequences: Sequences::default(),
    };
    read_admitted(&mut |node| importer.add(node))?;
    importer.take_all()?;
    let Outcome { created, replaced, skipped } = importer.outcome;
    let behind = importer.sequences.restore(context, most)?;
    let paths: Vec<&str> = behind.iter().map(|behind| behind.path.as_str()).collect();
    context.say(
        || format!("Imported {created} znodes into {root}, replaced {replaced}, left out {skipped} ephemeral ones"),
        || json!({"path": root, "created": created, "replaced": replaced, "skipped": skipped, "sequencesBehind": paths}),
    );
    if behind.is_empty() { Ok(()) } else { Err(numbers_begin_anew(&behind)) }
}

/// Returns the path that an exported znode gets.
fn target(root: &str, node: &Node) -> String {
    match (root, node.path.as_str()) {
        (root, "") => root.to_owned(),
        ("/", below) => below.to_owned(),
        (root, below) => format!("{root}{below}"),
    }
}

/// Refuses an ACL that would lock out a user. Exports of Oxkeeper 0.1.0 may have them.
fn refuse_masked(name: &str, node: &Node) -> Result<(), Failure> {
    match node.masked_id() {
        Some(id) if !matches!(node.kind, Kind::Ephemeral(_)) => Err(Failure::refused(format!(
            "{name}: the ACL of \"{}\" has digest:{id}, whose hash was masked in the export, so \
             that no password matches it. Export again with the permission ADMIN, open all znodes \
             with `import -n`, or accept such ACLs with `import -m`",
            node.path
        ))),
        _ => Ok(()),
    }
}

fn numbers_begin_anew(behind: &[Behind]) -> Failure {
    let mut message =
        "All znodes are there, but sequence numbers begin anew below these:".to_owned();
    for Behind { path, next, wanted, error } in behind.iter().take(MOST_NAMED) {
        let reason =
            error.as_ref().map_or(String::new(), |error| format!(" ({})", error.message()));
        message += &format!("\n  {path}: the next one is {next}, and would be {wanted}{reason}");
    }
    if behind.len() > MOST_NAMED {
        message += &format!("\n  and {} more", behind.len() - MOST_NAMED);
    }
    if behind.iter().any(|behind| behind.error.is_none()) {
        message += "\n`import -f -s` carries them on, however long that takes";
    }
    Failure::Refused { message, exit_code: EXIT_NUMBERS_BEGIN_ANEW, error: None }
}

/// Reads an export, and passes on its znodes in order.
fn read_nodes(name: &str, each: impl FnMut(Node) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut outcome = match name {
        "-" => export_file::read_nodes(name, io::stdin(), each),
        _ => export_file::read_nodes(
            name,
            File::open(name).map_err(|error| cannot("read", name, &error))?,
            each,
        ),
    };
    // Messages quote the file.
    if let Err(Failure::Refused { message, .. } | Failure::Uncaught(message)) = &mut outcome {
        *message = text::harmless(message);
    }
    outcome
}

#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    created: u64,
    replaced: u64,
    skipped: u64,
}

struct Importer<'a> {
    context: &'a Context<'a>,
    root: &'a str,
    replaces: bool,
    keeps_acl: bool,
    in_flight: VecDeque<(String, Node, Pending)>,
    outcome: Outcome,
    sequences: Sequences,
}

impl Importer<'_> {
    /// Imports a znode. A large one is sent alone: a server closes the connection at a request that
    /// is too long for it, and all requests in flight then fail alike.
    fn add(&mut self, node: Node) -> Result<(), Failure> {
        let bytes = node.data.as_ref().map_or(0, Vec::len);
        if bytes < LARGE_BYTES {
            return self.node(node);
        }
        self.take_all()?;
        let done = self.node(node).and_then(|()| self.take_all());
        done.map_err(|failure| failure.explained_by_length(bytes))
    }

    fn take_all(&mut self) -> Result<(), Failure> {
        while !self.in_flight.is_empty() {
            self.take()?;
        }
        Ok(())
    }

    /// Requests the creation of a znode. The requests of a session are carried out in order, so
    /// that parents exist before their children.
    fn node(&mut self, node: Node) -> Result<(), Failure> {
        if self.in_flight.len() == WINDOW {
            self.take()?;
        }
        let (mode, ttl_ms) = match node.kind {
            Kind::Persistent => (CreateMode::PERSISTENT, -1),
            Kind::Container => (CreateMode::CONTAINER, -1),
            Kind::Ttl(ttl_ms) => (CreateMode::PERSISTENT_WITH_TTL, ttl_ms),
            Kind::Ephemeral(_) => {
                self.outcome.skipped += 1;
                return Ok(());
            }
        };
        let path = target(self.root, &node);
        self.sequences.note(&path, node.next_sequence);
        // The root always exists.
        if path == "/" {
            return if self.replaces { self.replace(&path, &node) } else { Ok(()) };
        }
        let acl = self.acl(&node);
        let pending = self.context.session.call_unchecked(&path, |zk| {
            zk.send_create(&path, node.data.as_deref(), &acl, mode, ttl_ms)
        })?;
        self.in_flight.push_back((path, node, pending));
        Ok(())
    }

    fn acl(&self, node: &Node) -> Vec<Acl> {
        if self.keeps_acl { node.acl.clone() } else { Acl::open() }
    }

    fn take(&mut self) -> Result<(), Failure> {
        let Some((path, node, pending)) = self.in_flight.pop_front() else { return Ok(()) };
        match pending.wait() {
            Ok(_) => self.outcome.created += 1,
            Err(error) if error.code() == ErrorCode::NODE_EXISTS && self.replaces => {
                self.replace(&path, &node)?
            }
            Err(error) => return Err(self.context.session.at(&path)(error).into()),
        }
        Ok(())
    }

    fn replace(&mut self, path: &str, node: &Node) -> Result<(), Failure> {
        self.context
            .session
            .call(path, |zk| zk.set(path, Some(node.data.as_deref().unwrap_or_default()), -1))?;
        self.context.session.set_acl(path, &self.acl(node), -1)?;
        self.outcome.replaced += 1;
        Ok(())
    }
}
