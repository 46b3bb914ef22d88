//! The leader's part in preparing long writes ([`crate::machine::preparation`]).
//!
//! A rehearsal is void if a source changes before its entry. So other writes that name a source wait meanwhile, and the rehearsal begins
//! when those on their way are executed. Reads go on, and so do writes to all other keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use storage::level::EARLY_DELIVERIES;
use storage::proto::command::{Request, RequestHeader};
use storage::random;
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::shared::Shared;
use crate::machine::preparation::{self, Prepared, Sources};
use crate::machine::{Call, batch};

/// A script or a client that waited may change a source all the same. After this many rehearsals the entry executes the command itself.
const TRIES: usize = 2;

/// The long writes of a Store.
#[derive(Default)]
pub struct LongWrites {
    /// One request is rehearsed at a time, so none waits for the sources of another while it holds its own.
    turn: Arc<tokio::sync::Mutex<()>>,
    held: Arc<HeldKeys>,
}

/// The sources of the request whose turn it is, in any database.
#[derive(Default)]
struct HeldKeys {
    is_any: AtomicBool,
    keys: Mutex<Sources>,
}

impl HeldKeys {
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
        let held = self.keys.lock();
        let is_held = |key: &[u8]| held.contains(key);
        batch::iter(&request.commands).flatten().any(|args| {
            Call::find(&args).is_some_and(|call| call.writes() && call.keys().any(is_held))
        })
    }
}

/// Holds keys until it is dropped.
struct Hold {
    held: Arc<HeldKeys>,
    _turn: OwnedMutexGuard<()>,
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.held.set(Sources::default());
    }
}

/// What was prepared for a request. The caller keeps it until the request is answered.
pub struct Preparations {
    prepared: Prepared,
    seed: u64,
    began_ms: u64,
    background: Handle,
    _hold: Option<Hold>,
}

impl Preparations {
    /// Gives the entry what the rehearsals depend on: their time, and their seed if they have drawn numbers.
    pub fn mark(&self, request: &mut Request, header: &mut Option<Box<RequestHeader>>) {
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
        self.background.spawn_blocking(move || drop(prepared));
    }
}

/// Whether [`prepare`] may have anything to do or to wait for. Takes no lock on the Region's memory.
#[inline]
pub fn may_wait(shared: &Shared, request: &Request) -> bool {
    shared.machine.may_prepare(request) || shared.long_writes.held.are_named_by(request)
}

/// Prepares the long writes of a request, or waits for the rehearsal that holds its keys. The request is to be proposed at once then.
pub async fn prepare(shared: &Shared, request: &Request) -> Option<Preparations> {
    let LongWrites { turn, held } = &shared.long_writes;
    let mut sources = Sources::default();
    if shared.machine.may_prepare(request) {
        let found = shared.machine.sources_of_long_writes(request);
        sources = found.unwrap_or_else(|error| shared.fatal(&error));
    }
    let mut hold = None;
    if !sources.is_empty() {
        let _turn = Arc::clone(turn).lock_owned().await;
        held.set(sources);
        let held = Arc::clone(held);
        hold = Some(Hold { held, _turn });
        drain_log(shared).await?;
    }
    let seed = random::next(&mut shared.random());
    let began_ms = match hold.is_some() && shared.machine.level() >= EARLY_DELIVERIES {
        true => shared.router.now_ms(),
        false => 0,
    };
    let mut prepared = None;
    if hold.is_some() || preparation::has_large_payload(request) {
        let request = Request {
            began_ms,
            ..request.clone()
        };
        prepared = Some(compute(shared, request, seed).await);
    }
    if hold.is_none() && held.are_named_by(request) {
        drop(turn.lock().await);
    }
    Some(Preparations {
        prepared: prepared?,
        seed,
        began_ms,
        background: shared.background.clone(),
        _hold: hold,
    })
}

/// Returns when all that was proposed so far is executed. `None` if this Store leads no more.
async fn drain_log(shared: &Shared) -> Option<()> {
    let (done, wait) = oneshot::channel();
    // The connection may be gone by now.
    let callback = Box::new(move |result| drop(done.send(result)));
    let nothing = Request::default();
    shared.router.propose_with(None, nothing, callback);
    wait.await.ok()?.ok().map(drop)
}

async fn compute(shared: &Shared, request: Request, seed: u64) -> Prepared {
    let machine = shared.machine.clone();
    let limits = shared.config.load().limits;
    let computed = tokio::task::spawn_blocking(move || {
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
