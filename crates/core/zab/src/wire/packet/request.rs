//! The REQUEST packet, in which a learner forwards a client's write to the leader.

use super::{Packet, PacketKind};
use crate::wire::blocks::BumpAllocator;
use bytes::{Buf, BufMut, Bytes};
use oxkeeper_proto::jute::Write;
use oxkeeper_proto::{OpCode, Reader, SessionId, Zxid};
use std::borrow::Cow;

/// The bytes of the session, the cxid and the operation.
const HEADER_BYTES: usize = 16;

/// The data of a REQUEST.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestData {
    /// The client's session.
    pub session: SessionId,
    /// The client's xid for the request.
    pub cxid: i32,
    /// The operation.
    pub op: OpCode,
    /// The request's record.
    pub body: Bytes,
}

impl RequestData {
    /// Reads the data of the packet; `None` if it is too short.
    pub fn decode(data: Option<&Bytes>) -> Option<Self> {
        let mut data = data.filter(|data| data.len() >= HEADER_BYTES)?.clone();
        Some(Self {
            session: SessionId(data.get_i64()),
            cxid: data.get_i32(),
            op: OpCode(data.get_i32()),
            body: data,
        })
    }
}

/// The identities of a client. They stay encoded, because consecutive requests mostly have the same
/// ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthIds(Bytes);

impl AuthIds {
    /// Encodes pairs of a scheme and an id.
    pub fn new(ids: &[(&str, &str)]) -> Self {
        let length: usize = ids.iter().map(|(scheme, id)| 8 + scheme.len() + id.len()).sum();
        let mut out = Vec::with_capacity(4 + length);
        out.vector(Some(ids), |out, (scheme, id)| {
            out.ustring(Some(scheme));
            out.ustring(Some(id));
        });
        Self(out.into())
    }

    pub(super) fn from_validated(encoded: Bytes) -> Self {
        Self(encoded)
    }

    /// Returns the wire format, which begins with the count.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes each scheme and id. Null strings become empty.
    pub fn iter(&self) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
        let mut reader = Reader::with_max_length(&self.0[4..], i32::MAX);
        let mut string = move || reader.ustring().ok().map(Option::unwrap_or_default);
        std::iter::from_fn(move || Some((string()?, string()?)))
    }
}

/// Builds REQUEST packets without an allocation for each.
#[derive(Default)]
pub struct RequestEncoder(BumpAllocator);

impl RequestEncoder {
    /// Returns the packet that forwards a request.
    #[inline]
    pub fn encode(&mut self, request: &RequestData, auth: Option<AuthIds>) -> Packet {
        let mut header = [0; HEADER_BYTES];
        let mut out = &mut header[..];
        out.put_i64(request.session.0);
        out.put_i32(request.cxid);
        out.put_i32(request.op.0);

        let data = Some(self.0.concat(&header, &request.body));
        Packet { kind: PacketKind::REQUEST, zxid: Zxid(-1), data, auth }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;

    #[test]
    fn requests_of_any_size_round_trip_with_their_identities() {
        let ids = [("ip", "::1"), ("super", ""), ("digest", "zoë:hash")];
        let mut encoder = RequestEncoder::default();
        for (cxid, length) in (0..40).zip([0, 1, 8176, 8177, 70_000, 5000].into_iter().cycle()) {
            let body = vec![cxid as u8; length].into();
            let request = RequestData { session: SessionId(7), cxid, op: OpCode::SYNC, body };
            let ids = &ids[..cxid as usize % 4];
            let mut wire = Vec::new();
            encoder.encode(&request, Some(AuthIds::new(ids))).encode(&mut wire);
            let packet = Packet::decode(&mut BytesMut::from(&wire[..]), 1 << 20).unwrap().unwrap();
            assert_eq!(RequestData::decode(packet.data.as_ref()), Some(request));
            let expected = ids.iter().map(|&(scheme, id)| (Cow::from(scheme), Cow::from(id)));
            assert!(packet.auth.unwrap().iter().eq(expected));
        }
        assert_eq!(RequestData::decode(Some(&Bytes::from_static(&[0; 15]))), None);
    }

    #[test]
    fn a_null_id_is_empty() {
        let ids = AuthIds(Bytes::from_static(b"\0\0\0\x01\0\0\0\x05super\xff\xff\xff\xff"));
        assert!(ids.iter().eq([(Cow::from("super"), Cow::from(""))]));
    }
}
