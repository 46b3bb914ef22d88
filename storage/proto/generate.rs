//! Writes the message types in `storage/src/proto` from the `.proto` files beside this program, without a system `protoc`.
//! With `--check` it writes nothing, and fails if they differ.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

/// The package of each file is its name below `tinykv`.
const PACKAGES: [&str; 9] = [
    "backup", "changes", "command", "stats", "remote", "shard", "standby", "store", "raft",
];

fn main() -> anyhow::Result<()> {
    let check = std::env::args().any(|arg| arg == "--check");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = protox::compile(PACKAGES.map(|name| format!("{name}.proto")), [folder])?;
    let out = tempfile::tempdir()?;
    prost_build::Config::new()
        .out_dir(out.path())
        .bytes(["."])
        .btree_map(["."])
        .type_attribute(".tinykv.changes.ChunkId", "#[derive(PartialOrd, Ord)]")
        // What few requests have: a request is moved several times on its way into an entry.
        .boxed(".tinykv.command.RequestHeader.series")
        .boxed(".tinykv.command.RaftCmdRequest.definitions")
        .boxed(".tinykv.command.Request.membership")
        .boxed(".tinykv.command.Request.transaction")
        .boxed(".tinykv.command.Request.pause_change")
        .boxed(".tinykv.command.Request.made_for")
        .boxed(".tinykv.command.Request.origin")
        .boxed(".tinykv.command.Request.users")
        .boxed(".tinykv.command.Request.upload")
        .boxed(".tinykv.command.Request.primary")
        .boxed(".tinykv.command.Request.shard_command")
        .boxed(".tinykv.command.Request.commit_step")
        .boxed(".tinykv.shard.MoveChunk.commits")
        .boxed(".tinykv.shard.MoveChunk.streams")
        .boxed(".tinykv.command.RaftCmdResponse.elsewhere")
        .boxed(".tinykv.command.RaftCmdResponse.pause")
        .boxed(".tinykv.command.RaftCmdResponse.script_reads")
        .boxed(".tinykv.store.StoreAddress.announced")
        .compile_fds(files)?;
    for name in PACKAGES {
        let generated = fs::read_to_string(out.path().join(format!("tinykv.{name}.rs")))?;
        let path = folder.join(format!("../src/proto/{name}.rs"));
        if !check {
            fs::write(path, generated)?;
            continue;
        }
        let present = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        ensure!(
            present == generated,
            "storage/src/proto/{name}.rs is not what {name}.proto says: run this without --check"
        );
    }
    Ok(())
}
