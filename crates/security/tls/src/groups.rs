//! The elliptic curves for the key exchange. rustls provides X25519, P-256 and P-384; this file
//! adds P-521 with AWS-LC.

use aws_lc_rs::agreement::{self, ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of an uncompressed elliptic curve point (SEC 1, 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

/// Returns the lists of curves that a server tries in turn, until the client supports a curve of
/// the list.
///
/// With a single list, rustls would pick a curve by its own ranking, in which X25519 comes last.
/// Nearly all clients list every curve, but send a key share only for X25519. Each of them would
/// then need a second round trip, and get a slower curve.
pub(crate) fn server_preferences() -> [Vec<&'static dyn SupportedKxGroup>; 3] {
    [vec![X25519], vec![SECP256R1], all()]
}

/// Returns all supported curves. P-521 is needed because a TLS 1.2 client must also list the curve
/// of the server's certificate (RFC 8422, 5.3), which may be P-521.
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
        // TLS allows only uncompressed points, but AWS-LC would accept other encodings too.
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
