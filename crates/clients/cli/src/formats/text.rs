//! Formats and parses values as zkCli does: Stats, ACLs, numbers, data and events.

use crate::formats::failure::Failure;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_driver::{Acl, Event, client::State};
use oxkeeper_java_text::number::{self, NumberError};
use oxkeeper_java_text::{JavaDate, Zone};
use oxkeeper_proto::perms;
use oxkeeper_proto::records::Stat;

pub(crate) use number::parse as java_number;

/// Formats a Stat as eleven lines, without the last newline.
pub(crate) fn stat(stat: &Stat, zone: &Zone) -> String {
    format!(
        "cZxid = {:#x}\nctime = {}\nmZxid = {:#x}\nmtime = {}\npZxid = {:#x}\ncversion = \
         {}\ndataVersion = {}\naclVersion = {}\nephemeralOwner = {:#x}\ndataLength = \
         {}\nnumChildren = {}",
        stat.czxid,
        JavaDate { epoch_ms: stat.ctime, zone },
        stat.mzxid,
        JavaDate { epoch_ms: stat.mtime, zone },
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

/// Formats an entry of an ACL as two lines.
pub(crate) fn acl_entry(entry: &Acl) -> String {
    format!("'{},'{}\n: {}", entry.scheme, entry.id, perms::letters(entry.perms))
}

/// Splits a text as Java's `String.split` does: without empty pieces at the end, except for an
/// empty text.
pub(crate) fn java_split(text: &str, separator: char) -> Vec<&str> {
    let mut pieces: Vec<&str> = text.split(separator).collect();
    while pieces.len() > 1 && pieces.last() == Some(&"") {
        pieces.pop();
    }
    if pieces == [""] && !text.is_empty() {
        pieces.pop();
    }
    pieces
}

/// Returns the failure of a command in which zkCli does not catch the exception.
pub(crate) fn uncaught(error: NumberError) -> Failure {
    Failure::uncaught("NumberFormatException", &error.to_string())
}

/// Returns the version given as an option, or -1 for any.
///
/// # Errors
/// Java's exception, which zkCli does not catch.
pub(crate) fn version(text: Option<&str>) -> Result<i32, Failure> {
    text.map_or(Ok(-1), |text| java_number(text, 10).map_err(uncaught))
}

/// Parses a number as Java's `Integer.decode` does: decimal, hexadecimal after `0x` or `#`, octal
/// after `0`.
///
/// # Errors
/// Java's exception, which zkCli does not catch.
pub(crate) fn decode_number(text: &str) -> Result<i32, Failure> {
    number::decode(text).map_err(uncaught)
}

/// Decodes data as text, as Java does.
pub(crate) fn data(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    oxkeeper_proto::java_string::decode(bytes)
}

/// Writes control characters as `\u001b`, also for a file or pipe. Line ends and tabs stay, and
/// JSON keeps its meaning.
#[must_use]
pub fn escape_controls(text: &str) -> String {
    escaped(text, false)
}

/// Like [`escape_controls`], and also escapes Unicode line separators and bidirectional overrides.
#[must_use]
pub fn for_terminal(text: &str) -> String {
    escaped(text, true)
}

fn escaped(text: &str, is_terminal: bool) -> String {
    let part = |part| {
        let escaped = Escaped::new(part, Notation::Json).except(&['\n', '\t']);
        escaped.controls_only(!is_terminal).to_string()
    };
    if !text.contains('\r') {
        return part(text);
    }
    // A carriage return is escaped unless it is part of a CRLF line ending.
    text.split("\r\n").map(part).collect::<Vec<_>>().join("\r\n")
}

/// Formats bytes as Netty's hex dump, with sixteen bytes in a row. Returns an empty text for no
/// bytes.
pub(crate) fn hex_dump(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return String::new();
    }

    let rule = format!("+--------+{}+----------------+", "-".repeat(49));
    let digits: String = (0..16).map(|digit| format!("  {digit:x}")).collect();
    let mut out = format!("{:9}+{}+\n{:9}|{digits} |\n{rule}", "", "-".repeat(49), "");

    for (row, chunk) in bytes.chunks(16).enumerate() {
        let hex: String = chunk.iter().map(|byte| format!(" {byte:02x}")).collect();
        let printable =
            |byte: &u8| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' };
        let ascii: String = chunk.iter().map(printable).collect();
        out += &format!("\n|{:08x}|{hex:48} |{ascii:16}|", row * 16);
    }
    out + "\n" + &rule
}

/// Formats names or paths as a Java list.
pub(crate) fn list(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

/// Formats an event as Java does.
pub(crate) fn event(event: &Event) -> String {
    let path = if event.kind == SESSION_EVENT { "null" } else { &event.path };
    format!(
        "WatchedEvent state:{} type:{} path:{path} zxid: {}",
        event_state(event.state),
        event_type(event.kind),
        event.zxid
    )
}

/// Kind of events that concern the session.
pub(crate) const SESSION_EVENT: i32 = -1;
/// Kind of the event that Java's client creates when a data watch is removed.
pub(crate) const DATA_WATCH_REMOVED: i32 = 5;
/// Kind of the event that Java's client creates when a child watch is removed.
pub(crate) const CHILD_WATCH_REMOVED: i32 = 6;
/// Kind of the event that Java's client creates when a persistent watch is removed.
pub(crate) const PERSISTENT_WATCH_REMOVED: i32 = 7;

/// Returns Java's name for a kind of event.
pub(crate) fn event_type(kind: i32) -> &'static str {
    match kind {
        SESSION_EVENT => "None",
        1 => "NodeCreated",
        2 => "NodeDeleted",
        3 => "NodeDataChanged",
        4 => "NodeChildrenChanged",
        DATA_WATCH_REMOVED => "DataWatchRemoved",
        CHILD_WATCH_REMOVED => "ChildWatchRemoved",
        PERSISTENT_WATCH_REMOVED => "PersistentWatchRemoved",
        _ => "Unknown",
    }
}

/// Returns the name of a session's state in Java's events.
pub(crate) fn event_state(state: State) -> &'static str {
    match state {
        State::Connected => "SyncConnected",
        State::ReadOnly => "ConnectedReadOnly",
        State::Expired => "Expired",
        State::AuthFailed => "AuthFailed",
        State::Closed => "Closed",
        _ => "Disconnected",
    }
}

