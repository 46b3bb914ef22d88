//! What plain clients and cluster clients see in a sharded cluster.
