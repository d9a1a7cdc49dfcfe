//! Finds the leaders of a release, and detects a split brain.

use std::collections::BTreeMap;
use std::time::Duration;

use oxkeeper_driver::{Security, ask};

use crate::kubernetes::pods::{Pod, Pods};

/// The pods that claim to lead, with their last zxids.
#[derive(Debug, Default)]
pub(super) struct Leaders(pub BTreeMap<String, String>);

impl Leaders {
    pub(super) fn query(pods: &Pods) -> Self {
        let claim = |pod: Pod| {
            let timeout = Duration::from_secs(1);
            let response =
                ask(&Security::default(), &pod.name, pod.address, "srvr", timeout).ok()?;
            let zxid = response.lines().find_map(|line| line.strip_prefix("Zxid: "))?;
            response.contains("Mode: leader").then(|| (pod.name, zxid.to_owned()))
        };
        Self(pods.all().into_iter().filter_map(claim).collect())
    }

    /// Whether two pods led both times, and both committed in between.
    ///
    /// Two claims alone prove nothing: the pods are asked one after another, and ZAB lets a deposed
    /// leader believe that it leads. But that leader cannot commit.
    pub(super) fn is_split_brain_since(&self, earlier: &Self) -> bool {
        let advanced =
            |(pod, zxid): &(&String, &String)| earlier.0.get(*pod).is_some_and(|old| old != *zxid);
        self.0.iter().filter(advanced).count() > 1
    }
}
