//! Kerberos between our servers and our CLI, set up as at Hadoop sites. The release check repeats
//! these scenarios with the release binaries on an old glibc and old Kerberos libraries.

mod names;
mod old_glibc;
mod outages;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Writer, frame, reply_header};
use oxkeeper_compat_tests::servers::kdc::Kdc;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_testkit::{ChildGuard, TIMEOUT, wait_for_ok, wait_until};

const SERVICE: &str = "zookeeper/localhost";
const AUTH_FAILED: i32 = -115;

/// A KDC, and the binary under test with its environment.
struct KerberosFixture {
    kdc: Kdc,
    program: PathBuf,
    library_path: Option<String>,
}

impl KerberosFixture {
    fn new() -> Self {
        Self { kdc: Kdc::start(), program: oxkeeper_binary(), library_path: None }
    }

    fn path(&self, name: &str) -> String {
        self.kdc.file(name).display().to_string()
    }

    /// Starts a server without waiting. The library's replay cache could not be written, as on a
    /// full or read-only disk.
    fn spawn(&self, name: &str, options: Options) -> Server {
        // A test may give a section its own keytab.
        let section = |section: &str| {
            let own = format!("{section}.keytab");
            let keytab = if self.kdc.file(&own).exists() { &own } else { "zookeeper.keytab" };
            format!("{section} {{ {} }};\n", self.kdc.module(SERVICE, keytab))
        };
        let jaas = ["Server", "QuorumServer", "QuorumLearner"].map(section).concat();

        // A test may give the servers a configuration that the CLI does not read.
        let krb5_conf =
            if self.kdc.file("server.conf").exists() { "server.conf" } else { "krb5.conf" };
        let mut options = options
            .property("java.security.krb5.conf", &self.path(krb5_conf))
            .property("java.security.auth.login.config", &self.path(&format!("{name}.jaas")))
            .line("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        fs::write(self.kdc.file(&format!("{name}.jaas")), jaas).unwrap();
        options.environment.push(("KRB5RCACHEDIR".into(), self.path("missing")));
        options
            .environment
            .extend(self.library_path.clone().map(|it| ("LD_LIBRARY_PATH".into(), it)));
        let mut server = Server::prepare(Subject::Oxkeeper, &options, &self.kdc.file(name));
        server.binary = Some(self.program.clone());
        fs::create_dir_all(server.data_directory()).unwrap();
        fs::write(server.data_directory().join("myid"), name).unwrap();
        server.spawn();
        server
    }

    fn standalone(&self) -> Server {
        let mut server = self.spawn("0", Options::default());
        server.wait_until_serving();
        server
    }

    fn ensemble(&self, size: u32) -> Vec<Server> {
        let mut options = Options::default()
            .line("initLimit", "20")
            .line("syncLimit", "20")
            .line("quorum.auth.enableSasl", "true")
            .line("quorum.auth.learnerRequireSasl", "true")
            .line("quorum.auth.serverRequireSasl", "true")
            .line("quorum.auth.kerberos.servicePrincipal", SERVICE);
        for id in 1..=size {
            let address = format!("localhost:{}:{}", free_port(), free_port());
            options = options.line(&format!("server.{id}"), &address);
        }

        let mut servers: Vec<Server> =
            (1..=size).map(|id| self.spawn(&id.to_string(), options.clone())).collect();
        servers.iter_mut().for_each(Server::wait_until_serving);
        servers
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.arg(subcommand).envs(self.library_path.iter().map(|it| ("LD_LIBRARY_PATH", it)));
        command
    }

    fn try_reload(&self, server: &Server) -> Outcome {
        let mut reload = self.command("reload");
        reload.args(["--pid", &server.process_id().to_string()]);
        run(reload, &server.directory, "")
    }

    fn reload(&self, server: &Server) {
        let outcome = self.try_reload(server);
        assert_eq!(outcome.code, Some(0), "{outcome:?}\n{}", server.log_tail());
    }

    fn cli(&self, port: u16, jaas: &Path) -> Command {
        let mut cli = self.command("cli");
        cli.arg(format!("-Djava.security.auth.login.config={}", jaas.display()));
        cli.args(["-server", &format!("localhost:{port}"), "whoami"]);
        cli.env("KRB5_CONFIG", self.path("krb5.conf")).env("KRB5CCNAME", self.path("cache"));
        cli
    }

    fn whoami(&self, server: &Server, jaas: &Path) -> Outcome {
        run(self.cli(server.port, jaas), &server.directory, "")
    }

    fn alice(&self) -> PathBuf {
        self.kdc.jaas("Client", "alice", "alice.keytab")
    }

    /// Sets the key version number of all entries in a keytab. The KDC has 2.
    fn set_key_version(&self, keytab: &str, version: u32) {
        let mut bytes = fs::read(self.kdc.file(keytab)).unwrap();
        let mut end = 2;
        while let Some(length) = bytes[end..].first_chunk() {
            end += 4 + u32::from_be_bytes(*length) as usize;
            bytes[end - 4..end].copy_from_slice(&version.to_be_bytes());
        }
        fs::write(self.kdc.file(keytab), bytes).unwrap();
    }

    /// Returns the CLI's first SASL request, which no server has seen.
    fn fresh_request(&self) -> Vec<u8> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let mut cli = self.cli(listener.local_addr().unwrap().port(), &self.alice());
        let _cli = ChildGuard::spawn(cli.stdout(Stdio::null()).stderr(Stdio::null()));
        let (mut stream, _) = wait_for_ok("the CLI's connection", || listener.accept());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let receive = |stream: &mut TcpStream| {
            let mut length = [0; 4];
            stream.read_exact(&mut length).unwrap();
            let mut payload = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut payload).unwrap();
            frame(&payload)
        };
        receive(&mut stream);
        let session =
            Writer::new().int(0).int(30_000).long(1).buffer(Some(&[0; 16])).boolean(false);
        stream.write_all(&frame(&session.bytes)).unwrap();
        receive(&mut stream)
    }
}

