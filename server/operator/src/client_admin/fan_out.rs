//! Fans admin queries out to every server of the ensemble, including this one. It tracks which
//! servers did not respond, so that a partial result can be reported as such.

use super::ClientAdmin;
use super::handlers::Rpc;
use oxkeeper_admin_api::{MissingMember, OnMember, to_line};
use oxkeeper_server_peers::election::rpc::RpcError;
use oxkeeper_zab::Sid;
use std::collections::BTreeMap;

/// A series of queries. A server that fails to answer one is skipped afterwards.
pub(super) struct FanOut<'a> {
    client_admin: &'a ClientAdmin,
    /// This server's id; `None` when standalone.
    me: Option<Sid>,
    /// The other members, each with the error of its failed query, or `None` if no query failed.
    peer_errors: BTreeMap<Sid, Option<RpcError>>,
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
            return Self { client_admin, me: None, peer_errors: BTreeMap::new() };
        }
        let core = client_admin.dispatcher.core();
        let me = core.peer().me();
        let others = core.peer().config().members.keys().filter(|sid| **sid != me);
        Self { client_admin, me: Some(me), peer_errors: others.map(|sid| (*sid, None)).collect() }
    }

    /// Queries this server and each peer that has not failed an earlier query. Returns the
    /// responses that arrived, with this server's response first.
    pub(super) fn query_all<Q: Rpc>(&mut self, request: &Q) -> Vec<MemberResponse<Q::Response>> {
        let responsive = self.peer_errors.iter().filter(|(_, error)| error.is_none());
        let responsive: Vec<Sid> = responsive.map(|(sid, _)| *sid).collect();
        let mut answers = self.query_one(self.me, request).into_iter().collect::<Vec<_>>();
        answers.extend(self.query_peers(&responsive, request));
        answers
    }

    /// Queries one member. The request is handled locally if `member` is this server or `None`.
    /// Returns `None` if a peer does not respond.
    pub(super) fn query_one<Q: Rpc>(
        &mut self,
        member: Option<Sid>,
        request: &Q,
    ) -> Option<MemberResponse<Q::Response>> {
        match member {
            Some(peer) if member != self.me => self.query_peers(&[peer], request).pop(),
            _ => Some(MemberResponse { member, response: request.handle(self.client_admin) }),
        }
    }

    /// Sends a request to other members, and records the error of each member that fails.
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
            // A member answers `null` to a request that its release does not know. A response that
            // cannot be parsed counts as if the member had ignored the request.
            let parse = |text: Vec<u8>| serde_json::from_slice(&text).ok();
            match outcome.and_then(|text| parse(text).ok_or(RpcError::Silent)) {
                Ok(response) => answers.push(MemberResponse { member: Some(*member), response }),
                Err(error) => {
                    self.peer_errors.insert(*member, Some(error));
                }
            }
        }
        answers
    }

    /// Returns whether every member has answered every request.
    pub(super) fn is_complete(&self) -> bool {
        self.peer_errors.values().all(Option::is_none)
    }

    /// Returns whether a server is reachable but did not answer. Such a server may not have applied
    /// the ban of `endsession`, so the banned client could reconnect there.
    pub(super) fn has_unresponsive_member(&self) -> bool {
        self.peer_errors.values().any(|error| *error == Some(RpcError::Silent))
    }

    /// Lists the members that have not answered, each with the cause.
    pub(super) fn missing(&self) -> Vec<MissingMember> {
        let entry = |(member, error): (&Sid, &Option<RpcError>)| {
            let cause = match (*error)? {
                RpcError::Unreachable => "it is down, or its election port cannot be reached",
                RpcError::Silent => "it runs ZooKeeper, or it is stalled",
                RpcError::Busy => "it is overloaded",
            };
            Some(MissingMember { member: member.0, cause: cause.to_owned() })
        };
        self.peer_errors.iter().filter_map(entry).collect()
    }
}
