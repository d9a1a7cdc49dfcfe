//! Remembers which connection limits refuse clients.

use oxkeeper_monitor::health::ReachedLimit;
use oxkeeper_net::{ConnectionLimits, Refusal};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// A refusal is reported for at least this long. Otherwise the finding would appear and disappear
/// repeatedly while the number of connections stays near the limit.
const RETENTION_MS: u64 = 10_000;

/// The last refusal by `maxClientCnxns` and by `maxCnxns`, keyed by the option's name.
#[derive(Default)]
pub struct RefusedConnections(Mutex<BTreeMap<&'static str, RefusedConnection>>);

struct RefusedConnection {
    limits: Arc<ConnectionLimits>,
    max: usize,
    client: IpAddr,
    at_ms: u64,
}

impl RefusedConnections {
    /// Records that a client was refused. It checks `limits` again to find out which option was the
    /// reason, and records nothing if they would admit the client.
    pub(crate) fn record(&self, limits: &Arc<ConnectionLimits>, client: IpAddr, now_ms: u64) {
        let (option, max) = match limits.check(client) {
            Ok(()) => return,
            Err(Refusal::PerAddress(max)) => ("maxClientCnxns", max),
            Err(Refusal::Total(max)) => ("maxCnxns", max),
        };
        let refused = RefusedConnection { limits: limits.clone(), max, client, at_ms: now_ms };
        unpoisoned(self.0.lock()).insert(option, refused);
    }

    /// Returns the limits that have just refused a client, or would refuse it again. Client
    /// addresses are included only if `shows_clients` is set.
    pub fn reached_limits(&self, now_ms: u64, shows_clients: bool) -> Vec<ReachedLimit> {
        let mut refusals = unpoisoned(self.0.lock());
        refusals.retain(|_, refused| {
            now_ms < refused.at_ms + RETENTION_MS || refused.limits.check(refused.client).is_err()
        });

        let reached = refusals.iter().map(|(&option, refused)| ReachedLimit {
            option,
            max: refused.max,
            client: shows_clients.then_some(refused.client),
        });
        reached.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_reported_until_the_client_can_connect() {
        let client = IpAddr::from([127, 0, 0, 1]);
        for (option, per_address, total) in [("maxClientCnxns", 1, 0), ("maxCnxns", 0, 1)] {
            let limits = ConnectionLimits::new(per_address, total);
            let refused = RefusedConnections::default();
            refused.record(&limits, client, 0);
            assert_eq!(refused.reached_limits(0, true), []);

            let admission = limits.admit(client).expect("below the limit");
            refused.record(&limits, client, 0);
            let reached = ReachedLimit { option, max: 1, client: Some(client) };
            assert_eq!(refused.reached_limits(60_000, true), [reached]);
            assert_eq!(refused.reached_limits(60_000, false)[0].client, None);

            refused.record(&limits, client, 60_000);
            drop(admission);
            assert_eq!(refused.reached_limits(69_999, true), [reached]);
            assert_eq!(refused.reached_limits(70_000, true), []);
        }
    }
}
