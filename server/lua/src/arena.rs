//! Memory for one Lua state, at an address whose lower 32 bits are 0.
//!
//! Lua orders tables and functions by the lower 32 bits of their addresses, so `pairs` has the same order in every process. An [`Image`] is
//! a saved copy of the arena's contents, and is restored before each run. So a script sees nothing that an earlier script left, and there
//! is nothing to free.

use crate::call::Call;
use crate::ffi;
use std::ffi::c_void;
use std::ops::Range;
use std::ptr::{NonNull, null_mut};

/// The most memory for a script, unless its host allows less. Beyond it, every replica raises Lua's error `not enough memory`.
const LIMIT: usize = 256 << 20;

/// A run that used more than this gives the rest back to the system.
const KEPT: usize = 4 << 20;

/// With this alignment, the lower 32 bits of an address are its offset in the arena.
const ALIGNMENT: usize = 4 << 30;

/// Images record changes in lines of this size.
const LINE: usize = 64;

/// The memory itself. It begins with a [`Header`].
pub(crate) struct Arena(NonNull<u8>);

// SAFETY: the memory belongs to this value alone, and to no thread.
unsafe impl Send for Arena {}

/// Saved chunks of an arena's content.
pub(crate) struct Image {
    /// The chunks, with their offsets.
    chunks: Vec<(usize, Vec<u8>)>,
    /// Whether the image changes parts of an empty state beyond those that every script changes.
    pub(crate) is_spread: bool,
}

/// The allocator's own state. It lies in the arena, so that it is restored with the rest.
#[repr(C)]
struct Header {
    /// The context of the run, for the functions that Lua calls.
    context: *mut c_void,
    /// The host allows this many bytes less than [`LIMIT`].
    withheld: usize,
    /// The end of the memory that has ever been allocated.
    end: usize,
    /// For each size class, the offset of the first free block, or 0. Each free block begins with the offset of the next.
    free: [usize; 64],
}

const HEADER_SIZE: usize = size_of::<Header>().next_multiple_of(LINE);

// Addresses decide the order of `pairs`, so the first block must stay where it is.
const _: () = assert!(HEADER_SIZE == 576);

/// Where an arena has its header.
pub(crate) const HEADER: Range<usize> = 0..HEADER_SIZE;

impl Arena {
    /// # Panics
    ///
    /// If the address space is exhausted.
    pub(crate) fn new() -> Self {
        let reserved = 2 * ALIGNMENT;
        // SAFETY: only reserves addresses, unmaps the unneeded ones, and makes the others accessible.
        unsafe {
            let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
            let space = libc::mmap(null_mut(), reserved, libc::PROT_NONE, flags, -1, 0);
            assert_ne!(
                space,
                libc::MAP_FAILED,
                "no addresses are left for a Lua state"
            );
            let space = space.cast::<u8>();
            let before = space.addr().next_multiple_of(ALIGNMENT) - space.addr();
            let start = space.add(before);
            if before > 0 {
                libc::munmap(space.cast(), before);
            }
            libc::munmap(start.add(LIMIT).cast(), reserved - before - LIMIT);
            let opened = libc::mprotect(start.cast(), LIMIT, libc::PROT_READ | libc::PROT_WRITE);
            assert_eq!(opened, 0, "no memory is left for a Lua state");
            (*start.cast::<Header>()).end = HEADER_SIZE;
            Arena(NonNull::new_unchecked(start))
        }
    }

    pub(crate) fn as_ptr(&self) -> *mut c_void {
        self.0.as_ptr().cast()
    }

    /// The arena's address. An image fits only an arena at the same address.
    pub(crate) fn address(&self) -> usize {
        self.0.addr().get()
    }

    fn header(&self) -> *mut Header {
        self.0.as_ptr().cast()
    }

    pub(crate) fn set_context(&mut self, context: *mut c_void, max_bytes: usize) {
        // SAFETY: the header is always there.
        let header = unsafe { &mut *self.header() };
        (header.context, header.withheld) = (context, LIMIT.saturating_sub(max_bytes));
    }

    pub(crate) fn content(&self) -> &[u8] {
        // SAFETY: all memory before `end` has been allocated.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr(), (*self.header()).end) }
    }

    /// Whether the arena holds exactly what it held when `image` was made.
    pub(crate) fn is_at(&self, image: &Image) -> bool {
        self.content() == image.chunks[0].1
    }

    /// Forgets the free blocks. Each begins with the offset of the next one, which a script would overwrite.
    pub(crate) fn forget_free_blocks(&mut self) {
        // SAFETY: the header is always there.
        unsafe { (*self.header()).free = [0; 64] }
    }

    pub(crate) fn image(&self) -> Image {
        Image::new(vec![(0, self.content().to_vec())])
    }

    /// Returns the parts of `image` that lie in one of `places`. `image` must cover the whole arena.
    pub(crate) fn parts(&self, image: &Image, places: &[Range<usize>]) -> Image {
        let whole = &image.chunks[0].1;
        let mut lines: Vec<bool> = vec![false; whole.len().div_ceil(LINE)];
        for place in places {
            let end = place.end.div_ceil(LINE).min(lines.len());
            lines[place.start / LINE..end].fill(true);
        }
        Image::of_lines(whole, |line, _| lines[line])
    }

    /// Returns the lines of the arena that differ from `image`, which must cover the whole arena.
    pub(crate) fn changes(&self, image: &Image) -> Image {
        let old = &image.chunks[0].1;
        Image::of_lines(self.content(), |line, content| {
            old.get(line * LINE..line * LINE + content.len()) != Some(content)
        })
    }

