//! `bit`: operations on 32-bit integers.

use crate::api::{Function, Kind, Stack};
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 12] = [
    (c"arshift", arshift),
    (c"band", band),
    (c"bnot", bnot),
    (c"bor", bor),
    (c"bswap", bswap),
    (c"bxor", bxor),
    (c"lshift", lshift),
    (c"rol", rol),
    (c"ror", ror),
    (c"rshift", rshift),
    (c"tobit", tobit),
    (c"tohex", tohex),
];

/// The lowest 32 bits of an argument, which is rounded to a whole number.
fn bits(lua: Stack, argument: c_int) -> u32 {
    /// Adding this to a double moves the integer's lowest 32 bits into the lowest 32 bits of the double.
    const SHIFT: f64 = 6755399441055744.0;
    let bits = (lua.number(argument) + SHIFT).to_bits() as u32;
    if bits == 0 {
        lua.check_number(argument);
    }
    bits
}

fn push(lua: Stack, bits: u32) -> c_int {
    lua.push_number((bits as i32).into());
    1
}

fn fold(lua: Stack, join: fn(u32, u32) -> u32) -> c_int {
    let first = bits(lua, 1);
    let all = (2..=lua.top())
        .rev()
        .fold(first, |all, argument| join(all, bits(lua, argument)));
    push(lua, all)
}

fn shift(lua: Stack, shift: fn(u32, u32) -> u32) -> c_int {
    let number = bits(lua, 1);
    push(lua, shift(number, bits(lua, 2) & 31))
}

extern "C-unwind" fn tobit(lua: Stack) -> c_int {
    push(lua, bits(lua, 1))
}

extern "C-unwind" fn bnot(lua: Stack) -> c_int {
    push(lua, !bits(lua, 1))
}

extern "C-unwind" fn band(lua: Stack) -> c_int {
    fold(lua, |all, bits| all & bits)
}

extern "C-unwind" fn bor(lua: Stack) -> c_int {
    fold(lua, |all, bits| all | bits)
}

extern "C-unwind" fn bxor(lua: Stack) -> c_int {
    fold(lua, |all, bits| all ^ bits)
}

extern "C-unwind" fn lshift(lua: Stack) -> c_int {
    shift(lua, |bits, by| bits << by)
}

extern "C-unwind" fn rshift(lua: Stack) -> c_int {
    shift(lua, |bits, by| bits >> by)
}

extern "C-unwind" fn arshift(lua: Stack) -> c_int {
    shift(lua, |bits, by| (bits as i32 >> by) as u32)
}

extern "C-unwind" fn rol(lua: Stack) -> c_int {
    shift(lua, u32::rotate_left)
}

extern "C-unwind" fn ror(lua: Stack) -> c_int {
    shift(lua, u32::rotate_right)
}

extern "C-unwind" fn bswap(lua: Stack) -> c_int {
    push(lua, bits(lua, 1).swap_bytes())
}

/// A negative number of digits makes capital letters.
extern "C-unwind" fn tohex(lua: Stack) -> c_int {
    let mut rest = bits(lua, 1);
    let wanted = match lua.kind(2) {
        Kind::None => 8,
        _ => bits(lua, 2) as i32,
    };
    let digits = if wanted < 0 {
        b"0123456789ABCDEF"
    } else {
        b"0123456789abcdef"
    };
    let mut text = [0; 8];
    let text = &mut text[..wanted.unsigned_abs().min(8) as usize];
    for digit in text.iter_mut().rev() {
        *digit = digits[(rest & 15) as usize];
        rest >>= 4;
    }
    lua.push(text);
    1
}
