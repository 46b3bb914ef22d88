//! Lua's C API, for functions written in Rust.
//!
//! # Errors jump
//!
//! Most methods of [`Stack`] can raise a Lua error, because memory or fuel may run out. An error jumps to the enclosing protected call. It
//! skips all frames in between and drops nothing in them. So a function that Lua calls must not own a value with a destructor while it uses
//! its [`Stack`]: no `Vec`, no `String`. [`Buffer`](crate::buffer::Buffer) grows in Lua's own memory. Values that Rust must own belong to
//! the [`Call`], which lives outside the protected call.
//!
//! # Where a `Stack` comes from
//!
//! Lua passes a `Stack` to each function that it calls, and there is no other way to get one. So every use is inside a protected call, on
//! the thread that owns the state.

use crate::arena;
use crate::call::Call;
use crate::ffi::{self, State};
use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::fmt;
use std::io::{Cursor, Write as _};

/// A function that Lua can call. It finds its arguments on the stack, and returns how many results it left there.
pub(crate) type Function = extern "C-unwind" fn(Stack) -> c_int;

/// Lua's state, as seen from inside a function that Lua called.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub(crate) struct Stack(*mut State);

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No value: an index after the last argument.
    None,
    Nil,
    Boolean,
    LightUserdata,
    Number,
    String,
    Table,
    Function,
    Userdata,
    Thread,
}

impl Kind {
    /// Lua's name for the type.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::None => "no value",
            Kind::Nil => "nil",
            Kind::Boolean => "boolean",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Table => "table",
            Kind::Function => "function",
            Kind::Userdata | Kind::LightUserdata => "userdata",
            Kind::Thread => "thread",
        }
    }
}

/// The index of the registry, a table that scripts can't see.
pub(crate) const REGISTRY: c_int = -10000;
/// The index of the table of globals.
pub(crate) const GLOBALS: c_int = -10002;
/// As many results as there are.
pub(crate) const ALL_RESULTS: c_int = -1;

/// The index of a closure's upvalue.
pub(crate) const fn upvalue(number: c_int) -> c_int {
    GLOBALS - number
}

/// The operations of [`Stack::collect`]. The numbers are Lua's.
#[derive(Clone, Copy)]
pub(crate) enum Collect {
    Stop = 0,
    Restart = 1,
    All = 2,
    CountKilobytes = 3,
    CountBytes = 4,
    Step = 5,
    SetPause = 6,
    SetStepMultiplier = 7,
}

/// A line of a script that is being executed.
pub(crate) struct Place {
    /// The name of the source. It begins with `@`, Lua's mark for a file name.
    pub(crate) source: &'static CStr,
    pub(crate) line: c_int,
    /// Whether it is a function written in Rust, which has no line.
    pub(crate) is_native: bool,
}

