//! Rewrites a `krb5.conf` that Java accepts into one that MIT Kerberos reads the same way.
//!
//! Java's parser is more lenient than MIT's. It accepts CR as a line end, an indented first
//! section, section names in any case, single quotes, a relation after a brace, and several KDCs in
//! one line. MIT's library fails on these, or silently ignores settings. Other lines stay as they
//! are, so settings that only the library knows keep working.
//!
//! A *relation* is a line `key = value`, and a *group* is a subsection `name = { ... }`.

use oxkeeper_java_text::{bounded, encoding};
use std::io::{self, ErrorKind};
use std::path::Path;

/// The maximum nesting of includes. It also stops include cycles.
const MAX_INCLUDE_DEPTH: u8 = 16;

/// A configuration of Kerberos, with the files that it includes.
#[derive(Debug, Default)]
pub struct Profile {
    /// The normalised lines, without comments and indentation.
    lines: Vec<String>,
    /// Whether the library would understand the files differently.
    is_rewritten: bool,
    /// Why an include could not be followed.
    include_error: Option<String>,
}

impl Profile {
    /// Reads the content of one file. Its `include` lines are kept, and not followed.
    pub fn parse(bytes: &[u8]) -> Self {
        let mut profile = Self::default();
        profile.add(bytes, 0);
        profile
    }

    /// Reads a file and those that it includes.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let mut profile = Self::default();
        profile.add(&bounded::read(path).ok()?, MAX_INCLUDE_DEPTH);
        Some(profile)
    }

    /// Returns the settings of a file or directory as one text without includes. A missing file is
    /// empty, unless it `must_exist`.
    pub(crate) fn flatten(path: &Path, must_exist: bool) -> Result<String, String> {
        let bytes = match bounded::read(path) {
            Ok(bytes) => bytes,
            Err(_) if path.is_dir() => format!("includedir {}", path.display()).into_bytes(),
            Err(error) if error.kind() == ErrorKind::NotFound && !must_exist => Vec::new(),
            Err(error) => return Err(unreadable(path, &error)),
        };

        let mut profile = Self::default();
        profile.add(&bytes, MAX_INCLUDE_DEPTH);
        match profile.include_error {
            Some(error) => Err(error),
            None => Ok(profile.lines.iter().flat_map(|line| [line, "\n"]).collect()),
        }
    }

    /// Whether a KDC is listed, or may be looked up in DNS.
    pub(crate) fn can_locate_kdc(&self) -> bool {
        let lookup = self.libdefaults_value("dns_lookup_kdc").unwrap_or_default().to_lowercase();
        let uses_dns = !["n", "no", "false", "nil", "0", "off"].contains(&lookup.as_str());

        // Only a `kdc` inside a realm's group counts. `[logging]` has a `kdc` key too, but outside
        // of any group.
        let mut groups = Vec::new();
        let lists_kdc = self.lines.iter().any(|line| {
            track_groups(&mut groups, line);
            !groups.is_empty() && line.split(['=', '*', ' ', '\t']).next() == Some("kdc")
        });
        uses_dns || lists_kdc
    }

    /// Returns the text for the library, or `None` if it reads the original files correctly.
    pub fn rewritten(&self) -> Option<String> {
        self.is_rewritten.then(|| self.lines.join("\n") + "\n")
    }

    /// Returns the first value of a key in `[libdefaults]`.
    pub fn libdefaults_value(&self, key: &str) -> Option<&str> {
        let mut is_inside = false;
        let mut depth = 0_usize;
        self.lines.iter().find_map(|line| {
            if line.starts_with('[') {
                is_inside = line.starts_with("[libdefaults]");
                depth = 0;
            }
            depth += usize::from(line.ends_with('{'));
            depth = depth.saturating_sub(usize::from(line.starts_with('}')));
            let (name, value) = line.split_once('=')?;
            (is_inside && depth == 0 && name.trim() == key).then(|| value.trim().trim_matches('"'))
        })
    }

    /// Appends the normalised lines of one file, and follows includes up to `max_depth` levels.
    fn add(&mut self, bytes: &[u8], max_depth: u8) {
        let text = encoding::decode(bytes).replace("\r\n", "\n");
        self.is_rewritten |= encoding::declares_encoding(bytes) || text.contains('\r');

        let mut section = None;
        let mut groups = Vec::new();
        for written in text.split(['\n', '\r']) {
            let line = written.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }

            let is_indented = !written.starts_with(line);
            if let Some(title) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                let header = format!("[{}]", title.trim().to_ascii_lowercase());
                self.is_rewritten |= header != line || is_indented && section.is_none();
                self.lines.push(header.clone());
                section = Some(header);
            } else if let Some(("include" | "includedir", _)) = line.split_once([' ', '\t']) {
                self.is_rewritten |= is_indented;
                match self.read_included(line, max_depth) {
                    Some(files) => {
                        // The library parses an included file on its own, even if the include is
                        // inside a group. So close the open groups, add the files, and then reopen
                        // the section and the groups.
                        self.close(&groups);
                        for file in files {
                            self.add(&file, max_depth - 1);
                        }
                        self.lines.extend(section.clone());
                        self.lines.extend(groups.iter().map(|name| format!("{name} = {{")));
                    }
                    // Keep an include that cannot be followed, so that the library reports it.
                    None => self.lines.push(line.to_owned()),
                }
            } else if section.is_some() || line.starts_with('[') || line.starts_with("module ") {
                section = line.starts_with('[').then(|| line.to_owned()).or(section);
                let first_added = self.lines.len();
                self.add_relation(line);
                for added in &self.lines[first_added..] {
                    track_groups(&mut groups, added);
                }
            }
        }

        self.close(&groups);
    }

    /// Closes the open groups, as the library does at the end of a file.
    fn close(&mut self, groups: &[String]) {
        // A final `name =` has begun a group whose opening brace is still missing.
        let last_relation = self.lines.last().and_then(|line| line.split_once('='));
        if last_relation.is_some_and(|(_, value)| value.is_empty()) {
            self.lines.push("{".to_owned());
        }
        self.lines.extend(groups.iter().map(|_| "}".to_owned()));
    }

    /// Returns the contents of the included files, or records the error and returns `None`. After
    /// the first failure no further include is followed, so that a cycle takes only linear time.
    fn read_included(&mut self, line: &str, max_depth: u8) -> Option<Vec<Vec<u8>>> {
        if self.include_error.is_some() {
            return None;
        }
        let files = match max_depth {
            0 => Err(format!("{line}: the includes form a cycle or are nested too deeply")),
            _ => included(line),
        };
        files.map_err(|error| self.include_error = Some(error)).ok()
    }

    /// Appends a relation in MIT's syntax: a leading brace and each KDC get their own line, and
    /// single quotes are removed.
    fn add_relation(&mut self, line: &str) {
        let before = self.lines.len();
        let rest = line.trim_start_matches(['{', ' ', '\t']);
        if rest.len() < line.len() {
            self.lines.push("{".to_owned());
        }

        let (key, value) = rest.split_once('=').unwrap_or((rest, ""));
        let key = key.trim();
        let value = value.trim();
        let unquoted = value.strip_prefix('\'').and_then(|value| value.strip_suffix('\''));

        // What follows a `#` or `;` is meant as a comment, and must not become a KDC.
        if key == "kdc" && !value.contains(['#', ';']) && value.contains([' ', '\t', ',', '\'']) {
            let hosts = value.split([' ', '\t', ',', '\'', '"']).filter(|host| !host.is_empty());
            self.lines.extend(hosts.map(|host| format!("kdc = {host}")));
        } else if let Some(value) = unquoted.map(str::trim).filter(|value| !value.is_empty()) {
            self.lines.push(format!("{key} = {value}"));
        } else if !rest.is_empty() {
            self.lines.push(rest.to_owned());
        }

        self.is_rewritten |= self.lines[before..] != [line];
    }
}

