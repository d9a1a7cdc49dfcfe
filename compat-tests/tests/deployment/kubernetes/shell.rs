//! Runs command lines as an operator would type them.

use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::servers::tools;
use oxkeeper_testkit::Wait;

/// For anything that Kubernetes does. A rollout waits for the DNS cache once for each pod.
pub(super) const CLUSTER_WAIT: Wait =
    Wait::DEFAULT.within(Duration::from_secs(600)).every(Duration::from_millis(500));

/// A shell in which kubectl and helm default to one Kubernetes namespace.
#[derive(Clone, Copy)]
pub(super) struct Shell {
    pub namespace: &'static str,
}

/// For commands that concern the node or the whole cluster.
pub(super) const NODE_SHELL: Shell = Shell { namespace: "default" };

impl Shell {
    pub(super) fn command(self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        let kubectl = r#"kubectl() { command kubectl --namespace "$HELM_NAMESPACE" "$@"; }"#;
        bash.args(["-e", "-o", "pipefail", "-c", &format!("{kubectl}\n{script}")]);
        bash.env("HELM_NAMESPACE", self.namespace);
        bash
    }

    /// Returns the standard output, or all output if the script fails.
    pub(super) fn try_run(self, script: &str) -> Result<String, String> {
        let outcome = tools::run(self.command(script), ".".as_ref(), "");
        match outcome.code {
            Some(0) => Ok(outcome.output),
            _ => Err(format!("`{script}` failed:\n{}{}", outcome.output, outcome.errors)),
        }
    }

    #[track_caller]
    pub(super) fn run(self, script: &str) -> String {
        match self.try_run(script) {
            Ok(output) => output,
            Err(error) => panic!("{error}"),
        }
    }

    /// Deletes pods or volume claims, and waits until their UIDs are gone. kubectl's own wait can
    /// hang if the StatefulSet has already created a pod with the same name.
    pub(super) fn delete(self, objects: &str) {
        let uids_of = |objects: &str| {
            self.run(&format!("kubectl get {objects} --no-headers -o custom-columns=:metadata.uid"))
        };
        let deleted = uids_of(objects);
        assert!(!deleted.trim().is_empty(), "nothing matches {objects}");
        self.run(&format!("kubectl delete {objects} --wait=false"));

        CLUSTER_WAIT.until(format!("the deletion of {objects}"), || {
            let existing = uids_of("pods,pvc");
            !deleted.split_whitespace().any(|uid| existing.contains(uid))
        });
    }
}
