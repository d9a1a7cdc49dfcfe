//! Passwords of sessions, with which a client moves its session to another server.

use core::fmt;
use hmac::{Hmac, Mac};
use oxkeeper_proto::SessionId;
use sha2::Sha256;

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

#[cfg(test)]
mod tests {
    use super::*;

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
