//! The manifests of `packaging/kubernetes` and `packaging/compose`, run as far as that goes without
//! a container engine: the same processes with the same variables and host names, in a network
//! namespace that has loopback only. Needs root.
//!
//! All members share that loopback, so each listens on an address of its own where a container
//! would use all of its addresses.
//!
//! The modules test the chart, and need helm.

mod chart;
mod cluster;
mod helm;
mod scaling;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::{chown, symlink};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, free_port, oxkeeper_binary};
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::{ChildGuard, Wait};

/// User of the image's server.
const USER: u32 = 1000;

fn manifest(name: &str) -> String {
    fs::read_to_string(workspace().join("packaging").join(name)).expect("a manifest")
}

/// The variables `ZOO_*` of a manifest: `NAME: VALUE`, or Kubernetes' pairs of `name` and `value`.
/// Folded values are joined.
fn variables(manifest: &str) -> BTreeMap<String, String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines: Vec<&str> = manifest.lines().collect();
    let mut found = BTreeMap::new();
    let mut named = None;
    for (at, line) in lines.iter().enumerate() {
        let Some((key, value)) = line.trim().trim_start_matches("- ").split_once(':') else {
            continue;
        };
        let value = value.trim().trim_matches('"');
        let name = match key {
            "name" => {
                named = value.starts_with("ZOO_").then(|| value.to_owned());
                continue;
            }
            "value" => named.take(),
            _ => key.starts_with("ZOO_").then(|| key.to_owned()),
        };
        let Some(name) = name else { continue };
        let folded = || {
            lines[at + 1..]
                .iter()
                .take_while(|next| indent(next) > indent(line))
                .map(|next| next.trim())
                .collect::<Vec<_>>()
        };
        found.insert(name, if value == ">-" { folded().join(" ") } else { value.to_owned() });
    }
    found
}

/// A member as its container sees itself.
struct Member {
    /// As the others call it.
    host: String,
    /// On loopback.
    address: String,
    home: PathBuf,
    child: Option<ChildGuard>,
}

/// The members of one manifest, in a namespace that ends with the value.
struct Members {
    namespace: String,
    variables: BTreeMap<String, String>,
    members: Vec<Member>,
    directory: TemporaryDirectory,
}

impl Members {
    fn new(manifest: &str) -> Members {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let namespace =
            format!("ox{}c{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let directory = TemporaryDirectory::new();
        let bin_directory = directory.path.join("bin");
        fs::create_dir(&bin_directory).expect("writable");
        // The server's user may not reach the one that was built.
        run_ok(Command::new("cp").arg(oxkeeper_binary()).arg(bin_directory.join("oxkeeper")));
        for name in ["docker-entrypoint.sh", "zkServer.sh"] {
            symlink("oxkeeper", bin_directory.join(name)).expect("writable");
        }
        let mut variables = variables(manifest);
        let lines: Vec<String> = variables["ZOO_SERVERS"].split(' ').map(str::to_owned).collect();
        let member = |(index, line): (usize, &String)| {
            let host = line
                .split_once('=')
                .and_then(|(_, address)| address.split(':').next())
                .expect("a host")
                .to_owned();
            let home = directory.path.join(format!("member-{index}"));
            Member { host, address: format!("127.0.1.{}", index + 1), home, child: None }
        };
        let members: Vec<Member> = lines.iter().enumerate().map(member).collect();
        let bound = lines
            .iter()
            .zip(&members)
            .map(|(line, member)| line.replace(";2181", &format!(";{}:2181", member.address)));
        variables.insert("ZOO_SERVERS".to_owned(), bound.collect::<Vec<_>>().join(" "));
        let members = Members { namespace, variables, members, directory };
        fs::write(members.names(), "127.0.0.1 localhost\n").expect("writable");
        run_ok(Command::new("ip").args(["netns", "add", &members.namespace]));
        run_ok(Command::new("ip").args(["-n", &members.namespace, "link", "set", "lo", "up"]));
        members
    }

    /// What the members have as `/etc/hosts`.
    fn names(&self) -> PathBuf {
        self.directory.path.join("hosts")
    }

    /// Gives all host names their present addresses, as the DNS of a cluster does some time after a
    /// start.
    fn publish_dns(&self) {
        let lines =
            self.members.iter().map(|member| format!("{} {}\n", member.address, member.host));
        fs::write(self.names(), format!("127.0.0.1 localhost\n{}", lines.collect::<String>()))
            .expect("writable");
    }

    /// A command in a member's container, as the image's user.
    fn command(&self, index: usize, arguments: &[&str]) -> Command {
        let member = &self.members[index];
        let mut command = Command::new("ip");
        command
            .args([
                "netns",
                "exec",
                &self.namespace,
                "sh",
                "-c",
                "mount --bind \"$0\" /etc/hosts && exec \"$@\"",
            ])
            .arg(self.names());
        command
            .args([
                "setpriv",
                &format!("--reuid={USER}"),
                &format!("--regid={USER}"),
                "--clear-groups",
            ])
            .args(arguments);
        command.env_clear().env(
            "PATH",
            format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.directory.path.join("bin").display()),
        );
        // The image's own variables, with its directories moved.
        command
            .env("ZOO_DATA_DIR", member.home.join("data"))
            .env("ZOO_DATA_LOG_DIR", member.home.join("datalog"));
        command
            .env("ZOO_CONF_DIR", member.home.join("conf"))
            .env("HOSTNAME", member.host.split('.').next().expect("a name"));
        for (name, value) in &self.variables {
            command
                .env(name, value.replace("/data", &member.home.join("data").display().to_string()));
        }
        let own = format!(
            "{0} admin.serverAddress={1} metricsProvider.httpHost={1}",
            self.variables["ZOO_CFG_EXTRA"], member.address
        );
        command.env("ZOO_CFG_EXTRA", own).stdin(Stdio::null());
        command
    }

