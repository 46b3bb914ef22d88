//! Events, messages and tracking in a sharded cluster.
