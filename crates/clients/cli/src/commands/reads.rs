//! Reads the data or the ACLs of a walk's znodes, with many requests in flight.

use super::Context;
use super::walk::Znode;
use super::window::RequestWindow;
use crate::formats::acl;
use crate::formats::failure::{CallError, Failure};
use crate::session::CallResult;
use crate::terminal::interrupt;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_driver::{Acl, Error, Pending};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;

impl Context<'_> {
    /// Passes each znode to `each` in order, with its data, or the reason why it is unreadable.
    ///
    /// # Errors
    /// The connection was lost, a signal has arrived, or `each` fails.
    pub(super) fn read_values<'z>(
        &self,
        znodes: impl IntoIterator<Item = &'z Znode>,
        each: impl FnMut(&'z Znode, Result<Vec<u8>, ErrorCode>) -> CallResult<()>,
    ) -> Result<(), Failure> {
        let send = |znode: &Znode| {
            let get = Operation::GetData { path: &wire_text(&znode.path), watch: None };
            (self.session.send(&get, &znode.path), znode.data_length())
        };
        let decode = |body: &[u8]| Ok(reply::data(body)?.0.unwrap_or_default().to_vec());
        self.read_each(znodes, send, decode, each)
    }

    /// Like [`Self::read_values`], for each ACL and the Stat that belongs to it.
    pub(super) fn read_acls<'z>(
        &self,
        znodes: impl IntoIterator<Item = &'z Znode>,
        each: impl FnMut(&'z Znode, Result<(Vec<Acl>, Stat), ErrorCode>) -> CallResult<()>,
    ) -> Result<(), Failure> {
        let send = |znode: &Znode| {
            let get = Operation::GetAcl { path: &wire_text(&znode.path) };
            (self.session.send(&get, &znode.path), 0)
        };
        self.read_each(znodes, send, acl::decode, each)
    }

    /// `send` returns the request, and the expected length of its reply.
    fn read_each<'z, T>(
        &self,
        znodes: impl IntoIterator<Item = &'z Znode>,
        send: impl Fn(&Znode) -> (CallResult<Pending>, usize),
        decode: impl Fn(&[u8]) -> Result<T, Error>,
        mut each: impl FnMut(&'z Znode, Result<T, ErrorCode>) -> CallResult<()>,
    ) -> Result<(), Failure> {
        let mut znodes = znodes.into_iter();
        let mut in_flight = RequestWindow::for_known_sizes();
        loop {
            while !in_flight.is_full()
                && let Some(znode) = znodes.next()
            {
                let (sent, bytes) = send(znode);
                in_flight.push((znode, sent), bytes);
            }

            interrupt::check()?;
            let Some((znode, sent)) = in_flight.pop() else { return Ok(()) };
            let reply = sent.and_then(|pending| {
                let decoded = pending.wait().and_then(|body| decode(&body));
                decoded.map_err(self.session.error_at(&znode.path))
            });
            match reply {
                Ok(value) => each(znode, Ok(value))?,
                Err(error) => each(znode, Err(CallError::into_unreadable(error)?))?,
            }
        }
    }
}