    /// Starts a member in a new container: only its data are those of before.
    fn start(&mut self, index: usize) {
        let home = &self.members[index].home;
        let _ = fs::remove_dir_all(home.join("conf"));
        for name in ["conf", "data", "datalog"] {
            fs::create_dir_all(home.join(name)).expect("writable");
            chown(home.join(name), Some(USER), Some(USER)).expect("root");
        }
        let log =
            File::options().create(true).append(true).open(home.join("log")).expect("writable");
        let mut command =
            self.command(index, &["docker-entrypoint.sh", "zkServer.sh", "start-foreground"]);
        let child = ChildGuard::spawn(command.stdout(log.try_clone().expect("a file")).stderr(log));
        self.members[index].child = Some(child);
    }

    /// Ends a member as its engine does.
    fn stop(&mut self, index: usize) {
        let mut child = self.members[index].child.take().expect("started");
        run_ok(Command::new("kill").args(["-TERM", &child.id().to_string()]));
        assert!(child.wait_for_exit().success(), "{}", self.log(index));
    }

    fn log(&self, index: usize) -> String {
        fs::read_to_string(self.members[index].home.join("log")).unwrap_or_default()
    }

    /// GET on a member's port; `None` while nothing answers. Only processes of the namespace reach
    /// it.
    fn get(&self, index: usize, port: u16, path: &str) -> Option<http::Response> {
        let script = "exec 3<>/dev/tcp/$0/$1 && printf 'GET %s HTTP/1.1\\r\\nHost: \
                      localhost\\r\\nConnection: close\\r\\n\\r\\n' $2 >&3 && cat <&3";
        let output = self
            .command(
                index,
                &["bash", "-c", script, &self.members[index].address, &port.to_string(), path],
            )
            .output();
        http::parse(&output.expect("ip runs").stdout).ok()
    }

    /// Waits until the members from `first` on, as far as they were started, answer a probe with
    /// 200.
    fn wait_for(&mut self, path: &str, first: usize) {
        for index in (first..self.members.len())
            .filter(|index| self.members[*index].child.is_some())
            .collect::<Vec<_>>()
        {
            let is_ready = Wait::DEFAULT.every(Duration::from_millis(100)).holds(|| {
                let is_running = self.members[index].child.as_mut().expect("started").is_running();
                assert!(is_running, "it has ended before {path}: {}", self.log(index));
                self.get(index, 8080, path).is_some_and(|response| response.status == 200)
            });
            assert!(is_ready, "{path}: {}", self.log(index));
        }
    }

