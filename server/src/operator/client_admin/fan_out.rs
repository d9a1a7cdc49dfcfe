//! Fans admin queries out to every server of the ensemble, including this one. It tracks which
//! servers did not respond, so that a partial result can be reported as such.

use super::ClientAdmin;
use super::handlers::Rpc;
use crate::peers::election::rpc::RpcError;
use oxkeeper_admin_api::{MissingMember, OnMember, to_line};
use oxkeeper_zab::Sid;
use std::collections::BTreeMap;

/// A series of queries. A server that fails to answer one is skipped afterwards.
pub(super) struct FanOut<'a> {
    client_admin: &'a ClientAdmin,
    /// This server's id; `None` when standalone.
    me: Option<Sid>,
    /// The other members, each with the reason if it has failed to answer.
    others: BTreeMap<Sid, Option<RpcError>>,
}

/// What a member has answered.
pub(super) struct MemberResponse<T> {
    /// `None` on a standalone server.
    pub member: Option<Sid>,
    pub response: T,
}

impl<T> MemberResponse<T> {
    /// Tags an item with the id of the responding server.
    pub(super) fn with_member<U>(&self, item: U) -> OnMember<U> {
        OnMember { item, member: self.member.map(|member| member.0) }
    }
}

impl<'a> FanOut<'a> {
    pub(super) fn new(client_admin: &'a ClientAdmin) -> Self {
        if client_admin.members.is_none() {
            return Self { client_admin, me: None, others: BTreeMap::new() };
        }
        let core = client_admin.dispatcher.core();
        let me = core.peer().me();
        let others = core.peer().config().members.keys().filter(|sid| **sid != me);
        Self { client_admin, me: Some(me), others: others.map(|sid| (*sid, None)).collect() }
    }

    /// Returns the answers of the members that give one. The first is this member's.
    pub(super) fn query_all<Q: Rpc>(&mut self, request: &Q) -> Vec<MemberResponse<Q::Response>> {
        let present = self.others.iter().filter(|(_, missing)| missing.is_none());
        let present: Vec<Sid> = present.map(|(sid, _)| *sid).collect();
        let mut answers = self.query_one(self.me, request).into_iter().collect::<Vec<_>>();
        answers.extend(self.query_peers(&present, request));
        answers
    }

    pub(super) fn query_one<Q: Rpc>(
        &mut self,
        member: Option<Sid>,
        request: &Q,
    ) -> Option<MemberResponse<Q::Response>> {
        match member.filter(|_| member != self.me) {
            Some(other) => self.query_peers(&[other], request).pop(),
            None => Some(MemberResponse { member, response: request.handle(self.client_admin) }),
        }
    }

    fn query_peers<Q: Rpc>(
        &mut self,
        others: &[Sid],
        request: &Q,
    ) -> Vec<MemberResponse<Q::Response>> {
        let Some(members) = &self.client_admin.members else { return Vec::new() };
        let outcomes =
            members.call(others, to_line(&request.clone().into_request()).into(), || {
                self.client_admin.is_stopping()
            });

        let mut answers = Vec::new();
        for (member, outcome) in others.iter().zip(outcomes) {
            // A member answers `null` to a request that its release does not know.
            let read = |text: Vec<u8>| serde_json::from_slice(&text).ok();
            match outcome.and_then(|text| read(text).ok_or(RpcError::Silent)) {
                Ok(response) => answers.push(MemberResponse { member: Some(*member), response }),
                Err(missing) => drop(self.others.insert(*member, Some(missing))),
            }
        }
        answers
    }

    /// Returns whether every member has answered every request.
    pub(super) fn is_complete(&self) -> bool {
        self.others.values().all(Option::is_none)
    }

    /// Returns whether a server is reachable but did not answer. A banned client could reconnect
    /// there.
    pub(super) fn has_unresponsive_member(&self) -> bool {
        self.others.values().any(|missing| *missing == Some(RpcError::Silent))
    }

    /// Lists the members that have not answered, each with the cause.
    pub(super) fn missing(&self) -> Vec<MissingMember> {
        let entry = |(member, missing): (&Sid, &Option<RpcError>)| {
            let cause = match (*missing)? {
                RpcError::Unreachable => "it is down, or its election port cannot be reached",
                RpcError::Silent => "it runs ZooKeeper or Oxkeeper 0.1.0, or it is stalled",
                RpcError::Busy => "it is overloaded",
            };
            Some(MissingMember { member: member.0, cause: cause.to_owned() })
        };
        self.others.iter().filter_map(entry).collect()
    }
}
