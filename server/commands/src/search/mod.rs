//! Search: the `FT.*` commands. The crate [`search`] has the indexes and their queries, and this module connects them with the keys.
//!
//! **A search sees every write that its view sees.** Writes only note their keys ([`SearchIndex`]). Before a search runs, its index
//! [catches up](contents) with them. A search that would take long, or would wait, is deferred: the node then runs it beside other clients.
//!
//! In a transaction or a script a search cannot be deferred. Its reply may differ between replicas, so a script must not write after it.
//!
//! | file | what it does |
//! |---|---|
//! | `define`, `initial_scan` | the writes, which change only definitions; SKIPINITIALSCAN |
//! | `words` | synonyms and dictionaries |
//! | [`contents`], `document` | keeps an index up to date; a key as the index sees it |
//! | [`access`], [`growth`] | its lock, and searches beside a long one; the memory that a write adds to it |
//! | `run` | runs a command on the index of one Region, and merges the parts of several |
//! | `reply`, `info` | the replies |

pub mod access;
pub mod contents;
mod define;
mod docs;
mod document;
pub mod growth;
mod info;
mod initial_scan;
mod reply;
mod run;
mod words;

use std::sync::Arc;

use keyspace::dataset::{Dataset, SearchIndex};
use search::Grammar;
use storage::ids::DbIndex;
use storage::level::{Level, REDIS_8_10, SEARCH_PAGES};

pub use self::define::{deletes_keys, prefixes_of};
pub use self::reply::write_rows;
pub use self::run::{Command, Description, Keys, catch_up_quickly, timed_out};
pub use self::words::Lexicon;
use crate::args::Args;
use crate::context::ReadContext;
use crate::docs::Doc;
use crate::effects::rules;
use crate::error::{CommandError, CommandResult};
use crate::spec::{DataCommand, Group, ReadFn, WriteFn};
use crate::spread::{Cover, Spread};
use crate::traits::Time;

/// A command that changes definitions. Redis replicas get none of them: they may have no search.
const fn define(doc: &'static Doc, arity: i32, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, arity, Group::Search, &[], handler)
        .effects(rules::nothing)
        .spread(Spread::Catalog)
        .time(Time::Quick)
}

/// A command that reads the contents of an index. It defers by itself if it takes long.
const fn read(doc: &'static Doc, arity: i32, handler: ReadFn) -> DataCommand {
    DataCommand::read(doc, arity, Group::Search, &[], handler)
        .spread(Spread::Everywhere(Cover::Search))
        .local()
}

