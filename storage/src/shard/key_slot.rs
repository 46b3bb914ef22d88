//! The hash slot of a key.

use crc::{CRC_16_XMODEM, Crc, Table};

use crate::ids::{SLOT_COUNT, Slot};

/// CRC16 with slice-by-16 tables: a short key costs a few nanoseconds.
static CRC16: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// The slot of `key`, as the Redis Cluster specification says: CRC16 (XMODEM) modulo 16384, of the part between the
/// first `{` and the next `}` when there is one and it is not empty, else of the whole key.
#[inline]
pub fn slot_of(key: &[u8]) -> Slot {
    Slot(CRC16.checksum(hash_tag(key)) % SLOT_COUNT)
}

/// Whether only a part of `key` decides its slot.
pub fn has_hash_tag(key: &[u8]) -> bool {
    hash_tag(key).len() < key.len()
}

#[inline]
fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = key.iter().position(|&byte| byte == b'{') else {
        return key;
    };
    let Some((_, after)) = key.split_at_checked(open + 1) else {
        return key;
    };
    match after.iter().position(|&byte| byte == b'}') {
        Some(length) if length > 0 => after.get(..length).unwrap_or(key),
        _ => key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_redis_cluster() {
        // The specification's own check value, and pairs from CLUSTER KEYSLOT of redis-server 7.0.15.
        assert_eq!(CRC16.checksum(b"123456789"), 0x31c3);
        assert_eq!(slot_of(b"foo").get(), 12182);
        assert_eq!(slot_of(b"bar").get(), 5061);
        assert_eq!(slot_of(b"").get(), 0);
        assert_eq!(
            slot_of(b"{user1000}.following"),
            slot_of(b"{user1000}.followers")
        );
        assert_eq!(slot_of(b"{user1000}.following"), slot_of(b"user1000"));
        assert_eq!(slot_of(b"foo{{bar}}zap"), slot_of(b"{bar"));
        assert_eq!(slot_of(b"foo{bar}{zap}"), slot_of(b"bar"));
        assert_ne!(slot_of(b"foo{}{bar}"), slot_of(b"bar"));
        assert_eq!(hash_tag(b"foo{}{bar}"), b"foo{}{bar}");
        assert_eq!(hash_tag(b"foo{bar"), b"foo{bar");
        assert_eq!(hash_tag(b"foo{"), b"foo{");
    }
}
