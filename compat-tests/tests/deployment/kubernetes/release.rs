//! A Helm release named `zk` under load, and the checks that follow each operation on it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use oxkeeper_driver::{ErrorCode, Properties, Security};

use crate::kubernetes::cluster::{self, LOG_DIRECTORY};
use crate::kubernetes::leaders::Leaders;
use crate::kubernetes::load::{self, Load, Route};
use crate::kubernetes::pods::{Pod, Pods};
use crate::kubernetes::shell::{CLUSTER_WAIT, Shell};

/// A Kubernetes namespace at the Pod Security level `restricted`. Dropping the value deletes it.
pub(super) struct Namespace(pub Shell);

impl Namespace {
    pub(super) fn new(namespace: &'static str) -> Self {
        cluster::ensure_running();
        let shell = Shell { namespace };
        shell.run(&format!(
            "kubectl create namespace {namespace}
             kubectl label namespace {namespace} pod-security.kubernetes.io/enforce=restricted"
        ));
        Self(shell)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let name = self.0.namespace;
        let _ = self.0.try_run(&format!(
            "kubectl get pods,jobs,pvc,events -o wide > {LOG_DIRECTORY}/{name}.txt
             kubectl delete namespace {name} --wait=false"
        ));
    }
}

/// Returns the settings of a client that has these Java properties.
pub(super) fn client_security(definitions: &[&str]) -> Security {
    let mut properties = Properties::of_environment(|_| None);
    for definition in definitions {
        properties.define(definition);
    }
    Security::from_properties(&properties).expect("the client's settings")
}

pub(super) struct Release {
    pub shell: Shell,
    pub load: Load,
    pods: Arc<Pods>,
    security: Security,
    _namespace: Namespace,
}

impl Release {
    pub(super) fn install(namespace: &'static str, members: usize) -> Self {
        let arguments = format!("./chart --set members={members}");
        Self::install_with(Namespace::new(namespace), &arguments, Security::default())
    }

    /// `arguments` are the chart and the flags of `helm install`.
    pub(super) fn install_with(namespace: Namespace, arguments: &str, security: Security) -> Self {
        let shell = namespace.0;
        let pods = Arc::new(Pods::watch(shell.namespace));
        // The default request would fit only 20 pods on two cores.
        shell.run(&format!("helm install zk {arguments} --set resources.requests.cpu=10m"));
        let load = Load::start(service_address(shell), &pods, &security);
        let release = Self { shell, load, pods, security, _namespace: namespace };
        release.run_and_check("install", || ());
        release
    }

    /// Runs an operation that replaces the release and its data, and starts a new load.
    pub(super) fn reinstall(self, operation: impl FnOnce()) -> Self {
        drop(self.load);
        operation();
        let load = Load::start(service_address(self.shell), &self.pods, &self.security);
        load.wait_for_write();
        Self { load, ..self }
    }

    /// Runs an operation, waits until it is complete, checks the ensemble and prints the pauses.
    pub(super) fn run_and_check(&self, name: &str, operation: impl FnOnce()) {
        let start_time = Instant::now();
        operation();
        self.shell.run("kubectl rollout status statefulset/zk --timeout 10m");
        let members = self.shell.run("kubectl get statefulset zk -o jsonpath={.spec.replicas}");
        let members = members.parse().expect("a number");
        self.check_ensemble(members, members);
        let pause = |routes| self.load.longest_pause(start_time, routes).as_secs_f64();
        println!(
            "{}: {name}: took {} s; longest write pause {:.1} s, for the Service's client {:.1} s; \
             {} writes checked",
            self.shell.namespace,
            start_time.elapsed().as_secs(),
            pause(&[Route::Pod, Route::Service]),
            pause(&[Route::Service]),
            self.load.acknowledged().len(),
        );
    }

    /// A [`Self::run_and_check`] that consists of a script.
    pub(super) fn run(&self, name: &str, script: &str) {
        self.run_and_check(name, || drop(self.shell.run(script)));
    }

    pub(super) fn scale(&self, members: usize) {
        let name = format!("scale from {} to {members}", self.pods.all().len());
        let flags = format!("--reuse-values --timeout 10m --set members={members}");
        self.run(&name, &format!("helm upgrade zk ./chart {flags}"));
    }

    pub(super) fn rolling_restart(&self) {
        self.run("rolling restart", "kubectl rollout restart statefulset/zk");
    }

    /// Waits for `running` ready pods, and checks that each has every acknowledged write.
    pub(super) fn check_ensemble(&self, running: usize, voters: usize) {
        let pods = CLUSTER_WAIT.for_ok(format!("{running} ready pods"), || {
            self.load.assert_no_split_brain();
            let pods = self.pods.all();
            assert!(pods.iter().all(|pod| pod.restarts == 0), "a server crashed: {pods:?}");
            let is_ready = pods.len() == running && pods.iter().all(|pod| pod.is_ready);
            if is_ready { Ok(pods) } else { Err(format!("{pods:?}")) }
        });
        self.load.wait_for_write();
        self.assert_present(&self.load.acknowledged());
        for pod in &pods {
            CLUSTER_WAIT.for_ok(format!("{voters} voters on {}", pod.name), || {
                let config = load::connect(pod.address, &self.security).get_config(false);
                let config = config.map_err(|error| error.to_string())?.0.unwrap_or_default();
                let config = String::from_utf8_lossy(&config).into_owned();
                if config.matches(":participant").count() == voters { Ok(()) } else { Err(config) }
            });
        }
        self.load.assert_no_split_brain();
    }

    pub(super) fn assert_present(&self, znodes: &BTreeSet<String>) {
        for pod in self.pods.all() {
            let lost = znodes - &self.znodes(&pod);
            let (name, count, first) = (pod.name, lost.len(), lost.first());
            assert!(lost.is_empty(), "{name} lacks {count} acknowledged writes, such as {first:?}");
        }
    }

    pub(super) fn leader(&self) -> String {
        CLUSTER_WAIT.for_some("a leader", || Leaders::query(&self.pods).0.into_keys().next())
    }

    /// Checks that `preflight` and `cli` work in a pod without any flag.
    pub(super) fn check_tools(&self, identity: &str) {
        let oxkeeper = |line| self.shell.run(&format!("kubectl exec zk-0 -- oxkeeper {line}"));
        oxkeeper("cli create /from-a-pod hello");
        assert!(oxkeeper("cli get /from-a-pod").contains("hello"));
        let identities = oxkeeper("cli whoami");
        assert!(identities.contains(identity), "{identities}");
        let report = oxkeeper("preflight /conf/zoo.cfg");
        assert!(!report.contains("PROBLEM"), "{report}");
    }

    pub(super) fn assert_refuses_anonymous_clients(&self) {
        let client = load::connect(service_address(self.shell), &Security::default());
        let refusal = client.children("/", false).expect_err("authentication is required");
        assert_eq!(refusal.code(), ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH);
    }

    fn znodes(&self, pod: &Pod) -> BTreeSet<String> {
        let (children, _) = CLUSTER_WAIT.for_ok(format!("the znodes of {}", pod.name), || {
            let client = load::connect(pod.address, &self.security);
            client.sync("/").and_then(|_| client.children(load::PARENT_ZNODE, false))
        });
        children.into_iter().collect()
    }
}

fn service_address(shell: Shell) -> SocketAddr {
    let address = shell.run("kubectl get service zk -o jsonpath={.spec.clusterIP}:2181");
    address.parse().expect("the Service's address")
}
