//! Commands about all keys of a sharded cluster. Each covers every slot once, but not atomically.
//!
//! With `cluster-enabled` the reads cover this node's [share](super::share).

use std::cell::Cell;
use std::collections::BTreeMap;

use base::session::Reads;
use bytes::{Bytes, BytesMut};
use commands::budget::Budget;
use commands::error::CommandError;
use commands::scan;
use commands::spread::Cover;
use futures_util::future::{join_all, try_join_all};
use keyspace::dataset::{first_cursor, slot_of_cursor};
use resp::{Protocol, Writer};
use state_machine::Call;
use storage::ids::{RegionId, Slot};
use storage::proto::shard::SlotRange;
use storage::random;
use storage::shard::{Owners, Slots, slot_of};

use super::flush::{self, Flush};
use super::sender::SlotRetry;
use super::share::{ALL_SLOTS, regions_with_slots};
use super::{Regions, RouteResult, replies};
use crate::region::batch::{CommandBatch, first_command, response_of};
use crate::region::failure::Failure;

/// The parts of a query are merged on another thread if they have more bytes than this.
const QUICK_BYTES: usize = 64 << 10;

/// Why a command has no proper reply.
enum BroadcastError {
    Failed(Failure),
    /// A Region has answered with this error.
    Error(Bytes),
}

impl From<Failure> for BroadcastError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<CommandError> for BroadcastError {
    fn from(error: CommandError) -> Self {
        let mut reply = BytesMut::new();
        Writer::new(&mut reply, Protocol::Resp2).error(&error.to_string());
        Self::Error(reply.freeze())
    }
}

fn respond(outcome: Result<Bytes, BroadcastError>) -> RouteResult {
    match outcome {
        Ok(reply) | Err(BroadcastError::Error(reply)) => Ok(response_of(reply)),
        Err(BroadcastError::Failed(failure)) => Err(failure),
    }
}

/// The broadcast of one command to the Regions.
struct Broadcast<'t> {
    regions: &'t Regions,
    batch: &'t CommandBatch,
    reads: Reads,
    retry: SlotRetry,
    /// The slots that it still has to cover.
    left: Slots,
}

impl Regions {
    pub(super) async fn run_broadcast(
        &self,
        cover: Cover,
        batch: &CommandBatch,
        reads: Reads,
    ) -> RouteResult {
        let left = match cover {
            Cover::Keys | Cover::Size | Cover::Random if self.store.cluster_enabled => {
                self.confirmed_share().await?.slots
            }
            _ => Slots::of(&[SlotRange::ALL]),
        };
        let mut broadcast = Broadcast {
            regions: self,
            batch,
            reads,
            retry: SlotRetry::new(self),
            left,
        };
        let mut reply = BytesMut::new();
        let out = &mut Writer::new(&mut reply, state_machine::protocol(batch.request.protocol));
        let outcome = match cover {
            Cover::Keys => broadcast.keys(out).await,
            Cover::Query => return respond(broadcast.query().await),
            Cover::Scan => broadcast.scan(out).await,
            Cover::Size => broadcast
                .sizes()
                .await
                .map(|sizes| out.integer(sizes.values().sum::<usize>() as i64)),
            Cover::Random => broadcast.random_key(out).await,
            Cover::Flush => return self.flush_with_indexes(batch).await.map(response_of),
            Cover::Search => return Box::pin(self.search(batch, reads)).await,
        };
        respond(outcome.map(|()| reply.freeze()))
    }

    pub(super) async fn flush(&self, mut flush: Flush<'_>) -> Bytes {
        loop {
            match flush.next(self) {
                flush::FlushAction::ShardCommand(region, action) => {
                    flush.answer_shard_command(self.propose_idempotent(region, *action).await)
                }
                flush::FlushAction::Parts(parts) => {
                    let run = parts.iter().map(|part| self.run_part(part, Reads::Leader));
                    for (part, answer) in parts.iter().zip(join_all(run).await) {
                        flush.answer_part(part, answer);
                    }
                }
                flush::FlushAction::WaitForOwners(delay) => self.wait_for_owners(delay).await,
                flush::FlushAction::Done(reply) => return reply,
            }
        }
    }
}

