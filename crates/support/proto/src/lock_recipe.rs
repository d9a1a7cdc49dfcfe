//! Derives the holders and waiters of a distributed lock from the names of its znodes, following
//! the lock recipes of Curator, kazoo, Hive, Accumulo, the Go client and ZooKeeper's examples.
//!
//! The names of lock znodes begin with a random part and end with the sequence number, so their
//! alphabetical order is not the order of the lock: `_c_6f1d...-lock-0000000007`,
//! `9b2e...__lock__0000000008`.
//!
//! A znode does not record that it was created as sequential. So ten digits count as a sequence
//! number only if the parent's counter has passed them, and only the names of known recipes get a
//! role in the lock.
//!
//! The *stem* of a name is the part before the sequence number. A *contender* is a znode that holds
//! the lock or waits for it.

use crate::SessionId;
use crate::records::Stat;

/// The number of digits that the server appends to the name of a sequential znode.
const DIGITS: usize = 10;
/// The words with which the stem of an exclusive lock ends in known recipes.
const EXCLUSIVE: [&str; 5] = ["lock", "latch", "write", "writ", "lock-exclusive"];
/// The words with which the stem of a shared (read) lock ends in known recipes.
const SHARED: [&str; 3] = ["read", "rlock", "lock-shared"];
/// The words that only locks use. Queues also have entries named `write-`, `read-` or `n_`.
const UNAMBIGUOUS: [&str; 7] =
    ["lock", "latch", "rlock", "lock-exclusive", "lock-shared", "__writ", "__read"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Exclusive,
    Shared,
}

/// What the name of a child says about its place in a lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockNodeName {
    /// The sequence number, if the server can have appended it.
    pub sequence: Option<u64>,
    /// `None` if the name belongs to no known recipe.
    mode: Option<Mode>,
    is_unambiguous: bool,
}

impl LockNodeName {
    /// Reads the name of a child. The Stat of its parent must not be older than the child.
    pub fn of(name: &str, parent: &Stat) -> Self {
        let Some((stem, number)) = split(name) else { return Self::default() };

        // The parent's sequence counter is the number of children ever created. Clients see
        // `cversion = 2 * counter - num_children`, which is solved for the counter here.
        let counter = parent.cversion.wrapping_add(parent.num_children).cast_unsigned() / 2;
        // The counter stops at its maximum. Later names have that number, or the one after it.
        let end = if counter == i32::MAX.cast_unsigned() { counter + 2 } else { counter };
        if number >= end.into() {
            return Self::default();
        }

        let is_unambiguous = has_word(stem, &UNAMBIGUOUS) || is_accumulo(stem);
        Self { sequence: Some(number), mode: mode_of(stem), is_unambiguous }
    }

    /// Returns whether the name is that of a known lock or election recipe.
    pub fn is_contender(self) -> bool {
        self.mode.is_some()
    }

    /// Returns whether only lock recipes use such a name. A persistent child with an ambiguous name
    /// counts as a contender only if an ephemeral sibling is a contender too.
    pub fn is_unambiguous(self) -> bool {
        self.is_unambiguous
    }

    /// Returns the key by which znodes are sorted: by their sequence numbers, and those without one
    /// at the end, in the order of their creation.
    pub fn rank(self, czxid: i64) -> (u64, i64) {
        (self.sequence.unwrap_or(u64::MAX), czxid)
    }
}

/// Splits a name into its stem and the number in its last ten digits.
fn split(name: &str) -> Option<(&str, u64)> {
    let (stem, digits) = name.split_at_checked(name.len().checked_sub(DIGITS)?)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then_some((stem, digits.parse().ok()?))
}

/// Returns whether `text` ends with the whole word `word`, ignoring case. ClickHouse's `block-`
/// must not match `lock`, and `thread-` must not match `read`.
fn ends_with_word(text: &str, word: &str) -> bool {
    let parts = text.len().checked_sub(word.len()).and_then(|at| text.split_at_checked(at));
    parts.is_some_and(|(before, end)| {
        end.eq_ignore_ascii_case(word)
            && (word.starts_with('_') || !before.ends_with(char::is_alphabetic))
    })
}

