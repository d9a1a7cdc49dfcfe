//! The table of options: a row for each zoo.cfg key and each property of ZooKeeper 3.9.
//!
//! The rows set the fields of the configuration, and make the manual (`docs/configuration.md`, see
//! [`render_markdown`]). Defaults are those of Java 3.9.5 unless the row says otherwise.

use std::fmt::Write as _;

use super::rows::ROWS;
use super::value::{Kind, Value};
use super::{MemberOptions, ServerConfig};
use crate::four_letter::Command;

/// One option.
#[derive(Debug, Clone, Copy)]
pub struct OptionRow {
    /// The key in zoo.cfg, or the name of a property without `zookeeper.`. A final `*` stands for
    /// any ending.
    pub name: &'static str,
    /// Where it may be set.
    pub place: Place,
    /// The kind of its value.
    pub kind: Kind,
    /// The default, as one would write it; empty if there is none.
    pub default: &'static str,
    /// The unit of its value, if it has one.
    pub unit: &'static str,
    /// Its effect in one line.
    pub effect: &'static str,
    /// Whether this version supports it.
    pub status: Status,
}

/// Where an option may be set. A zoo.cfg key that is no option of its own there becomes the
/// property `zookeeper.<key>`, and overrides one given with `-D`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// zoo.cfg only.
    File,
    /// zoo.cfg, or `-Dzookeeper.<name>`.
    FileOrProperty,
    /// zoo.cfg, `-Dzookeeper.<name>`, or the older `-D<name>`; the first two win.
    FileOrEitherProperty,
    /// `-D<name>` only. In zoo.cfg it would become `zookeeper.<name>`, which has no effect.
    BareProperty,
}

/// Sets the field of an option.
pub type Setter<T> = fn(&mut T, &Value);

/// For options that [`super::load`] sets itself, since they depend on other options, files or host
/// names.
pub(super) fn in_build<T>(_: &mut T, _: &Value) {}

/// Whether this version supports an option.
#[derive(Debug, Clone, Copy)]
pub enum Status {
    /// Yes.
    Supported(Setter<ServerConfig>),
    /// Yes, on a member of an ensemble. A standalone server ignores it, as in Java.
    EnsembleOnly(Setter<MemberOptions>),
    /// No. Setting it causes a warning with this text.
    KnownNotYet(&'static str),
    /// No, and it asks for protection. The server does not start with it.
    Protective(&'static str),
    /// It has no effect here, for this reason.
    Ignored(&'static str),
}

impl OptionRow {
    /// Whether this is the row of an option, by its name in zoo.cfg.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(beginning) => name.len() > beginning.len() && name.starts_with(beginning),
            None => name == self.name,
        }
    }
}

/// Returns all rows, in the order of the manual.
pub fn rows() -> impl Iterator<Item = &'static OptionRow> {
    ROWS.iter().copied().flatten()
}

/// Returns the row of an option, by its name in zoo.cfg. A complete name counts before a pattern.
#[must_use]
pub fn find(name: &str) -> Option<&'static OptionRow> {
    rows().find(|row| row.name == name).or_else(|| rows().find(|row| row.matches(name)))
}

/// Titles in the administrator's guide that look like options, and the options that they describe.
const GUIDE_TITLES: &[(&str, &str)] = &[
    ("advancedFlowControlEnabled", "netty.advancedFlowControl.enabled"),
    ("connectionDecreaseRatio", "connection_throttle_decrease_ratio"),
    ("connectionDropDecrease", "connection_throttle_drop_decrease"),
    ("connectionDropIncrease", "connection_throttle_drop_increase"),
    ("connectionFreezeTime", "connection_throttle_freeze_time"),
    ("connectionMaxTokens", "connection_throttle_tokens"),
    ("connectionTokenFillCount", "connection_throttle_fill_count"),
    ("connectionTokenFillTime", "connection_throttle_fill_time"),
    ("maxConcurrentDiffSyncs", "leader.maxConcurrentDiffSyncs"),
    ("maxConcurrentSnapSyncs", "leader.maxConcurrentSnapSyncs"),
    ("maxTimeToWaitForEpoch", "leader.maxTimeToWaitForEpoch"),
    ("outstandingHandshake.limit", "netty.server.outstandingHandshake.limit"),
    ("requestStaleConnectionCheck", "request_stale_connection_check"),
    ("requestStaleLatencyCheck", "request_stale_latency_check"),
    ("requestThrottleDropStale", "request_throttle_drop_stale"),
    ("requestThrottleLimit", "request_throttle_max_requests"),
    ("requestThrottleStallTime", "request_throttle_stall_time"),
    ("throttledOpWaitTime", "throttled_op_wait_time"),
];

/// Returns the option that a wrong name probably stands for: by a title of the guide, or by the
/// nearest name.
#[must_use]
pub fn nearest(name: &str) -> Option<&'static str> {
    if let Some((_, meant)) =
        GUIDE_TITLES.iter().find(|(title, _)| title.eq_ignore_ascii_case(name))
    {
        return Some(meant);
    }
    nearest_of(name, rows().map(|row| row.name).filter(|name| !name.ends_with('*')))
}

