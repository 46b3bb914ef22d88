//! `tinykv-test-server`: a disposable single node for the test suites of applications. See `docs/test-server.md`.
//!
//! The program's name selects this mode. Tools such as pytest-redis pass no extra arguments, and an environment variable would also reach
//! a real server that is started from the same shell.

use std::ffi::OsStr;
use std::path::Path;

use base::config::Config;
use base::process::version::{TINYKV_VERSION, redis_version};
use storage::level;

use super::{Cleaner, TemporaryDirectory};

const NAME: &str = "tinykv-test-server";

/// Whether `program`, the first argument of the process, names the test server.
pub fn is_named_by(program: &OsStr) -> bool {
    Path::new(program).file_name() == Some(OsStr::new(NAME))
}

/// The output of `--version`. Tools take its first dotted number for the version of Redis.
pub fn version() -> String {
    let redis = redis_version(level::NEWEST);
    format!("TinyKV test server v={redis} tinykv={TINYKV_VERSION}")
}

/// Replaces the configured `dir` by a new temporary directory, which exists until the second result is dropped.
pub fn isolate(config: Config) -> anyhow::Result<(Config, TemporaryDirectory)> {
    let directory = TemporaryDirectory::create(NAME, Cleaner::Detached)?;
    Ok((config.with_dir(directory.path()), directory))
}