// SAFETY, for all blocks below: the module's comment says why the state is valid and used by one thread. Lua checks the sizes and indexes
// that come from a script. All others are constants of this crate.
impl Stack {
    /// The running call.
    ///
    /// There is one for each protected call, and no function holds on to it while Lua runs.
    #[expect(clippy::mut_from_ref, reason = "the stack only says where the call is")]
    pub(crate) fn call(&self) -> &mut Call<'static> {
        unsafe {
            let mut arena = std::ptr::null_mut();
            ffi::lua_getallocf(self.0, &mut arena);
            &mut *arena::context(arena).cast()
        }
    }

    /// Uses fuel for work that Lua doesn't see, and ends the script when none is left.
    #[inline]
    pub(crate) fn use_fuel(self, fuel: usize) {
        unsafe {
            let left = ffi::script_get_fuel() - fuel as c_long;
            ffi::script_set_fuel(left);
            if left < 0 {
                crate::call::script_used_up(self);
            }
        }
    }

    /// Like [`Stack::use_fuel`], for work that takes about as long as copying `bytes`.
    #[inline]
    pub(crate) fn use_fuel_for_bytes(self, bytes: usize) {
        self.use_fuel(bytes >> 6);
    }

    pub(crate) fn top(self) -> c_int {
        unsafe { ffi::lua_gettop(self.0) }
    }

    pub(crate) fn set_top(self, index: c_int) {
        unsafe { ffi::lua_settop(self.0, index) }
    }

    pub(crate) fn pop(self, values: c_int) {
        self.set_top(-values - 1);
    }

    /// Makes room for `more` values. Lua itself guarantees 20.
    #[must_use]
    pub(crate) fn has_room(self, more: c_int) -> bool {
        unsafe { ffi::lua_checkstack(self.0, more) != 0 }
    }

    pub(crate) fn kind(self, index: c_int) -> Kind {
        const KINDS: [Kind; 10] = [
            Kind::None,
            Kind::Nil,
            Kind::Boolean,
            Kind::LightUserdata,
            Kind::Number,
            Kind::String,
            Kind::Table,
            Kind::Function,
            Kind::Userdata,
            Kind::Thread,
        ];
        KINDS[(unsafe { ffi::lua_type(self.0, index) } + 1) as usize]
    }

    /// Whether the value is a number, or a string that reads as one.
    pub(crate) fn is_numeric(self, index: c_int) -> bool {
        unsafe { ffi::lua_isnumber(self.0, index) != 0 }
    }

    pub(crate) fn boolean(self, index: c_int) -> bool {
        unsafe { ffi::lua_toboolean(self.0, index) != 0 }
    }

    /// The value as a number. A numeric string is converted; anything else is 0.
    pub(crate) fn number(self, index: c_int) -> f64 {
        unsafe { ffi::lua_tonumber(self.0, index) }
    }

    /// Like [`Stack::number`], without the fraction.
    pub(crate) fn integer(self, index: c_int) -> i64 {
        unsafe { ffi::lua_tointeger(self.0, index) as i64 }
    }

    /// The bytes of a string. A number is converted to a string in place. The bytes stay valid while the value is on the stack.
    pub(crate) fn text<'a>(self, index: c_int) -> Option<&'a [u8]> {
        unsafe {
            let mut length = 0;
            let start = ffi::lua_tolstring(self.0, index, &mut length);
            (!start.is_null()).then(|| std::slice::from_raw_parts(start.cast(), length))
        }
    }

    /// Like [`Stack::text`], but only for strings.
    pub(crate) fn string<'a>(self, index: c_int) -> Option<&'a [u8]> {
        match self.kind(index) {
            Kind::String => self.text(index),
            _ => None,
        }
    }

    pub(crate) fn userdata(self, index: c_int) -> *mut c_void {
        unsafe { ffi::lua_touserdata(self.0, index) }
    }

    /// Where a table, function, thread or userdata lies in the arena: the same on every machine.
    pub(crate) fn offset(self, index: c_int) -> u32 {
        unsafe { ffi::lua_topointer(self.0, index).addr() as u32 }
    }

    /// The length of a string, or a border of a table.
    pub(crate) fn length(self, index: c_int) -> usize {
        unsafe { ffi::lua_objlen(self.0, index) }
    }

    pub(crate) fn push_nil(self) {
        unsafe { ffi::lua_pushnil(self.0) }
    }

    pub(crate) fn push_boolean(self, value: bool) {
        unsafe { ffi::lua_pushboolean(self.0, value.into()) }
    }

    pub(crate) fn push_number(self, value: f64) {
        unsafe { ffi::lua_pushnumber(self.0, value) }
    }

    pub(crate) fn push(self, text: &[u8]) {
        unsafe { ffi::lua_pushlstring(self.0, text.as_ptr().cast(), text.len()) }
    }

    pub(crate) fn push_function(self, function: Function) {
        self.push_closure(function, 0);
    }

    /// Pushes a closure whose upvalues are the top values of the stack.
    pub(crate) fn push_closure(self, function: Function, upvalues: c_int) {
        unsafe { ffi::lua_pushcclosure(self.0, function, upvalues) }
    }

    /// Pushes a light userdata, which equals no value of another type.
    pub(crate) fn push_light_userdata(self, value: usize) {
        unsafe { ffi::lua_pushlightuserdata(self.0, std::ptr::without_provenance_mut(value)) }
    }

    pub(crate) fn push_copy(self, index: c_int) {
        unsafe { ffi::lua_pushvalue(self.0, index) }
    }

    pub(crate) fn push_table(self, elements: usize, fields: usize) {
        const MOST: usize = 1 << 24; // more are added as they come
        unsafe {
            ffi::lua_createtable(
                self.0,
                elements.min(MOST) as c_int,
                fields.min(MOST) as c_int,
            )
        }
    }

    /// Pushes a userdata of `size` bytes, which Lua frees when nothing refers to it.
    pub(crate) fn push_bytes(self, size: usize) -> *mut u8 {
        unsafe { ffi::lua_newuserdata(self.0, size).cast() }
    }

    /// Moves the top value to `index`.
    pub(crate) fn insert(self, index: c_int) {
        unsafe { ffi::lua_insert(self.0, index) }
    }

    /// Pops the top value, and stores it at `index`.
    pub(crate) fn replace(self, index: c_int) {
        unsafe { ffi::lua_replace(self.0, index) }
    }

    pub(crate) fn remove(self, index: c_int) {
        unsafe { ffi::lua_remove(self.0, index) }
    }

    /// Replaces the key on the stack by its value.
    pub(crate) fn get(self, table: c_int) {
        unsafe { ffi::lua_gettable(self.0, table) }
    }

    pub(crate) fn get_field(self, table: c_int, name: &CStr) {
        unsafe { ffi::lua_getfield(self.0, table, name.as_ptr()) }
    }

    /// Like [`Stack::get`], without metamethods.
    pub(crate) fn raw_get(self, table: c_int) {
        unsafe { ffi::lua_rawget(self.0, table) }
    }

    pub(crate) fn raw_get_index(self, table: c_int, index: c_int) {
        unsafe { ffi::lua_rawgeti(self.0, table, index) }
    }

    /// Pushes a field without metamethods. `table` must not be relative to the top.
    pub(crate) fn raw_get_field(self, table: c_int, name: &[u8]) {
        self.push(name);
        self.raw_get(table);
    }

    pub(crate) fn set_field(self, table: c_int, name: &CStr) {
        unsafe { ffi::lua_setfield(self.0, table, name.as_ptr()) }
    }

    pub(crate) fn raw_set(self, table: c_int) {
        unsafe { ffi::lua_rawset(self.0, table) }
    }

    pub(crate) fn raw_set_index(self, table: c_int, index: c_int) {
        unsafe { ffi::lua_rawseti(self.0, table, index) }
    }

    /// Replaces the key on the stack by the next key and its value. At the end, pops the key and returns false.
    pub(crate) fn next(self, table: c_int) -> bool {
        unsafe { ffi::lua_next(self.0, table) != 0 }
    }

    /// Pushes the metatable, if there is one.
    pub(crate) fn get_metatable(self, index: c_int) -> bool {
        unsafe { ffi::lua_getmetatable(self.0, index) != 0 }
    }

    /// Pushes a field of the metatable, if there is one.
    pub(crate) fn get_metafield(self, index: c_int, event: &CStr) -> bool {
        unsafe { ffi::luaL_getmetafield(self.0, index, event.as_ptr()) != 0 }
    }

    /// Calls the metamethod and pushes its result, if there is such a metamethod.
    pub(crate) fn call_metamethod(self, index: c_int, event: &CStr) -> bool {
        unsafe { ffi::luaL_callmeta(self.0, index, event.as_ptr()) != 0 }
    }

    pub(crate) fn set_metatable(self, index: c_int) {
        unsafe { ffi::lua_setmetatable(self.0, index) };
    }

    pub(crate) fn is_less(self, left: c_int, right: c_int) -> bool {
        unsafe { ffi::lua_lessthan(self.0, left, right) != 0 }
    }

    /// True only if the table has nothing but elements from 1 on, so no field needs a lookup. It may be false even for such a table.
    pub(crate) fn is_plain_array(self, table: c_int) -> bool {
        unsafe { ffi::script_is_plain_array(ffi::lua_topointer(self.0, table)) != 0 }
    }

    /// Whether the table is read-only for scripts.
    pub(crate) fn is_read_only(self, table: c_int) -> bool {
        unsafe { ffi::script_is_read_only(ffi::lua_topointer(self.0, table)) != 0 }
    }

    pub(crate) fn set_read_only(self, table: c_int, read_only: bool) {
        unsafe { ffi::script_set_read_only(ffi::lua_topointer(self.0, table), read_only.into()) }
    }

    /// Makes sure that Lua doesn't write to the table when it is first used as a metatable.
    pub(crate) fn note_metamethods(self, table: c_int) {
        unsafe { ffi::script_note_metamethods(self.0, ffi::lua_topointer(self.0, table)) }
    }

    /// Calls the function that lies below its arguments.
    pub(crate) fn run(self, arguments: c_int, results: c_int) {
        unsafe { ffi::lua_call(self.0, arguments, results) }
    }

    /// Like [`Stack::run`], but returns false on an error, which is then on the stack. `handler` is the index of a function that may change
    /// the error, or 0.
    #[must_use]
    pub(crate) fn run_protected(self, arguments: c_int, results: c_int, handler: c_int) -> bool {
        unsafe { ffi::lua_pcall(self.0, arguments, results, handler) == 0 }
    }

    /// Compiles `source` and pushes the function. Returns false on an error, which is then on the stack.
    ///
    /// The name stays on the stack meanwhile: Lua's parser holds no reference to it, and would use it after it was collected.
    #[must_use]
    pub(crate) fn compile(self, source: &[u8], name: &CStr) -> bool {
        unsafe extern "C-unwind" fn whole(
            _: Stack,
            source: *mut c_void,
            length: *mut usize,
        ) -> *const c_char {
            unsafe {
                let source = &mut *source.cast::<&[u8]>();
                *length = source.len();
                std::mem::take(source).as_ptr().cast()
            }
        }
        let mut source = source;
        unsafe { self.load(whole, (&raw mut source).cast(), name) }
    }

    /// Like [`Stack::compile`], for a source that `reader` supplies in chunks.
    ///
    /// # Safety
    ///
    /// `data` must be the pointer that `reader` expects.
    #[must_use]
    pub(crate) unsafe fn load(
        self,
        reader: unsafe extern "C-unwind" fn(Stack, *mut c_void, *mut usize) -> *const c_char,
        data: *mut c_void,
        name: &CStr,
    ) -> bool {
        self.push(name.to_bytes());
        let status = unsafe { ffi::lua_load(self.0, reader, data, name.as_ptr()) };
        self.remove(-2);
        status == 0
    }

    pub(crate) fn collect(self, what: Collect, data: c_int) -> c_int {
        unsafe {
            ffi::script_set_collects();
            ffi::lua_gc(self.0, what as c_int, data)
        }
    }

    /// The source position of the function `level` calls above the running one.
    pub(crate) fn place(self, level: c_int) -> Option<Place> {
        unsafe {
            let mut info = std::mem::zeroed::<ffi::Debug>();
            if ffi::lua_getstack(self.0, level, &mut info) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.0, c"Sl".as_ptr(), &mut info);
            Some(Place {
                source: CStr::from_ptr(info.source),
                line: info.current_line,
                is_native: *info.what == b'C' as c_char,
            })
        }
    }

    /// Raises the value on the top of the stack as an error.
    pub(crate) fn raise(self) -> ! {
        unsafe { ffi::lua_error(self.0) }
    }

    /// Raises an error whose text begins with the script's line.
    pub(crate) fn fail(self, text: &[&[u8]]) -> ! {
        unsafe { ffi::luaL_where(self.0, 1) };
        let mut message = crate::buffer::Buffer::new(self);
        message.add(self.text(-2).unwrap_or_default());
        for chunk in text {
            message.add(chunk);
        }
        message.push();
        self.raise()
    }

    /// Like [`Stack::fail`], for a formatted text. It is cut after 128 bytes, so it must not hold a script's strings.
    #[cold]
    pub(crate) fn fail_formatted(self, text: fmt::Arguments<'_>) -> ! {
        let mut buffer = Cursor::new([0u8; 128]);
        let _ = buffer.write_fmt(text);
        self.fail(&[&buffer.get_ref()[..buffer.position() as usize]])
    }

    /// Raises `bad argument #1 to 'f' (…)`.
    pub(crate) fn fail_argument(self, argument: c_int, text: &CStr) -> ! {
        unsafe { ffi::luaL_argerror(self.0, argument, text.as_ptr()) }
    }

    pub(crate) fn check_any(self, argument: c_int) {
        unsafe { ffi::luaL_checkany(self.0, argument) }
    }

    pub(crate) fn check_table(self, argument: c_int) {
        unsafe { ffi::luaL_checktype(self.0, argument, Kind::Table as c_int - 1) }
    }

    pub(crate) fn check_function(self, argument: c_int) {
        unsafe { ffi::luaL_checktype(self.0, argument, Kind::Function as c_int - 1) }
    }

    pub(crate) fn check_text<'a>(self, argument: c_int) -> &'a [u8] {
        unsafe {
            let mut length = 0;
            let start = ffi::luaL_checklstring(self.0, argument, &mut length);
            std::slice::from_raw_parts(start.cast(), length)
        }
    }

    /// Like [`Stack::check_text`], but returns `default` for an omitted argument.
    pub(crate) fn optional_text(self, argument: c_int, default: &[u8]) -> &[u8] {
        match self.kind(argument) {
            Kind::None | Kind::Nil => default,
            _ => self.check_text(argument),
        }
    }

    pub(crate) fn check_number(self, argument: c_int) -> f64 {
        unsafe { ffi::luaL_checknumber(self.0, argument) }
    }

    pub(crate) fn check_integer(self, argument: c_int) -> i64 {
        unsafe { ffi::luaL_checkinteger(self.0, argument) as i64 }
    }

    /// Like [`Stack::check_integer`], but returns `default` for an omitted argument.
    pub(crate) fn optional_integer(self, argument: c_int, default: i64) -> i64 {
        match self.kind(argument) {
            Kind::None | Kind::Nil => default,
            _ => self.check_integer(argument),
        }
    }

    /// The index of the argument among the names that are allowed.
    pub(crate) fn check_option(self, argument: c_int, names: &[&str]) -> usize {
        let name = self.check_text(argument);
        let known = names.iter().position(|known| known.as_bytes() == name);
        known.unwrap_or_else(|| {
            let mut text = crate::buffer::Buffer::new(self);
            text.add(b"invalid option '");
            text.add(crate::errors::until_zero(name));
            text.add(b"'\0");
            self.fail_argument(
                argument,
                CStr::from_bytes_until_nul(text.bytes_mut()).unwrap_or_default(),
            )
        })
    }

    /// Like [`Stack::check_integer`], for values that Lua itself keeps in 32 bits.
    pub(crate) fn check_int(self, argument: c_int) -> c_int {
        self.check_integer(argument) as c_int
    }

    /// Like [`Stack::optional_integer`], in 32 bits.
    pub(crate) fn optional_int(self, argument: c_int, default: c_int) -> c_int {
        self.optional_integer(argument, default.into()) as c_int
    }

    /// Opens Lua's basic functions and its coroutines.
    pub(crate) fn open_base(self) {
        unsafe { ffi::luaopen_base(self.0) };
    }
}