/// Formats the prompt of the shell.
pub(crate) fn prompt(servers: &str, state: State, command_number: i32) -> String {
    format!("[zk: {servers}({}) {command_number}] ", prompt_state(state))
}

/// Replaces the session's state in a [`prompt`].
pub(crate) fn update_prompt(prompt: &mut String, state: State) {
    if let Some((open, close)) = prompt.rfind('(').zip(prompt.rfind(')')) {
        prompt.replace_range(open + 1..close, prompt_state(state));
    }
}

/// Returns the name of a session's state in Java's prompt.
fn prompt_state(state: State) -> &'static str {
    match state {
        State::Connected => "CONNECTED",
        State::ReadOnly => "CONNECTEDREADONLY",
        State::Expired | State::Closed => "CLOSED",
        State::AuthFailed => "AUTH_FAILED",
        State::Associating => "ASSOCIATING",
        _ => "CONNECTING",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stat_has_eleven_lines() {
        let shown = stat(
            &Stat {
                czxid: 0x1_0000_0002,
                mzxid: 3,
                ephemeral_owner: i64::MIN,
                cversion: -1,
                data_length: 5,
                ..Stat::default()
            },
            &Zone::utc(),
        );
        assert_eq!(
            shown.lines().collect::<Vec<_>>(),
            [
                "cZxid = 0x100000002",
                "ctime = Thu Jan 01 00:00:00 UTC 1970",
                "mZxid = 0x3",
                "mtime = Thu Jan 01 00:00:00 UTC 1970",
                "pZxid = 0x0",
                "cversion = -1",
                "dataVersion = 0",
                "aclVersion = 0",
                "ephemeralOwner = 0x8000000000000000",
                "dataLength = 5",
                "numChildren = 0",
            ]
        );
    }

    #[test]
    fn state_in_a_prompt_is_updated() {
        let mut shown = prompt("h:1/a(b)", State::Associating, 7);
        update_prompt(&mut shown, State::Connected);
        assert_eq!(shown, "[zk: h:1/a(b)(CONNECTED) 7] ");
    }

    #[test]
    fn texts_are_split_as_java_splits() {
        for (text, pieces) in [
            ("", &[""] as &[&str]),
            (",", &[]),
            ("a,,", &["a"]),
            (",a", &["", "a"]),
            ("a,b", &["a", "b"]),
        ] {
            assert_eq!(java_split(text, ','), pieces, "{text:?}");
        }
    }

    #[test]
    fn numbers_are_read_as_java_reads() {
        assert_eq!(java_number::<i32>("-1", 10), Ok(-1));
        assert_eq!(java_number::<i32>("+7", 10), Ok(7));
        assert_eq!(java_number::<i64>("10000000A", 16), Ok(0x1_0000_000a));
        for (text, radix, message) in [
            ("2147483648", 10, "For input string: \"2147483648\""),
            ("", 10, "For input string: \"\""),
            ("-", 10, "For input string: \"-\""),
            (" 1", 10, "For input string: \" 1\""),
            ("g", 16, "For input string: \"g\" under radix 16"),
        ] {
            assert_eq!(java_number::<i32>(text, radix).unwrap_err().to_string(), message);
        }
        for (text, number) in
            [("10", 10), ("0x10", 16), ("#a", 10), ("010", 8), ("-0x1", -1), ("0", 0)]
        {
            assert_eq!(decode_number(text), Ok(number), "{text}");
        }
        for text in ["", "x", "0x", "08", "--1"] {
            assert!(decode_number(text).is_err(), "{text}");
        }
    }

    #[test]
    fn control_characters_are_escaped_except_newline_and_tab() {
        assert_eq!(
            escape_controls("ü\t\x1b[2J\u{9b}\x7f\rx\r\n\n"),
            "ü\t\\u001b[2J\\u009b\\u007f\\u000dx\r\n\n"
        );
    }

    #[test]
    fn unicode_separators_and_bidi_overrides_are_escaped_only_on_a_terminal() {
        let text = "\u{2028}\u{202e}\u{2066}\u{2069}\x7f";
        assert_eq!(escape_controls(text), "\u{2028}\u{202e}\u{2066}\u{2069}\\u007f");
        assert_eq!(for_terminal(text), r"\u2028\u202e\u2066\u2069\u007f");
    }

    #[test]
    fn hex_dump_matches_netty() {
        assert_eq!(hex_dump(b""), "");
        assert_eq!(
            hex_dump(b"hello, world\n\xff~ and more"),
            concat!(
                "         +-------------------------------------------------+\n",
                "         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |\n",
                "+--------+-------------------------------------------------+----------------+\n",
                "|00000000| 68 65 6c 6c 6f 2c 20 77 6f 72 6c 64 0a ff 7e 20 |hello, world..~ |\n",
                "|00000010| 61 6e 64 20 6d 6f 72 65                         |and more        |\n",
                "+--------+-------------------------------------------------+----------------+"
            )
        );
    }
}
