//! Writes of paged values. A cold one stays on disk.

use storage::Result;

use super::Txn;
use super::collections::wrong_type;
use super::transfer::{Outline, TransferDestination};
use crate::dataset::cold::part::{ColdPages, KeyNeed};
use crate::dataset::format::position::Position;
use crate::dataset::memory::collection::IsCollected;
use crate::dataset::object::is_expired;
use crate::types::paged::{PagedAs, PagesMut};
use crate::types::{Edit, Kind, Large};

type Change<'c> = &'c mut dyn FnMut(&mut PagesMut<'_>);

impl Txn<'_> {
    /// Changes the paged value at `key`; an empty one if there is none. Returns `None` if the key has another type.
    ///
    /// This counts as a use of the key, and clears the focus. The expiry stays.
    #[inline]
    pub fn edit_pages<R>(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: impl FnOnce(&mut PagesMut<'_>) -> R,
    ) -> Result<Option<R>> {
        let (mut change, mut result) = (Some(change), None);
        self.change_pages(key, kind, &mut |pages| {
            result = change.take().map(|change| change(pages));
        })?;
        Ok(result)
    }

    fn change_pages(&mut self, key: &[u8], kind: Kind, change: Change<'_>) -> Result<()> {
        self.unfocus();
        match kind.code() {
            9 => self.change_pages_as::<9>(key, kind, change),
            10 => self.change_pages_as::<10>(key, kind, change),
            11 => self.change_pages_as::<11>(key, kind, change),
            12 => self.change_pages_as::<12>(key, kind, change),
            13 => self.change_pages_as::<13>(key, kind, change),
            14 => self.change_pages_as::<14>(key, kind, change),
            15 => self.change_pages_as::<15>(key, kind, change),
            _ => Err(wrong_type(key)),
        }?;
        self.unfocus();
        Ok(())
    }

    /// Whether the key is in memory with this type, has not expired, and is in no read snapshot.
    fn is_ready_to_edit(&self, at: Position, key: &[u8], kind: Kind) -> bool {
        let entry = self.dataset.database(self.physical).find(at, key);
        entry.is_some_and(|it| it.kind() == kind && !is_expired(it.expire_at_ms(), self.expiry_ms))
            && !self.dataset.has_read_snapshots()
    }

    fn change_pages_as<const CODE: u8>(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: Change<'_>,
    ) -> Result<()>
    where
        PagedAs<CODE>: IsCollected,
    {
        let at = self.position(key);
        let change_whole = |value: &mut PagedAs<CODE>, edit: &mut Edit<'_>| {
            let mut pages = value.0.pages_mut_saving(edit.former());
            change(&mut pages);
            if pages.is_changed() {
                edit.changed();
            }
        };
        if self.is_ready_to_edit(at, key, kind) {
            self.note_use(at, key);
            return self.edit_present(self.physical, at, key, change_whole);
        }
        self.focus([KeyNeed::new(key, [])]);
        if self.lookup(key)?.is_some_and(|it| it.kind() != kind) {
            return Ok(());
        }
        let Some(mut part) = self.part_to_edit(at, key)? else {
            return self.edit_whole(at, key, change_whole);
        };
        // The change reads through the write set, so its records go there only afterwards.
        let disk = ColdPages::new(self.dataset, key, part.place, &part.stored);
        let value = part.object.paged().ok_or_else(|| wrong_type(key))?;
        let mut changed = value.clone();
        let mut pages = changed.pages_mut_above(Some(&disk));
        change(&mut pages);
        if !pages.is_changed() {
            return Ok(());
        }
        let (db, discards) = (self.physical, disk.into_discards());
        // The discards come first, because the command may have written pages in their ranges.
        if !discards.is_empty() && !changed.header().is_empty() {
            let rest = Outline {
                size: changed.size(),
                ..Outline::of_record(&part.stored, db, at.slot)?
            };
            let to = TransferDestination { db, at, key };
            part.place = self.discard(to, &rest, part.stored.size(), discards)?;
        }
        self.edit_part(at, key, part, |value: &mut PagedAs<CODE>, edit| {
            *value.0 = changed;
            edit.changed();
        })
    }
}
