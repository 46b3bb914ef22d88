//! Names the features of Redis 8.10 and later, and of Valkey 9.2 and later, that the source uses and that affect a migration.
//!
//! The sample of keys can miss a feature, and the statistics of commands begin at the source's last start. So both count, and so do the
//! source's counters and settings.

use std::collections::BTreeMap;

use keyspace::rdb::NewerFeature;
use resp::Frame;
use storage::proto::store::JsonModule;

use super::Check;
use super::connection::{Info, SourceResult};
use super::report::listed;
use super::usage::{statistics, title};

/// The first versions with these features. The release candidates of Redis 8.12 have the version 8.11.
const REDIS_8_10: (u32, u32) = (8, 9);
const REDIS_8_12: (u32, u32) = (8, 11);
const VALKEY_9_2: (u32, u32) = (9, 2);

/// What shows that the source uses each feature.
type Evidence = BTreeMap<NewerFeature, Vec<String>>;

/// Whether the version in a field of INFO is `since` or later.
fn is_at_least(info: &Info, field: &str, since: (u32, u32)) -> bool {
    let version = || {
        let mut numbers = info.get(field)?.split('.').map(|it| it.parse().ok());
        Some((numbers.next()??, numbers.next()??))
    };
    version().is_some_and(|version| version >= since)
}

/// Valkey reports the Redis version 7.2, so it never counts as a newer Redis.
fn is_redis(info: &Info, since: (u32, u32)) -> bool {
    is_at_least(info, "redis_version", since)
}

pub(super) fn features(check: &mut Check<'_>) -> SourceResult<()> {
    let info = check.info()?;
    if is_redis(&info, REDIS_8_10) {
        compact_hashes(check, &info);
    }
    if is_redis(&info, REDIS_8_12) || is_at_least(&info, "valkey_version", VALKEY_9_2) {
        let mut evidence = of_keys(check);
        // A query that the source refuses must not hide what the others have found.
        let asked = [
            of_commands(check, &mut evidence),
            match is_redis(&info, REDIS_8_12) {
                true => json_paths(check),
                false => Ok(()),
            },
        ];
        report(check, &evidence);
        asked.into_iter().collect::<SourceResult<()>>()?;
    }
    check
        .report
        .otherwise_fine("found none of a newer Redis or Valkey that is missing here");
    Ok(())
}

fn compact_hashes(check: &mut Check<'_>, info: &Info) {
    let keys = info.number("hash_template_keys").unwrap_or(0);
    if keys == 0 {
        return;
    }
    check.report.warning(
        format!("compact hashes become ordinary hashes here: {keys}"),
        "Allow for more memory and disk space than the source uses: each of these hashes stores the names of its fields.",
    );
}

fn of_keys(check: &Check<'_>) -> Evidence {
    let found = check.newer_keys.iter();
    found
        .map(|(feature, keys)| (*feature, vec![format!("keys in the sample ({keys})")]))
        .collect()
}

fn of_commands(check: &mut Check<'_>, evidence: &mut Evidence) -> SourceResult<()> {
    for (name, calls) in statistics(&mut check.source)? {
        let words: Vec<_> = name.split('|').map(str::as_bytes).collect();
        if let Some(feature) = NewerFeature::of_command(&words).filter(|_| calls.all > calls.failed)
        {
            let found = format!("{} ({})", title(&name), calls.all);
            evidence.entry(feature).or_default().push(found);
        }
    }
    Ok(())
}

/// Programs that rely on this setting would write nothing here without it.
fn json_paths(check: &mut Check<'_>) -> SourceResult<()> {
    let name = JsonModule::PATH_CREATION;
    let is_on_here = check
        .shared
        .store
        .config
        .snapshot()
        .limits
        .creates_json_paths;
    let reply = check.source.list(&["CONFIG", "GET", name])?;
    if reply.get(1).and_then(Frame::as_str) == Some("yes") && !is_on_here {
        check.report.obstacle(
            format!("the source has {name} yes, and this node has not"),
            format!("Set {name} yes on all nodes here."),
        );
    }
    Ok(())
}

fn report(check: &mut Check<'_>, evidence: &Evidence) {
    for (feature, found) in evidence {
        check.report.obstacle(
            format!(
                "TinyKV does not support {feature}: {}",
                listed(found.iter().cloned())
            ),
            format!("{}.", feature.advice()),
        );
    }
}
