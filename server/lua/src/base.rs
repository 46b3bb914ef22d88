//! Replacements for Lua's basic functions, where the originals are wrong, too powerful or machine-dependent.

use crate::api::{ALL_RESULTS, Collect, GLOBALS, Kind, Stack};
use crate::buffer::Buffer;
use crate::errors;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::io::Write;

/// Functions that scripts don't get. Redis removes them too, except `newproxy`, whose finalizers can crash Lua.
const REMOVED: [&CStr; 4] = [c"dofile", c"loadfile", c"newproxy", c"print"];

const REPLACED: [(&CStr, crate::api::Function); 8] = [
    (c"collectgarbage", collect_garbage),
    (c"load", load),
    (c"loadstring", load_string),
    (c"pcall", pcall),
    (c"setmetatable", set_metatable),
    (c"tostring", to_string),
    (c"unpack", unpack),
    (c"xpcall", xpcall),
];

pub(crate) fn open(lua: Stack) {
    lua.open_base();
    for name in REMOVED {
        lua.push_nil();
        lua.set_field(GLOBALS, name);
    }
    for (name, function) in REPLACED {
        lua.push_function(function);
        lua.set_field(GLOBALS, name);
    }
}

extern "C-unwind" fn collect_garbage(lua: Stack) -> c_int {
    const NAMES: [&str; 7] = [
        "collect",
        "stop",
        "restart",
        "count",
        "step",
        "setpause",
        "setstepmul",
    ];
    let what = match lua.kind(1) {
        Kind::None | Kind::Nil => 0,
        _ => lua.check_option(1, &NAMES),
    };
    let what = [
        Collect::All,
        Collect::Stop,
        Collect::Restart,
        Collect::CountKilobytes,
        Collect::Step,
        Collect::SetPause,
        Collect::SetStepMultiplier,
    ][what];
    let result = lua.collect(what, lua.optional_integer(2, 0) as c_int);
    match what {
        Collect::Step => lua.push_boolean(result != 0),
        Collect::CountKilobytes => {
            let rest = lua.collect(Collect::CountBytes, 0);
            lua.push_number(f64::from(result) + f64::from(rest) / 1024.0);
        }
        _ => lua.push_number(result.into()),
    }
    1
}

/// Returns the compiled function to Lua, or `nil` and the error.
fn compiled(lua: Stack, is_compiled: bool) -> c_int {
    if is_compiled {
        return 1;
    }
    lua.push_nil();
    lua.insert(-2);
    2
}

/// Pushes the name of a chunk, and returns it up to its first zero byte.
fn push_chunk_name<'a>(lua: Stack, name: &[u8]) -> &'a CStr {
    let mut text = Buffer::new(lua);
    text.add(errors::until_zero(name));
    text.push();
    let name = lua.text(-1).unwrap_or_default();
    // SAFETY: Lua ends each string with a zero, and this string stays on the stack.
    unsafe { CStr::from_ptr(name.as_ptr().cast()) }
}

extern "C-unwind" fn load_string(lua: Stack) -> c_int {
    let source = lua.check_text(1);
    let name = lua.optional_text(2, source);
    let name = push_chunk_name(lua, name);
    compiled(lua, lua.compile(source, name))
}

extern "C-unwind" fn load(lua: Stack) -> c_int {
    /// The stack slot that holds the part of the source being compiled.
    const CHUNK: c_int = 3;
    unsafe extern "C-unwind" fn next_chunk(
        lua: Stack,
        _: *mut c_void,
        length: *mut usize,
    ) -> *const c_char {
        if !lua.has_room(2) {
            lua.fail(&[b"stack overflow (too many nested functions)"]);
        }
        lua.push_copy(1);
        lua.run(0, 1);
        let chunk = match lua.kind(-1) {
            Kind::Nil => None,
            Kind::String | Kind::Number => {
                lua.replace(CHUNK);
                lua.text(CHUNK)
            }
            _ => lua.fail(&[b"reader function must return a string"]),
        };
        // SAFETY: the pointer comes from Lua's parser.
        unsafe { *length = chunk.map_or(0, <[u8]>::len) };
        chunk.map_or(std::ptr::null(), |chunk| chunk.as_ptr().cast())
    }
    let name = lua.optional_text(2, b"=(load)");
    lua.check_function(1);
    lua.set_top(CHUNK);
    let name = push_chunk_name(lua, name);
    // SAFETY: the reader uses no data.
    let is_compiled = unsafe { lua.load(next_chunk, std::ptr::null_mut(), name) };
    compiled(lua, is_compiled)
}

