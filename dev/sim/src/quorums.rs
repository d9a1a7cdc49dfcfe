//! A second implementation of quorums, which shares nothing with `zab` but the configuration; and
//! the drawing of groups and weights.

use crate::random::Random;
use oxkeeper_zab::{Config, Sid};
use std::collections::BTreeMap;

/// Returns whether the members in favour are a quorum: more than half of the voters or, where there
/// are groups, more than half of the groups with weight, each by more than half of its weight.
pub(crate) fn is_quorum_of(config: &Config, in_favour: impl Fn(Sid) -> bool) -> bool {
    let agrees = |sid: &Sid| config.is_voter(*sid) && in_favour(*sid);
    if config.groups.is_empty() {
        return 2 * config.voters().filter(agrees).count() > config.voters().count();
    }

    let mut groups = 0;
    let mut won = 0;
    for (_, members) in &config.groups {
        let weight_of = |sid: &Sid| config.weights.get(sid).copied().unwrap_or(0);
        let weight: i64 = members.iter().map(weight_of).sum();
        let in_favour: i64 = members.iter().filter(|sid| agrees(sid)).map(weight_of).sum();
        groups += i32::from(weight > 0);
        won += i32::from(2 * in_favour > weight);
    }
    2 * won > groups
}

/// Returns whether the ensemble has a quorum without any one of its voters.
pub(crate) fn tolerates_any_voter_failure(config: &Config) -> bool {
    config.voters().all(|sid| is_quorum_of(config, |other| other != sid))
}

/// Draws groups and weights for the same members. Some have no weight, but not all.
pub(crate) fn with_random_groups(config: &Config, random: &mut Random) -> Config {
    loop {
        let count = 1 + random.below(3);
        let mut groups: BTreeMap<u64, Vec<Sid>> = BTreeMap::new();
        let mut config = Config { groups: Vec::new(), weights: BTreeMap::new(), ..config.clone() };
        for sid in config.voters().collect::<Vec<_>>() {
            groups.entry(1 + random.below(count)).or_default().push(sid);
            config.weights.insert(sid, [0, 1, 1, 1, 2, 3][random.below(6) as usize]);
        }
        config.groups =
            groups.into_iter().map(|(group, members)| (group as i64, members)).collect();

        if config.weights.values().any(|weight| *weight > 0) {
            // Parsing puts the members of each group into Java's order.
            return Config::parse(&config.to_text()).expect("voters in groups");
        }
    }
}

/// Returns the lines of a configuration, as a client sends them.
pub(crate) fn reconfig_members(config: &Config) -> String {
    let text = config.to_text();
    text.lines().filter(|line| !line.starts_with("version=")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hierarchical_quorum_uses_groups_and_weights() {
        let members: String = (1..=5).map(|sid| format!("server.{sid}=h:1:2\n")).collect();
        for (groups, servers, enough) in [
            ("", &[1, 2][..], false),
            ("", &[1, 2, 3], true),
            ("group.1=1:2:3\ngroup.2=4:5", &[1, 2, 3, 4], false),
            ("group.1=1:2:3\ngroup.2=4:5", &[1, 2, 4, 5], true),
            ("group.1=1:2:3\ngroup.2=4:5\nweight.1=3", &[1, 4, 5], true),
            ("group.1=1:2:3\ngroup.2=4:5\nweight.4=0\nweight.5=0", &[1, 2], true),
            ("group.1=1:2:3\ngroup.2=4:5\nweight.4=0\nweight.5=0", &[3, 4, 5], false),
        ] {
            let config = Config::parse(&format!("{members}{groups}")).unwrap();
            assert_eq!(
                is_quorum_of(&config, |sid| servers.contains(&sid.0)),
                enough,
                "{groups} {servers:?}"
            );
        }
    }

    #[test]
    fn failure_of_a_voter_in_every_quorum_is_not_tolerated() {
        for (text, can_be) in [
            ("server.1=h:1:2\nserver.2=h:1:2\nserver.3=h:1:2", true),
            ("server.1=h:1:2\nserver.2=h:1:2", false),
            ("server.1=h:1:2\nserver.2=h:1:2\nserver.3=h:1:2\ngroup.1=1:2:3\nweight.3=2", false),
        ] {
            assert_eq!(
                tolerates_any_voter_failure(&Config::parse(text).unwrap()),
                can_be,
                "{text}"
            );
        }
    }
}
