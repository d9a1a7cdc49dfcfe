//! What clients other than ClickHouse notice: nothing, whether the option is off or on.

use crate::clickhouse::extensions::*;
use crate::clickhouse::{OPTION, start};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::connection::{
    ConnectRequest, ConnectResponse, Connection, ReceiveError,
};
use oxkeeper_compat_tests::clients::wire::{Request, op, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::comparisons::scripts::{self, Setup};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter};
use oxkeeper_testkit::TIMEOUT;

/// Sends the requests of the dialect, each on a connection of its own, with or without reading the
/// flags first.
fn record_extension_requests(server: &Server, reads_flags: bool) -> Vec<String> {
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call("a", &request::create("/a", ""));
    let alone = [
        filtered_list("/a", LIST_ALL, true),
        check_not_exists("/b", -1),
        create_if_absent("/b", ""),
        remove_recursive("/a", 1),
    ];
    let mut requests = alone.to_vec();
    requests.extend((497..=499).map(|op| Request { op, ..multi_read(&[get("/a")]) }));
    requests.extend(alone.iter().map(|part| multi(&[set("/a", ""), part.clone()])));
    requests.extend(
        [exists("/a"), filtered_list("/a", LIST_ALL, false)].map(|part| multi_read(&[part])),
    );
    requests.push(multi_read(&[
        get("/none"),
        request::read(op::DATA, "/a", true),
        get(FEATURE_FLAGS_PATH),
    ]));
    requests.extend([exists("/keeper"), exists(FEATURE_FLAGS_PATH), get("/keeper/api_version")]);
    requests.push(request::read(op::CHILDREN2, "/", false));
    requests.push(request::path(op::ALL_CHILDREN_NUMBER, "/"));
    for (number, request) in requests.iter().enumerate() {
        let name = format!("c{number}");
        client.connect(&name);
        if reads_flags {
            client.call(&name, &get(FEATURE_FLAGS_PATH));
        }
        if client.call(&name, request).is_some_and(|reply| reply.header.error == -6) {
            client.expect_close(&name);
        } else {
            client.call("a", &set("/a", "no watch fires"));
            client.drain(&name);
        }
    }
    for request in [
        request::read(op::DATA, FEATURE_FLAGS_PATH, true),
        request::create("/keeper", "an application's own"),
        get("/keeper"),
        request::delete("/keeper", -1),
        request::delete("/a", -1),
    ] {
        client.call("a", &request);
    }
    client.finish();
    assert!(!client.is_unresponsive());
    client.transcript
}

#[test]
fn clickhouse_operations_fail_as_on_java_unless_negotiated() {
    let [java, off] =
        [Subject::Java39, Subject::Oxkeeper].map(|it| Server::start(it, &Options::test_defaults()));
    let on = start(Options::test_defaults());
    let expected = record_extension_requests(&java, false);
    assert_eq!(differences(&expected, &record_extension_requests(&on, false)), [""; 0]);
    assert_eq!(differences(&expected, &record_extension_requests(&off, false)), [""; 0]);
    assert_eq!(
        differences(
            &record_extension_requests(&java, true),
            &record_extension_requests(&off, true)
        ),
        [""; 0]
    );
    // Both take the command for the length of a frame. Java may close with a reset.
    for server in [java, off] {
        assert_eq!(four_letter(server.address(), b"ftfl").unwrap_or_default(), "");
    }
}

/// `protocol/scripts.rs` compares the server without the option with Java.
fn compare_scripts(_name: &str, setup: Setup) {
    let launch = || {
        ["false", "true"].map(|value| {
            let options = setup.options().line(OPTION, value);
            Server::start_prepared(Subject::Oxkeeper, &options, |at| setup.prepare(at))
        })
    };
    let mut servers = launch();
    for script in scripts::all().into_iter().filter(|script| script.setup == setup) {
        let [off, on] = servers.each_ref().map(|server| {
            let mut client = ScriptRunner::begin(server.address());
            (script.run)(&mut client);
            client.finish();
            client.transcript
        });
        assert_eq!(differences(&off, &on), [""; 0], "{}", script.name);
        if setup == Setup::EmptyTree {
            servers = launch();
        }
    }
}

cases!(
    the_option_changes_no_reply_to_the_protocol_scripts,
    compare_scripts,
    [
        #[ignore = "part of the release check"]
        empty_tree(Setup::EmptyTree),
        #[ignore = "part of the release check"]
        standard_options(Setup::Standard),
        #[ignore = "part of the release check"]
        extended_types(Setup::ExtendedTypes),
        #[ignore = "part of the release check"]
        ttl_nodes_of_3_5_3(Setup::Emulate353),
        enforce_quota(Setup::EnforceQuota),
        #[ignore = "part of the release check"]
        skip_acl(Setup::SkipAcl),
        #[ignore = "part of the release check"]
        server_defaults(Setup::Defaults),
        #[ignore = "part of the release check"]
        small_limits(Setup::Limits),
        #[ignore = "part of the release check"]
        reconfig_enabled(Setup::Reconfig),
        #[ignore = "part of the release check"]
        eager_acl_check(Setup::EagerAcl),
        #[ignore = "part of the release check"]
        digest_sha256(Setup::DigestSha256),
        #[ignore = "part of the release check"]
        no_digest_scheme(Setup::NoDigestScheme),
        #[ignore = "part of the release check"]
        plain_transactions(Setup::PlainTransactions),
        #[ignore = "part of the release check"]
        container_expiry(Setup::ContainerExpiry),
        #[ignore = "part of the release check"]
        unused_container_expiry(Setup::UnusedContainerExpiry),
        #[ignore = "part of the release check"]
        large_frames(Setup::LargeFrames),
        #[ignore = "part of the release check"]
        counters_near_overflow(Setup::NearOverflow),
    ]
);

fn connect_with_newer_versions(_name: &str, is_on: bool) {
    let options = Options::test_defaults().line(OPTION, &is_on.to_string());
    let server = Server::start(Subject::Oxkeeper, &options);
    for (protocol_version, setting) in
        [(10, "use_compression"), (11, "use_xid_64"), (12, "pass_opentelemetry_tracing_context")]
    {
        let connect =
            ConnectRequest { protocol_version, read_only: Some(1), ..ConnectRequest::default() };
        let mut connection = Connection::open(server.address()).expect("a socket");
        // From version 11 on, bytes follow that the length of the frame does not count.
        connection.send(&[connect.frame(), vec![0; protocol_version as usize - 10]].concat());
        let response = connection.receive(TIMEOUT);
        let version =
            response.map(|it| ConnectResponse::parse(&it).expect("readable").protocol_version);
        let is_refused = is_on && protocol_version > 10;
        assert_eq!(version, if is_refused { Err(ReceiveError::Closed) } else { Ok(0) });
        let message = format!("requested protocol version {protocol_version},");
        server.wait_until(format!("a line with {message:?} and {setting}"), || {
            server.log().lines().any(|line| line.contains(&message) && line.contains(setting))
        });
    }
}

cases!(
    unsupported_protocol_versions_are_logged,
    connect_with_newer_versions,
    [option_off(false), option_on(true),]
);
