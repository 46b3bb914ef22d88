//! A Lua state in its arena.

use crate::api::Function;
use crate::arena::{self, Arena, Image};
use crate::call::{Buffers, Call};
use crate::ffi::{self, State};
use crate::images::Images;
use crate::{Edition, Host, LogLevel, Stop, edition, globals, libraries};
use bytes::BytesMut;
use std::ffi::{c_int, c_void};
use std::ops::Range;

/// The fuel for compiling a script or loading a library. No hand-written one needs as much.
pub(crate) const FUEL_TO_LOAD: u64 = 1 << 26;

/// A Lua state. One thread uses it at a time. A [`Host`] must not use another state while it is being called.
///
/// It takes about 100 KB, and up to 256 MB while a script needs that.
//
// Before each run the arena is restored to `empty`. Most scripts are too small to cause a collection. Then it is enough to restore
// `changing`, which is a quarter of the size.
pub struct Lua {
    state: *mut State,
    pub(crate) edition: Edition,
    pub(crate) arena: Arena,
    /// The arena's contents before anything is compiled.
    empty: Image,
    /// The parts of `empty` that every script changes.
    changing: Image,
    /// Whether other parts may have changed, too.
    is_all_changed: bool,
    /// Where the table of strings is in `empty`.
    strings: *const c_void,
    pub(crate) buffers: Buffers,
}

// SAFETY: the state refers to its arena only.
unsafe impl Send for Lua {}

impl Default for Lua {
    fn default() -> Self {
        Self::new()
    }
}

impl Lua {
    /// Bytes that the state held after its last run.
    pub fn memory_bytes(&self) -> usize {
        self.arena.content().len()
    }

    /// A new state of the newest edition.
    pub fn new() -> Self {
        Self::of(Edition::Fourth)
    }

    /// A new state. It runs only code that a state of the same edition has compiled.
    ///
    /// # Panics
    ///
    /// If the address space is exhausted.
    pub fn of(edition: Edition) -> Self {
        let arena = Arena::new();
        // SAFETY: the arena lives as long as the state.
        let state = unsafe { ffi::lua_newstate(arena::allocate, arena.as_ptr()) };
        assert!(!state.is_null(), "a new arena has room for a state");
        if edition != Edition::First {
            let (hook, count) = (edition::count_instructions, edition::COUNTED_INSTRUCTIONS);
            // SAFETY: the state is valid.
            unsafe { ffi::lua_sethook(state, hook, ffi::HOOK_COUNTS, count) };
        }
        let mut lua = Lua {
            state,
            edition,
            empty: arena.image(),
            changing: arena.image(),
            is_all_changed: false,
            strings: std::ptr::null(),
            arena,
            buffers: Buffers::default(),
        };
        let mut buffers = Buffers::default();
        let mut host = Mute;
        let mut call = Call::new(edition, &mut host, &mut buffers, FUEL_TO_LOAD, 0);
        let mut settings: *const c_void = std::ptr::null();
        // The first call's leftovers become garbage only when it returns.
        let is_open = lua.protected(&mut call, globals::open, &mut settings)
            && lua.protected(&mut call, globals::settle, &mut ());
        assert!(is_open, "a new arena has room for the globals");
        lua.arena.forget_free_blocks();
        lua.empty = lua.arena.image();
        lua.is_all_changed = false;
        // SAFETY: the state is valid.
        lua.strings = unsafe { ffi::script_strings(state) };
        let mut places = lua.changing_places(settings);
        lua.changing = lua.arena.parts(&lua.empty, &places);
        // The first collection frees the last object that was created here.
        let compiled = lua.compile_image(b"").expect("an empty script is one");
        places.extend(compiled.places_before(lua.empty.size()));
        lua.changing = lua.arena.parts(&lua.empty, &places);
        lua
    }

