//! Renders znode data for reading: indented JSON, text, protobuf without a schema, or a hex dump.
//!
//! A view cannot be converted back to the data. Decoding takes time in proportion to the data, so
//! never call it while holding the core or tree lock.
//!
//! The first format that matches is used:
//!
//! | format | detected by | shown as |
//! |---|---|---|
//! | HBase | HBase's metadata prefix, or `PBUF` before a protobuf message | the process that wrote it, and the decoded contents |
//! | JSON | a valid object or array | indented; numbers, escapes and keys stay as written |
//! | Text | UTF-8 without bytes below 0x20, except tab, CR and LF | lines, without a byte order mark (BOM) |
//! | Protobuf | valid fields from the first byte to the last, without groups | field numbers and values |
//! | Binary | anything else, including compressed data and UTF-16 | hex with ASCII text |
//!
//! Without a schema, decoding is a guess. Short binary data can be valid protobuf by chance, and a
//! message of printable bytes looks like text. Packed arrays are not unpacked, and `sint` fields
//! show their ZigZag encoding. A comment after `#` gives another reading of a number, such as a
//! float.

#![forbid(unsafe_code)]

mod hbase;
mod hex;
mod json;
mod output;
mod protobuf;
mod text;

use output::Output;

/// The maximum size of data that is parsed. Larger data is truncated to this size, and shown as
/// text or hex.
pub const MAX_INPUT_BYTES: usize = 1 << 20;
/// The longest text that [`decode`] returns. A hex dump of [`MAX_INPUT_BYTES`] fits.
pub const MAX_OUTPUT_BYTES: usize = 8 << 20;
/// The deepest nesting that is indented. Deeper JSON is shown as text, deeper protobuf as hex.
pub const MAX_DEPTH: usize = 32;

/// The detected format of znode data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// UTF-8 without control characters other than tabs and line endings. Includes empty data.
    Text,
    /// A JSON object or array.
    Json,
    /// A protobuf message.
    Protobuf,
    /// Data after HBase's metadata or `PBUF` prefix.
    HBase,
    /// Anything else, shown as a hex dump.
    Binary,
}

impl Format {
    /// Returns the name of the format in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
            Self::Protobuf => "protobuf",
            Self::HBase => "hbase",
            Self::Binary => "binary",
        }
    }
}

/// Znode data in readable form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The detected format.
    pub format: Format,
    /// Lines without the final newline. Safe for a terminal: control characters other than tab and
    /// newline are escaped, and so are bidirectional overrides.
    pub text: String,
    /// Whether `text` shows only the beginning of the data.
    pub is_truncated: bool,
}

/// Detects the format of the data and renders it.
pub fn decode(data: &[u8]) -> View {
    decode_with_limit(data, MAX_OUTPUT_BYTES)
}

/// Like [`decode`], but truncates the text at `max_output_bytes`.
pub fn decode_with_limit(data: &[u8], max_output_bytes: usize) -> View {
    let mut out = Output::new(max_output_bytes);
    let is_oversized = data.len() > MAX_INPUT_BYTES;
    let (format, written) = if is_oversized {
        write_prefix(&mut out, &data[..MAX_INPUT_BYTES])
    } else if let Some(envelope) = hbase::Envelope::parse(data) {
        (Format::HBase, write_hbase(&mut out, &envelope))
    } else {
        write_detected(&mut out, data)
    };

    View { format, text: out.finish(), is_truncated: is_oversized || written.is_err() }
}

/// Renders data of any format as a hex dump.
pub fn hex_dump(data: &[u8]) -> View {
    let mut out = Output::new(MAX_OUTPUT_BYTES);
    let is_truncated = hex::write(&mut out, data, 0).is_err();
    View { format: Format::Binary, text: out.finish(), is_truncated }
}

/// Detects the format and renders the data. The result is an error if the output was truncated.
fn write_detected(out: &mut Output, data: &[u8]) -> (Format, std::fmt::Result) {
    // Text comes first, because many short texts, such as "80", are also valid protobuf.
    match text::parse(data) {
        Some(text) if json::is_document(text) => (Format::Json, json::write(out, text)),
        Some(text) => (Format::Text, text::write(out, text)),
        None if protobuf::is_message(data) => (Format::Protobuf, protobuf::write(out, data, 0)),
        None => (Format::Binary, hex::write(out, data, 0)),
    }
}

/// Renders the beginning of oversized data as text or hex. Being incomplete, it is not parsed.
fn write_prefix(out: &mut Output, prefix: &[u8]) -> (Format, std::fmt::Result) {
    match text::parse(text::without_partial_character(prefix)) {
        Some(text) => (Format::Text, text::write(out, text)),
        None => (Format::Binary, hex::write(out, prefix, 0)),
    }
}

fn write_hbase(out: &mut Output, envelope: &hbase::Envelope<'_>) -> std::fmt::Result {
    if let Some(writer) = envelope.writer {
        out.line(0, format_args!("# written by {}", text::quoted(writer)))?;
    }
    match envelope.message() {
        Some([]) => out.line(0, "# empty message"),
        Some(message) => protobuf::write(out, message, 0),
        None => {
            let (_format, written) = write_detected(out, envelope.payload);
            written
        }
    }
}
