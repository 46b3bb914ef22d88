//! The rules by which one JSON command runs. They depend on the level, and on the server that executed the command first.
//!
//! A primary passes its JSON writes on unchanged, and its module may interpret them differently from Redis 8.8. If the difference is that
//! module's rule, the handlers follow it. If it is a bug, or depends on more than the version, the write is [`uncertain`]. Such a write
//! fails before it changes anything, which stops the link.

use keyspace::dataset::View;
use keyspace::types::json::{ALTERED, JsonValue, Precision};
use storage::level::{
    BOUNDED_COMMANDS, EXACT_JSON, Level, NEWEST, REDIS_8_10, REDIS_8_12, UNAMBIGUOUS_TILDE,
};
use storage::proto::store::JsonModule;

use super::meter::Meter;
use super::{ROOT, refusal};
use crate::args::Args;
use crate::budget::Budget;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};

/// Versions of RedisJSON, as MODULE LIST writes them.
pub(super) const V2_4: u32 = 20_400;
pub(super) const V8_4: u32 = 80_400;
pub(super) const V8_6: u32 = 80_600;
pub(super) const V8_8: u32 = JsonModule::REDIS_8_8.version;
/// The release candidates of 8.10 have the versions 8.9.x.
const V8_10: u32 = 80_900;

/// For each series before 8.4, the first release without the [bugs in paths](Rules::has_path_faults).
const WITHOUT_PATH_FAULTS: [u32; 5] = [20_417, 20_621, 20_814, 80_002, 80_201];

/// A new value is in memory as it was parsed, in its pages, and in their records.
const COPIES_OF_VALUE: usize = 3;

/// FPHA converts each number to a float, and holds it twice meanwhile.
const BYTES_OF_ROUNDED: usize = 18;

/// Whether a write creates the missing objects on its path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PathCreation {
    Never,
    Always,
    /// Redis 8.12 seems to have the setting off. But it passes on only writes that have changed something, so a write without a place
    /// shows that the setting is on.
    WithoutPlace,
    /// The same below [`REDIS_8_12`], where such a write is refused.
    Uncertain,
}

/// The rules and the meter of one JSON command.
pub struct Rules {
    /// False below [`EXACT_JSON`].
    pub(super) is_exact: bool,
    /// Paths have the grammar and the results of Redis 8.10. False below [`REDIS_8_10`], and for the writes of other modules.
    pub(super) has_expressions: bool,
    /// A path that has another meaning without expressions gets that of Redis 8.10. False below [`UNAMBIGUOUS_TILDE`].
    pub(super) is_unambiguous: bool,
    /// Another server has accepted the command.
    pub(super) is_copied: bool,
    /// That server's module, if it is known.
    pub(super) module: Option<JsonModule>,
    pub(super) path_creation: PathCreation,
    pub(super) meter: Meter,
}

/// The rules for a client at the newest level, with no limit on memory.
impl Default for Rules {
    fn default() -> Self {
        Self::of_search(NEWEST)
    }
}

impl Rules {
    fn of_client(level: Level, is_exact: bool, meter: Meter) -> Self {
        Self {
            is_exact,
            has_expressions: level >= REDIS_8_10,
            is_unambiguous: level >= UNAMBIGUOUS_TILDE,
            is_copied: false,
            module: None,
            path_creation: PathCreation::Never,
            meter,
        }
    }

    pub(super) fn of_read(ctx: &ReadContext<'_>) -> Self {
        let meter = Meter::new(Budget::of(&ctx.view), ctx.may_answer_as(BOUNDED_COMMANDS));
        let level = ctx.view.dataset().level();
        Self::of_client(level, ctx.may_answer_as(EXACT_JSON), meter)
    }

    /// The rules for estimating a command's cost in a script.
    pub(super) fn of_estimate(view: &View<'_>) -> Self {
        let level = view.dataset().level();
        Self::of_client(
            level,
            level >= EXACT_JSON,
            Meter::new(Budget::of(view), level >= BOUNDED_COMMANDS),
        )
    }

    pub(super) fn of_write(ctx: &WriteContext<'_, '_>) -> Self {
        let level = ctx.txn.level();
        let module = ctx.txn.json_module().filter(|_| level >= EXACT_JSON);
        let is_new = |module: JsonModule| !module.is_of_valkey && module.version >= V8_10;
        let is_on_here = level >= REDIS_8_12 && ctx.txn.limits().creates_json_paths;
        let path_creation = match module {
            None if is_on_here => PathCreation::Always,
            Some(module) if module.is_of_redis_8_12() && level >= REDIS_8_10 => {
                match module.creates_paths.unwrap_or(is_on_here) {
                    _ if level < REDIS_8_12 => PathCreation::Uncertain,
                    true => PathCreation::Always,
                    false => PathCreation::WithoutPlace,
                }
            }
            _ => PathCreation::Never,
        };
        Self {
            path_creation,
            is_exact: level >= EXACT_JSON,
            has_expressions: level >= REDIS_8_10 && module.is_none_or(is_new),
            // A primary has accepted the write, so it has meant a member.
            is_unambiguous: level >= UNAMBIGUOUS_TILDE && !ctx.txn.suspends_expiry(),
            is_copied: ctx.txn.suspends_expiry(),
            module,
            meter: Meter::new(Budget::of_txn(ctx.txn), level >= BOUNDED_COMMANDS),
        }
    }

