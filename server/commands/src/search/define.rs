//! The definitions of indexes: FT.CREATE FT.ALTER FT.DROPINDEX FT.DROP FT.ALIASADD FT.ALIASUPDATE FT.ALIASDEL.
//!
//! With `IS_LENIENT`, a command succeeds if its effect is there already.

use bytes::Bytes;
use keyspace::dataset::{Dataset, Indexes, SearchIndex};
use resp::Writer;
use search::{KeyType, Schema};
use storage::ids::{DB_COUNT, DbIndex};
use storage::level::{BOUNDED_CATALOG, SEARCH_PAGES};

use super::{find, grammar, initial_scan};
use crate::args::{Args, is_one_of};
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};
use crate::json;

/// The most indexes of a database, and the most aliases.
const MAX_INDEXES: usize = 1000;
const MAX_NAME_BYTES: usize = 1024;
/// The most memory of the definitions and aliases of all databases. One record holds them all. More are rejected.
const MAX_DEFINITION_BYTES: usize = 64 << 20;

/// These drops delete the keys unless they are told not to.
const OLD_DROPS: &[&str] = &["FT.DROP", "FT._DROPIFX"];

/// Whether a command drops an index with its keys. The client's node runs that: it deletes the keys, and then drops the index.
pub fn deletes_keys(args: &[&[u8]]) -> bool {
    match args {
        [name, _] => is_one_of(name, OLD_DROPS),
        [name, _, option] => is_one_of(name, &["FT.DROPINDEX"]) && is_one_of(option, &["DD"]),
        _ => false,
    }
}

/// An error with Redis's text. All replicas must reply alike, so below its level it has the `former` one.
fn error(ctx: &WriteContext<'_, '_>, text: &'static str, former: &'static str) -> CommandError {
    CommandError::reply(if ctx.txn.level() >= SEARCH_PAGES {
        text
    } else {
        former
    })
}

/// The prefixes of the indexes that a command names or creates. Its user must be allowed to read all their keys.
pub fn prefixes_of(dataset: &Dataset, db: DbIndex, args: &[&[u8]]) -> Vec<Bytes> {
    let name = args[0].to_ascii_uppercase();
    if name.ends_with(b"CREATE") || name.ends_with(b"CREATEIFNX") {
        return Schema::parse(&args[2..])
            .map(|it| it.prefixes)
            .unwrap_or_default();
    }
    if ["FT.DICT", "FT.SUG", "FT.CONFIG"]
        .iter()
        .any(|it| name.starts_with(it.as_bytes()))
    {
        return Vec::new();
    }
    let names = args
        .iter()
        .skip(if name == b"FT.CURSOR" { 2 } else { 1 })
        .take(if name.windows(5).any(|it| it == b"ALIAS") {
            2
        } else {
            1
        });
    names
        .filter_map(|name| dataset.indexes(db).get(name))
        .flat_map(|it| it.prefixes.clone())
        .collect()
}

/// The indexes of the command's database. A Region's copy of the catalog must not change by itself.
pub(super) fn indexes<'c>(ctx: &'c WriteContext<'_, '_>) -> CommandResult<&'c Indexes> {
    let dataset = ctx.txn.dataset();
    match dataset.shard().is_sharded() && ctx.txn.suspends_expiry() {
        true => Err(CommandError::reply(
            "ERR the indexes of a Redis Cluster are not copied. Do not change them until the switch",
        )),
        false => Ok(dataset.indexes(ctx.txn.db())),
    }
}

fn check_new_name(name: &[u8], count: usize, what: &str) -> CommandResult {
    if name.len() > MAX_NAME_BYTES {
        return Err(CommandError::reply(format!(
            "SEARCH_LIMIT_OVER A name may have {MAX_NAME_BYTES} bytes at most"
        )));
    }
    match count < MAX_INDEXES {
        true => Ok(()),
        false => Err(CommandError::reply(format!(
            "SEARCH_LIMIT_OVER A database may have {MAX_INDEXES} {what} at most"
        ))),
    }
}

