//! The wire format of admin requests about clients. They use the client port, so that
//! its TLS and authentication apply.
//!
//! An admin request is a `whoAmI` request with a body: [`MAGIC`], then a JSON object. The reply has
//! the same form. An operation of our own would make other servers close the connection, whereas
//! they ignore this body and list the caller's identities, which never begin with [`MAGIC`].
//!
//! Until the reply has come, the client sends nothing but pings. The reply to a later write could
//! overtake it.

/// The beginning of an admin request and of its reply.
pub const MAGIC: &[u8] = b"oxkeeper?";

/// The longest JSON text of an admin request.
pub const MAX_BYTES: usize = 16 << 10;
