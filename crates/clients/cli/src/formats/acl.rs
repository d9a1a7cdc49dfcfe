//! Parses ACLs in zkCli's form, `scheme:id:permissions,...`. An id may contain colons. Unlike in
//! zkCli, an `x509` subject may also contain commas.

use crate::formats::text::{self, java_split};
use oxkeeper_driver::client::reply;
use oxkeeper_driver::{Acl, Error};
use oxkeeper_proto::perms;
use oxkeeper_proto::records::Stat;

/// Parses an ACL.
///
/// # Errors
/// zkCli's message for each malformed entry and each unknown permission.
pub(crate) fn parse(text: &str) -> Result<Vec<Acl>, Vec<String>> {
    let mut acl = Vec::new();
    let mut errors = Vec::new();
    for entry in split_entries(text) {
        let Some((scheme, id, letters)) = split_fields(&entry) else {
            errors.push(format!("{entry} does not have the form scheme:id:perm"));
            continue;
        };

        let mut perms = 0;
        for letter in letters.chars() {
            match permission(letter) {
                Some(bit) => perms |= bit,
                None => errors.push(format!("Unknown perm type: {letter}")),
            }
        }
        acl.push(Acl { perms, scheme: scheme.to_owned(), id: id.to_owned() });
    }
    if errors.is_empty() { Ok(acl) } else { Err(errors) }
}

/// Returns whether zkCli would send a part of an ACL that [`parse`] refuses.
pub(crate) fn is_partly_valid(text: &str) -> bool {
    parse(text).is_err() && text.split(',').any(|entry| split_fields(entry).is_some())
}

/// Formats an ACL as [`parse`] reads it.
pub(crate) fn format(acl: &[Acl]) -> String {
    let entry =
        |Acl { scheme, id, perms }: &Acl| format!("{scheme}:{id}:{}", perms::letters(*perms));
    acl.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// Decodes the reply to getACL.
pub(crate) fn decode(body: &[u8]) -> Result<(Vec<Acl>, Stat), Error> {
    let (entries, stat) = reply::acl(body)?;
    let acl = entries.iter().map(|entry| Acl {
        perms: entry.perms,
        scheme: text::data(entry.scheme).into_owned(),
        id: text::data(entry.id).into_owned(),
    });
    Ok((acl.collect(), stat))
}

/// Returns whether the server has hidden the password hash, as it does without ADMIN permission.
pub(crate) fn is_masked(entry: &Acl) -> bool {
    entry.scheme == "digest" && entry.id.ends_with(":x")
}

/// Splits a digest id into the user and the hash. A missing hash or `*` stands for any, and is
/// returned as `None`.
pub(crate) fn split_digest(id: &str) -> (&str, Option<&str>) {
    match id.split_once(':') {
        Some((user, hash)) => (user, (hash != "*").then_some(hash)),
        None => (id, None),
    }
}

/// Returns the bit of a permission's letter.
pub(crate) fn permission(letter: char) -> Option<i32> {
    perms::LETTERS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| *bit)
}

/// Splits an entry into its scheme, id and permissions.
fn split_fields(entry: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = entry.split_once(':')?;
    let (id, letters) = rest.rsplit_once(':')?;
    Some((scheme, id, letters))
}

fn split_entries(text: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for piece in java_split(text, ',') {
        match entries.last_mut() {
            Some(entry) if is_comma_in_subject(entry, piece) => entry.extend([",", piece]),
            _ => entries.push(piece.to_owned()),
        }
    }
    entries
}

/// Returns whether the comma between two texts belongs to an `x509` subject (RFC 2253). A subject
/// whose permissions were forgotten must not absorb the next entry.
fn is_comma_in_subject(before: &str, after: &str) -> bool {
    let has_permissions = split_fields(before)
        .is_some_and(|(_, _, letters)| letters.chars().all(|it| permission(it).is_some()));
    if !before.starts_with("x509:") || has_permissions {
        return false;
    }

    let is_escaped = before.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1;
    let is_quoted = before.rsplit_once('"').is_some_and(|(start, _)| start.ends_with('='));
    let is_before_attribute = after.split_once('=').is_some_and(|(name, _)| !name.contains(':'));
    is_escaped || is_quoted || is_before_attribute
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::text::acl_entry;

    #[test]
    fn ids_may_contain_colons() {
        let acl = parse("world:anyone:r,digest:ops:HASH:cdrwa,ip:::1:,").unwrap();
        let shown: Vec<String> = acl.iter().map(acl_entry).collect();
        assert_eq!(shown, ["'world,'anyone\n: r", "'digest,'ops:HASH\n: cdrwa", "'ip,'::1\n: "]);
    }

    #[test]
    fn every_malformed_part_is_reported() {
        assert_eq!(
            parse("world:anyone:r,nonsense,ip:1.2.3.4:rx,,a:b").unwrap_err(),
            [
                "nonsense does not have the form scheme:id:perm",
                "Unknown perm type: x",
                " does not have the form scheme:id:perm",
                "a:b does not have the form scheme:id:perm"
            ]
        );
    }

    #[test]
    fn x509_subjects_may_contain_commas() {
        for subject in [
            "CN=app",
            "CN=app,OU=a,O=Acme",
            r"CN=app,O=Acme\, Inc.",
            r#"CN=app,O="Acme, Sons, Inc.",C=US"#,
            "CN=system:node:a1,O=system:nodes",
            "1.2.840.113549.1.9.1=#1603614062,CN=app",
        ] {
            let acl = parse(&format!("x509:{subject}:rw,x509:{subject}:a,ip:::1:r")).unwrap();
            let ids: Vec<&str> = acl.iter().map(|entry| entry.id.as_str()).collect();
            assert_eq!(ids, [subject, subject, "::1"]);
        }
    }

    #[test]
    fn malformed_x509_entry_does_not_absorb_the_next() {
        for text in [
            "x509:CN=app,O=Acme",
            "x509:CN=app,O=Acme,world:anyone:r",
            "x509:CN=app,O=Acme:rx,digest:a:b=:r",
            "x509:CN=app,x509:CN=ops:r",
            "x509:CN=app:r,CN=ops:r",
            "sasl:CN=app,O=Acme:r",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
