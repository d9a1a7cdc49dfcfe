//! The target for the state of a reload, which another release may have written.

use crate::assert_bounded_memory;
use oxkeeper_replica::reload::State;

/// Each state has one encoding in the present version. One of an earlier version can be passed on.
pub fn reload_state(bytes: &[u8]) {
    if let Ok(state) = assert_bounded_memory(bytes, 16, State::decode) {
        let encoded = state.encode();
        let is_same_version = encoded[..12] == bytes[..12];
        assert!(encoded == bytes || !is_same_version);
        assert_eq!(State::decode(&encoded), Ok(state));
    }
}
