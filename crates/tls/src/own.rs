//! Which key of a store is shown. Java chooses for each connection; here the choice is made when it
//! can change.

use crate::error::{Cause, OptionError};
use crate::options::StoreFile;
use oxkeeper_keystore::{Certificate, KeyEntry, Usage};
use rustls::crypto::KeyProvider;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

/// What a certificate is needed for: as `extendedKeyUsage` names it, and whether one may be used
/// for it.
pub(crate) type Purpose = (&'static str, fn(Usage) -> bool);

pub(crate) const OF_SERVER: Purpose = ("serverAuth", |usage| usage.servers);
pub(crate) const OF_CLIENT: Purpose = ("clientAuth", |usage| usage.clients);

/// The keys of a store that have certificates: one at least.
pub(crate) struct Keys<'a> {
    pub store: &'a StoreFile,
    entries: Vec<KeyEntry>,
    /// Seconds since 1970.
    now: i64,
}

impl<'a> Keys<'a> {
    pub fn read(
        store: &'a StoreFile,
        now: i64,
        remarks: &mut Vec<String>,
    ) -> Result<Self, OptionError> {
        let entries = store.read_keys(remarks)?;
        if entries.is_empty() {
            Err(store.error(Cause::NoKey))
        } else {
            Ok(Self { store, entries, now })
        }
    }

    /// The first key that suits best, as in Java: the purpose of its certificate counts more than
    /// the dates.
    ///
    /// # Errors
    /// Not even this one can be used today.
    pub fn choose(
        &self,
        provider: &dyn KeyProvider,
        (purpose, suits): Purpose,
        remarks: &mut Vec<String>,
    ) -> Result<&KeyEntry, OptionError> {
        let faults = |entry: &KeyEntry| {
            let leaf = &entry.chain[0];
            let is_unknown =
                self.entries.len() > 1 && provider.load_private_key(for_rustls(entry)).is_err();
            (
                is_unknown,
                !(suits(leaf.usage()) && leaf.usage().signatures),
                problem(leaf, self.now).is_some(),
            )
        };
        let chosen = self.entries.iter().min_by_key(|entry| faults(entry)).expect("one at least");
        if let Some(cause) = problem(&chosen.chain[0], self.now) {
            return Err(self.store.error(cause));
        }
        let first = &self.entries[0];
        if first != chosen {
            let reason = match faults(first) {
                (true, ..) => "is of a kind that is not supported",
                (_, true, _) => "has a certificate for another purpose",
                _ => "has a certificate that is not valid today",
            };
            remarks.push(self.store.remark(&format!(
                "the key {:?} is used, since {:?} {reason}",
                chosen.alias, first.alias
            )));
        }
        if faults(chosen).1 {
            remarks.push(self.store.remark(&format!(
                "the certificate of {:?} is for another purpose, and the other side may refuse \
                 it; issue it again with extendedKeyUsage={purpose} and \
                 keyUsage=digitalSignature, or without these extensions",
                chosen.chain[0].subject()
            )));
        }
        Ok(chosen)
    }

    /// When another key may be the right one, in seconds since 1970.
    pub fn next_choice(&self) -> Option<i64> {
        let leaves =
            self.entries.iter().map(|entry| &entry.chain[0]).filter(|_| self.entries.len() > 1);
        leaves
            .flat_map(|leaf| [leaf.not_before(), leaf.not_after() + 1])
            .filter(|&time| time > self.now)
            .min()
    }
}

pub(crate) fn for_rustls(entry: &KeyEntry) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(entry.key.pkcs8().to_vec()).into()
}

/// Why every peer would refuse the certificate.
fn problem(leaf: &Certificate, now: i64) -> Option<Cause> {
    const DAY: i64 = 86_400;
    match leaf {
        _ if leaf.not_after() < now => Some(Cause::Expired((now - leaf.not_after()) / DAY)),
        _ if leaf.not_before() > now => {
            Some(Cause::NotYetValid((leaf.not_before() - now) / DAY + 1))
        }
        _ if leaf.version() < 3 => Some(Cause::FirstVersion),
        _ => None,
    }
}