/// Tracks the names of the groups whose closing brace is still to come.
fn track_groups(groups: &mut Vec<String>, line: &str) {
    if line.starts_with('}') {
        groups.pop();
    } else if let Some((name, value)) = line.split_once('=')
        && matches!(value.trim(), "" | "{")
    {
        groups.push(name.trim().to_owned());
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

/// Returns the content of the files that a line `include FILE` or `includedir DIRECTORY` names.
fn included(line: &str) -> Result<Vec<Vec<u8>>, String> {
    let (directive, path) = line.split_once([' ', '\t']).unwrap_or_default();
    let path = Path::new(path.trim());
    let mut paths = vec![path.to_owned()];
    if directive == "includedir" {
        let is_included = |name: &str| {
            name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
                || name.ends_with(".conf") && !name.starts_with('.')
        };
        let entries = std::fs::read_dir(path).map_err(|error| unreadable(path, &error))?.flatten();
        let entries = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_included));
        paths = entries.map(|entry| entry.path()).filter(|path| !path.is_dir()).collect();
        paths.sort();
    }

    paths.iter().map(|path| bounded::read(path).map_err(|error| unreadable(path, &error))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str =
        "[libdefaults]\ndefault_realm = A\n[realms]\nA =\n{\nkdc = one\nkdc = two:89\n}\n";

    #[test]
    fn standard_krb5_conf_is_not_rewritten() {
        for text in [PLAIN.to_owned(), format!("# a\n\n{}", PLAIN.replace('\n', " \r\n  "))] {
            let profile = Profile::parse(text.as_bytes());
            assert_eq!(
                (profile.rewritten(), profile.libdefaults_value("default_realm")),
                (None, Some("A"))
            );
        }
    }

    #[test]
    fn java_specific_krb5_conf_syntax_is_rewritten() {
        for text in [
            PLAIN.replace('\n', "\r"),
            format!("\u{feff}{PLAIN}"),
            format!("  {PLAIN}"),
            PLAIN.replace("[libdefaults]", "[ LibDefaults ]"),
            PLAIN.replace("= A", "= 'A'"),
            PLAIN.replace("{\n", "{ "),
            PLAIN.replace("one\nkdc = ", "one, "),
        ] {
            let rewritten = Profile::parse(text.as_bytes()).rewritten();
            assert_eq!(rewritten.as_deref(), Some(PLAIN), "{text:?}");
        }
    }
}
