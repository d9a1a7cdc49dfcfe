//! Reconciles the ensemble configuration in `/zookeeper/config` with the dynamic configuration
//! files. They can disagree after a crash during a reconfig, or if the data was restored or copied.

use log::warn;
use oxkeeper_proto::{Zxid, path};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{AddressMatch, Config, KnownConfigs, Sid};

/// Sets `known.last_seen` to the last proposed configuration that a starting member has seen. The
/// member needs a quorum of the proposed configuration, too, since the proposal may have been
/// committed. `epoch` is the member's `currentEpoch`.
///
/// There are two sources: the file that the member wrote for the proposal, which `known.last_seen`
/// has on entry, and `/zookeeper/config` in the tree. The later one that is valid wins.
pub(crate) fn restore_proposed_config(me: Sid, known: &mut KnownConfigs, tree: &Tree, epoch: i64) {
    let proposed = known.last_seen.take();
    // An operator who lists members in zoo.cfg without a version overrides the tree, unless a file
    // shows that this member has seen a reconfiguration since. A corrupt membership record may
    // have been that file.
    if known.active.version == 0 && proposed.is_none() && !known.is_record_corrupt {
        return;
    }
    let from_file =
        proposed.filter(|proposed| is_proposed_file_valid(proposed, known, tree, epoch));

    // The name of an edited file may end in any number, such as a date. The configuration in the
    // tree then looks later, but is the one that the operator has replaced.
    if known.is_edited {
        known.last_seen = from_file;
        return;
    }

    let newest_in_files =
        known.active.version.max(from_file.as_ref().map_or(0, |config| config.version));
    let from_tree = later_in_tree(me, &known.active, newest_in_files, tree, epoch);
    known.last_seen = from_tree.or(from_file);
}

/// Returns whether the proposed configuration in the member's files is valid, and warns if not.
fn is_proposed_file_valid(
    proposed: &Config,
    known: &KnownConfigs,
    tree: &Tree,
    epoch: i64,
) -> bool {
    // The proposal is already committed or superseded, so the end of the local history does not
    // matter.
    if proposed.version <= known.active.version || known.copy.was_active(proposed) {
        return true;
    }

    // `config-has-its-transaction`: the file lies beside zoo.cfg, and survives when the data
    // directory is emptied. Without this check it could demand a quorum of servers that are gone.
    if history_reaches(proposed.version, tree, epoch) {
        return true;
    }

    warn!(
        "Ignoring the uncommitted dynamic configuration {:x}: the local data ends at zxid {}, \
         before that reconfig. The data directory was probably emptied or restored",
        proposed.version,
        tree.last_zxid()
    );
    false
}

/// Returns the configuration in the tree if it is valid and later than `version`. That happens when
/// the member has logged and acknowledged a reconfig, but had no disk space to write the dynamic
/// configuration file. `epoch` is the member's `currentEpoch`.
fn later_in_tree(
    me: Sid,
    active: &Config,
    version: u64,
    tree: &Tree,
    epoch: i64,
) -> Option<Config> {
    let config = config_in(tree)?;
    if config.version <= version || !history_reaches(config.version, tree, epoch) {
        return None;
    }
    // The data directory may be a copy from another ensemble, whose members we must not join.
    is_same_ensemble(me, active, &config).then_some(config)
}

/// Returns whether the history has reached a configuration. The version is the zxid of the
/// reconfiguration, except that an ensemble's first version is the start of an epoch, which has no
/// transaction.
fn history_reaches(version: u64, tree: &Tree, epoch: i64) -> bool {
    let version = version.cast_signed();
    version <= tree.last_zxid().0 || version <= epoch << 32
}

/// Writes the active configuration into `/zookeeper/config`, unless the tree has a later one of the
/// same ensemble. If an operator has edited the active one, it replaces a later one too.
pub(crate) fn write_config_znode(
    me: Sid,
    active: &Config,
    is_edited: bool,
    tree: &mut Tree,
    time_ms: i64,
) {
    let text = active.to_text();
    let version = Zxid(active.version.cast_signed());

    match config_in(tree) {
        Some(in_tree) if !is_same_ensemble(me, active, &in_tree) => {
            warn!(
                "Ignoring configuration {:x} in /zookeeper/config: it lists this server at a \
                 different address, so the address was edited or the data was copied from another \
                 ensemble. Using the servers in the local configuration files",
                in_tree.version
            );
            tree.set_config_node(&text, version, time_ms);
        }
        // A file that is edited in place keeps its version. Curator replaces its connect string
        // with this znode, and would follow the old list to servers that have left.
        Some(in_tree) if in_tree != *active && (is_edited || in_tree.version == active.version) => {
            tree.set_config_node(&text, version, time_ms);
        }
        _ => tree.set_config_node_if_newer(&text, version, time_ms, &mut oxkeeper_tree::NoopSink),
    }
}

/// Empties `/zookeeper/config` if it lists an ensemble, for a standalone server. Curator replaces
/// its connect string with that list, and would write to the ensemble instead.
pub(crate) fn clear_config_znode(tree: &mut Tree) {
    if config_in(tree).is_some() {
        tree.set_config_node("", Zxid::ZERO, 0);
    }
}

/// Returns the configuration in a tree. `None` for a new tree, in which the node is empty.
fn config_in(tree: &Tree) -> Option<Config> {
    let text = tree
        .get(path::CONFIG)
        .and_then(|node| std::str::from_utf8(node.data()?).ok().map(str::to_owned));
    text.and_then(|text| Config::parse(&text).ok()).filter(|config| !config.members.is_empty())
}

