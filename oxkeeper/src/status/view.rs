//! One server's view of its ensemble (role, id, leader and members), for split-brain detection.
//! Oxkeeper reports all of it in `hlth`. ZooKeeper needs extra queries for its id and members, and
//! its followers never report their leader.

use crate::ensemble::probe;
use oxkeeper_admin_api::health::{self, Health};
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_cli::servers::srvr::Srvr;
use oxkeeper_driver::Security;
use oxkeeper_monitor::health::Kind;
use oxkeeper_zab::Member;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

/// The role of a server, as far as a split brain is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Standalone,
    Leader,
    /// A follower or an observer, with the id of its leader if it reports it.
    Learner(Option<i64>),
}

/// A `server.N` line.
#[derive(Clone, Debug)]
pub(super) struct ServerLine {
    pub host: String,
    pub quorum_port: u16,
    /// The line's plaintext address, or its TLS address if this process uses TLS.
    pub client: Option<Address>,
    /// Whether the member has to be asked with TLS, so that adding a plaintext port is no remedy.
    pub needs_tls: bool,
    /// Whether the server that has this line is in contact with the member.
    pub is_up: bool,
}

/// One serving server.
#[derive(Clone, Debug)]
pub(super) struct ServerView {
    /// Where it was queried.
    pub address: Address,
    pub role: Role,
    /// Whether its zxid has an epoch above 0, which suggests that its data comes from an ensemble.
    pub has_epoch: bool,
    /// Whether it reports that it runs standalone on a member's data directory.
    pub has_member_files: bool,
    /// Its server id, if it reports it.
    pub id: Option<i64>,
    /// Its members by id; empty if it does not report them.
    pub members: BTreeMap<i64, ServerLine>,
}

impl ServerView {
    /// Reads the answers to `srvr` and `hlth`. `None` if the server has no leader, since it then
    /// acknowledges no write.
    pub(super) fn new(address: &Address, srvr: &str, hlth: Option<&str>) -> Option<Self> {
        let health: Health = hlth.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let (id, members) = members_in_health(&health);
        let mut findings = health.findings.iter();
        let leader = health.leader;
        let role = match Srvr(srvr).mode()? {
            "standalone" => Role::Standalone,
            "leader" => Role::Leader,
            "follower" => Role::Learner(leader),
            // An observer names the follower that feeds it, if `observerMasterPort` is set.
            "observer" => Role::Learner(None),
            _ => return None,
        };

        Some(Self {
            address: address.clone(),
            role,
            has_epoch: Srvr(srvr).zxid().is_some_and(|zxid| zxid.epoch() > 0),
            has_member_files: findings.any(|finding| finding.kind == Kind::MemberFiles.name()),
            id,
            members,
        })
    }

    /// Asks a ZooKeeper member for its id and its members.
    pub(super) fn query_members(&mut self, timeout: Duration) {
        if self.role == Role::Standalone || !self.members.is_empty() {
            return;
        }
        let ((id, members), _) = query_members(&self.address, timeout);
        self.id = id;
        self.members = members;
    }

    /// Returns the address for messages.
    pub(super) fn name(&self) -> String {
        self.address.to_string()
    }
}

/// The id of a server and its members, as far as it reports them.
pub(super) type Membership = (Option<i64>, BTreeMap<i64, ServerLine>);

/// Reads the answer to `hlth`, which has the members even without a leader.
pub(super) fn members_in_health(health: &Health) -> Membership {
    let listed = || health.members.iter();
    let id = listed().find(|it| it.is_self).map(|it| it.sid);
    (id, listed().filter_map(listed_in_health).collect())
}

/// Asks a server that does not answer `hlth`. Also returns why its members are unknown, if they are.
pub(super) fn query_members(server: &Address, timeout: Duration) -> (Membership, Option<String>) {
    let (conf, config) = probe::fetch_configuration(&Endpoint::new(server.clone()), timeout);
    let id = conf.get("serverId").and_then(|id| id.parse().ok());
    let members = config.iter().flat_map(|config| &config.members);
    let members = members.filter_map(|(sid, it)| Some((sid.0, listed_in_config(it)?))).collect();
    ((id, members), config.err())
}

fn listed_in_health(member: &health::Member) -> Option<(i64, ServerLine)> {
    let Address { host, port: quorum_port } = Address::parse(&member.address).ok()?;
    let client = if uses_plaintext() { &member.client } else { &member.secure_client };
    let client = Address::parse(client).ok();
    let needs_tls = !uses_plaintext() || client.is_none() && !member.secure_client.is_empty();
    let is_up = member.state == "up" || (member.state == "unknown" && member.is_connected);
    Some((member.sid, ServerLine { host, quorum_port, client, needs_tls, is_up }))
}

fn listed_in_config(member: &Member) -> Option<ServerLine> {
    let address = member.addresses.first()?;
    let client =
        if uses_plaintext() { member.client.as_ref() } else { member.secure_client.as_ref() };
    Some(ServerLine {
        host: address.host.clone(),
        quorum_port: address.quorum_port,
        client: client.map(|client| Address::new(&client.host, client.port)),
        needs_tls: !uses_plaintext() || client.is_none() && member.secure_client.is_some(),
        is_up: false,
    })
}

/// Whether servers are asked on their plaintext ports.
fn uses_plaintext() -> bool {
    !Security::of_process().has_tls()
}

/// Returns the addresses of a host. A network address of this machine also counts as 127.0.0.1, so
/// that a server which is asked as `localhost` is recognised under its name.
pub(super) fn resolve(host: &str) -> Vec<IpAddr> {
    let found = (host, 0).to_socket_addrs().into_iter().flatten();
    let mut addresses: Vec<IpAddr> = found.map(|address| address.ip().to_canonical()).collect();
    if addresses.iter().any(|ip| !ip.is_loopback() && !ip.is_unspecified() && is_local(*ip)) {
        addresses.push(Ipv4Addr::LOCALHOST.into());
    }
    addresses
}

/// Whether an address belongs to this machine, which is the case if the kernel chooses it as the
/// source address for reaching it. Connecting a UDP socket sends nothing, so the port is arbitrary.
fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((if ip.is_ipv4() { "0.0.0.0" } else { "::" }, 0))
        .and_then(|socket| socket.connect((ip, 9)).and_then(|()| socket.local_addr()))
        .is_ok_and(|source| source.ip() == ip)
}
