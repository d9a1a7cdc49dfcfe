//! Passwords of sessions, with which a client moves its session to another server.

use core::fmt;
use hmac::{Hmac, KeyInit, Mac};
use oxkeeper_proto::{KeyRecord, SessionId, mutant};
use sha2::Sha256;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

/// Derives passwords from a secret that all members of an ensemble have. Without such a secret, as
/// in ZooKeeper, anyone who knows a session id can compute its password.
#[derive(Clone)]
pub struct SessionSecret(Hmac<Sha256>);

impl SessionSecret {
    /// Takes the secret, of any length.
    ///
    /// # Panics
    /// Never: HMAC takes keys of any length.
    pub fn new(secret: &[u8]) -> Self {
        Self(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"))
    }

    /// Returns the password of a session.
    pub fn password(&self, session: SessionId) -> [u8; 16] {
        let code = self.0.clone().chain_update(session.0.to_be_bytes()).finalize().into_bytes();
        *code.first_chunk().expect("32 bytes")
    }
}

impl fmt::Debug for SessionSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The result of checking a session's password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordCheck {
    /// The password is right.
    Accepted {
        /// Whether it comes from the session key.
        is_secret: bool,
    },
    /// No key of this server covers the session, so it cannot tell the owner's password from any
    /// other. It accepts the password, and answers with the same one: the key may return.
    Unverifiable,
    /// The password is refused here, but another server may accept it. The client must not be told
    /// that a live session has expired.
    InDoubt,
    /// No server has issued this password.
    Wrong,
}

/// Issues and checks the passwords of a server. `docs/internals/sessions.md` has the rules.
#[derive(Debug)]
pub struct SessionPasswords {
    /// The content of `oxkeeper.session.secretFile`, which takes precedence over the key.
    secret_file: Option<SessionSecret>,
    /// The core sets the session key, and the reactors read it.
    key: RwLock<Option<(KeyRecord, SessionSecret)>>,
}

impl SessionPasswords {
    pub(crate) fn new(secret_file: Option<SessionSecret>) -> Self {
        Self { secret_file, key: RwLock::default() }
    }

    /// Returns whether `oxkeeper.session.secretFile` is set.
    pub fn has_secret_file(&self) -> bool {
        self.secret_file.is_some()
    }

    /// Takes the current key record.
    pub fn set_record(&self, record: KeyRecord) {
        if !self.has_secret_file() {
            let key = Some((record, SessionSecret::new(&record.key.0)));
            *self.key.write().unwrap_or_else(PoisonError::into_inner) = key;
        }
    }

    /// Returns the password that does not depend on the session key: the secret file's, or else the
    /// one that ZooKeeper derives.
    pub fn ordinary(&self, session: SessionId) -> [u8; 16] {
        self.secret_file.as_ref().map_or_else(|| session.password(), |it| it.password(session))
    }

    /// Returns a number that differs between servers whose secret files differ. It is half of the
    /// password of an id that no session has, so it reveals less than any client learns.
    pub fn secret_file_fingerprint(&self) -> u64 {
        (u128::from_be_bytes(self.ordinary(SessionId::NONE)) >> 64) as u64
    }

    /// Returns the secret password of a session, unless its client is to get the ordinary one.
    pub fn secret(&self, session: SessionId) -> Option<[u8; 16]> {
        session.range()?;
        let key = self.key();
        let (record, secret) = key.as_ref()?;
        (!record.has_released(session)).then(|| secret.password(session))
    }

    /// Returns a password that this server accepts for a session in its tree.
    pub fn accepted(&self, session: SessionId) -> [u8; 16] {
        self.secret(session).unwrap_or_else(|| self.ordinary(session))
    }

    /// Checks the password with which a client resumes a session. `is_in_tree` says whether this
    /// server has applied the session's creation.
    pub fn check(&self, session: SessionId, password: &[u8], is_in_tree: bool) -> PasswordCheck {
        // Comparing two integers takes the same time wherever they differ.
        let password = password.try_into().ok().map(u128::from_ne_bytes);
        let is = |expected| password == Some(u128::from_ne_bytes(expected));
        let is_ordinary = is(self.ordinary(session));
        let as_ordinary = PasswordCheck::Accepted { is_secret: false };
        if session.range().is_none() || self.has_secret_file() {
            return if is_ordinary { as_ordinary } else { PasswordCheck::Wrong };
        }

        let key = self.key();
        if key.as_ref().is_some_and(|(_, secret)| is(secret.password(session))) {
            return PasswordCheck::Accepted { is_secret: true };
        }

        let is_covered = key.as_ref().is_some_and(|(record, _)| record.covers(session));
        // `derived-password-is-refused`: the range may be newer than this server's record. But its
        // announcement precedes its sessions, so that is impossible for one in the tree.
        let is_known = is_covered || is_in_tree || mutant!(UnknownRangeAccepted);
        if !is_ordinary {
            return match (is_covered, is_in_tree) {
                (true, _) => PasswordCheck::Wrong,
                // Anybody can compute the derived password, so a refusal would only hit the owner.
                (false, true) => PasswordCheck::Unverifiable,
                (false, false) => PasswordCheck::InDoubt,
            };
        }

        let is_protected = key.as_ref().is_some_and(|(record, _)| record.protects(session));
        if is_known && !is_protected { as_ordinary } else { PasswordCheck::InDoubt }
    }

