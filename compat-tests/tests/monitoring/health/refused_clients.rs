//! Clients that retry in vain are reported, and port scans are not.

use super::*;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, Connection};
use oxkeeper_compat_tests::clients::wire::request;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends bytes on a new connection, and waits until the server closes it.
fn send_refused(address: SocketAddr, bytes: &[u8]) {
    let mut connection = Connection::open(address).expect("a connection");
    connection.send(bytes);
    assert!(connection.receive(REPLY_TIMEOUT).is_err());
}

#[test]
fn repeated_oversized_requests_are_reported_but_http_probes_are_not() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().property("jute.maxbuffer", "10000");
    let (server, monitored) = start_standalone(&directory, options);
    let send_oversized = || {
        let request = request::set_data("/", Some(&[0; 10_240]), -1);
        assert!(Client::connect(server.address()).try_call(&request).is_err());
    };

    for _ in 0..3 {
        send_refused(server.address(), b"GET / HTTP/1.1\r\n\r\n");
    }
    send_oversized();
    assert_eq!(monitored.query(Hlth), "well all.");

    send_oversized();
    let text = "2 requests exceeded jute.maxbuffer";
    monitored.expect_finding("request-size", text, ClientAccess::ReadWrite);
    assert_eq!(monitored.query(Hlth), "warning all request-size.");
}

#[test]
#[ignore = "waits 10 s"]
fn session_with_a_later_zxid_is_reported_but_a_port_scan_is_not() {
    let directory = TemporaryDirectory::new();
    let (server, monitored) = start_standalone(&directory, Options::test_defaults());
    let client = ConnectRequest { session: 0x77, last_zxid_seen: 20, ..ConnectRequest::default() };

    // The start of an SMB negotiation, which decodes as a connect request.
    let mut scan = b"\0\0\0\x2c\xffSMBr\0\0\0\0\x08\x01\x40".to_vec();
    scan.resize(48, 0);

    let retry = || {
        send_refused(server.address(), &scan);
        send_refused(server.address(), &client.frame());
    };
    monitored.expect("the client retries", &[(Hlth, "warning all client-ahead.")], retry);
    let text = "a session is refused because it has seen a later zxid than this server: 0x14";
    monitored.expect_finding("client-ahead", text, ClientAccess::ReadWrite);

    let writes = vec![request::set_data("/", None, -1); 20];
    Client::connect(server.address()).call_all_ok(&writes);
    assert_eq!(monitored.query(Hlth), "well all.");
}
