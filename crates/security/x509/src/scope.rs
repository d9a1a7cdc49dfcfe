//! The scope of a CRL: for which certificates and revocation reasons it is valid (RFC 5280, 6.3.3).
//! AWS-LC checks this only together with the CRL's dates, and supports no partitions by reason.

use crate::certificate::Certificate;
use crate::owned::Owned;
use aws_lc_sys as lc;
use std::ffi::c_int;
use std::ops::BitOr;
use std::ptr::null_mut;

/// A set of revocation reasons, with the bit numbers of `ReasonFlags`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevocationReasons(u16);

impl RevocationReasons {
    /// No reason.
    pub const NONE: Self = Self(0);
    /// From `keyCompromise` to `aACompromise`. Bit 0 is unused.
    pub const ALL: Self = Self(0x1fe);

    /// An absent field stands for all reasons.
    ///
    /// # Safety
    /// `flags` must be valid or null.
    unsafe fn of(flags: *const lc::ASN1_BIT_STRING) -> Self {
        // SAFETY: guaranteed by the caller.
        let is_set = |bit: &c_int| unsafe { lc::ASN1_BIT_STRING_get_bit(flags, *bit) } == 1;
        if flags.is_null() {
            return Self::ALL;
        }
        Self((1..=8).filter(is_set).map(|bit| 1 << bit).sum())
    }
}

impl BitOr for RevocationReasons {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Returns the reasons for which a CRL of the certificate's issuer covers the certificate.
pub(crate) fn coverage(list: &Owned<lc::X509_CRL>, certificate: &Certificate) -> RevocationReasons {
    let x509 = certificate.as_ptr();
    let nid = lc::NID_issuing_distribution_point;

    // SAFETY: both objects are valid. Each `get_ext_d2i` returns null or a new object of the type
    // that belongs to the extension. Pointers into these objects are used only while they live.
    unsafe {
        let issuer = lc::X509_get_issuer_name(x509);
        if lc::X509_NAME_cmp(lc::X509_CRL_get_issuer(list.as_ptr()), issuer) != 0 {
            return RevocationReasons::NONE;
        }

        // The library does not decode a CRL in which this extension is malformed or repeated.
        let decoded = lc::X509_CRL_get_ext_d2i(list.as_ptr(), nid, null_mut(), null_mut());
        let Some(owned) = Owned::new(decoded.cast(), lc::ISSUING_DIST_POINT_free) else {
            return RevocationReasons::ALL;
        };
        let scope = &*owned.as_ptr();

        let is_ca = lc::X509_get_extension_flags(x509) & lc::EXFLAG_CA as u32 != 0;
        if scope.onlyattr > 0 || if is_ca { scope.onlyuser > 0 } else { scope.onlyCA > 0 } {
            return RevocationReasons::NONE;
        }

        // `offered` are the reasons that the CRL covers. If the CRL names a distribution point, it
        // applies only to certificates that name the same point.
        let offered = RevocationReasons::of(scope.onlysomereasons);
        if scope.distpoint.is_null() {
            return offered;
        }

        let own_names = point_names(scope.distpoint, issuer);
        let matches = |names: Vec<Name>| names.iter().any(|name| own_names.contains(name));
        let extension = |nid| lc::X509_get_ext_d2i(x509, nid, null_mut(), null_mut());

        // Each certificate has an implicit distribution point with the names of its issuer.
        let aliases = Owned::new(extension(lc::NID_issuer_alt_name).cast(), lc::GENERAL_NAMES_free);
        let mut implicit = aliases.map_or_else(Vec::new, |names| general_names(names.as_ptr()));
        implicit.extend(directory_name(issuer).map(Name::Directory));
        if matches(implicit) {
            return offered;
        }

        let decoded = extension(lc::NID_crl_distribution_points);
        let Some(points) = Owned::new(decoded.cast(), lc::CRL_DIST_POINTS_free) else {
            return RevocationReasons::NONE;
        };
        // A point with `cRLIssuer` asks for an indirect CRL, which is not supported.
        let wanted = elements::<lc::DIST_POINT>(points.as_ptr().cast())
            .map(|point| &*point)
            .filter(|point| point.CRLissuer.is_null() && !point.distpoint.is_null())
            .filter(|point| matches(point_names(point.distpoint, issuer)))
            .fold(RevocationReasons::NONE, |all, point| all | RevocationReasons::of(point.reasons));
        RevocationReasons(offered.0 & wanted.0)
    }
}

/// A `GeneralName`.
enum Name {
    Directory(Owned<lc::X509_NAME>),
    /// Any other kind, such as a URI, in DER form.
    Other(Vec<u8>),
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Directory(one), Self::Directory(other)) => {
                // SAFETY: both names are valid, and no other thread has them.
                unsafe { lc::X509_NAME_cmp(one.as_ptr(), other.as_ptr()) == 0 }
            }
            (Self::Other(one), Self::Other(other)) => one == other,
            _ => false,
        }
    }
}

/// # Safety
/// `stack` must be a valid stack of `T` while the result is used.
unsafe fn elements<T>(stack: *const lc::OPENSSL_STACK) -> impl Iterator<Item = *mut T> {
    // SAFETY: guaranteed by the caller, and each index is below the length.
    unsafe { (0..lc::OPENSSL_sk_num(stack)).map(move |at| lc::OPENSSL_sk_value(stack, at).cast()) }
}

/// # Safety
/// `name` must be valid.
unsafe fn directory_name(name: *mut lc::X509_NAME) -> Option<Owned<lc::X509_NAME>> {
    // SAFETY: the function returns a new name, or null.
    unsafe { Owned::new(lc::X509_NAME_dup(name), lc::X509_NAME_free) }
}

/// # Safety
/// `names` must be valid.
unsafe fn general_names(names: *mut lc::GENERAL_NAMES) -> Vec<Name> {
    // SAFETY: `type_` selects the member of the union. The encoder writes as many bytes as it has
    // announced.
    let convert = |name: *mut lc::GENERAL_NAME| unsafe {
        if (*name).type_ == lc::GEN_DIRNAME {
            return directory_name((*name).d.directoryName).map(Name::Directory);
        }
        let mut der = vec![0; usize::try_from(lc::i2d_GENERAL_NAME(name, null_mut())).ok()?];
        (lc::i2d_GENERAL_NAME(name, &mut der.as_mut_ptr()) > 0).then_some(Name::Other(der))
    };
    // SAFETY: guaranteed by the caller.
    unsafe { elements(names.cast()) }.filter_map(convert).collect()
}

/// Returns the names of a distribution point. A relative name is appended to the CRL's issuer.
///
/// # Safety
/// Both pointers must be valid.
unsafe fn point_names(point: *const lc::DIST_POINT_NAME, issuer: *mut lc::X509_NAME) -> Vec<Name> {
    // SAFETY: `type_` selects the member of the union. The new name gets copies of the entries.
    unsafe {
        // Type 0 is `fullName`, and type 1 is `nameRelativeToCRLIssuer`.
        if (*point).type_ == 0 {
            return general_names((*point).name.fullname);
        }
        let Some(name) = directory_name(issuer) else { return Vec::new() };
        for (index, entry) in elements((*point).name.relativename.cast()).enumerate() {
            // The first attribute begins a new RDN, and the others join it.
            let set = if index == 0 { 0 } else { -1 };
            if lc::X509_NAME_add_entry(name.as_ptr(), entry, -1, set) != 1 {
                return Vec::new();
            }
        }
        vec![Name::Directory(name)]
    }
}
