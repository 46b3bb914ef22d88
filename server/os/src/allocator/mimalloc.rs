//! mimalloc, as the program's allocator.
//!
//! The crate of that name is not used, because it passes the alignment with every allocation. mimalloc then takes a larger size class
//! whenever the right class has no free block at hand, although its blocks are aligned well enough anyway. Nearly all allocations of
//! 160 bytes with an alignment of 4 take 192 bytes that way.
//!
//! mimalloc also leaves a shrunk block in place, with up to half of it unused, although callers of `shrink_to_fit` want that half back.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{CStr, c_char, c_long, c_void};

use libmimalloc_sys::{
    mi_collect, mi_free, mi_good_size, mi_malloc, mi_malloc_aligned, mi_option_arena_purge_mult,
    mi_option_page_max_reclaim, mi_option_purge_delay, mi_option_set, mi_option_set_default,
    mi_realloc, mi_realloc_aligned, mi_stats_print_out, mi_usable_size, mi_zalloc,
    mi_zalloc_aligned,
};
use parking_lot::Mutex;

use super::{collect, large};

/// Blocks of this size and larger are aligned to it (`MI_MAX_ALIGN_SIZE`); smaller ones to 8 bytes.
const ALIGN: usize = 16;
const SMALL_ALIGN: usize = 8;

/// The time until free memory goes back to the system. With mimalloc's default of several seconds, the memory that a checkpoint frees is
/// still resident when the next one begins.
const PURGE_DELAY_MS: c_long = 10;

/// [`free_in_bulk`] treats less than this like any other memory. Returning it takes a few milliseconds.
const BULK_BYTES: usize = 16 << 20;

/// A thread that frees a block of a full page takes that page back, until it has this many of one size class.
///
/// By default there is no limit. After many evictions or expiries, the thread that applies entries would then own nearly all pages. Only the
/// owner can release a page, so a flush would block that thread for a long time, and defragmentation could not fill the holes.
const MOST_RECLAIMED_PAGES: c_long = 64;

/// The largest block of each kind of page, and the size of such a page. mimalloc aligns its pages to their size.
const PAGE_KINDS: [(usize, usize); 2] = [(10 << 10, 64 << 10), (80 << 10, 512 << 10)];

/// The size of the pages that hold blocks of this size. `None` if such a block has pages of its own.
pub(super) fn page_bytes(block_bytes: usize) -> Option<usize> {
    let kind = PAGE_KINDS.iter().find(|(most, _)| block_bytes <= *most);
    kind.map(|(_, page_bytes)| *page_bytes)
}

/// The size of the block that a request for `bytes` gets.
#[expect(unsafe_code, reason = "mimalloc has no other way")]
pub(super) fn good_size(bytes: usize) -> usize {
    // SAFETY: only calculates.
    unsafe { mi_good_size(bytes) }
}

/// The allocator, to be named as the program's `global_allocator`.
pub struct Mimalloc;

/// True if each block of the size is aligned well enough.
const fn is_aligned(size: usize, align: usize) -> bool {
    align <= SMALL_ALIGN || (align <= ALIGN && size >= ALIGN)
}

/// Whether [`large`] handles such a block.
const fn is_large(size: usize, align: usize) -> bool {
    size >= large::MIN_BYTES && align <= large::PAGE
}

#[expect(unsafe_code, reason = "an allocator cannot be had without")]
// SAFETY: mimalloc's functions behave like their namesakes in C. Each block has the requested alignment, either by `is_aligned` or by an
// aligned allocation. The same functions may free and resize all of these blocks.
unsafe impl GlobalAlloc for Mimalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        if is_large(size, align) {
            return large::map(size);
        }
        // SAFETY: any size and any power of two will do.
        let block = unsafe {
            if is_aligned(size, align) {
                mi_malloc(size)
            } else {
                mi_malloc_aligned(size, align)
            }
        };
        block.cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        if is_large(size, align) {
            return large::map(size);
        }
        // SAFETY: as above.
        let block = unsafe {
            if is_aligned(size, align) {
                mi_zalloc(size)
            } else {
                mi_zalloc_aligned(size, align)
            }
        };
        block.cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller got it from this allocator, with this layout.
        unsafe {
            if is_large(layout.size(), layout.align()) {
                return large::unmap(block, layout.size());
            }
            mi_free(block.cast());
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let align = layout.align();
        // SAFETY: the caller got the block, which has the layout's size, from this allocator.
        unsafe {
            if is_large(layout.size().max(size), align) {
                return resize_large(block, layout, size);
            }
            if size < layout.size() && mi_good_size(size) < mi_usable_size(block.cast::<c_void>()) {
                return move_to_new(block, layout, size);
            }
            let block = block.cast::<c_void>();
            let moved = if is_aligned(size, align) {
                mi_realloc(block, size)
            } else {
                mi_realloc_aligned(block, size, align)
            };
            moved.cast()
        }
    }
}

