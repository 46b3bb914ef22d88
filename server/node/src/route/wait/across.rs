//! A blocking command whose keys are in several slots.
//!
//! The client waits in the queue of each slot, but only *looks*: it takes nothing there. When one has something, the command runs as a
//! cross-Region transaction, which does not block. If another client was faster, it waits again, and keeps its places.
//!
//! A look has no effect. So it may end at any time and in any way, and nothing is put back for it.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::session::Reads;
use bytes::BytesMut;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use raftstore::clock::monotonic_ns;
use state_machine::waits::is_nothing;
use state_machine::{Call, framing};
use storage::ids::Slot;
use storage::proto::command::Request;
use storage::shard::slot_of;
use tokio::sync::watch;
use tokio::task::spawn_local;

use crate::region::Served;
use crate::region::batch::{CommandBatch, first_command};
use crate::region::failure::Failure;
use crate::route::Regions;
use crate::route::driver::Sender;
use crate::route::sender::{Destination, Purpose};

impl Regions {
    /// [`Self::wait`] for a client that began to wait at `began_ns`.
    pub(super) async fn wait_across(
        &self,
        batch: &CommandBatch,
        limit: Option<Duration>,
        began_ns: u64,
        released: &impl AsyncFn(),
    ) -> Served {
        let (looks, mut was_queued) = (looks_of(batch), false);
        loop {
            // Dropping it ends the other looks.
            let (looking, is_looking) = watch::channel(());
            let look = |(slot, look): &(Slot, Rc<CommandBatch>)| {
                let (regions, to, look, is_looking) = (
                    self.clone(),
                    Destination::Slot(Some(*slot)),
                    Rc::clone(look),
                    is_looking.clone(),
                );
                spawn_local(async move {
                    let mut sender =
                        Sender::new(Cow::Borrowed(&look), Purpose::Blocking(limit), to, &regions);
                    sender.resume_wait(began_ns, was_queued);
                    let is_over = async || drop(is_looking.clone().changed().await);
                    regions
                        .wait_in_slot(&mut sender, None, &is_over, &Cell::new(None))
                        .await
                })
            };
            let mut under_way: FuturesUnordered<_> = looks.iter().map(look).collect();
            loop {
                tokio::select! {
                    biased;
                    ended = under_way.next() => match ended {
                        Some(Ok(Ok(Some(_)) | Err(Failure::Unknown))) => break,
                        Some(Ok(Err(failure))) => return Err(failure),
                        Some(Ok(Ok(None)) | Err(_)) => {}
                        None => return Ok(None),
                    },
                    () = released() => return Ok(None),
                }
            }
            drop(looking);
            let response = Box::pin(self.run(batch, Reads::Leader)).await?;
            if !is_nothing(&response.replies) {
                return Ok(Some(response));
            }
            let is_late =
                limit.is_some_and(|limit| Duration::from_nanos(monotonic_ns() - began_ns) >= limit);
            if is_late || released().now_or_never().is_some() {
                return Ok(None);
            }
            was_queued = true;
        }
    }
}

/// The command once for each slot that it waits for, with only the keys of that slot.
fn looks_of(batch: &CommandBatch) -> Vec<(Slot, Rc<CommandBatch>)> {
    let args = first_command(&batch.request.commands);
    let Some(waits) = Call::find(&args).and_then(|it| it.command.traits.waits) else {
        return Vec::new();
    };
    let slots: BTreeSet<_> = waits
        .keys
        .positions(&args)
        .map(|at| slot_of(args[at]))
        .collect();
    let look = |slot| {
        let (own, mut commands) = (
            waits.with_only(&args, |key| slot_of(key) == slot),
            BytesMut::new(),
        );
        framing::push(
            &mut commands,
            &Vec::from_iter(own.iter().map(Vec::as_slice)),
        );
        // A command that only reads takes nothing anyway.
        let request = Request {
            commands: commands.freeze(),
            only_looks: !batch.reads_only(),
            tracks_reads: false,
            ..batch.request.clone()
        };
        (slot, Rc::new(CommandBatch { request, ..*batch }))
    };
    slots.into_iter().map(look).collect()
}