/// A protected call takes longer than others, above all when there is an error.
const FUEL_FOR_PROTECTION: usize = 16;

/// Redis's `pcall`: if the error is a table with a text, the script gets the text.
extern "C-unwind" fn pcall(lua: Stack) -> c_int {
    lua.check_any(1);
    lua.use_fuel(FUEL_FOR_PROTECTION);
    let is_ok = lua.run_protected(lua.top() - 1, ALL_RESULTS, 0);
    if !is_ok && lua.kind(-1) == Kind::Table {
        lua.get_field(-1, c"err");
        if matches!(lua.kind(-1), Kind::String | Kind::Number) {
            lua.replace(-2);
        } else {
            lua.pop(1);
        }
    }
    lua.push_boolean(is_ok);
    lua.insert(1);
    lua.top()
}

extern "C-unwind" fn xpcall(lua: Stack) -> c_int {
    lua.check_any(2);
    lua.set_top(2);
    lua.insert(1);
    lua.use_fuel(FUEL_FOR_PROTECTION);
    let is_ok = lua.run_protected(0, ALL_RESULTS, 1);
    lua.push_boolean(is_ok);
    lua.replace(1);
    lua.top()
}

extern "C-unwind" fn set_metatable(lua: Stack) -> c_int {
    lua.check_table(1);
    if !matches!(lua.kind(2), Kind::Nil | Kind::Table) {
        lua.fail_argument(2, c"nil or table expected");
    }
    if lua.get_metafield(1, c"__metatable") {
        lua.fail(&[b"cannot change a protected metatable"]);
    }
    if lua.is_read_only(1) {
        lua.push(b"Attempt to modify a readonly table");
        lua.raise();
    }
    lua.set_top(2);
    lua.set_metatable(1);
    1
}

extern "C-unwind" fn to_string(lua: Stack) -> c_int {
    lua.check_any(1);
    push_description(lua, 1);
    1
}

/// Pushes the result of `tostring`. A table, function or thread shows its offset in the arena, which is the same on every machine.
pub(crate) fn push_description(lua: Stack, index: c_int) {
    if lua.call_metamethod(index, c"__tostring") {
        return;
    }
    match lua.kind(index) {
        Kind::Nil | Kind::None => lua.push(b"nil"),
        Kind::Boolean if lua.boolean(index) => lua.push(b"true"),
        Kind::Boolean => lua.push(b"false"),
        Kind::Number | Kind::String => {
            lua.push_copy(index);
            lua.text(-1);
        }
        Kind::LightUserdata => lua.push(b"userdata: (nil)"), // `cjson.null` is the only one
        kind @ (Kind::Table | Kind::Function | Kind::Thread | Kind::Userdata) => {
            let mut text = [0u8; 32];
            let mut rest = &mut text[..];
            let _ = write!(rest, "{}: {:#010x}", kind.name(), lua.offset(index));
            let left = rest.len();
            lua.push(&text[..text.len() - left]);
        }
    }
}

extern "C-unwind" fn unpack(lua: Stack) -> c_int {
    lua.check_table(1);
    let first = lua.optional_integer(2, 1) as c_int;
    let last = lua.optional_integer(3, lua.length(1) as i64) as c_int;
    if first > last {
        return 0;
    }
    let count = i64::from(last) - i64::from(first) + 1;
    if count > 8000 || !lua.has_room(count as c_int) {
        lua.fail(&[b"too many results to unpack"]);
    }
    lua.use_fuel(count as usize);
    for index in first..=last {
        lua.raw_get_index(1, index);
    }
    count as c_int
}
