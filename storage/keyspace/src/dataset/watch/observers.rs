//! The lists of what entries have changed. Each is recorded only while somebody wants it.
//!
//! - [`KeyEvent`]s are for keyspace notifications, and follow Redis's rules.
//! - [`Changed`] is for client-side caching. It lists every change of a value or an expiry, and nothing else.
//! - [`Touches`] are for blocked clients. They list everything that can end a wait, including expiry and changes of a stream's groups.
//!
//! The lists are local to this node, and no entry's result depends on them.

use storage::ids::DbIndex;
use storage::shard::Slots;

use super::KeyFingerprint;

/// The most keys that are listed between two polls. Beyond that, all keys count as touched.
const MOST_KEYS: usize = 1 << 16;

/// The keys touched since the last poll.
#[derive(Debug, PartialEq, Eq)]
pub enum Touches {
    /// These keys. A key may be listed several times.
    Keys(Vec<KeyFingerprint>),
    /// Any key.
    All,
}

impl Default for Touches {
    fn default() -> Self {
        Self::Keys(Vec::new())
    }
}

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed {
    /// A key, which a command has written or deleted.
    Key(Box<[u8]>),
    /// A key that has expired, or a hash with expired fields.
    Expired(Box<[u8]>),
    /// All keys of a database.
    All,
    /// All keys of these slots: they have moved to another Region, where they may change.
    Slots(Slots),
}

/// Something that happened to a key, for keyspace notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// The event's name, as in Redis: `set`, `del`, `expired`, …
    pub kind: &'static str,
    /// The logical database.
    pub db: DbIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// The hash fields that the event concerns, if [`Observers::record_fields`] is on.
    pub fields: Vec<Vec<u8>>,
}

/// The lists that are recorded.
#[derive(Default)]
pub struct Observers {
    events: Option<Vec<KeyEvent>>,
    records_fields: bool,
    changes: Option<Vec<Changed>>,
    touches: Option<Touches>,
}

impl Observers {
    /// Whether events of hashes name their fields.
    pub(crate) fn records_fields(&self) -> bool {
        self.records_fields
    }

    /// Turns the recording of key events on or off. [`Self::take_events`] returns them.
    #[inline]
    pub fn record_events(&mut self, enabled: bool) {
        if enabled != self.records_events() {
            self.events = enabled.then(Vec::new);
        }
    }

    /// Sets whether events of hashes name their fields.
    #[inline]
    pub fn record_fields(&mut self, enabled: bool) {
        self.records_fields = enabled;
    }

    /// Whether key events are recorded.
    #[inline]
    pub fn records_events(&self) -> bool {
        self.events.is_some()
    }

    /// The events since the last call, in order.
    pub fn take_events(&mut self) -> Vec<KeyEvent> {
        self.events.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Records an event, if events are recorded.
    #[inline]
    pub(crate) fn note_event(&mut self, kind: &'static str, db: DbIndex, key: &[u8]) {
        if let Some(events) = &mut self.events
            && !db.is_staging()
        {
            let (key, fields) = (key.into(), Vec::new());
            events.push(KeyEvent {
                kind,
                db,
                key,
                fields,
            });
        }
    }

    /// Gives the event that was just noted in `db` its fields, if they are recorded.
    #[inline]
    pub(crate) fn name_fields(&mut self, db: DbIndex, fields: impl IntoIterator<Item = Vec<u8>>) {
        if self.records_fields
            && !db.is_staging()
            && let Some(event) = self.events.as_mut().and_then(|events| events.last_mut())
        {
            event.fields.extend(fields);
        }
    }

    /// The recorded events. `None` unless [`Self::record_events`] is on.
    pub fn events(&mut self) -> Option<&mut Vec<KeyEvent>> {
        self.events.as_mut()
    }

    /// Takes the changes since the last call, in order. Empty unless [`Self::record_changes`] is on.
    pub fn take_changes(&mut self) -> Vec<Changed> {
        let changes = self.changes.as_mut();
        changes.map(std::mem::take).unwrap_or_default()
    }

    /// Turns the recording of changes on or off. [`Self::take_changes`] returns them.
    #[inline]
    pub fn record_changes(&mut self, enabled: bool) {
        if enabled != self.records_changes() {
            self.changes = enabled.then(Vec::new);
        }
    }

    /// Whether changes are recorded.
    #[inline]
    pub fn records_changes(&self) -> bool {
        self.changes.is_some()
    }

    #[inline]
    pub(crate) fn note_changed(&mut self, changed: impl FnOnce() -> Changed) {
        if let Some(changes) = &mut self.changes {
            changes.push(changed());
        }
    }

    /// Turns the recording of touched keys on or off.
    #[inline]
    pub fn record_touches(&mut self, enabled: bool) {
        self.touches = enabled.then(Touches::default);
    }

    /// Takes the keys touched since the last call.
    pub fn take_touches(&mut self) -> Touches {
        let touches = self.touches.as_mut();
        touches.map(std::mem::take).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn note_touch(&mut self, key: KeyFingerprint) {
        match &mut self.touches {
            Some(Touches::Keys(keys)) if keys.len() == MOST_KEYS => self.note_touch_of_all(),
            Some(Touches::Keys(keys)) if keys.last() != Some(&key) => keys.push(key),
            _ => {}
        }
    }

    pub(crate) fn note_touch_of_all(&mut self) {
        if let Some(touches) = &mut self.touches {
            *touches = Touches::All;
        }
    }
}
