//! Writes JSON in the layout of Jackson's default pretty printer, which ZooKeeper's AdminServer
//! uses: one object member per line, indented by two spaces, and arrays on one line.

use crate::metrics::JavaDouble;
use serde::{Serialize, Serializer};
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};
use std::io::{self, Write};

/// Returns a value as Jackson prints it.
///
/// # Panics
/// If it has a map whose keys are neither strings nor numbers, which would be our own bug.
#[must_use]
pub fn pretty(value: &impl Serialize) -> String {
    let mut serializer = serde_json::Serializer::with_formatter(Vec::new(), Jackson::default());
    value.serialize(&mut serializer).expect("the keys of maps are strings or numbers");
    String::from_utf8(serializer.into_inner()).expect("JSON is UTF-8")
}

/// Writes NaN and the infinities as strings, as Jackson does. `serde_json` would write `null`.
impl Serialize for JavaDouble {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_finite() {
            serializer.serialize_f64(self.0)
        } else {
            serializer.collect_str(self)
        }
    }
}

#[derive(Default)]
struct Jackson {
    /// The number of open objects. Arrays do not indent what is in them.
    depth: usize,
    /// Whether the innermost open object has no member yet.
    is_empty: bool,
}

impl Jackson {
    fn new_line<W: ?Sized + Write>(&self, out: &mut W) -> io::Result<()> {
        write!(out, "\n{:1$}", "", 2 * self.depth)
    }
}

impl Formatter for Jackson {
    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        write!(out, "{}", JavaDouble(value))
    }

    fn write_char_escape<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => write!(out, "\\u{byte:04X}"),
            other => CompactFormatter.write_char_escape(out, other),
        }
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b" " } else { b", " })
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        self.is_empty = true;
        out.write_all(b"{")
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.is_empty = false;
        out.write_all(if first { b"" } else { b"," })?;
        self.new_line(out)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        if std::mem::take(&mut self.is_empty) {
            out.write_all(b" ")?;
        } else {
            self.new_line(out)?;
        }
        out.write_all(b"}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn pretty_printing_matches_jackson() {
        #[derive(Serialize)]
        struct Sample {
            empty: Value,
            none: Value,
            numbers: [i32; 2],
            connections: [Value; 2],
            nan: JavaDouble,
            large: f64,
            error: (),
        }
        let sample = Sample {
            empty: json!([]),
            none: json!({}),
            numbers: [1, -2],
            connections: ["a", "b"].map(|address| json!({"address": address, "deep": {"x": 11.0}})),
            nan: JavaDouble(f64::NAN),
            large: 1e10,
            error: (),
        };
        // The layout of what AdminServer 3.9.5 sends for `connections` and `monitor`.
        assert_eq!(
            pretty(&sample),
            "{\n  \"empty\" : [ ],\n  \"none\" : { },\n  \"numbers\" : [ 1, -2 ],\n  \
             \"connections\" : [ {\n    \"address\" : \"a\",\n    \"deep\" : {\n      \"x\" : \
             11.0\n    }\n  }, {\n    \"address\" : \"b\",\n    \"deep\" : {\n      \"x\" : \
             11.0\n    }\n  } ],\n  \"nan\" : \"NaN\",\n  \"large\" : 1.0E10,\n  \"error\" : \
             null\n}"
        );
    }

    #[test]
    fn strings_are_escaped() {
        assert_eq!(
            pretty(&"a\"b\\c/\u{8}\t\n\u{c}\r\u{1b}\u{0}é<script>\u{7f}"),
            "\"a\\\"b\\\\c/\\b\\t\\n\\f\\r\\u001B\\u0000é<script>\u{7f}\""
        );
    }
}
