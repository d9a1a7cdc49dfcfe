//! Hex dumps in the layout of `hexdump -C`.

use crate::output::Output;
use std::fmt::{self, Write as _};

const ROW_BYTES: usize = 16;

/// Writes rows of an offset, the bytes in hex, and their printable ASCII characters.
pub(crate) fn write(out: &mut Output, data: &[u8], depth: usize) -> fmt::Result {
    for (index, row) in data.chunks(ROW_BYTES).enumerate() {
        let mut digits = String::new();
        let mut characters = String::new();
        for (column, &byte) in row.iter().enumerate() {
            let gap = if column == ROW_BYTES / 2 { " " } else { "" };
            write!(digits, "{gap}{byte:02x} ")?;
            characters.push(if matches!(byte, b' '..=b'~') { char::from(byte) } else { '.' });
        }

        // A full row of digits is 49 characters wide: three for each byte, and the gap.
        out.line(depth, format_args!("{:08x}  {digits:49} |{characters}|", index * ROW_BYTES))?;
    }
    Ok(())
}
