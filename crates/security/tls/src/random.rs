//! Cryptographically secure random bytes.

/// Returns random bytes for a nonce or a key.
///
/// # Panics
/// If the system's generator fails, which does not happen once it has booted.
#[must_use]
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
