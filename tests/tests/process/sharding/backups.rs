//! Backups, restores and imports in a sharded cluster.
