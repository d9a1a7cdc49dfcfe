//! Sorts entries into the order of Java's hash tables, in which SnapshotFormatter prints children
//! and sessions. Outputs of both programs can then be compared line by line.

use oxkeeper_proto::java_string;

/// Sorts names as a `HashSet<String>` with this initial capacity does. They must be in the order of
/// their insertion.
pub fn sort_like_hash_set<T>(names: Vec<T>, capacity: usize, text: impl Fn(&T) -> &str) -> Vec<T> {
    order(names, capacity, |name| java_string::hash(text(name)))
}

/// Sorts entries as a `HashMap` with keys of type `Long` does. They must be in the order of their
/// insertion.
pub fn sort_like_hash_map<T>(entries: Vec<T>, key: impl Fn(&T) -> i64) -> Vec<T> {
    order(entries, 16, |entry| {
        let key = key(entry);
        (key ^ (key as u64 >> 32) as i64) as u32
    })
}

/// Sorts items by the bins of Java's table, and within a bin by insertion. The number of bins is a
/// power of two, and doubles when the table is three quarters full, or when a bin of a table with
/// less than 64 gets a ninth item. (In larger tables such a bin becomes a tree, whose order may
/// differ. That needs nine colliding names, and is not reproduced here.)
fn order<T>(items: Vec<T>, capacity: usize, hash: impl Fn(&T) -> u32) -> Vec<T> {
    const MAX_BIN_LENGTH: usize = 8;
    const SMALLEST_WITH_TREES: usize = 64;

    let mut bins = capacity.next_power_of_two();
    let mut placed: Vec<(u32, T)> = Vec::with_capacity(items.len());
    for item in items {
        let hash = hash(&item);
        let hash = hash ^ hash >> 16;
        placed.push((hash, item));

        let bin = |hash: u32, bins: usize| hash as usize & (bins - 1);
        if bins < SMALLEST_WITH_TREES
            && placed.iter().filter(|(other, _)| bin(*other, bins) == bin(hash, bins)).count()
                > MAX_BIN_LENGTH
        {
            bins *= 2;
        }
        if placed.len() > bins / 4 * 3 {
            bins *= 2;
        }
    }

    // The sort is stable, and keeps items of the same bin in order.
    placed.sort_by_key(|(hash, _)| *hash as usize & (bins - 1));
    placed.into_iter().map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_listed_as_a_java_hash_set_lists_them() {
        assert_eq!(java_string::hash("abc"), 96354);
        assert_eq!(java_string::hash("日本"), 835_047);
        let listed = sort_like_hash_set(vec!["quota", "config", "b", "a", "ba"], 8, |name| name);
        let bin = |name: &str| {
            let hash = java_string::hash(name);
            (hash ^ hash >> 16) & 7
        };
        assert!(listed.windows(2).all(|pair| bin(pair[0]) <= bin(pair[1])), "{listed:?}");
    }

    #[test]
    fn a_full_bucket_doubles_a_small_hash_table() {
        // All keys are in bin 0 of 16. The ninth one doubles the table.
        let keys: Vec<i64> = (0..9).map(|n| n * 16).collect();
        let listed = sort_like_hash_map(keys.clone(), |key| *key);
        assert_eq!(listed, [0, 32, 64, 96, 128, 16, 48, 80, 112]);
        assert_eq!(sort_like_hash_map(keys[..8].to_vec(), |key| *key), keys[..8]);
    }
}
