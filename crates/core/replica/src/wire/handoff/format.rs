//! The binary format in which a reloading server passes its [`State`] to the new process.
//!
//! Writer and reader can be different releases, so a format version never changes. The decoder
//! accepts only what the encoder can write, and rejects values that would overflow in the core.
//!
//! To add a field, raise [`VERSION`] and keep the previous release's decoder. Only the statistics
//! list may grow within a version. `tests/replica/reload.rs` pins the bytes.
//!
//! # Layout
//!
//! The handoff state is binary. Integers are big-endian, with widths in bytes given in parentheses.
//! Lists, byte strings and UTF-8 text have an 8-byte count. Flags share one byte, starting at the
//! lowest bit. Times are monotonic milliseconds, with all bits set for "never". The decoder rejects
//! unknown flags, times above 2^60 and trailing bytes, so the encoding is canonical.
//!
//! | record | fields in version 2 |
//! |---|---|
//! | state | `OXRELOAD`, version (4), stop time (8), server id (8), role, last applied zxid (8), its header hash (8), next session id (8), cxid counter (4); lists of sessions, unreported sessions, blocked sessions, paths (text) and connections; server data; shared output |
//! | role | 0 not serving, 1 standalone, 2 read-only, 3 member (1); for a member also epoch (8), last confirmation (8), lease base (8), flag: leader grants leases |
//! | session | id (8), flag: local, initial timeout (4), latest timeout (4), time left (8) |
//! | unreported session | id (8), timeout (4) |
//! | blocked session | id (8), blocked until (8) |
//! | connection | address, session (8), timeout (4), deadline (8), last logged zxid at connect (8), Unix accept time (8), flags, offered extensions (4); lists of identities, watches, statistics (8 each) and queued reads; unread bytes, unsent bytes, server data |
//! | connection flags | secure port, supports read-only, half-closed, SASL finished, resumed session, has written elsewhere |
//! | address | 4 (1), IPv4 address (4), port (2); or 6 (1), IPv6 address (16), flow label (4), scope (4), port (2) |
//! | identity | scheme, id |
//! | watch | index of its path (4), flags: data, children, persistent for data, persistent for children, recursive |
//! | queued read | xid (4), opcode (4), body, arrival time (8) |
//! | shared output | per connection, a list of buffers: position in the unsent bytes (8), bytes already sent (8), buffer number (4), and the content on first use |
//!
//! The handoff state lists a watched path once per reactor that watches it. Its "server data"
//! fields hold file descriptors and access settings as separately versioned JSON
//! (`server/src/lifecycle/reload/handoff.rs`).
//!
//! A table of the times at which connections must be closed precedes the handoff state: `OXSOCKET`,
//! the length of the rows (8), and a descriptor (4) and deadline (8) per connection. The new
//! process enforces these before it reads the rest.

use super::{Connection, ExportedRead, Paths, Serving, State, TrackedSession};
use core::net::{Ipv4Addr, SocketAddr, SocketAddrV6};
use oxkeeper_auth::Identity;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{Mark, Milestone, OpCode, SessionId, Zxid};
use oxkeeper_tree::shared::Shared;
use oxkeeper_tree::watches::WatchKinds;
use oxkeeper_zab::ServingState;

/// The version that this release writes and reads.
pub const VERSION: u32 = 2;
const MAGIC: &[u8; 8] = b"OXRELOAD";
/// Upper bound on timestamps. No clock reaches it, and sums of such values do not overflow.
const MAX_TIME_MS: u64 = 1 << 60;

/// Why a [`State`] cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The magic number is wrong.
    #[error("the reload state has an unrecognized format")]
    BadMagic,
    /// This release does not support the format version.
    #[error(
        "the reload state has version {0}, but this binary supports only {VERSION}: restart \
         the server instead of reloading it"
    )]
    Version(u32),
    /// The input is truncated.
    #[error("the reload state is truncated")]
    Truncated,
    /// This part has an impossible value.
    #[error("the reload state has an invalid {0}")]
    Invalid(&'static str),
}

impl State {
    /// Encodes the state in the format [`VERSION`]. The result contains identities, and unprocessed
    /// requests that may hold credentials, so it must not be written to a disk.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode_to(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// Like [`State::encode`], but passes the bytes to `write` in small pieces instead of
    /// collecting them.
    pub fn encode_to(&self, mut write: impl FnMut(&[u8])) {
        write(MAGIC);
        let mut out = Encoder(write);
        out.u32(VERSION);
        out.state(self);
    }

