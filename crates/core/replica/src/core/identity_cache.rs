//! Converts the identities of forwarded requests to and from their wire format. A client's
//! pipelined requests are consecutive, so the last result is kept.

use crate::wire::request::Identities;
use oxkeeper_auth::Identity;
use oxkeeper_zab::packet::AuthIds;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct IdentityCache {
    /// The identities that were encoded last, and their wire format.
    encoded: Option<(Identities, AuthIds)>,
    /// The bytes that were decoded last. They are copied, because a reference would keep the whole
    /// receive buffer in memory.
    received: Vec<u8>,
    /// The result of decoding `received`.
    decoded: Identities,
}

impl IdentityCache {
    pub(super) fn encode(&mut self, identities: &Identities) -> AuthIds {
        self.encoded.take_if(|(last, _)| last != identities);
        let (_, ids) = self.encoded.get_or_insert_with(|| {
            let pairs: Vec<_> =
                identities.iter().map(|identity| (&*identity.scheme, &*identity.id)).collect();
            (identities.clone(), AuthIds::new(&pairs))
        });
        ids.clone()
    }

    pub(super) fn decode(&mut self, ids: Option<&AuthIds>) -> Identities {
        let Some(ids) = ids else { return Identities::default() };
        if self.received != ids.as_bytes() {
            ids.as_bytes().clone_into(&mut self.received);
            let identities = ids.iter().map(|(scheme, id)| Identity::new(&scheme, &id));
            self.decoded = Arc::new(identities.collect());
        }
        self.decoded.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_never_gets_the_identities_of_the_previous_one() {
        let mut learner = IdentityCache::default();
        let mut leader = IdentityCache::default();
        for users in ["ann", "ann", "bob", "bob ann", "bob", "", "ann"] {
            let identities = users.split_whitespace().map(|user| Identity::new("sasl", user));
            let identities = Arc::new(identities.collect());
            assert_eq!(leader.decode(Some(&learner.encode(&identities))), identities);
            assert!(leader.decode(None).is_empty());
        }
    }
}