fn assert_is_alice(outcome: &Outcome, server: &Server) {
    let is_alice = outcome.code == Some(0) && outcome.output.contains("sasl: alice");
    assert!(is_alice, "{outcome:?}\n{}", server.log_tail());
}

/// Sends a SASL request in a new session, and returns the error code of the reply.
fn submit(server: &Server, request: &[u8]) -> i32 {
    let mut connection = Client::connect(server.address()).connection;
    connection.send(request);
    reply_header(&connection.receive(TIMEOUT).unwrap()).unwrap().error
}

fn check_key_versions(fixture: &KerberosFixture) {
    let server = fixture.standalone();
    // The running server reads its keytab for each client.
    for version in [2, 1, 3, 70_000] {
        fixture.set_key_version("zookeeper.keytab", version);
        fixture.set_key_version("alice.keytab", version);
        assert_is_alice(&fixture.whoami(&server, &fixture.alice()), &server);
    }
    // The KDC gets a new key, which the server's keytab lacks.
    fixture.kdc.add_principal(SERVICE, "new.keytab");
    let outcome = fixture.whoami(&server, &fixture.alice());
    assert!(outcome.output.contains("state:AuthFailed"), "{outcome:?}");
    server.wait_for_log("with the newest key in the keytab: ");
    server.wait_for_log("the keytab lacks the key that the KDC has used");
    // It is appended under the number of the old one, with the key of another service.
    fixture.kdc.add_principal("other/localhost", "new.keytab");
    let [old, new] = ["zookeeper.keytab", "new.keytab"].map(|it| fs::read(fixture.kdc.file(it)));
    fs::write(fixture.kdc.file("zookeeper.keytab"), [&old.unwrap(), &new.unwrap()[2..]].concat())
        .unwrap();
    for version in [3, 1] {
        fixture.set_key_version("zookeeper.keytab", version);
        assert_is_alice(&fixture.whoami(&server, &fixture.alice()), &server);
    }
    let mut for_other = fixture.cli(server.port, &fixture.alice());
    for_other.env("CLIENT_JVMFLAGS", "-Dzookeeper.sasl.client.username=other");
    let outcome = run(for_other, &server.directory, "");
    assert!(outcome.output.contains("state:AuthFailed"), "{outcome:?}");
    server.wait_for_log("other/localhost");
}

