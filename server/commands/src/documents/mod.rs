//! The deprecated commands of RediSearch 1, which call a hash a document: FT.ADD FT.SAFEADD FT.DEL FT.GET FT.MGET.
//!
//! They are hash commands that also use the definition of an index, and never its contents. So they are routed, limited and permitted by
//! their keys, and all replicas answer them alike.

mod add;
mod condition;
mod docs;

use std::sync::Arc;

use keyspace::dataset::{Dataset, Object, SearchIndex, Txn};
use keyspace::types::Item;
use resp::Writer;
use search::{KeyType, Schema};
use storage::ids::DbIndex;
use storage::level::SEARCH_PAGES;

use crate::args::Args;
use crate::budget::Budget;
use crate::context::{ReadContext, WriteContext};
use crate::cost::Cost;
use crate::docs::Doc;
use crate::effects::{Effects, Write};
use crate::error::{CommandError, CommandResult};
use crate::key_specs::{KeySpec, MODIFY, READ, REMOVE};
use crate::reply::write_item;
use crate::search::contents;
use crate::spec::{DataCommand, Flags, Group};
use crate::traits::Time;

const HASH: Group = Group::Hash;

/// The commands for documents.
pub static COMMANDS: &[DataCommand] = &[
    add_row(docs::ADD),
    add_row(docs::SAFEADD),
    row(DataCommand::write(docs::DEL, -3, HASH, &[REMOVE.at(2)], del).effects(deletion))
        .ignores_values()
        .time(Time::Quick),
    row(DataCommand::read(
        docs::GET,
        3,
        HASH,
        &[READ.at(2)],
        get::<false>,
    )),
    row(DataCommand::read(
        docs::MGET,
        -3,
        HASH,
        &[READ.from(2)],
        get::<true>,
    )),
];

const fn row(row: DataCommand) -> DataCommand {
    row.flags(Flags::MODULE).since(SEARCH_PAGES)
}

const fn add_row(doc: &'static Doc) -> DataCommand {
    // IF reveals values, so the user must be allowed to read the key.
    const KEYS: &[KeySpec] = &[MODIFY.at(2)];
    row(DataCommand::write(doc, -4, HASH, KEYS, add::add).effects(add::effects))
        .selecting(add::needs)
        .redefines_index(add::redefines_index)
        .time(Time::LongIf(add::has_condition))
        .cost(Cost::Of(add::cost))
        .deny_oom()
}

/// The index with this name or alias, also in a read snapshot and across Regions.
fn find<'d>(dataset: &'d Dataset, db: DbIndex, name: &[u8]) -> CommandResult<&'d Arc<SearchIndex>> {
    dataset
        .lent_index(db, name)
        .map_or_else(|| crate::search::find(dataset, db, name), Ok)
}

fn schema_of(index: &SearchIndex) -> &Schema {
    &contents::of(index).schema
}

/// Whether a hash at `key` belongs to the index.
fn covers(index: &SearchIndex, key: &[u8]) -> bool {
    schema_of(index).key_type == KeyType::Hash && index.covers(key)
}

/// FT.DEL index key [DD]: deletes a key of any type, with or without DD.
fn del(ctx: &mut WriteContext<'_, '_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    if args.remaining() > 3 {
        return Err(CommandError::arity("ft.del"));
    }
    find(ctx.txn.dataset(), ctx.txn.db(), args.bytes()?)?;
    let key = args.bytes()?;
    let _ = args.flag("DD") || args.flag("");
    args.finish()?;
    out.integer(ctx.delete(key)?.into());
    Ok(())
}

/// Redis replicas have no indexes, so they get DEL.
fn deletion(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> storage::Result<()> {
    if write.has_event {
        effects.push(txn.db(), &[b"DEL", write.args[2]]);
    }
    Ok(())
}

/// FT.GET index key, and FT.MGET index key [key ...]
fn get<const ARE_SEVERAL: bool>(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let index = find(ctx.view.dataset(), ctx.view.db(), args.bytes()?)?;
    let (schema, keys, start) = (schema_of(index), args.rest(), out.mark());
    // A script may store the reply, and a filter need not give the same result on all platforms.
    if schema.filter_text.is_some() {
        return Err(CommandError::reply(
            "ERR FT.GET and FT.MGET are not supported for an index with FILTER. Use HGETALL, or FT.SEARCH with INKEYS",
        ));
    }
    let is_shown = |field: Item<'_>| !schema.hides(field.bytes(&mut itoa::Buffer::new()));
    if ARE_SEVERAL {
        out.array(keys.len());
    }
    let mut work = 0;
    for key in keys {
        Budget::of(&ctx.view).check_reply(out, start)?;
        let object = match covers(index, key) {
            true => ctx.view.lookup(key)?,
            false => None,
        };
        work += object.as_ref().map_or(0, Object::all_work);
        if ctx.defers(work) {
            break;
        }
        let Some(hash) = object.as_ref().and_then(Object::hash) else {
            out.null();
            continue;
        };
        let (mark, mut count) = (out.mark(), 0);
        for (field, value) in hash.iter().filter(|(field, _)| is_shown(*field)) {
            write_item(field, out);
            match value.is_empty() {
                true => out.null(),
                false => write_item(value, out),
            }
            count += 2;
        }
        out.array_since(mark, count);
    }
    Ok(())
}