    /// All serve, each with a number of its own, one of them leads, and the manifest's probes and
    /// Prometheus are answered.
    fn check(&self, probes: &BTreeSet<String>) {
        let mut modes = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            assert_eq!(
                fs::read_to_string(member.home.join("data/myid")).expect("written"),
                format!("{}\n", index + 1)
            );
            let status = self.command(index, &["zkServer.sh", "status"]).output().expect("ip runs");
            assert!(status.status.success(), "{status:?}");
            let status = String::from_utf8_lossy(&status.stdout).into_owned();
            modes.extend(
                status.lines().filter_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned),
            );
            for probe in probes {
                assert_eq!(self.get(index, 8080, probe).expect("an answer").status, 200, "{probe}");
            }
            assert!(
                self.get(index, 7000, "/metrics")
                    .expect("an answer")
                    .text()
                    .contains("\nquorum_size 3")
            );
        }
        modes.sort();
        assert_eq!(modes, ["follower", "follower", "leader"]);
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        self.members.clear();
        let _ = Command::new("ip").args(["netns", "del", &self.namespace]).output();
    }
}

fn run_ok(command: &mut Command) -> Output {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(
        output.status.success(),
        "{command:?}: {} (root is needed)",
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

#[test]
fn pods_derive_their_server_ids_and_form_an_ensemble() {
    let manifest = manifest("kubernetes/oxkeeper.yaml");
    let probes = manifest
        .lines()
        .filter_map(|line| line.trim().strip_prefix("httpGet: { path: ")?.split(',').next());
    let probes: BTreeSet<String> = probes.map(str::to_owned).collect();
    assert_eq!(probes.iter().collect::<Vec<_>>(), ["/livez", "/readyz"]);
    let mut members = Members::new(&manifest);
    (0..3).for_each(|index| members.start(index));
    members.wait_for("/livez", 0);
    // Nobody has found its own name yet, and all go on trying.
    members.publish_dns();
    members.wait_for("/readyz", 0);
    members.check(&probes);
    // A pod comes back with its volume, and with another address.
    members.stop(1);
    let old = members.members[1].address.clone();
    members.members[1].address = "127.0.1.12".to_owned();
    let servers = members.variables["ZOO_SERVERS"].replace(&format!(";{old}:"), ";127.0.1.12:");
    members.variables.insert("ZOO_SERVERS".to_owned(), servers);
    members.publish_dns();
    members.start(1);
    members.wait_for("/readyz", 0);
    members.check(&probes);
}

/// What a StatefulSet does when `members` grows: the new pod has to be ready before the others get
/// the longer list, last one first. Two members have no leader while one of them is away.
#[test]
fn an_ensemble_grows_by_one_pod_at_a_time() {
    let mut members = Members::new(&manifest("kubernetes/oxkeeper.yaml"));
    members.publish_dns();
    let servers: Vec<String> =
        members.variables["ZOO_SERVERS"].split(' ').map(str::to_owned).collect();
    for size in 1..=servers.len() {
        members.variables.insert("ZOO_SERVERS".to_owned(), servers[..size].join(" "));
        members.start(size - 1);
        members.wait_for("/readyz", size - 1);
        for index in (0..size - 1).rev() {
            members.stop(index);
            members.start(index);
            members.wait_for("/readyz", index);
        }
    }
    members.check(&BTreeSet::new());
}

#[test]
fn a_tool_that_runs_as_pid_1_exits_on_sigterm() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("bound").to_string();
    let mut command = Command::new("unshare");
    command.args(["--pid", "--kill-child"]).arg(oxkeeper_binary());
    let mut parent = ChildGuard::spawn(command.args(["wait-voters", "--max", "1", &address]));

    // The tool has its handlers once it connects.
    let _connection = silent.accept().expect("a connection");
    run_ok(Command::new("pkill").args(["-TERM", "-P", &parent.id().to_string()]));
    assert_eq!(parent.wait_for_exit().code(), Some(143));
}

#[test]
fn compose_services_form_an_ensemble() {
    let mut members = Members::new(&manifest("compose/compose.yaml"));
    members.publish_dns();
    (0..3).for_each(|index| members.start(index));
    members.wait_for("/readyz", 0);
    members.check(&BTreeSet::new());
}

/// One container with the variables of Bitnami's image for TLS and authentication, on ports of its
/// own.
struct SecuredContainer {
    directory: TemporaryDirectory,
    plain: u16,
    secured: u16,
}

impl SecuredContainer {
    fn new() -> SecuredContainer {
        let directory = TemporaryDirectory::new();
        let at = |name: &str| directory.path.join(name);
        // The server's user may not reach the originals. A file that this process writes stays open
        // in the children of other tests for a moment, and cannot be run then.
        run_ok(Command::new("cp").arg(oxkeeper_binary()).arg(at("oxkeeper")));
        for name in ["docker-entrypoint.sh", "zkServer.sh", "zkCli.sh"] {
            symlink("oxkeeper", at(name)).expect("writable");
        }
        for name in ["server.pem", "client.pem", "ca.pem"] {
            fs::copy(
                workspace().join("crates/security/keystore/tests/stores").join(name),
                at(name),
            )
            .expect("a store");
        }
        fs::write(at("passwords"), "won\"der;secret\n").expect("writable");
        SecuredContainer { directory, plain: free_port(), secured: free_port() }
    }

    fn path(&self, name: &str) -> String {
        self.directory.path.join(name).display().to_string()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.path(arguments[0]));
        command
            .args(&arguments[1..])
            .env_clear()
            .env("PATH", &self.directory.path)
            .stdin(Stdio::null());
        for (name, directory) in
            [("CONF", "conf"), ("DATA", "data"), ("DATA_LOG", "datalog"), ("LOG", "logs")]
        {
            command.env(format!("ZOO_{name}_DIR"), self.path(directory));
        }
        let [plain, secured] = [self.plain, self.secured].map(|port| port.to_string());
        command.envs([("ZOO_PORT_NUMBER", &plain), ("ZOO_TLS_PORT_NUMBER", &secured)]);
        command.envs([
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOO_TLS_CLIENT_ENABLE", "true"),
            ("ZOO_ENABLE_ADMIN_SERVER", "no"),
        ]);
        command.envs([
            ("ZOO_SERVER_USERS", "alice,bob"),
            ("ZOO_CLIENT_USER", "bob"),
            ("ZOO_CLIENT_PASSWORD", "secret"),
        ]);
        command.env("ZOO_SERVER_PASSWORDS_FILE", self.path("passwords"));
        command
            .env("ZOO_TLS_CLIENT_KEYSTORE_FILE", self.path("server.pem"))
            .env("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", self.path("ca.pem"));
        command
    }

    fn text(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("it runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Runs the container until `with` returns.
    fn while_serving(&self, with: impl FnOnce(&str)) {
        let mut command = self.command(&["docker-entrypoint.sh"]);
        let mut child = ChildGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()));
        let status = Wait::DEFAULT.every(Duration::from_millis(100)).for_ok("a mode", || {
            let status = self.text(&["zkServer.sh", "status"]);
            assert!(child.is_running(), "the container has ended: {status}");
            if status.contains("Mode: standalone") { Ok(status) } else { Err(status) }
        });
        with(&status);
        run_ok(Command::new("kill").args(["-TERM", &child.id().to_string()]));
        assert!(child.wait_for_exit().success());
    }
}

