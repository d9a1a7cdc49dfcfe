//! Negotiates the ClickHouse Keeper extensions ([`crate::wire::clickhouse`]) for each connection. It
//! records the feature flags that the connection has read, and translates its opcodes
//! accordingly.
//!
//! ClickHouse reads the flags once per connection, so the connection is closed if one of them
//! becomes unavailable.

use super::{ConnectionOutputs, Context, Front, LENGTH_BYTES, Stage};
use crate::wire::clickhouse::{KeeperExtensions, MAX_MULTI_READ_BYTES, has_flags_znode};
use crate::wire::java_address::JavaAddress;
use crate::wire::request::{KeeperWrite, Now};
use log::{info, warn};
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{OpCode, Reader, Record as _};
use oxkeeper_tree::Tree;
use std::sync::Arc;

/// The body of the `getData` by which ClickHouse asks for the flags: their path, and no watch.
const FLAGS_REQUEST: &[u8; 26] = b"\0\0\0\x15/keeper/feature_flags\0";
/// ClickHouse Keeper's protocol versions, each with the ClickHouse setting that requests it.
const VERSIONS: [(i32, &str); 3] =
    [(10, "use_compression"), (11, "use_xid_64"), (12, "pass_opentelemetry_tracing_context")];
/// If ClickHouse requests this protocol version or a later one, it cannot connect to a ZooKeeper
/// server. With an earlier version, it falls back to ZooKeeper's protocol after several attempts.
const FIRST_WITHOUT_FALLBACK: i32 = 11;

#[derive(Default)]
pub(super) struct KeeperState {
    extensions: Arc<KeeperExtensions>,
    /// One limiter for each of [`VERSIONS`], and a last one for all other versions.
    log_limiters: [LogLimiter; VERSIONS.len() + 1],
}

impl Front {
    /// Gives the front the state of the extensions, which it shares with the core. Without this
    /// call the extensions are off.
    pub fn set_keeper_extensions(&mut self, extensions: Arc<KeeperExtensions>) {
        self.keeper.extensions = extensions;
    }

    /// Returns the flags that a connection has read.
    pub fn keeper_features(&self, slot: u32) -> Features {
        self.connections[slot as usize].keeper
    }

    /// Returns the maximum length of a connection's multi-reads, given `jute.maxbuffer`. All other
    /// requests are limited to `jute.maxbuffer`.
    #[inline]
    pub fn max_multi_read_bytes(&self, slot: u32, max_buffer_bytes: usize) -> usize {
        if self.keeper_features(slot).contains(Features::MULTI_READ) {
            max_buffer_bytes.max(MAX_MULTI_READ_BYTES)
        } else {
            max_buffer_bytes
        }
    }

    /// Returns whether a frame is a multi-read of the extensions.
    pub fn is_keeper_multi_read(&self, slot: u32, frame: &[u8]) -> bool {
        let header = RequestHeader::read(&mut Reader::new(frame));
        self.keeper_features(slot).contains(Features::MULTI_READ)
            && header.is_ok_and(|header| header.kind == OpCode::MULTI_READ.0)
    }

    /// Records `input`, the incomplete frame that a ClickHouse connection has buffered. If it
    /// begins a large multi-read, the connection may have to wait for memory; see
    /// [`Front::may_read`].
    #[inline(never)]
    pub fn record_buffered_input(&mut self, now: Now, slot: u32, input: &[u8]) {
        let partial_frame = input.get(LENGTH_BYTES..).unwrap_or_default();
        let bytes =
            if self.is_keeper_multi_read(slot, partial_frame) { partial_frame.len() } else { 0 };
        self.flow.record_partial_request(now.mono_ms, slot, bytes);
    }

    /// Restores the feature flags of a connection after a reload. Returns false if this server
    /// offers none, so that the connection must be closed. The leader's support is checked when
    /// serving begins.
    #[must_use]
    pub fn restore_keeper_features(&mut self, tree: &Tree, slot: u32, features: Features) -> bool {
        let is_enabled = self.keeper.extensions.is_enabled() && !has_flags_znode(tree);
        let is_kept = features.is_empty() || (is_enabled && Features::ALL.contains(features));
        if is_kept {
            self.connections[slot as usize].keeper = features;
        }
        is_kept
    }

    /// A cheap filter that returns whether a request must go through [`Front::translate`].
    #[inline(always)]
    pub(super) fn may_need_translation(&self, slot: u32, op: OpCode, body: &[u8]) -> bool {
        match op {
            OpCode::GET_DATA => body == FLAGS_REQUEST,
            OpCode::MULTI | OpCode::MULTI_READ => !self.keeper_features(slot).is_empty(),
            _ => op.is_keepers(),
        }
    }

