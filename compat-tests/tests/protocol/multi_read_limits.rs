//! `multiRead.maxOps` and `multiRead.maxResponseBytes`. The release check confirms the expected
//! results on ZooKeeper 3.10.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Request, op, request};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};

const BAD_ARGUMENTS: i32 = -8;

fn data(path: &str) -> Request {
    request::read(op::DATA, path, false)
}

fn check_limits(_name: &str, subject: Subject) {
    let options = Options::test_defaults()
        .line("multiRead.maxOps", "3")
        .property("zookeeper.multiRead.maxResponseBytes", "20");
    let server = Server::start(subject, &options);
    let mut client = Client::connect(server.address());
    for (path, data) in [("/ten", "0123456789"), ("/one", "1"), ("/ten/Zürich", "")] {
        client.call_ok(&request::create(path, data));
    }

    let children = || request::read(op::CHILDREN, "/ten", false);
    for (reads, error, body_bytes) in [
        (vec![data("/one"); 3], 0, 255),
        (vec![data("/one"); 4], BAD_ARGUMENTS, 0),
        (vec![data("/ten"), data("/ten"), data("/missing")], 0, 204),
        (vec![data("/ten"), data("/ten"), data("/one")], BAD_ARGUMENTS, 191),
        (vec![children(), children()], 0, 57),
        (vec![data("/one"), children(), children()], BAD_ARGUMENTS, 115),
    ] {
        // A read between two writes can be answered by the thread that commits them.
        let read = request::multi(op::MULTI_READ, &reads);
        let write = request::set_data("/one", Some(b"1"), -1);
        let replies = client.call_all(&[read.clone(), write.clone(), read, write]);
        for reply in replies.iter().step_by(2) {
            assert_eq!((reply.error, reply.body().len()), (error, body_bytes));
        }
    }
}

cases!(
    exceeding_a_limit_fails_the_request,
    check_limits,
    [
        oxkeeper(Subject::Oxkeeper),
        #[ignore = "needs ZooKeeper 3.10"]
        v3_10_0(Subject::Java310),
    ]
);

#[test]
fn operations_are_unlimited_by_default() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let reads = request::multi(op::MULTI_READ, &vec![data("/"); 1001]);
    Client::connect(server.address()).call_ok(&reads);
}
