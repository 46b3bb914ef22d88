//! Reserves room in the indexes for large transactions and scripts.
//!
//! Keys are indexed after their write, so the size of the indexes does not show what was just admitted. A pipeline arrives in pieces, and
//! each piece waits while the indexes lag. A transaction is one request of any size. So it reserves an upper bound of its growth, from its
//! admission until its keys are indexed. The reservations of a node add up over all its Regions.
//!
//! | the bound | the request |
//! |---|---|
//! | fits beside the other reservations | runs at once |
//! | does not fit | waits until they have ended, so that the real size of the indexes is known |
//! | does not fit even then | is measured, and refused if it really is too large |
//!
//! Reservations are local to a node, and only delay or refuse requests. A new leader starts without any.

use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

use commands::search::growth;
use keyspace::dataset::{Dataset, IndexRoom, Resource};
use raftstore::{Error, Result};
use state_machine::{Call, framing, transaction};
use storage::ids::DbIndex;
use storage::proto::command::{Request, Transaction};
use storage::sum::SumShare;
use tokio::time::sleep;

use super::{PAUSE, room};
use crate::region::Region;
use crate::region::batch::BatchProperties;
use crate::region::failure::TOO_LARGE_TO_INDEX;
use crate::region::replica::Replica;

/// A smaller request needs no reservation: it adds no more than one piece of a pipeline.
const LARGE_BYTES: usize = 8 << 10;

/// The largest reservation, so that their sum cannot overflow.
const MOST_BYTES: u64 = 1 << 40;

/// The longest that the first request in the queue waits for other reservations. Other writes may keep an index from ever catching up.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Room for the keys of one request. Drop it once the request is executed: its Regions then keep the room until they have indexed the keys.
pub struct IndexReservation {
    share: Arc<SumShare>,
    regions: Vec<Weak<Region>>,
}

impl IndexReservation {
    /// Names the Regions that may get the keys of a transaction across Regions.
    pub(crate) fn set_regions(&mut self, regions: &[Arc<Region>]) {
        self.regions = regions.iter().map(Arc::downgrade).collect();
    }
}

impl Drop for IndexReservation {
    fn drop(&mut self) {
        for region in self.regions.iter().filter_map(Weak::upgrade) {
            let share = Arc::clone(&self.share);
            region.indexing.unindexed.lock().push(share);
            region.machine.wake_indexes();
        }
    }
}

/// False if a request certainly needs no reservation.
#[inline]
pub(in crate::region) fn may_be_needed(
    replica: &impl Replica,
    properties: BatchProperties,
    request: &Request,
) -> bool {
    request.commands.len() >= LARGE_BYTES
        && (request.transaction.is_some() || properties.runs_script || request.crosses_regions)
        && replica.machine().has_indexes()
}

/// The commands of a request that may make an index grow, with their databases.
fn growing<'r>(dataset: &Dataset, request: &'r Request) -> Vec<(DbIndex, framing::Arguments<'r>)> {
    static NONE: LazyLock<Transaction> = LazyLock::new(Transaction::default);
    let commands =
        transaction::commands(request, request.transaction.as_deref().unwrap_or(&NONE)).flatten();
    commands
        .filter_map(|(db, args)| Some((state_machine::database(db).ok()?, args)))
        .filter(|(db, args)| room::may_grow(dataset.indexes(*db).all(), args))
        .collect()
}

/// The most that a request adds to the indexes, as far as its arguments show.
fn bound(dataset: &Dataset, request: &Request) -> u64 {
    let each = growing(dataset, request)
        .into_iter()
        .filter_map(|(db, args)| {
            let (call, bytes) = (Call::find(&args)?, framing::size_bytes(&args));
            Some(growth::at_most(dataset.indexes(db).all(), call.keys(), bytes) as u64)
        });
    each.fold(0, u64::saturating_add)
}

/// Whether a request would add more to the indexes than fits. Takes as long as indexing its keys.
fn is_too_large(region: &Region, request: &Request, free_bytes: u64) -> bool {
    let commands = growing(&region.memory(), request);
    let commands = Vec::from_iter(commands.iter().map(|(db, args)| (*db, &args[..])));
    growth::exceed(region.machine.dataset(), &commands, free_bytes as usize)
}

impl Region {
    /// Waits for room for the keys of a large request, or refuses the request. `None` if it needs no reservation.
    pub(crate) async fn reserve_index_room(
        self: &Arc<Self>,
        properties: BatchProperties,
        request: &Request,
    ) -> Result<Option<IndexReservation>> {
        if !may_be_needed(self, properties, request) {
            return Ok(None);
        }
        let (bytes, share) = {
            let dataset = self.memory();
            (
                bound(&dataset, request).min(MOST_BYTES),
                dataset.capacity().index_reservation(),
            )
        };
        if bytes == 0 {
            return Ok(None);
        }
        let _first = self.indexing.queue.lock().await;
        let began = Instant::now();
        let (fits, free_bytes) = loop {
            // Set before the check, so that two Regions cannot take the same room.
            share.set(bytes);
            let others = share.others();
            let free_bytes = self.memory().free_index_bytes();
            let fits = others + bytes <= free_bytes;
            if fits || others == 0 || began.elapsed() > TIMEOUT {
                break (fits, free_bytes);
            }
            share.set(0);
            sleep(PAUSE).await;
        };
        // Full indexes have their own refusal, and a cache makes room by eviction.
        let must_fit = |it: &Dataset| {
            it.index_room() == IndexRoom::Free && !it.limit(Resource::Indexes).has_victims()
        };
        if !fits && must_fit(&self.memory()) {
            let request = request.clone();
            let measured = self.on_thread(move |region| is_too_large(region, &request, free_bytes));
            if measured.await.ok_or(Error::Stopped)? {
                return Err(Error::Refused {
                    reason: TOO_LARGE_TO_INDEX.to_owned(),
                });
            }
        }
        Ok(Some(IndexReservation {
            share: Arc::new(share),
            regions: vec![Arc::downgrade(self)],
        }))
    }
}
