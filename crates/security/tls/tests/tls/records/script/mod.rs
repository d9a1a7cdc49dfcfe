//! Interprets bytes as the script of a client that has completed its handshake, and checks the
//! server's record layer against a model. The client has the keys, so its invalid records pass
//! decryption. The fuzz target `tls_records` includes this module, too.

mod cipher;

use cipher::{ALERT, Cipher, DATA, HANDSHAKE};
use oxkeeper_net::RecordLayer as _;
use oxkeeper_tls::{Context, Family, Options, PortMode, Records, Side};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider, kx_group};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use rustls::{
    ClientConfig, ClientConnection, KeyLog, RootCertStore, SignatureAlgorithm, SupportedCipherSuite,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

pub(super) const SUITE_COUNT: usize = 9;
static SUITES: [SupportedCipherSuite; SUITE_COUNT] = [
    cipher_suite::TLS13_AES_128_GCM_SHA256,
    cipher_suite::TLS13_AES_256_GCM_SHA384,
    cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
];
const MAX_CONTENT_BYTES: usize = 16_384;
const MAX_RECORD_BYTES: usize = 5 + MAX_CONTENT_BYTES + 2048;
const MAX_EMPTY_RECORDS: usize = 32;
const KEY_UPDATE: u8 = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Open,
    Closed,
    Failed,
}

pub(super) struct Fixture {
    ecdsa_server: Context,
    rsa_server: Context,
    roots: Arc<RootCertStore>,
}

impl Fixture {
    /// `stores` is the directory of the test certificates, with a final slash.
    pub(super) fn new(stores: &str) -> Self {
        let ca = format!("{stores}ca.pem");
        let server = |key_store: &str| {
            let lookup = |name: &str| match name {
                "ssl.keyStore.location" => Some(format!("{stores}{key_store}")),
                "ssl.trustStore.location" => Some(ca.clone()),
                "ssl.clientAuth" => Some("none".to_owned()),
                _ => None,
            };
            let options = Options::read(Family::Client, &lookup).expect("options");
            Context::open(options, Side::Server).expect("stores")
        };

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&ca).expect("a PEM file")).expect("a CA");
        Self {
            ecdsa_server: server("server.pem"),
            rsa_server: server("server-rsa.pem"),
            roots: Arc::new(roots),
        }
    }

    /// The first two bytes select the cipher suite and the server's framing. Steps follow.
    pub(super) fn run(&self, script: &[u8]) -> Outcome {
        let mut script = Script(script);
        let mut connection = self.connect(SUITES[script.number() % SUITE_COUNT]);
        if script.byte() & 1 == 1 {
            connection.server = connection.server.with_record_per_frame();
        }

        while !script.0.is_empty() && connection.expected == Outcome::Open {
            connection.step(&mut script);
        }
        connection.deliver(usize::MAX >> (script.number() % 64));

        let mut records = Vec::new();
        connection.server.seal_close_notify(&mut records);
        assert_eq!(connection.receiving.open(&mut &records[..]), (ALERT, vec![1, 0]));
        connection.expected
    }

    fn connect(&self, suite: SupportedCipherSuite) -> Connection {
        let provider = CryptoProvider {
            cipher_suites: vec![suite],
            kx_groups: vec![kx_group::X25519],
            ..default_provider()
        };
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[suite.version()])
            .expect("the suite's version")
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        let secrets = Arc::new(Secrets::default());
        config.key_log = secrets.clone();
        config.enable_secret_extraction = true;

        let host = "localhost".try_into().expect("a name");
        let mut client = ClientConnection::new(Arc::new(config), host).expect("a client");
        let needs_rsa = !suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA);
        let context = if needs_rsa { &self.rsa_server } else { &self.ecdsa_server };
        let mut server = context.accept(PortMode::Tls, &[]);
        while client.wants_write() {
            let mut request = Vec::new();
            let mut response = Vec::new();
            client.write_tls(&mut request).expect("memory");
            server.receive(&mut request, &mut Vec::new(), &mut response).expect("a handshake");
            let mut rest = &response[..];
            while !rest.is_empty() {
                client.read_tls(&mut rest).expect("memory");
                client.process_new_packets().expect("a handshake");
            }
        }

        let keys = client.dangerous_extract_secrets().expect("a complete handshake");
        let mut secrets = secrets.0.lock().expect("no panic");
        Connection {
            server: server.into_records().expect("a complete handshake").records,
            sending: Cipher::new(keys.tx, secrets.remove("CLIENT_TRAFFIC_SECRET_0")),
            receiving: Cipher::new(keys.rx, secrets.remove("SERVER_TRAFFIC_SECRET_0")),
            wire: Vec::new(),
            expected_data: Vec::new(),
            expected: Outcome::Open,
            empty_records: 0,
            expects_key_update: false,
            is_reloaded: false,
        }
    }
}

