//! Sends a request again while the storage is [`Unavailable`].

use std::thread;
use std::time::{Duration, Instant};

use super::Unavailable;

/// The first and the longest pause between two attempts. The pause doubles each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// Outlasts a limit of one write a second to a name.
const BRIEF_LIMIT: Duration = Duration::from_secs(2);

const LONG_LIMIT: Duration = Duration::from_secs(15 * 60);

/// While failures go on, the warning is repeated this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// How long a request is tried.
#[derive(Clone, Copy)]
pub(super) enum RetryPolicy {
    /// For a caller that reports the failure, and then tries again by itself.
    Brief,
    Long,
}

impl RetryPolicy {
    /// Calls `attempt` until it ends with anything but [`Unavailable`], or the time is over.
    pub(super) fn retry<T>(self, attempt: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let (began, mut pause) = (Instant::now(), PAUSES.0);
        let (mut first_failure, mut warned) = (None, None::<Instant>);
        loop {
            let error = match attempt() {
                Err(error) if error.is::<Unavailable>() => error,
                result => {
                    if warned.is_some() && result.is_ok() {
                        tracing::info!("the backup storage is reachable again");
                    }
                    return result;
                }
            };
            let deadline = match self {
                Self::Brief => began + BRIEF_LIMIT,
                // One attempt with a huge object may take longer than the limit.
                Self::Long => *first_failure.get_or_insert_with(Instant::now) + LONG_LIMIT,
            };
            let Some(left) = deadline.checked_duration_since(Instant::now() + pause) else {
                return Err(error);
            };
            if matches!(self, Self::Long)
                && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            {
                let seconds = left.as_secs();
                tracing::warn!("{error:#}. Trying again, for up to {seconds} seconds");
                warned = Some(Instant::now());
            } else {
                tracing::debug!("{error:#}. Trying again");
            }
            thread::sleep(pause);
            pause = (pause * 2).min(PAUSES.1);
        }
    }
}
