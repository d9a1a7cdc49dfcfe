//! Credentials of `addauth`: sent at once, and again on each new connection.

use super::AUTH_XID;
use crate::SubmitError;
use crate::operation::{begin_frame, finish_frame};
use oxkeeper_proto::{OpCode, Write};

/// The maximum combined length of scheme and secret. No server accepts more, and the limit keeps
/// the frame's length within its signed 32-bit prefix.
const MAX_BYTES: usize = 1 << 30;

/// One scheme with its secret.
#[derive(Debug)]
pub(super) struct Credentials {
    scheme: Box<[u8]>,
    secret: Box<[u8]>,
    /// The tag of the `addauth` request, until that request has completed.
    pub waiting: Option<u64>,
}

impl Credentials {
    pub(super) fn new(scheme: &[u8], secret: &[u8], tag: u64) -> Result<Self, SubmitError> {
        if scheme.len() + secret.len() > MAX_BYTES {
            return Err(SubmitError::BadArguments);
        }
        Ok(Self { scheme: scheme.into(), secret: secret.into(), waiting: Some(tag) })
    }

    /// Returns the scheme for log lines.
    pub(super) fn scheme(&self) -> String {
        oxkeeper_proto::java_string::decode(&self.scheme).into_owned()
    }

    /// Appends the `auth` request for these credentials.
    pub(super) fn push_request(&self, out: &mut Vec<u8>) {
        let at = begin_frame(out);
        out.int(AUTH_XID);
        out.int(OpCode::AUTH.0);
        // `AuthPacket.type`, which servers ignore.
        out.int(0);
        out.buffer(Some(&self.scheme));
        out.buffer(Some(&self.secret));
        finish_frame(out, at).expect("the length was checked when the credentials were added");
    }
}
