//! Compares each member of an ensemble with the member of the same role in a ZooKeeper ensemble:
//! the protocol scripts and the four-letter commands, through leader, follower and observer. In
//! mixed ensembles this includes ZooKeeper's learners, whose replies depend on an Oxkeeper leader.
//!
//! `OXKEEPER_SCRIPT` selects scripts by a part of their names.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::four_letter::{COMMANDS, bytes, normalized};
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::comparisons::scripts::{self, Script, Setup};
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, server_under_test};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};

/// Three voters, the last of which leads, and an observer.
type Members = [Subject; 4];

/// The members of the ensemble by their index.
const FOLLOWER: usize = 0;
const LEADER: usize = 2;
const OBSERVER: usize = 3;

const MAX_PRINTED_DIFFERENCES: usize = 6;

/// Excludes scripts with invalid frames: a Java leader does not answer a learner's undecodable
/// request, which blocks all writing sessions of the learner. `scripts` tests them on standalone
/// servers.
const EXCLUDED_PREFIX: &str = "frames: ";

/// Scripts with intended differences, and their reasons (docs/reference/compatibility.md).
const KNOWN_DIFFERENCES: &[(&str, &str)] = &[(
    "connect: wrong passwords at a take-over",
    "a wrong password does not close the connection that holds the session",
)];

fn start(name: &str, members: Members) -> Ensemble {
    let mut plan = Plan::new(&members[..3], &members[3..]);
    plan.options.lines.retain(|(key, _)| key != "forceSync");
    // Times the acknowledgements of all proposals.
    let plan = plan.line("forceSync", "no").line("leader.ackLoggingFrequency", "1");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(LEADER);
    ensemble
}

fn selected_scripts() -> Vec<Script> {
    let filter = std::env::var("OXKEEPER_SCRIPT").unwrap_or_default();
    let mut selected = scripts::all();
    selected.retain(|script| script.setup == Setup::Standard && script.name.contains(&filter));
    selected.retain(|script| !script.name.starts_with(EXCLUDED_PREFIX));
    assert!(!selected.is_empty(), "no script matches OXKEEPER_SCRIPT");
    selected
}

fn transcripts(ensemble: &Ensemble, member: usize) -> BTreeMap<&'static str, Vec<String>> {
    let run = |script: Script| {
        let started = Instant::now();
        let mut client = ScriptRunner::begin(ensemble.address(member));
        client.leader = (member != LEADER).then(|| ensemble.address(LEADER));
        (script.run)(&mut client);
        client.finish();
        if started.elapsed() > Duration::from_secs(4) {
            println!(
                "  {}: {:.1} s (timeout of a reply is 8 s)",
                script.name,
                started.elapsed().as_secs_f32()
            );
        }
        (script.name, client.transcript)
    };
    selected_scripts().into_iter().map(run).collect()
}

/// Returns the names of quorum metrics with a value above zero. The values depend on timing.
fn nonzero_quorum_metrics(mntr: &str) -> Vec<String> {
    const KEYS: [&str; 30] = [
        "zk_proposal_count",
        "zk_commit_count",
        "zk_learner_proposal_received_count",
        "zk_learner_commit_received_count",
        "zk_looking_count",
        "zk_leader_uptime",
        "zk_cnt_election_time",
        "zk_cnt_follower_sync_time",
        "zk_cnt_observer_sync_time",
        "zk_cnt_quorum_ack_latency",
        "zk_cnt_unavailable_time",
        "zk_cnt_leader_unavailable_time",
        "zk_cnt_proposal_latency",
        "zk_cnt_proposal_ack_creation_latency",
        "zk_cnt_commit_propagation_latency",
        "zk_request_commit_queued",
        "zk_cnt_commit_commit_proc_req_queued",
        "zk_cnt_write_commit_proc_req_queued",
        "zk_cnt_write_commit_proc_issued",
        "zk_cnt_requests_in_session_queue",
        "zk_cnt_session_queues_drained",
        "zk_cnt_commit_process_time",
        "zk_cnt_write_batch_time_in_commit_processor",
        "zk_cnt_write_commitproc_time_ms",
        "zk_cnt_local_write_committed_time_ms",
        "zk_cnt_server_write_committed_time_ms",
        "zk_cnt_write_final_proc_time_ms",
        "zk_cnt_learner_request_processor_queue_size",
        "zk_sum_zookeeper_write_per_namespace",
        "zk_sum_words1_write_per_namespace",
    ];
    let is_learner_metric =
        |key: &str| key.contains("_learner_handler_qp_") || key.ends_with("_ack_latency");
    let is_wanted =
        |key: &str| KEYS.contains(&key) || (key.starts_with("zk_cnt_") && is_learner_metric(key));
    let lines = mntr.lines().filter_map(|line| line.split_once('\t'));
    let mut found: Vec<String> = lines
        .filter(|(key, value)| is_wanted(key) && *value != "0")
        .map(|(key, _)| key.to_owned())
        .collect();
    found.sort();
    found
}

