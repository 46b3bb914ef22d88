//! Connection ids, unique in the cluster: an id from CLIENT ID on one node works in CLIENT KILL on another.
//!
//! The upper bits identify the node. The lower bits count its connections since the process started. So the first connection of node 1 has
//! the id 1, and an id shows which node to ask.

use storage::ids::StoreId;

/// Bits that count connections: a thousand a second for thirty years.
const COUNT_BITS: u32 = 40;

/// Bits that identify the node. An id has 53 bits in all, the most that JavaScript's numbers hold exactly. Nodes whose ids differ by a
/// multiple of 8192 share these bits, and then both are asked about a connection.
const STORE_BITS: u32 = 13;

/// The id of a node's first connection, minus one.
pub(super) fn before_first(store: StoreId) -> u64 {
    name(store) << COUNT_BITS
}

/// Whether the connection with this id may belong to `store`.
pub fn may_be_of(id: u64, store: StoreId) -> bool {
    id >> COUNT_BITS == name(store)
}

fn name(store: StoreId) -> u64 {
    store.get().wrapping_sub(1) & ((1 << STORE_BITS) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_id_identifies_its_node() {
        assert_eq!(before_first(StoreId(1)), 0, "a single node counts from 1");
        let stores = [1, 2, 3, 8192].map(StoreId);
        for store in stores {
            for id in [1, (1 << COUNT_BITS) - 1].map(|nth| before_first(store) + nth) {
                assert!(id < 1 << 53, "{id} is exact in JavaScript");
                let of = stores.into_iter().filter(|store| may_be_of(id, *store));
                assert_eq!(of.collect::<Vec<_>>(), [store]);
            }
        }
        assert!(before_first(StoreId(u64::MAX)) < 1 << 53);
    }
}
