//! Tests election connections with TLS and SASL, between Oxkeeper servers and with peers that
//! violate the protocol.

use bytes::Bytes;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, ServerConfig};
use oxkeeper_net::Wakeup;
use oxkeeper_net::mio::{Events, Poll, Token};
use oxkeeper_server_peers::election::links::ElectionLinks;
use oxkeeper_server_peers::handshake::security::LinkSecurity;
use oxkeeper_zab::{HostPort, InitialMessage, Sid};
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

const STORES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/security/keystore/tests/stores/");
/// Long enough for whatever is expected to come.
const TIMEOUT: Duration = Duration::from_secs(60);
const MAGIC: [u8; 8] = [0x5f, 0x24, 0x35, 0x01, 0x35, 0x01, 0xed, 0xcc];
/// SASL options in order, each of which needs the ones before.
const SASL_OPTIONS: &str = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
                            quorum.auth.serverRequireSasl=true\n";

fn tls_lines() -> String {
    format!(
        "ssl.quorum.keyStore.location={STORES}server.pem\nssl.quorum.trustStore.\
         location={STORES}ca.pem\n"
    )
}

/// Reads the configuration of a member, whose JAAS file has this password.
fn load(my_id: i64, lines: &str, password: &str) -> ServerConfig {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("protected-{count}"));
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("myid"), my_id.to_string()).unwrap();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let jaas = directory.join("jaas.conf");
    fs::write(
        &jaas,
        format!(
            "QuorumServer {{ {module} user_test=\"{password}\"; }}; QuorumLearner {{ {module} \
             username=test password=\"{password}\"; }};"
        ),
    )
    .unwrap();
    let file = directory.join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort=0\ninitLimit=5\nsyncLimit=2\ntickTime=2000\n{lines}",
        directory.display()
    );
    fs::write(&file, text).unwrap();
    let jaas_flag = lines
        .contains("enableSasl=true")
        .then(|| format!("-Djava.security.auth.login.config={}", jaas.display()));
    let arguments = jaas_flag.into_iter().chain([file.display().to_string()]);
    let parsed = args::parse(arguments, |_| None).unwrap();
    let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
    config::load(&request).unwrap().config
}

/// The lines of two members on ports that are free and stay so.
fn two_members() -> String {
    let ports = [(); 2].map(|()| oxkeeper_testkit::ports::free_port().unwrap());
    format!("server.1=127.0.0.1:1:{}\nserver.2=127.0.0.1:1:{}\n", ports[0], ports[1])
}

struct Node {
    poll: Poll,
    links: ElectionLinks,
    received: Vec<(Sid, Bytes)>,
    started: Instant,
    /// A time that the test has set.
    clock_ms: Option<u64>,
}

impl Node {
    fn new(config: &ServerConfig) -> Self {
        let poll = Poll::new().unwrap();
        let mut links = ElectionLinks::open(config.ensemble.as_ref().unwrap(), poll.registry());
        if let Some(security) =
            LinkSecurity::open(config).unwrap_or_else(|failure| panic!("{failure:?}"))
        {
            links.enable_security(
                security,
                Wakeup::for_poll(poll.registry(), Token(usize::MAX)).unwrap(),
            );
        }
        let mut node =
            Self { poll, links, received: Vec::new(), started: Instant::now(), clock_ms: None };
        node.turn();
        node
    }

    fn now_ms(&self) -> u64 {
        self.clock_ms.unwrap_or_else(|| 1000 + self.started.elapsed().as_millis() as u64)
    }

    fn turn(&mut self) {
        let mut events = Events::with_capacity(16);
        self.poll.poll(&mut events, Some(Duration::from_millis(2))).unwrap();
        let now_ms = self.now_ms();
        for event in &events {
            self.links.on_event(self.poll.registry(), event, now_ms);
        }
        self.links.tick(self.poll.registry(), now_ms);
        self.received.extend(self.links.take_received());
    }

    fn send(&mut self, to: i64, message: &str) {
        let now_ms = self.now_ms();
        self.links.send(
            self.poll.registry(),
            Sid(to),
            Bytes::copy_from_slice(message.as_bytes()),
            now_ms,
        );
    }

