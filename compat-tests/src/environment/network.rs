//! A network whose links can be cut. Each member runs in a network namespace behind one router,
//! which drops packets from one member to another, each direction separately. Clients use a link
//! that only [`Network::drop_all_packets`] cuts. Needs root.
//!
//! The router cuts a link by a policy rule of its routing table. `iptables` drops packets at random
//! and rejects them with resets. `emulator` imitates the links between data centres. Neither needs
//! netem, which not every kernel has.

mod emulator;
mod links;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use oxkeeper_testkit::seed;

use self::emulator::Emulator;
use self::links::Links;
pub use self::links::{Bottleneck, Link};
use crate::servers::ensemble::MemberHosts;

/// Second octets of the subnets of 10.0.0.0/8 that networks use.
const NETS: Range<u8> = 128..228;

/// The namespaces and links; dropping the value removes them.
pub struct Network {
    /// Second octet of all addresses, and part of all names.
    net: u8,
    members: usize,
    cut: BTreeSet<(usize, usize)>,
    slow: BTreeSet<usize>,
    /// Whether the router has rules of `iptables`.
    is_filtering: bool,
    emulator: Option<Emulator>,
}

/// Runs a command to its end and returns its output.
///
/// # Panics
/// If it fails.
fn run(arguments: &[&str]) -> String {
    let output = Command::new(arguments[0])
        .args(&arguments[1..])
        .output()
        .unwrap_or_else(|error| panic!("{arguments:?}: {error}"));
    assert!(
        output.status.success(),
        "{arguments:?}: {} (root is needed)",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn ip(line: &str) {
    let words: Vec<&str> = std::iter::once("ip").chain(line.split(' ')).collect();
    run(&words);
}

fn router_of(net: u8) -> String {
    format!("ox{net}r")
}

/// Reserves the first free subnet by creating its router's namespace, which only one caller can do.
/// A subnet is not free if the machine uses it, or if a killed test has left its network behind.
fn reserve(nets: impl Iterator<Item = u8>) -> u8 {
    let mut refusal = "the machine has routes into all".to_owned();
    for net in nets {
        if run(&["ip", "route", "show", "root", &format!("10.{net}.0.0/16")]).is_empty() {
            let added = Command::new("ip").args(["netns", "add", &router_of(net)]).output();
            let added = added.expect("ip has just run");
            if added.status.success() {
                return net;
            }
            refusal = String::from_utf8_lossy(&added.stderr).trim().to_owned();
        }
    }
    panic!("no subnet is free: {refusal} (root is needed)");
}

impl Network {
    /// # Panics
    /// Without root.
    pub fn new(members: usize) -> Network {
        // Each search begins elsewhere, so that the last connections of one test do not reach the
        // members of the next.
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let first = (std::process::id() + NEXT.fetch_add(1, Ordering::Relaxed)) as usize;
        Network::in_one_of(NETS.cycle().skip(first % NETS.len()).take(NETS.len()), members)
    }

    fn in_one_of(nets: impl Iterator<Item = u8>, members: usize) -> Network {
        let net = reserve(nets);
        let network = Network {
            net,
            members,
            cut: BTreeSet::new(),
            slow: BTreeSet::new(),
            is_filtering: false,
            emulator: None,
        };
        let router = network.router();
        ip(&format!("-n {router} link set lo up"));
        run(&[
            "ip",
            "netns",
            "exec",
            &router,
            "sh",
            "-c",
            "echo 1 > /proc/sys/net/ipv4/ip_forward",
        ]);
        // The link for clients. Device names are limited to 15 characters.
        let outside = format!("ox{net}out");
        ip(&format!("link add {outside} type veth peer name out netns {router}"));
        ip(&format!("addr add 10.{net}.0.1/24 dev {outside}"));
        ip(&format!("link set {outside} up"));
        ip(&format!("-n {router} addr add 10.{net}.0.2/24 dev out"));
        ip(&format!("-n {router} link set out up"));
        ip(&format!("route add 10.{net}.0.0/16 via 10.{net}.0.2"));
        for index in 0..members {
            let space = network.namespace(index);
            let port = index + 1;
            ip(&format!("netns add {space}"));
            ip(&format!("-n {router} link add to{port} type veth peer name eth0 netns {space}"));
            ip(&format!("-n {router} addr add 10.{net}.{port}.1/24 dev to{port}"));
            ip(&format!("-n {router} link set to{port} up"));
            ip(&format!("-n {space} addr add {}/24 dev eth0", network.host(index)));
            ip(&format!("-n {space} link set eth0 up"));
            ip(&format!("-n {space} link set lo up"));
            ip(&format!("-n {space} route add default via 10.{net}.{port}.1"));
        }
        network
    }

    fn router(&self) -> String {
        router_of(self.net)
    }

    fn namespace(&self, index: usize) -> String {
        format!("ox{}m{}", self.net, index + 1)
    }

    fn host(&self, index: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, self.net, index as u8 + 1, 2)
    }

    /// Addresses and namespaces of the members.
    pub fn site(&self) -> MemberHosts {
        let members = 0..self.members;
        MemberHosts {
            hosts: members.clone().map(|index| self.host(index)).collect(),
            namespaces: members.map(|index| Some(self.namespace(index))).collect(),
        }
    }

    /// All links between members, one for each direction.
    pub fn links(members: usize) -> Vec<(usize, usize)> {
        (0..members)
            .flat_map(|from| (0..members).filter(move |to| *to != from).map(move |to| (from, to)))
            .collect()
    }

    /// Cuts these links and restores all others.
    pub fn set_blocked_links(&mut self, wanted: &BTreeSet<(usize, usize)>) {
        for link in Network::links(self.members) {
            match (self.cut.contains(&link), wanted.contains(&link)) {
                (false, true) => self.rule("add", link),
                (true, false) => self.rule("del", link),
                _ => {}
            }
        }
        self.cut = wanted.clone();
    }

    /// Drops this percentage of the packets between members, in each direction.
    ///
    /// # Panics
    /// If it drops packets already.
    pub fn set_packet_loss(&mut self, percent: u32) {
        assert!(!self.is_filtering, "it drops packets");
        let clients = format!("10.{}.0.0/24", self.net);
        let chance = format!("-m statistic --mode random --probability 0.{percent:02}");
        self.filter(&format!("-A FORWARD ! -s {clients} ! -d {clients} {chance} -j DROP"));
    }

    /// Answers every packet on these links with a reset, as a firewall that rejects does. A member
    /// learns of it when it next sends.
    pub fn reset(&mut self, links: &BTreeSet<(usize, usize)>) {
        for &(from, to) in links {
            self.filter(&format!(
                "-A FORWARD -s {} -d {} -p tcp -j REJECT --reject-with tcp-reset",
                self.host(from),
                self.host(to)
            ));
        }
    }

    /// Drops all packets from and to this member, including those of clients.
    pub fn drop_all_packets(&mut self, index: usize) {
        self.filter(&format!("-A FORWARD -s {} -j DROP", self.host(index)));
        self.filter(&format!("-A FORWARD -d {} -j DROP", self.host(index)));
    }

    /// Drops all packets from and to one port of this member.
    pub fn block_port(&mut self, index: usize, port: u16) {
        self.filter(&format!("-A FORWARD -s {} -p tcp --sport {port} -j DROP", self.host(index)));
        self.filter(&format!("-A FORWARD -d {} -p tcp --dport {port} -j DROP", self.host(index)));
    }

    /// Drops the packets that this member sends to one port of the other members.
    pub fn block_port_from(&mut self, index: usize, port: u16) {
        self.filter(&format!("-A FORWARD -s {} -p tcp --dport {port} -j DROP", self.host(index)));
    }

    /// Drops the packets that close connections to a port of this member, so that they stay open
    /// there, as if the clients' hosts had failed.
    pub fn drop_closes(&mut self, index: usize, port: u16) {
        let host = self.host(index);
        for flag in ["FIN", "RST"] {
            self.filter(&format!(
                "-A FORWARD -d {host} -p tcp --dport {port} --tcp-flags {flag} {flag} -j DROP"
            ));
        }
    }

    /// Drops the packets of the connections that are now open to a port of this member, as a
    /// firewall does that has forgotten them. Other connections and later ones work. Returns the
    /// number of stalled connections.
    pub fn stall_connections(&mut self, index: usize, port: u16) -> usize {
        self.stall(&format!("10.{}.0.0/16", self.net), index, port)
    }

    /// As [`Network::stall_connections`], for those that the member `from` has opened.
    pub fn stall_connections_between(&mut self, from: usize, index: usize, port: u16) -> usize {
        self.stall(&self.host(from).to_string(), index, port)
    }

    fn stall(&mut self, peers: &str, index: usize, port: u16) -> usize {
        let open = run(&[
            "ss",
            "-N",
            &self.namespace(index),
            "-Htn",
            "state",
            "established",
            "sport",
            "=",
            &format!(":{port}"),
            "dst",
            peers,
        ]);
        for line in open.lines() {
            let (_, peer_port) =
                line.trim_end().rsplit_once(':').expect("the peer's address ends the line");
            self.filter(&format!("-A FORWARD -p tcp --sport {port} --dport {peer_port} -j DROP"));
            self.filter(&format!("-A FORWARD -p tcp --sport {peer_port} --dport {port} -j DROP"));
        }
        open.lines().count()
    }

    /// Gives all links between members this round trip, for the life of the network.
    ///
    /// # Panics
    /// As [`Network::emulate`].
    pub fn set_round_trip(&mut self, round_trip_ms: u64) {
        self.emulate(|_, _, link| link.delay = Duration::from_millis(round_trip_ms) / 2);
    }

    /// Changes the link from each member to each other one. From the first call on, all packets
    /// between members pass through the emulator. [`Network::heal`] does not undo the changes.
    ///
    /// # Panics
    /// If the kernel has no TUN devices.
    pub fn emulate(&mut self, change: impl Fn(usize, usize, &mut Link)) {
        let emulator = self.emulator.take().unwrap_or_else(|| self.start_emulator());
        self.emulator.insert(emulator).update(change);
    }

    fn emulator_device(&self) -> String {
        format!("ox{}wan", self.net)
    }

    fn start_emulator(&self) -> Emulator {
        let router = self.router();
        let device = self.emulator_device();
        let pairs = Network::links(self.members);
        let emulator = Emulator::start(&device, Links::new(&pairs, seed()))
            .expect("a TUN device, which needs /dev/net/tun");
        ip(&format!("link set {device} netns {router}"));
        ip(&format!("-n {router} link set {device} txqueuelen 10000 up"));
        // Delayed packets come in through another device than the one that leads to their source.
        run(&[
            "ip",
            "netns",
            "exec",
            &router,
            "sh",
            "-c",
            "echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter",
        ]);
        ip(&format!("-n {router} route add default dev {device} table 100"));
        for (from, to) in pairs {
            ip(&format!("-n {router} rule add iif to{} to {} lookup 100", from + 1, self.host(to)));
        }
        emulator
    }

    /// Makes the members' new connections use CUBIC, Linux's default, whatever the host uses.
    /// Throughput under loss depends on it.
    pub fn use_cubic(&self) {
        for index in 0..self.members {
            let space = self.namespace(index);
            let gateway = format!("10.{}.{}.1", self.net, index + 1);
            ip(&format!("-n {space} route replace default via {gateway} congctl cubic"));
        }
    }

    /// Starts the emulator, and keeps TCP from adding round trips to new connections: they have no
    /// slow start, and do not take a sudden delay for loss. Large packets save the emulator's CPU
    /// time.
    pub fn disable_slow_start(&mut self) {
        const MTU: usize = 60_000;
        const SETTINGS: &str = "cd /proc/sys/net/ipv4 && echo 0 > tcp_early_retrans && \
                                echo 4096 8388608 8388608 | tee tcp_rmem tcp_wmem";

        self.emulate(|_, _, _| {});
        let router = self.router();
        ip(&format!("-n {router} link set {} mtu {MTU}", self.emulator_device()));

        for index in 0..self.members {
            let space = self.namespace(index);
            let port = index + 1;
            ip(&format!("-n {router} link set to{port} mtu {MTU}"));
            ip(&format!("-n {space} link set eth0 mtu {MTU}"));
            ip(&format!(
                "-n {space} route replace default via 10.{}.{port}.1 congctl cubic initcwnd 4000 \
                 initrwnd 4000 rto_min 900ms",
                self.net
            ));
            run(&["ip", "netns", "exec", &space, "sh", "-c", SETTINGS]);
        }
    }

    /// Limits the rate at which each member sends, for the life of the network.
    pub fn set_bandwidth(&self, megabits_per_second: u32) {
        for space in (0..self.members).map(|index| self.namespace(index)) {
            let line = format!(
                "tc -n {space} qdisc add dev eth0 root tbf rate {megabits_per_second}mbit burst \
                 32kb latency 100ms"
            );
            run(&line.split(' ').collect::<Vec<_>>());
        }
    }

    fn filter(&mut self, line: &str) {
        self.is_filtering = true;
        let router = self.router();
        run(&["ip", "netns", "exec", &router, "iptables"]
            .into_iter()
            .chain(line.split(' '))
            .collect::<Vec<_>>());
    }

    /// Restores all links, their speed and all packets.
    pub fn heal(&mut self) {
        self.set_blocked_links(&BTreeSet::new());
        if self.is_filtering {
            self.filter("-F FORWARD");
            self.is_filtering = false;
        }
        for index in std::mem::take(&mut self.slow) {
            run(&[
                "tc",
                "-n",
                &self.router(),
                "qdisc",
                "del",
                "dev",
                &format!("to{}", index + 1),
                "root",
            ]);
        }
    }

    fn rule(&self, what: &str, (from, to): (usize, usize)) {
        ip(&format!(
            "-n {} rule {what} from {} to {} blackhole",
            self.router(),
            self.host(from),
            self.host(to)
        ));
    }

    /// Delays and drops packets to this member (netem), or limits their rate where the kernel has
    /// no netem. Returns which one it was.
    ///
    /// # Panics
    /// If the kernel has neither.
    pub fn slow_down(&mut self, index: usize) -> &'static str {
        let router = self.router();
        let device = format!("to{}", index + 1);
        let begin = ["-n", &router, "qdisc", "replace", "dev", &device, "root"];
        let try_to = |what: &[&str]| {
            Command::new("tc")
                .args(begin)
                .args(what)
                .output()
                .is_ok_and(|output| output.status.success())
        };
        self.slow.insert(index);
        if try_to(&["netem", "delay", "40ms", "30ms", "loss", "2%"]) {
            return "netem";
        }
        assert!(
            try_to(&["tbf", "rate", "400kbit", "burst", "3000", "latency", "300ms"]),
            "tc: neither netem nor tbf"
        );
        "tbf"
    }

    /// All sets of more than half of the members in which everyone reaches everyone else.
    pub fn majorities(members: usize, cut: &BTreeSet<(usize, usize)>) -> Vec<Vec<usize>> {
        let sets = (0..1u32 << members).map(|bits| {
            (0..members).filter(|index| bits & (1 << index) != 0).collect::<Vec<usize>>()
        });
        let is_whole = |set: &Vec<usize>| {
            set.len() > members / 2
                && set.iter().all(|one| {
                    set.iter().all(|other| one == other || !cut.contains(&(*one, *other)))
                })
        };
        sets.filter(is_whole).collect()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Errors are ignored, since a panic here would hide the first failure. The router's
        // namespace goes last: from then on, the names may belong to another test.
        let _ = Command::new("ip").args(["link", "del", &format!("ox{}out", self.net)]).output();
        if self.emulator.is_some() {
            let device = self.emulator_device();
            let _ =
                Command::new("ip").args(["-n", &self.router(), "link", "del", &device]).output();
        }
        for name in (0..self.members).map(|index| self.namespace(index)).chain([self.router()]) {
            let _ = Command::new("ip").args(["netns", "del", &name]).output();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{NETS, Network, ip, reserve, router_of};

    #[test]
    fn a_subnet_in_use_is_skipped() {
        let live = Network::new(1);
        // It has no route yet, like a network that another process is just building.
        let reserved = reserve(NETS);
        let other = Network::in_one_of([live.net, reserved].into_iter().chain(NETS), 1);
        ip(&format!("netns del {}", router_of(reserved)));
        assert!(![live.net, reserved].contains(&other.net));
        drop(other);
        ip(&format!("link show ox{}out", live.net));
    }

    #[test]
    fn a_majority_needs_links_in_both_directions() {
        assert_eq!(Network::links(3).len(), 6);
        let cut = |lines: &[(usize, usize)]| lines.iter().copied().collect::<BTreeSet<_>>();
        assert_eq!(Network::majorities(3, &cut(&[])).len(), 4);
        assert_eq!(Network::majorities(3, &cut(&[(0, 1)])), [vec![0, 2], vec![1, 2]]);
        assert_eq!(Network::majorities(3, &cut(&[(0, 1), (2, 0)])), [vec![1, 2]]);
        assert!(Network::majorities(3, &cut(&[(0, 1), (2, 0), (1, 2)])).is_empty());
        let masks = 0..64u32;
        let with_majority = masks.filter(|mask| {
            let cut = Network::links(3)
                .into_iter()
                .enumerate()
                .filter(|(at, _)| mask & (1 << at) != 0)
                .map(|(_, line)| line)
                .collect();
            !Network::majorities(3, &cut).is_empty()
        });
        assert_eq!(with_majority.count(), 37);
    }
}