fn check_quorum(fixture: &KerberosFixture) {
    fixture.set_key_version("zookeeper.keytab", 1);
    let servers = fixture.ensemble(2);
    assert_is_alice(&fixture.whoami(&servers[0], &fixture.alice()), &servers[0]);
}

fn check_replays(fixture: &KerberosFixture) {
    fixture.set_key_version("zookeeper.keytab", 1);
    let (server, request) = (fixture.standalone(), fixture.fresh_request());
    assert_eq!(submit(&server, &request), 0, "{}", server.log_tail());
    // The ticket's key version number, `[1] INTEGER 2` before `[2]`, is not encrypted.
    let field = request.windows(6).position(|bytes| bytes == [0xa1, 3, 2, 1, 2, 0xa2]).unwrap();
    let mut renumbered = request.clone();
    renumbered[field + 4] = 1;
    for _ in 0..2 {
        assert_eq!([submit(&server, &request), submit(&server, &renumbered)], [AUTH_FAILED; 2]);
        fixture.reload(&server);
    }
    assert_eq!(submit(&server, &request), AUTH_FAILED);
    server.wait_for_log("Request is a replay");
    assert_eq!(submit(&server, &fixture.fresh_request()), 0, "{}", server.log_tail());
}

fn check_ticket_cache(fixture: &KerberosFixture) {
    let (server, jaas) = (fixture.standalone(), fixture.kdc.file("cache.jaas"));
    let module = "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true";
    fs::write(&jaas, format!("Client {{ {module}; }};")).unwrap();
    let succeeds = |arguments: &[&str]| {
        let mut tool = Command::new(arguments[0]);
        tool.env("KRB5_CONFIG", fixture.path("krb5.conf")).env("KRB5CCNAME", fixture.path("cache"));
        tool.args(&arguments[1..]).status().unwrap().success()
    };
    let kinit = |lifetime| {
        assert!(succeeds(&[
            "kinit",
            "-l",
            lifetime,
            "-kt",
            &fixture.path("alice.keytab"),
            "alice"
        ]));
    };
    let assert_is_anonymous = || {
        let outcome = fixture.whoami(&server, &jaas);
        let has_warned = outcome.errors.contains("continuing without SASL");
        assert!(outcome.code == Some(0) && has_warned, "{outcome:?}");
        assert!(outcome.output.contains("ip: ") && !outcome.output.contains("sasl"), "{outcome:?}");
    };
    assert_is_anonymous();
    kinit("1h");
    let outcome = fixture.whoami(&server, &jaas);
    assert_is_alice(&outcome, &server);
    assert_eq!(outcome.errors, "");
    kinit("1s");
    wait_until("the ticket's expiry", || !succeeds(&["klist", "-s"]));
    assert_is_anonymous();
}

#[test]
fn keytab_with_a_mismatched_key_version_is_accepted() {
    check_key_versions(&KerberosFixture::new());
}

#[test]
fn quorum_forms_despite_a_mismatched_key_version() {
    check_quorum(&KerberosFixture::new());
}

#[test]
fn replayed_tickets_are_rejected_before_and_after_a_reload() {
    check_replays(&KerberosFixture::new());
}

#[test]
fn the_cli_continues_without_a_valid_ticket() {
    check_ticket_cache(&KerberosFixture::new());
}
