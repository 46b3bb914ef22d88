//! Reclaims memory that another thread has freed.
//!
//! mimalloc releases a page only when the thread that allocated it visits it again, and an idle thread never does. For example, the
//! checkpoint thread frees a huge set after DEL, and all of it would stay resident. So a thread that frees much memory of other threads
//! asks all threads to collect. Each thread collects when it is about to wait, for at most 1% of its time. A collection visits all pages of
//! the thread, which takes a few milliseconds for 10 GB.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::cpu::thread_cpu;

/// How long an idle thread of a pool lives. It cannot collect while it waits, and when it ends, other threads take over its pages.
pub const POOL_KEEP_ALIVE: Duration = Duration::from_millis(50);

/// After a collection, a thread pauses for this multiple of the time that it took. Requests during the pause are served afterwards.
const PAUSE_PER_CHECK: u32 = 100;

/// The shortest pause, because more memory is likely to be freed soon.
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// The allocator's collection function. Programs with another allocator leave it unset, and then nothing is collected.
static COLLECT: OnceLock<fn()> = OnceLock::new();

/// The number of requests to collect so far.
static ASKED: AtomicU64 = AtomicU64::new(0);

/// Bytes of large buffers freed since they last caused a request to collect.
static FREED: AtomicU64 = AtomicU64::new(0);

/// The last call of [`ask_for_freed`] found enough freed bytes for a collection.
static IS_DUE: AtomicBool = AtomicBool::new(false);

/// The freed bytes that make a collection worthwhile.
const FREED_BYTES: u64 = 1 << 20;

thread_local! {
    static ANSWERED: Cell<u64> = const { Cell::new(0) };
    static NEXT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Installs `collect`, which releases the calling thread's memory that other threads have freed. Only the first call has an effect.
pub(super) fn install(collect: fn()) {
    COLLECT.get_or_init(|| collect);
}

/// Asks every thread to collect at its next [`collect_if_asked`]. Call it after freeing much memory that other threads allocated.
pub fn ask_all() {
    ASKED.fetch_add(1, Ordering::Relaxed);
}

/// Records that a large buffer was freed, or is about to be. The allocator releases it only when a thread collects some time later: see
/// [`ask_for_freed`].
pub fn note_freed(bytes: usize) {
    FREED.fetch_add(bytes as u64, Ordering::Relaxed);
}

/// Asks all threads to collect if the previous call found much freed memory. Call it at intervals longer than the purge delay.
pub fn ask_for_freed() {
    if IS_DUE.swap(false, Ordering::Relaxed) {
        ask_all();
    }
    if FREED.load(Ordering::Relaxed) >= FREED_BYTES {
        FREED.store(0, Ordering::Relaxed);
        IS_DUE.store(true, Ordering::Relaxed);
    }
}

/// Collects if that was requested. A thread calls this when it is about to wait.
pub fn collect_if_asked() {
    let asked = ASKED.load(Ordering::Relaxed);
    if ANSWERED.get() != asked {
        collect_at(Instant::now(), asked);
    }
}

/// Collects without a request, for a thread that waits long after much work.
pub fn collect_own() {
    collect_at(Instant::now(), ASKED.load(Ordering::Relaxed));
}

/// Returns the pages that this thread has emptied to the system now, and asks all threads to collect.
pub fn release() {
    COLLECT.get().inspect(|collect| collect());
    ask_all();
}

fn collect_at(started: Instant, asked: u64) {
    if NEXT.get().is_none_or(|next| started >= next) {
        ANSWERED.set(asked);
        // CPU time, not wall time: otherwise a thread that is preempted for 10 ms would release nothing for a second.
        let before = thread_cpu();
        if let Some(collect) = COLLECT.get() {
            collect();
        }
        let took = thread_cpu().saturating_sub(before);
        NEXT.set(Some(started + (took * PAUSE_PER_CHECK).max(MIN_PAUSE)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    thread_local! {
        static COUNT: Cell<u64> = const { Cell::new(0) };
    }

    #[test]
    fn time_spent_descheduled_does_not_delay_the_next_collection() {
        collect_at(Instant::now() - Duration::from_secs(5), 1);
        assert!(NEXT.get() < Some(Instant::now()));
    }

    #[test]
    fn every_thread_collects_when_it_was_asked_and_not_again_at_once() {
        install(|| COUNT.set(COUNT.get() + 1));
        for _ in 0..2 {
            let thread = std::thread::spawn(|| {
                ask_all();
                let started = Instant::now();
                collect_if_asked();
                assert_eq!(COUNT.get(), 1);
                let asked = ANSWERED.get() + 1;
                collect_at(started + MIN_PAUSE / 2, asked);
                assert_eq!(COUNT.get(), 1, "not again at once");
                collect_at(NEXT.get().expect("it has collected"), asked);
                assert_eq!((COUNT.get(), ANSWERED.get()), (2, asked));
            });
            thread.join().expect("nothing is wrong there");
        }
    }
}
