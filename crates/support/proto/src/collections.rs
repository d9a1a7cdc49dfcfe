//! Hash tables with a seed that the process sets, so that simulated runs iterate in the same order
//! each time.
//!
//! Clients choose paths, and could provoke collisions if they knew the seed. The server therefore
//! calls [`set_seed`] with a random one, while the simulator uses the default.

use std::hash::{BuildHasher, Hasher};

#[allow(clippy::disallowed_types, reason = "other crates use the types defined here")]
/// A hash map with a repeatable order.
pub type HashMap<K, V> = std::collections::hash_map::HashMap<K, V, SeededState>;
#[allow(clippy::disallowed_types, reason = "other crates use the types defined here")]
/// A hash set with a repeatable order.
pub type HashSet<K> = std::collections::hash_set::HashSet<K, SeededState>;

static SEED: std::sync::atomic::AtomicU64 =
    std::sync::atomic::AtomicU64::new(0x9e37_79b9_7f4a_7c15);

/// Sets the seed of all tables that are created from now on.
pub fn set_seed(seed: u64) {
    SEED.store(seed | 1, std::sync::atomic::Ordering::Relaxed);
}

/// Returns the current seed.
pub fn seed() -> u64 {
    SEED.load(std::sync::atomic::Ordering::Relaxed)
}

/// Creates hashers with the seed of the process.
#[derive(Clone, Copy, Debug)]
pub struct SeededState(u64);

impl Default for SeededState {
    fn default() -> Self {
        Self(seed())
    }
}

impl BuildHasher for SeededState {
    type Hasher = SeededHasher;

    fn build_hasher(&self) -> SeededHasher {
        SeededHasher { state: self.0 }
    }
}

/// A fast hasher that needs one 64-bit by 64-bit multiplication for each eight bytes of input.
#[derive(Clone, Copy, Debug)]
pub struct SeededHasher {
    state: u64,
}

const MULTIPLIER: u64 = 0xd6e8_feb8_6659_fd93;

impl SeededHasher {
    #[inline]
    fn fold(&mut self, word: u64) {
        let wide = u128::from(self.state ^ word) * u128::from(MULTIPLIER);
        self.state = (wide as u64) ^ ((wide >> 64) as u64) ^ word.rotate_left(32);
    }
}

impl Hasher for SeededHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (chunks, rest) = bytes.as_chunks();
        for chunk in chunks {
            self.fold(u64::from_le_bytes(*chunk));
        }

        let mut last = [0u8; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.fold(u64::from_le_bytes(last) ^ (bytes.len() as u64) << 56);
    }

    #[inline]
    fn write_u8(&mut self, value: u8) {
        self.fold(u64::from(value));
    }

    #[inline]
    fn write_u32(&mut self, value: u32) {
        self.fold(u64::from(value));
    }

    #[inline]
    fn write_u64(&mut self, value: u64) {
        self.fold(value);
    }

    #[inline]
    fn write_i64(&mut self, value: i64) {
        self.fold(value as u64);
    }

    #[inline]
    fn write_usize(&mut self, value: usize) {
        self.fold(value as u64);
    }

    #[inline]
    fn finish(&self) -> u64 {
        let wide = u128::from(self.state) * u128::from(MULTIPLIER);
        (wide as u64) ^ ((wide >> 64) as u64)
    }
}