/// Rejects a command that adds this much memory to the definitions and aliases, if they would exceed their limit.
fn check_room(ctx: &WriteContext<'_, '_>, bytes: usize) -> CommandResult {
    // The staging databases of a copy will replace the others, so they have a limit of their own.
    let first = ctx.txn.db().get() / DB_COUNT * DB_COUNT;
    let databases = ctx.txn.dataset().databases();
    let used = (first..first + DB_COUNT).map(|it| databases.definition_bytes_of(DbIndex(it)));
    if ctx.txn.level() < BOUNDED_CATALOG || used.sum::<usize>() + bytes <= MAX_DEFINITION_BYTES {
        return Ok(());
    }
    Err(CommandError::reply(format!(
        "SEARCH_LIMIT_OVER Index definitions and aliases may take {} MB at most",
        MAX_DEFINITION_BYTES >> 20
    )))
}

/// Checks a new definition.
fn check(ctx: &WriteContext<'_, '_>, arguments: &[&[u8]]) -> CommandResult<Schema> {
    let schema = Schema::check(arguments, grammar(ctx.txn.level()))?;
    for field in schema
        .fields
        .iter()
        .filter(|_| schema.key_type == KeyType::Json)
    {
        let invalid = |error: CommandError| {
            CommandError::quoting([
                b"SEARCH_PARSE_ARGS Invalid JSONPath '",
                &field.path,
                b"': ",
                error.to_string().as_bytes(),
            ])
        };
        json::check_path(ctx, &field.path).map_err(invalid)?;
    }
    Ok(schema)
}

fn copied(arguments: &[&[u8]]) -> Vec<Bytes> {
    arguments
        .iter()
        .copied()
        .map(Bytes::copy_from_slice)
        .collect()
}

/// FT.CREATE index [option ...] SCHEMA field [field ...]
pub(super) fn create<const IS_LENIENT: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (name, indexes) = (args.bytes()?, indexes(ctx)?);
    if indexes.get(name).is_none() {
        check_new_name(name, indexes.all().len(), "indexes")?;
        let arguments = args.rest();
        let prefixes = check(ctx, arguments)?.prefixes;
        let arguments = match initial_scan::without_skip(arguments) {
            Some(rest) if initial_scan::check_skip(ctx, &prefixes)? => copied(&rest),
            _ => copied(arguments),
        };
        let index = SearchIndex::new(Bytes::copy_from_slice(name), arguments, prefixes);
        check_room(ctx, index.definition_bytes())?;
        ctx.txn.set_index(index);
    } else if !IS_LENIENT {
        return Err(CommandError::reply(
            "SEARCH_INDEX_EXISTS Index already exists",
        ));
    }
    out.ok();
    Ok(())
}

/// FT.ALTER index [SKIPINITIALSCAN] SCHEMA ADD field [field ...]
pub(super) fn alter<const IS_LENIENT: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    indexes(ctx)?;
    let index = find(ctx.txn.dataset(), ctx.txn.db(), args.bytes()?)?.clone();
    let skips_scan = args.flag(initial_scan::SKIP);
    for (word, text) in [
        ("SCHEMA", "ALTER must be followed by SCHEMA"),
        ("ADD", "Unknown action passed to ALTER SCHEMA"),
    ] {
        if !args.flag(word) {
            return Err(error(
                ctx,
                text,
                "SEARCH_PARSE_ARGS ALTER must be followed by SCHEMA ADD and a field",
            ));
        }
    }
    let (before, added) = (
        Vec::from_iter(index.arguments.iter().map(|it| &it[..])),
        args.rest(),
    );
    // The new fields must be fields by themselves, and no options of the last old one.
    let (old, new) = (
        Schema::parse(&before)?,
        Schema::check(
            &[&[&b"SCHEMA"[..]], added].concat(),
            grammar(ctx.txn.level()),
        )?,
    );
    if !(IS_LENIENT && old.field(&new.fields[0].name).is_some()) {
        let arguments = [&before, added].concat();
        if check(ctx, &arguments)?.fields.len() != old.fields.len() + new.fields.len() {
            return Err(CommandError::reply(
                "SEARCH_PARSE_ARGS The name of the new field is an option of the last one",
            ));
        }
        if skips_scan {
            initial_scan::check_skip(ctx, &index.prefixes)?;
        }
        let altered = index.altered(copied(&arguments));
        check_room(ctx, altered.definition_bytes() - index.definition_bytes())?;
        ctx.txn.set_index(altered);
    }
    out.ok();
    Ok(())
}