    /// Returns the internal opcode for a request that passed `may_need_translation`, or `None` if
    /// the connection may not use the operation. A `getData` gets here only if it reads the feature
    /// flags. The offered flags are then recorded on the connection.
    #[inline(never)]
    pub(super) fn translate(
        &mut self,
        context: &Context<'_>,
        op: OpCode,
        body: &[u8],
    ) -> Option<OpCode> {
        if op != OpCode::GET_DATA {
            return self.internal_op(context.slot, op, body);
        }

        let features = self.keeper.extensions.offer(context.tree).features;
        if features.is_empty() {
            return Some(op);
        }
        self.connections[context.slot as usize].keeper = features;
        Some(OpCode::KEEPER_FLAGS)
    }

    /// Returns the internal opcode for a request, given the connection's feature flags; `None` if
    /// it is unsupported.
    pub(super) fn internal_op(&self, slot: u32, op: OpCode, body: &[u8]) -> Option<OpCode> {
        let features = self.keeper_features(slot);
        let has = |needed: Features| !needed.is_empty() && features.contains(needed);
        match op {
            OpCode::MULTI_READ if has(Features::MULTI_READ) => Some(OpCode::KEEPER_MULTI_READ),
            // A multi is translated only if it has Keeper parts and the connection has their flags.
            // Otherwise it stays a ZooKeeper multi, in which a Keeper part fails to decode.
            OpCode::MULTI if !features.is_empty() && has(KeeperWrite::features(op, body)) => {
                Some(OpCode::KEEPER_MULTI)
            }
            OpCode::FILTERED_LIST => has(Features::FILTERED_LIST).then_some(op),
            // These opcodes are internal, so a client must not send them.
            OpCode::KEEPER_FLAGS | OpCode::KEEPER_MULTI_READ | OpCode::KEEPER_MULTI => None,
            _ if op.is_keepers() => has(KeeperWrite::features(op, body)).then_some(op),
            _ => Some(op),
        }
    }

    /// Closes the connections with flags that the new leader does not support.
    pub(super) fn close_unsupported_by_leader(&mut self, outputs: &mut impl ConnectionOutputs) {
        let kept = self.keeper.extensions.available_features();
        self.close_if_features_exceed(
            kept,
            "the new leader does not support the ClickHouse Keeper extensions",
            outputs,
        );
    }

    /// Closes all connections that have read the flags, since the extensions are off from now on.
    pub(super) fn close_extension_users(&mut self, outputs: &mut impl ConnectionOutputs) {
        self.close_if_features_exceed(
            Features::NONE,
            "a real znode /keeper/feature_flags now exists",
            outputs,
        );
    }

    fn close_if_features_exceed(
        &mut self,
        kept: Features,
        reason: &str,
        outputs: &mut impl ConnectionOutputs,
    ) {
        let mut count = 0;
        for (connection, slot) in self.connections.iter_mut().zip(0..) {
            if connection.stage == Stage::Open && !kept.contains(connection.keeper) {
                connection.mark_closed_by_server();
                outputs.close(slot);
                count += 1;
            }
        }

        if count > 0 {
            info!(
                "Closing {count} ClickHouse connections that rely on feature flags which are no \
                 longer offered: {reason}"
            );
        }
    }

    /// Logs a connect request with a version other than ZooKeeper's. Returns false if its
    /// connection is to be closed.
    ///
    /// ZooKeeper ignores the version. From version 11 on, more bytes follow it, so that ZooKeeper
    /// misreads all other fields and usually answers that a session has expired. Without the
    /// extensions this server does the same.
    pub(super) fn check_version(&mut self, context: &Context<'_>, request: &[u8]) -> bool {
        let version = Reader::new(request).int().unwrap_or(0);
        if version == 0 {
            return true;
        }

        let known = VERSIONS.iter().position(|(known, _)| *known == version);
        let lacks_fallback = known.is_some() && version >= FIRST_WITHOUT_FALLBACK;
        let connection = &self.connections[context.slot as usize];
        let limiter = &mut self.keeper.log_limiters[known.unwrap_or(VERSIONS.len())];

        // A request that waited for a leader passes here twice, and was logged the first time.
        if !connection.is_admitted
            && let Some(suppressed) = limiter.pass(context.now.mono_ms)
        {
            let setting = known.map(|at| VERSIONS[at]).map(|(_version, setting)| setting);
            let advice = version_advice(setting, lacks_fallback);
            warn!(
                "Client {} requested protocol version {version}, but only version 0 is supported. \
                 {advice}{suppressed}",
                JavaAddress(connection.peer)
            );
        }

        !(lacks_fallback && self.keeper.extensions.is_enabled())
    }
}

/// Returns what to do about a client that requests an unsupported protocol version. `setting` makes
/// ClickHouse request that version.
fn version_advice(setting: Option<&str>, lacks_fallback: bool) -> String {
    match setting {
        Some(setting) if lacks_fallback => format!(
            "ClickHouse requests this version when {setting} is set, and cannot connect. \
             Remove the setting from the <zookeeper> section of its configuration"
        ),
        Some(setting) => format!(
            "ClickHouse requests this version when {setting} is set, and falls back after \
             several attempts. Remove the setting from the <zookeeper> section of its configuration"
        ),
        None => "Replying with version 0, as ZooKeeper does. If the client fails to connect, \
                 disable its protocol extensions"
            .to_owned(),
    }
}
