//! Refuses a switch to a side that lacks search indexes of the other side.

use std::collections::BTreeSet;

use anyhow::ensure;
use node::services::Shared;
use os::logging::list;
use resp::Frame;
use storage::ids::DB_COUNT;

use super::{command, items, read_here, text};
use crate::transfer::replicaof::source::{PrimaryConnection, Refused, field};

const ALLOW: &str =
    "Allow it for masteruser, or add SKIP-INDEXES to switch without comparing the search indexes";

/// Fails if this cluster lacks an index of its source.
pub(in crate::transfer::replicaof) async fn check_here(
    shared: &Shared,
    source: &mut PrimaryConnection<'_>,
) -> anyhow::Result<()> {
    let theirs = of_server(source)?;
    if theirs.is_empty() {
        return Ok(());
    }
    let missing = &theirs - &of_cluster(shared).await?;
    ensure!(
        missing.is_empty(),
        "search indexes of the source are missing here: {}. RAFT.SOURCE CHECK tells why. Remove the cause, and send REPLICAOF NO ONE and \
         REPLICAOF for a new copy. Or add SKIP-INDEXES, and create them after the switch",
        list(&missing)
    );
    Ok(())
}

/// Fails if a replica lacks an index of this cluster.
pub(in crate::transfer::replicaof) async fn check_there(
    shared: &Shared,
    replica: &mut PrimaryConnection<'_>,
) -> anyhow::Result<()> {
    let own = of_cluster(shared).await?;
    if own.is_empty() {
        return Ok(());
    }
    let missing = &own - &of_server(replica)?;
    ensure!(
        missing.is_empty(),
        "search indexes are missing on {}: {}. Add SKIP-INDEXES, and create them there after the switch",
        replica.name,
        list(&missing)
    );
    Ok(())
}

async fn of_cluster(shared: &Shared) -> anyhow::Result<BTreeSet<String>> {
    let mut indexes = BTreeSet::new();
    for db in 0..DB_COUNT.into() {
        indexes.extend(names(
            db,
            &read_here(shared, db, &[command(&[b"FT._LIST"])]).await?[0],
        ));
    }
    Ok(indexes)
}

fn of_server(server: &mut PrimaryConnection<'_>) -> anyhow::Result<BTreeSet<String>> {
    let mut indexes = BTreeSet::new();
    let modules = server.ask(&["INFO", "modules"], ALLOW)?;
    if !modules
        .as_str()
        .is_some_and(|it| it.contains("module:name=search,"))
    {
        return Ok(indexes);
    }
    // Redis has indexes only in database 0.
    let is_tinykv = field(&server.ask(&["INFO", "server"], ALLOW)?, "tinykv_version").is_some();
    for db in 0..if is_tinykv { DB_COUNT.into() } else { 1 } {
        match server.read_all(db, &[command(&[b"FT._LIST"])], ALLOW) {
            Ok(replies) => indexes.extend(names(db, &replies[0])),
            Err(error)
                if error
                    .downcast_ref()
                    .is_some_and(Refused::is_of_cluster_mode) =>
            {
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(indexes)
}

fn names(db: u32, reply: &Frame) -> Vec<String> {
    let shown = |name: &Frame| match db {
        0 => text(name).escape_ascii().to_string(),
        _ => format!("{} (database {db})", text(name).escape_ascii()),
    };
    items(reply).iter().map(shown).collect()
}
