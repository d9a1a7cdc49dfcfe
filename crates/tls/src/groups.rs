//! The curves for the key exchange. rustls has all but P-521.

use aws_lc_rs::agreement::{self, ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of an uncompressed elliptic curve point (SEC 1, 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

/// The curves that a server tries, one list after the other, until the client has one.
///
/// rustls picks a curve by a ranking of its own, in which X25519 comes last. Nearly all clients
/// list every curve and send a key for X25519 only, so each would pay for a second round trip and
/// a slower curve.
pub(crate) fn server_preferences() -> [Vec<&'static dyn SupportedKxGroup>; 3] {
    [vec![X25519], vec![SECP256R1], all()]
}

/// In TLS 1.2 a client must also list the curve of the server's certificate (RFC 8422, 5.3).
pub(crate) fn all() -> Vec<&'static dyn SupportedKxGroup> {
    vec![X25519, SECP256R1, SECP384R1, &P521]
}

#[derive(Debug)]
struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let failed = |_| Error::FailedToGetRandomBytes;
        let secret =
            EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new()).map_err(failed)?;
        let public = secret.compute_public_key().map_err(failed)?;
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct Exchange {
    secret: EphemeralPrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        // TLS allows only uncompressed points, and the library takes other forms as well.
        if peer.first() != Some(&UNCOMPRESSED_POINT) {
            return Err(invalid);
        }
        let peer = UnparsedPublicKey::new(&ECDH_P521, peer);
        agreement::agree_ephemeral(self.secret, peer, invalid, |secret| Ok(secret.into()))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
