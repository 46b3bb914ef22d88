//! Common times for periodic work. Waking a thread costs more than most of that work, so tasks that wake together keep an idle node idle.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep_until};

/// The period of a task that has nothing to do, and does not expect to.
pub const SLOW: Duration = Duration::from_millis(500);

/// A whole second of the wall clock. So the pings and requests of other nodes arrive while this one is awake anyway.
static ORIGIN: LazyLock<Instant> = LazyLock::new(|| {
    let (now, wall) = (Instant::now(), SystemTime::UNIX_EPOCH.elapsed());
    let into_second = Duration::from_nanos(wall.unwrap_or_default().subsec_nanos().into());
    now.checked_sub(into_second).unwrap_or(now)
});

/// Sleeps until the next whole multiple of `period`, which is at most `period` away.
pub async fn next(period: Duration) {
    sleep_until(next_time(period)).await;
}

/// The next whole multiple of `period`.
pub fn next_time(period: Duration) -> Instant {
    let (origin, now) = (*ORIGIN, Instant::now());
    now + left(now - origin, period)
}

/// The time until the next whole multiple of `period`.
pub fn until_next(period: Duration) -> Duration {
    left(ORIGIN.elapsed(), period)
}

fn left(elapsed: Duration, period: Duration) -> Duration {
    period - Duration::from_nanos((elapsed.as_nanos() % period.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_started_at_different_times_wake_together() {
        let ms = Duration::from_millis;
        for (elapsed, period) in [(900, 100), (930, 100), (999, 10), (1, 1000)] {
            assert_eq!(ms(elapsed) + left(ms(elapsed), ms(period)), ms(1000));
        }
    }
}
