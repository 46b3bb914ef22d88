//! The section Keysizes. It reads every key, so only its own name selects it: monitors ask for `all` every few seconds.

use commands::error::{CommandError, CommandResult};
use keyspace::dataset::SizeCounts;
use keyspace::types::Kind;
use node::services::Shared;
use storage::ids::{DB_COUNT, DbIndex};

use super::text::Text;

const TITLE: &str = "Keysizes";

/// The types that Redis reports, with the ends of their fields' names.
const FIELDS: [(Kind, &str); 5] = [
    (Kind::String, "strings_sizes"),
    (Kind::List, "lists_items"),
    (Kind::Set, "sets_items"),
    (Kind::ZSet, "zsets_items"),
    (Kind::Hash, "hashes_items"),
];

/// Appends the section, if it is wanted. It counts the same keys as the section Keyspace.
pub(super) async fn write(shared: &Shared, wanted: &[&str], text: &mut Text) -> CommandResult {
    if !wanted.iter().any(|name| name.eq_ignore_ascii_case(TITLE)) {
        return Ok(());
    }
    text.section(TITLE);
    for db in (0..DB_COUNT).map(DbIndex) {
        let counts = count(shared, db).await?;
        for (kind, name) in FIELDS {
            let own = counts.iter().filter(|((of, _), _)| *of == kind);
            let bins =
                Vec::from_iter(own.map(|((_, size), keys)| format!("{}={keys}", short(*size))));
            if !bins.is_empty() {
                text.field(&format!("db{}_distrib_{name}", db.get()), bins.join(","));
            }
        }
    }
    Ok(())
}

async fn count(shared: &Shared, db: DbIndex) -> CommandResult<SizeCounts> {
    let mut counts = SizeCounts::new();
    for region in shared.regions.each() {
        let is_counted = !shared.is_one_of_masters() || region.leads();
        let mut next = (is_counted && !region.memory().view(db, 0).is_empty()).then_some(0);
        // One task for each step, so that a shutdown need not wait for the end.
        while let Some(cursor) = next {
            let region = region.clone();
            let step = tokio::task::spawn_blocking(move || {
                let next = region.memory().count_sizes(db, cursor, &mut counts);
                next.map(|next| (next, counts))
            });
            (next, counts) = step
                .await
                .map_err(|_| CommandError::reply("ERR the server is shutting down"))??;
        }
    }
    Ok(counts)
}

/// A power of two as Redis prints it, such as 512, 1K or 4M.
fn short(size: u64) -> String {
    let unit = size.checked_ilog2().unwrap_or(0) / 10;
    format!(
        "{}{}",
        size >> (10 * unit),
        ["", "K", "M", "G", "T", "P", "E"][unit as usize]
    )
}
