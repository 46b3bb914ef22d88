//! The last slow commands of this Store's clients.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::proto::insight::SlowCommand;

use super::Threshold;
use commands::secrets;

/// Redis's limits of an entry.
const MAX_ARGS: usize = 32;
const MAX_ARG_BYTES: usize = 128;

#[derive(Default)]
struct Entries {
    newest_first: VecDeque<SlowCommand>,
    max_len: usize,
    next_id: u64,
}

/// See the module's page.
#[derive(Default)]
pub struct SlowLog {
    threshold: Threshold,
    entries: Mutex<Entries>,
}

impl SlowLog {
    /// Keeps the last `max_len` commands that reach `threshold`; none without one.
    pub fn configure(&self, threshold: Option<Duration>, max_len: usize) {
        self.threshold.set(threshold);
        let mut entries = self.entries.lock();
        entries.max_len = max_len;
        entries.newest_first.truncate(max_len);
    }

    /// Whether a command of this duration belongs here.
    #[inline]
    pub fn wants(&self, took_ns: u64) -> bool {
        self.threshold.is_reached_by(took_ns)
    }

    /// Adds an entry, and gives it its id and time.
    pub fn add(&self, mut entry: SlowCommand) {
        entry.unix_ms = super::unix_time().as_millis() as u64;
        let entries = &mut *self.entries.lock();
        entry.id = entries.next_id;
        entries.next_id += 1;
        entries.newest_first.push_front(entry);
        entries.newest_first.truncate(entries.max_len);
    }

    /// Up to `count` entries, the newest first.
    pub fn newest(&self, count: usize) -> Vec<SlowCommand> {
        self.entries
            .lock()
            .newest_first
            .iter()
            .take(count)
            .cloned()
            .collect()
    }

    /// Entries that are kept.
    pub fn kept(&self) -> usize {
        self.entries.lock().newest_first.len()
    }

    /// Entries since the start.
    pub fn total(&self) -> u64 {
        self.entries.lock().next_id
    }

    /// Forgets all entries. Ids go on.
    pub fn clear(&self) {
        self.entries.lock().newest_first.clear();
    }
}

/// The arguments of the command `name` as an entry keeps them.
pub fn shortened(name: &str, args: &[&[u8]]) -> Vec<Bytes> {
    let shown = if args.len() > MAX_ARGS {
        MAX_ARGS - 1
    } else {
        args.len()
    };
    let shorten = |arg: &[u8]| match arg.len().saturating_sub(MAX_ARG_BYTES) {
        0 => Bytes::copy_from_slice(arg),
        more => [
            &arg[..MAX_ARG_BYTES],
            format!("... ({more} more bytes)").as_bytes(),
        ]
        .concat()
        .into(),
    };
    let rest =
        (shown < args.len()).then(|| format!("... ({} more arguments)", args.len() - shown).into());
    secrets::redacted(name, args)
        .take(shown)
        .map(shorten)
        .chain(rest)
        .collect()
}
