//! Measures what keeping TLS connections costs: the pause of a reload, and the memory of an idle
//! connection. Each client has a certificate of its own, which is the worst case.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::servers::reload::reload;
use oxkeeper_compat_tests::servers::subject::tls::{key_store_path, with_tls};
use oxkeeper_compat_tests::servers::subject::{
    Server, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::raise_open_file_limit;
use oxkeeper_compat_tests::support::released;
use oxkeeper_server_runtime::tls::{Context, Family, Options, Phase, Side};
use oxkeeper_testkit::TIMEOUT;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::reload::Standalone;
use crate::reload::sessions::SESSION_TIMEOUT_MS;

const CLIENTS: usize = 5000;
const RELOADS: usize = 11;

/// Writes a CA to `ca`, and returns the TLS settings of clients with its certificates.
fn issue_clients(ca: &Path) -> Vec<Context> {
    let named = |name: &str| {
        let mut fields = CertificateParams::new([format!("{name}.example.org")]).expect("a name");
        fields.distinguished_name.push(DnType::CommonName, name);
        (fields, KeyPair::generate().expect("a key"))
    };
    let (mut fields, key) = named("ca");
    fields.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fs::write(ca, fields.self_signed(&key).expect("a CA").pem()).expect("writable");
    let issuer = Issuer::from_params(&fields, &key);

    let store = ca.with_file_name("client.pem");
    let lookup = |name: &str| match name {
        "ssl.keyStore.location" => Some(store.display().to_string()),
        "ssl.trustStore.location" => Some(key_store_path("ca.pem")),
        _ => None,
    };
    let client = |number| {
        let (fields, key) = named(&format!("client-{number}"));
        let certificate = fields.signed_by(&key, &issuer).expect("a certificate");
        if number == 0 {
            println!("a certificate has {} bytes", certificate.der().len());
        }
        fs::write(&store, key.serialize_pem() + &certificate.pem()).expect("writable");
        let options = Options::read(Family::Client, &lookup).expect("options");
        Context::open(options, Side::Client).expect("stores")
    };
    (0..CLIENTS).map(client).collect()
}

/// Opens a session, and returns its idle connection.
fn open_session(port: u16, tls: Option<&Context>) -> TcpStream {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("an open port");
    socket.set_nodelay(true).expect("a TCP socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a TCP socket");
    let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, ..Default::default() }.frame();
    let mut buffer = [0; 4096];
    let Some(context) = tls else {
        socket.write_all(&request).expect("the server reads");
        assert_ne!(socket.read(&mut buffer).expect("a response"), 0);
        return socket;
    };

    let mut session = context.dial(&["localhost"]);
    let mut request = Some(request);
    let mut response = Vec::new();
    let mut count = 0;
    loop {
        let mut unsent = Vec::new();
        let phase = session.receive(&mut buffer[..count], &mut response, &mut unsent);
        if let Some(request) = request.take_if(|_| phase.expect("a handshake") == Phase::Open) {
            session.send(&request, &mut unsent).expect("an open session");
        }
        if !response.is_empty() {
            return socket;
        }
        socket.write_all(&unsent).expect("the server reads");
        count = socket.read(&mut buffer).expect("a response");
        assert_ne!(count, 0, "the server has closed the connection");
    }
}

fn anonymous_bytes(server: &Server) -> usize {
    let text = fs::read_to_string(format!("/proc/{}/smaps_rollup", server.process_id()));
    number_after("Anonymous:", &text.expect("it runs")) * 1024
}

fn number_after(label: &str, text: &str) -> usize {
    let word = text.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    word.and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("no {label:?} in {text}"))
}

/// A server with [`CLIENTS`] idle sessions.
struct Subject {
    name: &'static str,
    standalone: Standalone,
    _sockets: Vec<TcpStream>,
    /// For each reload, its pause and its whole duration in milliseconds.
    times_ms: Vec<(usize, u128)>,
}

impl Subject {
    /// Connects the clients, and prints the memory that each takes.
    fn start(name: &'static str, binary: &Path, ca: &Path, tls: Option<&[Context]>) -> Subject {
        let tls_port = free_port();
        let mut standalone = Standalone::start(|options| {
            with_tls(options, tls_port).line("ssl.trustStore.location", &ca.display().to_string())
        });
        standalone.server.kill();
        standalone.installation.link(binary);
        standalone.server.restart();

        // The first connections also allocate the threads' buffers.
        let port = if tls.is_some() { tls_port } else { standalone.server.port };
        let open = |number: usize| open_session(port, tls.map(|contexts| &contexts[number]));
        let mut sockets: Vec<_> = (0..CLIENTS / 10).map(open).collect();
        let before = anonymous_bytes(&standalone.server);
        sockets.extend((CLIENTS / 10..CLIENTS).map(open));
        let bytes = (anonymous_bytes(&standalone.server) - before) / (CLIENTS - CLIENTS / 10);
        println!("{name}: {bytes} bytes per idle connection");

        Subject { name, standalone, _sockets: sockets, times_ms: Vec::new() }
    }

    fn reload(&mut self, kept: usize) {
        let started = Instant::now();
        let result = reload(&self.standalone.server);
        assert!(result.contains(&format!(" {kept} connections kept")), "{}: {result}", self.name);
        self.times_ms.push((number_after("pause of", &result), started.elapsed().as_millis()));
    }

    fn print_pause(mut self) {
        self.times_ms.sort_unstable();
        let (median_ms, total_ms) = self.times_ms[self.times_ms.len() / 2];
        let pauses: Vec<usize> = self.times_ms.iter().map(|(pause_ms, _)| *pause_ms).collect();
        println!(
            "{}: a pause of {median_ms} ms in a reload of {total_ms} ms; {pauses:?}",
            self.name
        );
    }
}

#[test]
#[ignore = "soak: prints figures, and builds the previous release"]
fn measure_the_pause_and_memory_with_5000_tls_clients() {
    raise_open_file_limit(3 * CLIENTS + 2000);
    let files = TemporaryDirectory::new();
    let ca = files.path.join("ca.pem");
    let contexts = issue_clients(&ca);

    let mut subjects = [
        Subject::start("previous release, TLS", &released::previous(), &ca, Some(&contexts)),
        Subject::start("this version, plaintext", &oxkeeper_binary(), &ca, None),
        Subject::start("this version, TLS", &oxkeeper_binary(), &ca, Some(&contexts)),
    ];
    // The servers take turns, so that other load on the machine affects them alike.
    for _ in 0..RELOADS {
        for subject in &mut subjects {
            subject.reload(CLIENTS);
        }
    }
    for subject in subjects {
        subject.print_pause();
    }
}
