//! The slab of client connections of one front (one per I/O thread). Watches and queued events
//! refer to a connection by its slot, so a slot is reused only after all of those are gone.

use super::ConnectionStats;
use super::liveness::LastTouch;
use crate::execution::hidden_events::HiddenEvents;
use crate::execution::inbox::FrontShared;
use crate::limits::flow::Client;
use crate::limits::flow::time_slice::{CLOCK_CHECK_COST, TimeSlice};
use crate::wire::request::{Identities, Now};
use bytes::Bytes;
use core::net::SocketAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::SessionId;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Number of a closed connection's watched paths that are removed at a time.
const WATCH_REMOVAL_BATCH: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The slot is free.
    Free,
    /// The next frame is a connect request.
    Connect,
    /// The connect request waits for a leader.
    Waiting,
    /// The core has been asked for the session.
    Opening,
    /// Requests are served.
    Open,
    /// Nothing more is read.
    Closing,
}

pub(super) struct Connection {
    /// Distinguishes successive connections in one slot.
    pub generation: u32,
    pub stage: Stage,
    pub peer: SocketAddr,
    pub identities: Identities,
    pub hidden_events: Option<Box<HiddenEvents>>,
    pub session: SessionId,
    pub timeout_ms: i32,
    /// Whether the connect request had a `readOnly` field, so that the response must have one too.
    pub supports_read_only: bool,
    /// Whether the client has presented or received the session's secret password on this
    /// connection, and has not received the derived one since.
    pub has_secret_password: bool,
    /// The password of the connect request, until the response, if this server cannot verify it.
    pub password_to_echo: Option<[u8; 16]>,
    /// Whether the connection is left out of listings, see [`super::Front::hide`].
    pub is_hidden: bool,
    pub uses_secure_port: bool,
    /// Whether the server has decided to close the connection. Nothing more is sent.
    pub is_closed_by_server: bool,
    /// Whether the client has closed its side. What it has sent before may be unread.
    pub has_peer_closed: bool,
    /// The ClickHouse Keeper feature flags that the client has read on this connection.
    pub keeper: oxkeeper_proto::clickhouse::Features,
    pub last_touch: LastTouch,
    /// The connect request while it waits for a leader.
    pub request: Option<Box<[u8]>>,
    /// Whether the connection throttle has admitted the connect request, so that it is not charged
    /// twice.
    pub is_admitted: bool,
    /// The bodies of the unanswered requests that went to the core, oldest first. They are kept
    /// only if slow requests are logged, so that the log can show their paths.
    pub bodies: VecDeque<Bytes>,
    /// When the connection was accepted, milliseconds since 1970.
    pub established_ms: i64,
    pub stats: ConnectionStats,
}

impl Connection {
    /// Stops serving the connection. The caller tells the reactor to close it.
    pub(super) fn mark_closed_by_server(&mut self) {
        self.stage = Stage::Closing;
        self.is_closed_by_server = true;
    }

    pub(super) fn client(&self, slot: u32) -> Client<'_> {
        Client {
            slot,
            session: self.session,
            timeout_ms: u64::try_from(self.timeout_ms).unwrap_or(0),
            peer: self.peer.ip(),
            identities: &self.identities,
        }
    }
}

/// The connections by slot, free slots included.
#[derive(Default)]
pub(super) struct Connections {
    slots: Vec<Connection>,
    /// Number of connections that are not hidden.
    visible_count: usize,
    free: Vec<u32>,
    /// Closed slots for which the inbox may still have items.
    awaiting_drain: Vec<u32>,
    /// Closed slots that still have watches.
    removing_watches: VecDeque<u32>,
}

impl Connections {
    pub(super) fn insert(&mut self, now: Now, peer: SocketAddr) -> u32 {
        let mut connection = Connection {
            generation: 0,
            stage: Stage::Connect,
            peer,
            identities: Arc::new(vec![Identity::ip(peer.ip())]),
            hidden_events: None,
            session: SessionId::NONE,
            timeout_ms: 0,
            supports_read_only: false,
            has_secret_password: false,
            password_to_echo: None,
            is_hidden: false,
            uses_secure_port: false,
            is_closed_by_server: false,
            has_peer_closed: false,
            keeper: Default::default(),
            last_touch: LastTouch::default(),
            request: None,
            is_admitted: false,
            bodies: VecDeque::new(),
            established_ms: now.wall_ms,
            stats: ConnectionStats::default(),
        };

        self.visible_count += 1;
        if let Some(slot) = self.free.pop() {
            connection.generation = self.slots[slot as usize].generation.wrapping_add(1);
            self.slots[slot as usize] = connection;
            slot
        } else {
            self.slots.push(connection);
            u32::try_from(self.slots.len() - 1).expect("fewer connections than 2^32")
        }
    }

    pub(super) fn remove(&mut self, slot: u32, shared: &FrontShared) {
        let connection = &mut self.slots[slot as usize];
        let mut watches = shared.watches_mut();
        watches.mark_closed(slot, connection.generation);

        self.visible_count -= usize::from(!connection.is_hidden);
        connection.stage = Stage::Free;
        connection.generation = connection.generation.wrapping_add(1);
        connection.identities = Identities::default();
        connection.hidden_events = None;
        connection.request = None;
        connection.bodies = VecDeque::new();

        // `remove_batch` returns true if no watch is left. Otherwise `recycle` removes the rest
        // later.
        if watches.remove_batch(slot, WATCH_REMOVAL_BATCH) {
            self.awaiting_drain.push(slot);
        } else {
            self.removing_watches.push_back(slot);
        }
    }

    /// Makes the slots of closed connections reusable, and spends up to one time slice on removing
    /// the watches of closed connections. Call this only directly after the inbox was drained, when
    /// no item in it can refer to those slots.
    pub(super) fn recycle(&mut self, shared: &FrontShared, time_slice: &mut TimeSlice) {
        // Free these slots before more are added below. A slot whose last watch is removed below
        // may still have events in the inbox, so it must wait for the next drain.
        self.free.append(&mut self.awaiting_drain);
        if self.removing_watches.is_empty() {
            return;
        }

        time_slice.restart();
        while let Some(&slot) = self.removing_watches.front()
            && !time_slice.is_over()
        {
            if shared.watches_mut().remove_batch(slot, WATCH_REMOVAL_BATCH) {
                self.removing_watches.pop_front();
                self.awaiting_drain.push(slot);
            }
            time_slice.spend(CLOCK_CHECK_COST);
        }
        time_slice.restart();
    }

    #[inline]
    pub(super) fn has_closed(&self) -> bool {
        !self.awaiting_drain.is_empty() || self.is_removing_watches()
    }

    #[inline]
    pub(super) fn is_removing_watches(&self) -> bool {
        !self.removing_watches.is_empty()
    }

    pub(super) fn visible_count(&self) -> usize {
        self.visible_count
    }

    pub(super) fn hide(&mut self, slot: u32) {
        let connection = &mut self.slots[slot as usize];
        let was_hidden = std::mem::replace(&mut connection.is_hidden, true);
        // A connection that was already hidden or closed is no longer in the count.
        if !was_hidden && connection.stage != Stage::Free {
            self.visible_count -= 1;
        }
    }
}

impl Deref for Connections {
    type Target = [Connection];

    #[inline]
    fn deref(&self) -> &[Connection] {
        &self.slots
    }
}

impl DerefMut for Connections {
    #[inline]
    fn deref_mut(&mut self) -> &mut [Connection] {
        &mut self.slots
    }
}
