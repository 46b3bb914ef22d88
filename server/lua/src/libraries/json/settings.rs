//! Settings that scripts can change. Each function returns its setting, and changes it when given a value.

use crate::api::{Kind, Stack, upvalue};
use std::ffi::{CStr, c_int};

/// The settings lie in Lua's memory, where the functions of one `cjson` share them.
pub(in crate::libraries) struct Settings {
    /// Arrays with large gaps become objects instead of errors.
    pub(super) sparse_convert: bool,
    /// A gap is large if the highest index is more than this many times the number of elements; 0 allows any gap.
    pub(super) sparse_ratio: c_int,
    /// Up to this index no gap is large.
    pub(super) sparse_safe: c_int,
    pub(super) encode_max_depth: c_int,
    pub(super) decode_max_depth: c_int,
    pub(super) encode_invalid_numbers: InvalidNumbers,
    pub(super) decode_invalid_numbers: bool,
    /// Significant digits.
    pub(super) number_precision: u8,
    /// Decoded arrays get a metatable that marks them.
    pub(super) marks_arrays: bool,
    /// Has no effect here.
    keep_buffer: bool,
}

// Another size would move the addresses and the count of memory that scripts of older editions see.
const _: () = assert!(size_of::<Settings>() == 24);

/// How infinite numbers and `nan` are handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

impl Settings {
    pub(super) fn push_default(lua: Stack) {
        let place = lua.push_bytes(size_of::<Settings>()).cast::<Settings>();
        let settings = Settings {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_max_depth: 1000,
            decode_max_depth: 1000,
            encode_invalid_numbers: InvalidNumbers::Refused,
            decode_invalid_numbers: true,
            number_precision: 14,
            marks_arrays: false,
            keep_buffer: true,
        };
        // SAFETY: there is room, and Lua aligns for every type.
        unsafe { place.write(settings) }
    }

    /// The settings of the running function.
    pub(super) fn of<'a>(lua: Stack) -> &'a mut Settings {
        // SAFETY: every function of this library has the settings as its upvalue, which scripts cannot reach.
        unsafe { &mut *lua.userdata(upvalue(1)).cast() }
    }
}

/// Refuses more than `most` arguments, and sets missing ones to `nil`.
fn take_arguments(lua: Stack, most: c_int) {
    if lua.top() > most {
        lua.fail_argument(most + 1, c"found too many arguments");
    }
    lua.set_top(most);
}

fn integer(lua: Stack, argument: c_int, setting: &mut c_int, min: c_int, max: c_int) {
    if lua.kind(argument) != Kind::Nil {
        let value = lua.check_int(argument);
        if !(min..=max).contains(&value) {
            fail_range(lua, min, max);
        }
        *setting = value;
    }
    lua.push_number((*setting).into());
}

fn fail_range(lua: Stack, min: c_int, max: c_int) -> ! {
    let mut text = [0u8; 64];
    let _ = std::io::Write::write_fmt(
        &mut &mut text[..63],
        format_args!("expected integer between {min} and {max}"),
    );
    let text = CStr::from_bytes_until_nul(&text).unwrap_or_default();
    lua.fail_argument(1, text)
}

/// Reads `true`, `false`, or one of `names`, and returns its index.
fn choice(lua: Stack, argument: c_int, names: &[&str], current: usize) -> usize {
    match lua.kind(argument) {
        Kind::Nil => current,
        Kind::Boolean => lua.boolean(argument).into(),
        _ => lua.check_option(argument, names),
    }
}

fn boolean(lua: Stack, argument: c_int, setting: &mut bool) {
    *setting = choice(lua, argument, &["off", "on"], (*setting).into()) == 1;
    lua.push_boolean(*setting);
}

pub(super) extern "C-unwind" fn encode_sparse_array(lua: Stack) -> c_int {
    take_arguments(lua, 3);
    let settings = Settings::of(lua);
    boolean(lua, 1, &mut settings.sparse_convert);
    integer(lua, 2, &mut settings.sparse_ratio, 0, c_int::MAX);
    integer(lua, 3, &mut settings.sparse_safe, 0, c_int::MAX);
    3
}

pub(super) extern "C-unwind" fn encode_max_depth(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    let setting = &mut Settings::of(lua).encode_max_depth;
    integer(lua, 1, setting, 1, c_int::MAX);
    1
}

pub(super) extern "C-unwind" fn decode_max_depth(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    let setting = &mut Settings::of(lua).decode_max_depth;
    integer(lua, 1, setting, 1, c_int::MAX);
    1
}

pub(super) extern "C-unwind" fn encode_number_precision(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    let setting = &mut Settings::of(lua).number_precision;
    let mut digits = (*setting).into();
    integer(lua, 1, &mut digits, 1, 14);
    *setting = digits as u8;
    1
}

pub(super) extern "C-unwind" fn encode_keep_buffer(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    boolean(lua, 1, &mut Settings::of(lua).keep_buffer);
    1
}

pub(super) extern "C-unwind" fn decode_array_with_array_mt(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    boolean(lua, 1, &mut Settings::of(lua).marks_arrays);
    1
}

pub(super) extern "C-unwind" fn decode_invalid_numbers(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    boolean(lua, 1, &mut Settings::of(lua).decode_invalid_numbers);
    1
}

pub(super) extern "C-unwind" fn encode_invalid_numbers(lua: Stack) -> c_int {
    take_arguments(lua, 1);
    let setting = &mut Settings::of(lua).encode_invalid_numbers;
    *setting = match choice(lua, 1, &["off", "on", "null"], *setting as usize) {
        0 => InvalidNumbers::Refused,
        1 => InvalidNumbers::Written,
        _ => InvalidNumbers::Null,
    };
    match setting {
        InvalidNumbers::Null => lua.push(b"null"),
        _ => lua.push_boolean(*setting == InvalidNumbers::Written),
    }
    1
}
