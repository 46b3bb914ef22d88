//! The two sites of `--standby`: which node joins next, and when the primary site counts as lost.

use std::ops::Range;

/// The site of the initial members, and that of the nodes that join them.
const NAMES: [&str; 2] = ["east", "west"];

/// The name of the site of the node at this index.
pub(super) fn name(at: usize, per_site: usize) -> &'static str {
    NAMES[at / per_site]
}

pub(super) struct Sites {
    per_site: usize,
    /// The indexes of the nodes that have yet to join with an empty directory. They join one by one, so that their ids are known.
    joining: Range<usize>,
    last_id: usize,
    /// The first index of the site that has led last.
    primary: usize,
    is_lost: bool,
}

impl Sites {
    pub(super) fn new(per_site: usize) -> Self {
        Self {
            per_site,
            joining: per_site..2 * per_site,
            last_id: per_site,
            primary: 0,
            is_lost: false,
        }
    }

    pub(super) fn primary(&self) -> Range<usize> {
        self.primary..self.primary + self.per_site
    }

    /// The index of a node of the standby site.
    pub(super) fn standby(&self) -> usize {
        self.per_site - self.primary
    }

    /// Whether the node at this index stays down, because it needs a new directory or its site is lost.
    pub(super) fn holds_back(&self, at: usize) -> bool {
        self.joining.contains(&at) || (self.is_lost && self.primary().contains(&at))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.joining.is_empty() && !self.is_lost
    }

    /// Notes that all nodes of the primary site are down. Returns whether that is news.
    pub(super) fn lose_primary(&mut self) -> bool {
        !std::mem::replace(&mut self.is_lost, true)
    }

    /// Notes that the node at this index leads. After a promotion, the lost site joins again.
    pub(super) fn note_leader(&mut self, at: usize) {
        if !self.primary().contains(&at) {
            if std::mem::take(&mut self.is_lost) {
                self.joining = self.primary();
            }
            self.primary = self.standby();
        }
    }

    /// The index and the id of the next node to join.
    pub(super) fn next_to_join(&mut self) -> Option<(usize, usize)> {
        let at = self.joining.next()?;
        self.last_id += 1;
        Some((at, self.last_id))
    }
}
