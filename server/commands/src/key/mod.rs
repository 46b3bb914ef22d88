//! Keys of any type, and whole databases. The table is here, the handlers in the modules below.

pub(crate) mod bless;
mod database;
mod debug;
mod docs;
mod dump;
mod exist;
mod expire;
mod introspect;
mod rename;
mod walk;

pub use debug::DEBUG;

use storage::ids::{DB_COUNT, DbIndex};
use storage::level::{ADMIN_COMMANDS, REDIS_8_12};

use super::args::Args;
use super::cost::{self, Cost};
use super::databases::DbUse;
use super::docs::Doc;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::expiry::Unit;
use super::key_specs::{CREATE, INSPECT, KeySpec, MODIFY, OVERWRITE, READ, REMOVE, TAKE, UPDATE};
use super::needs;
use super::spec::{DataCommand, Flags, Group, WriteFn};
use super::spread::{Cover, Join, Spread};
use super::traits::{Time, UnixTime};
use super::unchanged;

const KEY: Group = Group::Generic;
const SERVER: Group = Group::Server;
/// The key after a subcommand.
const SECOND: &[KeySpec] = &[INSPECT.at(2)];

/// The commands on keys and databases.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::DEL, -2, KEY, &[REMOVE.from(1)], exist::del)
        .effects(rules::same)
        .ignores_values()
        .time(Time::Quick)
        .probe(unchanged::NO_KEYS)
        .spread(Spread::Divided(Join::Sum)),
    DataCommand::write(docs::UNLINK, -2, KEY, &[REMOVE.from(1)], exist::del)
        .effects(rules::same)
        .ignores_values()
        .probe(unchanged::NO_KEYS)
        .spread(Spread::Divided(Join::Sum))
        .fast(),
    DataCommand::read(docs::EXISTS, -2, KEY, &[INSPECT.from(1)], exist::exists)
        .spread(Spread::Divided(Join::Sum))
        .selecting(needs::keys_themselves)
        .ignores_values()
        .fast(),
    DataCommand::read(docs::TYPE, 2, KEY, &[INSPECT], exist::type_of)
        .selecting(needs::key_itself)
        .ignores_values()
        .fast(),
    DataCommand::read(docs::TOUCH, -2, KEY, &[INSPECT.from(1)], exist::touch)
        .spread(Spread::Divided(Join::Sum))
        .selecting(needs::keys_themselves)
        .ignores_values()
        .fast(),
    expire_row(docs::EXPIRE, |ctx, args, out| {
        expire::expire_by("expire", Unit::Seconds, ctx, args, out)
    }),
    expire_row(docs::PEXPIRE, |ctx, args, out| {
        expire::expire_by("pexpire", Unit::Millis, ctx, args, out)
    }),
    expire_row(docs::EXPIREAT, |ctx, args, out| {
        expire::expire_by("expireat", Unit::AtSeconds, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1_000, "pexpireat")),
    expire_row(docs::PEXPIREAT, |ctx, args, out| {
        expire::expire_by("pexpireat", Unit::AtMillis, ctx, args, out)
    })
    .unix_time(&UnixTime::Second(1, "pexpireat")),
    DataCommand::read(docs::TTL, 2, KEY, &[READ], expire::ttl)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::PTTL, 2, KEY, &[READ], expire::pttl)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::EXPIRETIME, 2, KEY, &[READ], expire::expiretime)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::read(docs::PEXPIRETIME, 2, KEY, &[READ], expire::pexpiretime)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::write(docs::PERSIST, 2, KEY, &[UPDATE], expire::persist)
        .effects(rules::same)
        .selecting(needs::key_itself)
        .fast(),
    DataCommand::write(
        docs::RENAME,
        3,
        KEY,
        &[TAKE, OVERWRITE.at(2)],
        rename::rename,
    )
    .effects(rules::same)
    .follows_links()
    .selecting(needs::key_itself)
    .overwrites(1),
    DataCommand::write(
        docs::RENAMENX,
        3,
        KEY,
        &[TAKE, CREATE.at(2)],
        rename::renamenx,
    )
    .effects(rules::same)
    .follows_links()
    .selecting(needs::keys_themselves)
    .time(Time::Long)
    .fast(),
    DataCommand::write(docs::COPY, -3, KEY, &[READ, OVERWRITE.at(2)], rename::copy)
        .effects(rename::copy_effects)
        .adds_labels(|_, has_labels| has_labels)
        .cost(Cost::Of(cost::copy))
        .selecting(needs::key_itself)
        .overwrites(1)
        .deny_oom()
        .databases(&DbUse::COPY),
    DataCommand::write(docs::MOVE, -3, KEY, &[MODIFY], rename::move_key)
        .effects(rename::move_effects)
        .options_since(REDIS_8_12)
        .cost(Cost::Of(cost::copy))
        .selecting(needs::key_itself)
        .probe(rename::NOTHING_TO_MOVE)
        .time(Time::Long)
        .fast()
        .databases(&DbUse::MOVE),
    DataCommand::read(docs::KEYS, 2, KEY, &[], walk::keys)
        .spread(Spread::Everywhere(Cover::Keys))
        .cost(Cost::Of(cost::keys)),
    DataCommand::read(docs::SCAN, -2, KEY, &[], walk::scan)
        .spread(Spread::Everywhere(Cover::Scan))
        .cost(Cost::Of(cost::key_scan)),
    DataCommand::read(docs::RANDOMKEY, 1, KEY, &[], walk::randomkey)
        .spread(Spread::Everywhere(Cover::Random))
        .cost(cost::RANDOM_KEY),
    DataCommand::read(docs::DBSIZE, 1, SERVER, &[], walk::dbsize)
        .spread(Spread::Everywhere(Cover::Size))
        .counts_keys()
        .fast(),
    DataCommand::write(docs::FLUSHDB, -1, SERVER, &[], database::flushdb)
        .effects(rules::same)
        .cost(cost::FLUSH)
        .spread(Spread::Everywhere(Cover::Flush)),
    DataCommand::write(docs::FLUSHALL, -1, SERVER, &[], database::flushall)
        .effects(rules::same)
        .cost(cost::FLUSH)
        .spread(Spread::Everywhere(Cover::Flush))
        .databases(&DbUse::ALL),
    DataCommand::write(docs::SWAPDB, 3, SERVER, &[], database::swapdb)
        .effects(rules::same)
        .cost(cost::SWAP)
        .spread(Spread::Impossible)
        .fast()
        .databases(&DbUse::SWAP),
    DataCommand::read(docs::DUMP, 2, KEY, &[READ], dump::dump)
        .cost(Cost::Of(cost::dump))
        .serializes(),
    DataCommand::write(docs::RESTORE, -4, KEY, &[OVERWRITE], dump::restore)
        .effects(rules::first_key)
        .selecting(needs::key_itself)
        .payload(3)
        .deny_oom()
        .unix_time(&UnixTime::Restore),
    DataCommand::write(
        docs::RESTORE_ASKING,
        -4,
        SERVER,
        &[OVERWRITE],
        dump::restore,
    )
    .effects(rules::first_key)
    .selecting(needs::key_itself)
    .payload(3)
    .deny_oom()
    .flags(Flags::ASKING)
    .since(ADMIN_COMMANDS)
    .unix_time(&UnixTime::Restore),
    DataCommand::container(docs::BLESS, KEY, BLESS).since(REDIS_8_12),
    DataCommand::container(docs::OBJECT, KEY, OBJECT),
    DataCommand::container(docs::MEMORY, SERVER, MEMORY),
];