    /// Reads what [`State::encode`] has written, in this release or an earlier one.
    ///
    /// # Errors
    /// The bytes are not a reload state, are truncated or invalid, or have an unsupported version.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let mut input = Decoder(bytes.strip_prefix(MAGIC).ok_or(FormatError::BadMagic)?);
        let version = input.u32()?;
        if version != VERSION {
            return Err(FormatError::Version(version));
        }

        let mut state = input.state()?;
        input.shared_parts(&mut state.connections)?;
        if input.0.is_empty() { Ok(state) } else { Err(FormatError::Invalid("end")) }
    }
}

/// Encodes a state. The field is the function that receives the encoded bytes.
struct Encoder<W>(W);

impl<W: FnMut(&[u8])> Encoder<W> {
    fn state(&mut self, state: &State) {
        self.u64(state.stopped_ms);
        self.i64(state.server);
        match state.serving {
            Serving::NotServing => self.u8(0),
            Serving::Standalone => self.u8(1),
            Serving::ReadOnly => self.u8(2),
            Serving::Member(serving_state) => {
                self.u8(3);
                self.i64(serving_state.epoch);
                self.u64(serving_state.confirmed_ms);
                self.u64(serving_state.base_ms);
                self.flags([serving_state.is_leased]);
            }
        }

        self.i64(state.last.zxid.0);
        self.u64(state.last.mark.0);
        self.i64(state.next_session.0);
        self.u32(state.cxid_counter);

        self.list(&state.sessions, |out, session| {
            out.i64(session.id.0);
            out.flags([session.is_local]);
            out.i32(session.timeout_ms);
            out.i32(session.resumed_ms);
            out.u64(session.left_ms);
        });
        self.list(&state.touched_sessions, |out, (session, timeout_ms)| {
            out.i64(session.0);
            out.i32(*timeout_ms);
        });
        self.list(&state.bans, |out, (session, until_ms)| {
            out.i64(session.0);
            out.u64(*until_ms);
        });

        self.u64(state.paths.count().into());
        for index in 0..state.paths.count() {
            self.bytes(state.paths.get(index).as_bytes());
        }
        self.list(&state.connections, Self::connection);
        self.bytes(&state.extra);
        self.shared_parts(&state.connections);
    }

    /// Writes the shared parts of each connection's unsent output. Each has its position in that
    /// output, the number of its bytes that are already sent, and the number of its buffer. Buffers
    /// are numbered in order of first use, and only the first use is followed by the bytes.
    fn shared_parts(&mut self, connections: &[Connection]) {
        let mut numbers = HashMap::default();
        for Connection { shared_parts, .. } in connections {
            self.u64(shared_parts.len() as u64);
            for (at, part) in shared_parts {
                let whole = part.allocation();
                let next = numbers.len() as u32;
                let number = *numbers.entry(whole.as_ptr()).or_insert(next);
                self.u64(*at as u64);
                self.u64((whole.len() - part.len()) as u64);
                self.u32(number);
                // A new number means that this is the first use of the buffer.
                if number == next {
                    self.bytes(whole);
                }
            }
        }
    }

    fn connection(&mut self, connection: &Connection) {
        self.address(connection.peer);
        self.i64(connection.session.0);
        self.i32(connection.timeout_ms);
        self.u64(connection.deadline_ms);
        self.i64(connection.since.0);
        self.i64(connection.established_ms);

        self.flags([
            connection.uses_secure_port,
            connection.supports_read_only,
            connection.has_peer_closed,
            connection.is_sasl_finished,
            connection.is_resumed,
            connection.is_superseded,
        ]);
        self.u32(connection.keeper_features);

        self.list(&connection.identities, |out, identity| {
            out.bytes(identity.scheme.as_bytes());
            out.bytes(identity.id.as_bytes());
        });
        self.list(&connection.watches, |out, (path, kinds)| {
            out.u32(*path);
            out.u8(kinds.bits());
        });
        self.list(&connection.statistics, |out, number| out.u64(*number));
        self.list(&connection.queued_reads, |out, read| {
            out.i32(read.xid);
            out.i32(read.op.0);
            out.bytes(&read.body);
            out.u64(read.received_ms);
        });

        self.bytes(&connection.unread);
        self.bytes(&connection.unsent);
        self.bytes(&connection.extra);
    }

