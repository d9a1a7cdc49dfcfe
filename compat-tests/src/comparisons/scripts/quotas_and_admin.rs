//! Quotas, reconfig on a standalone server, SASL packets without SASL, and identities.

use super::{Script, Setup};
use crate::clients::wire::{Request, Writer, acl, op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("quota: soft limits", Setup::Standard, quota),
    Script::new("quota: enforced", Setup::EnforceQuota, quota),
    Script::new("quota: texts of the limits node", Setup::EnforceQuota, quota_texts),
    Script::new("reconfig: switched off", Setup::Standard, reconfig),
    Script::new("reconfig: switched on", Setup::Reconfig, reconfig),
    Script::new("sasl: packets without a JAAS section", Setup::Standard, sasl),
    Script::new("whoAmI", Setup::Standard, who_am_i),
];

fn stats(client: &mut ScriptRunner, path: &str) {
    client.call(
        "a",
        &request::read(op::DATA, &format!("/zookeeper/quota{path}/zookeeper_stats"), false),
    );
    client.call(
        "a",
        &request::read(op::DATA, &format!("/zookeeper/quota{path}/zookeeper_limits"), false),
    );
}

fn set_quota(client: &mut ScriptRunner, path: &str, limits: &str) {
    let mut prefix = "/zookeeper/quota".to_owned();
    for part in path.split('/').skip(1) {
        prefix += &format!("/{part}");
        client.call("a", &request::create(&prefix, ""));
    }
    client.call("a", &request::create(&format!("{prefix}/zookeeper_limits"), limits));
    client.call("a", &request::create(&format!("{prefix}/zookeeper_stats"), "count=0,bytes=0"));
}

fn quota(client: &mut ScriptRunner) {
    client.connect("a");
    client.add_superuser_auth("a");
    client.connect("w");
    for limits in [
        "count=3,bytes=10",
        "count=3,bytes=10=;byteHardLimit=10;countHardLimit=3",
        "count=-1,bytes=-1=;countHardLimit=2",
        "count=-1,bytes=-1=;byteHardLimit=5",
        "count=-1,bytes=-1",
        "count=0,bytes=0=;byteHardLimit=0;countHardLimit=0",
    ] {
        client.note(format!("limits {limits}"));
        client.call("a", &request::create("/q", "xy"));
        set_quota(client, "/q", limits);
        stats(client, "/q");
        client.call("w", &request::read(op::DATA, "/zookeeper/quota/q/zookeeper_stats", true));
        for one in [
            request::create("/q/1", "123"),
            request::create("/q/2", "4567"),
            request::create("/q/3", ""),
            request::create("/q/1/below", "z"),
            request::create_flags("/q/e", 1),
            request::set_data("/q/1", Some(b"1234567890"), -1),
            request::set_data("/q/1", Some(b"1"), -1),
            request::set_data("/q/1", None, -1),
            request::set_data("/q", Some(b"changed"), -1),
            request::set_data("/q/1", Some(b"wrong version"), 99),
            request::multi(
                op::MULTI,
                &[request::create("/q/m1", "aaaa"), request::create("/q/m2", "bbbb")],
            ),
            request::multi(op::MULTI, &[request::set_data("/q/1", Some(b"mmmmmmmmmmmm"), -1)]),
            request::delete("/q/2", -1),
            request::create("/q/3", "after"),
            request::create("/q/3", "exists, and over the limit?"),
            request::create("/other", "outside"),
            request::delete("/other", -1),
        ] {
            client.call("a", &one);
            stats(client, "/q");
        }
        client.drain("w");
        client.note("changed limits count at once");
        client.call(
            "a",
            &request::set_data(
                "/zookeeper/quota/q/zookeeper_limits",
                Some(b"count=100,bytes=100=;countHardLimit=100"),
                -1,
            ),
        );
        client.call("a", &request::create("/q/later", "x"));
        stats(client, "/q");
        client.note("recreated statistics");
        let statistics = "/zookeeper/quota/q/zookeeper_stats";
        client.call("a", &request::delete(statistics, -1));
        client.call("a", &request::create2(statistics, "count=1,bytes=2"));
        stats(client, "/q");
        client.note("without limits");
        client.call("a", &request::delete("/zookeeper/quota/q/zookeeper_limits", -1));
        client.call("a", &request::create("/q/unlimited", "a long piece of data"));
        stats(client, "/q");
        client.remove_tree("a", "/q");
        stats(client, "/q");
        client.remove_tree("a", "/zookeeper/quota/q");
    }
    client.without_after_send_hook(nested_quotas);
}

