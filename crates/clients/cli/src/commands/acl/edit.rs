//! Computes the ACL that `setAcl --add` and `--remove` give a znode.

use crate::formats::acl::{is_masked, split_digest};
use crate::formats::failure::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_driver::Acl;
use oxkeeper_proto::perms;

const MASKED: &str = "its ACL has a masked password hash; authenticate with ADMIN permission";
const LAST_ADMIN: &str = "it would lose its last entry with ADMIN permission";
const LAST_ENTRY: &str = "it would lose its last entry";

/// A change of an ACL.
pub(super) enum Edit {
    /// Replaces all entries.
    Replace(Vec<Acl>),
    /// Revokes the permissions in `remove`, and then grants those in `add`.
    Entries { add: Vec<Acl>, remove: Vec<Acl> },
}

impl Edit {
    /// # Errors
    /// An entry cannot be compared with stored ones, or grants nothing.
    pub(super) fn entries(add: Vec<Acl>, remove: Vec<Acl>) -> Result<Self, Failure> {
        let problem = if add.iter().chain(&remove).any(|entry| entry.scheme == "auth") {
            "--add and --remove need the identity itself instead of the scheme auth"
        } else if add.iter().any(lacks_hash) {
            "--add needs a digest entry with a password hash; `oxkeeper digest` prints it"
        } else if add.iter().chain(&remove).any(is_pattern) {
            "--add and --remove take no patterns; name each identity"
        } else if add.iter().any(|entry| entry.perms == 0) {
            "--add needs permissions in each entry"
        } else {
            return Ok(Self::Entries { add, remove });
        };
        Err(Failure::refused(problem))
    }

    /// Returns the entries of `--remove`.
    pub(super) fn removals(&self) -> &[Acl] {
        match self {
            Self::Replace(_) => &[],
            Self::Entries { remove, .. } => remove,
        }
    }

    /// Returns the new ACL, or `None` if it needs no change.
    ///
    /// # Errors
    /// Why the znode must be skipped.
    pub(super) fn apply(&self, old: &[Acl]) -> Result<Option<Vec<Acl>>, &'static str> {
        let (add, remove) = match self {
            Self::Replace(new) => return Ok((new != old).then(|| new.clone())),
            Self::Entries { add, remove } => (add, remove),
        };

        let mut new = old.to_vec();
        let mut is_revoked = vec![false; old.len()];
        for (entry, is_revoked) in new.iter_mut().zip(&mut is_revoked) {
            for revoked in remove {
                let bits = if revoked.perms == 0 { perms::ALL } else { revoked.perms };
                let is_affected = entry.perms & bits != 0 || revoked.perms == 0;
                if is_affected && names(revoked, entry).ok_or(MASKED)? {
                    entry.perms &= !bits;
                    *is_revoked = true;
                }
            }
        }
        for granted in add {
            grant(&mut new, granted);
        }
        let mut is_revoked = is_revoked.into_iter();
        new.retain(|entry| !is_revoked.next().unwrap_or(false) || entry.perms != 0);

        let has_admin = |acl: &[Acl]| acl.iter().any(|entry| entry.perms & perms::ADMIN != 0);
        if new == old {
            Ok(None)
        } else if new.iter().any(is_masked) {
            Err(MASKED)
        } else if has_admin(old) && !has_admin(&new) {
            Err(LAST_ADMIN)
        } else if new.is_empty() {
            Err(LAST_ENTRY)
        } else {
            Ok(Some(new))
        }
    }
}

/// Returns whether no password can match a digest entry.
fn lacks_hash(entry: &Acl) -> bool {
    /// The length of MD5, which is the shortest digest.
    const MIN_HASH_BYTES: usize = 16;
    let hash = split_digest(&entry.id).1.and_then(|hash| STANDARD.decode(hash).ok());
    entry.scheme == "digest" && hash.is_none_or(|hash| hash.len() < MIN_HASH_BYTES)
}

