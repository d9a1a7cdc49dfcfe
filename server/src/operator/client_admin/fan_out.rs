//! Fans admin queries out to every server of the ensemble, including this one. It tracks which
//! servers did not respond, so that a partial result can be reported as such.

use super::ClientAdmin;
use super::handlers::Rpc;
use crate::peers::rpc::RpcError;
use oxkeeper_admin_api::{MissingMember, OnMember, to_line};
use oxkeeper_zab::Sid;
use std::collections::BTreeMap;

/// A series of queries. A server that fails to answer one is skipped afterwards.
pub struct FanOut<'a> {
    on_call: &'a ClientAdmin,
    /// This server's id; `None` when standalone.
    me: Option<Sid>,
    others: BTreeMap<Sid, Option<RpcError>>,
}

/// What a member has answered.
pub struct Answer<T> {
    /// `None` on a standalone server.
    pub member: Option<Sid>,
    pub told: T,
}

impl<T> Answer<T> {
    /// Tags an item with the id of the responding server.
    pub fn marked<U>(&self, item: U) -> OnMember<U> {
        OnMember { item, member: self.member.map(|member| member.0) }
    }
}

impl<'a> FanOut<'a> {
    pub fn new(on_call: &'a ClientAdmin) -> Self {
        if on_call.members.is_none() {
            return Self { on_call, me: None, others: BTreeMap::new() };
        }
        let core = on_call.dispatcher.core();
        let me = core.peer().me();
        let others = core.peer().config().members.keys().filter(|sid| **sid != me);
        Self { on_call, me: Some(me), others: others.map(|sid| (*sid, None)).collect() }
    }

    /// Returns the answers of the members that give one. The first is this member's.
    pub fn ask<Q: Rpc>(&mut self, question: &Q) -> Vec<Answer<Q::Response>> {
        let present = self.others.iter().filter(|(_, missing)| missing.is_none());
        let present: Vec<Sid> = present.map(|(sid, _)| *sid).collect();
        let mut answers = self.ask_one(self.me, question).into_iter().collect::<Vec<_>>();
        answers.extend(self.ask_others(&present, question));
        answers
    }

    pub fn ask_one<Q: Rpc>(
        &mut self,
        member: Option<Sid>,
        question: &Q,
    ) -> Option<Answer<Q::Response>> {
        match member.filter(|_| member != self.me) {
            Some(other) => self.ask_others(&[other], question).pop(),
            None => Some(Answer { member, told: question.answer(self.on_call) }),
        }
    }

    fn ask_others<Q: Rpc>(&mut self, others: &[Sid], question: &Q) -> Vec<Answer<Q::Response>> {
        let Some(members) = &self.on_call.members else { return Vec::new() };
        let outcomes =
            members.ask(others, to_line(&question.clone().into_request()).into(), || {
                self.on_call.is_stopping()
            });
        let mut answers = Vec::new();
        for (member, outcome) in others.iter().zip(outcomes) {
            // A member answers `null` to a request that its release does not know.
            let read = |text: Vec<u8>| serde_json::from_slice(&text).ok();
            match outcome.and_then(|text| read(text).ok_or(RpcError::Silent)) {
                Ok(told) => answers.push(Answer { member: Some(*member), told }),
                Err(missing) => drop(self.others.insert(*member, Some(missing))),
            }
        }
        answers
    }

    /// Returns whether every member has answered every request.
    pub fn is_whole(&self) -> bool {
        self.others.values().all(Option::is_none)
    }

    /// Returns whether a server is reachable but did not answer. A banned client could reconnect
    /// there.
    pub fn has_silent_member(&self) -> bool {
        self.others.values().any(|missing| *missing == Some(RpcError::Silent))
    }

    /// Lists the members that have not answered, each with the cause.
    pub fn missing(&self) -> Vec<MissingMember> {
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
