//! Detects two running servers with the same id, and refuses the one at an unlisted address.
//!
//! A *claim* is the id and the hosts that a server announces when it connects. A claim from another
//! address than the listed one proves nothing: the member may be behind NAT, or may have moved while
//! its old connection still looks open. So it takes the election connection like any other. Only if
//! the displaced server claims the id again, while the other has not disconnected, are both alive.

use crate::socket::names;
use oxkeeper_monitor::health::DuplicateId;
use oxkeeper_zab::{HostPort, Sid};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The limit on the refused servers of one id. A new one replaces the oldest.
const MAX_REFUSED: usize = 8;

/// The claims to the members' ids.
#[derive(Default)]
pub(crate) struct Claims(BTreeMap<Sid, Contest>);

/// The claims to one id.
#[derive(Default)]
struct Contest {
    /// The addresses in the `server.N` line.
    listed: Vec<HostPort>,
    /// The last claim, until its connection breaks.
    holder: Option<Claim>,
    /// The claim that `holder` has replaced.
    displaced: Option<Claim>,
    /// From where the server that announces the listed address has last connected.
    member_source: Option<IpAddr>,
    /// Each with the time of its last attempt.
    refused: Vec<(Claim, u64)>,
}

#[derive(Clone)]
pub(super) struct Claim {
    pub announced: Vec<HostPort>,
    /// The address of the connection; `None` if this server has opened it.
    pub source: Option<IpAddr>,
}

impl Claims {
    /// Adopts the members' election addresses. A changed line ends the refusals for its id.
    pub(super) fn set_members(&mut self, members: &BTreeMap<Sid, Vec<HostPort>>) {
        self.0.retain(|sid, contest| members.get(sid) == Some(&contest.listed));
        for (sid, listed) in members {
            self.0.entry(*sid).or_default().listed = listed.clone();
        }
    }

    /// Records a claim. Returns false if its connection must be dropped.
    pub(super) fn admit(&mut self, sid: Sid, claim: Claim, now_ms: u64) -> bool {
        self.0.get_mut(&sid).is_none_or(|contest| contest.admit(claim, now_ms))
    }

    /// Records the claim on a connection that this server has opened, if it is the listed one. The
    /// addresses come from a notification, which may be outdated, so they never cause a refusal of
    /// their own sender.
    pub(super) fn confirm_member(&mut self, sid: Sid, announced: Vec<HostPort>, now_ms: u64) {
        let claim = Claim { announced, source: None };
        if let Some(contest) = self.0.get_mut(&sid).filter(|it| claim.is_at(&it.listed)) {
            contest.admit(claim, now_ms);
        }
    }

    /// Records that the election connection with a server has broken.
    pub(super) fn release(&mut self, sid: Sid) {
        if let Some(contest) = self.0.get_mut(&sid) {
            contest.holder = None;
            contest.displaced = None;
        }
    }

    /// Returns whether a server that announces these addresses is refused.
    pub(super) fn refuses(&self, sid: Sid, announced: &[HostPort]) -> bool {
        let refused = self.0.get(&sid).map_or(&[][..], |contest| &contest.refused);
        refused.iter().any(|(claim, _)| claim.announced == announced)
    }

    /// Returns whether a quorum connection from `source`, which announces no address, is that of a
    /// refused server. NAT or a service mesh can give the member the same source, so any doubt
    /// admits the connection.
    pub(crate) fn is_duplicate(&self, sid: Sid, source: IpAddr) -> bool {
        let Some(contest) = self.0.get(&sid) else { return false };
        let source = source.to_canonical();

        let is_not_member = |claim: &Claim| match contest.member_source {
            Some(member_source) => member_source != source,
            None => claim.announced.iter().any(|it| known_addresses(it).contains(&source)),
        };
        contest
            .refused
            .iter()
            .any(|(claim, _)| claim.source == Some(source) && is_not_member(claim))
    }

    /// Describes the refused servers.
    pub(crate) fn duplicates(&self) -> Vec<DuplicateId> {
        let mut duplicates = Vec::new();
        for (sid, contest) in &self.0 {
            for (claim, last_ms) in &contest.refused {
                let address = claim.announced[0].to_string();
                duplicates.push(DuplicateId { sid: *sid, address, last_ms: *last_ms });
            }
        }
        duplicates
    }
}

impl Contest {
    fn admit(&mut self, claim: Claim, now_ms: u64) -> bool {
        let is_same = |other: &Claim| other.announced == claim.announced;
        let is_listed = claim.is_at(&self.listed);
        if is_listed {
            self.member_source = claim.source.or(self.member_source);
            // The listed name may have moved to the address that was refused.
            self.refused.retain(|(refused, _)| !is_same(refused));
        } else if let Some(refused) = self.refused.iter_mut().find(|(it, _)| is_same(it)) {
            *refused = (claim, now_ms);
            return false;
        }

        let Some(previous) = self.holder.replace(claim.clone()).filter(|it| !is_same(it)) else {
            return true;
        };
        let has_returned = self.displaced.replace(previous.clone()).is_some_and(|it| is_same(&it));
        let (member, other) = if is_listed { (claim, previous) } else { (previous, claim) };
        if !(has_returned && member.is_at(&self.listed) && other.is_elsewhere(&self.listed)) {
            return true;
        }

        self.holder = Some(member);
        self.displaced = None;
        if self.refused.len() == MAX_REFUSED {
            self.refused.remove(0);
        }
        self.refused.push((other, now_ms));
        is_listed
    }
}

