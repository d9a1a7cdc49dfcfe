//! Reads configuration files and input lines up to a size limit. A wrong path, such as the endless
//! `/dev/zero`, then gives an error instead of using all memory.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

/// The size limit of a file, and of a line with its line feed.
pub const MAX_BYTES: u64 = 64 << 20;

/// Reads a whole file.
///
/// # Errors
/// The file is unreadable, or exceeds [`MAX_BYTES`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_to_end(File::open(path)?)
}

/// Reads a whole file as text.
///
/// # Errors
/// As [`read`], or the file is not UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(read(path)?.as_slice())
}

/// Reads the rest of an open file.
///
/// # Errors
/// As [`read`].
pub fn read_to_end(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    check_size(bytes, "file")
}

/// Reads a line with its line feed. The result is empty at the end of the input.
///
/// # Errors
/// The input is unreadable, or the line exceeds [`MAX_BYTES`]. The rest of that line stays unread.
pub fn read_line(source: impl BufRead) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(MAX_BYTES + 1).read_until(b'\n', &mut bytes)?;
    check_size(bytes, "line")
}

fn check_size(bytes: Vec<u8>, item: &str) -> io::Result<Vec<u8>> {
    if bytes.len() as u64 > MAX_BYTES {
        let message = format!("the {item} is too large: the limit is {} MiB", MAX_BYTES >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    #[test]
    fn input_is_accepted_up_to_the_limit() {
        let input = |length| BufReader::new(io::repeat(b'x').take(length));
        for read in [read_to_end, read_line] {
            assert_eq!(read(input(MAX_BYTES)).unwrap().len() as u64, MAX_BYTES);
            assert_eq!(read(input(u64::MAX)).unwrap_err().kind(), ErrorKind::FileTooLarge);
        }
    }
}
