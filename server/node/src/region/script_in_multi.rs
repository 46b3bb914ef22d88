//! Tries the scripts of a transaction before it enters the log, so that one that reads for ever can be killed.
//!
//! The leader runs each script for a moment, as a read. If all end or begin to write, the transaction is proposed. Otherwise it is tried
//! again on a thread of its own, like a single long script ([`super::script`]):
//!
//! | the transaction | its long script |
//! |---|---|
//! | writes nothing | runs until it ends or is killed. That run answers EXEC |
//! | writes after the script | runs until it ends or is killed. The entry runs it again unless it was killed |
//! | writes before the script | may be waiting for that write, so it is tried only up to `script-max-work-ms` |
//!
//! The entry names the scripts that were killed. Every replica answers them with an error and executes the other commands, as Redis
//! does. Nothing is proposed before the trial is over: if the leader goes meanwhile, nothing of the transaction has happened.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commands::budget::Budget;
use machine::{Call, LongRead, LongReadPolicy, Ran, transaction};
use resp::Writer;
use storage::dataset::Dataset;
use storage::ids::LogIndex;
use storage::level::SCRIPT_WORK;
use storage::proto::command::{Request, Transaction};

use super::batch::BatchProperties;
use super::{CommandReader, OnDisk, Region, script};
use crate::store::unreadable;

/// Whether a request is a transaction with scripts, and all members could leave out a killed one.
#[inline]
pub(super) fn applies_to(region: &Region, properties: BatchProperties, request: &Request) -> bool {
    request.transaction.is_some() && properties.runs_script && region.machine.level() >= SCRIPT_WORK
}

/// Tries a transaction with scripts. Returns its replies if the trial has answered it; otherwise it is ready for the log.
pub(super) async fn try_first(
    region: &Arc<Region>,
    request: &mut Request,
) -> Result<Option<Bytes>, raftstore::Error> {
    if !has_long_script(region, request).unwrap_or_else(unreadable) {
        return Ok(None);
    }
    region.barrier().await?;
    let (own, tried) = (Arc::clone(region), request.clone());
    let ran =
        tokio::task::spawn_blocking(move || run_apart(&own, &tried).unwrap_or_else(unreadable));
    // An error means that the runtime is about to stop.
    match ran.await.map_err(|_| raftstore::Error::Stopped)? {
        Tried::Answered(replies) => Ok(Some(replies)),
        Tried::MustWrite { killed } => {
            request.transaction.get_or_insert_default().killed = killed;
            Ok(None)
        }
    }
}

fn has_long_script(region: &Region, request: &Request) -> storage::Result<bool> {
    let Some(asked) = &request.transaction else {
        return Ok(false);
    };
    let mut reader = CommandReader::new(region, machine::database(0)?, true, OnDisk::REFUSED);
    reader.effects.caller = CommandReader::of(region, request, OnDisk::REFUSED)
        .effects
        .caller;
    let mut reply = BytesMut::new();
    for command in transaction::commands(request, asked) {
        let (db, args) = command?;
        let Some(call) = Call::find(&args).filter(Call::runs_script) else {
            continue;
        };
        reader.db = machine::database(db)?;
        reply.clear();
        let mut out = Writer::new(&mut reply, machine::protocol(request.protocol));
        let dataset = region.memory();
        if reader.run(&dataset, call, &mut out)? == Ran::TakesLong {
            return Ok(true);
        }
    }
    Ok(false)
}

enum Tried {
    Answered(Bytes),
    MustWrite { killed: Vec<u32> },
}

/// A transaction that runs as a read.
struct Trial<'t, 'r> {
    dataset: &'t Dataset,
    run: &'t LongRead<'t>,
    long_read_policy: LongReadPolicy<'t>,
    reader: CommandReader<'r>,
    replies: BytesMut,
    protocol: resp::Protocol,
    /// A command so far has something to write: the replies are void, and later commands see data without that write.
    must_write: bool,
    /// The position of the next command.
    position: u32,
    killed: Vec<u32>,
}

impl Trial<'_, '_> {
    fn command(&mut self, db: u32, args: &[&[u8]]) -> storage::Result<()> {
        let call = Call::of(args)?;
        let dataset = self.dataset;
        self.reader.db = machine::database(db)?;
        if Budget::new(dataset.command_max_bytes())
            .check_transaction(self.replies.len())
            .is_err()
        {
            // The entry decides which commands are refused.
            self.must_write = true;
            self.replies.clear();
        }
        let mut out = Writer::new(&mut self.replies, self.protocol);
        if call.runs_script() {
            self.run.goes_on_with(script::function_name(call), args);
            let long_read_policy = LongReadPolicy {
                is_bounded: self.must_write,
                ..self.long_read_policy
            };
            let reader = &mut self.reader;
            let ran = reader.run_for_long(dataset, call, long_read_policy, &mut out)?;
            self.must_write |= ran != Ran::Answered;
            if std::mem::take(&mut reader.effects.was_killed) {
                self.killed.push(self.position);
            }
        } else if !self.must_write {
            self.must_write =
                call.writes() || self.reader.run(dataset, call, &mut out)? != Ran::Answered;
        }
        self.position += 1;
        Ok(())
    }
}

fn run_apart(region: &Region, request: &Request) -> storage::Result<Tried> {
    let asked: &Transaction = request.transaction.as_ref().expect("checked by the caller");
    let long_read_policy = script::long_read_policy(region);
    let run = long_read_policy.long_run.read(None, &[b"EXEC"]);
    let dataset = region.memory();
    let mut trial = Trial {
        dataset: &dataset,
        run: &run,
        long_read_policy,
        reader: CommandReader::of(region, request, script::LOADING),
        replies: BytesMut::new(),
        protocol: machine::protocol(request.protocol),
        must_write: false,
        position: 0,
        killed: Vec::new(),
    };
    let since = LogIndex(asked.unchanged_up_to);
    let has_moved = !dataset.accepts(request) || dataset.shard().has_moved_watched_key(asked);
    if has_moved || dataset.may_have_changed(&asked.watched, since, trial.reader.now_ms) {
        // The entry runs no script, and may have to pin the keys for the next try.
        return Ok(Tried::MustWrite { killed: Vec::new() });
    }
    let head = |trial: &mut Trial<'_, '_>, commands| {
        Writer::new(&mut trial.replies, trial.protocol).array(commands);
    };
    transaction::run(request, asked, &mut trial, head, Trial::command)?;
    // Only the client's node tracks its keys, and it learns them from the entry. Published messages need an entry too.
    if trial.must_write || request.keeps_copies || transaction::publishes(request) {
        return Ok(Tried::MustWrite {
            killed: trial.killed,
        });
    }
    let (reader, replies) = (trial.reader, trial.replies);
    drop(dataset);
    reader.finish();
    Ok(Tried::Answered(replies.freeze()))
}
