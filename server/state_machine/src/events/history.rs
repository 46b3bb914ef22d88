//! The recent events, messages and changed keys of a placed Region. Nodes read this history from the leader (`services::feeds`).
//!
//! Every replica keeps it, so a reader resumes at the next leader without a gap. Messages and moves are always kept. Key events and changed
//! keys cost time, so they are kept only while a node wants them. A reader learns after which entry each of the three is complete.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use keyspace::dataset::{Changed, Dataset};
use parking_lot::Mutex;
use storage::ids::LogIndex;
use tokio::sync::watch;

use crate::RegionEvent;

/// Older records are dropped beyond this size or age. A reader that needs them has a gap.
const MOST_BYTES: usize = 16 << 20;
const LONGEST_KEPT: Duration = Duration::from_secs(30);
/// One read ends with the entry that takes it beyond this size.
const READING_BYTES: usize = 1 << 20;
/// How long a node's request for optional records lasts, unless it is repeated.
pub const RETENTION_LASTS: Duration = Duration::from_secs(10);

/// The optional records to keep, besides messages and moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionOptions {
    /// Key events, of all classes.
    pub events: bool,
    /// The names of changed keys.
    pub changes: bool,
}

/// One item that an entry has produced for listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryRecord {
    /// For subscribers.
    Event(RegionEvent),
    /// For tracking clients: a writer's client id, and the changes that its command made.
    Changes(u64, Vec<Changed>),
}

/// The records after a given entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HistoryPage {
    /// The records, in log order.
    pub records: Vec<(LogIndex, HistoryRecord)>,
    /// The entries up to this one have no further records.
    pub up_to: LogIndex,
    /// The newest move up to `up_to`, or 0.
    pub last_commit: u64,
    /// Whether there was a move at all, up to any entry.
    pub has_had_slots: bool,
    /// Messages and moves are complete after this entry.
    pub messages_after: LogIndex,
    /// Key events are complete after this entry.
    pub events_after: LogIndex,
    /// Changed keys are complete after this entry.
    pub changes_after: LogIndex,
}

/// The records of a placed Region's recent entries.
#[derive(Default)]
pub struct EventHistory {
    state: Mutex<EventHistoryState>,
    /// Notifies when an entry with records, or an awaited entry, is executed.
    news: watch::Sender<()>,
}

#[derive(Default)]
struct EventHistoryState {
    records: VecDeque<Dated>,
    bytes: usize,
    begun: LogIndex,
    executed: LogIndex,
    last_commit: u64,
    awaited: LogIndex,
    messages_after: LogIndex,
    events: Optional,
    changes: Optional,
}

struct Dated {
    index: LogIndex,
    at: Instant,
    record: HistoryRecord,
}

/// A kind of record that is kept only while it is wanted.
#[derive(Default)]
struct Optional {
    wanted_until: Option<Instant>,
    /// The records are complete after this entry. `None` while they are not kept.
    whole_after: Option<LogIndex>,
}

impl Optional {
    /// Decides whether this kind is kept for the entries after `last`.
    fn decide(&mut self, is_wanted_here: bool, last: LogIndex, now: Instant) -> bool {
        let is_wanted = is_wanted_here || self.wanted_until.is_some_and(|until| now < until);
        self.whole_after = is_wanted.then(|| self.whole_after.unwrap_or(last));
        is_wanted
    }

    fn want(&mut self, last: LogIndex, now: Instant) {
        self.wanted_until = Some(now + RETENTION_LASTS);
        self.whole_after.get_or_insert(last);
    }

    fn lose_up_to(&mut self, index: LogIndex) {
        self.whole_after = self.whole_after.map(|after| after.max(index));
    }
}

impl HistoryRecord {
    fn bytes(&self) -> usize {
        let of_change = |change: &Changed| match change {
            Changed::Key(key) | Changed::Expired(key) => size_of::<Changed>() + key.len(),
            Changed::All | Changed::Slots(_) => size_of::<Changed>(),
        };
        size_of::<Dated>()
            + match self {
                Self::Event(RegionEvent::Message { channel, text, .. }) => {
                    channel.len() + text.len()
                }
                Self::Event(RegionEvent::Event(event, _)) => {
                    event.key.len() + event.fields.iter().map(Vec::len).sum::<usize>()
                }
                Self::Event(_) => 0,
                Self::Changes(_, changes) => changes.iter().map(of_change).sum(),
            }
    }
}

