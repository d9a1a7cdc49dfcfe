//! Safe calls of the parts of AWS-LC that `aws-lc-rs` does not offer: the validation of a
//! certificate path (RFC 5280), CRLs, and signatures with every key that Java takes.
//!
//! This crate holds the `unsafe` code. It reads no file and no clock. Which paths are tried and who
//! is trusted is decided by the crate `tls`.
//!
//! In this crate, "the library" is AWS-LC. It also records each failure in a thread-local error
//! queue. Nothing reads or clears that queue, which is harmless because it keeps only the last 16
//! entries.

#![deny(clippy::undocumented_unsafe_blocks)]

mod certificate;
mod key;
mod owned;
mod path;
mod revocation;
mod scope;

pub use certificate::Certificate;
pub use key::{Hash, KeyKind, PrivateKey, PublicKey, SignatureMethod};
pub use path::{Fault, PathError, validate};
pub use revocation::RevocationList;
pub use scope::RevocationReasons;

#[cfg(test)]
mod tests {
    /// With two versions, the program would contain the library twice.
    #[test]
    fn rustls_links_the_same_aws_lc_version() {
        let lock = include_str!("../../../../Cargo.lock");
        assert_eq!(lock.matches("name = \"aws-lc-sys\"").count(), 1);
    }
}
