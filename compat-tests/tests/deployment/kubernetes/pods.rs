//! Watches the server pods of a release. Their addresses come from the API, since DNS lags.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use oxkeeper_testkit::ChildGuard;
use serde_json::Value;

/// A pod that has an address.
#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub name: String,
    /// Its client port. No two pods of a run get the same address.
    pub address: SocketAddr,
    pub is_ready: bool,
    pub restarts: u64,
}

pub(super) struct Pods {
    by_name: Arc<Mutex<BTreeMap<String, Pod>>>,
    _kubectl: ChildGuard,
}

impl Pods {
    pub(super) fn watch(namespace: &str) -> Self {
        let mut kubectl = Command::new("kubectl");
        kubectl.args(["get", "--raw"]).arg(format!(
            "/api/v1/namespaces/{namespace}/pods?watch=true&timeoutSeconds=86400&\
             resourceVersion=0&labelSelector=statefulset.kubernetes.io/pod-name"
        ));
        let mut kubectl = ChildGuard::spawn(kubectl.stdout(Stdio::piped()));
        let lines = BufReader::new(kubectl.stdout.take().expect("piped")).lines();
        let by_name = Arc::new(Mutex::new(BTreeMap::new()));
        let pods = Arc::clone(&by_name);
        thread::spawn(move || {
            for event in lines.map_while(|line| serde_json::from_str::<Value>(&line.ok()?).ok()) {
                let name = event["object"]["metadata"]["name"].as_str().expect("a pod's event");
                match parse(name, &event["object"]).filter(|_| event["type"] != "DELETED") {
                    Some(pod) => pods.lock().unwrap().insert(name.to_owned(), pod),
                    None => pods.lock().unwrap().remove(name),
                };
            }
        });
        Self { by_name, _kubectl: kubectl }
    }

    pub(super) fn all(&self) -> Vec<Pod> {
        self.by_name.lock().unwrap().values().cloned().collect()
    }

    pub(super) fn address(&self, name: &str) -> Option<SocketAddr> {
        self.by_name.lock().unwrap().get(name).map(|pod| pod.address)
    }
}

fn parse(name: &str, pod: &Value) -> Option<Pod> {
    let container = &pod["status"]["containerStatuses"][0];
    Some(Pod {
        name: name.to_owned(),
        address: SocketAddr::new(pod["status"]["podIP"].as_str()?.parse().ok()?, 2181),
        is_ready: container["ready"] == true && pod["metadata"]["deletionTimestamp"].is_null(),
        restarts: container["restartCount"].as_u64()?,
    })
}
