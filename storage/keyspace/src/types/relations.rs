//! What ties a paged value to the rest of the key space.
//!
//! Its *labels* are pairs of a name and a value, by which queries find its key. Its *links* are the names of other keys of its type and
//! database, which commands on it may use. Both are in its header.

use storage::Result;

use super::codec::Sink;
use super::paged::{Format, Pages, PagesMut};
use super::{Kind, ModuleType};

/// Takes the name and the value of a label.
pub type LabelSink<'a> = dyn FnMut(&[u8], &[u8]) + 'a;

/// The labels and links of a type.
pub struct Relations {
    /// The type.
    pub kind: Kind,
    /// The encoded labels in a header; empty if there are none. Each write calls it.
    pub labels: fn(&[u8]) -> &[u8],
    /// Visits encoded labels.
    pub each_label: fn(&[u8], &mut LabelSink<'_>),
    /// The links in a header.
    pub links: fn(&[u8]) -> Vec<Vec<u8>>,
    /// By how many bytes a link in a header may grow.
    pub link_room: fn(&[u8]) -> usize,
    /// Turns the links to a key into links to its new name.
    pub relink: fn(&mut PagesMut<'_>, from: &[u8], to: &[u8]),
    /// Removes all links.
    pub unlink: fn(&mut PagesMut<'_>),
    /// From this version of the RDB encoding on, Redis's DUMP leaves the links out.
    pub unlinked_dumps_since: u64,
    /// [`Format::write`] for a value whose key is known.
    pub write: WriteFn,
}

type WriteFn = fn(Pages<'_>, key: &[u8], with_links: bool, &mut dyn Sink) -> Result<u16>;

impl Relations {
    /// `None` if values of this type have neither labels nor links.
    #[inline]
    pub fn of(kind: Kind) -> Option<&'static Self> {
        let format = kind.is_paged().then(|| Format::of(kind))??;
        format.relations.as_ref()
    }

    /// The type of this RDB encoding, if RESTORE drops its links.
    pub fn unlinked_by_restore(id: ModuleType) -> Option<&'static Self> {
        let mut all = Kind::ALL.into_iter().filter_map(Self::of);
        all.find(|it| {
            id.version() < it.unlinked_dumps_since && it.kind.module_types().contains(&id)
        })
    }
}