impl EventHistoryState {
    /// Notes that a record is missing.
    fn lose(&mut self, index: LogIndex, record: &HistoryRecord) {
        match record {
            HistoryRecord::Event(RegionEvent::Event(..)) => self.events.lose_up_to(index),
            // A move or an ordering record means nothing without the messages that follow it.
            HistoryRecord::Event(_) => self.messages_after = self.messages_after.max(index),
            HistoryRecord::Changes(..) => self.changes.lose_up_to(index),
        }
    }

    fn trim(&mut self, now: Instant) {
        let is_old = |dated: &Dated| now.saturating_duration_since(dated.at) > LONGEST_KEPT;
        while (self.bytes > MOST_BYTES || self.records.front().is_some_and(is_old))
            && let Some(oldest) = self.records.pop_front()
        {
            self.bytes -= oldest.record.bytes();
            self.lose(oldest.index, &oldest.record);
        }
    }
}

impl EventHistory {
    /// Restarts after the data set's last entry. The entries up to that one were not executed here.
    pub(crate) fn begin_after(&self, dataset: &Dataset) {
        let (applied, state) = (
            LogIndex(dataset.apply_state().applied_index),
            &mut *self.state.lock(),
        );
        (state.begun, state.executed, state.messages_after) = (applied, applied, applied);
        state.last_commit = dataset.shard().last_commit();
        state.events.lose_up_to(applied);
        state.changes.lose_up_to(applied);
        self.news.send_replace(());
    }

    /// Call before the entry at `index` is executed. Returns the optional records to keep for it.
    pub(crate) fn begin(&self, index: LogIndex, wants_events_here: bool) -> RetentionOptions {
        let (now, state) = (Instant::now(), &mut *self.state.lock());
        let last = std::mem::replace(&mut state.begun, index);
        state.trim(now);
        RetentionOptions {
            events: state.events.decide(wants_events_here, last, now),
            changes: state.changes.decide(false, last, now),
        }
    }

    /// Adds records of the present entry.
    pub(crate) fn add(&self, records: impl IntoIterator<Item = HistoryRecord>) {
        let (at, state) = (Instant::now(), &mut *self.state.lock());
        for record in records {
            state.bytes += record.bytes();
            state.records.push_back(Dated {
                index: state.begun,
                at,
                record,
            });
        }
        state.trim(at);
    }

    /// Adds the changes of a command of the present entry, if changes are wanted.
    pub(crate) fn add_changes(&self, writer: u64, changes: &[Changed]) {
        if !changes.is_empty() && self.state.lock().changes.whole_after.is_some() {
            self.add([HistoryRecord::Changes(writer, changes.to_vec())]);
        }
    }

    /// Marks the present entry as executed. `last_commit` is the newest move so far.
    pub(crate) fn finish(&self, last_commit: u64) {
        let state = &mut *self.state.lock();
        let has_records = state
            .records
            .back()
            .is_some_and(|it| it.index == state.begun);
        if has_records || state.executed < state.awaited {
            self.news.send_replace(());
        }
        (state.executed, state.last_commit) = (state.begun, last_commit);
    }

    /// Keeps the records that a node asks for, from the next entry on. Returns the last entry that may lack them.
    pub fn want(&self, retention: RetentionOptions) -> LogIndex {
        let (now, state) = (Instant::now(), &mut *self.state.lock());
        for (is_wanted, kind) in [
            (retention.events, &mut state.events),
            (retention.changes, &mut state.changes),
        ] {
            if is_wanted {
                kind.want(state.begun, now);
            }
        }
        state.begun
    }

    /// Waits until the entry at `index` is executed.
    pub async fn until_executed(&self, index: LogIndex) {
        self.until(|state| {
            state.awaited = state.awaited.max(index);
            state.executed >= index
        })
        .await;
    }