/// Returns the replies to the four-letter commands after requests at every member.
fn four_letter_responses(
    ensemble: &Ensemble,
    member: usize,
) -> BTreeMap<&'static str, Vec<String>> {
    let mut clients: Vec<ScriptRunner> =
        ensemble.addresses().into_iter().map(ScriptRunner::begin).collect();
    for (index, client) in clients.iter_mut().enumerate() {
        client.connect("a");
        let base = format!("/words{index}");
        client.call("a", &request::create(&base, "data"));
        client.call("a", &request::create_flags(&format!("{base}/e"), 1));
        let writes: Vec<_> = (0..40).map(|_| request::set_data(&base, Some(b"x"), -1)).collect();
        client.pipeline("a", &writes);
        client.call("a", &request::path(op::SYNC, "/"));
        client.call("a", &request::read(op::DATA, &base, true));
        client.call("a", &request::read(op::CHILDREN, &base, true));
        client.call("a", &request::add_watch(&format!("{base}/e"), 0));
        client.drain("a");
        assert!(!client.is_unresponsive(), "server {} stopped answering", index + 1);
    }
    clients[member].call("a", &request::path(op::SYNC, "/"));
    let query = |command: &'static str| {
        four_letter(ensemble.address(member), &bytes(command))
            .unwrap_or_else(|error| format!("{:?}", error.kind()))
    };
    // Before `srst` resets the counters.
    let srvr = query("srvr");
    let mntr = query("mntr");
    let mut responses: BTreeMap<&str, Vec<String>> = COMMANDS
        .iter()
        .map(|(command, shape)| (*command, normalized(*shape, &query(command))))
        .collect();
    ensemble.assert_dump_lists_each_connection(member);
    // Values that the masks hide, but that must not differ.
    let lines_starting_with = |text: &str, prefixes: &[&str]| -> Vec<String> {
        let mut lines: Vec<String> = text
            .lines()
            .filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)))
            .map(str::to_owned)
            .collect();
        lines.sort();
        lines
    };
    responses.insert(
        "srvr: role and size",
        lines_starting_with(&query("srvr"), &["Mode: ", "Node count: ", "Outstanding: "]),
    );
    responses.insert(
        "mntr: the quorum",
        lines_starting_with(
            &query("mntr"),
            &[
                "zk_server_state",
                "zk_peer_state",
                "zk_quorum_size",
                "zk_learners",
                "zk_synced_followers",
                "zk_synced_non_voting_followers",
                "zk_synced_observers",
                "zk_pending_syncs",
                "zk_observer_master_id",
                "zk_znode_count",
                "zk_watch_count",
                "zk_ephemerals_count",
                "zk_digest_mismatches_count",
            ],
        ),
    );
    responses.insert("srvr: proposals", lines_starting_with(&srvr, &["Proposal sizes "]));
    responses.insert(
        "mntr: proposals",
        lines_starting_with(
            &mntr,
            &[
                "zk_last_proposal_size",
                "zk_min_proposal_size",
                "zk_max_proposal_size",
                "zk_avg_zookeeper_write_per_namespace",
            ],
        ),
    );
    responses.insert("mntr: what is counted", nonzero_quorum_metrics(&mntr));
    let conf = lines_starting_with(
        &query("conf"),
        &[
            "serverId",
            "initLimit",
            "syncLimit",
            "electionAlg",
            "peerType",
            "membership",
            "tickTime",
            "minSession",
        ],
    );
    responses.insert("conf: the quorum", conf);
    // Their expiry would use zxids in the middle of whichever script runs 30 seconds from now.
    for client in &mut clients {
        client.finish();
    }
    responses
}