    fn has(&self, from: i64, message: &str) -> bool {
        self.received.iter().any(|(sid, bytes)| (sid.0, &bytes[..]) == (from, message.as_bytes()))
    }

    fn address(&self) -> SocketAddr {
        self.links.listening().next().expect("it listens")
    }
}

fn run_until(nodes: &mut [&mut Node], mut condition: impl FnMut(&[&mut Node]) -> bool) {
    let started = Instant::now();
    while !condition(nodes) {
        assert!(started.elapsed() < TIMEOUT, "it did not happen");
        for node in nodes.iter_mut() {
            node.turn();
        }
    }
}

/// Either member may connect first.
#[test]
fn members_connect_at_each_step_of_a_rolling_tls_or_sasl_upgrade() {
    let (plain, tls) = (String::new(), tls_lines());
    let both = format!("portUnification=true\n{tls}");
    let dials = format!("portUnification=true\nsslQuorum=true\n{tls}");
    let only = format!("sslQuorum=true\n{tls}");
    let step = |count: usize| SASL_OPTIONS.split_inclusive('\n').take(count).collect::<String>();
    let all = format!("{only}{SASL_OPTIONS}");
    let pairs = [
        (&plain, &both),
        (&both, &dials),
        (&dials, &only),
        (&only, &only),
        (&plain, &step(1)),
        (&step(1), &step(2)),
        (&step(2), &step(3)),
        (&step(3), &step(3)),
        (&all, &all),
    ];
    for (one, other) in pairs {
        for (first, second) in [(one, other), (other, one)] {
            for initiator in [1, 2] {
                println!("{first:?} and {second:?}, {initiator} begins");
                let members = two_members();
                let mut low = Node::new(&load(1, &format!("{members}{first}"), "secret"));
                let mut high = Node::new(&load(2, &format!("{members}{second}"), "secret"));
                if initiator == 1 {
                    low.send(2, "first")
                } else {
                    high.send(1, "first")
                }
                let has_first = |nodes: &[&mut Node]| {
                    if initiator == 1 { nodes[1].has(1, "first") } else { nodes[0].has(2, "first") }
                };
                run_until(&mut [&mut low, &mut high], has_first);
                if initiator == 1 {
                    high.send(1, "answer")
                } else {
                    low.send(2, "answer")
                }
                let has_answer = |nodes: &[&mut Node]| {
                    if initiator == 1 {
                        nodes[0].has(2, "answer")
                    } else {
                        nodes[1].has(1, "answer")
                    }
                };
                run_until(&mut [&mut low, &mut high], has_answer);
                // Long messages over many records, and the other way at the same time.
                let long = "x".repeat(300_000);
                low.send(2, &long);
                high.send(1, &long);
                run_until(&mut [&mut low, &mut high], |nodes| {
                    nodes[0].has(2, &long) && nodes[1].has(1, &long)
                });
            }
        }
    }
}

fn initial_message(sid: i64) -> Vec<u8> {
    InitialMessage {
        sid: Sid(sid),
        addresses: vec![HostPort { host: "127.0.0.1".to_owned(), port: 1 }],
    }
    .encode(false)
}

fn packet(status: i32, token: &[u8]) -> Vec<u8> {
    [&MAGIC[..], &status.to_be_bytes(), &(token.len() as i32).to_be_bytes(), token].concat()
}

