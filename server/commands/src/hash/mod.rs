//! Hashes: values by field. The table is here, the handlers in the modules below.

pub mod import;

mod count;
mod docs;
mod expiring;
mod read;
mod write;

use keyspace::dataset::Object;
use keyspace::types::{HashRef, Item};
use storage::level::REDIS_8_10;

pub(crate) use self::write::set_fields;
use super::context::{ReadContext, WriteContext};
use super::cost::{self, Cost};
use super::docs::Doc;
use super::effects::rules;
use super::elements::{FIELDS, options};
use super::error::{CommandError, CommandResult};
use super::expiry::Unit;
use super::key_specs::{DELETE, INSERT, INSPECT, MODIFY, OVERWRITE, READ, TAKE, UPDATE};
use super::needs;
use super::spec::{DataCommand, Flags, Group, ReadFn, WriteFn};
use super::traits::{Time, UnixTime};
use super::unchanged;

const HASH: Group = Group::Hash;

/// The hash commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::HGET, 3, HASH, &[READ], read::hget)
        .selecting(needs::one_member)
        .fast(),
    DataCommand::read(docs::HMGET, -3, HASH, &[READ], read::hmget)
        .selecting(needs::all_members)
        .fast(),
    DataCommand::read(docs::HGETALL, 2, HASH, &[READ], read::hgetall),
    DataCommand::read(docs::HKEYS, 2, HASH, &[READ], read::hkeys),
    DataCommand::read(docs::HVALS, 2, HASH, &[READ], read::hvals),
    DataCommand::read(docs::HEXISTS, 3, HASH, &[INSPECT], read::hexists)
        .selecting(needs::one_member)
        .fast(),
    DataCommand::read(docs::HLEN, 2, HASH, &[INSPECT], read::hlen)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::HSTRLEN, 3, HASH, &[INSPECT], read::hstrlen)
        .selecting(needs::one_member)
        .fast(),
    DataCommand::read(docs::HSCAN, -3, HASH, &[READ], read::hscan)
        .cost(Cost::Of(cost::element_scan))
        .selecting(needs::walked),
    DataCommand::read(docs::HRANDFIELD, -2, HASH, &[READ], read::hrandfield)
        .selecting(needs::shown_at_random),
    ttl_row(docs::HTTL, |ctx, args, out| {
        FIELDS.reply_expiries(Unit::Seconds, ctx, args, out)
    }),
    ttl_row(docs::HPTTL, |ctx, args, out| {
        FIELDS.reply_expiries(Unit::Millis, ctx, args, out)
    }),
    ttl_row(docs::HEXPIRETIME, |ctx, args, out| {
        FIELDS.reply_expiries(Unit::AtSeconds, ctx, args, out)
    }),
    ttl_row(docs::HPEXPIRETIME, |ctx, args, out| {
        FIELDS.reply_expiries(Unit::AtMillis, ctx, args, out)
    }),
    DataCommand::write(docs::HSET, -4, HASH, &[UPDATE], write::hset)
        .effects(rules::same)
        .selecting(needs::members_with_values)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::HMSET, -4, HASH, &[UPDATE], write::hmset)
        .effects(rules::same)
        .selecting(needs::members_with_values)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::HSETNX, 4, HASH, &[INSERT], write::hsetnx)
        .effects(rules::one_field)
        .selecting(needs::one_member)
        .probe(unchanged::FIELD_IS_THERE)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::HDEL, -3, HASH, &[DELETE], write::hdel)
        .effects(rules::same)
        .selecting(needs::all_members)
        .probe(unchanged::NO_FIELDS)
        .fast(),
    DataCommand::write(docs::HINCRBY, 4, HASH, &[MODIFY], count::hincrby)
        .effects(rules::one_field)
        .selecting(needs::one_member)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::HINCRBYFLOAT, 4, HASH, &[MODIFY], count::hincrbyfloat)
        .effects(rules::one_field)
        .selecting(needs::one_member)
        .deny_oom()
        .fast(),
    expire_row(docs::HEXPIRE, |ctx, args, out| {
        FIELDS.expire("hexpire", Unit::Seconds, ctx, args, out)
    }),
    expire_row(docs::HPEXPIRE, |ctx, args, out| {
        FIELDS.expire("hpexpire", Unit::Millis, ctx, args, out)
    }),
    expire_row(docs::HEXPIREAT, |ctx, args, out| {
        FIELDS.expire("hexpireat", Unit::AtSeconds, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1_000, "hpexpireat")),
    expire_row(docs::HPEXPIREAT, |ctx, args, out| {
        FIELDS.expire("hpexpireat", Unit::AtMillis, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1, "hpexpireat")),
    DataCommand::write(docs::HPERSIST, -5, HASH, &[UPDATE], |ctx, args, out| {
        FIELDS.persist(ctx, args, out)
    })
    .effects(rules::listed_fields::<1>)
    .selecting(needs::fields)
    .fast(),
    DataCommand::write(docs::HGETEX, -5, HASH, &[MODIFY], expiring::hgetex)
        .effects(rules::listed_fields::<1>)
        .selecting(needs::fields)
        .fast()
        .unix_time(&options::TIME_OF_GET),
    DataCommand::write(docs::HGETDEL, -5, HASH, &[TAKE], expiring::hgetdel)
        .effects(rules::listed_fields::<1>)
        .selecting(needs::fields)
        .fast(),
    DataCommand::write(docs::HSETEX, -6, HASH, &[UPDATE], expiring::hsetex)
        .effects(rules::listed_fields::<2>)
        .selecting(needs::fields_with_values)
        .deny_oom()
        .fast()
        .unix_time(&options::TIME_OF_SET),
    DataCommand::container(docs::HIMPORT, HASH, HIMPORT).since(REDIS_8_10),
];

/// The other subcommands run on the connection: see [`import::FieldsetCommand`].
static HIMPORT: &[DataCommand] = &[
    DataCommand::write(docs::HIMPORT_SET, -5, HASH, &[OVERWRITE.at(2)], import::set)
        .effects(rules::first_key)
        .names_fieldset()
        .overwrites(0)
        .time(Time::Quick)
        .deny_oom()
        .since(REDIS_8_10),
    DataCommand::free(docs::HIMPORT_HELP, 2, HASH, import::help)
        .flags(Flags::LOADING.with(Flags::STALE))
        .since(REDIS_8_10),
];

/// A command that reads the expiries of fields.
const fn ttl_row(doc: &'static Doc, handler: ReadFn) -> DataCommand {
    DataCommand::read(doc, -5, HASH, &[READ], handler)
        .selecting(needs::fields)
        .fast()
}

/// A command that sets the expiries of fields.
const fn expire_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, -6, HASH, &[UPDATE], handler)
        .effects(rules::listed_fields::<1>)
        .selecting(needs::fields)
        .fast()
}

/// Returns the object as a hash. Refuses another type.
fn hash<'o>(object: &'o Object<'_>) -> CommandResult<HashRef<'o>> {
    object.hash().ok_or(CommandError::WRONG_TYPE)
}

/// The value of a field of a hash that a read looked up.
fn value<'o>(ctx: &ReadContext<'_>, hash: HashRef<'o>, field: &[u8]) -> Option<Item<'o>> {
    hash.get(field, |field| ctx.view.element_hash(field))
}

/// Calls `read` with the hash at `key`, if there is one. Refuses another type.
fn with_hash<R>(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    read: impl FnOnce(Option<HashRef<'_>>, &dyn Fn(&[u8]) -> u32) -> R,
) -> CommandResult<R> {
    // Loads the hash into memory for the view.
    write::check_type(ctx, key)?;
    let view = ctx.txn.view();
    let object = view.peek(key)?;
    let hash = object.as_ref().map(hash).transpose()?;
    Ok(read(hash, &|field| view.element_hash(field)))
}