/// The search commands. Those with `IFX` and `IFNX` come in the stream of a Redis primary.
pub static COMMANDS: &[DataCommand] = &[
    define(docs::CREATE, -5, define::create::<false>).deny_oom(),
    define(docs::CREATEIFNX, -5, define::create::<true>).deny_oom(),
    define(docs::ALTER, -6, define::alter::<false>).deny_oom(),
    define(docs::ALTERIFNX, -6, define::alter::<true>).deny_oom(),
    define(docs::DROPINDEX, -2, define::drop_index::<false>)
        .or_read(|args| args.len() < 4, run::read),
    define(docs::DROPINDEXIFX, -2, define::drop_index::<true>),
    define(docs::ALIASADD, 3, define::add_alias::<false>),
    define(docs::ALIASADDIFNX, 3, define::add_alias::<true>),
    define(docs::ALIASUPDATE, 3, define::update_alias),
    define(docs::ALIASDEL, 2, define::delete_alias::<false>),
    define(docs::ALIASDELIFX, 2, define::delete_alias::<true>),
    DataCommand::read(docs::LIST, 1, Group::Search, &[], list).time(Time::Quick),
    DataCommand::read(docs::ALIASLIST, 2, Group::Search, &[], list_aliases)
        .time(Time::Quick)
        .since(REDIS_8_10),
    read(docs::SEARCH, -3, run::read),
    read(docs::AGGREGATE, -3, run::read),
    read(docs::HYBRID, -7, run::read),
    read(docs::INFO, -2, run::read),
    read(docs::TAGVALS, -3, run::read),
    read(docs::CURSOR, -4, cursor),
    read(docs::EXPLAIN, -3, run::read).since(SEARCH_PAGES),
    read(docs::EXPLAINCLI, -3, run::read).since(SEARCH_PAGES),
    read(docs::PROFILE, -5, run::read).since(SEARCH_PAGES),
    read(docs::SPELLCHECK, -3, run::read).since(SEARCH_PAGES),
    define(docs::DROP, -2, define::drop_index::<false>)
        .or_read(|args| args.len() < 4, run::read)
        .since(SEARCH_PAGES),
    define(docs::DROPIFX, -2, define::drop_index::<true>)
        .or_read(|args| args.len() < 4, run::read)
        .since(SEARCH_PAGES),
    define(docs::SYNUPDATE, -4, words::update_synonyms)
        .deny_oom()
        .since(SEARCH_PAGES),
    define(docs::SYNADD, -1, words::add_synonyms).since(SEARCH_PAGES),
    read(docs::SYNDUMP, 2, words::dump_synonyms).since(SEARCH_PAGES),
    define(docs::DICTADD, -3, words::add_to_dictionary)
        .deny_oom()
        .since(SEARCH_PAGES),
    define(docs::DICTDEL, -3, words::delete_from_dictionary).since(SEARCH_PAGES),
    read(docs::DICTDUMP, 2, words::dump_dictionary).since(SEARCH_PAGES),
    read(docs::DICTLIST, 1, words::list_dictionaries).since(SEARCH_PAGES),
];

/// The index with this name or alias.
pub fn find<'d>(
    dataset: &'d Dataset,
    db: DbIndex,
    name: &[u8],
) -> CommandResult<&'d Arc<SearchIndex>> {
    dataset.indexes(db).get(name).ok_or_else(|| not_found(name))
}

/// Libraries match the text of this error, and older ones the texts of older servers.
fn not_found(name: &[u8]) -> CommandError {
    CommandError::quoting([
        b"SEARCH_INDEX_NOT_FOUND Index not found: ",
        name,
        b" (no such index; Unknown index name)",
    ])
}

/// How a cluster at this level parses definitions and requests.
pub(crate) fn grammar(level: Level) -> Grammar {
    if level >= REDIS_8_10 {
        Grammar::Level17
    } else if level >= SEARCH_PAGES {
        Grammar::Level16
    } else {
        Grammar::Level15
    }
}

impl From<search::Error> for CommandError {
    fn from(error: search::Error) -> Self {
        Self::reply(error.to_string())
    }
}

/// FT._LIST
fn list(ctx: &ReadContext<'_>, _: &mut Args<'_>, out: &mut resp::Writer<'_>) -> CommandResult {
    let indexes = ctx.view.dataset().indexes(ctx.view.db()).all();
    out.set(indexes.len());
    indexes.iter().for_each(|it| out.bulk(&it.name));
    Ok(())
}

/// FT.ALIASLIST index: as in Redis, an alias does not name the index here.
fn list_aliases(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut resp::Writer<'_>,
) -> CommandResult {
    let (name, indexes) = (args.bytes()?, ctx.view.dataset().indexes(ctx.view.db()));
    indexes.named(name).ok_or_else(|| not_found(name))?;
    let aliases = indexes.aliases().iter().filter(|(_, of)| **of == name);
    out.set(aliases.clone().count());
    aliases.for_each(|(alias, _)| out.bulk(alias));
    Ok(())
}

/// FT.CURSOR, and any other command that needs a cursor. Cursors are on the client's node, which gets the command when it is deferred.
fn cursor(ctx: &ReadContext<'_>, _: &mut Args<'_>, _: &mut resp::Writer<'_>) -> CommandResult {
    match ctx.defer() {
        true => Ok(()),
        false => Err(CommandError::reply(
            "ERR Cursors are not allowed in a transaction or a script",
        )),
    }
}