#[test]
fn auth_variables_apply_with_an_existing_zoo_cfg() {
    let container = SecuredContainer::new();
    fs::create_dir_all(container.path("conf")).expect("a directory");
    let lines = format!(
        "dataDir={}\nclientPort={}\nadmin.enableServer=false\n",
        container.path("data"),
        container.plain
    );
    fs::write(container.path("conf/zoo.cfg"), lines).expect("writable");
    let address = format!("localhost:{}", container.plain);
    container.while_serving(|_| {
        assert!(
            container
                .text(&["zkCli.sh", "-server", &address, "create", "/a"])
                .contains("Created /a")
        );
        let stranger = container.text(&[
            "zkCli.sh",
            "-Dzookeeper.sasl.client=false",
            "-server",
            &address,
            "create",
            "/b",
        ]);
        assert!(!stranger.contains("Created /b"), "{stranger}");
    });
}

#[test]
fn entrypoint_parses_a_mounted_zoo_cfg_like_the_server() {
    let container = SecuredContainer::new();
    for directory in ["conf", "elsewhere"] {
        fs::create_dir_all(container.path(directory)).expect("a directory");
        run_ok(Command::new("chmod").args(["777", &container.path(directory)]));
    }
    let member =
        format!("server.7=127.0.0.1:{}:{};{}\n", free_port(), free_port(), container.plain);
    fs::write(container.path("conf/dynamic"), member).expect("writable");
    let lines = format!(
        "dataDir: {} # 目录\ninitLimit=5\nsyncLimit=2\nstandaloneEnabled=false\n\
         admin.enableServer=false\ndynamicConfigFile={}\n",
        container.path("elsewhere"),
        container.path("conf/dynamic")
    );
    fs::write(container.path("conf/zoo.cfg"), lines).expect("writable");
    let mut command = container.command(&["docker-entrypoint.sh"]);
    let mut child = ChildGuard::spawn(
        command.env("ZOO_MY_ID", "7").stdout(Stdio::null()).stderr(Stdio::null()),
    );
    Wait::DEFAULT.every(Duration::from_millis(100)).for_ok("a leader", || {
        let status = container.text(&["zkServer.sh", "status"]);
        assert!(child.is_running(), "the container has ended: {status}");
        if status.contains("Mode: leader") { Ok(()) } else { Err(status) }
    });
}

