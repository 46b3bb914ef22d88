//! Consecutive pages that a command removes together, as a range delete does.

use super::{PageKey, Totals};
use crate::types::Discard;

/// A shorter run is removed page by page, also from a cold value.
const MIN_DISCARDED_PAGES: usize = 32;

/// Consecutive pages of a value. The command counts them while it reads them, so that their removal need not read them again.
#[derive(Clone, Debug, Default)]
pub struct PageRun {
    /// The first and the last page.
    pub(super) ends: Option<(PageKey, PageKey)>,
    pub(super) totals: Totals,
}

impl PageRun {
    /// Adds a page of `len` bytes. It must be the page that follows the run's last one.
    pub fn push(&mut self, key: PageKey, len: usize) {
        self.totals.resize(&key, 0, len);
        match &mut self.ends {
            Some((_, last)) => *last = key,
            None => self.ends = Some((key.clone(), key)),
        }
    }

    /// Whether it has no pages.
    pub fn is_empty(&self) -> bool {
        self.ends.is_none()
    }

    /// Its records as one range. `None` if they are few.
    pub(super) fn to_discard(&self) -> Option<Discard> {
        let records = self.totals.pages;
        let (first, last) = self.ends.as_ref()?;
        (records >= MIN_DISCARDED_PAGES).then(|| Discard {
            // One more zero byte is the next possible key.
            keys: first.to_record()..[&last.to_record()[..], &[0]].concat(),
            only: None,
            records,
        })
    }
}
