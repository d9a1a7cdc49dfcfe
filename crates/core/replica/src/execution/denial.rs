//! Describes a request that an ACL has denied, for the log and the metrics of the client's server.

use super::apply::Origin;
use crate::limits::flow::cost;
use bytes::Bytes;
use oxkeeper_proto::{ErrorCode, txn};

/// Longer paths are truncated.
const MAX_PATH_CHARS: usize = 256;

/// The NoAuth results of one request.
#[derive(Debug, PartialEq, Eq)]
pub struct Denial {
    /// The path of the first denied operation, as the client sent it. Empty for a `reconfig`.
    pub path: String,
    /// The number of denied operations. Only a multiRead can have more than one.
    pub count: u64,
}

impl Denial {
    pub(crate) fn new(path: &str) -> Box<Self> {
        Box::new(Self { path: path.chars().take(MAX_PATH_CHARS).collect(), count: 1 })
    }

    /// Describes a write whose operation number `part` was denied.
    #[cold]
    pub(crate) fn of_write(origin: &Origin, part: usize) -> Box<Self> {
        let body = origin.request.as_deref().map_or(&[][..], |body| body);
        let mut denial = None;
        let mut index = 0;
        cost::for_each_operation(origin.op, body, |_, path| {
            if index == part {
                denial = Some(Self::new(path));
            }
            index += 1;
        });
        denial.unwrap_or_else(|| Self::new(""))
    }
}

/// Returns the index of the operation that a transaction records as denied.
#[inline]
pub(crate) fn denied_part(payload: &[u8]) -> Option<usize> {
    let (_, mut parts) = txn::summarize(payload).ok()?;
    parts.position(|part| part.is_ok_and(|part| part.error() == Some(ErrorCode::NO_AUTH)))
}

impl Origin {
    /// Keeps the body of a write if its transaction denies it. Such a transaction has only the
    /// error, not the path.
    pub(crate) fn keep_request_if_denied(&mut self, payload: &[u8], body: &[u8]) {
        if denied_part(payload).is_some() {
            self.request = Some(Box::new(Bytes::copy_from_slice(body)));
        }
    }
}
