//! A common beat for periodic work. Waking a thread costs more than most of that work, so tasks that wake together keep an idle node idle.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps until the next whole multiple of `period`, which is at most `period` away.
pub async fn next(period: Duration) {
    let (origin, now) = (*ORIGIN, Instant::now());
    sleep_until(now + left(now - origin, period)).await;
}

fn left(elapsed: Duration, period: Duration) -> Duration {
    period - Duration::from_nanos((elapsed.as_nanos() % period.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_apart_wake_together() {
        let ms = Duration::from_millis;
        for (elapsed, period) in [(900, 100), (930, 100), (999, 10), (1, 1000)] {
            assert_eq!(ms(elapsed) + left(ms(elapsed), ms(period)), ms(1000));
        }
    }
}
