//! The last commands of this node's clients that were slow, or had a large request or reply.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::proto::stats::SlowCommand;

use super::Threshold;

/// Redis's limits of an entry.
const MAX_ARGS: usize = 32;
const MAX_ARG_BYTES: usize = 128;

/// An entry.
#[derive(Clone)]
pub struct Logged {
    /// The figure that reached the threshold: microseconds in the slow log, bytes in the others.
    pub amount: u64,
    /// The command, its client and its times.
    pub command: SlowCommand,
}

#[derive(Default)]
struct LoggedCommands {
    newest_first: VecDeque<Logged>,
    max_len: usize,
    next_id: u64,
}

/// One of the three logs.
#[derive(Default)]
pub struct CommandLog {
    threshold: Threshold,
    entries: Mutex<LoggedCommands>,
}

impl CommandLog {
    /// Keeps the last `max_len` commands that reach `threshold`. A negative threshold turns the log off.
    pub fn configure(&self, threshold: i64, max_len: u64) {
        self.threshold.set(threshold.try_into().ok());
        let entries = &mut *self.entries.lock();
        entries.max_len = max_len as usize;
        entries.newest_first.truncate(entries.max_len);
    }

    /// Whether a command with this amount belongs here.
    #[inline]
    pub fn wants(&self, amount: u64) -> bool {
        self.threshold.is_reached_by(amount)
    }

    /// Adds an entry, and gives it its id and time.
    pub fn add(&self, amount: u64, mut command: SlowCommand) {
        command.unix_ms = super::unix_time().as_millis() as u64;
        let entries = &mut *self.entries.lock();
        command.id = entries.next_id;
        entries.next_id += 1;
        entries.newest_first.push_front(Logged { amount, command });
        entries.newest_first.truncate(entries.max_len);
    }

    /// Up to `count` entries, the newest first.
    pub fn newest(&self, count: usize) -> Vec<Logged> {
        let entries = self.entries.lock();
        entries.newest_first.iter().take(count).cloned().collect()
    }

    /// The number of entries kept.
    pub fn kept(&self) -> usize {
        self.entries.lock().newest_first.len()
    }

    /// The number of entries added since the start.
    pub fn total(&self) -> u64 {
        self.entries.lock().next_id
    }

    /// Forgets all entries. Ids are not reset.
    pub fn clear(&self) {
        self.entries.lock().newest_first.clear();
    }
}

/// The arguments of a command as an entry keeps them. The caller has redacted them.
pub fn shortened(args: &[&[u8]]) -> Vec<Bytes> {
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
    args.iter()
        .copied()
        .take(shown)
        .map(shorten)
        .chain(rest)
        .collect()
}