/// FT.DROPINDEX index, and FT.DROP index KEEPDOCS
pub(super) fn drop_index<const IS_LENIENT: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let name = args.bytes()?;
    let is_old = is_one_of(args.all()[0], OLD_DROPS);
    if is_old && args.is_empty() {
        return Err(CommandError::reply(
            "ERR FT.DROP without KEEPDOCS is not allowed in a transaction or a script. Send it by itself",
        ));
    }
    if !is_old && args.flag("DD") {
        return Err(CommandError::reply(
            "ERR FT.DROPINDEX with DD is not allowed in a transaction or a script. Send it by itself",
        ));
    }
    // A primary sends the deletions by themselves, and redis-py 5 an empty argument.
    let _ = args.flag("_FORCEKEEPDOCS") || args.flag(if is_old { "KEEPDOCS" } else { "" });
    if !args.is_empty() {
        return Err(error(
            ctx,
            "SEARCH_ARG_UNRECOGNIZED Unknown argument",
            "ERR syntax error",
        ));
    }
    if !(IS_LENIENT && indexes(ctx)?.get(name).is_none()) {
        let name = find(ctx.txn.dataset(), ctx.txn.db(), name)?.name.clone();
        indexes(ctx)?;
        ctx.txn.remove_index(&name);
    }
    out.ok();
    Ok(())
}

/// FT.ALIASADD alias index
pub(super) fn add_alias<const IS_LENIENT: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    match indexes(ctx)?.aliases().contains_key(args.all()[1]) {
        true if !IS_LENIENT => Err(CommandError::reply(
            "SEARCH_INDEX_EXISTS Alias already exists",
        )),
        _ => update_alias(ctx, args, out),
    }
}

/// FT.ALIASUPDATE alias index
pub(super) fn update_alias(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (alias, indexes) = (args.bytes()?, indexes(ctx)?);
    let name = match find(ctx.txn.dataset(), ctx.txn.db(), args.bytes()?) {
        Err(_) if ctx.txn.level() >= SEARCH_PAGES => {
            return Err(CommandError::reply(
                "SEARCH_INDEX_NOT_FOUND Unknown index name (or name is an alias itself)",
            ));
        }
        found => found?.name.clone(),
    };
    if indexes.named(alias).is_some() {
        return Err(CommandError::reply(
            "SEARCH_ALIAS_CONFLICT Alias conflicts with an existing index name",
        ));
    }
    if !indexes.aliases().contains_key(alias) {
        check_new_name(alias, indexes.aliases().len(), "aliases")?;
        check_room(ctx, Indexes::alias_bytes(alias))?;
    }
    ctx.txn.set_alias(alias, Some(name));
    out.ok();
    Ok(())
}

/// FT.ALIASDEL alias
pub(super) fn delete_alias<const IS_LENIENT: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let alias = args.bytes()?;
    if indexes(ctx)?.aliases().contains_key(alias) {
        ctx.txn.set_alias(alias, None);
    } else if !IS_LENIENT {
        return Err(error(
            ctx,
            "Alias does not exist",
            "SEARCH_INDEX_NOT_FOUND Alias does not exist",
        ));
    }
    out.ok();
    Ok(())
}
