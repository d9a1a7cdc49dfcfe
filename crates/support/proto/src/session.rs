//! Session ids, and the passwords that all servers derive from them.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// The id of a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub i64);

/// The two bits after the server id, and their value in the id of a secret session. The 8 bits of
/// its range follow.
const KIND_MASK: i64 = 0b11 << 54;
const SECRET_KIND: i64 = 0b01 << 54;
const RANGE_SHIFT: u32 = 46;
/// The id of a secret session makes room for its range by dropping these low bits of the counter.
const DROPPED_BITS: u32 = 8;

impl SessionId {
    /// Stands for no session: in requests for a new one, and in transactions of the server itself.
    pub const NONE: SessionId = SessionId(0);

    /// Returns the first id of a server that starts at `time_ms` (since 1970). The top byte is the
    /// server id, the next 40 bits are the low bits of the time, and the last 16 bits are a
    /// counter.
    pub const fn first(server_id: u8, time_ms: u64) -> Self {
        let id = (((time_ms << 24) >> 8) | ((server_id as u64) << 56)) as i64;
        // `i64::MIN` is not a valid session id, because that `ephemeralOwner` marks a container.
        if id == i64::MIN { Self(id + 1) } else { Self(id) }
    }

    /// Returns the lowest byte of the number of the server that has assigned the id.
    pub const fn server_id(self) -> u8 {
        (self.0 >> 56) as u8
    }

    /// Returns the following id.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }

    /// Takes the next id from this counter: a secret one in `range`, or else an ordinary one.
    #[must_use]
    pub const fn take(&mut self, range: Option<u8>) -> Self {
        let (id, step) = match range {
            Some(range) => (self.in_range(range), 1 << DROPPED_BITS),
            // The clock is at a time that would make the id look secret.
            None if self.range().is_some() => (Self(self.0 | KIND_MASK), 1),
            None => (*self, 1),
        };
        self.0 = self.0.wrapping_add(step);
        id
    }

    /// Returns the id of a secret session that stands for this value of the counter.
    #[must_use]
    pub const fn in_range(self, range: u8) -> Self {
        let server = (self.server_id() as i64) << 56;
        let position = (self.0 >> DROPPED_BITS) & ((1 << RANGE_SHIFT) - 1);
        Self(server | SECRET_KIND | (range as i64) << RANGE_SHIFT | position)
    }

    /// Returns the range, if the id has the form of a secret session's.
    pub const fn range(self) -> Option<u8> {
        if self.0 & KIND_MASK == SECRET_KIND { Some((self.0 >> RANGE_SHIFT) as u8) } else { None }
    }

    /// Writes the id as `{:#x}` does, but several times faster. A listing may have a million.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn write_to(self, out: &mut impl fmt::Write) -> fmt::Result {
        let id = self.0.cast_unsigned();
        let digit_count = id.max(1).ilog2() as usize / 4 + 1;

        let mut text = *b"0x0000000000000000";
        for (place, digit) in text[2..2 + digit_count].iter_mut().rev().enumerate() {
            *digit = b"0123456789abcdef"[(id >> (4 * place)) as usize % 16];
        }
        out.write_str(std::str::from_utf8(&text[..2 + digit_count]).unwrap_or_default())
    }

    /// Computes the password that a client needs to resume the session: 16 bytes of Java's `Random`
    /// with the id as seed. Without a secret, all servers of an ensemble compute the same.
    pub fn password(self) -> [u8; 16] {
        const SALT: i64 = 0xB341_5C00;
        const MULTIPLIER: u64 = 0x5_DEEC_E66D;
        const INCREMENT: u64 = 0xB;
        const MASK: u64 = (1 << 48) - 1;

        let mut state = ((self.0 ^ SALT) as u64 ^ MULTIPLIER) & MASK;
        let mut password = [0; 16];
        for word in password.as_chunks_mut().0 {
            state = state.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) & MASK;
            *word = ((state >> 16) as u32).to_le_bytes();
        }
        password
    }
}

/// Formats as ZooKeeper does: `0x` and hexadecimal without padding.
impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_to(f)
    }
}

/// Reads an id as any tool prints it: hexadecimal as in logs and the Stat, or decimal as in the
/// AdminServer's `/commands`. Without `0x`, digits alone are decimal.
impl FromStr for SessionId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let unsigned = |digits, radix| u64::from_str_radix(digits, radix).map(u64::cast_signed);
        match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
            Some(digits) => unsigned(digits, 16),
            None => text.parse().or_else(|_| unsigned(text, 10)).or_else(|_| unsigned(text, 16)),
        }
        .map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_passwords_match_java() {
        for (id, password) in [
            (0x0100_0012_6cb8_0000, "3a5e98303f6c958ba87cf4c1204c9a6d"),
            (0x0100_0012_6cb8_0005, "99037b305fe6f1e372cbf89a42f8006f"),
            (0x0100_0012_6cb8_000e, "f9a85d307f604e3c3c1afd7364a46770"),
            (0x0100_0012_6cb8_000f, "0cca57301fac2d81325d649f382d7c3d"),
        ] {
            let hex: String = SessionId(id).password().iter().map(|b| format!("{b:02x}")).collect();
            assert_eq!(hex, password, "session {id:#x}");
        }
    }

    #[test]
    fn session_ids_are_parsed_in_hex_and_decimal() {
        for (text, expected) in [
            ("0x100000a2b3c0001", Some(0x0100_000a_2b3c_0001)),
            (" 0X100000A2B3C0001\r\n", Some(0x0100_000a_2b3c_0001)),
            ("100000a2b3c0001", Some(0x0100_000a_2b3c_0001)),
            ("72057594037927937", Some(0x0100_0000_0000_0001)),
            ("0xff00000000000001", Some(-0x00ff_ffff_ffff_ffff)),
            ("-72057594037927935", Some(-0x00ff_ffff_ffff_ffff)),
            ("18374686479671623681", Some(-0x00ff_ffff_ffff_ffff)),
            ("", None),
            ("0x", None),
            ("/lock", None),
            ("0x10000000000000000", None),
        ] {
            assert_eq!(text.parse().ok(), expected.map(SessionId), "{text:?}");
        }
    }

    #[test]
    fn secret_ids_keep_the_server_and_follow_the_clock() {
        const NOW_MS: u64 = 1_799_000_000_000;
        let mut counter = SessionId::first(200, NOW_MS);
        let mut ids: Vec<_> = (0..256).map(|_| counter.take(Some(255))).collect();
        // A restart one millisecond later continues after them.
        ids.push(SessionId::first(200, NOW_MS + 1).take(Some(255)));

        assert!(ids.windows(2).all(|pair| pair[0].next() == pair[1]));
        assert!(ids.iter().all(|id| id.server_id() == 200 && id.range() == Some(255)));
    }

    #[test]
    fn ids_are_displayed_in_hexadecimal() {
        for id in [0, 1, 15, 16, 0x0100_0012_6cb8_0000, i64::MAX, i64::MIN, -1] {
            assert_eq!(SessionId(id).to_string(), format!("{id:#x}"));
        }
    }

    #[test]
    fn an_ordinary_id_never_looks_secret() {
        const YEAR_MS: u64 = 365 * 86_400_000;
        for year in 0..100 {
            let id = SessionId::first(3, year * YEAR_MS).take(None);
            assert_eq!((id.server_id(), id.range()), (3, None), "{year}");
        }
    }

    #[test]
    fn the_first_session_id_contains_server_and_time() {
        assert_eq!(SessionId::first(1, 0x12_6cb8), SessionId(0x0100_0012_6cb8_0000));
    }
}
