//! A lock never has two holders. A Curator `LeaderLatch` and a kazoo `Lock` are held through each
//! member, and contenders wait for them on the side that keeps the quorum. Then the members are cut
//! from each other, while every client still reaches its member. Each holder must be told before
//! its contender acquires.
//!
//! Only the order of events is asserted; the margin between them is printed. The namespaces need
//! root. CI runs the cases of `DEFAULT`; `OXKEEPER_CASES` is `all` or a part of the names to run.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use oxkeeper_compat_tests::background::BackgroundClient;
use oxkeeper_compat_tests::connection::{Connect, Connection};
use oxkeeper_compat_tests::ensemble::{Ensemble, POLL, Plan, run_fixed_cases};
use oxkeeper_compat_tests::load::{ReadSession, connect};
use oxkeeper_compat_tests::network::Network;
use oxkeeper_compat_tests::subject::Subject;
use oxkeeper_compat_tests::wire::request;

/// The shortest timeout that the sample configuration allows.
const SESSION_TIMEOUT_MS: i32 = 4000;

const DEFAULT: &[&str] = &[
    "ours, 5 voters: leader+follower cut off singly by silence",
    "ours, 3 voters: follower cut off by silence",
    "ours, 3 voters and an observer: leader+observer cut off singly by reset",
    "ours, 3 voters and an observer with a master: master+observer cut off by silence",
    "java, 3 voters: leader cut off by silence",
];

/// The servers of an ensemble. Only `Ours` has leases; the others must be as safe as ZooKeeper.
#[derive(Clone, Copy, PartialEq)]
enum Servers {
    Ours,
    Java,
    OursWithJavaFollower,
    OursWithJavaLeader,
    OursWithJavaObserver,
    OursWithoutLeases,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// A follower that feeds the observer.
    Master,
    Follower,
    Leader,
    Observer,
}

/// The roles of the members, by index.
#[derive(Clone)]
struct Layout(Vec<Role>);

impl Layout {
    /// Three and five voters: alone, with an observer, and with an observer behind an observer
    /// master.
    fn all() -> Vec<(String, Layout)> {
        let mut all = Vec::new();
        for voters in [3, 5] {
            let mut roles = vec![Role::Follower; voters - 1];
            roles.push(Role::Leader);
            all.push((format!("{voters} voters"), Layout(roles.clone())));
            roles.push(Role::Observer);
            all.push((format!("{voters} voters and an observer"), Layout(roles.clone())));
            roles[0] = Role::Master;
            all.push((format!("{voters} voters and an observer with a master"), Layout(roles)));
        }
        all
    }

    fn find(&self, role: Role) -> Option<usize> {
        self.0.iter().position(|other| *other == role)
    }

    /// The leader is the last voter.
    fn leader(&self) -> usize {
        self.find(Role::Leader).expect("a leader")
    }

    /// The member that a learner gets its transactions from.
    fn upstream(&self, index: usize) -> Option<usize> {
        match self.0[index] {
            Role::Leader => None,
            Role::Observer => self.find(Role::Master).or(Some(self.leader())),
            Role::Master | Role::Follower => Some(self.leader()),
        }
    }

    fn name(&self, index: usize) -> &'static str {
        match self.0[index] {
            Role::Master => "master",
            Role::Follower => "follower",
            Role::Leader => "leader",
            Role::Observer => "observer",
        }
    }
}

/// A fault of the network.
#[derive(Clone)]
struct Cut {
    /// The links that fail, by direction.
    links: BTreeSet<(usize, usize)>,
    is_reset: bool,
    /// The members that cannot reach a leader with a quorum any more, so that their clients'
    /// sessions must end.
    isolated: Vec<usize>,
}

impl Cut {
    /// The ways to separate two sets of members.
    fn between(
        name: &str,
        one: &[usize],
        other: &[usize],
        isolated: &[usize],
        has_directions: bool,
    ) -> Vec<(String, Cut)> {
        let outbound: BTreeSet<_> = one
            .iter()
            .flat_map(|from| other.iter().map(|to| (*from, *to)))
            .filter(|(from, to)| from != to)
            .collect();
        let inbound: BTreeSet<_> = outbound.iter().map(|(from, to)| (*to, *from)).collect();
        let both = &outbound | &inbound;
        let mut ways = vec![("silence", both.clone(), false), ("reset", both, true)];
        if has_directions {
            ways.extend([
                ("outbound silence", outbound, false),
                ("inbound silence", inbound, false),
            ]);
        }
        ways.into_iter()
            .map(|(way, links, is_reset)| {
                (format!("{name} by {way}"), Cut { links, is_reset, isolated: isolated.to_vec() })
            })
            .collect()
    }

