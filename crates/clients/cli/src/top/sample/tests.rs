//! Tests of the parsers and rates of `top`, and sample responses for its other tests.

use super::*;

pub(crate) const SRVR: &str = "Zookeeper version: 3.9.5-oxkeeper-0.1.0, built on 2026-11-23 \
                               00:00 UTC\nLatency min/avg/max: 0/0.5/12\nReceived: 100\nSent: \
                               90\nConnections: 2\nOutstanding: 1\nZxid: 0x100000003\nMode: \
                               leader\nNode count: 5\nProposal sizes last/min/max: 32/32/32\n";
const CONS: &str = " /127.0.0.1:5000[1](queued=2,recved=40,sent=40,sid=0x1000,lop=GETD,est=1,\
                    to=30000,lcxid=0x1,lzxid=0x3,lresp=1,llat=0,minlat=0,avglat=1,maxlat=7)\n \
                    /0:0:0:0:0:0:0:1:5001[0](queued=0,recved=1,sent=0)\n\nnonsense\n";

pub(crate) fn sample() -> Sample {
    let mut sample = Sample::default();
    sample.read_srvr(SRVR);
    sample.read_mntr(
        "zk_version\t3.9.5\nzk_followers\t2\nzk_synced_followers\t1\nzk_ephemerals_count\t7\n\
         zk_approximate_data_size\t99\n",
    );
    sample.read_cons(CONS);
    sample.read_wchs("3 connections watching 4 paths\nTotal watches:9\n");
    sample.findings = vec![Finding {
        kind: "member-missing".to_owned(),
        severity: "warning".to_owned(),
        what: "server 2 is missing".to_owned(),
        remedy: "start it".to_owned(),
        age: Duration::from_secs(240),
    }];
    sample.read_busy("12.5\t0.5\t/a b\tc\n1.0\t0.0\t/d\nnonsense\n");
    sample
}

/// Client 0 is the heaviest by the first measure, client 1 by the second, and so on.
pub(crate) fn sample_with_usage() -> Sample {
    let rates = ["cpu_percent", "requests_per_s", "bytes_in_per_s", "bytes_out_per_s"];
    let keys = rates.into_iter().chain(["unsent_bytes", "watches", "ephemerals"]);
    let clients = keys.zip(0..).map(|(key, number)| {
        serde_json::json!({
            "address": format!("192.168.100.200:5000{number}"),
            "session": "0x100000a2b3c0001",
            "identities": ["digest:alice"],
            key: 75_000,
        })
    });
    let mut sample = sample();
    sample.read_clts(
        &serde_json::json!({ "sort": "cpu", "clients": clients.collect::<Vec<_>>() }).to_string(),
    );
    sample
}

#[test]
fn four_letter_responses_are_parsed() {
    let sample = sample();
    assert_eq!(
        (sample.role.as_str(), sample.version.as_str(), sample.zxid.as_str()),
        ("leader", "3.9.5 ox", "0x100000003")
    );
    assert_eq!(sample.latency, ["0", "0.5", "12"]);
    assert_eq!(
        (sample.received, sample.sent, sample.connections, sample.outstanding, sample.znodes),
        (100, 90, 2, 1, 5)
    );
    assert_eq!((sample.watches, sample.ephemerals), (Some(9), Some(7)));
    assert_eq!((sample.data_bytes, sample.followers), (Some(99), Some((2, 1))));
    let mut decimals = Sample::default();
    decimals.read_mntr(
        "zk_quorum_size\t5.0\nzk_learners\t3.0\nzk_synced_followers\t3.0\n\
         zk_approximate_data_size\t1.2E7\n",
    );
    assert_eq!((decimals.data_bytes, decimals.followers), (Some(12_000_000), Some((4, 3))));
    let busiest = PathRates { path: "/a b\tc".into(), reads: 12.5, writes: 0.5 };
    assert_eq!((sample.paths.len(), &sample.paths[0]), (2, &busiest));
    assert_eq!(
        sample.clients[0],
        Client {
            address: "127.0.0.1:5000".into(),
            session: "0x1000".into(),
            queued: 2,
            received: 40,
            last_operation: "GETD".into(),
            average_latency: "1".into(),
            maximum_latency: "7".into(),
            usage: None,
        }
    );
    assert_eq!(
        (sample.clients.len(), sample.clients[1].address.as_str()),
        (2, "0:0:0:0:0:0:0:1:5001")
    );
}

#[test]
fn latency_covers_only_the_requests_between_two_polls() {
    let polled = |reads: &str, read_ms: &str| {
        let mut sample = Sample::default();
        sample.read_mntr(&format!(
            "zk_cnt_readlatency\t{reads}\nzk_sum_readlatency\t{read_ms}\n\
             zk_updatelatency_count\t1.0E7\nzk_updatelatency_sum\t5.0E7\n"
        ));
        sample
    };
    let before = polled("1000000", "100");
    assert_eq!(latency_between(&before, &polled("1000004", "2100")), Some(500.0));
    assert!(latency_between(&before, &before).is_some_and(f64::is_nan));
    assert_eq!(latency_between(&before, &polled("3", "0")), None, "the totals were reset");
    assert_eq!(latency_between(&before, &sample()), None, "the totals are unknown");
}

#[test]
fn rates_are_computed_from_consecutive_polls() {
    let at = Instant::now();
    let before = Sample { at: Some(at), ..sample() };
    let mut after =
        Sample { at: Some(at + Duration::from_secs(2)), received: 300, sent: 10, ..sample() };
    after.clients[0].received = 60;
    after.clients.push(Client { address: "10.0.0.1:9".into(), received: 4, ..Client::default() });
    let rates = rates(&before, &after).expect("time has passed");
    assert!((rates.received_rate - 100.0).abs() < 1e-9 && rates.sent_rate == 0.0);
    assert!(
        (rates.clients["127.0.0.1:5000"] - 10.0).abs() < 1e-9
            && (rates.clients["10.0.0.1:9"] - 2.0).abs() < 1e-9
    );
}
