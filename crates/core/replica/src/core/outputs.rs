//! Queues the core's outputs until the caller polls them. Consecutive commits are merged into one
//! [`Output::Apply`], so that they can be applied as a batch.

use super::Output;
use crate::execution::apply::Commit;
use crate::execution::inbox::Service;
use oxkeeper_proto::KeyRecord;
use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct Outputs {
    queue: VecDeque<Output>,
    /// Reusable buffer for the next commits.
    spare: Vec<Commit>,
}

impl Outputs {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    #[inline]
    pub(super) fn push_back(&mut self, output: Output) {
        self.queue.push_back(output);
    }

    #[inline]
    pub(super) fn pop_front(&mut self) -> Option<Output> {
        self.queue.pop_front()
    }

    /// Returns the list to which the next commit is appended. A new [`Output::Apply`] is queued
    /// unless the last output is one.
    #[inline]
    pub(super) fn commits(&mut self) -> &mut Vec<Commit> {
        if !matches!(self.queue.back(), Some(Output::Apply(_))) {
            self.queue.push_back(Output::Apply(std::mem::take(&mut self.spare)));
        }
        match self.queue.back_mut() {
            Some(Output::Apply(commits)) => commits,
            _ => unreachable!("the last output is the list"),
        }
    }

    /// Queues an [`Output::Serve`], and removes all earlier ones that are still queued.
    pub(super) fn replace_service(&mut self, service: Service) {
        self.queue.retain(|output| !matches!(output, Output::Serve(_)));
        self.queue.push_back(Output::Serve(service));
    }

    /// Removes the first [`Output::SaveSessionKey`], and returns its record.
    pub(super) fn take_session_key(&mut self) -> Option<KeyRecord> {
        let (at, record) = self.queue.iter().enumerate().find_map(|(at, output)| match output {
            Output::SaveSessionKey(record) => Some((at, *record)),
            _ => None,
        })?;
        self.queue.remove(at);
        Some(record)
    }

    pub(super) fn reuse(&mut self, mut commits: Vec<Commit>) {
        commits.clear();
        self.spare = commits;
    }

    pub(super) fn shrink(&mut self) {
        self.queue.shrink_to_fit();
        self.spare.shrink_to_fit();
    }
}