impl Broadcast<'_> {
    async fn keys(&mut self, out: &mut Writer<'_>) -> Result<(), BroadcastError> {
        let (start, mut count) = (out.mark(), 0);
        while let Some((region, slots)) = by_region(&self.retry.owners, &self.left).pop_first() {
            let Some(found) = self.ask(part(self.batch, region, &slots)).await? else {
                self.regions.wait_for_slots(&mut self.retry).await?;
                continue;
            };
            count += keys_among(&found, &slots).map(|key| out.raw(key)).count();
            self.left = self.left.without(&slots);
        }
        out.array_since(start, count);
        Ok(())
    }

    /// Asks the Regions side by side, and again for the slots that have moved meanwhile.
    async fn query(&mut self) -> Result<Bytes, BroadcastError> {
        let args = first_command(&self.batch.request.commands);
        let query = Call::find(&args).and_then(|call| call.command.traits.query);
        let query = query.expect("the row sets both columns");
        let mut batch = self.batch.only(&(query.part)(&args)?);
        batch.request.protocol = 2;
        let budget = Budget::new(self.regions.root.memory().limits().command_max_bytes);
        let (mut found, bytes) = (Vec::new(), Cell::new(0));
        loop {
            let parts = by_region(&self.retry.owners, &self.left);
            let ask = async |part: CommandBatch| {
                let reply = self.ask(part).await?;
                // Checked at each part, so that a query that is too large does not collect all of them first.
                bytes.set(bytes.get() + reply.as_ref().map_or(0, Bytes::len));
                budget.check(bytes.get())?;
                Ok::<_, BroadcastError>(reply)
            };
            let asked = parts
                .iter()
                .map(|(region, slots)| ask(part(&batch, *region, slots)));
            let answers = try_join_all(asked).await?;
            for (slots, answer) in parts.into_values().zip(answers) {
                if let Some(reply) = answer {
                    self.left = self.left.without(&slots);
                    found.push((slots, reply));
                }
            }
            if self.left.is_empty() {
                break;
            }
            self.regions.wait_for_slots(&mut self.retry).await?;
        }
        let request = self.batch.request.clone();
        let reservation = self.regions.root.reserve_reply(bytes.get()).await;
        let merge = move || -> Result<Bytes, BroadcastError> {
            let (_reservation, mut rows, mut reply) = (reservation, Vec::new(), BytesMut::new());
            for (slots, reply) in &found {
                match query.has_keys {
                    true => rows.extend(keys_among(reply, slots)),
                    false => rows.extend(replies::of_array(reply)),
                }
            }
            rows.sort_by_key(|row| key_of(row));
            let out = &mut Writer::new(&mut reply, state_machine::protocol(request.protocol));
            (query.merge)(&first_command(&request.commands), &rows, budget, out)?;
            Ok(reply.freeze())
        };
        match bytes.get() > QUICK_BYTES {
            true => tokio::task::spawn_blocking(merge)
                .await
                .map_err(|_| Failure::from(raftstore::Error::Stopped))?,
            false => merge(),
        }
    }

    /// Scans the slot ranges in order, so a cursor means the same whichever Regions have the slots.
    async fn scan(&mut self, out: &mut Writer<'_>) -> Result<(), BroadcastError> {
        let args = first_command(&self.batch.request.commands);
        let (mut keys, mut is_first) = (Vec::new(), true);
        // A wrong cursor has no position. It gets its error below.
        let at = scan::cursor_position(&args);
        let cursor = scan::cursor(args[at]).unwrap_or(u64::MAX);
        let (position, share) = self.regions.resume_scan(cursor).await?;
        if let Some(share) = &share {
            self.left.clone_from(&share.slots);
        }
        let mut next = self.next_left(position);
        while let Some((cursor, slot)) = next.filter(|_| keys.len() < scan::count_of_keys(&args)) {
            let (region, stretch) = self.stretch_from(slot);
            let (slots, text) = (Slots::of(&[stretch]), cursor.to_string());
            let batch = self
                .batch
                .only(&[&args[..at], &[text.as_bytes()], &args[at + 1..]].concat());
            let Some(reply) = self.ask(part(&batch, region, &slots)).await? else {
                self.regions.wait_for_slots(&mut self.retry).await?;
                continue;
            };
            let mut pair = replies::of_array(&reply);
            let reached = pair
                .next()
                .and_then(|it| scan::cursor(replies::bulk(it)).ok())
                .unwrap_or(0);
            keys.extend(
                keys_among(pair.next().unwrap_or_default(), &slots).map(|key| reply.slice_ref(key)),
            );
            let end = first_cursor(Slot(stretch.last as u16 + 1));
            let is_within = (1..end).contains(&reached);
            (next, is_first) = (self.next_left(if is_within { reached } else { end }), false);
            if is_within {
                break;
            }
        }
        if is_first {
            // Only for the error, if an argument is wrong.
            self.ask(self.batch.clone()).await?;
        }
        let cursor = match (next, share) {
            (Some((position, _)), Some(share)) => self.regions.shares.cursor(&share, position),
            (Some((position, _)), None) => position,
            (None, Some(share))
                if self.regions.confirmed_share().await?.version != share.version =>
            {
                ALL_SLOTS
            }
            (None, _) => 0,
        };
        out.array(2);
        out.bulk_integer(cursor as i64);
        out.array(keys.len());
        keys.iter().for_each(|key| out.raw(key));
        Ok(())
    }

    /// The first cursor from this one on whose slot is to be covered.
    fn next_left(&self, cursor: u64) -> Option<(u64, Slot)> {
        let rest = SlotRange {
            first: slot_of_cursor(cursor)?.get().into(),
            ..SlotRange::ALL
        };
        let slot = rest.slots().find(|slot| self.left.has(*slot))?;
        Some((cursor.max(first_cursor(slot)), slot))
    }

    /// The Region of a slot, and the slots from there on that it has without a gap.
    fn stretch_from(&self, slot: Slot) -> (RegionId, SlotRange) {
        let owners = &self.retry.owners;
        let (owner, first) = (owners.of(slot), slot.get().into());
        let later = owners
            .ranges()
            .iter()
            .skip_while(|it| it.first < owner.first);
        let adjacent = later.take_while(|it| it.region == owner.region);
        let last = adjacent.last().unwrap_or(&owner).last;
        (RegionId(owner.region), SlotRange { first, last })
    }

    /// The number of keys in each Region. If one has other slots than expected, all are asked again.
    async fn sizes(&mut self) -> Result<BTreeMap<RegionId, usize>, BroadcastError> {
        let batch = self.batch.only(&[b"DBSIZE"]);
        loop {
            let mut regions = regions_with_slots(&self.retry.owners);
            regions.retain(|id| {
                !self.regions.store.cluster_enabled
                    || self.regions.get(*id).is_some_and(|it| it.leads())
            });
            let ask = |region: &RegionId| self.ask(whole(&batch, *region, &self.retry.owners));
            let answers = join_all(regions.iter().map(ask)).await;
            if let Some(sizes) = answers.into_iter().collect::<Result<Option<Vec<_>>, _>>()? {
                let sizes = sizes.iter().map(|size| replies::count(size).unwrap_or(0));
                return Ok(regions.into_iter().zip(sizes).collect());
            }
            self.regions.wait_for_slots(&mut self.retry).await?;
        }
    }

    async fn random_key(&mut self, out: &mut Writer<'_>) -> Result<(), BroadcastError> {
        let mut sizes = self.sizes().await?;
        while let Some(region) = draw(&sizes, self.regions.store.random()) {
            match self
                .ask(whole(self.batch, region, &self.retry.owners))
                .await?
            {
                // Its keys have all expired, or were deleted just now.
                Some(null) if null.starts_with(b"_") || null.starts_with(b"$-") => {
                    sizes.retain(|other, _| *other != region)
                }
                Some(key) => {
                    out.raw(&key);
                    return Ok(());
                }
                None => sizes = self.sizes().await?,
            }
        }
        out.null();
        Ok(())
    }

    /// The reply to a part; `None` if its slots are refused.
    async fn ask(&self, part: CommandBatch) -> Result<Option<Bytes>, BroadcastError> {
        match self.regions.run_part(&part, self.reads).await {
            Ok(response) if replies::is_error(&response.replies) => {
                Err(BroadcastError::Error(response.replies))
            }
            Ok(response) => Ok(Some(response.replies)),
            Err(Failure::Elsewhere) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }
}

