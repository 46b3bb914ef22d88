//! SKIPINITIALSCAN. An index is derived from the keys, so it cannot leave out the older ones.
//!
//! The option is accepted where there are none, and is then not stored. A stored definition that has it may cover keys that Redis would
//! have skipped: it comes from a Redis primary, or from before [`SEARCH_PAGES`].

use bytes::Bytes;
use keyspace::dataset::SearchIndex;
use storage::level::SEARCH_PAGES;

use crate::args::is_one_of;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

pub(super) const SKIP: &str = "SKIPINITIALSCAN";

/// The entry looks at all keys of the database. With more than these, it refuses the option.
const MOST_KEYS: u64 = 10_000;

/// The options of FT.CREATE that have one value.
const WITH_VALUE: &[&str] = &[
    "ON",
    "FILTER",
    "INDEXALL",
    "LANGUAGE",
    "LANGUAGE_FIELD",
    "SCORE",
    "SCORE_FIELD",
    "PAYLOAD_FIELD",
];

/// A valid definition without the option. `None` if it does not have it.
pub(super) fn without_skip<'a>(arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let (mut args, mut kept) = (arguments.iter().copied(), Vec::new());
    while let Some(option) = args.next() {
        let values = match option {
            _ if is_one_of(option, &[SKIP]) => continue,
            _ if is_one_of(option, &["SCHEMA"]) => args.len(),
            _ if is_one_of(option, &["PREFIX", "STOPWORDS"]) => {
                let count = str::from_utf8(args.clone().next()?).ok();
                1 + count.and_then(|it| it.parse().ok()).unwrap_or(0)
            }
            _ => usize::from(is_one_of(option, WITH_VALUE)),
        };
        kept.push(option);
        kept.extend(args.by_ref().take(values));
    }
    (kept.len() < arguments.len()).then_some(kept)
}

/// Refuses the option unless no key has one of the prefixes. Returns false if it has to be accepted without that certainty.
pub(super) fn check_skip(ctx: &WriteContext<'_, '_>, prefixes: &[Bytes]) -> CommandResult<bool> {
    if ctx.txn.level() < SEARCH_PAGES {
        return Ok(false);
    }
    let view = ctx.txn.view();
    let reason = if view.dataset().shard().is_sharded() {
        "in a sharded cluster".to_owned()
    } else if view.len() > MOST_KEYS {
        format!("in a database with more than {MOST_KEYS} keys")
    } else {
        let mut is_covered = false;
        view.for_each_key(|key, _| {
            is_covered = is_covered || prefixes.iter().any(|it| key.starts_with(it))
        })?;
        if !is_covered {
            return Ok(true);
        }
        "when keys with the index's prefixes exist".to_owned()
    };
    // A primary has executed the command already.
    match ctx.txn.suspends_expiry() {
        true => Ok(false),
        false => Err(CommandError::reply(format!(
            "ERR {SKIP} is not supported {reason}: an index always covers the older keys too. Leave the option out, and give new keys a prefix of their own if only they are to be found"
        ))),
    }
}

/// Refuses to delete the keys of an index if Redis might keep some of them.
pub(super) fn check_deletion(index: &SearchIndex) -> CommandResult {
    match without_skip(&Vec::from_iter(index.arguments.iter().map(|it| &it[..]))) {
        None => Ok(()),
        Some(_) => Err(CommandError::reply(format!(
            "ERR The index was created with {SKIP}, but covers the older keys too, so its keys are not deleted. Send FT.DROPINDEX without DD, and delete the keys that you mean"
        ))),
    }
}
