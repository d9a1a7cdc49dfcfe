//! The wire format of admin requests about clients. They use the client port, so that
//! its TLS and authentication apply.
//!
//! An admin request is a `whoAmI` request with a body: [`MAGIC`], then a JSON object. The reply has
//! the same form. A new opcode would make a server without admin RPC, such as ZooKeeper, close the
//! connection. Such a server ignores the body of `whoAmI` instead, and replies with the caller's
//! identities. That reply never begins with [`MAGIC`], so the client can tell that admin RPC is not
//! supported.
//!
//! Until the reply has arrived, the client must send nothing but pings, because the reply to a
//! later write could overtake the admin reply.

/// The beginning of an admin request and of its reply.
pub const MAGIC: &[u8] = b"oxkeeper?";

/// The longest JSON text of an admin request.
pub const MAX_BYTES: usize = 16 << 10;
