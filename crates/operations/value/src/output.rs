//! The buffer that every format writes to. It enforces the size limit and the escaping.

use oxkeeper_base::escape::{Escaped, Notation};
use std::fmt::{self, Write};

/// The text of a view. A write fails at the size limit, which stops the decoder.
pub(crate) struct Output {
    buffer: Bounded,
}

impl Output {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { buffer: Bounded { text: String::new(), max_bytes } }
    }

    /// Appends to the current line.
    pub(crate) fn push(&mut self, value: impl fmt::Display) -> fmt::Result {
        write!(self.buffer, "{}", Escaped::new(value, Notation::Json).except(&['\t']))
    }

    /// Ends the current line, and indents the next.
    pub(crate) fn newline(&mut self, depth: usize) -> fmt::Result {
        self.buffer.write_char('\n')?;
        self.indent(depth)
    }

    /// Appends a complete line.
    pub(crate) fn line(&mut self, depth: usize, value: impl fmt::Display) -> fmt::Result {
        self.indent(depth)?;
        self.push(value)?;
        self.newline(0)
    }

    fn indent(&mut self, depth: usize) -> fmt::Result {
        for _ in 0..depth {
            self.buffer.write_str("  ")?;
        }
        Ok(())
    }

    /// Returns the text without its final newline.
    pub(crate) fn finish(self) -> String {
        let mut text = self.buffer.text;
        if text.ends_with('\n') {
            text.pop();
        }
        text
    }
}

/// A string with a size limit. A write that exceeds it appends what fits, and then fails.
struct Bounded {
    text: String,
    max_bytes: usize,
}

impl Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut length = text.len().min(self.max_bytes - self.text.len());
        while !text.is_char_boundary(length) {
            length -= 1;
        }
        self.text.push_str(&text[..length]);
        if length == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}
