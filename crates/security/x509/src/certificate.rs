//! A safe wrapper for X.509 certificates parsed by AWS-LC.

use crate::key::PublicKey;
use crate::owned::Owned;
use aws_lc_sys as lc;
use std::ffi::c_int;
use std::{ptr, slice};

/// A DER-encoded `authorityKeyIdentifier` extension that names an issuer with the serial number -1.
/// Adding it stops AWS-LC from treating a certificate as self-signed.
const OTHER_ISSUER: &[u8] = &[0x30, 12, 6, 3, 0x55, 0x1d, 0x23, 4, 5, 0x30, 3, 0x82, 1, 0xff];

/// A decoded certificate.
pub struct Certificate(Owned<lc::X509>);

// SAFETY: a certificate is changed only while it is constructed. The library counts references
// atomically, and fills its caches under a lock.
unsafe impl Send for Certificate {}
// SAFETY: as above.
unsafe impl Sync for Certificate {}

impl Certificate {
    /// Decodes a certificate of a trust store, or one that is not going to be validated.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        // SAFETY: these are the functions for `X509`.
        unsafe { Owned::decode(der, lc::d2i_X509, lc::X509_free) }.map(Self)
    }

    /// Decodes a certificate that a peer has sent, for [`validate`](crate::validate).
    ///
    /// AWS-LC rejects two kinds of certificates that Java accepts, without calling the verification
    /// callback that could override it. So their decoded form is adjusted here. Neither change
    /// grants a right, and the issuer's signature is still checked over the received bytes, which
    /// AWS-LC keeps.
    pub fn from_peer_der(der: &[u8]) -> Option<Self> {
        let mut certificate = Self::from_der(der)?;

        // AWS-LC rejects a path length together with `CA:FALSE`, where it has no meaning. Removing
        // the extension is safe, because a certificate without it is not a CA either.
        if certificate.has_unused_path_length() {
            certificate.remove_extension(lc::NID_basic_constraints);
        }

        // Some deployments give a CA and its certificates the same subject. Unless key identifiers
        // differ, AWS-LC treats such a certificate as a root and does not look for its issuer.
        if certificate.matches_issuer_of(&certificate) {
            certificate.remove_extension(lc::NID_authority_key_identifier);
            // SAFETY: these are the functions for `X509_EXTENSION`. The certificate is not shared
            // yet, and gets a copy of the extension.
            unsafe {
                let extension =
                    Owned::decode(OTHER_ISSUER, lc::d2i_X509_EXTENSION, lc::X509_EXTENSION_free)?;
                lc::X509_add_ext(certificate.as_ptr(), extension.as_ptr(), -1);
            }
        }
        Some(certificate)
    }

    /// The subject in DER form.
    pub fn subject(&self) -> &[u8] {
        // SAFETY: the name is a part of the certificate, and lives as long.
        unsafe { name_der(lc::X509_get_subject_name(self.as_ptr())) }
    }

    /// Its key, unless the library does not know the algorithm.
    pub fn key(&self) -> Option<PublicKey> {
        // SAFETY: the function returns a new reference to the key, or null.
        unsafe { Owned::new(lc::X509_get_pubkey(self.as_ptr()), lc::EVP_PKEY_free) }.map(PublicKey)
    }

    /// Whether it may issue certificates: it has `CA:TRUE` and does not lack `keyCertSign`, or it
    /// is a self-signed root of version 1.
    pub fn is_ca(&self) -> bool {
        // SAFETY: the certificate is valid.
        unsafe { lc::X509_check_ca(self.as_ptr()) == 1 }
    }

    /// Whether the subject of this certificate equals the issuer name of `other`.
    pub fn matches_issuer_of(&self, other: &Self) -> bool {
        // SAFETY: both certificates are valid, and always have these names.
        unsafe {
            let issuer = lc::X509_get_issuer_name(other.as_ptr());
            lc::X509_NAME_cmp(lc::X509_get_subject_name(self.as_ptr()), issuer) == 0
        }
    }

    /// Whether the `authorityKeyIdentifier` of `other` rules out this certificate as its issuer. It
    /// is ignored if `other` is self-issued, because [`Self::from_peer_der`] has then replaced it.
    pub fn conflicts_with_key_id_in(&self, other: &Self) -> bool {
        // SAFETY: both certificates are valid.
        let code = unsafe { lc::X509_check_issued(self.as_ptr(), other.as_ptr()) };
        matches!(
            code,
            lc::X509_V_ERR_AKID_SKID_MISMATCH | lc::X509_V_ERR_AKID_ISSUER_SERIAL_MISMATCH
        ) && !other.matches_issuer_of(other)
    }

    pub(crate) fn as_ptr(&self) -> *mut lc::X509 {
        self.0.as_ptr()
    }

    /// Whether `basicConstraints` has a path length together with `CA:FALSE`.
    fn has_unused_path_length(&self) -> bool {
        let nid = lc::NID_basic_constraints;
        let none = ptr::null_mut();
        // SAFETY: for this extension the function returns a new `BASIC_CONSTRAINTS`, or null.
        unsafe {
            let decoded = lc::X509_get_ext_d2i(self.as_ptr(), nid, none, none);
            Owned::new(decoded.cast(), lc::BASIC_CONSTRAINTS_free).is_some_and(|constraints| {
                let constraints = &*constraints.as_ptr();
                constraints.ca == 0 && !constraints.pathlen.is_null()
            })
        }
    }

    fn remove_extension(&mut self, nid: c_int) {
        // SAFETY: nothing borrows from the certificate, and the removed extension becomes ours.
        unsafe {
            let index = lc::X509_get_ext_by_NID(self.as_ptr(), nid, -1);
            if index >= 0 {
                lc::X509_EXTENSION_free(lc::X509_delete_ext(self.as_ptr(), index));
            }
        }
    }
}

/// Returns the encoding of a name.
///
/// # Safety
/// `name` must have been decoded by the library, and stay unchanged for `'a`.
pub(crate) unsafe fn name_der<'a>(name: *mut lc::X509_NAME) -> &'a [u8] {
    let mut start = ptr::null();
    let mut length = 0;
    // SAFETY: on success the function points to the encoding that the name holds.
    unsafe {
        if lc::X509_NAME_get0_der(name, &raw mut start, &raw mut length) == 1 {
            slice::from_raw_parts(start, length)
        } else {
            &[]
        }
    }
}
