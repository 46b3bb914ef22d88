//! The leader's part in preparing long writes ([`state_machine::preparation`]).
//!
//! A speculative result is void if a source key changes before its entry. So other writes that name a source wait, and speculative
//! execution begins after the writes under way are executed. Reads go on, and so do writes to all other keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use state_machine::Call;
use state_machine::preparation::{self, Prepared, Sources};
use storage::proto::command::{Request, RequestHeader};
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;

use super::replica::Replica;
use super::{CommandReader, OnDisk};
use crate::store::unreadable;

/// A script or a blocked client may still change a source. After this many speculative executions, the entry executes the command itself.
const TRIES: usize = 2;

/// The long writes of a Region.
#[derive(Default)]
pub(super) struct LongWrites {
    /// One request executes speculatively at a time. So no request waits for another's sources while it has reserved its own.
    turn: Arc<tokio::sync::Mutex<()>>,
    reserved: Arc<ReservedKeys>,
}

/// The sources of the request whose turn it is, in any database.
#[derive(Default)]
struct ReservedKeys {
    is_any: AtomicBool,
    keys: Mutex<Sources>,
}

impl ReservedKeys {
    fn set(&self, keys: Sources) {
        self.is_any.store(!keys.is_empty(), Ordering::Relaxed);
        *self.keys.lock() = keys;
    }

    #[inline]
    fn are_named_by(&self, request: &Request) -> bool {
        self.is_any.load(Ordering::Relaxed) && self.search(request)
    }

    #[cold]
    fn search(&self, request: &Request) -> bool {
        let reserved = self.keys.lock();
        let is_reserved = |key: &[u8]| reserved.contains(key);
        Call::any(request, |call| {
            call.writes() && call.keys().any(is_reserved)
        })
    }
}

/// Reserves keys until it is dropped.
struct KeyGuard {
    reserved: Arc<ReservedKeys>,
    _turn: OwnedMutexGuard<()>,
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.reserved.set(Sources::default());
    }
}

/// The prepared results of a request. The caller keeps them until the request is answered.
pub struct Preparations {
    prepared: Prepared,
    seed: u64,
    began_ms: u64,
    /// The simulation has none.
    runtime: Option<Handle>,
    _reservation: Option<KeyGuard>,
}

impl Preparations {
    /// Gives the entry the inputs of the speculative executions: their time, and their seed if they have drawn random numbers.
    pub(super) fn mark(&self, request: &mut Request, header: &mut Option<Box<RequestHeader>>) {
        request.began_ms = self.began_ms;
        if self.prepared.needs_seed() {
            header.get_or_insert_default().seed = self.seed;
        }
    }
}

impl Drop for Preparations {
    fn drop(&mut self) {
        // A result that was not used has many elements to free.
        let prepared = std::mem::take(&mut self.prepared);
        if let Some(runtime) = &self.runtime {
            runtime.spawn_blocking(move || drop(prepared));
        }
    }
}

/// Whether [`prepare`] may have anything to do or to wait for. Takes no lock on the Region's memory.
#[inline]
pub(super) fn may_wait(replica: &impl Replica, request: &Request) -> bool {
    replica.machine().may_prepare(request)
        || replica.turns().long_writes.reserved.are_named_by(request)
}

/// Prepares the long writes of a request, or waits for the speculative execution that has reserved its keys. Propose the request right after.
pub(super) async fn prepare(replica: &impl Replica, request: &Request) -> Option<Preparations> {
    let LongWrites { turn, reserved } = &replica.turns().long_writes;
    let mut sources = Sources::default();
    if replica.machine().may_prepare(request) {
        let found = replica.machine().sources_of_long_writes(request);
        sources = found.unwrap_or_else(unreadable);
    }
    let mut reservation = None;
    if !sources.is_empty() {
        let _turn = Arc::clone(turn).lock_owned().await;
        reserved.set(sources);
        let reserved = Arc::clone(reserved);
        reservation = Some(KeyGuard { reserved, _turn });
        // An empty entry waits for all earlier proposals. It fails if this node no longer leads.
        replica.propose(Request::default()).await.ok()?;
    }
    // The commands run as reads would now.
    let CommandReader {
        now_ms,
        random: seed,
        ..
    } = replica.reader(request, OnDisk::REFUSED);
    let began_ms = if reservation.is_some() { now_ms } else { 0 };
    let mut prepared = None;
    if reservation.is_some() || preparation::has_large_payload(request) {
        let request = Request {
            began_ms,
            ..request.clone()
        };
        prepared = Some(compute(replica, request, seed).await);
    }
    if reservation.is_none() && reserved.are_named_by(request) {
        drop(turn.lock().await);
    }
    Some(Preparations {
        prepared: prepared?,
        seed,
        began_ms,
        runtime: Handle::try_current().ok(),
        _reservation: reservation,
    })
}

async fn compute(replica: &impl Replica, request: Request, seed: u64) -> Prepared {
    let computed = replica.on_thread(move |replica| {
        let (machine, limits) = (replica.machine(), replica.limits());
        for _ in 0..TRIES {
            let mut prepared = Prepared::default();
            // After a failure the entry executes the command itself, and meets the same error.
            let failed = machine
                .prepare(&request, (limits, seed), &mut prepared)
                .is_err();
            if failed || prepared.is_current(&machine.dataset().read()) {
                return prepared;
            }
        }
        Prepared::default()
    });
    computed.await.unwrap_or_default()
}