/// The outer quota does not count what is written below the inner one. A reload counts the whole
/// subtree again, as a restart of either server does, so none may happen here.
fn nested_quotas(client: &mut ScriptRunner) {
    client.note("nested quotas: the longest path applies");
    client.call("a", &request::create("/q", ""));
    client.call("a", &request::create("/q/in", ""));
    set_quota(client, "/q", "count=2,bytes=100=;countHardLimit=2");
    set_quota(client, "/q/in", "count=5,bytes=100=;countHardLimit=5");
    for path in ["/q/in/1", "/q/in/2", "/q/out", "/qx", "/q/inx"] {
        client.call("a", &request::create(path, "d"));
        stats(client, "/q");
        stats(client, "/q/in");
    }
    client.remove_tree("a", "/q");
    client.remove_tree("a", "/qx");
    client.remove_tree("a", "/zookeeper/quota/q");
}

fn quota_texts(client: &mut ScriptRunner) {
    client.connect("a");
    client.add_superuser_auth("a");
    for limits in [
        "",
        "count=1",
        "bytes=1",
        "count=2,bytes=3",
        "count=2;bytes=3",
        "bytes=3,count=2",
        "count=2,bytes=3,",
        "count=2,,bytes=3",
        "count=2,bytes=3=",
        "count=2,bytes=3=;countHardLimit=2",
        "countHardLimit=2",
        "count=2,count=9,bytes=1",
        "other=7,countHardLimit=3",
        "x",
        "count",
        "count=x",
        ",count=1",
        "count=99999999999999999999",
        "=",
    ] {
        client.note(format!("limits {limits:?}"));
        client.call("a", &request::create("/q", ""));
        set_quota(client, "/q", limits);
        for path in ["/q/1", "/q/2", "/q/3"] {
            client.call("a", &request::create(path, "data"));
            stats(client, "/q");
        }
        // A reload would count the usage again.
        client.without_after_send_hook(|client| {
            client.note("the stats node as the client left it");
            client.call(
                "a",
                &request::set_data(
                    "/zookeeper/quota/q/zookeeper_stats",
                    Some(b"count=7,bytes=7"),
                    -1,
                ),
            );
            client.call("a", &request::create("/q/4", "data"));
            stats(client, "/q");
            client.remove_tree("a", "/q");
            client.remove_tree("a", "/zookeeper/quota/q");
        });
    }
}

fn reconfig(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("s");
    client.add_superuser_auth("s");
    for name in ["a", "s"] {
        for (joining, leaving, members, version) in [
            (None, None, None, -1),
            (Some("server.1=127.0.0.1:1:2:participant;127.0.0.1:3"), None, None, -1),
            (None, Some("1"), None, -1),
            (None, None, Some("server.1=127.0.0.1:1:2:participant;127.0.0.1:3"), -1),
            (Some("nonsense"), None, None, -1),
            (Some("server.1=127.0.0.1:1:2:participant;127.0.0.1:3"), None, None, 7),
            (None, None, Some("nonsense"), 0),
            (Some(""), Some(""), Some(""), -1),
        ] {
            if !client.connections.contains_key(name) {
                client.connect(name);
            }
            client.call(name, &request::reconfig(joining, leaving, members, version));
            client.drain(name);
        }
        client.call(name, &request::read(op::DATA, "/zookeeper/config", true));
        client.call(name, &request::path(op::ACL, "/zookeeper/config"));
        client.call(name, &request::set_data("/zookeeper/config", Some(b"x"), -1));
        client.call(name, &request::set_acl("/zookeeper/config", &open(), 5));
        client.call(name, &request::create("/zookeeper/config/x", ""));
        client.call(name, &request::delete("/zookeeper/config/x", -1));
    }
    client.call("s", &request::set_data("/zookeeper/config", Some(b""), -1));
}

fn sasl(client: &mut ScriptRunner) {
    for token in [None, Some(&b""[..]), Some(b"token"), Some(b"n,,n=user,r=fyko")] {
        client.connect("a");
        let body = Writer::new().buffer(token);
        client.call("a", &Request::raw(op::SASL, format!("{token:?}"), body));
        client.call("a", &request::without_body(op::WHO_AM_I));
        client.call("a", &request::create_acl("/sasl", &[acl(31, "sasl", "user")]));
        client.call("a", &request::delete("/sasl", -1));
    }
    client.note("malformed");
    for body in [Writer::new(), Writer::new().int(100), Writer::new().int(-2)] {
        client.connect("a");
        client.call("a", &Request::raw(op::SASL, "malformed", body));
        client.drain("a");
        client.connect("b");
    }
}

fn who_am_i(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::without_body(op::WHO_AM_I));
    client.call("a", &Request::raw(op::WHO_AM_I, "junk", Writer::new().raw(b"junk")));
    for (scheme, data) in
        [("digest", &b"u:p"[..]), ("digest", b"u:other"), ("digest", b"super:secret"), ("ip", b"")]
    {
        client.call_with_xid("a", -4, &request::auth(scheme, data));
        client.call("a", &request::without_body(op::WHO_AM_I));
    }
}
