//! The simulated world of a sharded cluster: a node has Peers of several Regions, and they share its raft engine. It has every Region,
//! unless the world is [placed](ShardedWorld::placed).
//!
//! The server's own code makes every decision: the event loop and its Peers, machines, `Mover`, the balancer, placement, `follow_root`,
//! the life cycle of a replica, `Cutting`, and routing (`BatchSplit`, `Flush`, `RequestSender`). The world only carries the decisions out,
//! with its own network and time. It shares its nodes, disks, network and history checkers with the
//! [world of one Region](super::World).
//!
//! | file | what it holds |
//! |---|---|
//! | `tasks`, `scene` | futures that run in simulated time; the state that all nodes share |
//! | `store`, `keeper` | a node's process: its event loop, entries and checkpoints; creating and deleting replicas |
//! | `routing`, `remote`, `serve`, `replica` | the driver of routing; questions to a Region's replicas; the leader's end of a request; its slow path |
//! | `clients`, `jobs`, `sets` | pipelines and transactions; blocked clients, keys that expire, and flushes; large sets |
//! | `transactions`, `coordinator` | clients whose transactions cross Regions; the node's side of their coordinator |
//! | `balancing`, `members`, `duties` | the Root's leader; members and leaders that follow the map; moves, the catalog and cuts |
//! | `cache` | eviction, and its checkers |
//! | `memory_only`, `losses`, `injected` | `memory-only`: its background work and stops; which keys may be lost; bugs in its entries |
//! | `checks`, `rest` | invariants after every entry; invariants at rest, when no work is left |
//! | `world`, `placed`, [`swarm`] | the methods that tests call; those for placed clusters; random runs |
//! | `large`, `meter` | clusters of hundreds of nodes; what an idle node costs |

mod balancing;
mod cache;
mod checks;
mod clients;
mod coordinator;
mod duties;
mod injected;
mod jobs;
mod keeper;
mod large;
mod losses;
mod members;
mod memory_only;
mod meter;
mod placed;
mod remote;
mod replica;
mod rest;
mod routing;
mod scene;
mod serve;
mod sets;
mod store;
pub mod swarm;
mod tasks;
mod transactions;
mod world;

pub use checks::{CommitStep, MoveStep, Summary};
pub use large::Layout;
pub use meter::{Cost, IdleCosts};
pub use placed::Placing;
pub use world::ShardedWorld;
