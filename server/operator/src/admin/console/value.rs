//! Converts znode data for the console's responses. Never call this while holding the core or tree
//! lock.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_admin_api::console::{DataView, Encoding};

/// Returns the first `max_bytes` of the data: as text if it is UTF-8, or else in base64.
pub(super) fn encode(data: &[u8], max_bytes: usize) -> (Encoding, String) {
    let shown = &data[..data.len().min(max_bytes)];
    match std::str::from_utf8(data) {
        // Drops a character that the limit has split.
        Ok(_) => (Encoding::Text, shown.utf8_chunks().map(|chunk| chunk.valid()).collect()),
        Err(_) => (Encoding::Base64, STANDARD.encode(shown)),
    }
}

/// Returns a readable view of at most `max_bytes`.
pub(super) fn view(data: &[u8], max_bytes: usize) -> DataView {
    let view = oxkeeper_value::decode_with_limit(data, max_bytes);
    DataView { format: view.format.name(), text: view.text, is_cut_off: view.is_truncated }
}
