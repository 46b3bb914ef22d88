//! EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO SCRIPT FUNCTION.
//!
//! The crate `state_machine` runs the scripts, because a script runs commands. This module has the rows, the arguments, and the scripts that the
//! Region keeps.

mod compiled;
mod docs;
mod editions;
mod function;
mod keep;
mod key_use;
mod limits;
mod tokens;
mod wait;

use keyspace::dataset::{Dataset, Digest};
use storage::level::TRANSACTIONS;

use super::docs::Doc;
use super::error::{CommandError, CommandResult};
use super::key_specs::{KeySpec, MODIFY, READ};
use super::number::parse_i64;
use super::spec::{DataCommand, DataHandler, Flags, Group};

pub use super::reply::help_lines;
pub use compiled::{Compiled, declared, digest, lua_bytes, of_program, with_lua};
pub use editions::edition;
pub use function::{functions, library, reply_if_done};
pub use key_use::keeps_to_declared_keys;
pub use limits::limit_compiled_code;
pub use wait::{parse_wait, parse_wait_aof};

/// The handler of a command that runs a script or function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// How the command names the script or function.
    pub named_by: NamedBy,
    /// It may not write.
    pub read_only: bool,
}

/// How a command names its script or function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedBy {
    /// By its source.
    Source,
    /// By the SHA-1 of its source.
    Digest,
    /// By the name of a library's function.
    Function,
}

const RUNS: Flags = Flags::NOSCRIPT
    .with(Flags::STALE)
    .with(Flags::SKIP_MONITOR)
    .with(Flags::NO_MANDATORY_KEYS);

const USED: KeySpec = MODIFY.counted(2);
const ONLY_READ: KeySpec = READ.counted(2);
const ANY_USE: &str =
    "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE";
const ANY_READ: &str =
    "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS";

const fn runs(doc: &'static Doc, named_by: NamedBy, read_only: bool) -> DataCommand {
    let program = Program {
        named_by,
        read_only,
    };
    let flags = if read_only {
        RUNS.with(Flags::READONLY)
    } else {
        RUNS
    };
    DataCommand::documented(doc, -3, Group::Scripting, DataHandler::Program(program))
        .flags(flags)
        .since(TRANSACTIONS)
}

/// The scripting commands.
pub static COMMANDS: &[DataCommand] = &[
    runs(docs::EVAL, NamedBy::Source, false).keys(&[USED.notes(ANY_USE)]),
    runs(docs::EVALSHA, NamedBy::Digest, false).keys(&[USED]),
    runs(docs::EVAL_RO, NamedBy::Source, true).keys(&[ONLY_READ.notes(ANY_READ)]),
    runs(docs::EVALSHA_RO, NamedBy::Digest, true).keys(&[ONLY_READ]),
    runs(docs::FCALL, NamedBy::Function, false).keys(&[USED.notes(ANY_USE)]),
    runs(docs::FCALL_RO, NamedBy::Function, true).keys(&[ONLY_READ.notes(ANY_READ)]),
    DataCommand::container(docs::FUNCTION, Group::Scripting, function::FUNCTION),
    DataCommand::container(docs::SCRIPT, Group::Scripting, keep::SCRIPT),
];

/// Statistics of the scripts and libraries that the Region keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// Scripts.
    pub scripts: u64,
    /// Libraries.
    pub libraries: u64,
    /// Their functions.
    pub functions: u64,
    /// Their memory, including `compiled_bytes`.
    pub bytes: u64,
    /// The memory of the compiled code of the whole process. It is no part of a data set's memory.
    pub compiled_bytes: u64,
}

impl Kept {
    /// Counts the scripts and libraries of `dataset`.
    pub fn of(dataset: &Dataset) -> Self {
        let (programs, functions) = (dataset.programs(), functions(dataset).functions());
        let compiled_bytes = lua::compiled_code_bytes() as u64;
        Self {
            scripts: programs.scripts().0 as u64,
            libraries: programs.library_totals().0 as u64,
            functions: functions as u64,
            bytes: programs.memory_bytes() as u64 + compiled_bytes,
            compiled_bytes,
        }
    }
}

/// The input of a script: `KEYS` and `ARGV`.
pub struct Given<'a> {
    /// `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// `ARGV`.
    pub args: &'a [&'a [u8]],
}

impl<'a> Given<'a> {
    /// Like [`Self::of`], with FCALL's error for an invalid number of keys.
    pub fn of_function(args: &'a [&'a [u8]]) -> CommandResult<Self> {
        match args.get(2).and_then(|count| parse_i64(count)) {
            Some(_) => Self::of(args),
            None => Err(CommandError::reply("ERR Bad number of keys provided")),
        }
    }

    /// Parses a command's arguments: its name, the script or function, the number of keys, the keys, and the other arguments.
    pub fn of(args: &'a [&'a [u8]]) -> CommandResult<Self> {
        let [_, _, count, rest @ ..] = args else {
            return Err(CommandError::SYNTAX);
        };
        let count = parse_i64(count).ok_or(CommandError::NOT_INTEGER)?;
        let count = usize::try_from(count)
            .map_err(|_| CommandError::reply("ERR Number of keys can't be negative"))?;
        let (keys, args) = rest
            .split_at_checked(count)
            .ok_or(CommandError::TOO_FEW_KEYS)?;
        Ok(Self { keys, args })
    }
}

/// Parses a hexadecimal digest, ignoring case.
pub fn parse_digest(text: &[u8]) -> Option<Digest> {
    hex::FromHex::from_hex(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_forty_digits() {
        let digest = digest(b"return 1");
        let text = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
        assert_eq!(parse_digest(text.as_bytes()), Some(digest));
        assert_eq!(
            parse_digest(text.to_ascii_uppercase().as_bytes()),
            Some(digest)
        );
        for wrong in [&text[1..], "", &format!("+{}", &text[1..])] {
            assert_eq!(parse_digest(wrong.as_bytes()), None, "{wrong}");
        }
    }

    #[test]
    fn keys_are_counted() {
        let given = |count: &'static [u8]| {
            let args: [&[u8]; 5] = [b"EVAL", b"", count, b"a", b"b"];
            Given::of(&args).map(|given| (given.keys.len(), given.args.len()))
        };
        assert_eq!(given(b"0").expect("none"), (0, 2));
        assert_eq!(given(b"2").expect("both"), (2, 0));
        let error = |count| given(count).expect_err("refused").to_string();
        assert_eq!(
            error(b"3"),
            "ERR Number of keys can't be greater than number of args"
        );
        assert_eq!(error(b"-1"), "ERR Number of keys can't be negative");
        assert_eq!(error(b"x"), "ERR value is not an integer or out of range");
    }
}
