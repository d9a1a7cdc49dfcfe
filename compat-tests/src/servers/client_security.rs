//! Servers with certificates and SASL, and the clients that use them.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::clients::connection::Connection;
use crate::clients::wire::{Reader, Request, Writer, op, request};
use crate::servers::subject::tls::{key_store_path, with_tls};
use crate::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, class_path, free_port,
};
use crate::support::paths::{target_directory, workspace};
use oxkeeper_sasl::{DigestInitiator, Initiator, InitiatorStep, Service};
use oxkeeper_testkit::{ChildGuard, TIMEOUT, Wait};

/// The users of the servers' JAAS file.
pub const JAAS: &str = "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
     user_super=\"adminsecret\"\n  user_bob=\"bobsecret\";\n};\n";

/// Whether some socket waits for connections on this port. To connect would count as a failed
/// handshake.
fn is_listening(port: u16) -> bool {
    const LISTEN: &str = "0A";
    let end = format!(":{port:04X}");
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().any(|table| {
        let table = fs::read_to_string(table).unwrap_or_default();
        table.lines().any(|line| {
            let mut fields = line.split_whitespace().skip(1);
            fields.next().is_some_and(|local| local.ends_with(&end))
                && fields.nth(1) == Some(LISTEN)
        })
    })
}

/// Options by which clients authenticate with DIGEST-MD5. The file must be written to the server's
/// directory.
pub fn with_sasl_users(subject: Subject, mut options: Options, jaas: &Path) -> Options {
    // Java's server has no DIGEST-MD5 in FIPS mode. Ours must offer it by default.
    if subject != Subject::Oxkeeper {
        options = options.line("fips-mode", "false");
    }
    options
        .line("authProvider.sasl", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
        .property("java.security.auth.login.config", &jaas.display().to_string())
}

/// A server with a port for TLS, and SASL with DIGEST-MD5.
pub struct SecureServer {
    pub server: Server,
    pub tls_port: u16,
    /// For files of clients.
    pub files: TemporaryDirectory,
}

impl SecureServer {
    pub fn start(subject: Subject, change: impl FnOnce(Options) -> Options) -> Self {
        let files = TemporaryDirectory::new();
        let tls_port = free_port();
        let jaas = files.path.join("server.jaas");
        fs::write(&jaas, JAAS).expect("a JAAS file");
        let options =
            change(with_sasl_users(subject, with_tls(Options::test_defaults(), tls_port), &jaas));
        let server = Server::start(subject, &options);
        // Java opens it after the plain one, which may already answer.
        server.wait_until("the port for TLS", || is_listening(tls_port));
        Self { server, tls_port, files }
    }

    /// A command of Java's zkCli over TLS with a client's certificate, as `user` if there is one.
    /// Returns what it prints.
    pub fn zkcli(&self, user: Option<(&str, &str)>, command: &[&str]) -> String {
        let mut java = crate::servers::tools::short_lived_java(Subject::Java39);
        java.arg("-Xmx128m");
        java.args([
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
        ]);
        java.arg(format!("-Dzookeeper.ssl.keyStore.location={}", key_store_path("client.pem")));
        java.arg(format!("-Dzookeeper.ssl.trustStore.location={}", key_store_path("ca.pem")));
        if let Some((name, password)) = user {
            let jaas = self.files.path.join("client.jaas");
            let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
            fs::write(
                &jaas,
                format!(
                    "Client {{\n  {module} required username=\"{name}\" \
                     password=\"{password}\";\n}};\n"
                ),
            )
            .expect("a file");
            // Java's client has no DIGEST-MD5 in FIPS mode.
            java.arg(format!("-Djava.security.auth.login.config={}", jaas.display()))
                .arg("-Dzookeeper.fips-mode=false");
        }
        let server = format!("localhost:{}", self.tls_port);
        java.arg("-cp").arg(class_path(Subject::Java39)).args([
            "org.apache.zookeeper.ZooKeeperMain",
            "-server",
            &server,
        ]);
        output(java.args(command))
    }

    /// Runs kazoo. Returns what it prints.
    pub fn kazoo(&self, port: u16, node: &str, options: &[String]) -> String {
        output(&mut self.kazoo_command(port, node, options))
    }

    /// The command that runs kazoo.
    pub fn kazoo_command(&self, port: u16, node: &str, options: &[String]) -> Command {
        let python = target_directory().join("clients/venv/bin/python");
        assert!(
            python.exists(),
            "{} is missing: run `cargo xtask prerequisites`",
            python.display()
        );
        let script = workspace().join("compat-tests/clients/kazoo/secure.py");
        let mut command = Command::new(python);
        command.arg(script).arg(format!("localhost:{port}")).arg(node).args(options);
        command
    }
}

/// A SASL request.
pub fn sasl_request(bytes: Option<&[u8]>) -> Request {
    Request::raw(op::SASL, "token", Writer::new().buffer(bytes))
}

/// Authenticates with DIGEST-MD5 on a connection that has a session.
pub fn authenticate_with_sasl(connection: &mut Connection, user: &str, password: &str) {
    let mut client = DigestInitiator::new(Service::Clients, user, password, None, [7; 30]);
    let mut received = Vec::new();
    while let InitiatorStep::Send(response) =
        client.step(&received).expect("the server knows the password")
    {
        connection.send(&sasl_request(Some(&response)).frame(1));
        let frame = connection.receive(TIMEOUT).expect("a reply");
        received =
            Reader::new(&frame[16..]).buffer().expect("a token").unwrap_or_default().to_vec();
    }
}

/// Returns who the server takes a connection for: `scheme:id` of each identity.
pub fn identities(connection: &mut Connection) -> String {
    connection.send(&request::without_body(op::WHO_AM_I).frame(2));
    let frame = connection.receive(TIMEOUT).expect("a reply");
    let mut reader = Reader::new(&frame[16..]);
    let count = reader.int().expect("a count");
    let mut text = || {
        String::from_utf8_lossy(reader.buffer().expect("a text").unwrap_or_default()).into_owned()
    };
    let all: Vec<String> = (0..count).map(|_| format!("{}:{}", text(), text())).collect();
    all.join(" ")
}

/// Runs a program to its end, and returns both of its outputs.
pub fn output(command: &mut Command) -> String {
    let files = TemporaryDirectory::new();
    let path = files.path.join("output");
    let file = fs::File::create(&path).expect("a file");
    let errors = file.try_clone().expect("a second handle");
    let mut child = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(file).stderr(errors));
    assert!(
        Wait::DEFAULT.holds(|| !child.is_running()),
        "{command:?} does not end:\n{}",
        fs::read_to_string(&path).unwrap_or_default()
    );
    String::from_utf8_lossy(&fs::read(&path).expect("output")).into_owned()
}

