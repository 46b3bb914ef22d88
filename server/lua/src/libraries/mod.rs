//! Libraries that scripts find as globals.
//!
//! They are rewritten in Rust. Loops in the C originals would use no fuel (a script's limit of work), and some originals can end the
//! process. Results and errors match the originals in Redis 7.4.

mod bit;
mod json;
mod math;
mod msgpack;
mod os;
mod string;
mod structure;
mod table;

use crate::api::{Function, GLOBALS, Stack};
use std::ffi::{CStr, c_void};

/// The size of the settings whose address [`open`] returns.
pub(crate) const SETTINGS_SIZE: usize = size_of::<json::Settings>();

/// Opens the libraries. Returns the address of the settings of `cjson`, which scripts can change.
pub(crate) fn open(lua: Stack) -> *const c_void {
    push_module(lua, c"table", &table::FUNCTIONS);
    push_module(lua, c"bit", &bit::FUNCTIONS);
    push_module(lua, c"os", &os::FUNCTIONS);
    push_module(lua, c"struct", &structure::FUNCTIONS);
    let settings = json::open(lua);
    msgpack::open(lua);
    push_module(lua, c"math", &math::FUNCTIONS);
    math::add_rest(lua);
    push_module(lua, c"string", &string::FUNCTIONS);
    string::finish(lua);
    lua.set_top(0);
    settings
}

/// Makes a table of functions the global `name`, and leaves it on the stack for additions.
fn push_module(lua: Stack, name: &CStr, functions: &[(&CStr, Function)]) {
    lua.push_table(0, functions.len());
    crate::globals::add_functions(lua, functions);
    lua.push_copy(-1);
    lua.set_field(GLOBALS, name);
}
