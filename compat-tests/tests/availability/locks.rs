//! A lock never has two holders. A Curator `LeaderLatch` and a kazoo `Lock` are held through each
//! member, and contenders wait for them on the side that keeps the quorum. Then the members are
//! partitioned, while every client still reaches its member. Each holder must be notified before
//! its contender acquires the lock.
//!
//! Only the order of events is asserted; the margin between them is printed. The namespaces need
//! root.

mod single_holder_in_every_partition;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, Connection};
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, POLL, Plan};
use oxkeeper_compat_tests::servers::subject::Subject;

use Partition::{Isolated, Minority, Uplink};
use Role::{Follower, Leader, Master, Observer};

/// The shortest timeout that the sample configuration allows.
const SESSION_TIMEOUT_MS: i32 = 4000;

/// The servers of an ensemble. Only `AllOxkeeper` has leases; the others must be as safe as
/// ZooKeeper.
#[derive(Clone, Copy, PartialEq)]
enum Servers {
    AllOxkeeper,
    AllJava,
    OneJavaFollower,
    OneJavaLeader,
    OneJavaObserver,
    LeasesDisabled,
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
struct Layout(&'static [Role]);

const THREE_VOTERS: Layout = Layout(&[Follower, Follower, Leader]);
const THREE_WITH_OBSERVER: Layout = Layout(&[Follower, Follower, Leader, Observer]);
const THREE_WITH_OBSERVER_MASTER: Layout = Layout(&[Master, Follower, Leader, Observer]);
const FIVE_VOTERS: Layout = Layout(&[Follower, Follower, Follower, Follower, Leader]);
const FIVE_WITH_OBSERVER: Layout =
    Layout(&[Follower, Follower, Follower, Follower, Leader, Observer]);
const FIVE_WITH_OBSERVER_MASTER: Layout =
    Layout(&[Master, Follower, Follower, Follower, Leader, Observer]);

impl Layout {
    fn find(&self, role: Role) -> Option<usize> {
        self.0.iter().position(|other| *other == role)
    }

    /// Returns a different member for each role, the lowest indexes first.
    fn select(&self, roles: &[Role]) -> Vec<usize> {
        let mut members = Vec::new();
        for role in roles {
            let is_next = |index: &usize| self.0[*index] == *role && !members.contains(index);
            let member = (0..self.0.len()).find(is_next).expect("a member with this role");
            members.push(member);
        }
        members
    }

    /// The leader is the last voter.
    fn leader(&self) -> usize {
        self.find(Leader).expect("a leader")
    }

    /// The member that a learner gets its transactions from.
    fn upstream(&self, index: usize) -> Option<usize> {
        match self.0[index] {
            Leader => None,
            Observer => self.find(Master).or(Some(self.leader())),
            Master | Follower => Some(self.leader()),
        }
    }

    fn name(&self, index: usize) -> &'static str {
        match self.0[index] {
            Master => "master",
            Follower => "follower",
            Leader => "leader",
            Observer => "observer",
        }
    }
}

/// Which links fail. Followers are interchangeable, so roles identify the members.
enum Partition {
    /// These members reach only each other.
    Minority(&'static [Role]),
    /// These members reach no other member, so they cannot notify each other that they gave up.
    Isolated(&'static [Role]),
    /// This learner loses only the link to its leader or observer master.
    Uplink(Role),
}

/// How the links fail. Directions are relative to the partitioned members.
#[derive(PartialEq)]
enum Fault {
    DropAll,
    DropOutbound,
    DropInbound,
    Reset,
}

/// A partition and a fault, applied to a layout.
struct Cut {
    /// The links that fail, by direction.
    links: BTreeSet<(usize, usize)>,
    is_reset: bool,
    /// The members that cannot reach a leader with a quorum any more, so that their clients'
    /// sessions must end.
    isolated: Vec<usize>,
}

impl Cut {
    fn new(layout: &Layout, partition: Partition, fault: Fault) -> Cut {
        let members = match partition {
            Minority(roles) | Isolated(roles) => layout.select(roles),
            Uplink(role) => layout.select(&[role]),
        };
        let is_unreachable = |from: usize, to: usize| match partition {
            Minority(_) => !members.contains(&to),
            Isolated(_) => true,
            Uplink(_) => layout.upstream(from) == Some(to),
        };
        let mut links = BTreeSet::new();
        for (from, to) in Network::links(layout.0.len()) {
            if members.contains(&from) && is_unreachable(from, to) {
                if fault != Fault::DropInbound {
                    links.insert((from, to));
                }
                if fault != Fault::DropOutbound {
                    links.insert((to, from));
                }
            }
        }
        // An observer that loses only its master may find another way to the leader.
        let may_reconnect = matches!(partition, Uplink(Observer)) && layout.find(Master).is_some();
        let isolated = if may_reconnect { Vec::new() } else { members };
        Cut { links, is_reset: fault == Fault::Reset, isolated }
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
    fn is_unsafe_in_zookeeper(&self, layout: &Layout, index: usize) -> bool {
        !self.is_reset && !self.isolated.contains(&layout.leader()) && self.separates(layout, index)
    }
}

fn plan(servers: Servers, layout: &Layout) -> Plan {
    let leader = layout.leader();
    let mut subjects = vec![Subject::Oxkeeper; layout.0.len()];
    match servers {
        Servers::AllJava => subjects.fill(Subject::Java39),
        // Cuts take the first followers, so the last one stays with the quorum.
        Servers::OneJavaFollower => subjects[leader - 1] = Subject::Java39,
        Servers::OneJavaLeader => subjects[leader] = Subject::Java39,
        Servers::OneJavaObserver => subjects[leader + 1] = Subject::Java39,
        Servers::AllOxkeeper | Servers::LeasesDisabled => {}
    }
    let mut plan = Plan::new(&subjects[..=leader], &subjects[leader + 1..])
        .with_sample_config_timeouts()
        .line("forceSync", "no");
    if servers == Servers::LeasesDisabled {
        plan = plan.line("oxkeeper.leaderSilenceMs", "0");
    }
    if let Some(master) = layout.find(Master) {
        plan = plan.member_line(master, "observerMasterPort", "2191").member_line(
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
    was_notified: bool,
    /// When the holder last stopped using the lock.
    notified_ms: i64,
    /// When the contender acquired it.
    acquired_ms: Option<i64>,
    had_two_holders: bool,
}

impl Lock {
    fn read(lines: &[String], index: usize) -> Lock {
        let mut lock = Lock::default();
        for line in lines {
            let [time_ms, number, party, event] = line.split(' ').collect::<Vec<_>>()[..] else {
                continue;
            };
            let time_ms = time_ms.parse().expect("a time");
            match (party, event) {
                _ if number != index.to_string() => {}
                ("holder", "acquired") => lock.is_held = true,
                ("holder", "told") if lock.is_held => {
                    lock.is_held = false;
                    lock.was_notified = true;
                    lock.notified_ms = time_ms;
                }
                ("contender", "acquired") => lock.acquired_ms = lock.acquired_ms.or(Some(time_ms)),
                _ => {}
            }
            lock.had_two_holders |= lock.is_held && lock.acquired_ms.is_some();
        }
        lock
    }

    fn describe(&self) -> String {
        match self.acquired_ms {
            Some(_) if self.is_held => "taken, and the holder was not notified".to_owned(),
            Some(acquired_ms) => {
                format!("margin {:+.1} s", (acquired_ms - self.notified_ms) as f64 / 1000.0)
            }
            None if self.was_notified => "notified, not taken".to_owned(),
            None => "undisturbed".to_owned(),
        }
    }
}

/// Waits until the leader has expired a silent session with twice the holders' timeout. By then it
/// has also expired every holder that it has not heard of since the cut.
fn wait_for_session_expiry(address: SocketAddr) {
    Client::with_session_timeout(address, 2 * SESSION_TIMEOUT_MS)
        .call_ok(&request::create_flags("/witness", 1));
    let mut reader = Client::connect(address);
    POLL.until("the expiry of a silent session", || !reader.exists("/witness"));
}

fn cut_under_locks(
    name: &str,
    servers: Servers,
    layout: Layout,
    partition: Partition,
    fault: Fault,
) {
    let cut = Cut::new(&layout, partition, fault);
    let mut network = Network::new(layout.0.len());
    let mut ensemble = Ensemble::at(name, &plan(servers, &layout), network.site());
    ensemble.start_with_leader(layout.leader());
    if let Some(master) = layout.find(Master) {
        assert_eq!(ensemble.mntr(master)["synced_observers"], "1", "the master feeds the observer");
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
            Connection::open(address).expect("it listens").send(&ConnectRequest::default().frame());
        }
    } else {
        network.set_blocked_links(&cut.links);
    }
    for client in &mut clients {
        let is_taken = |lines: &[String]| {
            cut.isolated.iter().all(|index| Lock::read(lines, *index).acquired_ms.is_some())
        };
        client.wait_until("new holder of each isolated member's lock", is_taken);
    }
    // An observer that has lost its master may save its sessions or not, so there is no event to
    // wait for.
    let is_stranded =
        |observer: usize| !cut.isolated.contains(&observer) && cut.separates(&layout, observer);
    if layout.find(Master).and(layout.find(Observer)).is_some_and(is_stranded) {
        wait_for_session_expiry(ensemble.address(ensemble.wait_for_leader_among(&quorum)));
    }

    let mut violations = Vec::new();
    for client in &mut clients {
        let has_one_holder = |lock: Lock| lock.acquired_ms.is_none() || !lock.is_held;
        let lines = client.wait_until("notice to each old holder", |lines| {
            members.iter().all(|index| has_one_holder(Lock::read(lines, *index)))
        });
        for &index in &members {
            let lock = Lock::read(&lines, index);
            let is_known_fault =
                servers != Servers::AllOxkeeper && cut.is_unsafe_in_zookeeper(&layout, index);
            let remark = if lock.had_two_holders && is_known_fault {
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
            violations.extend((lock.had_two_holders && !is_known_fault).then_some(outcome));
        }
    }
    assert!(violations.is_empty(), "{name}: these locks had two holders: {violations:#?}");
}

cases!(
    a_lock_never_has_two_holders,
    cut_under_locks,
    [
        leader_and_follower_isolated(
            Servers::AllOxkeeper,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::DropAll
        ),
        follower_partitioned(
            Servers::AllOxkeeper,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::DropAll
        ),
        leader_and_observer_reset(
            Servers::AllOxkeeper,
            THREE_WITH_OBSERVER,
            Isolated(&[Leader, Observer]),
            Fault::Reset
        ),
        observer_and_its_master_partitioned(
            Servers::AllOxkeeper,
            THREE_WITH_OBSERVER_MASTER,
            Minority(&[Master, Observer]),
            Fault::DropAll
        ),
        all_java39_leader_partitioned(
            Servers::AllJava,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_partitioned_with_one_java39_follower(
            Servers::OneJavaFollower,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_reset_with_one_java39_follower(
            Servers::OneJavaFollower,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        follower_partitioned_with_one_java39_follower(
            Servers::OneJavaFollower,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        follower_reset_with_one_java39_follower(
            Servers::OneJavaFollower,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_isolated_with_one_java39_follower(
            Servers::OneJavaFollower,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_reset_with_one_java39_follower(
            Servers::OneJavaFollower,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_partitioned_with_one_java39_leader(
            Servers::OneJavaLeader,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_reset_with_one_java39_leader(
            Servers::OneJavaLeader,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        follower_partitioned_with_one_java39_leader(
            Servers::OneJavaLeader,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        follower_reset_with_one_java39_leader(
            Servers::OneJavaLeader,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_isolated_with_one_java39_leader(
            Servers::OneJavaLeader,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_reset_with_one_java39_leader(
            Servers::OneJavaLeader,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_partitioned_with_leases_disabled(
            Servers::LeasesDisabled,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_reset_with_leases_disabled(
            Servers::LeasesDisabled,
            THREE_VOTERS,
            Minority(&[Leader]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        follower_partitioned_with_leases_disabled(
            Servers::LeasesDisabled,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        follower_reset_with_leases_disabled(
            Servers::LeasesDisabled,
            THREE_VOTERS,
            Minority(&[Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_isolated_with_leases_disabled(
            Servers::LeasesDisabled,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_and_follower_reset_with_leases_disabled(
            Servers::LeasesDisabled,
            FIVE_VOTERS,
            Isolated(&[Leader, Follower]),
            Fault::Reset
        ),
        #[ignore = "part of the release check"]
        leader_and_observer_isolated_with_one_java39_observer(
            Servers::OneJavaObserver,
            THREE_WITH_OBSERVER,
            Isolated(&[Leader, Observer]),
            Fault::DropAll
        ),
        #[ignore = "part of the release check"]
        leader_and_observer_reset_with_one_java39_observer(
            Servers::OneJavaObserver,
            THREE_WITH_OBSERVER,
            Isolated(&[Leader, Observer]),
            Fault::Reset
        ),
    ]
);
