//! The memory of the process: the allocator, and how freed memory is reclaimed.

mod census;
mod collect;
mod large;
mod mimalloc;
pub mod resident;

pub use census::{Fragmentation, PageCensus, SparsePages};
pub use collect::{
    POOL_KEEP_ALIVE, ask_all, ask_for_freed, collect_if_asked, collect_own, note_freed, release,
};
pub use mimalloc::{Mimalloc, free_in_bulk, set_up, statistics};
