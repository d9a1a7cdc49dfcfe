//! A safe wrapper for certificate revocation lists (CRLs) parsed by AWS-LC.

use crate::certificate::{Certificate, name_der};
use crate::key::PublicKey;
use crate::owned::Owned;
use crate::scope::{self, RevocationReasons};
use aws_lc_sys as lc;
use std::{ptr, slice};

/// A decoded CRL. Nothing has checked its signature.
pub struct RevocationList(Owned<lc::X509_CRL>);

// SAFETY: only the library changes a list: it sorts the entries at the first search, under a lock.
unsafe impl Send for RevocationList {}
// SAFETY: as above.
unsafe impl Sync for RevocationList {}

impl RevocationList {
    /// Decodes a list.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        // SAFETY: these are the functions for `X509_CRL`.
        unsafe { Owned::decode(der, lc::d2i_X509_CRL, lc::X509_CRL_free) }.map(Self)
    }

    /// The name of its issuer in DER form.
    pub fn issuer(&self) -> &[u8] {
        // SAFETY: the name is a part of the list, and lives as long.
        unsafe { name_der(lc::X509_CRL_get_issuer(self.0.as_ptr())) }
    }

    /// Returns `thisUpdate` and `nextUpdate` in seconds since 1970, or `None` if either is missing.
    pub fn update_times(&self) -> Option<(i64, i64)> {
        let seconds = |time: *const lc::ASN1_TIME| {
            let mut seconds = 0;
            // SAFETY: the time is a part of the list.
            (!time.is_null() && unsafe { lc::ASN1_TIME_to_posix(time, &raw mut seconds) } == 1)
                .then_some(seconds)
        };

        let list = self.0.as_ptr();
        // SAFETY: the list is valid.
        let (last, next) =
            unsafe { (lc::X509_CRL_get0_lastUpdate(list), lc::X509_CRL_get0_nextUpdate(list)) };
        seconds(last).zip(seconds(next))
    }

    /// Whether the CRL has a critical extension that we do not implement, as a delta CRL has. Only
    /// the issuing distribution point is supported: see [`Self::coverage`].
    pub fn has_unsupported_critical_extension(&self) -> bool {
        let list = self.0.as_ptr();
        // SAFETY: each index is that of an extension of the list.
        unsafe {
            (0..lc::X509_CRL_get_ext_count(list)).any(|index| {
                let extension = lc::X509_CRL_get_ext(list, index);
                lc::X509_EXTENSION_get_critical(extension) == 1
                    && lc::OBJ_obj2nid(lc::X509_EXTENSION_get_object(extension))
                        != lc::NID_issuing_distribution_point
            })
        }
    }

    /// Returns the revocation reasons for which the certificate is within this CRL's scope.
    pub fn coverage(&self, certificate: &Certificate) -> RevocationReasons {
        scope::coverage(&self.0, certificate)
    }

    /// Its issuing distribution point in DER form; empty if it has none. CRLs of one issuer replace
    /// each other only if this is equal.
    pub fn scope(&self) -> &[u8] {
        let list = self.0.as_ptr();
        let nid = lc::NID_issuing_distribution_point;
        // SAFETY: the extension is a part of the list, and lives as long. It is not empty, since
        // the library has decoded it.
        unsafe {
            let index = lc::X509_CRL_get_ext_by_NID(list, nid, -1);
            if index < 0 {
                return &[];
            }
            let value = lc::X509_EXTENSION_get_data(lc::X509_CRL_get_ext(list, index));
            let length = usize::try_from(lc::ASN1_STRING_length(value)).unwrap_or(0);
            slice::from_raw_parts(lc::ASN1_STRING_get0_data(value), length)
        }
    }

    /// Whether its issuer is the subject of this certificate.
    pub fn has_issuer(&self, ca: &Certificate) -> bool {
        // SAFETY: both objects are valid, and always have these names.
        unsafe {
            let subject = lc::X509_get_subject_name(ca.as_ptr());
            lc::X509_NAME_cmp(lc::X509_CRL_get_issuer(self.0.as_ptr()), subject) == 0
        }
    }

    /// Whether this key has signed it. This hashes the whole list.
    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        // SAFETY: both objects are valid.
        unsafe { lc::X509_CRL_verify(self.0.as_ptr(), key.0.as_ptr()) == 1 }
    }

    /// Whether this CRL is from the certificate's issuer and lists the certificate's serial number.
    pub fn is_revoked(&self, certificate: &Certificate) -> bool {
        let mut entry = ptr::null_mut();
        // SAFETY: both objects are valid. The entry stays a part of the list.
        unsafe {
            lc::X509_CRL_get0_by_cert(self.0.as_ptr(), &raw mut entry, certificate.as_ptr()) != 0
        }
    }
}
