//! Compiled code, stored as the changes that the compiler made to an arena.

use crate::arena::{Arena, Image};
use std::sync::{Arc, Mutex, PoisonError};

/// The most images kept for other arenas. Beyond that all of them are dropped, and made again when needed.
const MAX_OTHERS: usize = 64;

/// One piece of code, compiled for several arenas. The code holds addresses, so each arena needs its own image.
pub(crate) struct Images {
    /// The address of the arena where it was compiled first, and its image.
    first: (usize, Image),
    others: Mutex<Vec<(usize, Arc<Image>)>>,
}

impl Images {
    pub(crate) fn new(arena: &Arena, image: Image) -> Self {
        Images {
            first: (arena.address(), image),
            others: Mutex::default(),
        }
    }

    /// The image for an arena, if there is one.
    #[inline]
    pub(crate) fn get(&self, arena: &Arena) -> Option<Held<'_>> {
        if self.first.0 == arena.address() {
            return Some(Held::First(&self.first.1));
        }
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        let other = others
            .iter()
            .find(|(address, _)| *address == arena.address());
        other.map(|(_, image)| Held::Other(Arc::clone(image)))
    }

    pub(crate) fn add(&self, arena: &Arena, image: Image) {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        if others.len() == MAX_OTHERS {
            others.clear();
        }
        others.push((arena.address(), Arc::new(image)));
    }

    /// In bytes, all images together.
    pub(crate) fn size(&self) -> usize {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        self.first.1.size() + others.iter().map(|(_, image)| image.size()).sum::<usize>()
    }
}

/// An image that is kept alive while it is used.
pub(crate) enum Held<'a> {
    First(&'a Image),
    Other(Arc<Image>),
}

impl std::ops::Deref for Held<'_> {
    type Target = Image;

    fn deref(&self) -> &Image {
        match self {
            Held::First(image) => image,
            Held::Other(image) => image,
        }
    }
}
