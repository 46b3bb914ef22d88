//! The dense encoding: 6 bits for each register, the first in the lowest bits of the first byte.

use super::{REGISTERS, Ranks};

const BITS: usize = 6;
const MASK: u16 = (1 << BITS) - 1;

/// Bytes of all registers.
pub(super) const BYTES: usize = REGISTERS * BITS / 8;

/// Where a register begins: byte and bit.
fn place(register: usize) -> (usize, usize) {
    (register * BITS / 8, register * BITS % 8)
}

/// The two bytes that a register may lie in; the last register lies in one.
fn window(registers: &[u8], byte: usize) -> u16 {
    let high = registers.get(byte + 1).copied().unwrap_or(0);
    u16::from_le_bytes([registers[byte], high])
}

/// The rank in a register.
pub(super) fn get(registers: &[u8], register: usize) -> u8 {
    let (byte, bit) = place(register);
    (window(registers, byte) >> bit & MASK) as u8
}

/// Sets the rank in a register.
pub(super) fn set(registers: &mut [u8], register: usize, rank: u8) {
    let (byte, bit) = place(register);
    let cleared = window(registers, byte) & !(MASK << bit);
    let [low, high] = (cleared | u16::from(rank) << bit).to_le_bytes();
    registers[byte] = low;
    if let Some(next) = registers.get_mut(byte + 1) {
        *next = high;
    }
}

/// The steps from eight packed registers to eight bytes. Each moves the upper half of every group of bits up by this distance.
const SPREADS: [(u64, u32); 3] = [
    (0x0000_ffff_ff00_0000, 8),
    (0x00ff_f000_00ff_f000, 4),
    (0x0fc0_0fc0_0fc0_0fc0, 2),
];

/// The ranks of eight registers.
fn unpack(packed: &[u8; BITS]) -> [u8; 8] {
    let mut word = [0; 8];
    word[..BITS].copy_from_slice(packed);
    let spread = |word: u64, (upper, by): (u64, u32)| word & !upper | (word & upper) << by;
    SPREADS
        .into_iter()
        .fold(u64::from_le_bytes(word), spread)
        .to_le_bytes()
}

/// Raises `ranks` to those in the registers.
pub(super) fn merge_into(ranks: &mut Ranks, registers: &[u8]) {
    // The compiler vectorizes the two loops over a block, but not one loop that does both.
    const WORDS: usize = 128;
    let (blocks, mut others) = (registers.as_chunks::<{ WORDS * BITS }>().0, [[0; 8]; WORDS]);
    for (ranks, block) in ranks
        .as_chunks_mut::<{ WORDS * 8 }>()
        .0
        .iter_mut()
        .zip(blocks)
    {
        for (others, packed) in others.iter_mut().zip(block.as_chunks().0) {
            *others = unpack(packed);
        }
        for (rank, other) in ranks.iter_mut().zip(others.as_flattened()) {
            *rank = (*rank).max(*other);
        }
    }
}

/// Sets all registers. Every rank must fit into a register.
pub(super) fn set_all(registers: &mut [u8], ranks: &Ranks) {
    let gather = |word: u64, (upper, by): (u64, u32)| word & !(upper << by) | word >> by & upper;
    let groups = registers.as_chunks_mut::<BITS>().0;
    for (packed, ranks) in groups.iter_mut().zip(ranks.as_chunks().0) {
        let word = SPREADS
            .into_iter()
            .rfold(u64::from_le_bytes(*ranks), gather);
        packed.copy_from_slice(&word.to_le_bytes()[..BITS]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::REGISTERS;
    use super::{BYTES, get, merge_into, set, set_all};

    #[test]
    fn whole_words_give_the_same_ranks_as_single_registers() {
        let rank = |register: usize| (register * register / 7 % 64) as u8;
        let mut registers = vec![0xff; BYTES];
        set_all(&mut registers, &std::array::from_fn(rank));
        let mut ranks = [20; REGISTERS];
        merge_into(&mut ranks, &registers);
        for (register, merged) in ranks.into_iter().enumerate() {
            assert_eq!(get(&registers, register), rank(register));
            assert_eq!(merged, rank(register).max(20));
        }
    }

    #[test]
    fn registers_do_not_touch_each_other() {
        let mut registers = vec![0; BYTES];
        for register in 0..REGISTERS {
            set(&mut registers, register, (register % 51) as u8);
        }
        for register in (0..REGISTERS).rev() {
            assert_eq!(get(&registers, register), (register % 51) as u8);
        }
    }
}