/// Returns the known name that is nearest to a wrong one, unless the distance is too large.
#[must_use]
pub fn nearest_of(name: &str, known: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    let length = name.chars().count();
    let allowed = (length / 4).clamp(1, 4);
    let letters = |name: &str| {
        let mut letters: Vec<char> = name.to_ascii_lowercase().chars().collect();
        letters.sort_unstable();
        letters
    };
    known
        // The distance is at least the difference of the lengths, which is much cheaper to find.
        .filter(|known| known.chars().count().abs_diff(length) <= allowed)
        .map(|known| (edit_distance(&lower, &known.to_ascii_lowercase()), known))
        // Two exchanged letters are one mistake, though a distance of two.
        .filter(|&(distance, known)| {
            distance <= allowed || (distance == 2 && letters(known) == letters(name))
        })
        .min()
        .map(|(_, nearest)| nearest)
}

/// Returns Levenshtein's distance.
fn edit_distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (left_index, left_char) in left.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = left_index + 1;
        for (right_index, &right_char) in right.iter().enumerate() {
            let replaced = diagonal + usize::from(left_char != right_char);
            diagonal = row[right_index + 1];
            row[right_index + 1] = replaced.min(diagonal + 1).min(row[right_index] + 1);
        }
    }
    row[right.len()]
}

/// Returns the text of `docs/configuration.md`.
#[must_use]
pub fn render_markdown() -> String {
    let mut text = String::from(MANUAL_HEAD);
    for (title, introduction, belongs) in SECTIONS {
        let rows: Vec<_> = rows().filter(|row| belongs(&row.status)).collect();
        write!(text, "\n## {title}\n\n{introduction}\n\n").expect("write to a string");
        text.push_str(
            "| Option | Where | Values | Default | Unit | Effect |\n|---|---|---|---|---|---|\n",
        );
        for row in rows {
            let place = match row.place {
                Place::File => "file",
                Place::FileOrProperty => "file, -D",
                Place::FileOrEitherProperty => "file, -D, -D bare",
                Place::BareProperty => "-D bare",
            };
            let note = match row.status {
                Status::Supported(_) | Status::EnsembleOnly(_) => String::new(),
                Status::KnownNotYet(note) | Status::Protective(note) | Status::Ignored(note) => {
                    format!(" *{note}*")
                }
            };
            let default =
                if row.default.is_empty() { String::new() } else { format!("`{}`", row.default) };
            writeln!(
                text,
                "| `{}` | {place} | {} | {default} | {} | {}{note} |",
                row.name,
                row.kind.allowed().replace('|', "\\|"),
                row.unit,
                row.effect.replace('|', "\\|"),
            )
            .expect("write to a string");
        }
    }
    text.push_str(WORDS_HEAD);
    for word in Command::ALL {
        writeln!(text, "| `{}` | {} |", word.name(), word.answer()).expect("write to a string");
    }
    text
}

const WORDS_HEAD: &str = "
## Four-letter words

`4lw.commands.whitelist` says which are answered. Send one to the port for clients: `echo srvr | nc localhost 2181`.

| Word | Answer |
|---|---|
";

const MANUAL_HEAD: &str = "\
# Configuration

<!-- Made from crates/config/src/rows; `OXKEEPER_BLESS=1 cargo test -p oxkeeper-config --test manual` writes it anew. -->

Oxkeeper reads ZooKeeper's zoo.cfg (the format of `java.util.Properties`: ISO-8859-1, `key=value`, `#` and `!`
comments, `\\` at the end of a line continues it, the last of equal keys wins) and ZooKeeper's properties. A property is
given with `-Dname=value` on the command line, or in the environment variables `SERVER_JVMFLAGS` and `JVMFLAGS`, of
which only the `-D` words are used.

The column *Where*:

- *file*: only in zoo.cfg.
- *file, -D*: in zoo.cfg under the name shown, or as `-Dzookeeper.<name>=value`. zoo.cfg wins, as in Java.
- *file, -D, -D bare*: as before, or `-D<name>=value`, which loses against the others.
- *-D bare*: only as `-D<name>=value`, without `zookeeper.` in front. In zoo.cfg it has no effect, as in Java.

Defaults are those of ZooKeeper 3.9. Without any configuration the server is standalone on port 2181, keeps its data
in `./data` and takes the tickTime of 2000 ms that ZooKeeper's sample file has; a zoo.cfg without tickTime means 3000,
as in Java.

A value that Java refuses stops the start with exit code 2 and names the file, the line and what is allowed. What Java takes
without a word though it means something else (`skipACL=true`, where only `yes` counts) counts as it does there, and is named
in a warning. A number or boolean followed by a blank and `# a comment` loses that tail with a warning (Java refuses it); so
does a path if only the shorter one exists. A name that nobody knows is named in a warning, with the one that is probably meant.
";

type Section = (&'static str, &'static str, fn(&Status) -> bool);

const SECTIONS: [Section; 5] = [
    ("Supported", "These do what they say.", |status| matches!(status, Status::Supported(_))),
    (
        "Protection that is not there yet",
        "Asking for one of these stops the start with exit code 2: a server that was told to \
         protect itself never starts open.",
        |status| matches!(status, Status::Protective(_)),
    ),
    (
        "Known, not supported yet",
        "Each one that is set is named in a warning at start; the server runs without it.",
        |status| matches!(status, Status::KnownNotYet(_)),
    ),
    (
        "For members of an ensemble",
        "These do what they say on a member of an ensemble, and nothing on a standalone server, \
         as in Java.",
        |status| matches!(status, Status::EnsembleOnly(_)),
    ),
    (
        "Ignored",
        "These steer the inside of the Java program and have nothing to steer here; each states \
         why.",
        |status| matches!(status, Status::Ignored(_)),
    ),
];
