//! Selects the long form of a test.

/// Returns whether `OXKEEPER_SOAK` is set, which asks tests for more rounds, clients or inputs.
pub fn is_soak() -> bool {
    std::env::var_os("OXKEEPER_SOAK").is_some()
}
