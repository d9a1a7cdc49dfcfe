//! Gathers the dates of certificates and revocation lists, and the problems of their files, for
//! health to judge.

use crate::tls::{self, Side};
use oxkeeper_monitor::health::certificates::Credentials;

/// Returns what the handshakes of this process depend on. Reads no file.
pub fn in_use() -> Vec<Credentials> {
    let mut contexts = tls::in_use();
    // A certificate that the AdminServer shares with the links between servers is reported once,
    // for the links, where it matters more.
    contexts.sort_by_key(|context| context.side() != Side::Both);
    contexts.iter().map(|context| tls::credentials(context)).collect()
}
