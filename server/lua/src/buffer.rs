//! A string that grows in Lua's memory, so that a Lua error leaves nothing behind.

use crate::api::Stack;
use std::ffi::c_int;
use std::mem::MaybeUninit;

/// Strings up to this size stay on the Rust stack. It is small because 200 calls may be nested.
const SHORT: usize = 256;

/// Bytes that become a Lua string.
///
/// The buffer occupies the next free stack slot when it is created. The finished string appears in that slot.
pub(crate) struct Buffer {
    lua: Stack,
    slot: c_int,
    /// In Lua's memory, held by the slot; null while the bytes fit into `short`.
    long: *mut u8,
    capacity: usize,
    len: usize,
    short: [MaybeUninit<u8>; SHORT],
}

impl Buffer {
    pub(crate) fn new(lua: Stack) -> Self {
        lua.push_nil();
        Buffer {
            lua,
            slot: lua.top(),
            long: std::ptr::null_mut(),
            capacity: SHORT,
            len: 0,
            short: [MaybeUninit::uninit(); SHORT],
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    fn start(&mut self) -> *mut u8 {
        if self.long.is_null() {
            self.short.as_mut_ptr().cast()
        } else {
            self.long
        }
    }

    /// Makes room for `more` bytes. Copying the contents costs fuel.
    #[cold]
    fn grow(&mut self, more: usize) {
        self.lua.use_fuel_for_bytes(self.len);
        let capacity = (self.len + more).next_power_of_two();
        let long = self.lua.push_bytes(capacity);
        // SAFETY: both have room for `len` bytes, and the old ones are held until `replace`.
        unsafe { std::ptr::copy_nonoverlapping(self.start(), long, self.len) };
        self.lua.replace(self.slot);
        self.long = long;
        self.capacity = capacity;
    }

    #[inline]
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        if self.capacity - self.len < bytes.len() {
            self.grow(bytes.len());
        }
        // SAFETY: there is room, and `bytes` cannot point into this buffer, which is never shared.
        unsafe {
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), self.start().add(self.len), bytes.len())
        };
        self.len += bytes.len();
    }

    /// Reserves room for `more` bytes, to avoid repeated copying.
    pub(crate) fn reserve(&mut self, more: usize) {
        if self.capacity - self.len < more {
            self.grow(more);
        }
    }

    /// Repeats the contents until the buffer has `len` bytes.
    pub(crate) fn repeat(&mut self, len: usize) {
        self.lua.use_fuel_for_bytes(len);
        self.reserve(len - self.len);
        while self.len < len {
            let more = self.len.min(len - self.len);
            let start = self.start();
            // SAFETY: there is room for `len` bytes, and the two parts don't overlap.
            unsafe { std::ptr::copy_nonoverlapping(start, start.add(self.len), more) };
            self.len += more;
        }
    }

    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        let len = self.len;
        // SAFETY: `len` bytes were written.
        unsafe { std::slice::from_raw_parts_mut(self.start(), len) }
    }

    /// Leaves the string on the top of the stack, in the buffer's slot.
    pub(crate) fn push(mut self) {
        let lua = self.lua;
        let slot = self.slot;
        lua.push(self.bytes_mut());
        lua.replace(slot);
        lua.set_top(slot);
    }
}
