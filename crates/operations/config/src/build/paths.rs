//! Resolves ambiguous path values in zoo.cfg, for the server and all tools.
//!
//! Java treats a trailing `# comment` as part of the path and decodes the value as ISO-8859-1. Its
//! shell scripts use the raw bytes, and operators expect the comment to be dropped. One line can
//! therefore refer to several directories, and a server that picks the wrong one starts with an
//! empty tree. Java's interpretation is used unless the disk shows that another one is in use.

use std::path::Path;

use oxkeeper_java_text::properties::as_utf8;

use super::{Loader, Origin};
use crate::message_text::repair_utf8;
use crate::value::strip_inline_comment;

impl Loader {
    /// Returns the path that the option `name` with the value `text` refers to. Warns if the
    /// operator may have meant a different path.
    pub(super) fn read_path(&mut self, origin: &Origin, name: &str, text: &str) -> String {
        let without_comment = strip_inline_comment(text).filter(|path| !path.is_empty());
        let alternatives: Vec<String> =
            [without_comment.map(str::to_owned), as_utf8(text), without_comment.and_then(as_utf8)]
                .into_iter()
                .flatten()
                .collect();
        let path = choose_path(text, without_comment, &alternatives);

        let setting = format!("{origin}: {name}={}", repair_utf8(text));
        let has_comment = strip_inline_comment(text).is_some();
        if has_comment && strip_inline_comment(path).is_none() {
            self.warn(format!("{setting}: inline comments are not supported; read as {path}"));
        } else if has_comment {
            self.warn(format!(
                "{setting}: inline comments are not supported; the # and the text after it are \
                 part of the path"
            ));
        }

        for other in alternatives.iter().filter(|other| *other != path && is_in_use(other)) {
            self.warn(format!(
                "{setting}: using {path}, but {other} also contains server data. If that is the \
                 correct data, stop the server and rename the first directory"
            ));
        }
        if path.starts_with(['"', '\'']) {
            self.warn(format!("{setting}: the quotes are part of the path; remove them"));
        }
        if path.starts_with('~') || path.contains('$') {
            self.warn(format!("{setting}: ~ and $ are not expanded; use the full path"));
        }

        // `as_utf8` succeeds if the chosen path still looks like UTF-8 misread as ISO-8859-1.
        // Otherwise, a path that is not a prefix of `text` must be the UTF-8 interpretation.
        if let Some(intended) = as_utf8(path) {
            self.warn(format!(
                "{setting}: the file is read as ISO-8859-1, as in Java, so the path is {path}; to \
                 use {intended}, escape non-ASCII characters as \\uXXXX"
            ));
            self.verbatim.push(path.to_owned());
        } else if !text.starts_with(path) {
            self.warn(format!(
                "{setting}: read as UTF-8, because that directory contains server data. Java \
                 reads this file as ISO-8859-1: escape non-ASCII characters as \\uXXXX"
            ));
        }
        path.to_owned()
    }
}

/// Chooses which interpretation of a path value to use. `whole` is Java's interpretation, and
/// `without_comment` is the text before an inline comment. `alternatives` are all interpretations
/// other than Java's: without the comment, decoded as UTF-8, or both.
///
/// The mere existence of `whole` does not show that it has the data: `zkServer.sh` of ZooKeeper and
/// of Oxkeeper 0.1.0 creates the directory with the comment in its name, for the PID file.
fn choose_path<'a>(
    whole: &'a str,
    without_comment: Option<&'a str>,
    alternatives: &'a [String],
) -> &'a str {
    if alternatives.is_empty() || is_in_use(whole) || Path::new(whole).is_file() {
        return whole;
    }
    // Java's path has no server data. Prefer an alternative that has some. Failing that, drop the
    // comment if only the path without it exists.
    let in_use = alternatives.iter().map(String::as_str).find(|other| is_in_use(other));
    let existing =
        without_comment.filter(|path| !Path::new(whole).exists() && Path::new(path).exists());
    in_use.or(existing).unwrap_or(whole)
}

/// Whether a directory contains server data or a `myid` file.
fn is_in_use(directory: &str) -> bool {
    ["version-2", "myid"].iter().any(|name| Path::new(directory).join(name).exists())
}
