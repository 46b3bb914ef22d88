//! Compares the tree with a sorted vector, and checks all node invariants after every change.

use proptest::prelude::*;

use super::node::Bound;
use super::*;

impl Ranking {
    /// Asserts all invariants of the nodes.
    fn check(&self, arena: &Arena) {
        let mut bytes = 0;
        let (count, _) = self.root.check(arena, None, None, true, &mut bytes);
        assert_eq!((count, bytes), (self.len, self.bytes));
    }
}

impl Node {
    /// Number of entries and height.
    fn check(
        &self,
        arena: &Arena,
        low: Option<&Bound>,
        high: Option<&Bound>,
        is_root: bool,
        bytes: &mut usize,
    ) -> (usize, usize) {
        *bytes += self.own_bytes();
        assert!(self.width() <= self.max_width());
        assert!(is_root || self.width() > 0);
        match self {
            Self::Leaf(entries) => {
                assert!(entries.windows(2).all(|pair| pair[0].is_before(
                    arena,
                    pair[1].score,
                    pair[1].member(arena)
                )));
                for entry in entries {
                    let is_before =
                        |it: &Bound| entry.is_before(arena, it.score, Member::Bytes(&it.member));
                    assert!(!low.is_some_and(is_before) && high.is_none_or(is_before));
                }
                (entries.len(), 0)
            }
            Self::Inner(inner) => {
                let width = inner.children.len();
                assert!(width > 1 && inner.bounds.len() == width && inner.counts.len() == width);
                let mut heights = Vec::new();
                for (at, child) in inner.children.iter().enumerate() {
                    let low = if at == 0 { low } else { inner.bounds.get(at) };
                    let high = inner.bounds.get(at + 1).or(high);
                    let (count, height) = child.check(arena, low, high, false, bytes);
                    assert_eq!(count, inner.counts[at]);
                    heights.push(height);
                }
                assert!(heights.windows(2).all(|pair| pair[0] == pair[1]));
                (inner.counts.iter().sum(), heights[0] + 1)
            }
        }
    }
}

type Model = Vec<(i32, Vec<u8>)>;

fn entry(arena: &mut Arena, (score, member): &(i32, Vec<u8>)) -> Ranked {
    Ranked {
        score: f64::from(*score),
        address: arena.insert(member, &[]),
    }
}

fn pairs<'a>(arena: &Arena, entries: impl Iterator<Item = &'a Ranked>) -> Model {
    entries
        .map(|entry| (entry.score as i32, entry.member(arena).bytes().to_vec()))
        .collect()
}

fn compare(ranking: &Ranking, arena: &Arena, model: &Model) {
    ranking.check(arena);
    assert_eq!(&pairs(arena, ranking.range(0..usize::MAX)), model);
    let mut back = pairs(arena, ranking.range(0..model.len()).rev());
    back.reverse();
    assert_eq!(&back, model);
    for (rank, (score, member)) in model.iter().enumerate() {
        assert_eq!(ranking.rank(f64::from(*score), member, arena), rank);
        assert_eq!(ranking.get(rank).unwrap().member(arena).bytes(), member);
    }
    assert!(ranking.get(model.len()).is_none());
}

fn pair() -> impl Strategy<Value = (i32, Vec<u8>)> {
    (-4..4, (0u16..200).prop_map(|n| n.to_be_bytes().to_vec()))
}

proptest! {
    #[test]
    fn is_a_sorted_sequence(
        start in proptest::collection::btree_set(pair(), 0..300),
        steps in proptest::collection::vec((pair(), 0u8..6, any::<usize>()), 0..150))
    {
        let mut model: Model = start.into_iter().collect();
        let mut arena = Arena::default();
        let entries = model.iter().map(|pair| entry(&mut arena, pair)).collect();
        let mut ranking = Ranking::from_sorted(entries, &arena);
        compare(&ranking, &arena, &model);
        for (pair, action, number) in steps {
            match (action, model.binary_search(&pair)) {
                (0..3, Err(at)) => {
                    ranking.insert(entry(&mut arena, &pair), &arena);
                    model.insert(at, pair);
                }
                (0..3, Ok(at)) => {
                    let taken = ranking.remove(f64::from(pair.0), &pair.1, &arena).unwrap();
                    prop_assert_eq!(taken.member(&arena).bytes(), model.remove(at).1);
                    arena.remove(taken.address);
                }
                (3, Err(_)) => prop_assert!(ranking.remove(f64::from(pair.0), &pair.1, &arena).is_none()),
                (3, Ok(at)) => {
                    let old = ranking.get(at).unwrap().address;
                    ranking.set_address(entry(&mut arena, &pair), &arena);
                    arena.remove(old);
                }
                _ if model.is_empty() => prop_assert!(ranking.remove_at(0, &arena).is_none()),
                _ => {
                    let at = number % model.len();
                    let taken = ranking.remove_at(at, &arena).unwrap();
                    prop_assert_eq!(taken.member(&arena).bytes(), model.remove(at).1);
                    arena.remove(taken.address);
                }
            }
            ranking.check(&arena);
        }
        compare(&ranking, &arena, &model);
        for from in 0..model.len() {
            let (mut both, to) = (ranking.range(from..model.len()), model.len());
            let front = pairs(&arena, both.by_ref().take((to - from) / 2));
            let mut back = pairs(&arena, both.rev());
            back.reverse();
            prop_assert_eq!(&[front, back].concat()[..], &model[from..]);
        }
    }
}

#[test]
fn grows_and_shrinks_in_any_order() {
    let orders: [fn(u32) -> u32; 3] = [|n| n, |n| 4999 - n, |n| n * 2017 % 5000];
    for order in orders {
        for undo in orders {
            let (mut ranking, mut arena) = (Ranking::default(), Arena::default());
            for n in (0..5000).map(order) {
                ranking.insert(entry(&mut arena, &(n as i32, vec![7])), &arena);
            }
            ranking.check(&arena);
            assert!(ranking.range(0..5000).is_sorted_by_key(|entry| entry.score));
            for (left, n) in (0..5000).map(undo).enumerate() {
                assert!(ranking.remove(f64::from(n), &[7], &arena).is_some());
                if left % 61 == 0 {
                    ranking.check(&arena);
                }
            }
            assert_eq!((ranking.len(), ranking.memory_bytes()), (0, 0));
        }
    }
}

#[test]
fn entries_in_order_fill_their_leaves() {
    let (mut ranking, mut arena) = (Ranking::default(), Arena::default());
    for n in 0..1000 {
        ranking.insert(entry(&mut arena, &(n, Vec::new())), &arena);
    }
    let per_entry = ranking.memory_bytes() as f64 / 1000.0 / size_of::<Ranked>() as f64;
    // The small nodes of tests have a great share of inner ones.
    assert!(per_entry < 3.5, "{per_entry}");
}
