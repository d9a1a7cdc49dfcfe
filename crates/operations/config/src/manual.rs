//! Renders `docs/reference/configuration.md` from the table of options.

use std::fmt::{self, Write as _};

use crate::four_letter::Command;
use crate::rows::SECTIONS;
use crate::table::{self, OptionRow, Scope, Status};
use crate::value::{Kind, range};

const HEAD: &str = "\
# Configuration

Oxkeeper reads ZooKeeper's `zoo.cfg` and system properties, with the defaults of ZooKeeper 3.9.
A standalone server needs two lines:

```properties
dataDir=/var/lib/zookeeper
clientPort=2181
```

A member of an ensemble also needs its server ID in the file `myid` in `dataDir`, and these options:

```properties
initLimit=10
syncLimit=5
server.1=zk1.example.org:2888:3888
server.2=zk2.example.org:2888:3888
server.3=zk3.example.org:2888:3888
```
";

const SYNTAX_TITLE: &str = "How to set an option";
const SYNTAX: &str = "\
`zoo.cfg` has the format of `java.util.Properties`: ISO-8859-1, `key=value`, and comments that
begin with `#` or `!`. A `\\` at the end of a line continues it. If a key is repeated, the last
value wins.

A property is given as `-Dname=value`, on the command line or in the environment variables
`SERVER_JVMFLAGS` and `JVMFLAGS`. Both may name `@file` argument files. Other JVM flags are ignored.
As in ZooKeeper, `JAVA_TOOL_OPTIONS` and `JDK_JAVA_OPTIONS` supply defaults, and `_JAVA_OPTIONS` overrides.
These three are split as in the JVM: quotes group, and a backslash is an ordinary character. `SERVER_JVMFLAGS` and
`JVMFLAGS` have the quotes and escapes of a shell, except that a backslash before a letter stays.

Set an option in `zoo.cfg`, or as `-Dzookeeper.<name>=value`. As in ZooKeeper, `zoo.cfg` wins. The
exceptions are marked:

- *File only*: the option works only in `zoo.cfg`.
- *Only `-D<name>`*: it works only as that property, without `zookeeper.`. As in ZooKeeper, it has no effect in `zoo.cfg`.
- *Also `-D<name>`*: that property works too, and both other forms override it.

Unless an integer is marked as decimal, it may also be hexadecimal (`0x...`), or octal with a leading `0`.

A standalone server ignores the options marked *Ensemble only*, as in ZooKeeper.

Without any configuration, the server runs standalone on port 2181 with its data in `./data`, and
listens on loopback only. `oxkeeper 2181 ./data` listens on all addresses. Without a configuration,
`tickTime` is 2000 ms, as in ZooKeeper's sample file. In a `zoo.cfg` the default is 3000 ms.

Mistakes are handled as follows:

- A value that ZooKeeper rejects stops the server with exit code 2. The message names the file, the line
  and the allowed values.
- A value that ZooKeeper silently reads as something else is read the same way, with a warning. For
  example, `skipACL=true` means `no`, because only `yes` enables it.
- A trailing ` # comment` after a number or a boolean is ignored with a warning; ZooKeeper rejects it.
- After a path, ZooKeeper treats such a comment as part of the path. Oxkeeper ignores the comment if
  only the shorter path exists, or if only that directory contains `version-2` or `myid`. If both
  directories do, it uses the longer path and warns about the other.
- A non-ASCII path is decoded as ISO-8859-1, as in ZooKeeper, unless only its UTF-8 reading names a
  directory with `version-2` or `myid`. Either case causes a warning: write such paths with `\\uXXXX`.
- An unknown name causes a warning that suggests the option that was probably meant.
";

