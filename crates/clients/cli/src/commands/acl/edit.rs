//! Computes the ACL that `setAcl --add` and `--remove` give a znode.

use crate::formats::acl::{is_masked, split_digest};
use crate::formats::failure::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_driver::Acl;
use oxkeeper_proto::perms;
use std::collections::HashMap;

const MASKED: &str = "its ACL has a masked password hash; authenticate with ADMIN permission";
const LAST_ADMIN: &str = "it would lose its last entry with ADMIN permission";
const LAST_ENTRY: &str = "it would lose its last entry";
/// What an entry of `--remove` without permissions revokes: every bit, and so the entry itself.
const WHOLE_ENTRY: i32 = -1;

/// A change of an ACL.
pub(super) enum Edit {
    /// Replaces all entries.
    Replace(Vec<Acl>),
    /// Revokes the permissions in `remove`, and then grants those in `add`.
    Entries { add: Vec<Acl>, remove: Removals },
}

/// The entries of `--remove`, indexed so that an edit takes linear time.
pub(super) struct Removals {
    entries: Vec<Acl>,
    by_key: HashMap<Key, Removal>,
}

#[derive(Default)]
struct Removal {
    perms: i32,
    /// Whether an ACL has had this key.
    is_seen: bool,
}

/// A way in which an entry of `--remove` can name a stored entry.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    /// By scheme and id.
    Id(String, String),
    /// By a digest user, with any hash.
    User(String),
    /// Perhaps by a digest user and a hash, if the stored hash is masked.
    MaskedUser(String),
}

impl Key {
    fn of_given(entry: &Acl) -> Vec<Self> {
        let id = Self::Id(entry.scheme.clone(), entry.id.clone());
        match split_digest(&entry.id) {
            _ if entry.scheme != "digest" => vec![id],
            (user, None) => vec![Self::User(user.to_owned())],
            (user, Some(_)) => vec![id, Self::MaskedUser(user.to_owned())],
        }
    }
}

impl Removals {
    fn new(entries: Vec<Acl>) -> Self {
        let mut by_key = HashMap::<Key, Removal>::new();
        for entry in &entries {
            for key in Key::of_given(entry) {
                let perms = if entry.perms == 0 { WHOLE_ENTRY } else { entry.perms };
                by_key.entry(key).or_default().perms |= perms;
            }
        }
        Self { entries, by_key }
    }

    /// Returns the permissions to revoke for a key, and notes that an ACL has it.
    fn look_up(&mut self, key: Key) -> i32 {
        let Some(removal) = self.by_key.get_mut(&key) else { return 0 };
        removal.is_seen = true;
        removal.perms
    }

    /// Revokes permissions of a stored entry. Returns whether it has lost its last one, or `None`
    /// if its masked hash hides whether it is meant.
    fn revoke(&mut self, entry: &mut Acl) -> Option<bool> {
        let user = || split_digest(&entry.id).0.to_owned();
        let mut revoked = self.look_up(Key::Id(entry.scheme.clone(), entry.id.clone()));
        if entry.scheme == "digest" {
            revoked |= self.look_up(Key::User(user()));
        }
        let in_doubt = if is_masked(entry) { self.look_up(Key::MaskedUser(user())) } else { 0 };

        let affects = |bits: i32, perms: i32| bits == WHOLE_ENTRY || bits & perms != 0;
        let is_emptied = affects(revoked, entry.perms) && entry.perms & !revoked == 0;
        entry.perms &= !revoked;
        (is_emptied || !affects(in_doubt, entry.perms)).then_some(is_emptied)
    }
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
            return Ok(Self::Entries { add, remove: Removals::new(remove) });
        };
        Err(Failure::refused(problem))
    }

    /// Returns the entries of `--remove` whose identity no ACL has had so far.
    pub(super) fn unseen_removals(&self) -> Vec<&Acl> {
        let Self::Entries { remove, .. } = self else { return Vec::new() };
        let is_unseen = |key: &Key| !remove.by_key[key].is_seen;
        remove.entries.iter().filter(|entry| Key::of_given(entry).iter().all(is_unseen)).collect()
    }

    /// Returns the new ACL, or `None` if it needs no change.
    ///
    /// # Errors
    /// Why the znode must be skipped.
    pub(super) fn apply(&mut self, old: &[Acl]) -> Result<Option<Vec<Acl>>, &'static str> {
        let (add, remove) = match self {
            Self::Replace(new) => return Ok((new != old).then(|| new.clone())),
            Self::Entries { add, remove } => (add, remove),
        };

        let mut new = old.to_vec();
        // Look at all entries before failing, so that each counts as seen.
        let emptied: Vec<_> = new.iter_mut().map(|entry| remove.revoke(entry)).collect();
        if emptied.contains(&None) {
            return Err(MASKED);
        }
        grant(&mut new, add);
        let mut emptied = emptied.into_iter().flatten();
        new.retain(|entry| !emptied.next().unwrap_or(false) || entry.perms != 0);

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

fn grant(acl: &mut Vec<Acl>, granted: &[Acl]) {
    // An identity may have several entries. This has its first one, and all its permissions.
    let identity = |entry: &Acl| (entry.scheme.clone(), entry.id.clone());
    let mut held = HashMap::new();
    for (at, entry) in acl.iter().enumerate() {
        let (_, perms) = held.entry(identity(entry)).or_insert((at, 0));
        *perms |= entry.perms;
    }

    for entry in granted {
        let (at, perms) = held.entry(identity(entry)).or_insert((acl.len(), 0));
        match acl.get_mut(*at) {
            Some(first) => first.perms |= entry.perms & !*perms,
            None => acl.push(entry.clone()),
        }
        *perms |= entry.perms;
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
            ("ip:1:a", "ip:3:r,ip:2:r,ip:3:w", "", Ok("ip:1:a,ip:3:rw,ip:2:r")),
            ("ip:1:a,ip:2:crw", "", "ip:2:r,ip:2:w", Ok("ip:1:a,ip:2:c")),
            ("ip:1:a,digest:u:x:r", "", "digest:u:A:r,digest:u:*:", Ok("ip:1:a")),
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
            let new = Edit::Entries { add: acl(add), remove: Removals::new(acl(remove)) }
                .apply(&acl(old));
            assert_eq!(new.map(Option::unwrap_or_default), expected.map(acl), "{old} {remove}");
        }
    }
}
