//! What operators see and do in a sharded cluster.
