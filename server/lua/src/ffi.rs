//! Lua's C functions. A function that Lua called uses them through [`Stack`].

use crate::api::{Function, Stack};
use std::ffi::{c_char, c_int, c_long, c_void};
use std::marker::PhantomData;

/// An opaque Lua state.
#[repr(C)]
pub(crate) struct State {
    _private: [u8; 0],
    _not_shared: PhantomData<*mut u8>,
}

/// Lua's `lua_Debug`: information about a running function.
#[repr(C)]
pub(crate) struct Debug {
    pub(crate) event: c_int,
    pub(crate) name: *const c_char,
    pub(crate) name_what: *const c_char,
    pub(crate) what: *const c_char,
    pub(crate) source: *const c_char,
    pub(crate) current_line: c_int,
    pub(crate) upvalues: c_int,
    pub(crate) line_defined: c_int,
    pub(crate) last_line_defined: c_int,
    pub(crate) short_source: [c_char; 60],
    pub(crate) call_info: c_int,
}

/// `LUA_MASKCOUNT`: a hook is called after a number of instructions.
pub(crate) const HOOK_COUNTS: c_int = 1 << 3;

unsafe extern "C-unwind" {
    pub(crate) fn lua_newstate(
        allocate: unsafe extern "C-unwind" fn(
            *mut c_void,
            *mut c_void,
            usize,
            usize,
        ) -> *mut c_void,
        arena: *mut c_void,
    ) -> *mut State;
    pub(crate) fn lua_cpcall(lua: *mut State, function: Function, data: *mut c_void) -> c_int;
    pub(crate) fn script_set_fuel(fuel: c_long);
    pub(crate) fn script_get_fuel() -> c_long;
    /// Uses fuel for bytes that are written.
    pub(crate) fn script_charge(bytes: usize);
    /// Uses fuel for a block that is allocated.
    pub(crate) fn script_charge_block(bytes: usize);
    pub(crate) fn script_set_first_edition(is_first: c_int);
    pub(crate) fn lua_sethook(
        lua: *mut State,
        hook: extern "C-unwind" fn(Stack, *mut c_void),
        mask: c_int,
        count: c_int,
    ) -> c_int;
    /// Whether the collector has run since the last call.
    pub(crate) fn script_take_collects() -> c_int;
    /// Reports the memory that every script changes: see `c/inside.h`.
    pub(crate) fn script_changing(
        lua: *mut State,
        note: unsafe extern "C" fn(*mut c_void, *const c_void, usize, c_int),
        to: *mut c_void,
    );
    /// Where the table of strings is.
    pub(crate) fn script_strings(lua: *mut State) -> *const c_void;
    pub(crate) fn script_is_plain_array(table: *const c_void) -> c_int;
    pub(crate) fn script_is_read_only(table: *const c_void) -> c_int;
    pub(crate) fn script_set_collects();
    pub(crate) fn script_set_read_only(table: *const c_void, read_only: c_int);
    pub(crate) fn script_note_metamethods(lua: *mut State, table: *const c_void);

    pub(crate) fn lua_call(lua: *mut State, arguments: c_int, results: c_int);
    pub(crate) fn lua_checkstack(lua: *mut State, more: c_int) -> c_int;
    pub(crate) fn lua_createtable(lua: *mut State, elements: c_int, fields: c_int);
    pub(crate) fn lua_error(lua: *mut State) -> !;
    pub(crate) fn lua_gc(lua: *mut State, what: c_int, data: c_int) -> c_int;
    pub(crate) fn lua_getallocf(lua: *mut State, arena: *mut *mut c_void) -> *mut c_void;
    pub(crate) fn lua_getfield(lua: *mut State, table: c_int, name: *const c_char);
    pub(crate) fn lua_getinfo(lua: *mut State, what: *const c_char, info: *mut Debug) -> c_int;
    pub(crate) fn lua_getmetatable(lua: *mut State, index: c_int) -> c_int;
    pub(crate) fn lua_getstack(lua: *mut State, level: c_int, info: *mut Debug) -> c_int;
    pub(crate) fn lua_gettable(lua: *mut State, table: c_int);
    pub(crate) fn lua_gettop(lua: *mut State) -> c_int;
    pub(crate) fn lua_isnumber(lua: *mut State, index: c_int) -> c_int;
    pub(crate) fn lua_insert(lua: *mut State, index: c_int);
    pub(crate) fn lua_lessthan(lua: *mut State, left: c_int, right: c_int) -> c_int;
    pub(crate) fn lua_load(
        lua: *mut State,
        reader: unsafe extern "C-unwind" fn(Stack, *mut c_void, *mut usize) -> *const c_char,
        data: *mut c_void,
        name: *const c_char,
    ) -> c_int;
    pub(crate) fn lua_next(lua: *mut State, table: c_int) -> c_int;
    pub(crate) fn lua_newuserdata(lua: *mut State, size: usize) -> *mut c_void;
    pub(crate) fn lua_objlen(lua: *mut State, index: c_int) -> usize;
    pub(crate) fn lua_pcall(
        lua: *mut State,
        arguments: c_int,
        results: c_int,
        handler: c_int,
    ) -> c_int;
    pub(crate) fn lua_pushboolean(lua: *mut State, value: c_int);
    pub(crate) fn lua_pushcclosure(lua: *mut State, function: Function, upvalues: c_int);
    pub(crate) fn lua_pushlightuserdata(lua: *mut State, value: *mut c_void);
    pub(crate) fn lua_pushlstring(lua: *mut State, text: *const c_char, length: usize);
    pub(crate) fn lua_pushnil(lua: *mut State);
    pub(crate) fn lua_pushnumber(lua: *mut State, value: f64);
    pub(crate) fn lua_pushvalue(lua: *mut State, index: c_int);
    pub(crate) fn lua_rawget(lua: *mut State, table: c_int);
    pub(crate) fn lua_rawgeti(lua: *mut State, table: c_int, index: c_int);
    pub(crate) fn lua_rawset(lua: *mut State, table: c_int);
    pub(crate) fn lua_rawseti(lua: *mut State, table: c_int, index: c_int);
    pub(crate) fn lua_remove(lua: *mut State, index: c_int);
    pub(crate) fn lua_replace(lua: *mut State, index: c_int);
    pub(crate) fn lua_setfield(lua: *mut State, table: c_int, name: *const c_char);
    pub(crate) fn lua_setmetatable(lua: *mut State, index: c_int) -> c_int;
    pub(crate) fn lua_settop(lua: *mut State, index: c_int);
    pub(crate) fn lua_toboolean(lua: *mut State, index: c_int) -> c_int;
    pub(crate) fn lua_tointeger(lua: *mut State, index: c_int) -> isize;
    pub(crate) fn lua_tolstring(lua: *mut State, index: c_int, length: *mut usize)
    -> *const c_char;
    pub(crate) fn lua_tonumber(lua: *mut State, index: c_int) -> f64;
    pub(crate) fn lua_topointer(lua: *mut State, index: c_int) -> *const c_void;
    pub(crate) fn lua_touserdata(lua: *mut State, index: c_int) -> *mut c_void;
    pub(crate) fn lua_type(lua: *mut State, index: c_int) -> c_int;

    /// Raises an error without calling a handler.
    pub(crate) fn luaD_throw(lua: Stack, status: c_int) -> !;

    pub(crate) fn luaL_argerror(lua: *mut State, argument: c_int, text: *const c_char) -> !;
    pub(crate) fn luaL_callmeta(lua: *mut State, index: c_int, event: *const c_char) -> c_int;
    pub(crate) fn luaL_checkany(lua: *mut State, argument: c_int);
    pub(crate) fn luaL_checkinteger(lua: *mut State, argument: c_int) -> isize;
    pub(crate) fn luaL_checklstring(
        lua: *mut State,
        argument: c_int,
        length: *mut usize,
    ) -> *const c_char;
    pub(crate) fn luaL_checknumber(lua: *mut State, argument: c_int) -> f64;
    pub(crate) fn luaL_checktype(lua: *mut State, argument: c_int, kind: c_int);
    pub(crate) fn luaL_getmetafield(lua: *mut State, index: c_int, event: *const c_char) -> c_int;
    pub(crate) fn luaL_where(lua: *mut State, level: c_int);

    pub(crate) fn luaopen_base(lua: *mut State) -> c_int;
}
