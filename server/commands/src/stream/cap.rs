//! MAXCOUNT and MAXSIZE, which limit the reply of XREAD and XREADGROUP over all streams.

use resp::{Mark, Writer};

use crate::args::Args;
use crate::error::{CommandError, CommandResult};

/// The size of the shortest entry in a reply: a deleted pending entry in RESP3.
const MIN_ENTRY_BYTES: usize = 16;

/// The options of a request. `None` means no limit.
#[derive(Clone, Copy, Default)]
pub(super) struct ReplyCap {
    pub(super) max_count: Option<usize>,
    pub(super) max_bytes: Option<usize>,
}

impl ReplyCap {
    /// Takes one of the options, if it comes next.
    pub(super) fn take_option(&mut self, args: &mut Args<'_>) -> CommandResult<bool> {
        let (name, limit) = if args.flag("MAXCOUNT") {
            ("MAXCOUNT", &mut self.max_count)
        } else if args.flag("MAXSIZE") {
            ("MAXSIZE", &mut self.max_bytes)
        } else {
            return Ok(false);
        };
        let positive = usize::try_from(args.int()?).ok().filter(|it| *it > 0);
        let error = || CommandError::reply(format!("ERR {name} must be a positive integer"));
        *limit = Some(positive.ok_or_else(error)?);
        Ok(true)
    }

    /// Whether either option is given.
    pub(super) fn is_set(self) -> bool {
        self.max_count.is_some() || self.max_bytes.is_some()
    }

    /// No reply has more entries than this. It bounds what is read from disk.
    pub(super) fn most_entries(self) -> usize {
        let by_size = self.max_bytes.map(|bytes| bytes.div_ceil(MIN_ENTRY_BYTES));
        let limits = [self.max_count, by_size];
        limits.into_iter().flatten().min().unwrap_or(usize::MAX)
    }

    /// Starts to measure a reply that begins at `start`.
    pub(super) fn meter(self, start: Mark) -> ReplyMeter {
        ReplyMeter {
            cap: self,
            start,
            entries: 0,
        }
    }
}

/// Measures a reply against its [`ReplyCap`].
pub(super) struct ReplyMeter {
    cap: ReplyCap,
    start: Mark,
    entries: usize,
}

impl ReplyMeter {
    /// Whether the reply takes no further entry. As in Redis, the first entry always fits, and the last one may exceed MAXSIZE.
    pub(super) fn is_full(&self, out: &Writer<'_>) -> bool {
        let reaches = |limit: Option<usize>, used| limit.is_some_and(|limit| used >= limit);
        self.entries > 0
            && (reaches(self.cap.max_count, self.entries)
                || reaches(self.cap.max_bytes, out.since(self.start).len()))
    }

    /// Counts an entry that is about to be written. False if it does not fit.
    pub(super) fn admits_entry(&mut self, out: &Writer<'_>) -> bool {
        let fits = !self.is_full(out);
        self.entries += usize::from(fits);
        fits
    }
}