    /// The ranges of the arena that every script changes. `settings` are those of `cjson`.
    fn changing_places(&self, settings: *const c_void) -> Vec<Range<usize>> {
        struct Places {
            arena: usize,
            places: Vec<Range<usize>>,
        }
        unsafe extern "C" fn note(
            to: *mut c_void,
            start: *const c_void,
            size: usize,
            can_grow: c_int,
        ) {
            // SAFETY: `to` is the pointer that is passed below.
            let places = unsafe { &mut *to.cast::<Places>() };
            // An empty range may lie outside the arena.
            if size > 0 {
                let start = start.addr() - places.arena;
                let size = if can_grow == 0 {
                    size
                } else {
                    arena::block_size(size)
                };
                places.places.push(start..start + size);
            }
        }
        let mut places = Places {
            arena: self.arena.address(),
            places: vec![arena::HEADER],
        };
        let to = (&raw mut places).cast();
        // SAFETY: the state is valid, and `note` gets what it expects.
        unsafe {
            ffi::script_changing(self.state, note, to);
            note(to, settings, libraries::SETTINGS_SIZE, 0);
        }
        places.places
    }

    /// Erases everything that ran or was compiled before.
    pub(crate) fn clear(&mut self) {
        self.arena.trim();
        // SAFETY: the state is valid.
        let has_strings_moved = unsafe { ffi::script_strings(self.state) } != self.strings;
        if self.is_all_changed || has_strings_moved {
            self.arena.restore(&self.empty);
            self.is_all_changed = false;
        } else {
            self.arena.restore(&self.changing);
        }
        debug_assert!(
            self.arena.is_at(&self.empty),
            "a script has changed what `changing` lacks"
        );
    }

    /// Restores compiled code into the state. If this state has no image of it yet, `make` creates one.
    #[inline]
    pub(crate) fn restore(&mut self, images: &Images, make: impl FnOnce(&mut Lua) -> Image) {
        self.clear();
        if let Some(image) = images.get(&self.arena) {
            return self.put(&image);
        }
        let image = make(self);
        self.clear();
        self.put(&image);
        images.add(&self.arena, image);
    }

    fn put(&mut self, image: &Image) {
        self.arena.restore(image);
        self.is_all_changed |= image.is_spread;
    }

    /// The differences between this state and an empty one.
    pub(crate) fn changes(&self) -> Image {
        let mut image = self.arena.changes(&self.empty);
        image.is_spread = !image.is_within(&self.changing, self.empty.size());
        image
    }

    /// Makes Lua call `function`, with `task` as its argument. Returns false on an error.
    pub(crate) fn protected<T>(
        &mut self,
        call: &mut Call<'_>,
        function: Function,
        task: &mut T,
    ) -> bool {
        self.arena
            .set_context((&raw mut *call).cast(), call.host.max_bytes());
        // SAFETY: sets a thread-local number.
        unsafe { ffi::script_set_first_edition((self.edition == Edition::First).into()) };
        // A host that panics leaves the state half changed.
        let was_all_changed = std::mem::replace(&mut self.is_all_changed, true);
        // SAFETY: the state is valid, and the pointers are used only during the call.
        let status = unsafe { ffi::lua_cpcall(self.state, function, (&raw mut *task).cast()) };
        self.arena.set_context(std::ptr::null_mut(), usize::MAX);
        // SAFETY: reads a thread-local flag.
        let has_collected = unsafe { ffi::script_take_collects() } != 0;
        self.is_all_changed = was_all_changed || has_collected;
        status == 0
    }
}

/// A host without a server, for code that is compiled but not run.
pub(crate) struct Mute;

impl Host for Mute {
    fn call(&mut self, _: &[&[u8]], _: resp::Protocol, _: &mut BytesMut) -> Result<(), Stop> {
        Err(Stop)
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

#[cfg(test)]
mod tests {
    use super::{Lua, Mute};

    /// Otherwise each run restores the whole state, which takes as long as the rest of a small script.
    #[test]
    fn images_of_scripts_and_libraries_stay_compact() {
        let mut lua = Lua::new();
        let script =
            lua.compile_image(b"local t = {} for i = 1, 9 do t[i] = 'k' .. i end return t");
        assert!(!script.unwrap().is_spread);
        let library = lua.load_image(
            b"redis.register_function('f', function(keys) return keys end)",
            &mut Mute,
        );
        assert!(!library.unwrap().0.is_spread);
    }
}
