//! Synonyms and dictionaries: FT.SYNUPDATE FT.SYNDUMP FT.SYNADD FT.DICTADD FT.DICTDEL FT.DICTDUMP FT._DICTLIST.
//!
//! No index depends on them, because only queries are expanded.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::{SearchIndex, View, WordLists, word_change_bytes};
use resp::Writer;
use search::{SynonymGroup, Words};
use storage::ids::{DB_COUNT, DbIndex};
use storage::proto::shard::WordChange;

use super::{define, find, initial_scan};
use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};

/// The most memory of the synonyms and dictionaries of all databases. One entry brings them to a new Region. More are refused.
const MAX_BYTES: usize = 32 << 20;
/// A longer word, or name of a list, is refused.
const MAX_WORD_BYTES: usize = 1024;
/// A synonym that is in this many groups is refused for another.
const MAX_GROUPS_OF_WORD: usize = 4096;

/// The synonyms and dictionaries of one search. It needs no lock.
pub struct Lexicon {
    synonyms: Option<Arc<WordLists>>,
    dictionaries: Option<Arc<WordLists>>,
}

impl Lexicon {
    /// Those of an index in the view's database.
    pub fn of(view: &View<'_>, index: &SearchIndex) -> Self {
        let lists = |index| view.dataset().word_lists(view.db(), index).cloned();
        Self {
            synonyms: lists(Some(&index.name)),
            dictionaries: lists(None),
        }
    }

    /// [`search::Source::synonyms`].
    pub fn synonyms(&self, word: &[u8]) -> Vec<SynonymGroup> {
        let Some(lists) = &self.synonyms else {
            return Vec::new();
        };
        let ids = lists.groups().get(word).into_iter().flatten();
        ids.map(|id| (id.clone(), Arc::clone(&lists.by_name()[id])))
            .collect()
    }

    /// [`search::Source::dictionary`].
    pub fn dictionary(&self, name: &[u8]) -> Option<Words> {
        self.dictionaries.as_ref()?.by_name().get(name).cloned()
    }
}

/// Adds words to a dictionary, or to a group of an index's synonyms: all or none. Returns how many are new.
fn add(
    ctx: &mut WriteContext<'_, '_>,
    index: Option<Bytes>,
    list: &[u8],
    words: &[&[u8]],
) -> CommandResult<usize> {
    let over = |text: String| Err(CommandError::reply(format!("SEARCH_LIMIT_OVER {text}")));
    if words
        .iter()
        .chain([&list])
        .any(|it| it.len() > MAX_WORD_BYTES)
    {
        return over(format!(
            "A word or a name may have {MAX_WORD_BYTES} bytes at most"
        ));
    }
    let (dataset, db) = (ctx.txn.dataset(), ctx.txn.db());
    let lists = dataset.word_lists(db, index.as_ref());
    let known = lists.and_then(|it| it.by_name().get(list));
    let words = words
        .iter()
        .filter(|it| !it.is_empty())
        .map(|it| {
            Bytes::from(if index.is_some() {
                search::lower_case(it.to_vec())
            } else {
                it.to_vec()
            })
        })
        .filter(|word| known.is_none_or(|it| !it.contains(word)))
        .collect();
    let change = WordChange {
        index,
        list: Bytes::copy_from_slice(list),
        words,
        ..WordChange::default()
    };
    let mut groups = change.words.iter().filter_map(|it| lists?.groups().get(it));
    if groups.any(|it| it.len() >= MAX_GROUPS_OF_WORD) {
        return over(format!(
            "Maximum group IDs per term limit reached: {MAX_GROUPS_OF_WORD}"
        ));
    }
    // The staging databases of a copy will replace the others, so they have a limit of their own.
    let first = db.get() / DB_COUNT * DB_COUNT;
    let used: usize = (first..first + DB_COUNT)
        .map(|it| dataset.word_bytes(DbIndex(it)))
        .sum();
    if !change.words.is_empty() && used + word_change_bytes(&change) > MAX_BYTES {
        return over(format!(
            "Synonyms and dictionaries may take {} MB at most",
            MAX_BYTES >> 20
        ));
    }
    Ok(ctx.txn.change_words(change))
}

/// FT.SYNUPDATE index group [SKIPINITIALSCAN] word [word ...]
pub(super) fn update_synonyms(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    define::indexes(ctx)?;
    let index = Arc::clone(find(ctx.txn.dataset(), ctx.txn.db(), args.bytes()?)?);
    let group = args.bytes()?;
    if args.flag(initial_scan::SKIP) {
        initial_scan::check_skip(ctx, &index.prefixes)?;
    }
    add(ctx, Some(index.name.clone()), group, args.rest())?;
    out.ok();
    Ok(())
}

/// FT.SYNADD, which Redis has given up too.
pub(super) fn add_synonyms(
    _: &mut WriteContext<'_, '_>,
    _: &mut Args<'_>,
    _: &mut Writer<'_>,
) -> CommandResult {
    Err(CommandError::reply("No longer supported, use FT.SYNUPDATE"))
}

/// FT.SYNDUMP index
pub(super) fn dump_synonyms(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let index = find(ctx.view.dataset(), ctx.view.db(), args.bytes()?)?;
    let lists = Lexicon::of(&ctx.view, index).synonyms.unwrap_or_default();
    out.map(lists.groups().len());
    for (word, groups) in lists.groups() {
        out.bulk(word);
        out.array(groups.len());
        groups.iter().for_each(|it| out.bulk(it));
    }
    Ok(())
}

/// FT.DICTADD dictionary word [word ...]
pub(super) fn add_to_dictionary(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    define::indexes(ctx)?;
    out.integer(add(ctx, None, args.bytes()?, args.rest())? as i64);
    Ok(())
}

/// FT.DICTDEL dictionary word [word ...]
pub(super) fn delete_from_dictionary(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    define::indexes(ctx)?;
    let change = WordChange {
        list: Bytes::copy_from_slice(args.bytes()?),
        words: args
            .rest()
            .iter()
            .copied()
            .map(Bytes::copy_from_slice)
            .collect(),
        removes: true,
        ..WordChange::default()
    };
    out.integer(ctx.txn.change_words(change) as i64);
    Ok(())
}

fn dictionaries(view: &View<'_>) -> Arc<WordLists> {
    view.dataset()
        .word_lists(view.db(), None)
        .cloned()
        .unwrap_or_default()
}

/// FT.DICTDUMP dictionary
pub(super) fn dump_dictionary(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lists = dictionaries(&ctx.view);
    let words = lists
        .by_name()
        .get(args.bytes()?)
        .cloned()
        .unwrap_or_default();
    out.set(words.len());
    words.iter().for_each(|it| out.bulk(it));
    Ok(())
}

/// FT._DICTLIST
pub(super) fn list_dictionaries(
    ctx: &ReadContext<'_>,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lists = dictionaries(&ctx.view);
    out.set(lists.by_name().len());
    lists.by_name().keys().for_each(|it| out.bulk(it));
    Ok(())
}
