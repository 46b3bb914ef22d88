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
//! | `roles` | the roles of Valkey, which become selectors |
//! | `names` | the commands of other servers, which are no typos |
//! | `definitions` | what an edit of a node's files does to the users |
//! | `migration` | the users of a server that this cluster replaces |
//! | `orders` | how a locked-out operator regains access |
//! | `directory` | the users that this node knows now |
//! | `error` | wrong rules, and refused commands |
//! | `log` | the refusals that ACL LOG shows |

pub mod databases;
mod definitions;
mod directory;
mod error;
mod log;
mod migration;
mod names;
mod orders;
mod profile;
mod roles;
mod selector;
mod sentinel;
#[cfg(test)]
mod tests;
mod user;
mod users;

pub use definitions::{Definitions, Difference};
pub use directory::CommandDirectory;
pub use error::{Denial, RuleError};
pub use log::{AclLog, AclRefusal, CommandContext, DenialReason};
pub use migration::{Outlook, SourceUser};
pub use names::exists_anywhere;
pub use orders::{AclReplace, StartupOrder};
pub use profile::Profile;
pub use selector::{ChannelsDefault, Selector};
pub use user::{PasswordHash, User};
pub use users::{DEFAULT_USER, Users};