impl Claim {
    /// Returns whether it announces one of the listed hosts, by name or by IP address.
    fn is_at(&self, listed: &[HostPort]) -> bool {
        let is_listed = |announced: &HostPort| {
            let mut addresses = known_addresses(announced);
            // A lookup could block, so the connection's address stands in for an unknown name.
            if addresses.is_empty() {
                addresses.extend(self.source);
            }
            listed.iter().any(|listed| {
                listed.host.eq_ignore_ascii_case(&announced.host)
                    || known_addresses(listed).iter().any(|it| addresses.contains(it))
            })
        };
        self.announced.iter().filter(|it| !it.is_wildcard()).any(is_listed)
    }

    fn is_elsewhere(&self, listed: &[HostPort]) -> bool {
        !self.announced.is_empty()
            && !self.announced.iter().any(HostPort::is_wildcard)
            && !self.is_at(listed)
    }
}

/// Returns the IP addresses of a host, as far as they are known without a lookup.
fn known_addresses(address: &HostPort) -> Vec<IpAddr> {
    let literal = names::parse_ip_literal(address).map(|literal| vec![literal]);
    let known = literal.or_else(|| names::last_known(address)).unwrap_or_default();
    known.iter().map(SocketAddr::ip).map(|ip| ip.to_canonical()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: &str = "192.0.2.3";
    const COPY: &str = "192.0.2.9";
    /// The step in which the connection breaks.
    const BREAKS: &str = "breaks";

    fn line(host: &str) -> BTreeMap<Sid, Vec<HostPort>> {
        [(Sid(3), vec![HostPort { host: host.to_owned(), port: 3888 }])].into()
    }

    fn claim(claims: &mut Claims, host: &str, source: &str) -> bool {
        let announced = line(host).into_values().flatten().collect();
        claims.admit(Sid(3), Claim { announced, source: source.parse().ok() }, 0)
    }

    fn after(steps: &[&str]) -> Claims {
        let mut claims = Claims::default();
        claims.set_members(&line(MEMBER));
        for &step in steps {
            match step {
                BREAKS => claims.release(Sid(3)),
                host => drop(claim(&mut claims, host, host)),
            }
        }
        claims
    }

    #[test]
    fn other_address_is_refused_only_if_both_servers_run() {
        for (steps, is_refused) in [
            (&[MEMBER, COPY, MEMBER][..], true),
            (&[COPY, MEMBER, COPY], true),
            (&[MEMBER, COPY, COPY, MEMBER, BREAKS], true),
            // NAT, a move after a crash, and a move there and back.
            (&[COPY, COPY, COPY], false),
            (&[MEMBER, COPY, COPY], false),
            (&[MEMBER, COPY, BREAKS, MEMBER, BREAKS, COPY], false),
            // No server announces the listed address, or the other one announces none.
            (&["192.0.2.8", COPY, "192.0.2.8"], false),
            (&["0.0.0.0", COPY, "0.0.0.0"], false),
            (&[MEMBER, "0.0.0.0", MEMBER], false),
        ] {
            let mut claims = after(steps);
            assert_eq!(claims.duplicates().len(), usize::from(is_refused), "{steps:?}");
            assert_eq!(claims.is_duplicate(Sid(3), COPY.parse().unwrap()), is_refused, "{steps:?}");

            claims.release(Sid(3));
            assert_eq!(claim(&mut claims, COPY, COPY), !is_refused, "{steps:?}");
            assert!(claim(&mut claims, MEMBER, MEMBER), "{steps:?}");
        }
    }

    #[test]
    fn refusal_lasts_until_the_line_changes() {
        let mut claims = after(&[MEMBER, COPY, MEMBER]);
        claims.set_members(&line(MEMBER));
        assert!(!claim(&mut claims, COPY, COPY));

        claims.set_members(&line("192.0.2.4"));
        assert!(claim(&mut claims, COPY, COPY) && claims.duplicates().is_empty());
    }

    #[test]
    fn alias_of_the_listed_address_is_not_refused() {
        let mut claims = after(&[]);
        for host in ["alias.invalid", MEMBER, "alias.invalid", MEMBER] {
            assert!(claim(&mut claims, host, MEMBER));
        }
        assert!(claims.duplicates().is_empty());
    }

    #[test]
    fn source_that_the_member_may_share_is_admitted_on_the_quorum_port() {
        const MESH: &str = "127.0.0.6";
        for member_source in [MESH, "dialled"] {
            let mut claims = after(&[]);
            claim(&mut claims, MEMBER, member_source);
            claim(&mut claims, COPY, MESH);
            claim(&mut claims, MEMBER, member_source);

            assert!(!claim(&mut claims, COPY, MESH));
            assert!(!claims.is_duplicate(Sid(3), MESH.parse().unwrap()));
        }
    }
}
