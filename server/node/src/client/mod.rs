//! Runs the commands of a connection.
//!
//! The pipeline runner takes all requests that have arrived. Each passes the [`gates`]. Leading reads run at once, under the leader's
//! lease. From the first write on, consecutive data commands form a batch, which [`crate::route`] runs. One socket write sends all replies.
//!
//! | file | what it does |
//! |---|---|
//! | [`connection`], [`registered`] | the loop that reads requests and writes replies; the entry in the client registry |
//! | `pipeline`, `read_ahead` | the parsed requests; reads input while a command waits |
//! | `runner`, `dispatch`, `reads`, `builder` | the pipeline runner; finds the way of each request; runs the leading reads under the lease; builds the batches |
//! | [`gates`], `permissions`, `redirect`, `browser`, `pause` | the checks before every command |
//! | `transaction`, `plan` | MULTI and EXEC; the request that they become |
//! | `mixed`, `unconfirmed` | commands, transactions and messages that share a request; commands that run while the users are confirmed |
//! | `blocking`, `trailing` | blocking commands; the writes that share their request |
//! | `publish`, `upload` | Pub/Sub messages; large strings, sent in parts |
//! | [`commands`] | the commands that touch only their connection |
//! | `batch_stats`, `monitored` | counts the commands that have run; shows them to monitors |
//! | `start_tls` | encrypts the connection of a node that joins |
//! | [`closing`] | closes clients that are idle, or use too much memory |

pub mod batch_stats;
mod blocking;
pub mod browser;
mod builder;
pub mod closing;
pub mod commands;
pub mod connection;
mod dispatch;
pub mod gates;
mod mixed;
mod monitored;
mod pause;
pub mod permissions;
pub mod pipeline;
mod plan;
mod publish;
pub mod read_ahead;
mod reads;
mod redirect;
pub mod registered;
pub mod runner;
mod start_tls;
mod trailing;
mod transaction;
mod unconfirmed;
mod upload;
