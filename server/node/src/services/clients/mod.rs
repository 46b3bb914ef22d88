//! CLIENT LIST, KILL, UNBLOCK, PAUSE and UNPAUSE reach the clients of all nodes, through any node.
//!
//! A node runs the command on its own clients and sends it to the other nodes, which do the same. Only a pause enters the Raft log. A
//! client id identifies its node ([`base::session::ids`]), so a command with an id goes only to that node.
//!
//! A node that does not answer in time is skipped, and this is logged. With `cluster-enabled`, each node handles only its own clients, as
//! in Redis Cluster, whose clients ask every node.
//!
//! | file | what it holds |
//! |---|---|
//! | this one | a command on its way to all nodes |
//! | `command` | a parsed command, and its execution on a node's own clients |
//! | `drain` | holds the writes of the former leader's clients while Sentinel clients leave it |
//! | `filter` | which connections a command selects |
//! | `line` | the line of a connection |
//! | `pause` | a pause that holds for all nodes, even unreachable ones |
//! | `late` | notifies nodes of an unlogged pause when they answer again |

pub mod line;

mod command;
mod drain;
mod filter;
mod late;
mod pause;

use std::sync::Arc;
use std::time::Duration;

use os::logging::Recurring;
use prost::Message;
use storage::ids::StoreId;

use super::Shared;
use crate::rpc::Rpc;
use crate::rpc::remote::{list_clients, run_on_clients};
use bytes::Bytes;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::remote::ClientsQuery;

pub use command::{ClientCommand, arrived, own_list};
pub(crate) use drain::held_until;
pub use drain::{WriteHold, drain};
pub use filter::ClientFilter;
pub use late::Late;
pub use pause::{DataPause, pause, unpause};

/// A live node scans its clients within this time.
const TIMEOUT: Duration = Duration::from_secs(1);

static LEFT_OUT: Recurring = Recurring::new();

/// A client's command about clients.
#[derive(Clone, Copy)]
pub struct ClientsCommand<'a> {
    /// The node that received the command.
    pub shared: &'a Arc<Shared>,
    /// The id of the connection that sent it.
    pub by: u64,
    /// The arguments. The first is the command's original name.
    pub args: &'a [&'a [u8]],
}

/// Returns the lines of the matching connections. They are ordered by id, unless the filter gives another order.
pub async fn list(asked: ClientsCommand<'_>, filter: &ClientFilter) -> String {
    let own = command::list(asked.shared, filter, Some(asked.by));
    let mut lists = vec![(asked.shared.store.id, own)];
    let others = asked.others(|store| filter.may_choose_of(store));
    for (store, answer) in asked.ask(list_clients, &others, TIMEOUT).await {
        lists.push((store, answer.unwrap_or_default()));
    }
    lists.sort_unstable_by_key(|(store, _)| *store);
    filter.arrange(lists.into_iter().map(|(_, lines)| lines).collect())
}

/// Closes the matching connections and returns their number.
pub async fn kill(asked: ClientsCommand<'_>, filter: &ClientFilter) -> u64 {
    let closed = command::kill(asked.shared, filter, Some(asked.by));
    let others = asked.others(|store| filter.may_choose_of(store));
    closed + asked.count(&others).await
}

/// Unblocks a blocked client. Returns false if no such client is blocked.
pub async fn unblock(asked: ClientsCommand<'_>, id: u64, with_error: bool) -> bool {
    if command::unblock(asked.shared, id, with_error) {
        return true;
    }
    let others = asked.others(|store| base::session::ids::may_be_of(id, store));
    asked.count(&others).await > 0
}

impl ClientsCommand<'_> {
    /// The other nodes for which `may_matter` is true.
    fn others(&self, may_matter: impl Fn(StoreId) -> bool) -> Vec<StoreId> {
        if self.shared.store.cluster_enabled {
            return Vec::new();
        }
        let others = self.shared.store.others().into_iter();
        others.filter(|store| may_matter(*store)).collect()
    }

    /// Sends the command to `stores`, and logs a warning for each node that it has not reached.
    async fn ask<R: Message + Default>(
        &self,
        method: fn(RegionId, ClientsQuery) -> Rpc<R>,
        stores: &[StoreId],
        timeout: Duration,
    ) -> Vec<(StoreId, Option<R>)> {
        let (own, command) = (&self.shared.store, command(self.shared, method, self.args));
        let answers = command.call_each(own, stores, Some(timeout)).await;
        for (store, _) in answers.iter().filter(|(_, answer)| answer.is_none()) {
            let name = String::from_utf8_lossy(self.args[1]).to_ascii_uppercase();
            LEFT_OUT.warn(
                format!("CLIENT {name} may not have reached the clients of node {store}: it does not answer"),
                format!("sent by client {}", self.by),
            );
        }
        answers
    }

    /// Returns the sum of the numbers that `stores` respond with.
    async fn count(&self, stores: &[StoreId]) -> u64 {
        let answers = self.ask(run_on_clients, stores, TIMEOUT).await.into_iter();
        answers
            .filter_map(|(_, it)| it)
            .flat_map(|it| it.numbers)
            .sum()
    }
}

/// Builds the call for a command.
fn command<R>(
    shared: &Shared,
    method: fn(RegionId, ClientsQuery) -> Rpc<R>,
    args: &[&[u8]],
) -> Rpc<R> {
    let args = args.iter().copied().map(Bytes::copy_from_slice).collect();
    let pause = Some(shared.store.pause.known());
    method(FIRST_REGION, ClientsQuery { args, pause })
}
