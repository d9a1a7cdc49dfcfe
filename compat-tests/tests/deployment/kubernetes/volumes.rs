//! Local persistent volumes. Each is used by one claim only, so a new claim starts empty.

use std::fs;

use serde_json::json;

use crate::kubernetes::shell::{NODE_SHELL, Shell};

/// Enough for all scenarios.
const COUNT: usize = 80;

pub(super) fn create() {
    let volume = |index| {
        let (name, path) = (format!("volume-{index}"), format!("/var/lib/volumes/{index}"));
        fs::create_dir_all(&path).expect("a volume's directory");
        let is_online = json!({ "key": format!("offline/{name}"), "operator": "DoesNotExist" });
        let terms = json!([{ "matchExpressions": [is_online] }]);
        json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": { "name": name },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "capacity": { "storage": "100Gi" },
                "local": { "path": path },
                "nodeAffinity": { "required": { "nodeSelectorTerms": terms } },
            },
        })
        .to_string()
    };
    fs::write("volumes.json", (0..COUNT).map(volume).collect::<String>()).expect("volumes.json");
    NODE_SHELL.run("kubectl create --validate=false -f volumes.json");
}

/// Keeps the pod pending after its next restart, as if the node with its volume were down.
pub(super) fn take_offline(shell: Shell, pod: &str) {
    shell.run(&format!("kubectl label node node offline/{}=true", volume_of(shell, pod)));
}

pub(super) fn bring_online(shell: Shell, pod: &str) {
    shell.run(&format!("kubectl label node node offline/{}-", volume_of(shell, pod)));
}

pub(super) fn volume_of(shell: Shell, pod: &str) -> String {
    shell.run(&format!("kubectl get pvc data-{pod} -o jsonpath={{.spec.volumeName}}"))
}