/// Removes permitted differences from a transcript: zxids from before the script, and for learners
/// all counts of zxids. Our learners refuse some requests themselves, while Java's pass them to the
/// leader, which uses a zxid.
fn mask_zxids(transcript: &[String], is_leader: bool) -> Vec<String> {
    let line = |line: &String| {
        let mut out = String::new();
        let mut rest = line.as_str();
        while let Some(at) = rest.find(" z") {
            let (before, after) = rest.split_at(at + 2);
            out += before;
            let digits = after
                .get(1..)
                .map_or(0, |text| text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
            let is_masked = match after.chars().next() {
                Some('-') => digits > 0,
                Some('+') => digits > 0 && !is_leader,
                _ => false,
            };
            rest = if is_masked { &after[1 + digits..] } else { after };
        }
        out + rest
    };
    transcript.iter().map(line).collect()
}

/// What a member has answered, by command and by script.
struct Responses {
    commands: BTreeMap<&'static str, Vec<String>>,
    scripts: BTreeMap<&'static str, Vec<String>>,
}

fn collect_responses(ensemble: &mut Ensemble, member: usize) -> Responses {
    let commands = four_letter_responses(ensemble, member);
    // Of the reference only one member's replies matter, so the learners that it does not need for
    // a quorum are stopped to save CPU time.
    if ensemble.members.iter().all(|member| member.server.subject == Java39) {
        for index in ensemble.all_members() {
            if ![member, LEADER, FOLLOWER].contains(&index) {
                ensemble.kill(index);
            }
        }
    }
    let mut scripts = transcripts(ensemble, member);
    for lines in scripts.values_mut() {
        *lines = mask_zxids(lines, member == LEADER);
    }
    Responses { commands, scripts }
}

/// Describes each command and script in which the subject differs from the reference.
fn mismatches(
    java_output: &Responses,
    subject_output: &Responses,
    is_oxkeeper: bool,
) -> BTreeMap<&'static str, String> {
    let mut reports = BTreeMap::new();
    for (&command, java_output) in &java_output.commands {
        let subject_output = &subject_output.commands[command];
        if java_output != subject_output {
            let only = |label: &str, these: &[String], others: &[String]| -> String {
                let lines = these.iter().filter(|line| !others.contains(line));
                lines.map(|line| format!("  {label} {line}\n")).collect()
            };
            let lines = only("reference", java_output, subject_output)
                + &only("subject", subject_output, java_output);
            reports.insert(command, format!("== {command}\n{lines}"));
        }
    }
    for (&script, java_output) in &java_output.scripts {
        let found = differences(java_output, &subject_output.scripts[script]);
        let is_known = is_oxkeeper && KNOWN_DIFFERENCES.iter().any(|(name, _)| *name == script);
        if is_known && found.is_empty() {
            reports.insert(script, format!("== {script}: no longer differs\n"));
        } else if !is_known && !found.is_empty() {
            let head = format!("== {script}: {} of {} differ\n", found.len(), java_output.len());
            reports
                .insert(script, head + &found[..MAX_PRINTED_DIFFERENCES.min(found.len())].concat());
        }
    }
    reports
}

/// Java's ensembles do not always answer alike, so after a difference a second reference is asked.
/// The subject is never asked again: each of its answers must equal that of one of the two.
fn compare(name: &str, members: Members, member: usize) {
    let start_reference = || start(&format!("reference of {name}"), [Java39; 4]);
    let mut reference = start_reference();
    let mut subject = start(&format!("members {name}"), members);
    // Runs both at the same time, since they mostly wait.
    let (java_output, subject_output) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| collect_responses(&mut reference, member));
        let subject_output = collect_responses(&mut subject, member);
        (expected.join().expect("the reference answers"), subject_output)
    });
    let steps: usize = java_output.scripts.values().map(Vec::len).sum();
    println!("  {} scripts, {steps} lines of transcript compared", java_output.scripts.len());
    let is_oxkeeper = members[member] == Subject::Oxkeeper;
    let mut reports = mismatches(&java_output, &subject_output, is_oxkeeper);
    let report = |reports: &BTreeMap<&str, String>| reports.values().cloned().collect::<String>();
    if !reports.is_empty() {
        println!("  asking a second reference about:\n{}", report(&reports));
        drop(reference);
        let second_reports = mismatches(
            &collect_responses(&mut start_reference(), member),
            &subject_output,
            is_oxkeeper,
        );
        reports.retain(|what, _| second_reports.contains_key(what));
    }
    assert!(reports.is_empty(), "{name}\n{}", report(&reports));
    subject.assert_same_tree_on_all();
}

