//! `string.format`.

use crate::api::Stack;
use crate::buffer::Buffer;
use crate::errors::until_zero;
use crate::numbers;
use std::ffi::{c_char, c_int};

/// The longest item: 99 places after the point of the greatest number, and some to spare.
const MAX_ITEM: usize = 512;

/// Fuel for a formatted item. It is charged twice; only a new edition may change that.
const FUEL_PER_ITEM: usize = 12;

/// A specification such as `%-5.2f`, for C.
struct Specification {
    text: [u8; 20],
    len: usize,
    has_precision: bool,
}

pub(super) extern "C-unwind" fn format(lua: Stack) -> c_int {
    let top = lua.top();
    let mut rest = lua.check_text(1);
    let mut argument = 1;
    let mut whole = Buffer::new(lua);
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        whole.add(&rest[..at]);
        rest = &rest[at + 1..];
        if let Some((b'%', after)) = rest.split_first() {
            whole.add(b"%");
            rest = after;
            continue;
        }
        argument += 1;
        if argument > top {
            lua.fail_argument(argument, c"no value");
        }
        lua.use_fuel_since_second(FUEL_PER_ITEM);
        let mut specification = Specification::read(lua, &mut rest);
        let conversion = rest.first().copied().unwrap_or(0);
        rest = rest.get(1..).unwrap_or_default();
        add_item(lua, &mut whole, argument, &mut specification, conversion);
    }
    whole.add(rest);
    whole.push();
    1
}

impl Specification {
    /// Takes flags, width and precision from `rest`.
    fn read(lua: Stack, rest: &mut &[u8]) -> Self {
        let start = *rest;
        let digits = |text: &[u8]| {
            text.iter()
                .take(2)
                .take_while(|byte| byte.is_ascii_digit())
                .count()
        };
        let mut len = start
            .iter()
            .take_while(|byte| b"-+ #0".contains(byte))
            .count();
        if len > 5 {
            lua.fail(&[b"invalid format (repeated flags)"]);
        }
        len += digits(&start[len..]);
        let has_precision = start.get(len) == Some(&b'.');
        if has_precision {
            len += 1;
            len += digits(&start[len..]);
        }
        if start.get(len).is_some_and(u8::is_ascii_digit) {
            lua.fail(&[b"invalid format (width or precision too long)"]);
        }
        *rest = &start[len..];
        lua.use_fuel_since_second(FUEL_PER_ITEM);
        let mut specification = Specification {
            text: [0; 20],
            len: 0,
            has_precision,
        };
        specification.add(b"%");
        specification.add(&start[..len]);
        specification
    }

    fn add(&mut self, text: &[u8]) {
        self.text[self.len..][..text.len()].copy_from_slice(text);
        self.len += text.len();
    }

    /// The text as a C string.
    fn as_ptr(&self) -> *const c_char {
        self.text.as_ptr().cast()
    }
}

/// Adds the argument, formatted by the specification.
fn add_item(
    lua: Stack,
    whole: &mut Buffer,
    argument: c_int,
    specification: &mut Specification,
    conversion: u8,
) {
    let mut item = [0u8; MAX_ITEM];
    let to = item.as_mut_ptr().cast::<c_char>();
    // SAFETY, for all calls of `snprintf`: the specification has one item, and its argument is of that type.
    match conversion {
        b'c' => {
            specification.add(b"c");
            let byte = numbers::whole(lua.check_number(argument)) as c_int;
            unsafe { libc::snprintf(to, MAX_ITEM, specification.as_ptr(), byte) };
        }
        b'd' | b'i' => {
            specification.add(b"lld");
            let number = numbers::whole(lua.check_number(argument));
            unsafe { libc::snprintf(to, MAX_ITEM, specification.as_ptr(), number) };
        }
        b'o' | b'u' | b'x' | b'X' => {
            specification.add(&[b'l', b'l', conversion]);
            let number = numbers::whole_unsigned(lua.check_number(argument));
            unsafe { libc::snprintf(to, MAX_ITEM, specification.as_ptr(), number) };
        }
        b'e' | b'E' | b'f' | b'g' | b'G' => {
            specification.add(&[conversion]);
            let number = numbers::with_one_nan(lua.check_number(argument));
            unsafe { libc::snprintf(to, MAX_ITEM, specification.as_ptr(), number) };
        }
        b'q' => return add_quoted(whole, lua.check_text(argument)),
        b's' => {
            let text = lua.check_text(argument);
            if !specification.has_precision && text.len() >= 100 {
                return whole.add(text);
            }
            specification.add(b"s");
            // Lua ends each string with a zero.
            unsafe { libc::snprintf(to, MAX_ITEM, specification.as_ptr(), text.as_ptr()) };
        }
        0 => lua.fail(&[b"invalid option '%' to 'format'"]),
        _ => lua.fail(&[b"invalid option '%", &[conversion], b"' to 'format'"]),
    }
    whole.add(until_zero(&item));
}

/// Adds the text as a quoted Lua literal.
fn add_quoted(whole: &mut Buffer, text: &[u8]) {
    whole.add(b"\"");
    for byte in text {
        match byte {
            b'"' | b'\\' | b'\n' => whole.add(&[b'\\', *byte]),
            b'\r' => whole.add(b"\\r"),
            0 => whole.add(b"\\000"),
            _ => whole.add(&[*byte]),
        }
    }
    whole.add(b"\"");
}
