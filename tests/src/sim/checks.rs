//! The checkers of the log, the lease and the replicas' data.

use storage::ids::{LogIndex, StoreId};

use super::node::AppliedEntry;
use super::replica::Running;
use super::sabotage::Sabotage;
use super::world::World;

impl World {
    /// Panics unless every replica applies the same entry at each index, every time.
    pub(super) fn assert_one_history(&mut self, store: StoreId, entries: Vec<AppliedEntry>) {
        if self.nodes[&store].is_foreign {
            return;
        }
        for AppliedEntry { index, term, data } in entries {
            let (known_term, known) = self
                .committed
                .entry(index)
                .or_insert_with(|| (term, data.clone()));
            assert!(
                *known_term == term
                    && data.is_none_or(|data| *known.get_or_insert(data.clone()) == data),
                "seed {}: index {index} was committed in term {known_term} and, with another entry, in term {term}",
                self.options.seed
            );
        }
    }

    /// A read under a lease must see all that this node has applied. Faults that break leases are left for the history check to find.
    pub(super) fn assert_not_ahead_of_lease(&self, store: StoreId) {
        let executed = |store: u64| {
            let running = self.nodes[&StoreId(store)].running.as_ref();
            running.map_or(LogIndex(0), Running::executed)
        };
        let (applied, seed) = (executed(store.get()), self.options.seed);
        let is_honest = self.options.sabotage == Sabotage::None && !self.options.pauses_stop_clocks;
        let is_honest = is_honest && self.nodes.values().all(|node| !node.is_foreign);
        for other in self.nodes.keys().map(|it| it.get()).filter(|_| is_honest) {
            assert!(
                executed(other) >= applied || !self.has_lease(other),
                "seed {seed}: {store} has executed entry {applied} before {other}, which holds a lease"
            );
        }
    }

    pub(super) fn assert_equal_digests(&self) {
        let digests: Vec<_> = self
            .member_nodes()
            .into_iter()
            .filter_map(|node| {
                let running = node.running.as_ref()?;
                let dataset = running.machine.dataset().read();
                Some((
                    node.store,
                    dataset.digest().expect("a digest"),
                    (dataset.apply_state().reset_ms, dataset.definitions()),
                ))
            })
            .collect();
        let equal = digests
            .windows(2)
            .all(|pair| (pair[0].1, &pair[0].2) == (pair[1].1, &pair[1].2));
        assert!(
            equal,
            "seed {}: replicas differ: {digests:?}",
            self.options.seed
        );
    }
}
