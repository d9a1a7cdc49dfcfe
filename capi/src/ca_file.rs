//! Tells the caller's own CAs from the public ones in a CA file.
//!
//! A certificate from the caller's own CA needs no host name. But the CA file may be the system's
//! bundle or a copy of it, and anybody can get a certificate for another name from those CAs. A file
//! with only a few of the system's CAs is no bundle: a site may install its own CA in both.
//!
//! The files are compared as text, because OpenSSL needs many milliseconds to decode a bundle.

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{env, fs};

const BEGIN: &str = "-----BEGIN ";
/// So many base64 digits identify a certificate, since they hold its serial number and issuer. The
/// end cannot be compared: a `TRUSTED CERTIFICATE` block appends trust settings.
const IDENTIFYING_DIGITS: usize = 256;

/// Returns the PEM blocks of `ca_file`, without the system's CAs if it has most of them. The other
/// arguments are OpenSSL's default locations, which the environment overrides.
pub(crate) fn own_certificates(ca_file: &CStr, file: &CStr, directories: &CStr) -> Vec<String> {
    let path = |text: &CStr| OsStr::from_bytes(text.to_bytes()).to_owned();
    let file = env::var_os("SSL_CERT_FILE").unwrap_or_else(|| path(file));
    let directories = env::var_os("SSL_CERT_DIR").unwrap_or_else(|| path(directories));

    // In a directory, OpenSSL finds only files with names like `5ad8a5d6.0`.
    let entries = env::split_paths(&directories).flat_map(fs::read_dir).flatten().flatten();
    let is_hashed = |file: &Path| {
        file.extension().is_some_and(|number| number.as_bytes().iter().all(u8::is_ascii_digit))
    };
    let hashed = entries.map(|entry| entry.path()).filter(|file| is_hashed(file));

    without_bundles(read(path(ca_file)), &[read(file), hashed.flat_map(read).collect()])
}

/// Removes from `own` the certificates of each bundle of which it has more than half.
fn without_bundles(mut own: Vec<String>, bundles: &[Vec<String>]) -> Vec<String> {
    let identities = |blocks: &[String]| -> BTreeSet<String> {
        blocks.iter().map(|block| identity(block)).collect()
    };

    let in_file = identities(&own);
    for bundle in bundles.iter().map(|bundle| identities(bundle)) {
        if 2 * bundle.intersection(&in_file).count() > bundle.len() {
            own.retain(|block| !bundle.contains(&identity(block)));
        }
    }
    own
}

fn identity(block: &str) -> String {
    let body = block.lines().skip(1).take_while(|line| !line.starts_with('-'));
    body.flat_map(|line| line.trim().chars()).take(IDENTIFYING_DIGITS).collect()
}

/// Returns the certificates of a PEM file; none if it is unreadable.
fn read(file: impl AsRef<Path>) -> Vec<String> {
    certificates(&String::from_utf8_lossy(&fs::read(file).unwrap_or_default()))
}

fn certificates(text: &str) -> Vec<String> {
    let text = text.trim_start_matches('\u{feff}');
    // OpenSSL skips a block that does not begin at the start of a line, such as one in a comment.
    let starts = text.match_indices(BEGIN).map(|(at, _)| at);
    let starts = starts.filter(|at| *at == 0 || text[..*at].ends_with('\n'));

    let block = |at: usize| {
        let rest = &text[at..];
        let is_certificate = rest.lines().next()?.trim_end().ends_with("CERTIFICATE-----");
        let end = rest[1..].find(BEGIN).map_or(rest.len(), |next| next + 1);
        is_certificate.then(|| rest[..end].to_owned())
    };
    starts.filter_map(block).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a file with one made-up certificate for each letter.
    fn file(letters: &str, label: &str, columns: usize) -> Vec<String> {
        let block = |letter: char| {
            let line = format!("{}\r\n", letter.to_string().repeat(columns));
            format!("# {letter}\n{BEGIN}{label}-----\n{}-----END {label}-----\n", line.repeat(8))
        };
        certificates(&letters.chars().map(block).collect::<String>())
    }

    #[test]
    fn system_cas_are_removed_only_from_a_file_with_most_of_them() {
        let system = [file("abcd", "CERTIFICATE", 64), Vec::new()];
        for (letters, expected) in
            [("p", "p"), ("a", "a"), ("abp", "abp"), ("aaab", "aaab"), ("abcp", "p"), ("abcd", "")]
        {
            for (label, columns) in [("CERTIFICATE", 64), ("TRUSTED CERTIFICATE", 76)] {
                let own = without_bundles(file(letters, label, columns), &system);
                let own: String = own.iter().map(|block| identity(block).remove(0)).collect();
                assert_eq!(own, expected, "{letters} as {label}");
            }
        }
    }

    #[test]
    fn keys_crls_and_comments_are_no_certificates() {
        assert!(file("a", "X509 CRL", 64).is_empty() && file("a", "PRIVATE KEY", 64).is_empty());
        assert!(certificates("# -----BEGIN CERTIFICATE-----\n# abcd\n").is_empty());
    }
}
