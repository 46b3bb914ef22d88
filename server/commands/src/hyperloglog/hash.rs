//! Hashes an element to a register and a rank.

use keyspace::types::murmur64a;

use super::{REGISTER_BITS, REGISTERS};

const SEED: u64 = 0xadc8_3b19;

/// Returns the register of an element, and its rank: the trailing zeros of the remaining hash bits, plus one.
pub(super) fn place(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element, SEED);
    let register = hash as usize & (REGISTERS - 1);
    // A sentinel bit limits the count of zeros.
    let rest = hash >> REGISTER_BITS | 1 << (64 - REGISTER_BITS);
    (register, rest.trailing_zeros() as u8 + 1)
}