/// Resizes a block that is large, or becomes so.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
#[expect(unsafe_code, reason = "an allocator cannot be had without")]
#[cold]
unsafe fn resize_large(block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
    // SAFETY: as for the caller.
    unsafe {
        match layout.size().min(size) >= large::MIN_BYTES {
            true => large::remap(block, layout.size(), size),
            false => move_to_new(block, layout, size),
        }
    }
}

/// Copies a block, or its beginning, to a block of another size. Without memory it returns null, and the block stays unchanged.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
#[expect(unsafe_code, reason = "an allocator cannot be had without")]
#[cold]
unsafe fn move_to_new(block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
    // SAFETY: the caller vouches for the new layout; both blocks have the bytes that are copied, and the old one is not used any more.
    unsafe {
        let new = Mimalloc.alloc(Layout::from_size_align_unchecked(size, layout.align()));
        if !new.is_null() {
            std::ptr::copy_nonoverlapping(block, new, size.min(layout.size()));
            Mimalloc.dealloc(block, layout);
        }
        new
    }
}

/// Sets mimalloc up, and installs the collection function for [`super::ask_all`]. Call it before any thread is spawned.
#[expect(
    unsafe_code,
    reason = "the only way to set an option that is not in the environment"
)]
pub fn set_up() {
    // SAFETY: sets integers of mimalloc; there is no other thread yet.
    unsafe {
        mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS);
        // By default, the delay is multiplied by 4.
        mi_option_set_default(mi_option_arena_purge_mult, 1);
        mi_option_set_default(mi_option_page_max_reclaim, MOST_RECLAIMED_PAGES);
    }
    collect::install(recheck);
}

/// mimalloc's own table of statistics.
#[expect(unsafe_code, reason = "mimalloc has no other way")]
pub fn statistics() -> Vec<u8> {
    unsafe extern "C" fn append(part: *const c_char, text: *mut c_void) {
        // SAFETY: mimalloc passes a C string, and the pointer that it was given below.
        unsafe { (*text.cast::<Vec<u8>>()).extend(CStr::from_ptr(part).to_bytes()) };
    }
    let mut text = Vec::<u8>::new();
    // SAFETY: `append` is called on this thread, before this returns.
    unsafe { mi_stats_print_out(Some(append), (&raw mut text).cast()) };
    text
}

/// Runs `free`, which frees about `bytes`, and returns that memory to the system.
///
/// Empty pages usually wait a moment, and then any thread returns all of them. One that serves clients could be busy with that for as long
/// as `free` runs. So meanwhile each thread returns the pages that it empties, at once.
pub fn free_in_bulk(bytes: usize, free: impl FnOnce()) {
    static RUNNING: Mutex<usize> = Mutex::new(0);
    #[expect(unsafe_code, reason = "mimalloc has no other way")]
    let count = |change: isize| {
        let mut running = RUNNING.lock();
        *running = running.wrapping_add_signed(change);
        let delay_ms = if *running > 0 { 0 } else { PURGE_DELAY_MS };
        // SAFETY: stores one aligned word. Other threads read it anew for each page, and either value is valid at any time.
        unsafe { mi_option_set(mi_option_purge_delay, delay_ms) };
    };
    if bytes < BULK_BYTES {
        free();
    } else {
        count(1);
        free();
        count(-1);
    }
    collect::ask_all();
}