#[test]
fn environment_variables_enable_tls_and_sasl() {
    let container = SecuredContainer::new();
    let (plain, secured) =
        (format!("localhost:{}", container.plain), format!("localhost:{}", container.secured));
    container.while_serving(|status| {
        assert!(status.contains("Client SSL: false"), "{status}");
        for cli in [&["zkCli.sh"][..], &["oxkeeper", "cli"]] {
            let text = container.text(&[cli, &["-server", &plain, "whoami"]].concat());
            assert!(text.contains("sasl: bob"), "{text}");
        }
        let anonymous = "-Dzookeeper.sasl.client=false";
        let text = container.text(&["oxkeeper", "cli", anonymous, "-server", &plain, "ls", "/"]);
        assert!(text.contains("client failed to authenticate"), "{text}");
        let trust = format!("-Dzookeeper.ssl.trustStore.location={}", container.path("ca.pem"));
        let own = format!("-Dzookeeper.ssl.keyStore.location={}", container.path("client.pem"));
        let text = container.text(&[
            "zkCli.sh",
            "-Dzookeeper.client.secure=true",
            &trust,
            &own,
            "-server",
            &secured,
            "whoami",
        ]);
        assert!(
            text.contains("sasl: bob") && text.contains("x509: CN=client,O=Acme,C=DE"),
            "{text}"
        );
    });
    // Without a plain port, the script asks over TLS with the server's own certificate.
    let file = container.path("conf/zoo.cfg");
    let lines = fs::read_to_string(&file).expect("written");
    let secure: String = lines
        .lines()
        .filter(|line| !line.starts_with("server."))
        .map(|line| format!("{line}\n"))
        .collect();
    fs::write(&file, secure).expect("writable");
    container.while_serving(|status| {
        assert!(status.contains(&format!("Client port found: {}. ", container.secured)), "{status}")
    });
}

#[test]
fn manifests_reference_the_current_version() {
    let image = format!("oxkeeper:{}", env!("CARGO_PKG_VERSION"));
    for name in ["kubernetes/oxkeeper.yaml", "compose/compose.yaml"] {
        let manifest = manifest(name);
        let images: Vec<&str> =
            manifest.lines().filter_map(|line| line.trim().strip_prefix("image: ")).collect();
        assert!(
            !images.is_empty() && images.iter().all(|named| named.trim_matches('"') == image),
            "{name}: {images:?}"
        );
    }
    let versions = format!("\nversion: {0}\nappVersion: \"{0}\"\n", env!("CARGO_PKG_VERSION"));
    assert!(manifest("helm/oxkeeper/Chart.yaml").contains(&versions));
}

/// The API server of Kubernetes with its database, until this is dropped.
struct ApiServer {
    bin_directory: PathBuf,
    directory: TemporaryDirectory,
    port: u16,
    children: Vec<ChildGuard>,
}

