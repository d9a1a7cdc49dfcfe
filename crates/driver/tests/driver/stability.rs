//! The driver's errors expose types of other crates, which must gain no fields or variants either.
//! These patterns were exhaustive in 0.4.0, and must keep compiling unchanged.

use oxkeeper_kerberos::KerberosError;
use oxkeeper_tls::{Cause, OptionError};

const _: fn(KerberosError) = |error| match error {
    KerberosError::Missing(_)
    | KerberosError::Incomplete(_)
    | KerberosError::Name(_)
    | KerberosError::Library(_) => {}
};

const _: fn(OptionError) = |OptionError { option: _, file: _, cause }| match cause {
    Cause::Missing
    | Cause::Value(_)
    | Cause::Unsupported(_)
    | Cause::OtherSuites { own: _, other: _, example: _ }
    | Cause::File(_)
    | Cause::Store(_)
    | Cause::NoKey
    | Cause::NobodyTrusted
    | Cause::OtherKeys(_)
    | Cause::Expired(_)
    | Cause::NotYetValid(_)
    | Cause::RevocationList(_)
    | Cause::OtherKey
    | Cause::Refused(_) => {}
};
