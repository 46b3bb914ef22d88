//! The globals of a new state. Scripts cannot change them.

use crate::api::{Collect, Function, GLOBALS, Kind, REGISTRY, Stack};
use crate::{base, errors, libraries, redis};
use std::ffi::{CStr, c_int, c_void};

/// Slots of the registry.
pub(crate) const SCRIPT: c_int = 1;
pub(crate) const ERROR_HANDLER: c_int = 2;
/// The metatable that makes an unknown global an error.
const STRICT: c_int = 3;
/// An empty table.
const EMPTY: c_int = 4;
/// The first of two slots, for the strings `KEYS` and `ARGV`.
const NAMES: c_int = 5;

/// Lua calls this once for each state. Its argument points to a variable, which gets the address of the settings that scripts can change.
pub(crate) extern "C-unwind" fn open(lua: Stack) -> c_int {
    let settings = lua.userdata(1).cast::<*const c_void>();
    lua.push_function(errors::handler);
    lua.raw_set_index(REGISTRY, ERROR_HANDLER);
    lua.push_table(0, 1);
    lua.push_function(unknown_global);
    lua.set_field(-2, c"__index");
    protect(lua);
    lua.raw_set_index(REGISTRY, STRICT);

    base::open(lua);
    redis::open(lua);
    // SAFETY: the argument points to such a variable.
    unsafe { *settings = libraries::open(lua) };
    lua.push_function(errors::handler);
    lua.set_field(GLOBALS, c"__redis__err__handler");
    // Make room for these globals now, so that a run doesn't grow the table. The registry keeps their names alive when a library removes
    // them, because an image stays small if nothing of the empty state is freed.
    lua.push_table(0, 0);
    for (slot, name) in (NAMES..).zip([c"KEYS", c"ARGV"]) {
        lua.push_copy(-1);
        lua.set_field(GLOBALS, name);
        lua.push(name.to_bytes());
        lua.raw_set_index(REGISTRY, slot);
    }
    lua.raw_set_index(REGISTRY, EMPTY);
    lua.push_copy(GLOBALS);
    make_strict(lua);
    protect(lua);
    lua.set_top(0);
    // Strings share a metatable, which no table refers to.
    lua.push(b"");
    if lua.get_metatable(-1) {
        protect(lua);
    }
    0
}

/// Collects garbage twice. Each collection flips the mark of every object, and the second one flips it back. So an image has to keep only
/// the objects that were created since.
pub(crate) extern "C-unwind" fn settle(lua: Stack) -> c_int {
    /// The next collection begins when the memory has grown to this percentage of its size. Few scripts use that much.
    const FIRST_PAUSE: c_int = 1000;
    let pause = lua.collect(Collect::SetPause, FIRST_PAUSE);
    lua.collect(Collect::All, 0);
    lua.collect(Collect::All, 0);
    lua.collect(Collect::SetPause, pause);
    0
}

/// Makes unknown fields of the table on the top of the stack an error.
pub(crate) fn make_strict(lua: Stack) {
    lua.raw_get_index(REGISTRY, STRICT);
    lua.set_metatable(-2);
}

extern "C-unwind" fn unknown_global(lua: Stack) -> c_int {
    match lua.text(2).map(errors::until_zero) {
        Some(name) => lua.fail(&[
            b"Script attempted to access nonexistent global variable '",
            name,
            b"'",
        ]),
        None => {
            lua.fail(&[b"Second argument to luaProtectedTableError must be a string or number"])
        }
    }
}

/// Makes the table on the top of the stack read-only, and every table reachable from it.
pub(crate) fn protect(lua: Stack) {
    let table = lua.top();
    if lua.is_read_only(table) {
        return;
    }
    lua.note_metamethods(table);
    lua.set_read_only(table, true);
    lua.push_nil();
    while lua.next(table) {
        if lua.kind(-1) == Kind::Table {
            protect(lua);
        }
        lua.pop(1);
    }
    if lua.get_metatable(table) {
        protect(lua);
        lua.pop(1);
    }
}

/// Sets a global that scripts can't change.
pub(crate) fn set_list(lua: Stack, name: &CStr, list: &[&[u8]]) {
    push_list(lua, list);
    lua.set_read_only(GLOBALS, false);
    lua.set_field(GLOBALS, name);
    lua.set_read_only(GLOBALS, true);
}

pub(crate) fn push_list(lua: Stack, list: &[&[u8]]) {
    lua.push_table(list.len(), 0);
    for (index, element) in (1..).zip(list) {
        lua.push(element);
        lua.raw_set_index(-2, index);
    }
}

/// Adds functions to the table on the top of the stack.
pub(crate) fn add_functions(lua: Stack, functions: &[(&CStr, Function)]) {
    for (name, function) in functions {
        lua.push_function(*function);
        lua.set_field(-2, name);
    }
}