/// A plain port behind which `openssl s_client` speaks TLS to a server, so that tests can send
/// their own frames.
pub struct Tunnel {
    pub address: SocketAddr,
    processes: Arc<Mutex<Vec<ChildGuard>>>,
}

impl Tunnel {
    /// `arguments` are those of `s_client`.
    pub fn to(port: u16, arguments: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let processes = Arc::new(Mutex::new(Vec::new()));
        let children = processes.clone();
        let target = format!("127.0.0.1:{port}");
        let arguments: Vec<String> =
            arguments.iter().map(|&argument| argument.to_owned()).collect();
        // The thread ends with the test.
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // `s_client` may exit with unread input. The reset discards replies still unsent.
                stream.set_nodelay(true).expect("a TCP socket");
                let input = OwnedFd::from(stream.try_clone().expect("a second handle"));
                let mut openssl = Command::new("openssl");
                openssl
                    .args([
                        "s_client",
                        "-quiet",
                        "-verify_quiet",
                        "-CAfile",
                        &key_store_path("ca.pem"),
                        "-connect",
                        &target,
                    ])
                    .args(&arguments);
                openssl.stdin(input).stdout(OwnedFd::from(stream)).stderr(Stdio::null());
                // Holds the lock from the start, so that a drop of the tunnel sees the child.
                let mut children = children.lock().expect("no panic");
                children.push(ChildGuard::spawn(&mut openssl));
            }
        });
        Self { address, processes }
    }

    /// With the certificate `CN=client,O=Acme,C=DE`.
    pub fn with_certificate(port: u16) -> Self {
        Self::to(
            port,
            &["-cert", &key_store_path("client.crt"), "-key", &key_store_path("client.key")],
        )
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }
}

/// Sends bytes, and reads until the server closes the connection or the time is over.
pub fn send_and_read_to_end(address: SocketAddr, bytes: &[u8], timeout: Duration) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    stream.set_read_timeout(Some(timeout)).expect("a time limit");
    // The server may have closed the connection already.
    let _ = stream.write_all(bytes);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    response
}
