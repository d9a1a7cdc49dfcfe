//! Seeded randomness: the same code draws the same cases.

pub use fastrand::Rng;

const DEFAULT_SEED: u64 = 1;

/// Returns `OXKEEPER_SEED`, or a fixed number.
///
/// # Panics
/// If the variable is not a number.
pub fn seed() -> u64 {
    let Some(text) = std::env::var_os("OXKEEPER_SEED") else { return DEFAULT_SEED };
    let seed = text.to_str().and_then(|text| text.parse().ok());
    seed.unwrap_or_else(|| panic!("OXKEEPER_SEED={} is not a number", text.display()))
}

/// Returns a generator that starts from [`seed`]. It prints the seed, so that the output of a
/// failed test has it.
pub fn rng() -> Rng {
    let seed = seed();
    println!("OXKEEPER_SEED={seed}");
    Rng::with_seed(seed)
}