fn part(batch: &CommandBatch, region: RegionId, slots: &Slots) -> CommandBatch {
    let mut batch = batch.clone();
    (batch.request.region, batch.request.slots) = (region.get(), slots.ranges());
    batch
}

/// A part for a Region that must have exactly the slots that these owners give it.
pub(super) fn whole(batch: &CommandBatch, region: RegionId, owners: &Owners) -> CommandBatch {
    let mut batch = part(batch, region, &owners.slots_of(region));
    batch.request.names_all_slots = true;
    batch
}

pub(super) fn by_region(owners: &Owners, slots: &Slots) -> BTreeMap<RegionId, Slots> {
    let mut regions: BTreeMap<_, Slots> = BTreeMap::new();
    for owner in owners.ranges() {
        let own = regions.entry(RegionId(owner.region)).or_default();
        owner
            .range()
            .slots()
            .filter(|slot| slots.has(*slot))
            .for_each(|slot| own.insert(SlotRange::of(slot)));
    }
    regions.retain(|_, slots| !slots.is_empty());
    regions
}

/// The encoded keys or rows of an array that belong to these slots. A Region returns the keys of all its slots.
fn keys_among<'r>(array: &'r [u8], slots: &Slots) -> impl Iterator<Item = &'r [u8]> {
    replies::of_array(array).filter(|row| slots.has(slot_of(key_of(row))))
}

/// The bytes of an encoded key, or of the first element of an array.
fn key_of(row: &[u8]) -> &[u8] {
    replies::bulk(match row.starts_with(b"*") {
        true => replies::of_array(row).next().unwrap_or_default(),
        false => row,
    })
}

/// Draws a Region at random, weighted by its number of keys.
fn draw(sizes: &BTreeMap<RegionId, usize>, mut seed: u64) -> Option<RegionId> {
    let nth = (random::next(&mut seed) as usize).checked_rem(sizes.values().sum())?;
    let mut passed = 0;
    let has_it = |(_, size): &(&RegionId, &usize)| {
        passed += **size;
        passed > nth
    };
    sizes.iter().find(has_it).map(|(region, _)| *region)
}