/// Returns whether the stem, without trailing `-` and `_`, ends with one of the words.
fn has_word(stem: &str, words: &[&str]) -> bool {
    words.iter().any(|word| ends_with_word(stem.trim_end_matches(['-', '_']), word))
}

/// Accumulo names its locks `zlock-`, and from 2.1 on `zlock#UUID#`.
fn is_accumulo(stem: &str) -> bool {
    has_word(stem, &["zlock"]) || stem.strip_prefix("zlock#").is_some_and(|id| id.ends_with('#'))
}

fn mode_of(stem: &str) -> Option<Mode> {
    // ZooKeeper's own recipes: `x-SESSION-` for a lock, and `n_` for an election. The session id is
    // decimal in Java, and has 16 hexadecimal digits in C.
    let is_session = |rest: &str| {
        let id = rest.trim_matches('-');
        id.chars().all(|digit| digit.is_digit(if id.len() == 16 { 16 } else { 10 }))
    };
    let is_apache = stem.strip_prefix("x-").is_some_and(is_session) || ends_with_word(stem, "n_");

    if is_apache || is_accumulo(stem) || has_word(stem, &EXCLUSIVE) {
        Some(Mode::Exclusive)
    } else {
        has_word(stem, &SHARED).then_some(Mode::Shared)
    }
}

/// Assigns roles to the children of a lock, which it gets in the order of [`LockNodeName::rank`].
#[derive(Debug, Default)]
pub struct LockRoles {
    /// Whether an earlier child is a shared contender.
    has_reader: bool,
    /// Whether an earlier child is an exclusive contender.
    has_writer: bool,
    /// Whether an earlier child has a name of no known recipe.
    has_unknown: bool,
    /// The sequence number and the owning session of the exclusive contender that does not wait, if
    /// there is one.
    writer: Option<(Option<u64>, Option<SessionId>)>,
}

impl LockRoles {
    /// Returns the role of the next child: `holder`, `waiter`, or the neutral `owner` if the names
    /// do not show whether it holds the lock.
    pub fn next(&mut self, name: LockNodeName, owner: Option<SessionId>) -> &'static str {
        let Some(mode) = name.mode else {
            self.has_unknown = true;
            return "owner";
        };

        // To downgrade a write lock, Curator creates a read znode with the sequence number of the
        // same session's write znode. That reader does not wait for the writer.
        let place = Some((name.sequence, owner));
        let waits = match mode {
            Mode::Shared => self.has_writer && self.writer != place,
            Mode::Exclusive => self.has_writer || self.has_reader,
        };

        if mode == Mode::Exclusive && !waits {
            self.writer = place;
        }
        self.has_reader |= mode == Mode::Shared;
        self.has_writer |= mode == Mode::Exclusive;

