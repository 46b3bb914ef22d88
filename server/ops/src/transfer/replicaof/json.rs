//! Detects the primary's JSON module. Each replication entry names the module, so that JSON writes follow its rules.
//!
//! Each new connection asks INFO. If INFO is refused, the link uses the last answer, or else a guess from the full sync's RDB file.

use anyhow::{bail, ensure};
use commands::spec::Group;
use keyspace::rdb::{self, Value};
use keyspace::types::json::ALTERED;
use os::outbound::Outbound;
use resp::Frame;
use state_machine::Call;
use storage::level::{Level, REDIS_8_12};
use storage::proto::store::JsonModule;

use super::Stuck;

/// A longer reply to `INFO modules` or `CONFIG GET` is an error.
const MAX_REPLY_BYTES: usize = 1 << 20;

/// The values of the lines of `INFO modules`. There are none if the primary refuses the command.
pub(super) fn ask_modules(server: &mut Outbound<'_>) -> anyhow::Result<Vec<String>> {
    let Frame::Bulk(info) = server.exchange(&["INFO", "modules"], MAX_REPLY_BYTES)? else {
        return Ok(Vec::new());
    };
    let info = String::from_utf8_lossy(&info);
    let modules = info.lines().filter_map(|line| line.strip_prefix("module:"));
    Ok(modules.map(str::to_owned).collect())
}

/// Adds whether the primary creates the missing objects on the path of a write, because it replicates such a write unchanged. That stays
/// unknown if it refuses CONFIG GET.
pub(super) fn with_path_creation(
    server: &mut Outbound<'_>,
    module: Option<JsonModule>,
    level: Level,
) -> anyhow::Result<Option<JsonModule>> {
    let Some(mut module) = module.filter(|it| it.is_of_redis_8_12()) else {
        return Ok(module);
    };
    let reply = server.exchange(
        &["CONFIG", "GET", JsonModule::PATH_CREATION],
        MAX_REPLY_BYTES,
    )?;
    let value = reply.as_slice().and_then(|pair| pair.get(1)?.as_str());
    let creates_paths = value.map(|it| it == "yes");
    ensure!(
        creates_paths != Some(true) || level >= REDIS_8_12,
        Stuck::at(
            "the primary creates JSON paths, which needs a version that not all nodes here run yet"
        )
    );
    module.creates_paths = creates_paths.filter(|_| level >= REDIS_8_12);
    Ok(Some(module))
}

/// Fails if this write could have another result here than on the primary, and applying the entry would not detect that.
pub(super) fn check(
    call: &Call<'_>,
    module: Option<JsonModule>,
    level: Level,
) -> anyhow::Result<()> {
    let spec = &call.command.spec;
    if spec.group == Group::Json {
        ensure!(
            module.is_some(),
            "the primary has sent a JSON write, and does not report which module it has. Allow INFO for masteruser"
        );
    } else if let ("restore", [_, key, _, payload, ..]) = (spec.name, call.args)
        && module == Some(JsonModule::VALKEY)
        && matches!(rdb::restore(payload, level), Ok(Value::Json(root)) if root.is_altered())
    {
        bail!("the JSON document \"{}\" has {ALTERED}", key.escape_ascii());
    }
    Ok(())
}
