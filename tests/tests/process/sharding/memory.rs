//! One limit of memory for all Regions in a sharded cluster.
