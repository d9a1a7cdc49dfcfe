//! The target for the state of a reload, which another release may have written.

use crate::within;
use oxkeeper_replica::reload::State;

/// Each state has one encoding, so whatever is decoded is written as the same bytes.
pub fn reload_state(bytes: &[u8]) {
    if let Ok(state) = within(bytes, 16, State::decode) {
        assert_eq!(state.encode(), bytes);
    }
}