impl ApiServer {
    /// Starts it, and installs its programs first if they are missing.
    fn start() -> ApiServer {
        let installed = target_directory().join("clients/kubernetes");
        if !installed.join("bin/kube-apiserver").exists() {
            let mut install = Command::new("micromamba");
            install.args(["create", "-y", "-q", "-c", "conda-forge", "-p"]).arg(&installed);
            let status = install.args(["kubernetes-server", "kubernetes-client", "etcd"]).status();
            assert!(status.expect("micromamba is installed").success(), "{install:?}");
        }
        let (directory, port) = (TemporaryDirectory::new(), free_port());
        let mut server = ApiServer {
            bin_directory: installed.join("bin"),
            directory,
            port,
            children: Vec::new(),
        };
        let file = |name: &str| server.directory.path.join(name).display().to_string();
        run_ok(Command::new("openssl").args(["genrsa", "-out", &file("key"), "2048"]));
        run_ok(Command::new("openssl").args([
            "rsa",
            "-in",
            &file("key"),
            "-pubout",
            "-out",
            &file("public"),
        ]));
        fs::write(file("tokens"), "token,admin,1,system:masters\n").expect("writable");
        let [clients, peers] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let etcd = [
            format!("--data-dir={}", file("etcd")),
            format!("--listen-client-urls={clients}"),
            format!("--advertise-client-urls={clients}"),
            format!("--listen-peer-urls={peers}"),
            format!("--initial-advertise-peer-urls={peers}"),
            format!("--initial-cluster=default={peers}"),
        ];
        let api_server = [
            format!("--etcd-servers={clients}"),
            format!("--secure-port={port}"),
            "--bind-address=127.0.0.1".to_owned(),
            "--advertise-address=127.0.0.1".to_owned(),
            "--service-cluster-ip-range=10.0.0.0/24".to_owned(),
            "--service-account-issuer=https://localhost".to_owned(),
            format!("--service-account-key-file={}", file("public")),
            format!("--service-account-signing-key-file={}", file("key")),
            format!("--token-auth-file={}", file("tokens")),
            format!("--cert-dir={}", file("certificates")),
        ];
        for (binary, options) in [("etcd", &etcd[..]), ("kube-apiserver", &api_server)] {
            let log = File::create(file(&format!("{binary}.log"))).expect("writable");
            let mut command = Command::new(server.bin_directory.join(binary));
            let command = command
                .args(options)
                .stdin(Stdio::null())
                .stdout(log.try_clone().expect("a file"))
                .stderr(log);
            server.children.push(ChildGuard::spawn(command));
        }
        let wait = Wait::DEFAULT.within(Duration::from_secs(180)).every(Duration::from_millis(500));
        assert!(
            wait.holds(|| server.kubectl(&["get", "--raw", "/readyz"]).status.success()),
            "{}",
            fs::read_to_string(file("kube-apiserver.log")).unwrap_or_default()
        );
        server
    }

    fn kubectl(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(self.bin_directory.join("kubectl"));
        command.args([
            &format!("--server=https://127.0.0.1:{}", self.port),
            "--insecure-skip-tls-verify",
            "--token=token",
        ]);
        command.args(arguments).env("HOME", &self.directory.path).output().expect("kubectl runs")
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        // The API server ends before its database.
        while self.children.pop().is_some() {}
    }
}

#[test]
#[ignore = "installs 600 MB; part of the release check"]
fn kubernetes_accepts_the_manifests() {
    let server = ApiServer::start();
    let apply = |file: PathBuf, outcomes: &[&str]| {
        let applied =
            server.kubectl(&["apply", "--validate=strict", "-f", &file.display().to_string()]);
        assert!(applied.status.success(), "{}", String::from_utf8_lossy(&applied.stderr));
        let objects = String::from_utf8_lossy(&applied.stdout)
            .lines()
            .filter(|line| outcomes.iter().any(|outcome| line.ends_with(outcome)))
            .count();
        let kinds = fs::read_to_string(file).expect("a manifest").matches("\nkind: ").count();
        assert_eq!(objects, kinds, "{applied:?}");
    };
    let directory = TemporaryDirectory::new();
    let previous = helm::write_file(&directory.path, "previous.yaml", &helm::previous_manifests());
    apply(previous.into(), &[" created"]);
    apply(workspace().join("packaging/kubernetes/oxkeeper.yaml"), &[" configured", " unchanged"]);
}
