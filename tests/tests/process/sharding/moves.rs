//! Data on its way between the Regions in a sharded cluster.
