//! Starts the cluster. Its processes exit with the sandbox's process 1.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;
use std::thread;
use std::time::{Duration, Instant};

use crate::kubernetes::node::{self, ADDRESS, SERVICE_RANGE};
use crate::kubernetes::shell::{CLUSTER_WAIT, NODE_SHELL};
use crate::kubernetes::volumes;

/// xtask saves this directory after the run.
pub(super) const LOG_DIRECTORY: &str = "/var/log/kept";

const FILES: [(&str, &str); 6] = [
    (".kube/config", include_str!("config/kubeconfig.yaml")),
    ("config/bridge.conflist", include_str!("config/bridge.conflist")),
    ("config/containerd.toml", include_str!("config/containerd.toml")),
    ("config/Corefile", include_str!("config/Corefile")),
    ("config/kubelet.yaml", include_str!("config/kubelet.yaml")),
    ("config/tokens.csv", "admin,admin,admin,system:masters\n"),
];

/// Returns when the cluster is ready. The first call starts it.
pub(super) fn ensure_running() {
    static START: Once = Once::new();
    node::assert_sandboxed();
    START.call_once(|| {
        let start_time = Instant::now();
        node::prepare();
        NODE_SHELL.run("mkdir .kube config; openssl genrsa -out config/accounts.key");
        for (name, text) in FILES {
            fs::write(name, text).expect(name);
        }
        thread::scope(|scope| {
            scope.spawn(start_runtime);
            start_control_plane();
        });
        start_node();
        thread::spawn(keep_pod_logs);
        println!("the cluster is ready after {} s", start_time.elapsed().as_secs());
    });
}

fn start_runtime() {
    start_daemon("containerd --config config/containerd.toml");
    CLUSTER_WAIT.for_ok("containerd", || NODE_SHELL.try_run("ctr version"));
    NODE_SHELL.run("for image in images/*; do ctr --namespace k8s.io images import $image; done");
}

fn start_control_plane() {
    start_daemon(
        "etcd --data-dir /run/etcd --listen-peer-urls http://127.0.0.1:2380
         --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379",
    );
    // The disabled feature needs a newer etcd than 3.4.16, and would log an error every second.
    start_daemon(&format!(
        "kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address {ADDRESS}
         --kubelet-preferred-address-types InternalIP
         --feature-gates SizeBasedListCostEstimate=false
         --cert-dir certificates --service-cluster-ip-range {SERVICE_RANGE}
         --token-auth-file config/tokens.csv --authorization-mode RBAC
         --service-account-issuer https://kubernetes.default.svc
         --service-account-key-file config/accounts.key
         --service-account-signing-key-file config/accounts.key"
    ));
    CLUSTER_WAIT.for_ok("the API server", || NODE_SHELL.try_run("kubectl get --raw /readyz"));
    let common = "--kubeconfig .kube/config --leader-elect=false --secure-port 0";
    start_daemon(&format!("kube-scheduler {common}"));
    // On a busy host, a late heartbeat must not make all pods unready.
    start_daemon(&format!(
        "kube-controller-manager {common} --node-monitor-grace-period 10m
         --pvclaimbinder-sync-period 5s"
    ));
}

fn start_node() {
    start_daemon(&format!(
        "kubelet --kubeconfig .kube/config --config config/kubelet.yaml --node-ip {ADDRESS}"
    ));
    start_daemon("coredns -conf config/Corefile");
    volumes::create();
    CLUSTER_WAIT
        .for_ok("the node", || NODE_SHELL.try_run("kubectl wait node/node --for condition=Ready"));
    // With 0, kube-proxy leaves the conntrack sysctls alone.
    start_daemon(
        "kube-proxy --kubeconfig .kube/config --proxy-mode nftables --conntrack-max-per-core 0
         --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0",
    );
}

/// Starts a component. If it exits, the run fails at once, instead of each scenario timing out.
fn start_daemon(line: &str) {
    let mut arguments = line.split_whitespace();
    let name = arguments.next().expect("a binary").to_owned();
    let log = File::create(format!("{LOG_DIRECTORY}/{name}.log")).expect("a log file");
    let mut command = Command::new(&name);
    command.args(arguments).stdout(log.try_clone().expect("a descriptor")).stderr(log);
    thread::spawn(move || {
        let reason = command.status().map_or_else(|error| error.to_string(), |it| it.to_string());
        eprintln!("{name} exited ({reason}); see {name}.log");
        std::process::exit(1);
    });
}

/// Makes hard links to the containers' logs, which the kubelet deletes with their pods.
fn keep_pod_logs() {
    let root = Path::new("/var/log/pods");
    let entries =
        |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
    loop {
        for log in entries(root.into()).flat_map(entries).flat_map(entries) {
            let name = log.strip_prefix(root).expect("below the root").to_string_lossy();
            let _ = fs::hard_link(&log, Path::new(LOG_DIRECTORY).join(name.replace('/', "_")));
        }
        thread::sleep(Duration::from_millis(500));
    }
}
