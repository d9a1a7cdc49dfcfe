//! The value of `find -acl`, which describes an entry of an ACL.

use super::glob::Glob;
use crate::formats::acl::{self, is_masked, split_digest};
use oxkeeper_driver::Acl;

/// `scheme:id:permissions`, with patterns for the scheme and the id.
pub(super) struct AclPattern {
    scheme: Part,
    id: Part,
    /// The parts of `id` for a digest entry. The hash is `None` if any matches.
    user: Part,
    hash: Option<Part>,
    perms: i32,
    /// Whether one of the permissions is enough, as in GNU's `-perm /mode`.
    accepts_any: bool,
}

/// A pattern that also matches its own text, since a certificate's subject may have backslashes.
struct Part(String, Option<Glob>);

impl Part {
    fn new(text: &str) -> Self {
        Self(text.to_owned(), Glob::new(text, false))
    }

    fn matches(&self, text: &str) -> bool {
        self.0 == text || self.1.as_ref().is_some_and(|glob| glob.matches(text))
    }
}

impl AclPattern {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (identity, letters) = text.rsplit_once(':')?;
        let any_of = letters.strip_prefix('/').filter(|letters| !letters.is_empty());
        let entries = acl::parse(&format!("{identity}:{}", any_of.unwrap_or(letters))).ok()?;
        let [entry] = entries.as_slice() else { return None };

        let (user, hash) = split_digest(&entry.id);
        Some(Self {
            scheme: Part::new(&entry.scheme),
            id: Part::new(&entry.id),
            user: Part::new(user),
            hash: hash.map(Part::new),
            perms: entry.perms,
            accepts_any: any_of.is_some(),
        })
    }

    /// Returns whether an entry matches, or `None` if that depends on a masked hash.
    pub(super) fn matches(&self, acl: &[Acl]) -> Option<bool> {
        let mut outcome = Some(false);
        for entry in acl {
            match self.matches_entry(entry) {
                Some(true) => return Some(true),
                Some(false) => {}
                None => outcome = None,
            }
        }
        outcome
    }

    fn matches_entry(&self, entry: &Acl) -> Option<bool> {
        let shared = entry.perms & self.perms;
        let has_perms = if self.accepts_any { shared != 0 } else { shared == self.perms };
        if !has_perms || !self.scheme.matches(&entry.scheme) {
            return Some(false);
        }
        if entry.scheme != "digest" {
            return Some(self.id.matches(&entry.id));
        }

        let (user, hash) = split_digest(&entry.id);
        match &self.hash {
            _ if !self.user.matches(user) => Some(false),
            None => Some(true),
            Some(_) if is_masked(entry) => None,
            Some(pattern) => Some(pattern.matches(hash.unwrap_or_default())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_by_scheme_id_and_permissions() {
        let acl = r"world:anyone:rw,digest:u:H/=:a,digest:m:x:r,x509:CN=a\,b,O=c:d";
        let acl = acl::parse(acl).unwrap();
        for (pattern, expected) in [
            ("world:anyone:w", Some(true)),
            ("world:anyone:wa", Some(false)),
            ("world:anyone:/wa", Some(true)),
            ("world:anyone:/cd", Some(false)),
            ("ip:*:", Some(false)),
            ("*:*:a", Some(true)),
            ("digest:u:H/=:", Some(true)),
            ("digest:u:other:", Some(false)),
            ("digest:m:r", Some(true)),
            ("digest:m:*:r", Some(true)),
            ("digest:m:H:r", None),
            ("digest:m:H:w", Some(false)),
            ("digest:*:H/=:", Some(true)),
            (r"x509:CN=a\,b,O=c:d", Some(true)),
        ] {
            assert_eq!(AclPattern::parse(pattern).unwrap().matches(&acl), expected, "{pattern}");
        }
        for invalid in ["world:anyone", "world:anyone:x", "world:anyone:/", "ip:1:r,ip:2:r"] {
            assert!(AclPattern::parse(invalid).is_none(), "{invalid}");
        }
    }
}
