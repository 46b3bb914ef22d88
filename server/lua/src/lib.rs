//! A deterministic Lua 5.1 interpreter with the scripting environment of Redis 8.8. Every script terminates, and behaves identically on
//! every machine.
//!
//! Each replica executes a script itself, so all replicas must get the same result. The work of a script is therefore limited by *fuel*, a
//! count of the work done, instead of by time. Within the workspace, this crate depends only on `resp`. It is used by `commands` and by
//! `state_machine`, which runs the scripts. [`Lua`] compiles and runs a [`Script`], and the script calls Redis commands through a [`Host`].
//!
//! ```
//! use lua::{Ending, Host, LogLevel, Lua, Run, Stop};
//! use bytes::BytesMut;
//!
//! /// A server that knows one command.
//! struct Echo;
//!
//! impl Host for Echo {
//!     fn call(&mut self, args: &[&[u8]], protocol: resp::Protocol, reply: &mut BytesMut) -> Result<(), Stop> {
//!         let mut writer = resp::Writer::new(reply, protocol);
//!         match args {
//!             [b"echo", text] => writer.bulk(text),
//!             _ => writer.error("ERR Unknown Redis command called from script"),
//!         }
//!         Ok(())
//!     }
//!     fn log(&mut self, _: LogLevel, _: &[u8]) {}
//! }
//!
//! let mut lua = Lua::new();
//! let script = lua.compile(b"return redis.call('echo', KEYS[1] .. ARGV[1])", "a script's SHA").unwrap();
//! let mut reply = BytesMut::new();
//! let run = Run { keys: &[b"a"], args: &[b"b"], seed: 1, fuel: 1_000_000 };
//! let outcome = lua.run(&script, &run, &mut Echo, &mut resp::Writer::new(&mut reply, resp::Protocol::Resp2));
//! assert_eq!(outcome.ending, Ending::Replied);
//! assert_eq!(reply, "$2\r\nab\r\n");
//! ```
//!
//! # Determinism guarantees
//!
//! Given the same [`Run`] and the same replies from the [`Host`], a script returns the same reply, calls the same commands and uses the
//! same amount of fuel. This is true in every process and on every machine, regardless of which scripts ran before. In particular:
//!
//! - Each run starts from the state immediately after compilation. All changes that a script makes to the Lua state are discarded
//!   afterwards, including `cjson` settings and the local variables of a function library.
//! - A script is stopped by its fuel limit, never by a clock. [`Host::pause`] may also stop a script, but only before its first write.
//! - The guarantees apply within one [`Edition`] (a version of the behaviour that scripts can observe), regardless of the version of this
//!   crate. All members of a cluster execute a log entry in the same edition.
//!
//! # Implementation
//!
//! Lua 5.1.5 is built from the `lua-src` package, with options that make it count fuel (`c/limits.h`). The interpreter allocates from its
//! own memory arena (`arena`), which is reset to a saved image before each run. The reset is cheaper than garbage collection. A compiled
//! [`Script`] consists only of the changes that the compiler made to the arena. Lua's standard libraries are reimplemented in Rust, because
//! the loops in the original C functions consume no fuel.
#![allow(unsafe_code)]

mod api;
mod arena;
mod base;
mod buffer;
mod call;
mod edition;
mod errors;
mod ffi;
mod from_reply;
mod globals;
mod images;
mod libraries;
mod library;
mod numbers;
mod random;
mod redis;
mod script;
mod state;
mod to_reply;

use bytes::BytesMut;

pub use edition::Edition;
pub use images::{compiled_code_bytes, limit_compiled_code};
pub use library::{Flags, Function, Library};
pub use script::Script;
pub use state::Lua;

/// The input of a script.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// `ARGV`.
    pub args: &'a [&'a [u8]],
    /// The seed of `math.random`.
    pub seed: u64,
    /// The script ends when it has used this much fuel: see [`Edition::fuel_per_second`].
    pub fuel: u64,
}

/// The server, as a script sees it.
pub trait Host {
    /// `redis.call` and `redis.pcall`: executes a command, and appends its reply to `reply`, which is empty. An error is a reply, too.
    ///
    /// # Errors
    ///
    /// [`Stop`] ends the script at once. The script can't catch it.
    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: resp::Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop>;

    /// The fuel that the last command used, besides that for its reply. Called once after each [`Host::call`].
    fn fuel_of_command(&mut self) -> u64 {
        0
    }

    /// The memory limit for the script's values, and for its reply. The values never get more than 256 MB, and the reply 512 MB.
    fn max_bytes(&self) -> usize {
        usize::MAX
    }

    /// Called when the script reaches a limit that Redis does not have. The script gets an error, which it may catch.
    fn note_limit(&mut self, _error: &str) {}

    /// Called about once per million units of fuel.
    ///
    /// # Errors
    ///
    /// As for [`Host::call`].
    fn pause(&mut self) -> Result<(), Stop> {
        Ok(())
    }

    /// `redis.log`.
    fn log(&mut self, level: LogLevel, text: &[u8]);

    /// `redis.acl_check_cmd`: whether the user may execute this. `None`: there is no such command.
    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        let _ = args;
        Some(true)
    }
}

/// The host's request to end the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop;

/// The levels of `redis.log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`
    Debug,
    /// `redis.LOG_VERBOSE`
    Verbose,
    /// `redis.LOG_NOTICE`
    Notice,
    /// `redis.LOG_WARNING`
    Warning,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// How it ended.
    pub ending: Ending,
    /// The fuel that the script used.
    pub fuel: u64,
}

/// How a script ended, and whether there is a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The reply is written.
    Replied,
    /// The reply is an error: the script failed, or returned one.
    Failed {
        /// The error comes from a command, so the host has already seen it.
        is_of_command: bool,
    },
    /// The [`Host`] ended it. Nothing is written.
    Stopped,
    /// The fuel ran out. Nothing is written.
    UsedUp,
}

/// A script or library that can't be loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadError(Vec<u8>);

impl LoadError {
    pub(crate) fn new(what: &[u8], why: &[u8]) -> Self {
        LoadError([what, why].concat())
    }

    /// The whole error reply, with its code.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl std::fmt::Display for LoadError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

impl std::error::Error for LoadError {}