/// Sends these bytes, and returns what comes until the other side closes the connection.
fn answer(node: &mut Node, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.write_all(bytes).unwrap();
    stream.set_nonblocking(true).unwrap();
    let mut answer = Vec::new();
    run_until(&mut [node], |_| {
        let mut part = [0; 1024];
        match stream.read(&mut part) {
            Ok(count) => answer.extend_from_slice(&part[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
            Err(_) => return true,
        }
        stream.peek(&mut part).is_ok_and(|count| count == 0)
    });
    answer
}

#[test]
fn peers_without_valid_credentials_are_refused() {
    let mut node = Node::new(&load(1, &format!("{}{SASL_OPTIONS}", two_members()), "secret"));
    let after_initial_message = |rest: Vec<u8>| [initial_message(2), rest].concat();
    let message = [&5_i32.to_be_bytes()[..], b"hello"].concat();
    assert_eq!(
        answer(&mut node, &after_initial_message(message)),
        b"",
        "whoever does not log in gets no answer"
    );
    assert_eq!(
        answer(
            &mut node,
            &after_initial_message([&MAGIC[..], &[0; 4], &i32::MAX.to_be_bytes()].concat())
        ),
        b"",
        "a token without end"
    );
    let guess =
        b"username=\"test\",realm=\"zk-quorum-sasl-md5\",nonce=\"x\",cnonce=\"y\",response=0";
    let refused =
        answer(&mut node, &after_initial_message([packet(0, b""), packet(0, guess)].concat()));
    assert!(refused.starts_with(&MAGIC) && refused.ends_with(&packet(-1, b"")), "{refused:?}");
    assert!(node.received.is_empty());

    let members = two_members();
    let mut node = Node::new(&load(1, &format!("{members}{SASL_OPTIONS}"), "secret"));
    let mut unknown_peer = Node::new(&load(2, &format!("{members}{SASL_OPTIONS}"), "guess"));
    unknown_peer.send(1, "let me in");
    node.send(2, "who is there?");
    for _ in 0..500 {
        node.turn();
        unknown_peer.turn();
    }
    assert!(node.received.is_empty() && unknown_peer.received.is_empty());
}

#[test]
fn stalled_handshakes_do_not_block_a_member() {
    let _budget = crate::lock_descriptor_budget();
    for lines in [SASL_OPTIONS.to_owned(), format!("sslQuorum=true\n{}", tls_lines())] {
        let members = two_members();
        let config = load(1, &format!("{members}quorumCnxnTimeoutMs=600000\n{lines}"), "secret");
        let mut node = Node::new(&config);
        // More than there are threads, and some of them begin to say something.
        let stalled_peers: Vec<TcpStream> = (0..300)
            .map(|count| {
                let mut stream = TcpStream::connect(node.address()).unwrap();
                stream.write_all(&[0x16, 3, 1][..count % 4]).unwrap();
                stream
            })
            .collect();
        for _ in 0..50 {
            node.turn();
        }
        let mut member = Node::new(&load(2, &format!("{members}{lines}"), "secret"));
        member.send(1, "hello");
        run_until(&mut [&mut node, &mut member], |nodes| nodes[0].has(2, "hello"));
        drop(stalled_peers);
    }
}

#[test]
fn incomplete_tls_or_sasl_settings_fail_startup() {
    let members = two_members();
    for (lines, expected) in [
        ("sslQuorum=true", "ssl.quorum.keyStore.location: the option is not set"),
        ("portUnification=true", "ssl.quorum.keyStore.location: the option is not set"),
        (
            "quorum.auth.enableSasl=true\nquorum.auth.server.saslLoginContext=Other",
            "there is no section \"Other\"",
        ),
        (
            "quorum.auth.enableSasl=true\nquorum.auth.learner.saslLoginContext=Other",
            "there is no section \"Other\"",
        ),
        ("quorum.auth.enableSasl=true\nfips-mode=true", "set fips-mode=false, or use Kerberos"),
    ] {
        let failure = LinkSecurity::open(&load(1, &format!("{members}{lines}\n"), "secret"))
            .err()
            .expect(lines);
        assert!(failure.message.contains(expected), "{lines}: {}", failure.message);
        assert!(
            !failure.message.contains('\n') && !failure.message.contains("secret"),
            "{}",
            failure.message
        );
    }
    let mut config = load(1, &format!("{members}quorum.auth.enableSasl=true\n"), "secret");
    let refused_with = |text: &str| {
        let file = config.security.sasl.jaas_file.as_ref().unwrap();
        fs::write(file, text).unwrap();
        let failure = LinkSecurity::open(&config).err().unwrap();
        assert!(failure.message.contains(&file.display().to_string()), "{}", failure.message);
        assert!(
            !failure.message.contains('\n') && !failure.message.contains("pLanTed"),
            "{}",
            failure.message
        );
        failure.message
    };
    let digest = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let kerberos = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                    storeKey=true principal=\"zk/h@R\"";
    for (module, expected) in [
        (format!("{digest} user_a='pLanTed';"), "expected [option value]"),
        (
            format!("{digest} user_a=\"pLanTed\" passwort=\"pLanTed\";"),
            "line 1, section QuorumLearner: the login module \
             org.apache.zookeeper.server.auth.DigestLoginModule has no such option",
        ),
        (format!("{kerberos} keytab=\"/k\";"), "has no option \"keytab\"; remove or correct it"),
        (format!("{digest} user_a=\"pLanTed\";"), "needs username and password; add both"),
        ("my.Module required;".to_owned(), "my.Module is not supported; use "),
    ] {
        let message =
            refused_with(&format!("QuorumServer {{ {module} }}; QuorumLearner {{ {module} }};"));
        assert!(message.contains(expected), "{message}");
    }
    config.security.sasl.jaas_file = Some("/no/such/file".into());
    let message = LinkSecurity::open(&config).err().unwrap().message;
    assert!(
        message.contains(
            "java.security.auth.login.config=/no/such/file: there is no such file; correct the \
             path"
        ),
        "{message}"
    );
    config.security.sasl.jaas_file = None;
    assert!(
        LinkSecurity::open(&config)
            .err()
            .unwrap()
            .message
            .contains("set -Djava.security.auth.login.config=FILE")
    );
}

/// Returns a keytab with one key, of this principal.
fn keytab(realm: &str, service: &str, host: &str) -> Vec<u8> {
    let counted = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
    let (components, host_based, aes256) =
        (2_u16.to_be_bytes(), 1_u32.to_be_bytes(), 18_u16.to_be_bytes());
    let principal =
        [&components[..], &counted(realm), &counted(service), &counted(host), &host_based].concat();
    let (written, version) = ([0; 4], [1]);
    let entry = [&principal[..], &written, &version, &aes256, &counted(&"k".repeat(32))].concat();
    [&[5, 2][..], &(entry.len() as u32).to_be_bytes(), &entry].concat()
}

/// Otherwise the server would run on and never join.
#[test]
#[ignore = "needs libgssapi_krb5"]
fn missing_kerberos_keytab_fails_startup() {
    let config = load(1, &format!("{}quorum.auth.enableSasl=true\n", two_members()), "secret");
    let jaas = config.security.sasl.jaas_file.as_ref().unwrap();
    let module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                  storeKey=true principal=\"zk/h@R\" keyTab=\"/no/such/keytab\";";
    fs::write(jaas, format!("QuorumServer {{ {module} }}; QuorumLearner {{ {module} }};")).unwrap();
    let message = LinkSecurity::open(&config).err().unwrap().message;
    assert!(message.contains(&jaas.display().to_string()) && !message.contains('\n'), "{message}");
    assert!(message.contains("keyTab=/no/such/keytab: "), "{message}");
}

#[test]
#[ignore = "needs libgssapi_krb5"]
fn learner_login_without_kerberos_keys_or_ticket_fails_startup() {
    let config = load(1, &format!("{}quorum.auth.enableSasl=true\n", two_members()), "secret");
    let jaas = config.security.sasl.jaas_file.as_ref().unwrap();
    let path_of = |name: &str| jaas.with_file_name(name).display().to_string();
    fs::write(path_of("right"), keytab("TEST.LOCAL", "zk", "host")).unwrap();
    fs::write(path_of("other"), keytab("TEST.LOCAL", "zk", "elsewhere")).unwrap();
    fs::write(path_of("junk"), "junk").unwrap();
    fs::write(path_of("empty"), "").unwrap();
    let open = |options: &str| {
        let text = format!(
            "QuorumServer {{ org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; }};
             QuorumLearner {{ com.sun.security.auth.module.Krb5LoginModule required principal=\"zk/host@TEST.LOCAL\" {options}; }};"
        );
        fs::write(jaas, text).unwrap();
        LinkSecurity::open(&config)
            .map(drop)
            .map_err(|failure| (failure.exit_code, failure.message))
    };
    assert_eq!(open(&format!("useKeyTab=true keyTab=\"{}\"", path_of("right"))), Ok(()));
    for name in ["missing", "other", "junk", "empty"] {
        let (exit_code, message) =
            open(&format!("useKeyTab=true keyTab=\"{}\"", path_of(name))).expect_err(name);
        println!("{message}");
        assert_eq!(exit_code, 1, "{message}");
        let expected = format!(
            "{}, section QuorumLearner, for quorum authentication: Kerberos: keyTab={}: ",
            jaas.display(),
            path_of(name)
        );
        assert!(message.starts_with(&expected) && !message.contains('\n'), "{message}");
    }
    let (exit_code, message) =
        open(&format!("useTicketCache=true ticketCache=\"{}\"", path_of("missing"))).unwrap_err();
    println!("{message}");
    assert_eq!(exit_code, 1, "{message}");
    assert!(
        message.contains("section QuorumLearner") && message.contains(&path_of("missing")),
        "{message}"
    );
}

/// Lets a minute of the node's time pass, in which it wants to tell server `to` something every
/// second. Returns how often it connects to this listener, which `answer`s.
fn attempts_in_a_minute(
    node: &mut Node,
    to: i64,
    listener: &TcpListener,
    answer: impl Fn(&mut TcpStream) + Sync,
) -> u32 {
    listener.set_nonblocking(true).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let other = scope.spawn(|| {
            let mut attempts = 0;
            while !is_over.load(Ordering::Relaxed) {
                let Ok((mut stream, _)) = listener.accept() else {
                    std::thread::sleep(Duration::from_millis(1));
                    continue;
                };
                stream.set_nonblocking(false).unwrap();
                attempts += 1;
                answer(&mut stream);
            }
            attempts
        });
        for step in 0..1200 {
            node.clock_ms = Some(1000 + 50 * step);
            if step % 20 == 0 {
                node.send(to, "hello");
            }
            node.turn();
        }
        is_over.store(true, Ordering::Relaxed);
        while !other.is_finished() {
            node.turn();
        }
        other.join().unwrap()
    })
}

/// Each attempt is a line in the log of the other side.
#[test]
fn reconnects_back_off_after_authentication_failures() {
    let members = two_members();
    let address = |sid: usize| {
        members.lines().nth(sid - 1).unwrap().rsplit_once(':').unwrap().1.parse().unwrap()
    };
    let listen = |sid: usize| TcpListener::bind((Ipv4Addr::LOCALHOST, address(sid))).unwrap();
    let config = load(2, &format!("{members}{SASL_OPTIONS}"), "secret");
    let (mut high, listener) = (Node::new(&config), listen(1));
    let attempts = attempts_in_a_minute(&mut high, 1, &listener, |stream| {
        let (mut received, mut byte) = (Vec::new(), [0]);
        while !received.ends_with(&packet(0, b"")) {
            stream.read_exact(&mut byte).unwrap();
            received.push(byte[0]);
        }
        stream.write_all(&packet(-1, b"")).unwrap();
    });
    assert!((2..=10).contains(&attempts), "{attempts}");
    // The other side starts again, with the right password. Its first word ends the pause: no more
    // time passes here.
    drop(listener);
    let mut low = Node::new(&load(1, &format!("{members}{SASL_OPTIONS}"), "secret"));
    low.send(2, "I am back");
    run_until(&mut [&mut low, &mut high], |nodes| {
        nodes[1].has(1, "I am back") && nodes[0].has(2, "hello")
    });

    // A server that refuses the login of a higher one makes it try again with each opening.
    let members = two_members();
    let port = members.lines().nth(1).unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    let mut low = Node::new(&load(1, &format!("{members}quorum.auth.enableSasl=true\n"), "secret"));
    let attempts = attempts_in_a_minute(&mut low, 2, &listener, |stream| {
        stream.read_to_end(&mut Vec::new()).unwrap();
    });
    assert!((2..=8).contains(&attempts), "{attempts}");
}