        match (waits, self.has_unknown) {
            (true, _) => "waiter",
            // Curator would wait for the earlier znode with an unknown name, and kazoo would not.
            (false, true) => "owner",
            (false, false) => "holder",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parent(counter: i32) -> Stat {
        Stat {
            cversion: counter.wrapping_mul(2).wrapping_sub(3),
            num_children: 3,
            ..Stat::default()
        }
    }

    #[test]
    fn lock_nodes_are_sorted_by_sequence_number_into_holders_and_waiters() {
        for expected in [
            &["holder _c_ff-lock-0000000009", "waiter 00a1__lock__0000000010", "owner a"][..],
            &["holder x-72057594037927936-0000000002", "owner 0000000003"],
            &["holder x-01a2b2853dfd000f-0000000002", "waiter x--72057594037927936-0000000003"],
            &["owner x-face-0000000002", "owner x-01a2b2853dfd000g-0000000003"],
            &["holder z__READ__0000000001", "holder y__rlock__0000000002"],
            &["holder read-0000000001", "waiter c__WRIT__0000000002", "waiter b__READ__0000000003"],
            &["holder z__WRIT__0000000001", "waiter a__READ__0000000002"],
            &["holder LOCK-SHARED-0000000001", "holder LOCK-SHARED-0000000002"],
            &["holder LOCK-SHARED-0000000001", "waiter LOCK-EXCLUSIVE-0000000002"],
            &["holder _c_1-latch-0000000001", "waiter 7-solr:8983_solr-n_0000000002"],
            &["holder zlock-0000000001", "waiter zlock-0000000002", "owner bizlock-0000000003"],
            &[
                "holder zlock#f81d4fae-7dec-41d0-a765-00a0c91e6bf6#0000000001",
                "waiter zlock#0b6e3c52-91aa-4c0e-8d17-5be2f3a7c410#0000000002",
            ],
            &["owner _c_b-lease-0000000001", "owner _c_a-lease-0000000002"],
            &["owner block-0000000001", "owner thread-0000000002", "owner member_0000000003"],
            &["owner é0000000001", "owner lock-0000000002", "waiter lock-0000000003"],
            &["owner rs,16020,1790000000001", "owner rs,16020,1795405532000"],
            &["holder lock-0000000010", "owner lock-0000000011"],
        ] {
            let ticket = |name: &str| LockNodeName::of(name, &parent(11));
            let mut names: Vec<&str> =
                expected.iter().rev().filter_map(|row| row.split(' ').nth(1)).collect();
            names.sort_by_key(|name| ticket(name).rank(0));
            let mut roles = LockRoles::default();
            let found: Vec<String> = names
                .iter()
                .map(|name| format!("{} {name}", roles.next(ticket(name), None)))
                .collect();
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_downgraded_lock_does_not_wait_for_itself() {
        let (write, read) = ("a-__WRIT__0000000001", "b-__READ__0000000001");
        for (children, expected) in [
            ([(write, 1), (read, 1), ("c-__READ__0000000002", 1)], ["holder", "holder", "waiter"]),
            ([(write, 1), (read, 2), ("c-__WRIT__0000000002", 1)], ["holder", "waiter", "waiter"]),
            ([("c-__READ__0000000000", 2), (write, 1), (read, 1)], ["holder", "waiter", "waiter"]),
        ] {
            let mut roles = LockRoles::default();
            let role =
                |(name, id)| roles.next(LockNodeName::of(name, &parent(11)), Some(SessionId(id)));
            assert_eq!(children.map(role), expected);
        }
    }

    #[test]
    fn node_names_shared_with_queue_recipes_do_not_prove_a_lock() {
        let is_unambiguous =
            |stem| LockNodeName::of(&format!("{stem}0000000001"), &parent(11)).is_unambiguous();
        assert_eq!(
            ["lock-", "a__lock__", "LOCK-SHARED-", "a__READ__"].map(is_unambiguous),
            [true; 4]
        );
        assert_eq!(["write-", "read-", "n_", "x-", "block-"].map(is_unambiguous), [false; 5]);
    }

    #[test]
    fn a_suffix_is_a_sequence_number_only_if_the_parents_counter_has_passed_it() {
        for (name, counter, expected) in [
            ("a0000000000", 0, None),
            ("a0000000000", 1, Some(0)),
            ("a1795405532", 1_795_405_532, None),
            ("a1795405532", 1_795_405_533, Some(1_795_405_532)),
            ("é2147483647", i32::MAX, Some(2_147_483_647)),
            ("lock--2147483648", i32::MAX, Some(2_147_483_648)),
            ("a5405532000", i32::MAX, None),
            ("é123456789", i32::MAX, None),
            ("+123456789", i32::MAX, None),
        ] {
            assert_eq!(LockNodeName::of(name, &parent(counter)).sequence, expected, "{name}");
        }
        assert!(LockNodeName::default().rank(1) < LockNodeName::default().rank(2));
    }
}