    fn key(&self) -> RwLockReadGuard<'_, Option<(KeyRecord, SessionSecret)>> {
        self.key.read().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::PasswordCheck::{Accepted, InDoubt, Unverifiable, Wrong};
    use super::*;
    use oxkeeper_proto::{KeyPhase, SessionKey};

    const SECRET: PasswordCheck = Accepted { is_secret: true };
    const ORDINARY: PasswordCheck = Accepted { is_secret: false };

    /// Returns the passwords of a server whose key has had the ranges 4 and 5.
    fn passwords(phase: Option<KeyPhase>, secret_file: Option<&[u8]>) -> SessionPasswords {
        let passwords = SessionPasswords::new(secret_file.map(SessionSecret::new));
        if let Some(phase) = phase {
            let key = SessionKey([1; 32]);
            passwords.set_record(KeyRecord {
                key,
                first: 4,
                generation: 5,
                phase,
                is_shared: true,
            });
        }
        passwords
    }

    /// Checks the secret, the derived and a wrong password.
    fn check_all(
        passwords: &SessionPasswords,
        id: SessionId,
        is_in_tree: bool,
    ) -> [PasswordCheck; 3] {
        [SessionSecret::new(&[1; 32]).password(id), id.password(), [0; 16]]
            .map(|password| passwords.check(id, &password, is_in_tree))
    }

    #[test]
    fn a_password_is_wrong_only_if_no_server_can_have_issued_it() {
        use KeyPhase::{Closed, Closing, Open, Opening};
        for (phase, range, is_in_tree, expected) in [
            (Some(Opening), Some(5), true, [SECRET, InDoubt, Wrong]),
            (Some(Open), Some(5), true, [SECRET, InDoubt, Wrong]),
            (Some(Closing), Some(5), true, [SECRET, ORDINARY, Wrong]),
            (Some(Open), Some(4), false, [SECRET, ORDINARY, Wrong]),
            (Some(Closed), Some(6), false, [SECRET, InDoubt, InDoubt]),
            (Some(Open), Some(9), true, [SECRET, ORDINARY, Unverifiable]),
            (Some(Open), None, true, [Wrong, ORDINARY, Wrong]),
            (None, Some(5), true, [Unverifiable, ORDINARY, Unverifiable]),
            (None, Some(5), false, [InDoubt; 3]),
            (None, None, false, [Wrong, ORDINARY, Wrong]),
        ] {
            let id = SessionId::first(1, 9).take(range);
            let found = check_all(&passwords(phase, None), id, is_in_tree);
            assert_eq!(found, expected, "{phase:?} {range:?} {is_in_tree}");
        }
    }

    #[test]
    fn the_secret_file_takes_precedence_over_the_key() {
        let passwords = passwords(Some(KeyPhase::Open), Some(b"file"));
        let id = SessionId::first(1, 9).in_range(5);
        assert_eq!(check_all(&passwords, id, true), [Wrong; 3]);
        assert_eq!(passwords.accepted(id), SessionSecret::new(b"file").password(id));
        assert_eq!(passwords.check(id, &passwords.accepted(id), false), ORDINARY);
    }

    /// As `printf '\x01\0\0\x12\x6c\xb8\0\0' | openssl dgst -sha256 -hmac key` computes it.
    #[test]
    fn passwords_depend_on_the_secret_and_on_the_session() {
        let password = SessionSecret::new(b"key").password(SessionId(0x0100_0012_6cb8_0000));
        let text: String = password.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text, "5e3cf12c6373ded9d2c0732b40a40108");
        assert_ne!(
            SessionSecret::new(b"other").password(SessionId(0x0100_0012_6cb8_0000)),
            password
        );
        assert_ne!(SessionSecret::new(b"key").password(SessionId(0x0100_0012_6cb8_0001)), password);
    }
}
