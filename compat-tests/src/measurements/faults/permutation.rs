//! An exact, one-sided permutation test for the difference of two means.

/// Returns the probability that a random split of all values gives the first group a sum at least
/// as high as that of `subject`.
///
/// Each split exchanges some values of `subject` for as many of `reference`. So for two groups of
/// 15, it suffices to list their 2^15 subsets instead of all 155 million splits.
pub(super) fn p_value(subject: &[u64], reference: &[u64]) -> f64 {
    let mut splits = 0;
    let mut as_high = 0;
    for (removed, mut added) in subset_sums(subject).into_iter().zip(subset_sums(reference)) {
        added.sort_unstable();
        for removed_sum in removed {
            splits += added.len();
            as_high += added.len() - added.partition_point(|sum| *sum < removed_sum);
        }
    }
    as_high as f64 / splits as f64
}

/// Returns the sums of all subsets, indexed by the size of the subset.
fn subset_sums(values: &[u64]) -> Vec<Vec<u64>> {
    let mut sums = vec![Vec::new(); values.len() + 1];
    sums[0].push(0);
    for value in values {
        // Downwards, so that no subset gets this value twice.
        for size in (0..values.len()).rev() {
            let extended: Vec<u64> = sums[size].iter().map(|sum| sum + value).collect();
            sums[size + 1].extend(extended);
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::p_value;

    fn events_in(runs: usize) -> Vec<u64> {
        (0..15).map(|run| u64::from(run < runs)).collect()
    }

    #[test]
    fn zeros_and_ones_give_fishers_exact_test() {
        // The lady tasting tea.
        assert_eq!(p_value(&[1, 1, 1, 1], &[0, 0, 0, 0]), 1.0 / 70.0);
        assert_eq!(p_value(&[1, 1, 1, 0], &[1, 0, 0, 0]), 17.0 / 70.0);

        // C(15, k) / C(30, k).
        assert_eq!(p_value(&events_in(5), &events_in(0)), 3003.0 / 142_506.0);
        assert_eq!(p_value(&events_in(6), &events_in(0)), 5005.0 / 593_775.0);
        assert_eq!(p_value(&events_in(15), &events_in(0)), 1.0 / 155_117_520.0);
    }

    #[test]
    fn ties_and_lower_values_are_not_significant() {
        assert_eq!(p_value(&[7; 15], &[7; 15]), 1.0);
        assert_eq!(p_value(&events_in(0), &events_in(6)), 1.0);
    }

    #[test]
    fn the_result_equals_that_of_listing_all_splits() {
        let mut random = oxkeeper_testkit::rng();
        for size in 1..10 {
            let values: Vec<u64> = (0..10).map(|_| random.u64(..20)).collect();
            let sum_of = |split: u32| -> u64 {
                (0..10).filter(|index| split & (1 << index) != 0).map(|index| values[index]).sum()
            };

            let observed = sum_of((1 << size) - 1);
            let splits = (0..1 << 10).filter(|split: &u32| split.count_ones() as usize == size);
            let as_high = splits.clone().filter(|split| sum_of(*split) >= observed);
            let expected = as_high.count() as f64 / splits.count() as f64;

            assert_eq!(p_value(&values[..size], &values[size..]), expected, "{size} of {values:?}");
        }
    }
}
