//! Transaction ids (zxids): an epoch in the high 32 bits and a counter in the low 32 bits.

use std::fmt;

/// The number of a transaction. As in ZooKeeper, it is ordered as a signed integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid before the first transaction.
    pub const ZERO: Zxid = Zxid(0);

    /// Creates a zxid from its two halves.
    pub const fn new(epoch: u32, counter: u32) -> Self {
        Self(((epoch as i64) << 32) | counter as i64)
    }

    /// Returns the epoch of the leader that has proposed the transaction.
    pub const fn epoch(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// Returns the number of the transaction within its epoch.
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// Returns the following zxid.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Reads a zxid as it is displayed: `0x` and hexadecimal digits.
    pub fn from_hex(text: &str) -> Option<Self> {
        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
        Some(Self(u64::from_str_radix(digits, 16).ok()?.try_into().ok()?))
    }
}

/// Formats as ZooKeeper does in log lines: `0x` and hexadecimal without padding.
impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// Formats as in file names: hexadecimal without `0x`.
impl fmt::LowerHex for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}
