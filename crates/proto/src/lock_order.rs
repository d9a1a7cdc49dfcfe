//! Reads a lock from the names of its ephemeral znodes, as the recipes of Curator, kazoo, the Go
//! client and ZooKeeper's own examples do.
//!
//! Their names begin with a random part and end with the sequence number, so the order of the names
//! says nothing: `_c_6f1d...-lock-0000000007`, `9b2e...__lock__0000000008`.

/// The number of digits that the server appends to the name of a sequential znode.
const DIGITS: usize = 10;
/// What stands before the number if the client shares the lock with other readers.
const READERS: [&str; 3] = ["__READ__", "__rlock__", "read-"];
/// What stands before the number in a semaphore of Curator's, which has several holders.
const LEASE: &str = "lease-";

/// Splits a name into its beginning and its sequence number.
fn split(name: &str) -> Option<(&str, u64)> {
    let (stem, digits) = name.split_at_checked(name.len().checked_sub(DIGITS)?)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then_some((stem, digits.parse().ok()?))
}

/// Returns the sequence number at the end of a name.
pub fn sequence_number(name: &str) -> Option<u64> {
    split(name).map(|(_, number)| number)
}

/// Returns the key by which znodes are sorted: by their sequence numbers, and those without one at
/// the end, in the order of their creation.
pub fn rank(name: &str, czxid: i64) -> (u64, i64) {
    (sequence_number(name).unwrap_or(u64::MAX), czxid)
}

/// Assigns roles to the children of a lock, which it gets in the order of [`rank`].
#[derive(Debug, Default)]
pub struct Roles {
    has_reader: bool,
    has_writer: bool,
}

impl Roles {
    /// Returns `holder` or `waiter`, or `owner` if the name is not that of a contender for a lock.
    pub fn next(&mut self, name: &str) -> &'static str {
        let Some((stem, _)) = split(name).filter(|(stem, _)| !stem.ends_with(LEASE)) else {
            return "owner";
        };
        let is_reader = READERS.iter().any(|mark| stem.ends_with(mark));
        let waits = self.has_writer || (self.has_reader && !is_reader);
        self.has_reader |= is_reader;
        self.has_writer |= !is_reader;
        if waits { "waiter" } else { "holder" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_by_their_numbers_and_get_their_roles() {
        for expected in [
            &["holder _c_ff-lock-0000000009", "waiter 00a1__lock__0000000010", "owner a"][..],
            &["holder x-72057594037927936-0000000002", "waiter 0000000003"],
            &["holder z__READ__0000000001", "holder y__rlock__0000000002"],
            &["holder read-0000000001", "waiter c__WRIT__0000000002", "waiter b__READ__0000000003"],
            &["holder z__WRIT__0000000001", "waiter a__READ__0000000002"],
            &["owner _c_b-lease-0000000001", "owner _c_a-lease-0000000002"],
            &["holder é2147483647", "waiter lock--2147483648", "owner é123456789"],
        ] {
            let mut names: Vec<&str> =
                expected.iter().rev().filter_map(|row| row.split(' ').nth(1)).collect();
            names.sort_by_key(|name| rank(name, 0));
            let mut roles = Roles::default();
            let found: Vec<String> =
                names.iter().map(|name| format!("{} {name}", roles.next(name))).collect();
            assert_eq!(found, expected);
        }
        assert!(rank("b", 1) < rank("a", 2) && sequence_number("+123456789").is_none());
    }
}
