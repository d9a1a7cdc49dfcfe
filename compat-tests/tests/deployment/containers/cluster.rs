//! Plays the StatefulSet controller and the kubelet for rendered manifests.
//!
//! A pod is a process with a network namespace of its own, in a root that has what the image has.
//! It gets the variables, mounts, user and probes of its manifest without any change, and smaller
//! log files. Services, policies and the scheduler play no part.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, oxkeeper_binary};
use oxkeeper_testkit::{ChildGuard, Wait};
use serde_json::Value;

use crate::containers::helm::{Manifests, RELEASE, array_items, text, write_file};
use crate::containers::run_ok;

pub(super) const MAX_PODS: usize = 5;
pub(super) const POLL: Wait = Wait::DEFAULT.every(Duration::from_millis(50));
/// A user and group such as OpenShift gives to a pod that names none.
const OPENSHIFT_UID: u32 = 1_000_680_000;

/// Mounts the pairs of directories before `--` in the root `$0`, and runs the rest.
const MOUNT_AND_RUN: &str = "mount -t proc proc \"$0/proc\"
    while [ \"$1\" != -- ]; do mkdir -p \"$0$2\"; mount --bind \"$1\" \"$0$2\"; shift 2; done
    shift; exec \"$@\"";

struct Pod {
    manifests: Manifests,
    process: ChildGuard,
}

pub(super) struct Cluster {
    pods: BTreeMap<usize, Pod>,
    network: Network,
    directory: TemporaryDirectory,
    /// The number of times that a Secret was written.
    writes: usize,
}

impl Cluster {
    pub(super) fn new() -> Self {
        let (network, directory) = (Network::new(MAX_PODS), TemporaryDirectory::new());
        let image = directory.path.join("image");
        let binary = oxkeeper_binary();
        let libraries = Command::new("ldd").arg(&binary).output().expect("ldd runs").stdout;
        let libraries = String::from_utf8_lossy(&libraries);
        let libraries = libraries.split_whitespace().filter_map(|field| field.strip_prefix('/'));
        let libraries = libraries.map(|name| (Path::new("/").join(name), name));
        // Only the loader's cache knows a library outside the standard directories.
        let cache = ("/etc/ld.so.cache".into(), "etc/ld.so.cache");
        for (file, name) in libraries.chain([cache, (binary, "usr/bin/oxkeeper")]) {
            // A file that this process writes stays open in the children of other tests for a
            // moment, and cannot be run then.
            run_ok(Command::new("install").arg("-D").arg(file).arg(image.join(name)));
        }
        for name in ["docker-entrypoint.sh", "usr/bin/zkServer.sh", "usr/bin/zkCli.sh"] {
            symlink("/usr/bin/oxkeeper", image.join(name)).expect("writable");
        }
        fs::create_dir(image.join("proc")).expect("writable");
        fs::create_dir(image.join("dev")).expect("writable");
        for (name, minor) in [("dev/null", "3"), ("dev/urandom", "9")] {
            run_ok(
                Command::new("mknod").arg("-m666").arg(image.join(name)).args(["c", "1", minor]),
            );
        }
        write_file(&image, "etc/nsswitch.conf", "hosts: files\n");
        let cluster = Self { pods: BTreeMap::new(), network, directory, writes: 0 };
        cluster.publish_dns();
        cluster
    }

    pub(super) fn address(&self, ordinal: usize, port: u16) -> SocketAddr {
        (self.network.site().hosts[ordinal], port).into()
    }

    pub(super) fn ordinals(&self) -> Vec<usize> {
        self.pods.keys().copied().collect()
    }

    /// Returns the directory of a pod's volume, which outlasts the pod if it is claimed.
    pub(super) fn volume(&self, name: &str, ordinal: usize) -> PathBuf {
        self.directory.path.join(format!("{name}-{RELEASE}-{ordinal}"))
    }

    /// Writes a Secret as the kubelet does: into a new directory, to which it then turns the link
    /// `..data`. The files are links through that one.
    pub(super) fn write_secret(&mut self, name: &str, files: &[(&str, &str)]) {
        let secret = self.directory.path.join("secrets").join(name);
        self.writes += 1;
        let version = format!("..{}", self.writes);
        for (file, content) in files {
            write_file(&secret.join(&version), file, content);
        }
        let before = fs::canonicalize(secret.join("..data"));
        symlink(&version, secret.join("..data_tmp")).expect("writable");
        fs::rename(secret.join("..data_tmp"), secret.join("..data")).expect("writable");
        for (file, _) in files.iter().filter(|(file, _)| !secret.join(file).exists()) {
            symlink(format!("..data/{file}"), secret.join(file)).expect("writable");
        }
        if let Ok(before) = before {
            fs::remove_dir_all(before).expect("writable");
        }
    }

    /// Does what the controller does with `podManagementPolicy: Parallel`. It creates all missing
    /// pods at once. It deletes all surplus ones at once, and does not wait for their end. From the
    /// last pod to the first, it replaces those of another template, and waits until each is ready.
    ///
    /// `while_pods_down` is called whenever pods have ended, before the next one starts.
    pub(super) fn apply(&mut self, manifests: &Manifests, mut while_pods_down: impl FnMut(&Self)) {
        assert_eq!(manifests.stateful_set_spec()["podManagementPolicy"], "Parallel");
        assert!(manifests.stateful_set_spec()["updateStrategy"].is_null());
        let replicas =
            manifests.stateful_set_spec()["replicas"].as_u64().expect("a number") as usize;
        for ordinal in 0..replicas {
            if !self.pods.contains_key(&ordinal) {
                self.create(ordinal, manifests);
            }
        }
        let mut terminating: Vec<usize> = self.pods.range(replicas..).map(|(at, _)| *at).collect();
        for ordinal in (0..replicas).rev() {
            if self.pods[&ordinal].manifests.stateful_set_spec()["template"]
                != manifests.stateful_set_spec()["template"]
            {
                terminating.push(ordinal);
                self.delete(&std::mem::take(&mut terminating));
                while_pods_down(self);
                self.create(ordinal, manifests);
            }
            self.wait_for_probe(ordinal, "readinessProbe");
            let health = self.get(ordinal, "admin", "/api/health").expect("an answer");
            let health: Value = serde_json::from_str(&health).expect("JSON");
            let is_listed = |one: &Value| one["sid"].as_u64() <= Some(replicas as u64);
            assert!(
                array_items(&health["members"]).iter().all(is_listed),
                "ready too early: {health}"
            );
        }
        assert!(terminating.is_empty(), "the template has the list of members");
    }

    pub(super) fn create(&mut self, ordinal: usize, manifests: &Manifests) {
        let volumes = array_items(&manifests.pod()["volumes"]);
        for volume in volumes.iter().filter(|volume| volume["emptyDir"].is_object()) {
            let _ = fs::remove_dir_all(self.volume(text(&volume["name"]), ordinal));
        }
        for container in array_items(&manifests.pod()["initContainers"]) {
            self.run_to_completion(ordinal, manifests, manifests.pod(), container);
        }
        let container = manifests.container();
        assert!(container["command"].is_null() && container["args"].is_null());
        let log = File::options().create(true).append(true).open(self.volume("log", ordinal));
        let log = log.expect("writable");
        let arguments = ["/docker-entrypoint.sh", "zkServer.sh", "start-foreground"];
        let mut command = self.command(ordinal, manifests, &arguments);
        let process =
            ChildGuard::spawn(command.stdout(log.try_clone().expect("a file")).stderr(log));
        self.pods.insert(ordinal, Pod { manifests: manifests.clone(), process });
        self.publish_dns();
    }

    /// Runs the container of a Job, in the network namespace of the last pod.
    pub(super) fn run_job(&self, manifests: &Manifests, job: &Value) {
        let pod = &job["spec"]["template"]["spec"];
        self.run_to_completion(MAX_PODS - 1, manifests, pod, &pod["containers"][0]);
    }

    fn run_to_completion(
        &self,
        ordinal: usize,
        manifests: &Manifests,
        pod: &Value,
        container: &Value,
    ) {
        let arguments =
            array_items(&container["command"]).iter().chain(array_items(&container["args"]));
        run_ok(self.enter(ordinal, manifests, pod, container).args(arguments.map(text)));
    }

    /// Sends SIGTERM to all these pods at once, and waits for their end.
    pub(super) fn delete(&mut self, ordinals: &[usize]) {
        let ids = ordinals.iter().map(|ordinal| self.pods[ordinal].process.id().to_string());
        run_ok(Command::new("kill").arg("-TERM").args(ids));
        for ordinal in ordinals {
            let mut pod = self.pods.remove(ordinal).expect("a pod");
            assert!(pod.process.wait_for_exit().success(), "{}", self.logs());
        }
        self.publish_dns();
    }

    /// Ends a pod as the failure of its node does.
    pub(super) fn kill(&mut self, ordinal: usize) {
        self.pods.remove(&ordinal).expect("a pod");
        self.publish_dns();
    }

    /// Runs a command in a pod, as `kubectl exec` does. Returns all that it prints.
    pub(super) fn exec(&self, ordinal: usize, arguments: &[&str]) -> String {
        let output = self.command(ordinal, &self.pods[&ordinal].manifests, arguments).output();
        let output = output.expect("ip runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Returns the body of the answer to a GET on a named port, if its status is 200.
    pub(super) fn get(&self, ordinal: usize, port: &str, path: &str) -> Option<String> {
        let ports = array_items(&self.pods[&ordinal].manifests.container()["ports"]);
        let port = ports.iter().find(|one| one["name"] == port).expect("a port of that name");
        let port = port["containerPort"].as_u64().expect("a number") as u16;
        let response = http::get_at(self.address(ordinal, port), path).ok()?;
        (response.status == 200).then(|| response.text())
    }

    pub(super) fn wait_for_probe(&mut self, ordinal: usize, name: &str) {
        let probe = self.pods[&ordinal].manifests.container()[name]["httpGet"].clone();
        let succeeds = POLL.holds(|| {
            let is_running = self.pods.get_mut(&ordinal).expect("a pod").process.is_running();
            assert!(is_running, "pod {ordinal} has ended: {}", self.logs());
            self.get(ordinal, text(&probe["port"]), text(&probe["path"])).is_some()
        });
        assert!(succeeds, "{name} of pod {ordinal}: {}", self.logs());
    }

    /// Waits until each pod counts exactly the running ones as voters, and one of them leads.
    pub(super) fn wait_for_voters(&self) {
        let size = format!("\nquorum_size {}", self.pods.len());
        let followers = format!("\nsynced_followers {}", self.pods.len() - 1);
        let is_reached = POLL.holds(|| {
            let metrics = |ordinal: &usize| self.get(*ordinal, "metrics", "/metrics");
            let all: Vec<String> = self.pods.keys().filter_map(metrics).collect();
            let count = |line: &str| all.iter().filter(|one| one.contains(line)).count();
            count(&size) == self.pods.len() && count(&followers) > 0
        });
        assert!(is_reached, "{} voters: {}", self.pods.len(), self.logs());
    }

    /// Returns the end of each pod's log, for the message of a failure.
    pub(super) fn logs(&self) -> String {
        let log_tail = |ordinal| {
            let log = fs::read_to_string(self.volume("log", ordinal)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            format!("\n--- pod {ordinal}\n{}", lines[lines.len().saturating_sub(40)..].join("\n"))
        };
        (0..MAX_PODS).map(log_tail).collect()
    }

    /// Gives the pods that exist the names that the headless Service gives them.
    fn publish_dns(&self) {
        let line = |ordinal: &usize| {
            let name = format!("{RELEASE}-{ordinal}.{RELEASE}-members");
            format!("{} {name} {name}.default.svc.cluster.local\n", self.address(*ordinal, 0).ip())
        };
        let lines: String = self.pods.keys().map(line).collect();
        let etc = self.directory.path.join("image/etc");
        let new = write_file(&etc, "hosts.new", &format!("127.0.0.1 localhost\n{lines}"));
        fs::rename(new, etc.join("hosts")).expect("writable");
    }

    fn command(&self, ordinal: usize, manifests: &Manifests, arguments: &[&str]) -> Command {
        let mut command = self.enter(ordinal, manifests, manifests.pod(), manifests.container());
        command.args(arguments).envs(manifests.variables());
        command
    }

    /// Returns a command that runs its further arguments with a container's user and mounts.
    fn enter(
        &self,
        ordinal: usize,
        manifests: &Manifests,
        pod: &Value,
        container: &Value,
    ) -> Command {
        let id = |field: &str, default: u32| {
            pod["securityContext"][field].as_u64().map_or(default, |id| id as u32)
        };
        let volumes_group = id("fsGroup", OPENSHIFT_UID);
        let image = self.directory.path.join("image");
        let namespace = self.network.site().namespaces[ordinal].clone().expect("a namespace");
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace, "sh", "-ec", MOUNT_AND_RUN]).arg(&image);
        for mount in array_items(&container["volumeMounts"]) {
            let is_named = |one: &&Value| one["name"] == mount["name"];
            let volume = array_items(&pod["volumes"]).iter().find(is_named);
            let claims = array_items(&manifests.stateful_set_spec()["volumeClaimTemplates"]).iter();
            let claim = claims.map(|claim| &claim["metadata"]).find(is_named);
            assert!(volume.is_some() != claim.is_some(), "{mount} has not exactly one volume");
            let part = mount["subPath"].as_str().unwrap_or_default();
            let source = match volume.and_then(|volume| volume["secret"]["secretName"].as_str()) {
                Some(secret) => self.directory.path.join("secrets").join(secret).join(part),
                None => {
                    let shared =
                        volume.and_then(|it| it["persistentVolumeClaim"]["claimName"].as_str());
                    let own = self.volume(text(&mount["name"]), ordinal);
                    let source =
                        shared.map_or(own, |claim| self.directory.path.join(claim)).join(part);
                    fs::create_dir_all(&source).expect("writable");
                    chown(&source, None, Some(volumes_group)).expect("root");
                    fs::set_permissions(&source, Permissions::from_mode(0o2775)).expect("root");
                    source
                }
            };
            command.arg(source).arg(text(&mount["mountPath"]));
        }
        command.args(["--", "chroot", &format!("--groups=+{volumes_group}")]);
        command.arg(format!(
            "--userspec=+{}:+{}",
            id("runAsUser", OPENSHIFT_UID),
            id("runAsGroup", 0)
        ));
        command.arg(image).stdin(Stdio::null());
        command.env_clear().env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin");
        // Each start reads the unused part of the last log, which is 64 MB by default.
        command.env("ZOO_PRE_ALLOC_SIZE", "256");
        command.env("HOSTNAME", format!("{RELEASE}-{ordinal}"));
        command.env("ZOO_CONF_DIR", "/conf").env("ZOO_DATA_DIR", "/data");
        command
    }
}