/// Introduces the `ssl.quorum.*` options that are listed by name only, because their table rows
/// would repeat those of `ssl.*`.
const COUNTERPARTS: &str = "\
The following are set separately, but have the same meaning, values and defaults as their `ssl.`
counterparts [for clients](#tls-for-clients):";

const COMMANDS_TITLE: &str = "Four-letter commands";
const COMMANDS: &str = "\
`4lw.commands.whitelist` lists the enabled four-letter commands. Send one to the client port:
`echo srvr | nc localhost 2181`.

| Command | Response |
|---|---|";

/// A section at the end of the page. It collects the options with one status, such as
/// "unsupported", from all other sections.
struct Appendix {
    title: &'static str,
    introduction: &'static str,
    /// Selects the options of this section by their status.
    includes: fn(Status) -> bool,
    /// Renders the selected options.
    write: fn(&mut String, &[&OptionRow]) -> fmt::Result,
}

const APPENDICES: [Appendix; 3] = [
    Appendix {
        title: "Unsupported security options",
        introduction: "If one of these is enabled, the server exits with code 2 rather than run \
                       without the requested security setting. Those for the client port apply \
                       only if a client port accepts TLS.",
        includes: |status| matches!(status, Status::UnsupportedSecurity(_)),
        write: write_table,
    },
    Appendix {
        title: "Other unsupported options",
        introduction: "Each one that is set causes a warning at startup, and the server runs \
                       without it. Oxkeeper cannot load Java classes.",
        includes: |status| matches!(status, Status::Unsupported(_)),
        write: write_table,
    },
    Appendix {
        title: "Options without effect",
        introduction: "These are accepted, but control parts of the Java implementation that \
                       Oxkeeper does not have. They are grouped by the reason, and listed with \
                       their default, their values and what they do in ZooKeeper.",
        includes: |status| matches!(status, Status::Ignored(_)),
        write: write_by_reason,
    },
];

/// Returns the text of `docs/reference/configuration.md`.
#[must_use]
pub fn render_markdown() -> String {
    let mut page = String::new();
    write_page(&mut page).expect("writing to a string cannot fail");
    page
}

fn write_page(page: &mut String) -> fmt::Result {
    let is_supported = |row: &&OptionRow| reason(row.status).is_none();
    let sections =
        || SECTIONS.iter().filter(|section| section.rows.iter().any(|row| is_supported(&row)));

    writeln!(page, "{HEAD}")?;
    let mut titles: Vec<&str> = sections().map(|section| section.title).collect();
    // The syntax section is written after the first section, see below.
    titles.insert(1, SYNTAX_TITLE);
    titles.push(COMMANDS_TITLE);
    titles.extend(APPENDICES.iter().map(|appendix| appendix.title));
    for title in titles {
        writeln!(page, "- [{title}](#{})", title.to_lowercase().replace(' ', "-"))?;
    }

    for (index, section) in sections().enumerate() {
        write_section(page, section.title, section.introduction)?;
        let rows: Vec<_> = section.rows.iter().filter(is_supported).collect();
        write_table(page, &rows)?;
        // The common options come before the details of the syntax.
        if index == 0 {
            write_section(page, SYNTAX_TITLE, SYNTAX.trim_end())?;
        }
    }

    write_section(page, COMMANDS_TITLE, COMMANDS)?;
    for command in Command::ALL {
        writeln!(page, "| `{}` | {} |", command.name(), command.description())?;
    }

    for Appendix { title, introduction, includes, write } in APPENDICES {
        write_section(page, title, introduction)?;
        let rows: Vec<_> = table::rows().filter(|row| includes(row.status)).collect();
        write(page, &rows)?;
    }
    Ok(())
}

fn write_section(page: &mut String, title: &str, text: &str) -> fmt::Result {
    writeln!(page, "\n## {title}\n\n{text}")
}

fn write_table(page: &mut String, rows: &[&OptionRow]) -> fmt::Result {
    writeln!(page, "\n| Option | Default | Effect | Values |\n|---|---|---|---|")?;
    let mut counterparts = Vec::new();
    for row in rows {
        if repeats_client_option(row) {
            counterparts.push(format!("`{}`", row.name));
        } else {
            writeln!(page, "| `{}` | {} |", row.name, cells(row))?;
        }
    }

    if !counterparts.is_empty() {
        writeln!(page, "\n{COUNTERPARTS}\n{}.", counterparts.join(",\n"))?;
    }
    Ok(())
}

/// Returns whether the row of `ssl.quorum.X` would read exactly like that of `ssl.X`.
fn repeats_client_option(row: &OptionRow) -> bool {
    let Some(suffix) = row.name.strip_prefix("ssl.quorum.") else { return false };
    table::find(&format!("ssl.{suffix}")).is_some_and(|client| cells(client) == cells(row))
}

/// Returns the Markdown for the columns Default, Effect and Values of an option's table row.
fn cells(row: &OptionRow) -> String {
    let default = row.listed_default().map_or_else(String::new, |default| format!("`{default}`"));
    let effect = row.effect.replace('|', "\\|");
    let note = match row.status {
        Status::EnsembleOnly(_) => Some("Ensemble only."),
        status => reason(status),
    };
    let note = note.map_or_else(String::new, |note| format!(" *{note}*"));
    format!("{default} | {effect}{note}{} | {}", scope_note(row), values(row))
}

/// Writes a nested list: each reason for ignoring options, and below it the options that have this
/// reason.
fn write_by_reason(page: &mut String, rows: &[&OptionRow]) -> fmt::Result {
    let mut rows = rows.to_vec();
    writeln!(page)?;
    // Each round takes the reason of the first remaining row, and removes all rows that share it.
    while let Some(shared) = rows.first().and_then(|row| reason(row.status)) {
        writeln!(page, "- {shared}")?;
        for row in rows.extract_if(.., |row| reason(row.status) == Some(shared)) {
            let OptionRow { name, default, effect, .. } = row;
            let equals = if default.is_empty() { "" } else { "=" };
            let values = values(row);
            let scope = scope_note(row);
            writeln!(page, "  - `{name}{equals}{default}` ({values}): {effect}{scope}")?;
        }
    }
    Ok(())
}

fn scope_note(row: &OptionRow) -> String {
    match row.scope {
        Scope::FileOrProperty => String::new(),
        Scope::File => " *File only.*".to_owned(),
        Scope::FileOrEitherProperty => format!(" *Also `-D{}`.*", row.name),
        Scope::BareProperty => format!(" *Only `-D{}`.*", row.name),
    }
}

/// Describes the allowed values of an option, with their unit.
fn values(row: &OptionRow) -> String {
    let allowed = match row.kind {
        Kind::JavaInt { min, max } => format!("integer{}", range(min, max)),
        // This description names its units already.
        Kind::HoursOrDuration => {
            return row.kind.describe_allowed().replace("an integer", "a decimal integer");
        }
        kind => kind.describe_allowed().replace("integer", "decimal integer"),
    };
    if row.unit.is_empty() { allowed } else { format!("{allowed}; {}", row.unit) }
}

/// Returns why an option is not supported; `None` if it is.
fn reason(status: Status) -> Option<&'static str> {
    match status {
        Status::Supported(_) | Status::EnsembleOnly(_) => None,
        Status::Unsupported(explanation)
        | Status::UnsupportedSecurity(explanation)
        | Status::Ignored(explanation) => Some(explanation),
    }
}