cases!(
    replies_match_the_same_role_in_zookeeper,
    compare,
    [
        oxkeeper_follower_of_oxkeeper([server_under_test(); 4], FOLLOWER),
        #[ignore = "part of the release check"]
        oxkeeper_follower_of_java39(
            [server_under_test(), Java39, Java39, server_under_test()],
            FOLLOWER
        ),
        #[ignore = "part of the release check"]
        oxkeeper_observer_of_java39(
            [server_under_test(), Java39, Java39, server_under_test()],
            OBSERVER
        ),
        #[ignore = "part of the release check"]
        java39_follower_of_oxkeeper([Java39, Java39, server_under_test(), Java39], FOLLOWER),
        #[ignore = "part of the release check"]
        oxkeeper_leader_of_java39([Java39, Java39, server_under_test(), Java39], LEADER),
        #[ignore = "part of the release check"]
        java39_observer_of_oxkeeper([Java39, Java39, server_under_test(), Java39], OBSERVER),
        #[ignore = "part of the release check"]
        oxkeeper_leader_of_oxkeeper([server_under_test(); 4], LEADER),
        #[ignore = "part of the release check"]
        oxkeeper_observer_of_oxkeeper([server_under_test(); 4], OBSERVER),
    ]
);

fn check_statistics_reset(name: &str, subject: Subject) {
    const WRITES: usize = 2000;
    let mut ensemble = Ensemble::new(name, &Plan::new(&[subject; 3], &[]));
    ensemble.start_with_leader(LEADER);
    SequentialWriter::open(&ensemble, FOLLOWER, "first").write(WRITES);
    let received = |ensemble: &Ensemble| {
        ensemble.mntr(FOLLOWER)["packets_received"].parse::<usize>().expect("a number")
    };
    assert!(received(&ensemble) >= WRITES, "{subject}");
    ensemble.kill(LEADER);
    ensemble.wait_for_leader_among(&[0, 1]);
    ensemble.wait_until_serving(FOLLOWER);
    let now = received(&ensemble);
    assert!(now < WRITES, "{subject}: {now} packets without any request");
}

cases!(
    statistics_are_reset_after_an_election,
    check_statistics_reset,
    [java39(Java39), oxkeeper(server_under_test()),]
);

/// Reports and writes need the same locks on the tree and the quorum state, and must not deadlock.
fn monitor_under_load(name: &str, subject: Subject) {
    let mut ensemble = Ensemble::new(name, &Plan::new(&[subject; 3], &[]).with_admin());
    ensemble.start_all();
    // Java's reports take longest.
    let rounds = if subject == Subject::Oxkeeper { 1000 } else { 30 };
    std::thread::scope(|scope| {
        let ensemble = &ensemble;
        for (index, prefix) in ensemble.all_members().into_iter().zip(["a", "b", "c"]) {
            let mut writer = SequentialWriter::open(ensemble, index, prefix);
            writer.write(1);
            // Each command triggers a burst of writes that races with it.
            let (trigger, triggers) = mpsc::sync_channel(1);
            scope.spawn(move || {
                let path = writer.acknowledged[0].clone();
                for () in triggers {
                    writer.overwrite(&path, 10);
                }
            });
            let report = |commands: &'static [&str],
                          responds: fn(&Ensemble, usize, &str) -> bool| {
                let trigger = trigger.clone();
                scope.spawn(move || {
                    for command in commands.iter().cycle().take(rounds) {
                        let _ = trigger.try_send(());
                        assert!(
                            responds(ensemble, index, command),
                            "server {}: {command}",
                            index + 1
                        );
                    }
                })
            };
            report(&["mntr", "srvr", "stat", "conf"], |ensemble, index, command| {
                four_letter(ensemble.address(index), command.as_bytes())
                    .is_ok_and(|text| !text.is_empty())
            });
            report(&["monitor", "stats", "leader"], |ensemble, index, command| {
                !ensemble.admin(index, command).is_empty()
            });
        }
    });
    ensemble.assert_same_tree_on_all();
}

cases!(
    monitoring_commands_do_not_deadlock_with_writes,
    monitor_under_load,
    [java39(Java39), oxkeeper(server_under_test()),]
);