    /// Copies `image` into the arena.
    pub(crate) fn restore(&mut self, image: &Image) {
        for (at, chunk) in &image.chunks {
            // SAFETY: images are made from arenas of this size.
            unsafe {
                std::ptr::copy_nonoverlapping(
                    chunk.as_ptr(),
                    self.0.as_ptr().add(*at),
                    chunk.len(),
                );
            }
        }
    }

    /// Gives memory back to the system after a large run. Its contents are not needed any more.
    pub(crate) fn trim(&mut self) {
        let end = self.content().len();
        if end > KEPT {
            // SAFETY: these pages lie in the arena, and images are smaller or restored before the next use.
            unsafe {
                libc::madvise(
                    self.0.as_ptr().add(KEPT).cast(),
                    end - KEPT,
                    libc::MADV_DONTNEED,
                );
            }
        }
    }
}

impl Drop for Arena {
    fn drop(&mut self) {
        // SAFETY: nothing refers to the memory any more.
        unsafe { libc::munmap(self.as_ptr(), LIMIT) };
    }
}

impl Image {
    fn new(mut chunks: Vec<(usize, Vec<u8>)>) -> Self {
        chunks.shrink_to_fit();
        for (_, chunk) in &mut chunks {
            chunk.shrink_to_fit();
        }
        Image {
            chunks,
            is_spread: false,
        }
    }

    /// The lines of `content` that are `chosen` by their number and content.
    fn of_lines(content: &[u8], chosen: impl Fn(usize, &[u8]) -> bool) -> Self {
        let mut chunks: Vec<(usize, Vec<u8>)> = Vec::new();
        for (number, line) in content.chunks(LINE).enumerate() {
            if !chosen(number, line) {
                continue;
            }
            match chunks.last_mut() {
                Some((start, chunk)) if *start + chunk.len() == number * LINE => chunk.extend(line),
                _ => chunks.push((number * LINE, line.to_vec())),
            }
        }
        Image::new(chunks)
    }

    /// The ranges of the chunks that begin before `end`.
    pub(crate) fn places_before(&self, end: usize) -> impl Iterator<Item = Range<usize>> {
        let places = self.chunks.iter().map(|(at, chunk)| *at..at + chunk.len());
        places
            .filter(move |place| place.start < end)
            .map(move |place| place.start..place.end.min(end))
    }

    /// Whether `parts` covers everything that this image has in the first `end` bytes.
    pub(crate) fn is_within(&self, parts: &Image, end: usize) -> bool {
        self.places_before(end).all(|place| {
            let holds = |(start, part): &(usize, Vec<u8>)| {
                *start <= place.start && place.end <= start + part.len()
            };
            parts.chunks.iter().any(holds)
        })
    }

    /// The memory that it takes in the cache, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        /// Its entries in the cache, and its own allocations.
        const OWN_BYTES: usize = 192;
        OWN_BYTES + size_of_val(&self.chunks[..]) + self.size()
    }

    /// In bytes.
    pub(crate) fn size(&self) -> usize {
        self.chunks.iter().map(|(_, chunk)| chunk.len()).sum()
    }
}

/// The context of the arena at `arena`.
///
/// # Safety
///
/// `arena` must come from [`Arena::as_ptr`].
pub(crate) unsafe fn context(arena: *mut c_void) -> *mut c_void {
    // SAFETY: as promised by the caller.
    unsafe { (*arena.cast::<Header>()).context }
}

/// The list of free blocks for a size, and the size of its blocks: multiples of 16 up to 512, then powers of two.
fn class(size: usize) -> (usize, usize) {
    if size <= 512 {
        (size.div_ceil(16), size.next_multiple_of(16))
    } else {
        let size = size.next_power_of_two();
        (size.trailing_zeros() as usize + 24, size)
    }
}

/// The size of the block for an allocation of `size` bytes.
pub(crate) fn block_size(size: usize) -> usize {
    class(size).1
}

/// Fails an allocation, and tells the host of the running script.
///
/// # Safety
///
/// The header's context must be null, or the running [`Call`].
#[cold]
unsafe fn refuse(header: &Header) -> *mut c_void {
    // SAFETY: as promised by the caller. The host is idle, because it never allocates in the arena.
    if let Some(call) = unsafe { header.context.cast::<Call<'_>>().as_mut() } {
        call.host.note_limit(
            "ERR not enough memory: the values of a script may take command-max-memory, and at most 256 MB",
        );
    }
    null_mut()
}

/// Lua's allocator. Large blocks cost fuel, because clearing and copying them takes time.
///
/// # Safety
///
/// Only Lua may call it: with the pointer from [`Arena::as_ptr`], and with blocks and sizes from this allocator.
pub(crate) unsafe extern "C-unwind" fn allocate(
    arena: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    let start = arena.cast::<u8>();
    // SAFETY: all offsets are those of blocks in the arena, whose header is used by one thread at a time.
    unsafe {
        let header = &mut *arena.cast::<Header>();
        let mut to: *mut u8 = null_mut();
        if new > 0 {
            if new > LIMIT {
                return refuse(header);
            }
            let (list, size) = class(new);
            if !block.is_null() && class(old).1 == size {
                return block;
            }
            if header.free[list] != 0 {
                to = start.add(header.free[list]);
                header.free[list] = *to.cast();
            } else if header.end + size <= LIMIT - header.withheld {
                to = start.add(header.end);
                header.end += size;
            } else {
                return refuse(header);
            }
            ffi::script_charge_block(new);
        }
        if !block.is_null() && old > 0 {
            if new > 0 {
                std::ptr::copy_nonoverlapping(block.cast::<u8>(), to, old.min(new));
            }
            let (list, _) = class(old);
            *block.cast() = header.free[list];
            header.free[list] = block.addr() - start.addr();
        }
        to.cast()
    }
}