/// A command that sets the expiry of a key.
const fn expire_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, -3, KEY, &[UPDATE], handler)
        .effects(rules::expiry)
        .selecting(needs::key_itself)
        .fast()
}

const BLESSED: &[KeySpec] = &[MODIFY.at(2)];

static BLESS: &[DataCommand] = &[
    DataCommand::write(docs::BLESS_CLEAR, 4, KEY, BLESSED, bless::change::<false>)
        .effects(rules::same)
        .selecting(needs::key_of_subcommand)
        .fast()
        .since(REDIS_8_12),
    DataCommand::read(docs::BLESS_GET, 3, KEY, SECOND, bless::get)
        .selecting(needs::key_of_subcommand)
        .fast()
        .since(REDIS_8_12),
    DataCommand::read(docs::BLESS_SCAN, -4, KEY, &[], bless::scan)
        .spread(Spread::Everywhere(Cover::Scan))
        .cost(Cost::Of(cost::blessed_scan))
        .since(REDIS_8_12),
    DataCommand::write(docs::BLESS_SET, 4, KEY, BLESSED, bless::change::<true>)
        .effects(rules::same)
        .selecting(needs::key_of_subcommand)
        .deny_oom()
        .fast()
        .since(REDIS_8_12),
];

static OBJECT: &[DataCommand] = &[
    DataCommand::read(docs::OBJECT_ENCODING, 3, KEY, SECOND, introspect::encoding)
        .selecting(needs::key_of_subcommand),
    DataCommand::read(docs::OBJECT_FREQ, 3, KEY, SECOND, introspect::freq)
        .local()
        .selecting(needs::key_of_subcommand),
    DataCommand::free(docs::OBJECT_HELP, 2, KEY, introspect::object_help).flags(HELP),
    DataCommand::read(docs::OBJECT_IDLETIME, 3, KEY, SECOND, introspect::idletime)
        .local()
        .selecting(needs::key_of_subcommand),
    DataCommand::read(docs::OBJECT_REFCOUNT, 3, KEY, SECOND, introspect::refcount)
        .selecting(needs::key_of_subcommand),
];

static MEMORY: &[DataCommand] = &[
    DataCommand::free(docs::MEMORY_HELP, 2, SERVER, introspect::memory_help).flags(HELP),
    DataCommand::read(
        docs::MEMORY_USAGE,
        -3,
        SERVER,
        SECOND,
        introspect::memory_usage,
    )
    .selecting(crate::needs::size_of_subcommand)
    .local(),
];

const HELP: Flags = Flags::LOADING.with(Flags::STALE);

/// A database by its number, as SELECT, MOVE and COPY read it.
pub fn db_index(args: &mut Args<'_>) -> CommandResult<DbIndex> {
    let number = args.int()?;
    if i32::try_from(number).is_err() {
        return Err(CommandError::out_of_range(i32::MIN.into(), i32::MAX.into()));
    }
    existing_db(number)
}

fn existing_db(number: i64) -> CommandResult<DbIndex> {
    let db = u8::try_from(number).ok().filter(|db| *db < DB_COUNT);
    db.map(DbIndex).ok_or(CommandError::DB_OUT_OF_RANGE)
}
