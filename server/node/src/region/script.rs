//! Tries a script as a read, and runs a long one on its own thread.
//!
//! A connection's thread runs a script only briefly ([`machine`]). A script that takes longer restarts here, and runs until it ends,
//! writes or is killed. Its data does not change meanwhile: writers wait, and other readers continue. After `busy-reply-threshold`, clients
//! get a BUSY error.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commands::script::NamedBy;
use commands::spec::DataHandler;
use machine::{Call, LongReadPolicy, Ran};
use raftstore::{Error, Result};
use resp::Writer;
use storage::proto::command::Request;
use transport::LinkRoom;

use super::batch::first_command;
use super::{CommandReader, OnDisk, Region};
use crate::store::unreadable;

impl Region {
    /// Answers the one script of a request, linearizably. `None` if it has something to write. See [`Self::read`] for `room`.
    pub async fn read_script(
        self: &Arc<Self>,
        request: &Request,
        room: Option<&LinkRoom>,
    ) -> Result<Option<Bytes>> {
        if let Some(room) = room {
            room.until_free().await;
        }
        self.until_not_held(request).await?;
        match self.linearizably(|| run(self, request, None)).await? {
            (Ran::Answered, replies) => Ok(Some(replies)),
            (Ran::TakesLong, _) => self.read_long_script(request).await,
            // The write path loads the collection.
            (Ran::MustWrite | Ran::Needs(_), _) => Ok(None),
        }
    }

    /// Like [`Self::read_script`], for a script that is known to take long.
    pub async fn read_long_script(self: &Arc<Self>, request: &Request) -> Result<Option<Bytes>> {
        self.barrier().await?;
        self.until_not_held(request).await?;
        let (region, request) = (Arc::clone(self), request.clone());
        let ran = tokio::task::spawn_blocking(move || {
            run(&region, &request, Some(long_read_policy(&region)))
        });
        // An error means that the runtime is about to stop.
        let (ran, replies) = ran.await.map_err(|_| Error::Stopped)?;
        Ok((ran == Ran::Answered).then_some(replies))
    }

    /// Waits for the hold that a script meets. Otherwise it would run in an entry, where it has a limit of work.
    async fn until_not_held(&self, request: &Request) -> Result<()> {
        match self.machine.blocker_of(request) {
            Some(batch) => Box::pin(self.until_released(batch)).await,
            None => Ok(()),
        }
    }
}

/// Loads collections under the lock. Only for a script on its own thread.
pub(super) const LOADING: OnDisk<'static> = OnDisk {
    refuse: false,
    ..OnDisk::REFUSED
};

/// The limits for a script that reads until it ends or is killed. This may take the lock, so the caller must not hold it.
pub(super) fn long_read_policy(region: &Region) -> LongReadPolicy<'_> {
    let work_ms = region.store.config.load().limits.script_max_work_ms;
    LongReadPolicy {
        long_run: region.machine.long_run(),
        fuel_in_entry: machine::most_fuel(region.machine.level(), work_ms),
        is_bounded: false,
    }
}

/// The function that a command calls; `None` for a script.
pub(super) fn function_name(call: Call<'_>) -> Option<String> {
    match call.command.handler {
        DataHandler::Program(program) if program.named_by == NamedBy::Function => {
            Some(String::from_utf8_lossy(call.args[1]).into_owned())
        }
        _ => None,
    }
}

/// Runs the one script of a request as a read: for a moment, or with `long_read_policy` until it ends, writes or is killed.
fn run(
    region: &Region,
    request: &Request,
    long_read_policy: Option<LongReadPolicy<'_>>,
) -> (Ran, Bytes) {
    let args = first_command(&request.commands);
    let Some(call) = Call::find(&args) else {
        return (Ran::MustWrite, Bytes::new());
    };
    let _run = long_read_policy.map(|it| it.long_run.read(function_name(call), &args));
    let dataset = region.memory();
    if !dataset.accepts(request) {
        // The write path refuses the request, or waits for the end of a hold.
        return (Ran::MustWrite, Bytes::new());
    }
    let on_disk = long_read_policy.map_or(OnDisk::REFUSED, |_| LOADING);
    let (mut reader, mut replies) = (CommandReader::of(region, request, on_disk), BytesMut::new());
    let mut out = Writer::new(&mut replies, machine::protocol(request.protocol));
    let ran = match long_read_policy {
        Some(long_read_policy) => reader.run_for_long(&dataset, call, long_read_policy, &mut out),
        None => reader.run(&dataset, call, &mut out),
    };
    drop(dataset);
    reader.finish();
    (ran.unwrap_or_else(unreadable), replies.freeze())
}
