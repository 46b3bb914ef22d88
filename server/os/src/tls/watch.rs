//! Certificates are renewed while the server runs: their files are read again when they change. The log announces their expiry.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use super::{Expiry, Tls, TlsSettings, files};
use crate::beat;

/// The time between two checks of the files.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time between two warnings about a certificate that expires soon.
const REMINDER_INTERVAL: Duration = Duration::from_hours(24);

/// The metadata by which a change of a file is detected.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp {
    path: PathBuf,
    /// `None` while the file is missing.
    state: Option<(SystemTime, u64, u64)>,
}

fn stamps(settings: &TlsSettings) -> Vec<Stamp> {
    let state = |path: &PathBuf| {
        let metadata = std::fs::metadata(path).ok()?;
        Some((metadata.modified().ok()?, metadata.len(), metadata.ino()))
    };
    files::all(settings)
        .into_iter()
        .map(|path| Stamp {
            state: state(&path),
            path,
        })
        .collect()
}

/// Polls the files, and reloads them when they change. A certificate and its key are two files: until they match, the old configuration
/// stays in force.
pub async fn keep_current(tls: &Tls, configured: impl Fn() -> TlsSettings) -> ! {
    let mut settings = configured();
    let mut seen = stamps(&settings);
    let mut reminded: Option<Instant> = None;
    loop {
        if reminded.is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL) {
            for problem in tls.expiries().iter().filter_map(Expiry::problem) {
                tracing::warn!("{problem} {}", Expiry::ADVICE);
                reminded = Some(Instant::now());
            }
        }
        beat::next(INTERVAL).await;
        let current = configured();
        let now = stamps(&current);
        if now == seen {
            continue;
        }
        // Changes made by CONFIG SET are in force already.
        if current == settings {
            match tls.replace(&current) {
                Ok(()) => tracing::info!("the TLS files have changed, and were reloaded"),
                Err(error) => tracing::warn!(
                    "the TLS files have changed, but cannot be loaded; the previous ones stay in use: {error}"
                ),
            }
        }
        (settings, seen) = (current, now);
    }
}
