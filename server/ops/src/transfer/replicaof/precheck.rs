//! Runs a command from the primary on an empty data set, to detect a failure before the command reaches the log.
//!
//! This finds an unsupported option, payload or library. It cannot find a failure that depends on the data.

use anyhow::bail;
use bytes::{Bytes, BytesMut};
use commands::cost::Cost;
use state_machine::{Call, framing};
use storage::engine::memory::MemoryEngine;

use crate::transfer::import::scratch::Scratch;

/// The data set is replaced after this number of commands, because it remembers each deleted key.
const MAX_TRIES: usize = 4096;

/// Prefixes of errors that mean only that a key, a group, an index or a path is missing.
const OF_MISSING_DATA: &[&[u8]] = &[
    b"ERR no such key",
    b"NOGROUP",
    b"SEARCH_INDEX_NOT_FOUND",
    b"ERR The XGROUP subcommand requires the key",
    b"ERR TSDB: the key does not exist",
    b"CMS: key does not exist",
    b"TopK: key does not exist",
    b"ERR T-Digest: key does not exist",
    // Errors of Bloom filters and JSON documents.
    b"ERR not found",
    b"ERR could not perform this operation on a key that doesn't exist",
    b"ERR new objects must be created at the root",
    b"ERR Path does not exist",
];

#[derive(Default)]
pub(super) struct Precheck {
    data: Option<Scratch>,
    tries: usize,
}

impl Precheck {
    /// Fails if `call` would fail in database `db` on any data.
    pub(super) fn check(&mut self, call: &Call<'_>, db: u32) -> anyhow::Result<()> {
        let spec = &call.command.spec;
        // A fixed number of arguments leaves no room for options. BITFIELD may fill 512 MB, and a script may need its keys.
        let grows = matches!(call.command.traits.cost, Cost::Grows);
        if spec.arity >= 0 || grows || call.runs_script() {
            return Ok(());
        }
        let replies = self.execute(call, db)?;
        if let Some(error) = replies.strip_prefix(b"-")
            && !OF_MISSING_DATA.iter().any(|start| error.starts_with(start))
        {
            let line = error.split(|byte| *byte == b'\n').next();
            bail!(call.describe_failure(line.unwrap_or_default()));
        }
        Ok(())
    }

    /// Runs `commands` in order, and returns the first error. No command may reply with an array.
    pub(super) fn first_error(commands: Bytes) -> anyhow::Result<Option<String>> {
        let replies = Scratch::open(MemoryEngine::new(), 0, 0)?.execute(0, commands)?;
        let text = String::from_utf8_lossy(&replies);
        Ok(text
            .lines()
            .find_map(|line| line.strip_prefix('-'))
            .map(str::to_owned))
    }

    /// Executes `call`, and deletes the keys, index or functions that it has created. The reply to `call` comes first.
    fn execute(&mut self, call: &Call<'_>, db: u32) -> anyhow::Result<Bytes> {
        let mut commands = BytesMut::new();
        framing::push(&mut commands, call.args);
        let delete: Vec<&[u8]> = std::iter::once(&b"DEL"[..]).chain(call.keys()).collect();
        match delete.len() {
            1 if call.is_search() => framing::push(&mut commands, &[b"FLUSHDB"]),
            1 => framing::push(&mut commands, &[b"FUNCTION", b"FLUSH"]),
            _ => framing::push(&mut commands, &delete),
        }
        self.tries = (self.tries + 1) % MAX_TRIES;
        let data = match self.data.take().filter(|_| self.tries > 0) {
            Some(data) => data,
            None => Scratch::open(MemoryEngine::new(), 0, 0)?,
        };
        self.data.insert(data).execute(db, commands.freeze())
    }
}
