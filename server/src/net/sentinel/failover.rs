//! SENTINEL FAILOVER: RAFT.TRANSFER_LEADER under the name that Sentinel's users know.

use commands::error::{CommandError, CommandResult};
use node::services::Shared;
use node::services::members::Topology;
use ops::admin::raft::hand_over;
use storage::ids::StoreId;

use super::connection::SentinelConnection;

/// Replies once another node leads. Redis Sentinel replies at once, and may fail later.
pub(super) async fn run(connection: &mut SentinelConnection, members: &Topology) -> CommandResult {
    let sentinel = &connection.sentinel;
    let Ok(turn) = sentinel.failover.try_lock() else {
        return Err(CommandError::reply("INPROG Failover already in progress"));
    };
    let to = successor(&sentinel.shared, members).ok_or(CommandError::reply(
        "NOGOODSLAVE No suitable replica to promote",
    ))?;
    hand_over(&sentinel.shared, to).await?;
    drop(turn);
    connection.writer().ok();
    Ok(())
}

/// Chooses the next leader. Only the leader knows whose log is longest. Any other node chooses itself, unless it has `replica-priority 0`.
/// Otherwise it chooses any voter that answers.
fn successor(shared: &Shared, members: &Topology) -> Option<StoreId> {
    let status = shared.regions.root().status();
    if members.leader? == shared.store.id {
        return status.successor();
    }
    let votes = |store| status.members.get(store).is_some_and(|it| it.voter);
    let is_willing = shared.store.config.load().replication.priority != 0;
    members
        .replicas()
        .filter(|member| !member.is_lost && votes(member.store))
        .filter(|member| is_willing || !member.is_own)
        .max_by_key(|member| member.is_own)
        .map(|member| member.store)
}
