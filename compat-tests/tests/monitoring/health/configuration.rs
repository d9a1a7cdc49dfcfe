//! Members that serve, but not as their operator expects: without a vote, without a port, or with
//! other `server.N` lines than their peers.

use super::*;
use oxkeeper_compat_tests::clients::wire::{Request, request};
use oxkeeper_compat_tests::servers::reload::reload;
use std::net::TcpListener;

fn reconfigure(ensemble: &Ensemble, change: &Request) {
    let mut client = Client::connect(ensemble.address(2));
    client.add_superuser_auth();
    client.call_ok(change);
}

/// Server 4 is an observer that only its own zoo.cfg lists, so it too follows without a vote.
#[test]
fn removed_voter_is_reported_but_a_configured_observer_is_not() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[Subject::Oxkeeper]);
    let plan = Plan { observers_are_shadows: true, ..plan };
    let plan = plan.with_admin().line("reconfigEnabled", "true");
    let mut cluster = MonitoredEnsemble::unstarted(Ensemble::new("health: non-voter", &plan));
    cluster.ensemble.start_with_leader(2);
    cluster.ensemble.start(3);
    cluster.servers[3].expect("it adopts the members", &[(Srvr, "Mode: follower")], || {});

    reconfigure(&cluster.ensemble, &request::reconfig(None, Some("1"), None, -1));
    let text = "server 1 follows the leader but is not a voter";
    cluster.servers[0].expect_finding("non-voter", text, ClientAccess::ReadWrite);
    assert!(!cluster.servers[3].query(Hlth).contains("non-voter"));

    let host = cluster.ensemble.address(0).ip();
    let line = format!("server.1={host}:2888:3888;{host}:2181");
    reconfigure(&cluster.ensemble, &request::reconfig(Some(&line), None, None, -1));
    cluster.servers[0].wait_until_healthy();
}

#[test]
fn differing_quorum_port_is_reported_until_it_is_corrected() {
    let mut cluster = MonitoredEnsemble::unstarted(Ensemble::new("health: ports", &plan()));
    let host = cluster.ensemble.address(1).ip();
    let file = cluster.ensemble.members[0].server.configuration();
    let correct = std::fs::read_to_string(&file).expect("zoo.cfg");
    let wrong = correct.replace(&format!("{host}:2888"), &format!("{host}:2999"));
    std::fs::write(&file, wrong).expect("zoo.cfg");
    cluster.ensemble.start_with_leader(2);

    let text = "servers 1 and 3 list different quorum or election ports in server.2 (2999:3888 and \
                2888:3888)";
    cluster.servers[2].expect_finding("member-differs:1", text, ClientAccess::ReadWrite);

    cluster.ensemble.terminate(0);
    std::fs::write(&file, correct).expect("zoo.cfg");
    cluster.ensemble.start(0);
    cluster.expect_healthy_roles();
}

#[test]
fn failed_admin_server_is_reported_until_a_reload_opens_it() {
    let mut cluster = MonitoredEnsemble::unstarted(Ensemble::new("health: admin port", &plan()));
    let other_service = TcpListener::bind(cluster.servers[0].admin).expect("a free port");
    cluster.ensemble.start_with_leader(2);

    let member = &cluster.servers[0];
    let text = "the AdminServer port 8080 is not served: Address already in use";
    let expected = [(Hlth, "warning all port-unserved."), (Status, text), (Log, text)];
    member.expect("its port is taken", &expected, || {});
    let status = member.query(Status);
    assert!(status.starts_with("0 ") && !status.contains("admin 8080"), "{status}");

    drop(other_service);
    reload(&cluster.ensemble.members[0].server);
    member.wait_until_healthy();
    assert!(member.query(Status).contains("admin 8080: plain"));
}

#[test]
fn status_lists_the_http_ports_that_the_system_has_chosen() {
    const PROVIDER: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", "0")
        .line("metricsProvider.className", PROVIDER)
        .line("metricsProvider.httpPort", "0");
    let directory = TemporaryDirectory::new();
    let server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);

    let response = four_letter(server.address(), b"hlth").expect("a response");
    let health: serde_json::Value = serde_json::from_str(&response).expect("JSON");
    for purpose in ["admin", "metrics"] {
        let mut ports = health["ports"].as_array().expect("ports").iter();
        let listed = ports.find(|port| port["purpose"] == purpose).expect("it is listed");
        let port = listed["port"].to_string().parse().expect("a port");
        assert_eq!(http::get(port, "/metrics").expect("it is bound").status, 200);
    }
}
