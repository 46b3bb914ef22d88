//! The register and rank that its hash gives an element.

use storage::types::murmur64a;

use super::{REGISTER_BITS, REGISTERS};

const SEED: u64 = 0xadc8_3b19;

/// The register of an element, and its rank there: the trailing zeros of the other bits, and one.
pub(super) fn place(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element, SEED);
    let register = hash as usize & (REGISTERS - 1);
    // A bit beyond the last ends the zeros.
    let rest = hash >> REGISTER_BITS | 1 << (64 - REGISTER_BITS);
    (register, rest.trailing_zeros() as u8 + 1)
}