    /// Waits until an executed entry later than `after` has records.
    pub async fn until_new_records(&self, after: LogIndex) {
        self.until(|state| {
            let first = state.records.partition_point(|it| it.index <= after);
            state
                .records
                .get(first)
                .is_some_and(|it| it.index <= state.executed)
        })
        .await;
    }

    async fn until(&self, is_ready: impl Fn(&mut EventHistoryState) -> bool) {
        let mut news = self.news.subscribe();
        while !is_ready(&mut self.state.lock()) {
            // Cannot fail: `self` owns the sender.
            let _ = news.changed().await;
        }
    }

    /// Returns the records of whole entries later than `after`. With `skips` it returns none, and reports messages and changes as missing.
    pub fn read(&self, after: LogIndex, skips: bool) -> HistoryPage {
        let state = self.state.lock();
        let mut reading = HistoryPage {
            records: Vec::new(),
            up_to: state.executed,
            last_commit: state.last_commit,
            has_had_slots: state.last_commit > 0,
            messages_after: state.messages_after,
            events_after: state.events.whole_after.unwrap_or(state.executed),
            changes_after: state.changes.whole_after.unwrap_or(state.executed),
        };
        if skips {
            (reading.messages_after, reading.changes_after) = (state.executed, state.executed);
            return reading;
        }
        let (first, mut bytes) = (state.records.partition_point(|it| it.index <= after), 0);
        for dated in state
            .records
            .range(first..)
            .take_while(|it| it.index <= state.executed)
        {
            if let Some(&(last, _)) = reading.records.last()
                && bytes > READING_BYTES
                && last < dated.index
            {
                (reading.up_to, reading.last_commit) = (last, 0);
                break;
            }
            bytes += dated.record.bytes();
            reading.records.push((dated.index, dated.record.clone()));
        }
        reading
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::notify::pubsub::Space;

    const CHANGES: RetentionOptions = RetentionOptions {
        events: false,
        changes: true,
    };

    fn message(bytes: usize) -> HistoryRecord {
        HistoryRecord::Event(RegionEvent::Message {
            space: Space::Channels,
            channel: Box::default(),
            text: vec![0; bytes].into(),
        })
    }

    fn execute(
        history: &EventHistory,
        index: u64,
        records: impl IntoIterator<Item = HistoryRecord>,
    ) {
        history.begin(LogIndex(index), false);
        history.add(records);
        history.finish(1);
    }

    fn indexes(reading: &HistoryPage) -> Vec<u64> {
        reading
            .records
            .iter()
            .map(|(index, _)| index.get())
            .collect()
    }

    #[test]
    fn history_is_read_in_whole_entries() {
        let history = EventHistory::default();
        execute(&history, 1, [message(READING_BYTES), message(1)]);
        execute(&history, 2, [message(1)]);
        history.begin(LogIndex(3), false);
        history.add([message(1)]);
        let first = history.read(LogIndex(0), false);
        assert_eq!((indexes(&first), first.up_to), (vec![1, 1], LogIndex(1)));
        assert!(
            first.has_had_slots && first.last_commit == 0,
            "the move may be behind it"
        );
        let second = history.read(first.up_to, false);
        assert_eq!((indexes(&second), second.up_to), (vec![2], LogIndex(2)));
    }

    #[test]
    fn a_retention_request_does_not_cover_the_entry_under_way() {
        let history = EventHistory::default();
        assert!(!history.begin(LogIndex(5), false).changes);
        assert_eq!(history.want(CHANGES), LogIndex(5));
        history.finish(0);
        assert!(history.begin(LogIndex(6), false).changes);
        history.finish(0);
        assert_eq!(history.read(LogIndex(0), false).changes_after, LogIndex(5));
    }

    #[test]
    fn dropped_records_leave_a_gap_only_for_their_own_kind() {
        let history = EventHistory::default();
        history.want(CHANGES);
        let large = Changed::Key(vec![0; MOST_BYTES / 2].into());
        execute(&history, 1, [HistoryRecord::Changes(0, vec![large])]);
        execute(&history, 2, [message(MOST_BYTES / 2)]);
        let reading = history.read(LogIndex(0), false);
        assert_eq!(indexes(&reading), [2]);
        assert_eq!(
            (reading.messages_after, reading.changes_after),
            (LogIndex(0), LogIndex(1))
        );
    }
}
