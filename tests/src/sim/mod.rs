//! A deterministic simulation, the *world*: several nodes with their network, clocks and disks, in one thread and from one seed.
//!
//! The server's own code makes every decision: the event loop with its Peers, the apply workers, machines, routing, `Mover`, the balancer,
//! placement and the coordinator. The world only carries the decisions out, with its own network and time. Messages are delayed, lost,
//! repeated and reordered. Writes and reads of the log end late, or hang. A crash can come at any point, and drops unsynced writes. A pause
//! stops a node. The same seed gives the same run on every machine.
//!
//! Directed tests script a scenario with the methods of [`World`]. An unsharded cluster is a world with only the Root. The [`swarm`] mixes
//! faults and load at random, and then runs checkers that know nothing about the load. [`Sabotage`] breaks one rule on purpose: tests prove
//! that some seed then fails. To replay a failing seed with every event printed, run `swarm --trace SEED` ([`trace`]).
//!
//! | file | what it holds |
//! |---|---|
//! | `tasks`, `scene`, `options` | futures that run in simulated time; the state that all nodes share |
//! | `network`, `snapshots` | which messages arrive, and when |
//! | `node`, `process`, `store`, `store_thread` | a machine with its disks and clocks; its process; its event loop |
//! | `replica`, `keeper` | a replica with its apply worker; creating and deleting replicas |
//! | `route`, `routing`, `remote`, `follower_reads`, `serve`, `slow_path` | a request on its way to a leader, and its execution there |
//! | `client`, `clients`, `accounts`, `jobs`, `sets`, `transactions`, `changes` | the clients, and the checkers of their replies |
//! | `balancing`, `following`, `duties`, `coordinator`, `cache` | the background work of sharding, and eviction |
//! | `checks`, `rest`, `losses`, [`linearizable`] | invariants after every entry, and when no work is left; which keys may be lost |
//! | `sabotage`, `injected` | the broken rules |
//! | `world`, `operations`, `faults`, `clocks`, `members`, `accidents`, `memory_only` | the methods that tests call |
//! | `sharded`, `placed`, `sharded_memory_only` | those for sharded clusters |
//! | `standby` | a standby site: its points, the switchover and the promotion |
//! | [`swarm`], `operator`, `summary` | random runs |
//! | `large`, `meter` | clusters of hundreds of nodes; what an idle node costs |

mod accidents;
mod accounts;
mod balancing;
mod cache;
mod changes;
mod checks;
mod client;
mod clients;
mod clocks;
mod coordinator;
mod duties;
mod faults;
mod follower_reads;
mod following;
mod injected;
mod jobs;
mod keeper;
mod large;
pub mod linearizable;
mod losses;
mod members;
mod memory_only;
mod meter;
mod network;
mod node;
mod operations;
mod operator;
mod options;
mod placed;
mod process;
mod remote;
mod replica;
mod rest;
mod route;
mod routing;
mod sabotage;
mod scene;
mod serve;
mod sets;
mod sharded;
mod sharded_memory_only;
mod slow_path;
mod snapshots;
mod standby;
mod store;
mod store_thread;
mod summary;
pub mod swarm;
mod tasks;
pub mod trace;
mod transactions;
mod watch;
mod world;

pub use accidents::DiskImage;
pub use checks::{CommitStep, MoveStep};
pub use client::{Client, Outcome};
pub use large::Layout;
pub use meter::{Cost, IdleCosts};
pub use network::Traffic;
pub use options::Options;
pub use placed::Placing;
pub use sabotage::Sabotage;
pub use summary::Summary;
pub use swarm::Topology;
pub use world::World;
