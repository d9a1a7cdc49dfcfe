//! Floods, large requests and slow readers: their cost for our server is limited, and a normal
//! client is served meanwhile. The tests measure memory, not time.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::time::Duration;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Writer, op, reply_header, request};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter};
use oxkeeper_compat_tests::servers::tools::raise_open_file_limit;
use oxkeeper_testkit::{TIMEOUT, Wait, wait_until};
use socket2::{Domain, Socket, Type};

const MEGABYTE: u64 = 1 << 20;
/// The clients do not ping, and some are idle for a whole test.
const SESSION_TIMEOUT_MS: i32 = 600_000;

/// Returns the server's resident memory in bytes.
fn resident_bytes(server: &Server) -> u64 {
    status_bytes(server, "VmRSS:")
}

/// Returns by how much the server's memory peaks above its present size during `work`.
fn peak_growth_bytes(server: &Server, work: impl FnOnce()) -> u64 {
    fs::write(format!("/proc/{}/clear_refs", server.process_id()), "5").expect("a peak reset");
    let before = resident_bytes(server);
    work();
    status_bytes(server, "VmHWM:").saturating_sub(before)
}

fn status_bytes(server: &Server, key: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process_id()))
        .expect("a running server");
    let line = status.lines().find(|line| line.starts_with(key)).expect(key);
    line.split_whitespace().nth(1).and_then(|number| number.parse::<u64>().ok()).expect("a number")
        * 1024
}

fn assert_grown_by_at_most(server: &Server, before: u64, max: u64, what: &str) {
    let grown = resident_bytes(server).saturating_sub(before);
    println!("{what}: {:.1} MB", grown as f64 / MEGABYTE as f64);
    assert!(grown <= max, "{what}: {} MB, {} MB are allowed", grown / MEGABYTE, max / MEGABYTE);
}

/// Writes a new value and reads it back.
fn assert_served(client: &mut Client) {
    let value = client.last_zxid.to_be_bytes();
    client.call_ok(&request::set_data("/served", Some(&value), -1));
    assert_eq!(client.get_data("/served"), value);
}

fn connect(server: &Server) -> Client {
    Client::with_session_timeout(server.address(), SESSION_TIMEOUT_MS)
}

