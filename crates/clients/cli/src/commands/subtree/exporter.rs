//! `export`, which reads a subtree with many requests in flight and writes a line for each znode.

use super::target::Target;
use super::{file_failure, quotas};
use crate::commands::sequences::children_created;
use crate::commands::window::RequestWindow;
use crate::commands::{Arguments, Context, walk};
use crate::formats::export::{self, Kind, Node, Trailer};
use crate::formats::failure::{CallError, Failure};
use crate::formats::text;
use crate::formats::{acl, path};
use crate::terminal::files::{self, Interruptible};
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_proto::ErrorCode;
use serde_json::json;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// Returns whether a Unix shell would read a word as an operator or a comment, not as a file.
fn is_unix_shell_syntax(word: &str) -> bool {
    ["#", "|", "&", ";", "<", ">", "1>", "2>"].iter().any(|start| word.starts_with(start))
}

pub(crate) fn export(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let root = arguments.operand(1);
    path::validate(root, false).map_err(CallError::Path)?;

    let file = arguments.parsed.operands.get(2).filter(|file| *file != "-");
    if let Some(file) = file.filter(|file| is_unix_shell_syntax(file)) {
        return Err(Failure::refused(format!(
            "Nothing was exported: this shell has no redirections, pipes or comments. Name only \
             the file, or write ./{file} for a file of that name"
        )));
    }
    let name = file.map_or("standard output", String::as_str);
    let (mut out, target) = match file {
        Some(file) => {
            let (out, target) = Target::create(Path::new(file))
                .map_err(|error| file_failure("write", name, &error))?;
            (Box::new(BufWriter::new(Interruptible::new(out))) as Box<dyn Write>, Some(target))
        }
        None => (Box::new(ConsoleWriter(context)) as Box<dyn Write>, None),
    };
    context.session.summarize_changes(match &target {
        Some(target) if target.is_atomic() => format!("Nothing was written to {name}"),
        _ => format!("The export to {name} is incomplete"),
    });

    let mut exporter = Exporter {
        context,
        root,
        with_ephemerals: arguments.parsed.has("e"),
        accepts_masked: arguments.parsed.has("m"),
        in_flight: RequestWindow::for_reads(),
        count: 0,
        out: &mut *out,
        name,
    };
    exporter.write_line(export::header(&context.target.server_path(root)))?;

    let progress = match file {
        Some(_) => Progress::znodes("Exporting", None),
        None => context.progress_beside_output("Exporting"),
    };
    // Below a chroot, a znode named `zookeeper` belongs to the application.
    let has_chroot = context.target.server_path("/") != "/";
    walk::visit(context.session, root, walk::Leaves::Skip, &mut |path| {
        progress.add(1);
        let is_omitted = !has_chroot && export::is_system_znode(root, path);
        if is_omitted { Ok(()) } else { exporter.request_znode(path) }
    })?;
    while !exporter.in_flight.is_empty() {
        exporter.await_oldest()?;
    }

    let count = exporter.count;
    let trailer = Trailer { is_complete: true, quotas: quotas::read(context, root)? };
    exporter.write_line(trailer.line(count))?;
    out.flush()
        .and_then(|()| target.map_or_else(files::sync_stdout, Target::keep))
        .map_err(|error| file_failure("write", name, &error))?;
    drop(progress);

    context.session.summarize_changes(format!("The export to {name} is complete"));
    if let Some(name) = file {
        context.print_result(
            || format!("Exported {count} znodes of {root} to {name}"),
            || json!({"exported": count, "path": root, "file": name}),
        );
    }
    Ok(())
}

/// Adapts the console's standard output to `Write`.
struct ConsoleWriter<'a>(&'a Context<'a>);

impl Write for ConsoleWriter<'_> {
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
    /// Whether `-m` allows ACLs whose password hashes the server has masked.
    accepts_masked: bool,
    /// Each znode's path, and its getData and getACL requests.
    in_flight: RequestWindow<(String, Pending, Pending)>,
    /// The number of znodes written so far.
    count: u64,
    out: &'a mut dyn Write,
    /// The name of the output, for messages.
    name: &'a str,
}

impl Exporter<'_> {
    fn request_znode(&mut self, path: &str) -> Result<(), Failure> {
        while self.in_flight.is_full() {
            self.await_oldest()?;
        }

        let wire = wire_text(path);
        let data =
            self.context.session.send(&Operation::GetData { path: &wire, watch: None }, path)?;
        let acl = self.context.session.send(&Operation::GetAcl { path: &wire }, path)?;
        self.in_flight.push((path.to_owned(), data, acl), 0);
        Ok(())
    }

    /// Waits for the oldest znode in flight, and writes it.
    fn await_oldest(&mut self) -> Result<(), Failure> {
        let Some((path, data, acl)) = self.in_flight.pop() else { return Ok(()) };
        let error_at = self.context.session.error_at(&path);
        let (data, acl) = match (data.wait().map_err(&error_at), acl.wait().map_err(&error_at)) {
            // The znode was deleted meanwhile.
            (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            (data, acl) => (data?, acl?),
        };
        self.in_flight.note_reply(data.len());

        let malformed = |_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.clone()));
        let (data, stat) = reply::data(&data).map_err(malformed)?;
        let (entries, _) = acl::decode(&acl).map_err(&error_at)?;
        let kind = Kind::of(&stat);
        if matches!(kind, Kind::Ephemeral(_)) && !self.with_ephemerals {
            return Ok(());
        }

        let next_sequence = u32::try_from(children_created(&stat)).unwrap_or(0);
        let node = Node {
            path: export::relative(self.root, &path).to_owned(),
            data: data.map(<[u8]>::to_vec),
            acl: entries,
            kind,
            next_sequence,
        };

        if let Some(id) = node.masked_id()
            && !self.accepts_masked
        {
            return Err(Failure::refused(text::escape_controls(&format!(
                "The ACL of {path} has digest:{id}. The server masks hashes for clients without \
                 ADMIN permission, and importing this ACL would lock that user out. Authenticate \
                 with `addauth` before `export`, or accept such ACLs with `export -m`"
            ))));
        }

        self.count += 1;
        self.write_line(node.line())
    }

    /// Writes a line and its newline in one call, so that the console cannot print a watch event
    /// between them.
    fn write_line(&mut self, mut line: String) -> Result<(), Failure> {
        interrupt::check()?;
        line.push('\n');
        self.out
            .write_all(line.as_bytes())
            .map_err(|error| file_failure("write", self.name, &error))
    }
}
