//! Files with the password of a store (`passwordPath`).

use crate::{Contents, StoreError};
use oxkeeper_java_text::encoding;
use oxkeeper_proto::java_string;

/// Opens a store with the password in a file. `open` is [`crate::read`] or [`crate::read_trusted`].
///
/// Java takes the file as UTF-8 and removes one line feed, and that password is tried first. If it
/// is wrong, the text is tried without what editors add: a byte order mark, UTF-16, further line
/// ends, and then blanks.
pub fn with_password_file(
    file: &[u8],
    open: impl Fn(&str) -> Result<Contents, StoreError>,
) -> Result<Contents, StoreError> {
    let as_java = java_string::decode(file);
    let as_saved = encoding::decode(file);
    let mut passwords = vec![
        as_java.strip_suffix('\n').unwrap_or(&as_java),
        as_saved.trim_matches(['\r', '\n']),
        as_saved.trim(),
    ];
    passwords.dedup();

    let mut result = open(passwords[0]);
    for password in &passwords[1..] {
        if matches!(result, Err(StoreError::WrongPassword(_) | StoreError::KeyPassword(_))) {
            result = open(password);
        }
    }
    result
}