/// Returns whether a configuration from a tree belongs to our ensemble
/// (`config-lists-own-address`).
fn is_same_ensemble(me: Sid, active: &Config, in_tree: &Config) -> bool {
    match active.compare_address(me, in_tree) {
        AddressMatch::Here => true,
        AddressMatch::Elsewhere => false,
        // Either this server was removed, or the tree is a copy from another ensemble. Such a copy
        // has no member in common with ours.
        AddressMatch::Absent => active.shares_a_member(in_tree),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tree::TreeOptions;
    use oxkeeper_zab::MembershipRecord;

    const ME: Sid = Sid(1);

    fn config(host: &str, version: u64) -> Config {
        Config::parse(&format!("server.1={host}1:1:2\nserver.2={host}2:1:2\nversion={version:x}"))
            .unwrap()
    }

    fn known(active: u64, in_file: Option<u64>) -> KnownConfigs {
        MembershipRecord::begin(
            ME,
            config("a", active),
            in_file.map(|version| config("a", version)),
            None,
        )
    }

    fn tree(in_tree: &Config, last: i64) -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        tree.set_config_node(&in_tree.to_text(), Zxid(in_tree.version.cast_signed()), 0);
        tree.set_last_zxid(Zxid(last));
        tree
    }

    #[test]
    fn an_acknowledged_configuration_without_a_file_is_found_in_the_history() {
        for (active, in_file, in_tree, expected) in [
            (2, None, 3, Some(3)),
            (2, Some(3), 4, Some(4)),
            (2, Some(4), 3, Some(4)),
            (2, None, 2, None),
            (3, Some(2), 3, Some(2)),
            (0, None, 3, None),
            // There was no room for the first one that had a version either.
            (0, Some(2), 3, Some(3)),
        ] {
            let mut known = known(active, in_file);
            restore_proposed_config(ME, &mut known, &tree(&config("a", in_tree), 9), 0);
            assert_eq!(
                known.last_seen.map(|config| config.version),
                expected,
                "{active} {in_file:?} {in_tree}"
            );
        }
        let mut known = known(2, None);
        restore_proposed_config(ME, &mut known, &Tree::new(TreeOptions::default()), 0);
        assert_eq!(known.last_seen, None, "a tree without the znode");
    }

    #[test]
    fn a_static_list_overrides_the_tree_if_the_record_is_missing_but_not_if_it_is_corrupt() {
        for (is_record_corrupt, expected) in [(false, None), (true, Some(config("a", 3)))] {
            let mut known = KnownConfigs { is_record_corrupt, ..known(0, None) };
            restore_proposed_config(ME, &mut known, &tree(&config("a", 3), 9), 0);
            assert_eq!(known.last_seen, expected);
        }
    }

    #[test]
    fn a_proposed_configuration_applies_only_if_the_log_or_epoch_reached_its_version() {
        const EPOCH_5: u64 = 5 << 32;
        for (in_file, last, epoch, is_valid) in [
            (EPOCH_5 + 3, (5 << 32) + 3, 5, true),
            (EPOCH_5 + 3, (5 << 32) + 2, 5, false),
            (EPOCH_5 + 3, 0, 0, false),
            // The first configuration with a version begins with an epoch, without a transaction.
            (EPOCH_5, 7, 5, true),
            (EPOCH_5, 7, 4, false),
        ] {
            let mut known = known(1, Some(in_file));
            restore_proposed_config(ME, &mut known, &tree(&config("a", 1), last), epoch);
            assert_eq!(known.last_seen.is_some(), is_valid, "{in_file:x} {last:x} {epoch}");
        }
    }

    #[test]
    fn an_edited_server_list_overrides_the_tree_under_any_version() {
        let before = config("a", 5);
        let record = MembershipRecord::new(before.clone());
        let survivor = |version| Config { version, ..Config::parse("server.1=a1:1:2").unwrap() };

        for (version, record, is_applied) in [
            (5, Some(&record), true),
            (4, Some(&record), true),
            (5, None, true),
            // Without a record, this looks like a crash during a reconfiguration.
            (4, None, false),
        ] {
            let mut known = MembershipRecord::begin(ME, survivor(version), None, record.cloned());
            let mut tree = tree(&before, 9);
            write_config_znode(ME, &known.active, known.is_edited, &mut tree, 0);
            restore_proposed_config(ME, &mut known, &tree, 0);

            let shown = if is_applied { &known.active } else { &before };
            assert_eq!(config_in(&tree).as_ref(), Some(shown), "{version} {record:?}");
            assert_eq!(known.last_seen.is_none(), is_applied, "{version} {record:?}");
        }
    }

    #[test]
    fn a_new_tree_has_no_configuration_until_it_is_written() {
        let mut tree = Tree::new(TreeOptions::default());
        tree.set_config_node("", Zxid::ZERO, 0);
        assert_eq!(config_in(&tree), None);
        write_config_znode(ME, &config("a", 0), false, &mut tree, 0);
        assert_eq!(config_in(&tree), Some(config("a", 0)));
    }

    #[test]
    fn a_config_znode_from_another_ensemble_does_not_change_the_members() {
        let mut tree = tree(&config("production", 9), 9);
        let mut known = known(2, None);
        restore_proposed_config(ME, &mut known, &tree, 0);
        assert_eq!(known.last_seen, None);
        write_config_znode(ME, &known.active, false, &mut tree, 0);
        assert_eq!(config_in(&tree), Some(config("a", 2)));
        // A later one of our own stays.
        write_config_znode(ME, &config("a", 1), false, &mut tree, 0);
        assert_eq!(config_in(&tree), Some(config("a", 2)));
    }
}
