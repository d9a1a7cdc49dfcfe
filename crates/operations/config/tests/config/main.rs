//! Integration tests of `oxkeeper-config`.

mod certificate_ids;
mod exit_codes;
mod load;
mod old_dynamic_file;
mod partial_config;
mod properties;
mod random;
mod secure_line;
