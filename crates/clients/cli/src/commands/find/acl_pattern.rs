//! The value of `find -acl`, which describes an entry of an ACL.

use super::glob::Glob;
use crate::formats::acl::{self, is_masked, split_digest};
use crate::formats::failure::Failure;
use oxkeeper_driver::Acl;

/// The schemes that a server stores without a custom provider, each with the form of its entries.
const BUILT_IN_SCHEMES: [(&str, &str); 5] = [
    ("world", "the id anyone, as in world:anyone:w"),
    ("ip", "an address or a network, as in ip:10.0.0.0/8:w"),
    ("digest", "a user and at most one hash, as in digest:app:w"),
    ("sasl", "a principal, as in sasl:app:w"),
    ("x509", "a subject, as in x509:CN=app:w"),
];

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
    /// # Errors
    /// What was expected instead, if the pattern is malformed or cannot match any entry.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let pattern = Self::split(text).ok_or("one entry, such as world:anyone:w")?;
        if pattern.scheme.1.is_none() || pattern.id.1.is_none() {
            return Err("valid patterns for the scheme and the id, such as 'ip:10.*:w'");
        }
        if pattern.scheme.0 == "auth" {
            return Err("the identity that the server stores for auth, such as digest:app:w");
        }

        match BUILT_IN_SCHEMES.iter().find(|(scheme, _)| *scheme == pattern.scheme.0) {
            Some((scheme, expected)) if !pattern.fits_id_of(scheme) => Err(expected),
            _ => Ok(pattern),
        }
    }

    fn split(text: &str) -> Option<Self> {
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

    /// Returns whether the pattern can match an entry of a built-in scheme.
    pub(super) fn fits_built_in_scheme(&self) -> bool {
        let mut schemes = BUILT_IN_SCHEMES.iter();
        schemes.any(|(scheme, _)| self.scheme.matches(scheme) && self.fits_id_of(scheme))
    }

    /// Returns whether the pattern can match an id that servers accept for a built-in scheme.
    fn fits_id_of(&self, scheme: &str) -> bool {
        let id = &self.id.0;
        match scheme {
            _ if id.is_empty() => false,
            "world" => self.id.matches("anyone"),
            "ip" if id.contains(['[', '\\']) => true,
            "ip" if id.contains(['*', '?']) => {
                id.chars().all(|c| c.is_ascii_hexdigit() || ".:/*?".contains(c))
            }
            "ip" => oxkeeper_auth::is_valid_ip_id(id),
            "digest" => self.hash.as_ref().is_none_or(|it| !it.0.is_empty() && !it.0.contains(':')),
            _ => true,
        }
    }

    /// Returns whether an ACL has a custom scheme that the pattern names.
    pub(super) fn finds_custom_scheme(&self, acl: &[Acl]) -> bool {
        let is_custom = |name: &str| BUILT_IN_SCHEMES.iter().all(|(scheme, _)| *scheme != name);
        acl.iter().any(|entry| is_custom(&entry.scheme) && self.scheme.matches(&entry.scheme))
    }

    /// Returns the failure for a pattern that fits neither a built-in scheme nor a stored one.
    pub(super) fn unknown_scheme_failure(&self) -> Failure {
        Failure::refused(format!(
            "Invalid value for -acl: `{}:{}` fits no built-in scheme ({}), and no readable ACL \
             below the path has such a custom scheme.",
            self.scheme.0,
            self.id.0,
            BUILT_IN_SCHEMES.map(|(scheme, _)| scheme).join(", ")
        ))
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
            assert!(AclPattern::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn patterns_that_cannot_match_are_refused() {
        let impossible = "world:anybody:w world:Anyone:w world::w auth::w ip:localhost:r ip:10.0.0:r \
                          ip:zk*:r digest::r digest:u::r digest:digest:u:H:r sasl:[z-a]:r [z-a]:*:r";
        for pattern in impossible.split(' ') {
            assert!(AclPattern::parse(pattern).is_err(), "{pattern}");
        }
        for pattern in ["*:*:a", "w*:any*:", "ip:10.*:", "ip:::1:r", "ip:10.0.0.0/8:", "*:bob:r"] {
            assert!(AclPattern::parse(pattern).unwrap().fits_built_in_scheme(), "{pattern}");
        }
    }

    #[test]
    fn other_schemes_must_be_in_an_acl() {
        let acl = acl::parse("world:anyone:r,token:a:r").unwrap();
        for (text, is_found) in
            [("token:b:w", true), ("t*:b:", true), ("World:anyone:r", false), ("wor*:all:", false)]
        {
            let pattern = AclPattern::parse(text).unwrap();
            assert!(!pattern.fits_built_in_scheme(), "{text}");
            assert_eq!(pattern.finds_custom_scheme(&acl), is_found, "{text}");
        }
    }
}