    fn address(&mut self, address: SocketAddr) {
        match address {
            SocketAddr::V4(address) => {
                self.u8(4);
                self.0(&address.ip().octets());
            }
            SocketAddr::V6(address) => {
                self.u8(6);
                self.0(&address.ip().octets());
                self.u32(address.flowinfo());
                self.u32(address.scope_id());
            }
        }
        self.0(&address.port().to_be_bytes());
    }

    fn list<T>(&mut self, items: &[T], mut encode: impl FnMut(&mut Self, &T)) {
        self.u64(items.len() as u64);
        for item in items {
            encode(self, item);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.u64(bytes.len() as u64);
        self.0(bytes);
    }

    /// Writes one byte, whose lowest bit is the first flag.
    fn flags<const N: usize>(&mut self, flags: [bool; N]) {
        self.u8(flags.into_iter().rfold(0, |bits, flag| bits << 1 | u8::from(flag)));
    }

    fn u8(&mut self, value: u8) {
        self.0(&[value]);
    }

    fn u32(&mut self, value: u32) {
        self.0(&value.to_be_bytes());
    }

    fn i32(&mut self, value: i32) {
        self.0(&value.to_be_bytes());
    }

    fn u64(&mut self, value: u64) {
        self.0(&value.to_be_bytes());
    }

    fn i64(&mut self, value: i64) {
        self.0(&value.to_be_bytes());
    }
}

/// Decodes a state. The field holds the bytes that are not read yet.
struct Decoder<'a>(&'a [u8]);

type Decoded<T> = Result<T, FormatError>;

impl<'a> Decoder<'a> {
    fn state(&mut self) -> Decoded<State> {
        let mut paths = Paths::default();
        Ok(State {
            stopped_ms: self.time()?,
            server: self.i64()?,
            serving: self.serving()?,
            last: Milestone { zxid: Zxid(self.i64()?), mark: Mark(self.u64()?) },
            next_session: self.session()?,
            cxid_counter: self.u32()?,
            sessions: self.list(|input| {
                Ok(TrackedSession {
                    id: input.session()?,
                    is_local: input.flags::<1>()?[0],
                    timeout_ms: input.i32()?,
                    resumed_ms: input.i32()?,
                    left_ms: input.time()?,
                })
            })?,
            touched_sessions: self.list(|input| Ok((input.session()?, input.i32()?)))?,
            bans: self.list(|input| Ok((input.session()?, input.time()?)))?,
            connections: self.connections(&mut paths)?,
            paths,
            extra: self.bytes()?.to_vec(),
        })
    }

    fn serving(&mut self) -> Decoded<Serving> {
        Ok(match self.u8()? {
            0 => Serving::NotServing,
            1 => Serving::Standalone,
            2 => Serving::ReadOnly,
            3 => Serving::Member(ServingState {
                epoch: self.i64()?,
                confirmed_ms: self.time()?,
                base_ms: self.time_or_never()?,
                is_leased: self.flags::<1>()?[0],
            }),
            _ => return Err(FormatError::Invalid("role")),
        })
    }

    fn connections(&mut self, paths: &mut Paths) -> Decoded<Vec<Connection>> {
        for _ in 0..self.u64()? {
            paths.push(self.text()?);
        }
        self.list(|input| input.connection(paths))
    }

    fn connection(&mut self, paths: &Paths) -> Decoded<Connection> {
        let peer = self.address()?;
        let session = self.session()?;
        let timeout_ms = self.i32()?;
        let deadline_ms = self.time_or_never()?;
        let since = Zxid(self.i64()?);
        let established_ms = self.i64()?;
        let [
            uses_secure_port,
            supports_read_only,
            has_peer_closed,
            is_sasl_finished,
            is_resumed,
            is_superseded,
        ] = self.flags()?;

        Ok(Connection {
            peer,
            session,
            timeout_ms,
            deadline_ms,
            since,
            established_ms,
            uses_secure_port,
            supports_read_only,
            has_peer_closed,
            is_sasl_finished,
            is_resumed,
            is_superseded,
            keeper_features: self.u32()?,
            identities: self.list(|input| Ok(Identity::new(input.text()?, input.text()?)))?,
            watches: self.list(|input| {
                let path = input.u32()?;
                if path >= paths.count() {
                    return Err(FormatError::Invalid("path"));
                }
                let kinds = WatchKinds::from_bits(input.u8()?);
                Ok((path, kinds.ok_or(FormatError::Invalid("watch type"))?))
            })?,
            statistics: self.list(Self::u64)?,
            queued_reads: self.list(|input| {
                Ok(ExportedRead {
                    xid: input.i32()?,
                    op: OpCode(input.i32()?),
                    body: input.bytes()?.to_vec(),
                    received_ms: input.time()?,
                })
            })?,
            unread: self.bytes()?.to_vec(),
            unsent: self.bytes()?.to_vec(),
            shared_parts: Vec::new(),
            extra: self.bytes()?.to_vec(),
        })
    }