/// Returns whether an entry looks like a pattern of `find -acl`. A certificate may contain `*`.
fn is_pattern(entry: &Acl) -> bool {
    let is_certificate = entry.scheme == "x509";
    entry.scheme.contains('*') || (!is_certificate && split_digest(&entry.id).0.contains('*'))
}

/// Returns whether `given` has the identity of `entry`, or `None` if a masked hash hides that.
pub(super) fn names(given: &Acl, entry: &Acl) -> Option<bool> {
    if given.scheme != "digest" || entry.scheme != "digest" || given.id == entry.id {
        return Some(given.scheme == entry.scheme && given.id == entry.id);
    }

    let (user, hash) = split_digest(&given.id);
    let is_same_user = user == split_digest(&entry.id).0;
    match hash {
        Some(_) if is_same_user && is_masked(entry) => None,
        hash => Some(is_same_user && hash.is_none()),
    }
}

fn grant(acl: &mut Vec<Acl>, granted: &Acl) {
    // An identity may have several entries.
    let is_same = |entry: &Acl| entry.scheme == granted.scheme && entry.id == granted.id;
    let held = acl.iter().filter(|entry| is_same(entry)).fold(0, |all, entry| all | entry.perms);
    match acl.iter_mut().find(|entry| is_same(entry)) {
        Some(entry) => entry.perms |= granted.perms & !held,
        None => acl.push(granted.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::acl::parse;

    #[test]
    fn entries_that_nobody_can_match_are_refused() {
        let is_accepted = |add: &str, remove: &str| {
            Edit::entries(parse(add).unwrap(), parse(remove).unwrap()).is_ok()
        };
        assert!(is_accepted(
            "digest:u:2jmj7l5rSw0yVb/vlWAYkK/YBwk=:r,x509:CN=*.a:r",
            "digest:u:*:"
        ));
        for add in ["digest:u:x:r", "digest:u:*:r", "digest:u:password:r", "digest:u:r"] {
            assert!(!is_accepted(add, "ip:1:"), "{add}");
        }
        for remove in ["ip:10.*:", "digest:*:", "*:anyone:w"] {
            assert!(!is_accepted("ip:1:r", remove), "{remove}");
        }
    }

    #[test]
    fn entries_are_edited_unless_that_could_lock_a_user_out() {
        let acl = |text: &str| if text.is_empty() { Vec::new() } else { parse(text).unwrap() };
        for (old, add, remove, expected) in [
            ("ip:1:ra", "ip:2:r", "", Ok("ip:1:ra,ip:2:r")),
            ("ip:1:ra", "ip:1:w", "", Ok("ip:1:rwa")),
            ("ip:1:r,ip:1:a", "ip:1:a", "ip:2:r", Ok("")),
            ("ip:1:a,ip:2:r", "ip:1:a", "ip:1:", Ok("")),
            ("ip:1:rwa,ip:1:w,ip:2:", "", "ip:1:w", Ok("ip:1:ra,ip:2:")),
            ("ip:1:a,ip:2:rw,ip:2:", "", "ip:2:", Ok("ip:1:a")),
            ("digest:u:A:a", "digest:u:B:a", "digest:u:A:a", Ok("digest:u:B:a")),
            ("digest:u:A:a,digest:u:B:a", "", "digest:u:A:", Ok("digest:u:B:a")),
            ("digest:u:A:r,digest:u:B:r,ip:1:a", "", "digest:u:r", Ok("ip:1:a")),
            ("digest:u:x:a,ip:1:r", "ip:1:r", "digest:v:A:", Ok("")),
            ("digest:u:x:a,ip:1:r", "", "ip:1:r", Err(MASKED)),
            ("digest:u:x:a,ip:1:r", "", "digest:u:A:", Err(MASKED)),
            ("ip:1:ra,ip:2:r", "", "ip:1:a", Err(LAST_ADMIN)),
            ("ip:1:r", "", "ip:1:r", Err(LAST_ENTRY)),
        ] {
            let new = Edit::Entries { add: acl(add), remove: acl(remove) }.apply(&acl(old));
            assert_eq!(new.map(Option::unwrap_or_default), expected.map(acl), "{old} {remove}");
        }
    }
}
