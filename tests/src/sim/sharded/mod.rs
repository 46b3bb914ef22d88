//! The simulated world of a sharded cluster: every Store has a Peer of each Region, and they share its raft engine.
//!
//! The server's own code decides: Peers and their shared Ready, machines, `Mover`, the balancer, `Division`, `attempts` and `Cutting`.
//! The loops that wait and send between those decisions are the world's, because the server's use threads, sockets and clocks.
//! Nodes, disks, the network and the checkers of histories are those of the [world of one Region](super::World).
//!
//! | file | what it holds |
//! |---|---|
//! | `tasks` | futures that run in simulated time |
//! | `store` | a Store's process: its Peers, their Readies, entries and checkpoints |
//! | `routing`, `clients` | the way of a request; what clients ask for |
//! | `duties` | moves, the balancer, the catalog and cuts |
//! | `checks` | what must hold after every entry, and at rest |
//! | `world`, [`swarm`] | the verbs of tests; random runs |

mod checks;
mod clients;
mod duties;
mod routing;
mod store;
pub mod swarm;
mod tasks;
mod world;

pub use checks::{MoveStep, Summary};
pub use world::ShardedWorld;