    /// Cuts off every set of members that leaves a quorum behind, and every link to a learner.
    /// Followers are interchangeable, so one cut stands for all that have the same name.
    fn all(layout: &Layout) -> Vec<(String, Cut)> {
        let (members, leader, observer) =
            (0..layout.0.len(), layout.leader(), layout.find(Role::Observer));
        let mut cuts = Vec::new();
        for bits in 1..1u32 << members.len() {
            let (mut apart, rest): (Vec<usize>, Vec<usize>) =
                members.clone().partition(|index| bits & (1 << index) != 0);
            if apart.iter().filter(|index| **index <= leader).count() <= leader / 2 {
                apart.sort_by_key(|index| *index != leader);
                let names: Vec<&str> = apart.iter().map(|index| layout.name(*index)).collect();
                let name = format!("{} cut off", names.join("+"));
                cuts.extend(Cut::between(&name, &apart, &rest, &apart, observer.is_none()));
                // Members that are also cut from each other cannot tell each other that they have
                // given up.
                if apart.len() > 1 {
                    cuts.extend(Cut::between(
                        &format!("{name} singly"),
                        &apart,
                        &Vec::from_iter(members.clone()),
                        &apart,
                        false,
                    ));
                }
            }
        }
        // An observer changes nothing about the link of a follower that does not feed it.
        for learner in
            members.filter(|index| observer.is_none() || layout.0[*index] != Role::Follower)
        {
            let Some(upstream) = layout.upstream(learner) else { continue };
            let name = format!("{} cut from its {}", layout.name(learner), layout.name(upstream));
            // An observer that loses only its master may find another way to the leader.
            let isolated = if upstream == leader { vec![learner] } else { Vec::new() };
            cuts.extend(Cut::between(&name, &[learner], &[upstream], &isolated, true));
        }
        let mut seen = BTreeSet::new();
        cuts.retain(|(name, _)| seen.insert(name.clone()));
        cuts
    }

    /// Whether a link on the way from this member to the leader fails.
    fn separates(&self, layout: &Layout, index: usize) -> bool {
        let is_broken = |upstream| {
            self.links.contains(&(index, upstream)) || self.links.contains(&(upstream, index))
        };
        layout
            .upstream(index)
            .is_some_and(|upstream| is_broken(upstream) || self.separates(layout, upstream))
    }

    /// Whether ZooKeeper has two holders for this member's lock. A learner that silently loses a
    /// leader which keeps its quorum answers clients for `syncLimit`, while that leader expires
    /// their sessions.
    fn defeats_zookeeper(&self, layout: &Layout, index: usize) -> bool {
        !self.is_reset && !self.isolated.contains(&layout.leader()) && self.separates(layout, index)
    }
}

fn cases() -> Vec<(String, (Servers, Layout, Cut))> {
    let few = [
        "3 voters: leader cut off",
        "3 voters: follower cut off",
        "5 voters: leader+follower cut off singly",
    ];
    let with_observer = ["3 voters and an observer: leader+observer cut off singly"];
    let mut cases = Vec::new();
    for (label, servers) in [
        ("ours", Servers::Ours),
        ("java", Servers::Java),
        ("one Java follower", Servers::OursWithJavaFollower),
        ("one Java leader", Servers::OursWithJavaLeader),
        ("one Java observer", Servers::OursWithJavaObserver),
        ("leaderSilenceMs=0", Servers::OursWithoutLeases),
    ] {
        for (members, layout) in Layout::all() {
            for (fault, cut) in Cut::all(&layout) {
                let name = format!("{members}: {fault}");
                let few = if servers == Servers::OursWithJavaObserver {
                    &with_observer[..]
                } else {
                    &few
                };
                let is_among_few = name
                    .split_once(" by ")
                    .is_some_and(|(what, way)| few.contains(&what) && !way.contains("bound"));
                if matches!(servers, Servers::Ours | Servers::Java) || is_among_few {
                    cases.push((format!("{label}, {name}"), (servers, layout.clone(), cut)));
                }
            }
        }
    }
    cases
}

fn plan(servers: Servers, layout: &Layout) -> Plan {
    let leader = layout.leader();
    let mut subjects = vec![Subject::Oxkeeper; layout.0.len()];
    match servers {
        Servers::Java => subjects.fill(Subject::Java39),
        // Cuts take the first followers, so the last one stays with the quorum.
        Servers::OursWithJavaFollower => subjects[leader - 1] = Subject::Java39,
        Servers::OursWithJavaLeader => subjects[leader] = Subject::Java39,
        Servers::OursWithJavaObserver => subjects[leader + 1] = Subject::Java39,
        Servers::Ours | Servers::OursWithoutLeases => {}
    }
    let mut plan = Plan::new(&subjects[..=leader], &subjects[leader + 1..])
        .with_sample_times()
        .line("forceSync", "no");
    if servers == Servers::OursWithoutLeases {
        plan = plan.line("oxkeeper.leaderSilenceMs", "0");
    }
    if let Some(master) = layout.find(Role::Master) {
        plan = plan.own_line(master, "observerMasterPort", "2191").own_line(
            leader + 1,
            "observerMasterPort",
            "2191",
        );
    }
    plan
}

/// What the holder and the contender of one lock have printed. Times are milliseconds of the
/// clients' common clock.
#[derive(Default)]
struct Lock {
    is_held: bool,
    was_told: bool,
    /// When the holder last stopped using the lock.
    told_ms: i64,
    /// When the contender acquired it.
    taken_ms: Option<i64>,
    had_two_holders: bool,
}

