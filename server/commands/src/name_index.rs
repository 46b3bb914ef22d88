//! Finds the value of a command's name, ignoring case and without allocation. Every command is looked up several times.

/// The bytes of a name that [`ends`] covers.
const ENDS_BYTES: usize = 8;

/// A fixed set of names, each with a value.
pub struct NameIndex<T> {
    /// Open addressing in a power of two of slots, at most a quarter full. The names are fixed, so nobody can provoke collisions.
    slots: Vec<Option<Slot<T>>>,
}

#[derive(Clone, Copy)]
struct Slot<T> {
    ends: u64,
    name: &'static str,
    value: T,
}

impl<T: Copy> NameIndex<T> {
    /// Panics if a name occurs twice.
    pub fn new(named: impl Iterator<Item = (&'static str, T)>) -> Self {
        let named = Vec::from_iter(named);
        let mut index = Self {
            slots: vec![None; (named.len() * 4).next_power_of_two()],
        };
        for (name, value) in named {
            let (ends, at) = (ends(name.as_bytes()), index.place_of(name.as_bytes()));
            let former = index.slots[at].replace(Slot { ends, name, value });
            assert!(former.is_none(), "two commands are named {name}");
        }
        index
    }

    /// The value of this name.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<T> {
        self.slots[self.place_of(name)].map(|slot| slot.value)
    }

    /// All values, in no particular order.
    pub fn values(&self) -> impl Iterator<Item = T> {
        self.slots.iter().flatten().map(|slot| slot.value)
    }

    /// The slot that has this name, or else the empty one that would get it.
    #[inline]
    fn place_of(&self, name: &[u8]) -> usize {
        let (ends, mask) = (ends(name), self.slots.len() - 1);
        let mut at = (ends.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) as usize & mask;
        while let Some(slot) = &self.slots[at] {
            if slot.ends == ends
                && slot.name.len() == name.len()
                && (name.len() <= ENDS_BYTES || slot.name.as_bytes().eq_ignore_ascii_case(name))
            {
                break;
            }
            at = (at + 1) & mask;
        }
        at
    }
}

/// Both ends of a name, in lower case. With its length, they identify a short name, which so needs no loop over its bytes.
#[inline]
fn ends(name: &[u8]) -> u64 {
    let mut ends: [u8; ENDS_BYTES] = match *name {
        [a, b, c, d, ..] if let [.., w, x, y, z] = *name => [a, b, c, d, w, x, y, z],
        [a, b, c] => [a, b, c, 0, 0, 0, 0, 0],
        [a, b] => [a, b, 0, 0, 0, 0, 0, 0],
        [a] => [a, 0, 0, 0, 0, 0, 0, 0],
        _ => [0; ENDS_BYTES],
    };
    ends.make_ascii_lowercase();
    u64::from_le_bytes(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_of_a_name_counts_but_not_its_case() {
        let names = [
            "a",
            "ab",
            "get",
            "incr",
            "aaaaa",
            "bitfield",
            "json.mget",
            "bitfield_ro",
        ];
        let index = NameIndex::new(names.into_iter().map(|name| (name, name)));
        for name in names {
            assert_eq!(index.get(name.to_uppercase().as_bytes()), Some(name));
            for (at, byte) in (0..name.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
                let mut other = name.as_bytes().to_vec();
                other[at] = byte;
                let expected = other.eq_ignore_ascii_case(name.as_bytes()).then_some(name);
                assert_eq!(index.get(&other), expected, "{}", other.escape_ascii());
            }
        }
        for unknown in ["", "get\0", "aaaa", "aaaaaa", "incrincr"] {
            assert_eq!(index.get(unknown.as_bytes()), None, "{unknown}");
        }
    }
}
