//! Integration tests of `oxkeeper-config`.

mod certificate_ids;
mod exit_codes;
mod load;
mod outline;
mod properties;
mod random;
