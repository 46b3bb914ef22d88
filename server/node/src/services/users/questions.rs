//! Lets the requests that wait for the leader's answer share their questions.
//!
//! On a fast network one question is in flight, and the requests that arrive meanwhile share the next one. That adds up to a round trip, so
//! on a slow network further questions follow at even intervals. They need no timer: each arrival and each answer is an occasion.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// From this round trip on, the network counts as slow.
const SLOW_ROUND_TRIP_NS: u64 = 1_000_000;

/// The most questions in flight on a slow network.
const MOST_IN_FLIGHT: u64 = 8;

/// The estimate of the round trip rises by at most itself divided by this for each answer, because load delays many answers.
const RISE_PARTS: u64 = 16;

/// The questions of one node. Times are readings of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Questions {
    state: Mutex<State>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    in_flight: u64,
    /// When the newest question has begun, and the newest one that has failed.
    began_ns: u64,
    failed_ns: u64,
    round_trip_ns: Option<u64>,
}

impl State {
    /// Whether a request that has arrived at `arrived_ns` should ask now, instead of waiting for another request's question.
    fn is_due(&self, arrived_ns: u64, now_ns: u64) -> bool {
        let slow_ns = self.round_trip_ns.filter(|it| *it >= SLOW_ROUND_TRIP_NS);
        self.in_flight == 0
            || (self.in_flight < MOST_IN_FLIGHT
                && self.began_ns <= arrived_ns
                && slow_ns.is_some_and(|it| now_ns >= self.began_ns + it / MOST_IN_FLIGHT))
    }
}

/// Counts a question as in flight, even if its future is dropped early.
struct InFlight<'q>(&'q Questions);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.state.lock().in_flight -= 1;
        self.0.ended.notify_waiters();
    }
}

impl Questions {
    /// Waits for a question that begins after `arrived_ns`, and runs `ask` if that is the turn of this call. Returns whether the question
    /// has succeeded. `is_answered` says whether the question of another call has.
    pub(super) async fn share(
        &self,
        arrived_ns: u64,
        clock: impl Fn() -> u64,
        is_answered: impl Fn() -> bool,
        ask: impl Future<Output = bool>,
    ) -> bool {
        let began_ns = loop {
            let ended = self.ended.notified();
            if is_answered() {
                return true;
            }
            {
                let (mut state, now_ns) = (self.state.lock(), clock());
                if state.failed_ns > arrived_ns {
                    return false;
                }
                if state.is_due(arrived_ns, now_ns) {
                    (state.in_flight, state.began_ns) = (state.in_flight + 1, now_ns);
                    break now_ns;
                }
            }
            ended.await;
        };
        let _in_flight = InFlight(self);
        // Lets the other requests that have arrived join this question.
        tokio::task::yield_now().await;
        let asked_ns = clock();
        let has_succeeded = ask.await;
        let (mut state, took_ns) = (self.state.lock(), clock().saturating_sub(asked_ns));
        if has_succeeded {
            let most_ns = state
                .round_trip_ns
                .map_or(took_ns, |it| it + it / RISE_PARTS + 1);
            state.round_trip_ns = Some(took_ns.min(most_ns));
        } else {
            state.failed_ns = state.failed_ns.max(began_ns);
        }
        has_succeeded
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// A leader whose answers take `round_trip_ns`, and a request every `interval_ns`. Returns the longest wait after the first answer,
    /// and the number of questions.
    fn run(round_trip_ns: u64, interval_ns: u64, succeeds: bool) -> (u64, u64) {
        let (questions, now_ns) = (&Questions::default(), &Cell::new(1));
        let (answered_ns, asked, longest_ns) = (&Cell::new(0), &Cell::new(0), &Cell::new(0));
        let request = async || {
            let arrived_ns = now_ns.get();
            let ask = async {
                let asked_ns = now_ns.get();
                asked.update(|it| it + 1);
                let is_over = || now_ns.get() >= asked_ns + round_trip_ns;
                std::future::poll_fn(|_| {
                    if is_over() {
                        Poll::Ready(())
                    } else {
                        Poll::Pending
                    }
                })
                .await;
                answered_ns.update(|it| it.max(asked_ns * u64::from(succeeds)));
                succeeds
            };
            let is_answered = || answered_ns.get() > arrived_ns;
            let shared = questions.share(arrived_ns, || now_ns.get(), is_answered, ask);
            assert_eq!(shared.await, succeeds);
            assert!(
                now_ns.get() >= arrived_ns + round_trip_ns,
                "it is an older answer"
            );
            if arrived_ns > 3 * round_trip_ns {
                longest_ns.update(|it| it.max(now_ns.get() - arrived_ns));
            }
        };
        let mut waiting: Vec<Pin<Box<dyn Future<Output = ()>>>> = Vec::new();
        for _ in 0..1_000 {
            waiting.push(Box::pin(request()));
            let context = &mut Context::from_waker(Waker::noop());
            waiting.retain_mut(|it| it.as_mut().poll(context).is_pending());
            now_ns.update(|it| it + interval_ns);
        }
        (longest_ns.get(), asked.get())
    }

    #[test]
    fn requests_share_questions_and_wait_little_more_than_a_slow_round_trip() {
        const MS: u64 = 1_000_000;
        let (longest_ns, questions) = run(40 * MS, MS / 2, true);
        assert!(
            longest_ns <= 47 * MS && questions <= 100,
            "{longest_ns}, {questions}"
        );
        for succeeds in [true, false] {
            let (longest_ns, questions) = run(MS / 5, MS / 100, succeeds);
            assert!(
                longest_ns <= MS / 2 && questions <= 50,
                "{longest_ns}, {questions}"
            );
        }
    }
}
