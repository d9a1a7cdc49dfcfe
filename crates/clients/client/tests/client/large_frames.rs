//! Large replies are received without a copy.

use crate::common::{OwnedOutput, TestClient, event, reply};
use oxkeeper_client::{Input, Operation, Output};
use oxkeeper_proto::ErrorCode;

/// Returns a client that has received the first 1,000 bytes of a reply, and the rest of them.
fn receiving(body: &[u8]) -> (TestClient, Vec<u8>) {
    let mut world = TestClient::open("127.0.0.1:1");
    world.submit(7, &Operation::GetData { path: b"/large", watch: None }).unwrap();
    let (xid, _) = world.sent_headers()[0];

    let mut frame = reply(xid, 1, ErrorCode::OK, body);
    let rest = frame.split_off(1000);
    world.input(Input::Received(&frame));
    (world, rest)
}

fn body(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

#[test]
fn a_large_reply_stays_in_the_buffer_that_received_it() {
    let body = body(500_000);
    let (mut world, rest) = receiving(&body);
    let address = world.client.partial_frame().unwrap().bytes.as_ptr();

    let mut missing_bytes = rest.len();
    for part in rest.chunks(100_000) {
        assert!(world.client.poll().is_none());
        let frame = world.client.partial_frame().unwrap();
        assert_eq!(frame.missing_bytes, missing_bytes);
        frame.bytes.extend_from_slice(part);
        missing_bytes -= part.len();
        world.client.handle(0, Input::Received(&[]));
    }
    assert!(world.client.partial_frame().is_none());
    assert!(matches!(world.client.poll(), Some(Output::Completed(reply)) if reply.body == body));

    let buffer = world.client.take_reply(body.len());
    assert!(buffer.as_ptr() == address && buffer.ends_with(&body));
    let data_offset = buffer.len() - body.len() + 4;
    assert_eq!(data_offset % 16, 0);
}

#[test]
fn taking_a_reply_keeps_the_bytes_behind_it() {
    let body = body(100_000);
    let (mut world, mut rest) = receiving(&body);
    world.submit(8, &Operation::GetData { path: b"/small", watch: None }).unwrap();
    let (xid, _) = world.sent_headers()[0];
    rest.extend(event(3, "/other"));
    rest.extend(reply(xid, 2, ErrorCode::OK, b"small"));

    world.client.handle(0, Input::Received(&rest));
    assert!(matches!(world.client.poll(), Some(Output::Completed(_))));
    assert!(world.client.take_reply(body.len()) == body);

    world.drain();
    assert_eq!(world.next(), OwnedOutput::Completed(8, 0, b"small".to_vec()));
}

#[test]
fn no_buffer_is_reserved_for_a_small_or_an_invalid_frame() {
    assert!(receiving(&body(40_000)).0.client.partial_frame().is_none());

    let mut world = TestClient::open("127.0.0.1:1");
    world.client.handle(0, Input::Received(&i32::MAX.to_be_bytes()));
    assert!(world.client.partial_frame().is_none());
}
