//! Runs a long script as a read, on a thread of its own, so that it can be killed. A single script is a transaction of one command.
//!
//! Other threads run a script only briefly ([`state_machine`]). One that has neither ended nor written by then restarts here. Its data does not
//! change meanwhile: writers wait, and other readers continue. After `busy-reply-threshold`, clients get a BUSY error.
//!
//! | the transaction | its long script |
//! |---|---|
//! | writes nothing | runs until it ends or is killed. That run answers the client |
//! | writes after the script | runs until it ends or is killed. The entry runs it again unless it was killed |
//! | writes before the script | may be waiting for that write, so it is tried only up to `script-max-work-ms` |
//!
//! The entry names the scripts that were killed. Every replica answers them with an error and executes the other commands, as Redis
//! does. Nothing is proposed before the trial is over: if the leader goes meanwhile, nothing of the transaction has happened.

use bytes::{Bytes, BytesMut};
use commands::budget::Budget;
use commands::script::NamedBy;
use commands::spec::DataHandler;
use keyspace::dataset::Dataset;
use resp::Writer;
use state_machine::{Call, LongRead, LongReadPolicy, Ran, transaction};
use storage::ids::LogIndex;
use storage::proto::command::Request;

use super::batch::first_command;
use super::obstacle::{self, BatchRun, Goal};
use super::replica::Replica;
use super::{CommandReader, OnDisk};
use crate::store::unreadable;

impl<R: Replica> BatchRun<'_, R> {
    /// Tries the batch as a read, linearizably. `None` if it has something to write.
    pub(super) async fn run_long_scripts(&mut self) -> raftstore::Result<Option<Bytes>> {
        let (replica, mut request) = (self.replica, Request::clone(&self.request));
        replica.read_barrier().await?;
        // Otherwise it would run in an entry, where it has a limit of work.
        obstacle::until_released(replica, &request).await?;
        let ran = replica.on_thread(move |it| (run(it, &mut request), request));
        let (replies, request) = ran.await.ok_or(raftstore::Error::Stopped)?;
        (*self.request.to_mut(), self.goal) = (request, Goal::Propose);
        Ok(replies.unwrap_or_else(unreadable))
    }
}

/// Whether a script of a transaction neither ends nor writes within a moment.
pub(super) fn any_is_long(replica: &impl Replica, request: &Request) -> storage::Result<bool> {
    let asked = request.transaction.iter();
    for command in asked.flat_map(|it| transaction::commands(request, it)) {
        let (db, args) = command?;
        if let Some(call) = Call::find(&args).filter(Call::runs_script) {
            let mut reader = replica.reader(request, OnDisk::REFUSED);
            reader.db = state_machine::database(db)?;
            if reader.dry_run(&replica.machine().dataset().read(), call)? == Ran::TakesLong {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The function that a command calls; `None` for a script.
fn function_name(call: Call<'_>) -> Option<String> {
    match call.command.handler {
        DataHandler::Program(program) if program.named_by == NamedBy::Function => {
            Some(String::from_utf8_lossy(call.args[1]).into_owned())
        }
        _ => None,
    }
}

/// Commands that run as reads.
struct Trial<'t> {
    dataset: &'t Dataset,
    run: &'t LongRead<'t>,
    policy: LongReadPolicy<'t>,
    reader: CommandReader<'static>,
    replies: BytesMut,
    protocol: resp::Protocol,
    /// A command so far has something to write: the replies are void, and later commands see data without that write.
    must_write: bool,
    /// The position of the next command.
    position: u32,
    killed: Vec<u32>,
}

impl Trial<'_> {
    fn command(&mut self, db: u32, args: &[&[u8]]) -> storage::Result<()> {
        let (call, dataset, reader) = (Call::of(args)?, self.dataset, &mut self.reader);
        reader.db = state_machine::database(db)?;
        let budget = Budget::new(dataset.limits().command_max_bytes);
        if budget.check_transaction(self.replies.len()).is_err() {
            // The entry decides which commands are refused.
            self.must_write = true;
            self.replies.clear();
        }
        let out = &mut Writer::new(&mut self.replies, self.protocol);
        if call.runs_script() {
            if self.position > 0 {
                self.run.goes_on_with(function_name(call), args);
            }
            self.policy.is_bounded = self.must_write;
            self.must_write |=
                reader.run_for_long(dataset, call, self.policy, out)? != Ran::Answered;
            if std::mem::take(&mut reader.effects.was_killed) {
                self.killed.push(self.position);
            }
        } else if !self.must_write {
            self.must_write = call.writes() || reader.run(dataset, call, out)? != Ran::Answered;
        }
        self.position += 1;
        Ok(())
    }
}

/// Returns the replies. Or else the request needs an entry, and names the scripts that were killed.
fn run(replica: &impl Replica, request: &mut Request) -> storage::Result<Option<Bytes>> {
    let (machine, commands) = (replica.machine(), request.commands.clone());
    let first = first_command(&commands);
    // This may take the lock.
    let policy = LongReadPolicy {
        long_run: machine.long_run(),
        fuel_in_entry: state_machine::most_fuel(
            machine.level(),
            replica.limits().script_max_work_ms,
        ),
        is_bounded: false,
    };
    let run = policy
        .long_run
        .read(function_name(Call::of(&first)?), &first);
    let dataset = machine.dataset().read();
    if !dataset.accepts(request) {
        // The write path refuses the request, or waits for the end of a hold.
        return Ok(None);
    }
    let mut trial = Trial {
        dataset: &dataset,
        run: &run,
        policy,
        reader: replica.reader(request, OnDisk::default()),
        replies: BytesMut::new(),
        protocol: state_machine::protocol(request.protocol),
        must_write: false,
        position: 0,
        killed: Vec::new(),
    };
    if let Some(asked) = &request.transaction {
        let (since, now_ms) = (LogIndex(asked.unchanged_up_to), trial.reader.now_ms);
        if dataset.shard().has_moved_watched_key(asked)
            || dataset.may_have_changed(&asked.watched, since, now_ms)
        {
            // The entry runs no script, and may have to pin the keys for the next try.
            return Ok(None);
        }
        let head = |trial: &mut Trial<'_>, commands| {
            Writer::new(&mut trial.replies, trial.protocol).array(commands);
        };
        transaction::run(request, asked, &mut trial, head, Trial::command)?;
        // Only the client's node tracks its keys, and it learns them from the entry. Published messages need an entry too.
        trial.must_write |= request.tracks_reads || transaction::publishes(request);
        request.transaction.get_or_insert_default().killed = trial.killed;
    } else {
        trial.command(request.db, &first)?;
    }
    if trial.must_write {
        return Ok(None);
    }
    let (reader, replies) = (trial.reader, trial.replies);
    drop(dataset);
    replica.finish_reads(reader);
    Ok(Some(replies.freeze()))
}
