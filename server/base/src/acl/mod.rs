//! Users and their permissions, by the rules of Redis 7.2 and of Valkey 9. This module knows neither connections nor other nodes.
//!
//! Checks are deterministic, because every replica repeats them for the commands of a script. `services::users` explains how a change
//! reaches all nodes.
//!
//! | module | what it holds |
//! |---|---|
//! | `profile` | what a check needs to know of a command |
//! | `selector` | one set of commands, keys and channels; its rules |
//! | [`databases`] | the databases that a request names, and what limits them |
//! | `user` | passwords and selectors; their rules |
//! | `users` | all users; as lines of a file, and as they are replicated |
//! | `orders` | how a locked-out operator regains access |
//! | `directory` | the users that this node knows now |
//! | `error` | wrong rules, and refused commands |
//! | `log` | the refusals that ACL LOG shows |

pub mod databases;
mod directory;
mod error;
mod log;
mod orders;
mod profile;
mod selector;
mod sentinel;
#[cfg(test)]
mod tests;
mod user;
mod users;

pub use directory::CommandDirectory;
pub use error::{Denial, RuleError};
pub use log::{AclLog, AclRefusal, CommandContext, DenialReason};
pub use orders::{AclReplace, StartupOrder};
pub use profile::Profile;
pub use selector::{ChannelsDefault, Selector};
pub use user::{PasswordHash, User};
pub use users::{DEFAULT_USER, Users};
