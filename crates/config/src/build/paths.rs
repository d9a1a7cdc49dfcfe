//! Decides which place the value of a path names. The server and all tools decide here.
//!
//! Java takes the whole value for the path, with a comment behind it, and decodes it as ISO-8859-1.
//! Its scripts read the same line as bytes, and people read it without the comment. So one line can
//! have led to several directories, and a server that takes the wrong one starts with an empty
//! tree. Java's reading counts unless the disk shows that another one is in use.

use std::path::Path;

use oxkeeper_java_text::properties::as_utf8;

use super::{Loader, Origin};
use crate::legible::decoded;
use crate::value::before_comment;

impl Loader {
    /// Returns the path that a value names, and warns if its author may have meant another one.
    pub(super) fn read_path(&mut self, origin: &Origin, name: &str, text: &str) -> String {
        let head = before_comment(text).filter(|head| !head.is_empty());
        let others: Vec<String> = [head.map(str::to_owned), as_utf8(text), head.and_then(as_utf8)]
            .into_iter()
            .flatten()
            .collect();
        let path = choose(text, head, &others);
        let setting = format!("{origin}: {name}={}", decoded(text));
        let has_comment = before_comment(text).is_some();
        if has_comment && before_comment(path).is_none() {
            self.warn(format!("{setting}: a comment cannot stand behind a value; read as {path}"));
        } else if has_comment {
            self.warn(format!(
                "{setting}: a comment cannot stand behind a value; this is a path with # in it"
            ));
        }
        for other in others.iter().filter(|other| *other != path && is_in_use(other)) {
            self.warn(format!(
                "{setting}: {path} is used, but {other} also has the files of a server. If those \
                 are the right ones, stop the server and move the first directory aside"
            ));
        }
        if path.starts_with(['"', '\'']) {
            self.warn(format!("{setting}: the quotes are a part of the path; leave them out"));
        }
        if path.starts_with('~') || path.contains('$') {
            self.warn(format!(
                "{setting}: no shell reads this value, so ~ and $ are a part of the path; write \
                 it out"
            ));
        }
        if let Some(meant) = as_utf8(path) {
            self.warn(format!(
                "{setting}: the file is read as ISO-8859-1, as in Java, so the path that counts \
                 is {path}; if {meant} is meant, write what is not ASCII as \\uXXXX"
            ));
            self.verbatim.push(path.to_owned());
        } else if !text.starts_with(path) {
            self.warn(format!(
                "{setting}: read as UTF-8, since that directory has the files of a server. Java \
                 reads this file as ISO-8859-1: write what is not ASCII as \\uXXXX"
            ));
        }
        path.to_owned()
    }
}

/// Chooses between the whole value, its `head` before a comment, and the `others` readings.
///
/// A directory that merely exists proves nothing: `zkServer.sh` of ZooKeeper and of Oxkeeper
/// 0.1.0 makes the directory with the comment in its name, for the file with the process id.
fn choose<'a>(whole: &'a str, head: Option<&'a str>, others: &'a [String]) -> &'a str {
    if others.is_empty() || is_in_use(whole) || Path::new(whole).is_file() {
        return whole;
    }
    let in_use = others.iter().map(String::as_str).find(|other| is_in_use(other));
    let existing = head.filter(|head| !Path::new(whole).exists() && Path::new(head).exists());
    in_use.or(existing).unwrap_or(whole)
}

/// Whether a server has run in a directory, or has been given its number there.
fn is_in_use(directory: &str) -> bool {
    ["version-2", "myid"].iter().any(|name| Path::new(directory).join(name).exists())
}
