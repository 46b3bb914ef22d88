//! `cjson`: converts Lua values to JSON and back.

mod decode;
mod encode;
mod settings;

use crate::Edition;
use crate::api::{Function, GLOBALS, Stack};
pub(super) use settings::Settings;
use std::ffi::{CStr, c_int, c_void};

/// The last one exists from the third edition on.
const FUNCTIONS: [(&CStr, Function); 11] = [
    (c"decode", decode::decode),
    (c"decode_invalid_numbers", settings::decode_invalid_numbers),
    (c"decode_max_depth", settings::decode_max_depth),
    (c"encode", encode::encode),
    (c"encode_invalid_numbers", settings::encode_invalid_numbers),
    (c"encode_keep_buffer", settings::encode_keep_buffer),
    (c"encode_max_depth", settings::encode_max_depth),
    (
        c"encode_number_precision",
        settings::encode_number_precision,
    ),
    (c"encode_sparse_array", settings::encode_sparse_array),
    (c"new", new),
    (
        c"decode_array_with_array_mt",
        settings::decode_array_with_array_mt,
    ),
];

/// The field of a metatable that marks its table as an array, even an empty one.
const IS_ARRAY: &CStr = c"__is_cjson_array";

/// The deepest nesting of tables, whatever the settings allow. Each level uses Rust's stack.
const MAX_DEPTH: c_int = 1000;

/// Opens the library, and returns the address of its settings.
pub(super) fn open(lua: Stack) -> *const c_void {
    let settings = push_module(lua);
    lua.set_field(GLOBALS, c"cjson");
    settings
}

/// `cjson.new`: a copy of the library with its own settings.
extern "C-unwind" fn new(lua: Stack) -> c_int {
    push_module(lua);
    1
}

fn push_module(lua: Stack) -> *const c_void {
    let functions = &FUNCTIONS[..FUNCTIONS.len() - usize::from(lua.edition() < Edition::Third)];
    lua.push_table(0, functions.len() + 3);
    Settings::push_default(lua);
    let settings = lua.userdata(-1);
    for &(name, function) in functions {
        lua.push_copy(-1);
        lua.push_closure(function, 1);
        lua.set_field(-3, name);
    }
    lua.pop(1);
    push_null(lua);
    lua.set_field(-2, c"null");
    lua.push(b"cjson");
    lua.set_field(-2, c"_NAME");
    lua.push(b"2.1.0");
    lua.set_field(-2, c"_VERSION");
    settings
}

/// Pushes `cjson.null`. Unlike `nil`, it can be stored in a table.
fn push_null(lua: Stack) {
    lua.push_light_userdata(0);
}
