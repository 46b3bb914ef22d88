//! An ordered map whose clones share their memory: a copy-on-write B+ tree.
//!
//! A clone costs O(1), and a change O(log n) even while clones exist. Comparing a map with an earlier clone costs only the changes since.
//! Nodes are split when they are full and removed when they are empty. They are never merged.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// A node with this many entries or children is split.
const FULL: usize = 32;

/// An ordered map with cheap clones. Keys and values should be cheap to clone too, because a change copies some of them.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

/// A node, with a lower bound of its keys. The bound of a branch's first child is ignored.
type Child<K, V> = (K, Arc<Node<K, V>>);

fn position<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(known, _)| known.borrow().cmp(key))
}

fn child_position<K: Borrow<Q>, V, Q: Ord + ?Sized>(children: &[Child<K, V>], key: &Q) -> usize {
    let bounded = children.get(1..).unwrap_or_default();
    bounded.partition_point(|(bound, _)| bound.borrow() <= key)
}

/// Inserts an item. If that fills the node, returns its upper half and the first key there.
fn insert_at<K: Clone, T>(
    items: &mut Vec<(K, T)>,
    at: usize,
    item: (K, T),
) -> Option<(K, Vec<(K, T)>)> {
    items.reserve_exact(1);
    items.insert(at, item);
    if items.len() < FULL {
        return None;
    }
    let upper = items.split_off(FULL / 2);
    items.shrink_to_fit();
    let bound = upper.first()?.0.clone();
    Some((bound, upper))
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Puts a replaced value into `old`. Returns the new sibling if this node was split.
    fn insert(&mut self, key: K, value: V, old: &mut Option<V>) -> Option<Child<K, V>> {
        match self {
            Self::Leaf(entries) => match position(entries, &key) {
                Ok(at) => {
                    *old = Some(std::mem::replace(&mut entries.get_mut(at)?.1, value));
                    None
                }
                Err(at) => {
                    let (bound, upper) = insert_at(entries, at, (key, value))?;
                    Some((bound, Arc::new(Self::Leaf(upper))))
                }
            },
            Self::Branch(children) => {
                let at = child_position(children, &key);
                let sibling =
                    Arc::make_mut(&mut children.get_mut(at)?.1).insert(key, value, old)?;
                let (bound, upper) = insert_at(children, at + 1, sibling)?;
                Some((bound, Arc::new(Self::Branch(upper))))
            }
        }
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                let (_, value) = entries.remove(position(entries, key).ok()?);
                entries.shrink_to_fit();
                Some(value)
            }
            Self::Branch(children) => {
                let at = child_position(children, key);
                let child = Arc::make_mut(&mut children.get_mut(at)?.1);
                let value = child.remove(key);
                if matches!(child, Self::Leaf(entries) if entries.is_empty()) {
                    children.remove(at);
                }
                if children.is_empty() {
                    *self = Self::Leaf(Vec::new());
                }
                value
            }
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self {
            root: Arc::new(Node::Leaf(Vec::new())),
            len: 0,
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(entries) => return Some(&entries.get(position(entries, key).ok()?)?.1),
                Node::Branch(children) => node = &children.get(child_position(children, key))?.1,
            }
        }
    }

    /// Sets the value of a key. Returns the value that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let mut old = None;
        if let Some(upper) = Arc::make_mut(&mut self.root).insert(key, value, &mut old) {
            let lower = (upper.0.clone(), Arc::clone(&self.root));
            self.root = Arc::new(Node::Branch(vec![lower, upper]));
        }
        self.len += usize::from(old.is_none());
        old
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // A missing key must not copy shared nodes.
        self.get(key)?;
        self.len -= 1;
        Arc::make_mut(&mut self.root).remove(key)
    }

    /// All entries, in the order of their keys.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        Iter {
            cursor: Cursor::of(self),
            left: self.len,
        }
    }

    /// The keys whose values differ from those in `before`, in order, each with its value here. Skips the nodes that both maps share.
    pub fn changes_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>)>
    where
        V: PartialEq,
    {
        let (mut new, mut old) = (Cursor::of(self), Cursor::of(before));
        std::iter::from_fn(move || {
            loop {
                let order = match (new.0.last(), old.0.last()) {
                    (Some(Step::Node(a)), Some(Step::Node(b))) if std::ptr::eq(*a, *b) => {
                        new.0.pop();
                        old.0.pop();
                        continue;
                    }
                    (Some(Step::Node(_)), _) | (_, Some(Step::Node(_))) => {
                        new.descend();
                        old.descend();
                        continue;
                    }
                    (Some(Step::Entry(a, _)), Some(Step::Entry(b, _))) => K::cmp(a, b),
                    (Some(_), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                if order.is_gt() {
                    return old.next_entry().map(|(key, _)| (key, None));
                }
                let (key, value) = new.next_entry()?;
                if order.is_lt() || old.next_entry()?.1 != value {
                    return Some((key, Some(value)));
                }
            }
        })
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.changes_since(other).next().is_none()
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

enum Step<'a, K, V> {
    Node(&'a Node<K, V>),
    Entry(&'a K, &'a V),
}

/// What is left of a walk through a map. The next step is the last.
struct Cursor<'a, K, V>(Vec<Step<'a, K, V>>);

impl<'a, K, V> Cursor<'a, K, V> {
    fn of(map: &'a SharedMap<K, V>) -> Self {
        Self(vec![Step::Node(&map.root)])
    }

    /// If the next step is a node, replaces it by its contents.
    fn descend(&mut self) {
        let Some(&Step::Node(node)) = self.0.last() else {
            return;
        };
        self.0.pop();
        match node {
            Node::Leaf(entries) => {
                let steps = entries.iter().map(|(key, value)| Step::Entry(key, value));
                self.0.extend(steps.rev());
            }
            Node::Branch(children) => {
                let steps = children.iter().map(|(_, child)| Step::Node(child));
                self.0.extend(steps.rev());
            }
        }
    }

    fn next_entry(&mut self) -> Option<(&'a K, &'a V)> {
        loop {
            if let Step::Entry(key, value) = *self.0.last()? {
                self.0.pop();
                return Some((key, value));
            }
            self.descend();
        }
    }
}

struct Iter<'a, K, V> {
    cursor: Cursor<'a, K, V>,
    left: usize,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.cursor.next_entry()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    use storage::random;

    use super::{FULL, SharedMap};

    #[test]
    fn it_behaves_like_a_btree_map_and_its_clones_do_not_change() {
        let (mut map, mut model, mut seed) = (SharedMap::default(), BTreeMap::new(), 1);
        for round in 0..60 {
            let (before, model_before) = (map.clone(), model.clone());
            for _ in 0..500 {
                let [key, value] = [3000, 4].map(|range| random::next(&mut seed) % range);
                match value {
                    0 => assert_eq!(map.remove(&key), model.remove(&key)),
                    _ => assert_eq!(map.insert(key, value), model.insert(key, value)),
                }
            }
            // Empties whole nodes, and at times the whole map.
            for key in (0..3000).take([0, 0, 0, 0, 700, 3000][round % 6]) {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert!(map.iter().eq(&model) && before.iter().eq(&model_before));
            assert!((0..3000).all(|key| map.get(&key) == model.get(&key)));
            let keys: BTreeSet<_> = model.keys().chain(model_before.keys()).collect();
            let changes = keys.into_iter().map(|key| (key, model.get(key)));
            let changes = changes.filter(|(key, value)| model_before.get(key) != *value);
            assert!(map.changes_since(&before).eq(changes));
        }
    }

    /// Counts its clones and comparisons.
    struct Counted<'a>(&'a Cell<usize>);

    impl Clone for Counted<'_> {
        fn clone(&self) -> Self {
            self.0.set(self.0.get() + 1);
            Self(self.0)
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, _: &Self) -> bool {
            self.0.set(self.0.get() + 1);
            true
        }
    }

    #[test]
    fn changing_and_comparing_a_clone_touches_few_values_at_any_size() {
        let (work, mut map) = (Cell::new(0), SharedMap::default());
        for number in 0..10_000_u32 {
            let (before, key) = (map.clone(), number * 7919 % 10_007);
            map.insert(key, Counted(&work));
            assert!(map.changes_since(&before).map(|it| *it.0).eq([key]));
            assert!(work.take() <= 6 * FULL, "at {number} entries");
        }
    }
}
