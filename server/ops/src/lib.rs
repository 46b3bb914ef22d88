//! The operational features of TinyKV: admin commands, sharding, joining a cluster, backups, imports, replication from Redis and the
//! playground.
//!
//! This crate builds on `node` and the crates below it. `server` registers its commands and starts its background tasks. The data commands
//! of clients do not pass through this crate. Each module uses only the modules below it in this table:
//!
//! | Module | Contents |
//! |---|---|
//! | [`playground`] | `tinykv-server --playground`, which runs a temporary cluster as child processes |
//! | [`temporary`] | `tinykv-test-server`, and the temporary directory that it and the playground use |
//! | [`admin`] | The admin commands, such as ACL, CONFIG, INFO, CLUSTER, SAVE and `RAFT.*` |
//! | [`standby`] | A standby site: its consistent points, the switchover to it, and its promotion |
//! | [`transfer`] | Data that enters or leaves the cluster: imports, replication from Redis (REPLICAOF), backups and restores |
//! | [`sharding`] | The balancer, replica placement, and the movement of slots between Regions (shards) |
//! | [`cluster`] | This node's membership: the identity of its data directory, joining a cluster, and its address |

pub mod admin;
pub mod cluster;
pub mod playground;
pub mod sharding;
pub mod standby;
pub mod temporary;
pub mod transfer;
