//! Nodes that restart, join and leave in a sharded cluster.