#[derive(Debug, Default)]
struct Secrets(Mutex<BTreeMap<String, Vec<u8>>>);

impl KeyLog for Secrets {
    fn log(&self, label: &str, _client_random: &[u8], secret: &[u8]) {
        self.0.lock().expect("no panic").insert(label.to_owned(), secret.to_vec());
    }
}

/// Continues with zeros at its end.
struct Script<'a>(&'a [u8]);

impl Script<'_> {
    fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    fn number(&mut self) -> usize {
        self.byte().into()
    }

    /// Returns short frames whose total is small, or around the size of a full record.
    fn data(&mut self) -> Vec<u8> {
        let length = match self.number() {
            short @ ..240 => short,
            long => MAX_CONTENT_BYTES + long - 253,
        };
        let frame_bytes = self.byte() | 64;
        let frame: Vec<u8> = [0, 0, 0, frame_bytes].into_iter().chain(0..frame_bytes).collect();
        frame.repeat(length / frame.len() + 1)[..length].to_vec()
    }
}

struct Connection {
    server: Records,
    sending: Cipher,
    receiving: Cipher,
    /// Records that the server has not received yet, and their data.
    wire: Vec<u8>,
    expected_data: Vec<u8>,
    expected: Outcome,
    empty_records: usize,
    expects_key_update: bool,
    /// Whether the server has been reloaded, after which it cannot update its keys.
    is_reloaded: bool,
}

