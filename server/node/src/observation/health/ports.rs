//! Remembers which HTTP ports are bound, and which configured ports are not served.

use oxkeeper_monitor::health::UnservedPort;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Default)]
pub struct PortObservations {
    /// The bound number of each HTTP port, keyed by the option that configures it. It differs from
    /// the configured number if that is 0.
    http: Mutex<BTreeMap<&'static str, u16>>,
    /// The ports that could not be opened, keyed by `UnservedPort::purpose`, such as `client`.
    unserved: Mutex<BTreeMap<&'static str, UnservedPort>>,
}

impl PortObservations {
    pub fn record_http_port(&self, option: &'static str, port: u16) {
        unpoisoned(self.http.lock()).insert(option, port);
    }

    /// Returns the bound port of an option; `None` if it is not configured, or has failed.
    pub fn http_port(&self, option: &str) -> Option<u16> {
        unpoisoned(self.http.lock()).get(option).copied()
    }

    /// Reports a port as `port-unserved`, in place of an earlier one with the same purpose.
    pub fn record_unserved(&self, port: UnservedPort) {
        unpoisoned(self.unserved.lock()).insert(port.purpose, port);
    }

    pub(crate) fn clear_unserved(&self, purpose: &str) {
        unpoisoned(self.unserved.lock()).remove(purpose);
    }

    pub fn unserved(&self) -> Vec<UnservedPort> {
        unpoisoned(self.unserved.lock()).values().cloned().collect()
    }
}