    /// Reads what `Encoder::shared_parts` has written. The positions of a connection's parts must
    /// ascend, and must lie within its unsent output.
    fn shared_parts(&mut self, connections: &mut [Connection]) -> Decoded<()> {
        let mut parts = Vec::new();
        for Connection { unsent, shared_parts, .. } in connections {
            let mut last = 0;
            *shared_parts = self.list(|input| {
                let at = input.u64()?;
                let sent = input.u64()?;
                let number = input.u32()? as usize;
                if number == parts.len() {
                    parts.push(Shared::new(input.bytes()?.to_vec()));
                }

                let is_in_order = (last..=unsent.len() as u64).contains(&at);
                last = at;
                let rest = parts.get(number).and_then(|part| part.skip(sent.try_into().ok()?));
                match rest {
                    Some(rest) if is_in_order => Ok((at as usize, rest)),
                    _ => Err(FormatError::Invalid("output")),
                }
            })?;
        }
        Ok(())
    }

    fn address(&mut self) -> Decoded<SocketAddr> {
        let mut address = match self.u8()? {
            4 => SocketAddr::from((Ipv4Addr::from(self.array::<4>()?), 0)),
            6 => SocketAddrV6::new(self.array::<16>()?.into(), 0, self.u32()?, self.u32()?).into(),
            _ => return Err(FormatError::Invalid("address")),
        };
        address.set_port(u16::from_be_bytes(self.array()?));
        Ok(address)
    }

    /// Reads a count and that many items. It does not preallocate, so a corrupt count cannot use
    /// more memory than the input justifies.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        let mut items = Vec::new();
        for _ in 0..self.u64()? {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn bytes(&mut self) -> Decoded<&'a [u8]> {
        let length = usize::try_from(self.u64()?).unwrap_or(usize::MAX);
        self.0.split_off(..length).ok_or(FormatError::Truncated)
    }

    fn text(&mut self) -> Decoded<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| FormatError::Invalid("text"))
    }

    fn flags<const N: usize>(&mut self) -> Decoded<[bool; N]> {
        let bits = self.u8()?;
        if bits >> N != 0 {
            return Err(FormatError::Invalid("flag"));
        }
        Ok(std::array::from_fn(|bit| bits >> bit & 1 == 1))
    }

    fn time(&mut self) -> Decoded<u64> {
        Some(self.u64()?).filter(|ms| *ms <= MAX_TIME_MS).ok_or(FormatError::Invalid("time"))
    }

    /// Reads a time that may also be `u64::MAX`, which stands for "no limit".
    fn time_or_never(&mut self) -> Decoded<u64> {
        let is_valid = |ms: &u64| *ms <= MAX_TIME_MS || *ms == u64::MAX;
        Some(self.u64()?).filter(is_valid).ok_or(FormatError::Invalid("time"))
    }

    fn session(&mut self) -> Decoded<SessionId> {
        self.i64().map(SessionId)
    }

    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or(FormatError::Truncated)?;
        self.0 = rest;
        Ok(*array)
    }

    fn u8(&mut self) -> Decoded<u8> {
        self.array().map(u8::from_be_bytes)
    }

    fn u32(&mut self) -> Decoded<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn i32(&mut self) -> Decoded<i32> {
        self.array().map(i32::from_be_bytes)
    }

    fn u64(&mut self) -> Decoded<u64> {
        self.array().map(u64::from_be_bytes)
    }

    fn i64(&mut self) -> Decoded<i64> {
        self.array().map(i64::from_be_bytes)
    }
}
