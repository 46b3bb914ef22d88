//! Compares the arena with a plain map, and bounds its memory.

use proptest::prelude::*;

use super::*;

/// An arena, and what must be at each address.
#[derive(Default)]
struct Checked {
    arena: Arena,
    elements: Vec<(Address, Vec<u8>, Vec<u8>)>,
    writes: u8,
    moves: usize,
}

impl Checked {
    /// Bytes that differ from those of the last call, and look like lengths and holes.
    fn bytes(&mut self, len: usize) -> Vec<u8> {
        self.writes = self.writes.wrapping_sub(1);
        (0..len).map(|at| self.writes ^ at as u8).collect()
    }

    fn insert(&mut self, key_len: usize, value_len: usize) {
        let (key, value) = (self.bytes(key_len), self.bytes(value_len));
        let (head, tail) = value.split_at(value_len / 3);
        let address = self.arena.insert(&key, &[head, tail]);
        self.elements.push((address, key, value));
        self.compact();
    }

    fn set_value(&mut self, nth: usize, len: usize) {
        let new = self.bytes(len);
        let (address, key, value) = &mut self.elements[nth];
        *address = self.arena.set_value(*address, key, &[&new]);
        *value = new;
        self.compact();
    }

    fn remove(&mut self, nth: usize) {
        self.arena.remove(self.elements.remove(nth).0);
        self.compact();
    }

    fn compact(&mut self) {
        if !self.arena.needs_compaction() {
            return;
        }
        for old in self.arena.next_to_move() {
            let element = self.elements.iter_mut().find(|it| it.0 == old).unwrap();
            self.moves += 1;
            self.arena.relocate(old, |arena, new| {
                assert_eq!(arena.get(old), arena.get(new));
                element.0 = new;
            });
        }
    }

    fn check(&self) {
        let Self { arena, .. } = self;
        for (address, key, value) in &self.elements {
            assert_eq!(arena.get(*address), Element { key, value });
        }
        let pages = |bytes: fn(&Page) -> usize| arena.pages.iter().map(bytes).sum::<usize>();
        let lengths = self.elements.iter().map(|it| it.1.len() + it.2.len());
        assert_eq!(arena.content_bytes(), lengths.sum::<usize>());
        assert_eq!(arena.allocated_bytes, pages(|it| it.bytes.capacity()));
        assert_eq!(arena.hole_bytes, pages(|it| it.hole_bytes as usize));
        assert_eq!(
            arena.hole_bytes + arena.element_bytes,
            pages(|it| it.bytes.len())
        );
    }

    fn filled(count: usize) -> Self {
        let mut checked = Self::default();
        (0..count).for_each(|_| checked.insert(10, 8));
        checked
    }

    /// Its memory, as a multiple of what the elements need.
    fn overhead(&self) -> f64 {
        self.arena.memory_bytes() as f64 / self.arena.element_bytes as f64
    }
}

fn any_length() -> impl Strategy<Value = usize> {
    prop_oneof![4 => 0..12usize, 2 => 0..300usize, 1 => 252..258usize]
}

proptest! {
    #[test]
    fn elements_keep_their_bytes(steps in proptest::collection::vec((0..7u8, any::<usize>(), any_length(), any_length()), 0..600)) {
        let mut checked = Checked::default();
        for (action, number, key_len, value_len) in steps {
            match (action, number.checked_rem(checked.elements.len())) {
                (0..2, Some(nth)) => checked.set_value(nth, value_len),
                (2..4, Some(nth)) => checked.remove(nth),
                _ => checked.insert(key_len, value_len),
            }
        }
        checked.check();
        checked.arena = checked.arena.clone();
        checked.check();
    }
}

#[test]
fn elements_that_come_and_go_fill_the_holes() {
    let mut checked = Checked::filled(2000);
    let before = checked.arena.allocated_bytes;
    for step in 0..10_000 {
        checked.remove(step * 7919 % 2000);
        checked.insert(8, 10);
    }
    checked.check();
    assert_eq!((checked.arena.allocated_bytes, checked.moves), (before, 0));
    assert!(checked.overhead() < 1.1, "{}", checked.overhead());
}

#[test]
fn a_shrinking_arena_gives_its_memory_back_and_moves_few_elements() {
    for (stride, most_moves) in [(0, 200), (7919, 2500)] {
        let mut checked = Checked::filled(4000);
        for left in (101..=4000).rev() {
            checked.remove((4000 - left) * stride % left);
            assert!(
                checked.overhead() < 5.0,
                "{} with {left}",
                checked.overhead()
            );
        }
        checked.check();
        assert!(checked.moves <= most_moves, "{}", checked.moves);
    }
}

#[test]
fn values_that_outgrow_their_holes_do_not_pile_them_up() {
    let mut checked = Checked::filled(2000);
    for len in (10..40).step_by(2) {
        for step in 0..2000 {
            checked.set_value(step * 7919 % 2000, len);
            assert!(checked.overhead() < 1.5, "{} at {len}", checked.overhead());
        }
    }
    checked.check();
}

#[test]
fn elements_beyond_the_last_address_are_boxed() {
    let mut checked = Checked::default();
    (0..1500).for_each(|_| checked.insert(100, 100));
    assert_eq!(checked.arena.boxed.len(), 1500 - 5 * MAX_PAGES);
    for step in 0..1500 {
        checked.set_value(step, 110);
    }
    checked.check();
    (0..1500).for_each(|_| checked.remove(0));
    checked.check();
    assert_eq!(checked.arena.boxed.memory_bytes(), 0);
}

#[test]
fn the_last_long_elements_do_not_keep_the_room_of_the_others() {
    let mut checked = Checked::default();
    (0..4000).for_each(|_| checked.insert(10, 290));
    (0..3950).for_each(|_| checked.remove(0));
    checked.check();
    let bytes = checked.arena.memory_bytes();
    assert!(bytes < 50 * 600, "{bytes}");
}