#[expect(unsafe_code, reason = "mimalloc has no other way")]
fn recheck() {
    // Unless it is forced, a collection keeps an empty page of each size class, and those of larger blocks take 512 KB.
    // SAFETY: looks at the calling thread's own pages, and may be called at any time.
    unsafe { mi_collect(true) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(unsafe_code, reason = "it is what is tested")]
    #[test]
    fn blocks_are_aligned_and_no_larger_than_needed() {
        // All are kept, so that pages become full and new ones are taken.
        let mut blocks = Vec::new();
        for round in 0..200 {
            for align in [1, 2, 4, 8, 16, 32, 64, 4096] {
                for size in [1, 8, 15, 16, 48, 93, 160, 1012, 5000] {
                    let layout = Layout::from_size_align(size, align).expect("it is valid");
                    // SAFETY: the size is not zero; freed below.
                    let block = unsafe { Mimalloc.alloc(layout) };
                    assert!(!block.is_null() && block.addr() % align == 0, "{layout:?}");
                    blocks.push((block, layout));
                    // SAFETY: just allocated.
                    let usable = unsafe { mi_usable_size(block.cast()) };
                    // SAFETY: only calculates.
                    let good = unsafe { mi_good_size(size) };
                    assert!(
                        !is_aligned(size, align) || usable == good,
                        "{round}: {layout:?} {usable}"
                    );
                }
            }
        }
        for (block, layout) in blocks {
            // SAFETY: allocated above, with this layout.
            unsafe { Mimalloc.dealloc(block, layout) };
        }
    }

    #[expect(unsafe_code, reason = "it is what is tested")]
    #[test]
    fn a_census_finds_new_pages_dense() {
        for size in [200, 1900, 4096, 10_000, 16_000, 64 << 10, 80_000] {
            let layout = Layout::from_size_align(size, 1).expect("it is valid");
            let count = 40 * page_bytes(size).expect("it shares pages") / size;
            // SAFETY: the size is not zero; freed below.
            let blocks = Vec::from_iter((0..count).map(|_| unsafe { Mimalloc.alloc(layout) }));
            let mut census = crate::allocator::PageCensus::default();
            blocks.iter().for_each(|it| census.add(it.addr(), size));
            let found = census.fragmentation();
            assert!(
                found.reclaimable_bytes < found.active_bytes / 10,
                "blocks of {size} bytes: {found:?}"
            );
            for block in blocks {
                // SAFETY: allocated above, with this layout.
                unsafe { Mimalloc.dealloc(block, layout) };
            }
        }
    }

    #[expect(unsafe_code, reason = "it is what is tested")]
    #[test]
    fn blocks_that_a_census_ignores_share_no_page() {
        let (_, smallest_page) = PAGE_KINDS[0];
        for size in [90_000, 200_000, 400_000] {
            assert_eq!(page_bytes(size), None);
            let layout = Layout::from_size_align(size, 1).expect("it is valid");
            // SAFETY: the size is not zero; freed below.
            let mut blocks = Vec::from_iter((0..40).map(|_| unsafe { Mimalloc.alloc(layout) }));
            blocks.sort_unstable();
            for [block, next] in blocks.array_windows() {
                let last_page = (block.addr() + size - 1) / smallest_page;
                assert!(last_page < next.addr() / smallest_page, "{size} bytes");
            }
            for block in blocks {
                // SAFETY: allocated above, with this layout.
                unsafe { Mimalloc.dealloc(block, layout) };
            }
        }
    }

    #[expect(unsafe_code, reason = "it is what is tested")]
    #[test]
    fn a_shrunk_block_moves_and_keeps_its_bytes() {
        for align in [1, 8, 64] {
            let layout = Layout::from_size_align(1200, align).expect("it is valid");
            let small = Layout::from_size_align(1012, align).expect("it is valid");
            let large = Layout::from_size_align(3000, align).expect("it is valid");
            // SAFETY: each block is allocated, used within its size, resized and freed once.
            unsafe {
                let block = Mimalloc.alloc_zeroed(layout);
                assert!((0..1200).all(|at| *block.add(at) == 0));
                (0..1200).for_each(|at| *block.add(at) = at as u8);
                let block = Mimalloc.realloc(block, layout, 1012);
                assert_eq!(block.addr() % align, 0);
                assert!(align > ALIGN || mi_usable_size(block.cast()) == mi_good_size(1012));
                assert!((0..1012).all(|at| *block.add(at) == at as u8));
                let block = Mimalloc.realloc(block, small, 3000);
                assert_eq!(block.addr() % align, 0);
                assert!((0..1012).all(|at| *block.add(at) == at as u8));
                Mimalloc.dealloc(block, large);
            }
        }
    }

    #[expect(unsafe_code, reason = "it is what is tested")]
    #[test]
    fn large_blocks_keep_their_bytes_however_they_are_resized() {
        const MB: usize = 1 << 20;
        let sizes = [
            MB,
            8 * MB,
            8 * MB + 1,
            30 * MB + 5,
            11 * MB,
            64 * MB,
            8 * MB - 1,
            9 * MB,
        ];
        let marked = |size: usize| (0..size).step_by(100_003);
        for align in [1, 64, 4096] {
            let layout = |size| Layout::from_size_align(size, align).expect("it is valid");
            // SAFETY: the block is used within its size, has the given layout, and is freed once.
            unsafe {
                let mut block = Mimalloc.alloc_zeroed(layout(sizes[0]));
                for pair in sizes.windows(2) {
                    let (old, new) = (pair[0], pair[1]);
                    marked(old).for_each(|at| *block.add(at) = at as u8);
                    block = Mimalloc.realloc(block, layout(old), new);
                    assert_eq!(block.addr() % align, 0);
                    assert!(marked(old.min(new)).all(|at| *block.add(at) == at as u8));
                    *block.add(new - 1) = 1;
                }
                Mimalloc.dealloc(block, layout(sizes[sizes.len() - 1]));
                let block = Mimalloc.alloc_zeroed(layout(9 * MB));
                assert!((0..9 * MB).all(|at| *block.add(at) == 0));
                Mimalloc.dealloc(block, layout(9 * MB));
            }
        }
    }
}