impl Connection {
    fn step(&mut self, script: &mut Script<'_>) {
        match script.byte() {
            0..60 => self.send(DATA, &script.data(), 0),
            60..90 => self.send(DATA, &script.data(), script.number() % 8),
            90..130 if self.sending.is_tls13() => {
                self.send(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, script.byte() & 1], 0);
            }
            200..215 => self.reload(),
            90..200 => {
                self.deliver(1 + script.number());
                self.receive(&script.data());
            }
            215..230 => {
                for _ in 0..script.number() % (MAX_EMPTY_RECORDS + 2) {
                    self.send(DATA, &[], 0);
                }
            }
            230..234 => self.send(ALERT, &[1, script.byte() & 1], 0),
            234..242 => {
                // A key update that may be truncated, extended or changed.
                let mut message = [KEY_UPDATE, 0, 0, 1, 0].repeat(2);
                message[script.number() % 10] ^= script.byte();
                self.send(HANDSHAKE, &message[..script.number() % 11], 0);
            }
            242..246 => {
                let content: Vec<u8> = (0..script.byte() % 16).map(|_| script.byte()).collect();
                self.send(20 + script.byte() % 6, &content, script.number());
            }
            246.. => self.tamper(script),
        }
    }

    /// Sends an authentic record, and predicts its effect.
    fn send(&mut self, kind: u8, content: &[u8], padding: usize) {
        self.wire.extend(self.sending.seal(kind, content, padding));

        let is_tls13 = self.sending.is_tls13();
        let has_data = kind == DATA && !content.is_empty();
        self.empty_records = if has_data { 0 } else { self.empty_records + 1 };
        let padded_bytes = content.len() + if is_tls13 { padding } else { 0 };
        if padded_bytes > MAX_CONTENT_BYTES || self.empty_records > MAX_EMPTY_RECORDS {
            self.expected = Outcome::Failed;
            return;
        }

        match (kind, content) {
            (DATA, _) => self.expected_data.extend_from_slice(content),
            (ALERT, [_, 0]) => {
                self.expected = Outcome::Closed;
                self.wire.extend(self.sending.seal(DATA, b"must be ignored", 0));
            }
            (HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, request @ 0..=1])
                if is_tls13 && !self.is_reloaded =>
            {
                self.sending.update_key();
                self.expects_key_update |= request == 1;
            }
            _ => self.expected = Outcome::Failed,
        }
    }

    /// Replaces the server's record layer by an import of its export.
    fn reload(&mut self) {
        self.deliver(usize::MAX);
        let mut state = Vec::new();
        self.server.export(&mut state);
        self.server = Records::import(&mut &state[..]).expect("a valid export");
        self.is_reloaded = true;
    }

    /// Replays, drops, truncates or corrupts a record.
    fn tamper(&mut self, script: &mut Script<'_>) {
        let mut record = self.sending.seal(DATA, b"x", 0);
        let at = script.number() % record.len();
        match script.byte() % 5 {
            0 => {
                self.wire.extend_from_slice(&record);
                self.expected_data.push(b'x');
            }
            1 => record = self.sending.seal(DATA, b"x", 0),
            2 => record[4] = script.byte() % record[4],
            3 => record[at % 5] ^= script.byte().max(1),
            _ => record[at] ^= script.byte().max(1),
        }

        // A corrupt length must not leave the record incomplete.
        if usize::from(u16::from_be_bytes([record[3], record[4]])) + 5 > record.len() {
            record.resize(MAX_RECORD_BYTES, 0);
        }
        self.wire.extend(record);
        self.expected = Outcome::Failed;
    }

    /// Gives the server the pending records in pieces, and compares the result with the prediction.
    fn deliver(&mut self, piece_bytes: usize) {
        let mut buffer = Vec::new();
        let mut data = Vec::new();
        let mut outcome = Outcome::Open;
        for piece in std::mem::take(&mut self.wire).chunks(piece_bytes) {
            buffer.extend_from_slice(piece);
            let Ok(opened) = self.server.open(&mut buffer) else {
                outcome = Outcome::Failed;
                break;
            };
            data.extend_from_slice(&buffer[..opened.data]);
            buffer.drain(..buffer.len() - opened.incomplete);
            assert!(buffer.len() < MAX_RECORD_BYTES);
            if opened.has_ended {
                outcome = Outcome::Closed;
                break;
            }
        }

        // An error also discards the valid records of its piece.
        let expected_data = std::mem::take(&mut self.expected_data);
        assert_eq!(outcome, self.expected);
        assert!(expected_data.starts_with(&data));
        assert!(outcome == Outcome::Failed || (data == expected_data && buffer.is_empty()));
    }

    /// Has the server send data, behind a key update if one was requested.
    fn receive(&mut self, expected_data: &[u8]) {
        let mut records = Vec::new();
        let sealed = self.server.seal(expected_data, &mut records);
        if self.expects_key_update && self.is_reloaded {
            assert!(sealed.is_err() && records.is_empty(), "data follows an unanswered KeyUpdate");
            return;
        }
        sealed.expect("encryption");

        let mut rest = &records[..];
        if std::mem::take(&mut self.expects_key_update) {
            assert_eq!(self.receiving.open(&mut rest), (HANDSHAKE, vec![KEY_UPDATE, 0, 0, 1, 0]));
            self.receiving.update_key();
        }

        let mut data = Vec::new();
        while !rest.is_empty() {
            let (kind, content) = self.receiving.open(&mut rest);
            assert!(kind == DATA && (1..=MAX_CONTENT_BYTES).contains(&content.len()));
            data.extend(content);
        }
        assert!(data == expected_data);
    }
}