fn start(options: &Options) -> (Server, Client) {
    let options = options.clone().line("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string());
    let server = Server::start(Subject::Oxkeeper, &options);
    let mut client = connect(&server);
    client.call_ok(&request::create("/served", ""));
    // Sends a first request, whose memory is not a cost of the flood.
    for _ in 0..200 {
        assert_served(&mut client);
    }
    (server, client)
}

/// Connects from an address of 127/8.
fn connect_from(server: &Server, address: Ipv4Addr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket
        .bind(&SocketAddr::V4(SocketAddrV4::new(address, 0)).into())
        .expect("an address of the loopback");
    socket.connect(&server.address().into()).expect("the server listens");
    socket.into()
}

fn mntr(server: &Server, key: &str) -> u64 {
    let text = four_letter(server.address(), b"mntr").expect("an answer");
    let line =
        text.lines().find_map(|line| line.strip_prefix(&format!("{key}\t"))).expect("the key");
    line.parse::<f64>().expect("a number") as u64
}

#[test]
fn ten_thousand_incomplete_requests_use_bounded_memory() {
    raise_open_file_limit(12_000);
    // Long enough for all sockets to be open at the same time.
    let options =
        Options::test_defaults().property("zookeeper.nio.sessionlessCnxnTimeout", "600000");
    let (server, mut client) = start(&options);
    let before = resident_bytes(&server);
    let mut sockets = Vec::new();
    for address in 1..=200u8 {
        for number in 0..50 {
            let mut socket = connect_from(&server, Ipv4Addr::new(127, 1, address, 1));
            let beginning: &[u8] = match number % 4 {
                0 => b"\x00\x0f\xff\xff",
                1 => b"\x00\x0f\xff\xff\x00\x00\x00\x00half of a connect request",
                2 => b"\x00",
                _ => b"stmk\x00",
            };
            let _ = socket.write_all(beginning);
            sockets.push(socket);
        }
        assert_served(&mut client);
    }
    let connections = || mntr(&server, "zk_num_alive_connections");
    assert!(
        Wait::DEFAULT.holds(|| connections() >= 10_000),
        "the server does not accept all sockets: {}",
        connections()
    );
    assert_served(&mut client);
    assert_grown_by_at_most(&server, before, 200 * MEGABYTE, "10,000 sockets that announce 1 MiB");
    drop(sockets);
    wait_until("the release of closed sockets", || connections() <= 10);
    assert_served(&mut client);
}

#[test]
fn a_flood_of_watches_uses_bounded_memory() {
    let (server, mut client) = start(&Options::test_defaults());
    let before = resident_bytes(&server);
    let mut flooder = connect(&server);
    let count = 200_000;
    for chunk in 0..count / 1000 {
        let paths: Vec<String> =
            (0..1000).map(|at| format!("/no/such/node/{chunk}/{at}")).collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        let frame = request::set_watches(i64::MAX, &[&[], &paths, &[]]);
        flooder.call_ok(&frame);
        assert_served(&mut client);
    }
    assert_eq!(mntr(&server, "zk_watch_count"), count);
    assert_grown_by_at_most(&server, before, count * 400, "200,000 watches of one connection");
    drop(flooder);
    wait_until("the end of a closed connection's watches", || mntr(&server, "zk_watch_count") == 0);
}

#[test]
fn watch_listings_need_little_more_memory_than_their_text() {
    let options = Options::test_defaults()
        .line("oxkeeper.reactors", "2")
        .property("zookeeper.nio.sessionlessCnxnTimeout", "600000");
    let (server, _client) = start(&options);
    let paths: Vec<String> = (0..300_000).map(|number| format!("/{number:06}")).collect();
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    let mut watchers = [connect(&server), connect(&server)];
    for watcher in &mut watchers {
        for chunk in paths.chunks(1000) {
            watcher.call_ok(&request::set_watches(i64::MAX, &[&[], chunk, &[]]));
        }
    }

    for (command, copies, sessions) in [(b"wchc", 2, 2), (b"wchp", 1, 2 * paths.len())] {
        let mut text = String::new();
        let grown = peak_growth_bytes(&server, || {
            let mut stream = TcpStream::connect(server.address()).expect("a socket");
            stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
            stream.write_all(command).expect("sent");
            stream.read_to_string(&mut text).expect("an answer");
        });
        println!("{} bytes of text: {grown} bytes", text.len());
        assert!(grown <= 2 * text.len() as u64 + 12 * MEGABYTE);

        let mut listed: Vec<_> = text.split_whitespace().filter(|it| it.starts_with('/')).collect();
        listed.sort_unstable();
        assert!(listed.iter().eq(paths.iter().flat_map(|path| std::iter::repeat_n(path, copies))));
        assert_eq!(text.matches("0x").count(), sessions);
    }
}

/// Nearly the largest data of a request with default limits.
const LARGE: usize = 1_000_000;

/// Sends as much as the socket accepts, without reading replies.
fn send_until_blocked(stream: &mut TcpStream, bytes: &[u8]) -> usize {
    stream.set_nonblocking(true).expect("nonblocking");
    let mut sent = 0;
    let mut refusals = 0;
    while sent < bytes.len() && refusals < 50 {
        match stream.write(&bytes[sent..]) {
            Ok(count) => sent += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                refusals += 1;
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(error) => panic!("{error}"),
        }
    }
    stream.set_nonblocking(false).expect("blocking");
    sent
}

#[test]
fn unread_large_replies_use_bounded_memory() {
    let (server, mut client) = start(&Options::test_defaults());
    client.call_ok(&request::create("/large", &"x".repeat(LARGE)));
    assert_served(&mut client);
    let before = resident_bytes(&server);
    let mut readers = Vec::new();
    let requests = 2000;
    for _ in 0..5 {
        let reader = connect(&server);
        let mut stream = reader.connection.writer().expect("a handle");
        let bytes: Vec<u8> = (1..=requests)
            .flat_map(|xid| request::read(op::DATA, "/large", false).frame(xid))
            .collect();
        let sent = send_until_blocked(&mut stream, &bytes);
        readers.push((reader, stream, bytes, sent));
        assert_served(&mut client);
    }
    assert_grown_by_at_most(
        &server,
        before,
        64 * MEGABYTE,
        "5 connections with 2,000 unread megabytes each",
    );
    // A client that reads later gets all replies in order.
    let (reader, stream, bytes, sent) = &mut readers[0];
    let rest = bytes[*sent..].to_vec();
    let mut writer = stream.try_clone().expect("a handle");
    let sender = std::thread::spawn(move || writer.write_all(&rest));
    for xid in 1..=requests {
        let frame = reader.connection.receive(TIMEOUT).expect("a reply");
        assert_eq!(reply_header(&frame).expect("a header").xid, xid);
        assert!(frame.len() > LARGE);
    }
    sender.join().expect("the sender").expect("all is sent");
    assert_served(&mut client);
    assert_grown_by_at_most(
        &server,
        before,
        64 * MEGABYTE,
        "the same after one client has read everything",
    );
}

/// Reads wait for an earlier write, and are then answered together.
#[test]
fn large_reads_queued_behind_writes_use_bounded_memory() {
    let (server, mut client) = start(&Options::test_defaults());
    client.call_ok(&request::create("/large", &"x".repeat(LARGE)));
    client.call_ok(&request::create("/small", ""));
    assert_served(&mut client);
    let before = resident_bytes(&server);
    let mut reader = connect(&server);
    let mut stream = reader.connection.writer().expect("a handle");
    let mut bytes = Vec::new();
    let mut expected = Vec::new();
    for xid in 1..=1500 {
        // Writes at the beginning and in between: reads before one of them are answered when all
        // writes are complete.
        let between = if xid < 1000 { 500 } else { 100 };
        let request = if xid % between == 1 {
            request::set_data("/small", None, -1)
        } else {
            request::read(op::DATA, "/large", false)
        };
        bytes.extend(request.frame(xid));
        expected.push(xid);
    }
    let sent = send_until_blocked(&mut stream, &bytes);
    assert_served(&mut client);
    // Up to 128 reads may wait for a write.
    assert_grown_by_at_most(
        &server,
        before,
        300 * MEGABYTE,
        "1,500 megabytes behind a few writes, unread",
    );
    let rest = bytes[sent..].to_vec();
    let sender = std::thread::spawn(move || stream.write_all(&rest));
    for xid in expected {
        let frame = reader.connection.receive(TIMEOUT).expect("a reply");
        assert_eq!(reply_header(&frame).expect("a header").xid, xid);
    }
    sender.join().expect("the sender").expect("all is sent");
    assert_served(&mut client);
}

/// A request of one megabyte asks for a reply that is longer than a frame can be.
#[test]
fn an_oversized_multi_read_fails_its_last_operations() {
    let (server, mut client) = start(&Options::test_defaults());
    client.call_ok(&request::create("/large", &"x".repeat(LARGE)));
    let mut reader = connect(&server);
    let parts: Vec<_> = (0..3000).map(|_| request::read(op::DATA, "/large", false)).collect();
    let multi = request::multi(op::MULTI_READ, &parts);
    let frame = reader.call(&multi).payload;
    assert!(frame.len() > 50 * LARGE && frame.len() < 80 * LARGE, "{} bytes", frame.len());
    // The last operation failed.
    let end = &frame[frame.len() - 9 - 13..];
    assert_eq!(end[..13], Writer::new().int(-1).byte(0).int(-127).int(-127).bytes[..]);
    assert_served(&mut client);
}

#[test]
fn concurrent_large_clickhouse_requests_use_bounded_memory() {
    let options = Options::test_defaults()
        .line("oxkeeper.reactors", "2")
        .line("oxkeeper.clickhouse.enabled", "true")
        .line("oxkeeper.maxUnsentBytes", "4000000");
    let (server, mut client) = start(&options);
    let part = request::read(op::DATA, &format!("/{:016000}", 0), false);
    let multi = request::multi(op::MULTI_READ, &vec![part; 1000]);

    let grown = peak_growth_bytes(&server, || {
        std::thread::scope(|scope| {
            for _ in 0..16 {
                let mut reader = connect(&server);
                reader.get_data("/keeper/feature_flags");
                let multi = &multi;
                scope.spawn(move || reader.call_ok(multi));
            }
            assert_served(&mut client);
        });
    });
    println!("16 requests of 16 MB: {} MB", grown / MEGABYTE);
    assert!(grown <= 128 * MEGABYTE);
}

#[test]
fn concurrent_large_writes_use_bounded_memory() {
    let (server, mut client) = start(&Options::test_defaults());
    client.call_ok(&request::create("/large", ""));
    let before = resident_bytes(&server);
    let mut writers = Vec::new();
    let write = request::set_data("/large", Some(&vec![b'x'; LARGE]), -1);
    for _ in 0..20 {
        let mut writer = connect(&server);
        let mut stream = writer.connection.writer().expect("a handle");
        let bytes = [(); 8].map(|()| writer.encode(&write)).concat();
        writers.push((writer, std::thread::spawn(move || stream.write_all(&bytes))));
    }
    for (writer, _) in &mut writers {
        for _ in 0..8 {
            assert_eq!(writer.receive().error, 0);
        }
    }
    for (_, sender) in writers {
        sender.join().expect("the sender").expect("all is sent");
    }
    assert_served(&mut client);
    assert_grown_by_at_most(
        &server,
        before,
        256 * MEGABYTE,
        "160 writes of a megabyte on 20 connections",
    );
}

/// The values are loaded by one thread and replaced by another, which has its own malloc arena.
#[test]
fn memory_follows_the_data_after_large_values_are_rewritten() {
    let (mut server, mut client) = start(&Options::test_defaults().line("forceSync", "no"));
    let value = "x".repeat(50_000);
    for number in 0..2000 {
        client.call_ok(&request::create(&format!("/{number}"), &value[100..]));
    }
    server.terminate();
    server.restart();
    // The trim after startup, which shows no event, must not return the old values by chance.
    std::thread::sleep(Duration::from_secs(3));
    let mut client = connect(&server);
    let before = resident_bytes(&server);

    // The remaining values keep the heap from shrinking at its end.
    for number in (0..2000).filter(|number| number % 20 != 19) {
        client.call_ok(&request::set_data(&format!("/{number}"), Some(value.as_bytes()), -1));
    }
    server.wait_until("the release of old values", || resident_bytes(&server) <= before / 5 * 6);
}

/// Many clients request long replies to four-letter commands and do not read them.
#[test]
fn unread_four_letter_responses_use_bounded_memory() {
    let options = Options::test_defaults()
        .line("maxClientCnxns", "0")
        .property("zookeeper.nio.sessionlessCnxnTimeout", "3000");
    let (server, mut client) = start(&options);
    let mut watcher = connect(&server);
    for chunk in 0..100 {
        let paths: Vec<String> = (0..1000)
            .map(|at| format!("/a/rather/long/path/that/is/printed/again/and/again/{chunk}/{at}"))
            .collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        watcher.call_ok(&request::set_watches(i64::MAX, &[&[], &paths, &[]]));
    }
    let response = four_letter(server.address(), b"wchp").expect("an answer");
    assert!(response.len() > 5_000_000, "{}", response.len());
    assert_served(&mut client);
    let before = resident_bytes(&server);
    let slow_readers: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(server.address()).expect("a socket");
            stream.write_all(b"wchp").expect("sent");
            stream
        })
        .collect();
    let mut max = 0;
    // Short commands and requests are answered until the deadline closes the slow readers.
    // No pause, so that no peak of memory is missed.
    Wait::DEFAULT.every(Duration::ZERO).until("the close of slow readers", || {
        assert_served(&mut client);
        assert!(four_letter(server.address(), b"srvr").expect("an answer").contains("Mode:"));
        max = max.max(resident_bytes(&server).saturating_sub(before));
        mntr(&server, "zk_num_alive_connections") <= 4
    });
    println!("200 unread answers of 7 MB: {} MB", max / MEGABYTE);
    assert!(max <= 256 * MEGABYTE, "{} MB", max / MEGABYTE);
    for mut reader in slow_readers {
        reader.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let _ = reader.read_to_end(&mut Vec::new());
    }
    watcher.call_ok(&request::read(op::EXISTS, "/served", false));
}