impl Lock {
    fn read(lines: &[String], index: usize) -> Lock {
        let mut lock = Lock::default();
        for line in lines {
            let [time_ms, number, who, event] = line.split(' ').collect::<Vec<_>>()[..] else {
                continue;
            };
            let time_ms = time_ms.parse().expect("a time");
            match (who, event) {
                _ if number != index.to_string() => {}
                ("holder", "acquired") => lock.is_held = true,
                ("holder", "told") if lock.is_held => {
                    (lock.is_held, lock.was_told, lock.told_ms) = (false, true, time_ms)
                }
                ("contender", "acquired") => lock.taken_ms = lock.taken_ms.or(Some(time_ms)),
                _ => {}
            }
            lock.had_two_holders |= lock.is_held && lock.taken_ms.is_some();
        }
        lock
    }

    fn describe(&self) -> String {
        match self.taken_ms {
            Some(_) if self.is_held => "taken, and the holder was not told".to_owned(),
            Some(taken_ms) => format!("margin {:+.1} s", (taken_ms - self.told_ms) as f64 / 1000.0),
            None if self.was_told => "told, not taken".to_owned(),
            None => "undisturbed".to_owned(),
        }
    }
}

/// Waits until the leader has expired a silent session with twice the holders' timeout. By then it
/// has also expired every holder that it has not heard of since the cut.
fn outlast_sessions(address: SocketAddr) {
    let (connection, session) = connect(address, None, 2 * SESSION_TIMEOUT_MS).expect("a session");
    assert_eq!(
        ReadSession::from_connection(connection, session)
            .ask(&[request::create_flags("/witness", 1)])[0]
            .0,
        0
    );
    let mut reader = ReadSession::open(address);
    POLL.until("the expiry of a silent session", || !reader.exists("/witness"));
}

fn cut_under_locks(name: &str, (servers, layout, cut): (Servers, Layout, Cut)) {
    let mut network = Network::new(layout.0.len());
    let mut ensemble =
        Ensemble::at(&format!("locks {name}"), &plan(servers, &layout), network.site());
    ensemble.start_led_by(layout.leader());
    if let Some(master) = layout.find(Role::Master) {
        assert_eq!(
            ensemble.monitor(master)["synced_observers"],
            "1",
            "the master feeds the observer"
        );
    }
    let members = ensemble.all_members();
    let quorum: Vec<usize> =
        ensemble.voters().into_iter().filter(|index| !cut.isolated.contains(index)).collect();
    let contenders: Vec<SocketAddr> = quorum.iter().map(|index| ensemble.address(*index)).collect();
    let mut clients = [BackgroundClient::curator_latches, BackgroundClient::kazoo_locks]
        .map(|start| start(SESSION_TIMEOUT_MS, &ensemble.addresses(), &contenders));
    for client in &mut clients {
        client.wait_until("holder of each lock", |lines| {
            members.iter().all(|index| Lock::read(lines, *index).is_held)
        });
    }

    if cut.is_reset {
        network.reset(&cut.links);
        // An idle learner of Java's sends nothing by itself and would take the reset for silence,
        // so each gets a request to forward.
        for address in ensemble.addresses() {
            Connection::open(address).expect("it listens").send(&Connect::default().frame());
        }
    } else {
        network.cut_only(&cut.links);
    }
    for client in &mut clients {
        let is_taken = |lines: &[String]| {
            cut.isolated.iter().all(|index| Lock::read(lines, *index).taken_ms.is_some())
        };
        client.wait_until("new holder of each isolated member's lock", is_taken);
    }
    // An observer that has lost its master may save its sessions or not, so there is no event to
    // wait for.
    let is_stranded =
        |observer: usize| !cut.isolated.contains(&observer) && cut.separates(&layout, observer);
    if layout.find(Role::Master).and(layout.find(Role::Observer)).is_some_and(is_stranded) {
        outlast_sessions(ensemble.address(ensemble.wait_for_leader_among(&quorum)));
    }

    let mut wrong = Vec::new();
    for client in &mut clients {
        let has_one_holder = |lock: Lock| lock.taken_ms.is_none() || !lock.is_held;
        let lines = client.wait_until("notice to each old holder", |lines| {
            members.iter().all(|index| has_one_holder(Lock::read(lines, *index)))
        });
        for &index in &members {
            let lock = Lock::read(&lines, index);
            let is_excused = servers != Servers::Ours && cut.defeats_zookeeper(&layout, index);
            let remark = if lock.had_two_holders && is_excused {
                ", a known fault of ZooKeeper"
            } else {
                ""
            };
            let outcome = format!(
                "{} on server {} ({}): {}{remark}",
                client.name(),
                index + 1,
                layout.name(index),
                lock.describe()
            );
            println!("  {outcome}");
            wrong.extend((lock.had_two_holders && !is_excused).then_some(outcome));
        }
    }
    assert!(wrong.is_empty(), "{name}: these locks had two holders: {wrong:#?}");
}

#[test]
fn a_holder_is_told_before_another_one_acquires() {
    run_fixed_cases("locks", cases(), DEFAULT, cut_under_locks);
}
