use super::*;

fn ids(digits: &str) -> impl Iterator<Item = Sid> {
    digits.bytes().map(|digit| Sid(i64::from(digit - b'0')))
}

fn members(digits: &str) -> Config {
    let lines: String = ids(digits).map(|sid| format!("server.{sid}=zk{sid}:1:2\n")).collect();
    Config { version: 7, ..Config::parse(&lines).unwrap() }
}

/// Server 1 leads.
fn view(voters: &str) -> View {
    View {
        is_listening: true,
        takes_clients: true,
        leader: Some(Sid(1)),
        epoch: 1,
        config: members(voters),
        proposed: None,
        bootstrap_wait: None,
        is_transferring: false,
        followers: Vec::new(),
        successors: Vec::new(),
    }
}

/// One letter for each server from 1 on: `u`p, `d`own, `p`aused, on an `o`ld version, `s`topping,
/// `l`eaving, `b`locked from reaching the sender, `f`ollowing without an election connection, or
/// under `a`nother leader. The list of `x` lacks the sender, which is `.`.
fn answers(states: &str) -> Answers {
    let all = || (1..).map(Sid).zip(states.chars());
    let status = |state| Status {
        leader: Some(Sid(if state == 'a' { 9 } else { 1 })),
        is_stopping: "sl".contains(state),
        is_leaving: state == 'l',
        reaches_sender: state != 'b',
        omits_sender: state == 'x',
        followers: all().filter(|(_, state)| *state != 'd').map(|(sid, _)| sid).collect(),
    };
    let answer = |(sid, state)| match state {
        '.' | 'd' | 'f' => None,
        'p' => Some((sid, Answer::Silent)),
        'o' => Some((sid, Answer::decode(b"null"))),
        _ => Some((sid, Answer::decode(&status(state).encode()))),
    };
    Answers(all().filter_map(answer).collect())
}

fn server(listed: &str, wanted_size: Option<usize>, states: &str) -> Membership {
    let me = Sid(states.find('.').unwrap() as i64 + 1);
    Membership { wanted_size, ..Membership::new(me, members(listed)) }
}

fn step(server: &mut Membership, view: &View, states: &str) -> Action {
    match server.step(STOP_SKEW_MS, view, None) {
        Action::Poll { .. } => server.step(STOP_SKEW_MS, view, Some(&answers(states))),
        action => action,
    }
}

fn to(digits: &str) -> Action {
    Action::Reconfigure(members(digits))
}

#[test]
fn a_starting_server_adds_itself_and_removes_unwanted_servers() {
    for (listed, size, voters, states, expected) in [
        ("12345", None, "123", "uuu.", to("1234")),
        ("12345", None, "123", "uu.", Action::Retry),
        ("123", None, "1235", "uu.du", to("123")),
        ("1234", None, "1235", "uuu.d", to("1234")),
        // It has restarted with its old list while the ensemble grows.
        ("123", Some(5), "12345", "uu.uu", Action::Retry),
        ("12345", Some(3), "12345", "uuuu.", to("1234")),
        ("12345", Some(3), "12345", "uu.du", to("1235")),
        ("12345", Some(3), "123", "uuu.", Action::Retry),
        ("12345", Some(3), "12345", "uddu.", Action::Idle),
    ] {
        let action = step(&mut server(listed, size, states), &view(voters), states);
        assert_eq!(action, expected, "{listed} {size:?} {voters} {states}");
    }
}

#[test]
fn a_server_updates_its_own_config_entry_only_at_startup() {
    let mut server = server("123", None, "u.u");
    let mut view = view("123");
    view.config.members.get_mut(&Sid(2)).unwrap().addresses[0].election_port = 9;
    assert_eq!(step(&mut server, &view, "u.u"), to("123"));
    server.phase = Phase::Ready;
    assert_eq!(step(&mut server, &view, "u.u"), Action::Idle);
}

#[test]
fn a_stopping_server_leaves_only_if_that_costs_no_fault_tolerance() {
    for (size, states, expected) in [
        (Some(5), "uuuu.", Action::Exit),
        (Some(3), "uudl.", to("123")),
        (None, "uuuu.", to("1234")),
        (None, "oooo.", to("1234")),
        (None, "uduu.", Action::Exit),
        (None, "uppu.", Action::Exit),
        (None, "uuu.d", Action::Exit),
        (None, "uusl.", to("123")),
        (None, "uus.d", to("123")),
        (None, "uudl.", Action::Retry),
        (None, "uu.ll", Action::Retry),
        (None, "uu.uu", Action::Exit),
        (None, "sssl.", Action::Exit),
    ] {
        let mut server = server("12345", size, states);
        server.stop(0);
        assert_eq!(step(&mut server, &view("12345"), states), expected, "{size:?} {states}");
        assert_eq!(server.step(STOP_TIMEOUT_MS, &view("12345"), None), Action::Exit);
    }
}

