//! The old binary's part in keeping TLS connections: asks the new binary whether it can import
//! them, lets it validate their certificate chains before the pause, and exports them.
//!
//! The pre-reload check gets the chains, which are public. Only the handoff state gets the keys.
//! Both messages have a field `tls`:
//!
//! | message | content of `tls` |
//! |---|---|
//! | input of the check | `format`: the layout of exported connections; `chains`: the distinct chains |
//! | verdict, if the binary reads that layout | `format` again; `stores`: the fingerprint of its trust store and CRLs, and the trusted certificates in use; `trusted`: a digit per chain, as far as time allowed |

use super::handoff::{self, ChainStatus};
use oxkeeper_net::Encrypted;
use oxkeeper_replica::reload::Connection;
use oxkeeper_server_node::clients::reactor::SharedReactor;
use oxkeeper_server_node::clients::revocation::distinct_chains;
use oxkeeper_tls::HANDOFF_FORMAT;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;

/// The distinct certificate chains of the connected clients.
pub(super) struct ClientChains(Vec<Arc<[u8]>>);

impl ClientChains {
    pub(super) fn collect(reactors: &[Arc<SharedReactor>]) -> Self {
        Self(distinct_chains(reactors).into_iter().collect())
    }

    /// Returns the field `tls` of the check's input.
    pub(super) fn check_input(&self) -> Value {
        let chains: Vec<_> = self.0.iter().map(|chain| handoff::to_base64(chain)).collect();
        json!({"format": HANDOFF_FORMAT, "chains": chains})
    }

    /// Reads the field `tls` of the check's verdict. Returns `None` unless the new binary announces
    /// support. Any other would close the connections without `close_notify` or their replies.
    pub(super) fn into_export(self, verdict: &Value) -> Option<TlsExport> {
        if verdict["format"] != HANDOFF_FORMAT {
            return None;
        }

        let digits = verdict["trusted"].as_str().unwrap_or_default().bytes();
        let statuses = digits.map(|digit| ChainStatus::validated(digit == b'1'));
        Some(TlsExport {
            checked_stores: verdict["stores"].clone(),
            statuses: self.0.into_iter().zip(statuses).collect(),
        })
    }
}

/// Exports TLS connections to a binary that can import them.
pub(super) struct TlsExport {
    /// The verdict's field `stores`, which the handoff state returns to the new binary.
    pub checked_stores: Value,
    statuses: HashMap<Arc<[u8]>, ChainStatus>,
}

impl TlsExport {
    /// Appends a connection's TLS state to its `extra` field.
    ///
    /// The connection's reactor must stay locked until the exec, or until the state is discarded.
    /// A record that it encrypted in between would share its nonce with the new binary's first one
    /// (`nonce-used-once`).
    pub(super) fn append(&self, encrypted: &Encrypted, connection: &mut Connection) {
        let status = self.statuses.get(encrypted.peer_chain());
        connection.keeper_features |= handoff::TLS_FEATURE;
        connection.extra.push(status.copied().unwrap_or(ChainStatus::Unchecked) as u8);
        encrypted.export(&mut connection.extra);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_exported_only_in_an_announced_format() {
        let export = |verdict: Value| {
            ClientChains([b"a", b"b", b"c"].map(|chain| Arc::from(&chain[..])).into())
                .into_export(&verdict)
        };
        assert!(export(Value::Null).is_none());
        assert!(export(json!({"format": HANDOFF_FORMAT + 1, "trusted": "111"})).is_none());

        let export = export(json!({"format": HANDOFF_FORMAT, "trusted": "10"})).unwrap();
        assert_eq!(
            [b"a", b"b", b"c"].map(|chain| export.statuses.get(&chain[..]).copied()),
            [Some(ChainStatus::Trusted), Some(ChainStatus::Untrusted), None]
        );
    }
}
