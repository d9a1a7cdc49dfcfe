//! Encodes the Stat of a node in one piece. Nearly every reply ends with one.

use crate::records::Stat;

/// Length of an encoded Stat.
const LENGTH: usize = 68;

impl Stat {
    /// Does the same as [`Record::write`](crate::Record::write), and is faster.
    #[inline]
    pub fn append_to(&self, out: &mut Vec<u8>) {
        let mut bytes = [0; LENGTH];
        bytes[0..8].copy_from_slice(&self.czxid.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.mzxid.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.ctime.to_be_bytes());
        bytes[24..32].copy_from_slice(&self.mtime.to_be_bytes());
        bytes[32..36].copy_from_slice(&self.version.to_be_bytes());
        bytes[36..40].copy_from_slice(&self.cversion.to_be_bytes());
        bytes[40..44].copy_from_slice(&self.aversion.to_be_bytes());
        bytes[44..52].copy_from_slice(&self.ephemeral_owner.to_be_bytes());
        bytes[52..56].copy_from_slice(&self.data_length.to_be_bytes());
        bytes[56..60].copy_from_slice(&self.num_children.to_be_bytes());
        bytes[60..68].copy_from_slice(&self.pzxid.to_be_bytes());
        out.extend_from_slice(&bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;

    #[test]
    fn the_fast_stat_encoder_matches_the_generated_one() {
        let stat = Stat {
            czxid: 0x0102_0304_0506_0708,
            mzxid: -2,
            ctime: 3,
            mtime: i64::MIN,
            version: 5,
            cversion: -6,
            aversion: 7,
            ephemeral_owner: 8 << 56,
            data_length: 9,
            num_children: 10,
            pzxid: 11,
        };
        let mut bytes = Vec::new();
        stat.append_to(&mut bytes);
        assert_eq!(bytes, stat.to_bytes());
    }
}
