//! Files with the password of a store (`passwordPath`).

use crate::{Contents, StoreError};
use oxkeeper_java_text::encoding;
use oxkeeper_proto::java_string;

/// Opens a store with the password in a file. `open` is [`crate::read`] or [`crate::read_trusted`].
///
/// Java decodes the file as UTF-8 and removes one trailing line feed, so that password is tried
/// first. If it is wrong, two more are tried that undo what editors add. The second is decoded
/// according to the file's byte order mark or as UTF-16, and has no surrounding line breaks. The
/// third has no surrounding whitespace at all.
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