#[test]
fn a_server_that_a_shorter_list_has_removed_leaves_when_it_stops() {
    let mut server = Membership { phase: Phase::Ready, ..server("123", None, "u.") };
    assert_eq!(step(&mut server, &view("1"), "u."), to("12"));
    server.stop(0);
    assert_eq!(step(&mut server, &view("123"), "x.l"), to("1"));
    assert_eq!(step(&mut server, &view("123"), "u.u"), Action::Exit, "the shrink was cancelled");
}

#[test]
fn a_leader_tries_one_transfer_before_it_removes_itself() {
    let view = View { leader: Some(Sid(4)), successors: ids("123").collect(), ..view("1234") };
    let mut server = server("1234", Some(3), "suu.");
    assert_eq!(step(&mut server, &view, "suu."), Action::Transfer(Sid(2)));
    assert_eq!(step(&mut server, &view, "suu."), to("123"));
}

#[test]
fn a_server_is_first_ready_when_the_serving_voters_reach_it() {
    for (is_listening, states, wait) in [
        (true, "u.u", None),
        (true, "u.d", None),
        (true, "u.p", None),
        (true, "o.o", None),
        (false, "o.o", Some(Wait::OwnAddress)),
        (true, "b.u", Some(Wait::Unreachable(ids("1").collect()))),
        (true, "u.f", Some(Wait::Unreachable(ids("3").collect()))),
        (true, "u.a", Some(Wait::OtherLeader { server: Sid(3), leader: Sid(9) })),
    ] {
        let mut server = server("123", None, states);
        let view = View { is_listening, ..view("123") };
        for _ in 0..REACHABILITY_CHECKS {
            assert!(!server.is_ready());
            step(&mut server, &view, states);
        }
        assert_eq!((server.is_ready(), server.wait(&view)), (wait.is_none(), wait.clone()));
        step(&mut server, &view, "b.d");
        assert_eq!(server.is_ready(), wait.is_none(), "{states}");
    }
}

#[test]
fn the_membership_record_applies_unless_unlisted_peers_cannot_have_later_writes() {
    for (listed, active, proposed, discarded, applies) in [
        ("1", "123", None, None, true),
        ("1", "123", Some("1"), None, true),
        ("1", "12", Some("123"), None, true),
        ("123", "1", None, None, true),
        ("1", "12", None, None, false),
        ("1", "123", None, Some(7), false),
        ("1", "123", None, Some(6), true),
    ] {
        let mut record = MembershipRecord::new(members(active));
        proposed.inspect(|next| record.propose(&Config { version: 8, ..members(next) }));
        let found = recorded_membership(Sid(1), &members(listed), record, discarded);
        assert_eq!(found.is_some(), applies, "{listed} {active} {proposed:?} {discarded:?}");
    }
}

#[test]
fn a_server_missing_its_recorded_voters_suggests_discard_membership() {
    let wait = server("1", None, ".").wait(&View { leader: None, ..view("123") });
    let (problem, remedy) = wait.unwrap().describe();
    assert!(problem.contains("servers 1, 2, 3"), "{problem}");
    assert!(remedy.ends_with("oxkeeper.discardMembership=7"), "{remedy}");
}

#[test]
fn bootstrap_waits_if_a_smaller_ensemble_may_already_exist() {
    for (listed, present, stopped, is_allowed) in [
        ("123", "13", "", true),
        ("123", "23", "1", false),
        ("12345", "135", "", true),
        ("12345", "145", "", false),
        ("12345", "145", "2", true),
        ("1234567", "1267", "", false),
        ("1234567", "1357", "", true),
    ] {
        let bootstrap_rule =
            BootstrapRule { listed: ids(listed).collect(), stopped: ids(stopped).collect() };
        let is_present = |sid| ids(present).any(|other| other == sid);
        assert_eq!(bootstrap_rule.allows(is_present), is_allowed, "{present} of {listed}");
    }
}

#[test]
fn surplus_servers_leave_if_the_rest_could_never_form_a_quorum() {
    let mut server = server("123456", None, "uudll.");
    server.stop(0);
    assert_eq!(step(&mut server, &view("123456"), "uudll."), to("123"));
}

#[test]
fn a_ready_leader_reports_another_leader_until_that_is_gone() {
    let mut server = Membership { phase: Phase::Ready, ..server("123", None, ".") };
    step(&mut server, &view("1"), ".aa");
    assert_eq!(server.wait(&view("1")), Some(Wait::OtherLeader { server: Sid(2), leader: Sid(9) }));
    step(&mut server, &view("1"), ".dd");
    assert_eq!((server.wait(&view("1")), server.is_ready()), (None, true));
}

#[test]
fn a_single_server_does_not_wait_for_its_own_dns_name() {
    let mut server = server("1", None, ".");
    let view = View { is_listening: false, ..view("1") };
    for _ in 0..REACHABILITY_CHECKS {
        step(&mut server, &view, ".");
    }
    assert!(server.is_ready());
}
