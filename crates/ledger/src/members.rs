//! The configuration of the ensemble in a member's history.

use log::warn;
use oxkeeper_proto::{Zxid, path};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{AddressMatch, Config, KnownConfigs, Sid};

/// Finds the last proposed configuration that a starting member has seen: the one in its files, or
/// the one in its history if that is later. `epoch` is that of the history (`currentEpoch`).
///
/// A configuration in the files counts only if the history has reached its transaction or its epoch
/// (`config-has-its-transaction`). Otherwise a file from an earlier life of this server would ask
/// for a quorum of servers that are gone.
///
/// The history counts because a member may have acknowledged a configuration without room on the
/// disk for its file. It may also be a copy from another ensemble, so its configuration must have
/// this server at its present address (`config-finds-me-here`). Members that an operator has
/// written into zoo.cfg without a version take precedence, unless the files hold something later.
pub fn last_seen(me: Sid, known: &mut KnownConfigs, tree: &Tree, epoch: i64) {
    let in_force = &known.in_force;
    let has_got_to = |version: u64| {
        let version = version.cast_signed();
        version <= tree.last_zxid().0 || version <= epoch << 32
    };
    let is_kept = known.last_seen.is_some();
    let kept = known.last_seen.take().filter(|kept| {
        let counts = kept.version <= in_force.version
            || known.copy.was_in_force(kept)
            || has_got_to(kept.version);
        if !counts {
            warn!(
                "The configuration {:x} was proposed in an earlier life of this server: its \
                 history ends with {}, before that. It is set aside",
                kept.version,
                tree.last_zxid()
            );
        }
        counts
    });
    let least = kept.as_ref().map_or(in_force.version, |kept| kept.version.max(in_force.version));
    let shown = shown_by(tree).filter(|shown| {
        (in_force.version > 0 || is_kept) && shown.version > least && has_got_to(shown.version)
    });
    known.last_seen = shown.filter(|shown| is_of_one_ensemble(me, in_force, shown)).or(kept);
}

/// Writes the configuration in force into `/zookeeper/config`, unless the tree has a later one of
/// the same ensemble.
pub fn show_members(me: Sid, in_force: &Config, tree: &mut Tree, time_ms: i64) {
    let (text, version) = (in_force.to_text(), Zxid(in_force.version.cast_signed()));
    match shown_by(tree).filter(|shown| !is_of_one_ensemble(me, in_force, shown)) {
        None => tree.show_newer_config(&text, version, time_ms, &mut oxkeeper_tree::NoopSink),
        Some(other) => {
            warn!(
                "The history is a copy: its configuration, {:x}, has this server at another \
                 address. The servers of our own files count",
                other.version
            );
            tree.show_config(&text, version, time_ms);
        }
    }
}

/// Returns the configuration in a tree. In a new one the node is empty.
fn shown_by(tree: &Tree) -> Option<Config> {
    let text = tree
        .get(path::CONFIG)
        .and_then(|node| std::str::from_utf8(node.data()?).ok().map(str::to_owned));
    text.and_then(|text| Config::parse(&text).ok()).filter(|config| !config.members.is_empty())
}

/// Returns whether a configuration from a tree can be a later one of the known ensemble.
fn is_of_one_ensemble(me: Sid, in_force: &Config, shown: &Config) -> bool {
    match in_force.whereabouts(me, shown) {
        AddressMatch::Here => true,
        AddressMatch::Elsewhere => false,
        // This server has left. A copy from another ensemble has no member in common.
        AddressMatch::Absent => in_force.shares_a_member(shown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tree::TreeOptions;
    use oxkeeper_zab::ConfigCopy;

    const ME: Sid = Sid(1);

    fn config(host: &str, version: u64) -> Config {
        Config::parse(&format!("server.1={host}1:1:2\nserver.2={host}2:1:2\nversion={version:x}"))
            .unwrap()
    }

    fn known(in_force: u64, kept: Option<u64>) -> KnownConfigs {
        ConfigCopy::begin(ME, config("a", in_force), kept.map(|version| config("a", version)), None)
    }

    fn tree(shown: &Config, last: i64) -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        tree.show_config(&shown.to_text(), Zxid(shown.version.cast_signed()), 0);
        tree.set_last_zxid(Zxid(last));
        tree
    }

    #[test]
    fn an_acknowledged_configuration_without_a_file_is_found_in_the_history() {
        for (in_force, kept, shown, expected) in [
            (2, None, 3, Some(3)),
            (2, Some(3), 4, Some(4)),
            (2, Some(4), 3, Some(4)),
            (2, None, 2, None),
            (3, Some(2), 3, Some(2)),
            (0, None, 3, None),
            // There was no room for the first one that had a version either.
            (0, Some(2), 3, Some(3)),
        ] {
            let mut known = known(in_force, kept);
            last_seen(ME, &mut known, &tree(&config("a", shown), 9), 0);
            assert_eq!(
                known.last_seen.map(|config| config.version),
                expected,
                "{in_force} {kept:?} {shown}"
            );
        }
        let mut known = known(2, None);
        last_seen(ME, &mut known, &Tree::new(TreeOptions::default()), 0);
        assert_eq!(known.last_seen, None, "a tree without the znode");
    }

    #[test]
    fn a_proposed_configuration_counts_with_its_transaction_or_its_epoch() {
        const EPOCH_5: u64 = 5 << 32;
        for (kept, last, epoch, counts) in [
            (EPOCH_5 + 3, (5 << 32) + 3, 5, true),
            (EPOCH_5 + 3, (5 << 32) + 2, 5, false),
            (EPOCH_5 + 3, 0, 0, false),
            // The first configuration with a version begins with an epoch, without a transaction.
            (EPOCH_5, 7, 5, true),
            (EPOCH_5, 7, 4, false),
        ] {
            let mut known = known(1, Some(kept));
            last_seen(ME, &mut known, &tree(&config("a", 1), last), epoch);
            assert_eq!(known.last_seen.is_some(), counts, "{kept:x} {last:x} {epoch}");
        }
    }

    #[test]
    fn a_new_tree_is_no_copy() {
        let mut tree = Tree::new(TreeOptions::default());
        tree.show_config("", Zxid::ZERO, 0);
        assert_eq!(shown_by(&tree), None);
        show_members(ME, &config("a", 0), &mut tree, 0);
        assert_eq!(shown_by(&tree), Some(config("a", 0)));
    }

    #[test]
    fn a_copy_from_another_ensemble_does_not_change_the_members() {
        let mut tree = tree(&config("production", 9), 9);
        let mut known = known(2, None);
        last_seen(ME, &mut known, &tree, 0);
        assert_eq!(known.last_seen, None);
        show_members(ME, &known.in_force, &mut tree, 0);
        assert_eq!(shown_by(&tree), Some(config("a", 2)));
        // A later one of our own stays.
        show_members(ME, &config("a", 1), &mut tree, 0);
        assert_eq!(shown_by(&tree), Some(config("a", 2)));
    }
}
