//! The statistics of runs. Tests check with them that faults have not kept the load from getting through.

macro_rules! summary {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// The counts of one run, or the sums of several.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Summary {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl std::iter::Sum for Summary {
            fn sum<I: Iterator<Item = Self>>(runs: I) -> Self {
                runs.fold(Self::default(), |sum, run| Self { $($field: sum.$field + run.$field,)* })
            }
        }
    };
}

summary! {
    /// Operations that were answered.
    acknowledged,
    /// Transactions over several slots that have written, and were answered.
    transactions,
    /// Records of change streams that were compared with the history.
    records,
    /// Fan-outs of commands that a Region refused.
    rerouted,
    /// Jobs that blocked clients received.
    popped,
    /// Locks that were taken.
    locked,
    /// Flushes that were acknowledged.
    flushes,
    /// Loads of collections for reads.
    loads,
    /// Reads on a read snapshot.
    long_reads,
    /// Writes that were executed speculatively, or waited for such a write.
    long_writes,
    /// Writes that waited for their share of an eviction.
    waits_for_eviction,
    /// Moves that were planned.
    planned,
    /// Moves that were committed.
    moved,
    /// Regions that ended.
    ended,
    /// Consistent cuts that were completed and checked.
    cuts,
    /// Snapshots that arrived.
    snapshots,
    /// Peers that were created as a new replica of an existing Region.
    replicas,
    /// New replicas that replace one on a lost node.
    replacements,
    /// New replicas on a node that had the Region before.
    returns,
    /// Writes from a node without a replica, whose outcome the replicas reported.
    remote_outcomes,
    /// Nodes that were added.
    joined,
    /// Nodes that were removed.
    removed,
    /// How often a Region has lost its keys.
    resets,
    /// Transactions that found the watched key unchanged.
    swapped,
    /// Transactions that found the watched key changed.
    changed,
    /// Scripts that found the expected value.
    compared,
    /// Changes of the Root's members.
    member_changes,
}
