//! The validation of one path from a certificate to a trust anchor: signatures, dates, basic
//! constraints, name constraints, policies and critical extensions.

use crate::certificate::Certificate;
use crate::owned::Owned;
use aws_lc_sys as lc;
use std::ffi::{CStr, c_int, c_ulong};

/// Why a path is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathError {
    /// The index in the path of the certificate at fault.
    pub index: usize,
    /// What is wrong with it.
    pub fault: Fault,
}

/// What is wrong with a certificate of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Its validity has ended or not begun.
    Dates,
    /// The next certificate has not signed it, or the algorithm is not supported.
    Signature,
    /// It has issued the previous certificate, but is not a CA.
    IssuerNotCa,
    /// Another rule is broken, which the library names.
    Rule(&'static str),
}

/// Validates a path at a time in seconds since 1970. Each certificate is followed by its issuer.
/// The last one is the trust anchor, and the others come from [`Certificate::from_peer_der`].
///
/// The purposes of certificates, the sizes of keys and revocation are left to the caller.
///
/// # Errors
/// The first rule that is broken.
///
/// # Panics
/// If there are fewer than two certificates, or the library has no memory.
pub fn validate(path: &[&Certificate], now: i64) -> Result<(), PathError> {
    let [leaf, between @ .., anchor] = path else { panic!("a path without an issuer") };
    let between = stack(between);
    let trusted = stack(&[anchor]);

    // SAFETY: the context borrows the store, the stacks and the certificates, and is dropped before
    // them. Its parameters exist once it is initialised. The object for `anyPolicy` is static, and
    // freeing it does nothing. The chain belongs to the context, and may be null, which counts as
    // empty.
    unsafe {
        let store = Owned::new(lc::X509_STORE_new(), lc::X509_STORE_free).expect("memory");
        let owned = Owned::new(lc::X509_STORE_CTX_new(), lc::X509_STORE_CTX_free).expect("memory");
        let context = owned.as_ptr();
        let others = between.as_ptr().cast();
        assert_eq!(lc::X509_STORE_CTX_init(context, store.as_ptr(), leaf.as_ptr(), others), 1);
        lc::X509_STORE_CTX_set0_trusted_stack(context, trusted.as_ptr().cast());
        lc::X509_STORE_CTX_set_time_posix(context, 0, now);
        lc::X509_STORE_CTX_set_verify_cb(context, Some(verify_callback));

        let parameters = lc::X509_STORE_CTX_get0_param(context);
        // `PARTIAL_CHAIN` allows an anchor that is not a root. `CB_ISSUER_CHECK` passes mismatched
        // key identifiers to `verify_callback`, which tolerates them.
        let flags = lc::X509_V_FLAG_PARTIAL_CHAIN
            | lc::X509_V_FLAG_POLICY_CHECK
            | lc::X509_V_FLAG_CB_ISSUER_CHECK;
        lc::X509_VERIFY_PARAM_set_flags(parameters, flags as c_ulong);
        // With `TRUSTED_FIRST`, the library would go straight to the anchor, and skip an
        // intermediate certificate that has the anchor's name but a newer key.
        lc::X509_VERIFY_PARAM_clear_flags(parameters, lc::X509_V_FLAG_TRUSTED_FIRST as c_ulong);
        // Accept any policy. With an empty set of acceptable policies, every path that has
        // `requireExplicitPolicy` would fail.
        let any_policy = lc::OBJ_nid2obj(lc::NID_any_policy);
        assert_eq!(lc::X509_VERIFY_PARAM_add0_policy(parameters, any_policy), 1);

        if lc::X509_verify_cert(context) != 1 {
            let depth = usize::try_from(lc::X509_STORE_CTX_get_error_depth(context)).unwrap_or(0);
            let fault = fault(lc::X509_STORE_CTX_get_error(context));
            return Err(PathError { index: depth.min(path.len() - 1), fault });
        }

        // The library builds its own chain from the certificates. The caller checks key sizes and
        // revocation on `path`, so the validated chain must be exactly that path.
        let chain = lc::X509_STORE_CTX_get0_chain(context).cast();
        let validated = (0..lc::OPENSSL_sk_num(chain)).map(|at| lc::OPENSSL_sk_value(chain, at));
        if !validated.eq(path.iter().map(|certificate| certificate.as_ptr().cast())) {
            return Err(PathError { index: 0, fault: Fault::Signature });
        }
    }
    Ok(())
}

/// Returns a list that borrows the certificates.
fn stack(certificates: &[&Certificate]) -> Owned<lc::OPENSSL_STACK> {
    // SAFETY: the stack is new, and `OPENSSL_sk_free` leaves its elements alone.
    unsafe {
        let stack = Owned::new(lc::OPENSSL_sk_new_null(), lc::OPENSSL_sk_free).expect("memory");
        for certificate in certificates {
            assert_ne!(lc::OPENSSL_sk_push(stack.as_ptr(), certificate.as_ptr().cast()), 0);
        }
        stack
    }
}

/// Overrules the library where it is stricter than RFC 5280 and Java. Returns 1 to continue.
///
/// A chain that does not end in the anchor is refused before dates, lengths and extensions are
/// looked at, so for those errors the last certificate of the chain is the anchor.
unsafe extern "C" fn verify_callback(is_ok: c_int, context: *mut lc::X509_STORE_CTX) -> c_int {
    // SAFETY: the library passes the context that it is working on.
    let (code, depth, length) = unsafe {
        (
            lc::X509_STORE_CTX_get_error(context),
            lc::X509_STORE_CTX_get_error_depth(context),
            lc::OPENSSL_sk_num(lc::X509_STORE_CTX_get0_chain(context).cast()),
        )
    };

    let is_tolerated = match code {
        // Key identifiers are hints. The signature decides who the issuer is.
        lc::X509_V_ERR_AKID_SKID_MISMATCH | lc::X509_V_ERR_AKID_ISSUER_SERIAL_MISMATCH => true,
        // An anchor contributes only its name and key. These errors are therefore ignored for the
        // last certificate of the chain, unless that is the leaf.
        lc::X509_V_ERR_CERT_NOT_YET_VALID
        | lc::X509_V_ERR_CERT_HAS_EXPIRED
        | lc::X509_V_ERR_PATH_LENGTH_EXCEEDED
        | lc::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => {
            usize::try_from(depth).is_ok_and(|depth| depth > 0 && depth + 1 == length)
        }
        _ => false,
    };
    c_int::from(is_ok == 1 || is_tolerated)
}

fn fault(code: c_int) -> Fault {
    match code {
        lc::X509_V_ERR_CERT_NOT_YET_VALID | lc::X509_V_ERR_CERT_HAS_EXPIRED => Fault::Dates,
        lc::X509_V_ERR_CERT_SIGNATURE_FAILURE => Fault::Signature,
        lc::X509_V_ERR_INVALID_CA | lc::X509_V_ERR_KEYUSAGE_NO_CERTSIGN => Fault::IssuerNotCa,
        _ => {
            // SAFETY: the function returns a static string for every number.
            let text = unsafe { CStr::from_ptr(lc::X509_verify_cert_error_string(code.into())) };
            Fault::Rule(text.to_str().unwrap_or_default())
        }
    }
}
