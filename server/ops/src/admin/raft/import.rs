//! RAFT.IMPORT: loads an RDB file on this node into a running cluster.

use std::path::PathBuf;
use std::sync::Arc;

use base::config::Settings;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use node::services::AdminCall;
use tokio::sync::oneshot;

use crate::admin::{STOPPING, answer};
use crate::transfer::import::unfinished::Trigger;
use crate::transfer::import::{self, ImportRequest};

/// RAFT.IMPORT file [REPLACE] [SKIP-UNREADABLE]: replies when all keys are imported. Continues if the client disconnects.
pub(super) async fn import(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let name = args.bytes()?;
    let (mut replace, mut skip_unreadable) = (false, false);
    while args.set_flag(&mut [
        ("REPLACE", &mut replace),
        ("SKIP-UNREADABLE", &mut skip_unreadable),
    ]) {}
    args.finish()?;
    let path = path(&call.shared.store.config.snapshot(), name)?;
    let importing = call.shared.imports.begin(&String::from_utf8_lossy(name));
    let importing =
        importing.ok_or_else(|| CommandError::reply("ERR an import is already in progress"))?;
    let (done, wait) = oneshot::channel();
    let shared = Arc::clone(&call.shared);
    tokio::task::spawn_local(async move {
        let order = ImportRequest {
            file: &path,
            replace,
            skip_unreadable,
            again: false,
            trigger: Trigger::ByClient,
        };
        let result = import::run(&shared, order, importing).await;
        if let Err(error) = &result {
            tracing::warn!("RAFT.IMPORT: {error:#}");
        }
        // The connection may be gone by now.
        let _ = done.send(result);
    });
    let result = wait.await.map_err(|_| STOPPING)?;
    result.map_err(|error| CommandError::reply(format!("ERR {error:#}")))?;
    answer::ok(&call)
}

/// The path of the file, which must be in the data directory. A client must not read other files of the machine, or learn which exist.
fn path(settings: &Settings, name: &[u8]) -> CommandResult<PathBuf> {
    let name = std::str::from_utf8(name).ok();
    let is_one =
        |name: &&str| !name.contains(['/', '\\', '\0']) && !matches!(*name, "" | "." | "..");
    let name = name.filter(is_one);
    let name = name.ok_or_else(|| {
        CommandError::reply(
            "ERR RAFT.IMPORT takes the name of a file in the data directory (CONFIG GET dir), without a path",
        )
    })?;
    let path = settings.dir.join(name);
    if !path.exists() {
        return Err(CommandError::reply(format!(
            "ERR there is no file {name} in the data directory of this node (CONFIG GET dir)"
        )));
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_in_the_data_directory_are_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("data");
        std::fs::create_dir(&inner).unwrap();
        std::fs::write(dir.path().join("outside"), "").unwrap();
        std::fs::write(inner.join("dump.rdb"), "").unwrap();
        let settings = Settings {
            dir: inner.clone(),
            ..Settings::default()
        };
        let found = |name: &str| path(&settings, name.as_bytes()).ok();
        assert_eq!(found("dump.rdb"), Some(inner.join("dump.rdb")));
        let outside = dir.path().join("outside");
        for name in ["", ".", "..", "none", "../outside", "./dump.rdb", "a\0b"] {
            assert_eq!(found(name), None, "{name:?}");
        }
        assert_eq!(found(outside.to_str().unwrap()), None);
    }
}