    /// The rules for the paths of search indexes and queries. The search has its own limit on memory.
    pub(super) fn of_search(level: Level) -> Self {
        Self::of_client(level, true, Meter::new(Budget::new(usize::MAX), true))
    }

    /// A copy of the rules without limits, for work that is already counted.
    pub(super) fn unmetered(&self) -> Self {
        Self {
            meter: Meter::new(Budget::new(usize::MAX), false),
            ..*self
        }
    }

    #[inline]
    pub(super) fn is_valkey(&self) -> bool {
        self.module.is_some_and(|module| module.is_of_valkey)
    }

    /// Whether a RedisJSON of any version has executed the command.
    pub(super) fn is_redis(&self) -> bool {
        self.module.is_some_and(|module| !module.is_of_valkey)
    }

    /// Whether RedisJSON 8.10 or later has executed the command, and the level allows following its rules.
    pub(super) fn is_redis_8_10(&self) -> bool {
        self.has_expressions && self.is_redis()
    }

    pub(super) fn is_redis_before(&self, version: u32) -> bool {
        self.is_redis() && self.module.is_some_and(|module| module.version < version)
    }

    /// Whether the module misses the members that a filter selects, and mistakes `$[10]` for a part of `$[1]`.
    pub(super) fn has_path_faults(&self) -> bool {
        let is_fixed = |module: JsonModule| {
            let mut firsts = WITHOUT_PATH_FAULTS.into_iter();
            firsts.any(|first| module.version / 100 == first / 100 && module.version >= first)
        };
        self.is_redis_before(V8_4) && !self.module.is_some_and(is_fixed)
    }

    /// Whether a write creates its missing places, if it finds this many others.
    #[inline]
    pub(super) fn creates_beside(&self, places: usize) -> bool {
        match self.path_creation {
            PathCreation::Always => true,
            PathCreation::WithoutPlace => places == 0,
            PathCreation::Never | PathCreation::Uncertain => false,
        }
    }

    /// Refuses a write whose path leads to no place here, if Redis may have created the path.
    #[inline]
    pub(super) fn check_places(&self, places: usize) -> CommandResult {
        uncertain(
            places == 0 && self.path_creation == PathCreation::Uncertain,
            "a path that does not exist, which Redis creates with json-auto-create-deep-paths yes",
        )
    }

    /// The rules for a write of several values. Redis passes it on even if one of them has no place.
    pub(super) fn for_several(mut self) -> Self {
        if self.path_creation == PathCreation::WithoutPlace {
            self.path_creation = match self.module.and_then(|it| it.creates_paths) {
                Some(_) => PathCreation::Never,
                None => PathCreation::Uncertain,
            };
        }
        self
    }

    /// Refuses a client's extra arguments. Redis ignores and propagates them.
    pub(super) fn finish(&self, args: &Args<'_>) -> CommandResult {
        if args.is_empty() || !self.is_exact || self.is_copied {
            return Ok(());
        }
        Err(CommandError::arity(
            &String::from_utf8_lossy(args.all()[0]).to_lowercase(),
        ))
    }

    /// Takes `key [path]`, which are the last arguments.
    pub(super) fn key_and_path<'a>(
        &self,
        args: &mut Args<'a>,
    ) -> CommandResult<(&'a [u8], &'a [u8])> {
        let taken = (args.bytes()?, args.bytes().unwrap_or(ROOT));
        self.finish(args).map(|()| taken)
    }

    /// Parses a value to store, and counts the memory that it needs beyond its text.
    pub(super) fn parse_value(
        &self,
        text: &[u8],
        precision: Option<Precision>,
    ) -> CommandResult<JsonValue> {
        if precision.is_some() {
            let numbers = text.iter().filter(|byte| **byte == b',').count();
            self.meter.hold(numbers * BYTES_OF_ROUNDED)?;
        }
        let parsed = match self.is_valkey() {
            true => JsonValue::parse_copy(text),
            false => JsonValue::parse(text, precision),
        };
        let value = parsed.map_err(refusal)?;
        uncertain(self.is_valkey() && value.is_altered(), ALTERED)?;
        self.meter
            .store(COPIES_OF_VALUE * value.memory_bytes().saturating_sub(text.len()))?;
        Ok(value)
    }
}

/// Refuses another server's write if `is_so`: `cause` may have given it a different result there.
#[inline]
pub(super) fn uncertain(is_so: bool, cause: &str) -> CommandResult {
    match is_so {
        true => Err(CommandError::reply(format!(
            "ERR the source's JSON module may have another result for {cause}"
        ))),
        false => Ok(()),
    }
}
