//! The keys that entries have touched, for blocked clients.
//!
//! Unlike [`super`] and [`super::changed`], this lists everything that can end a wait, including expiry and changes of a stream's groups.
//! The list is local to this node, and no entry's result depends on it.

use super::KeyFingerprint;
use crate::dataset::Dataset;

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

impl Dataset {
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
