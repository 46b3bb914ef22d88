//! The number operations that Lua's core leaves to the C library. Here they give the same results on every machine.

use crate::ffi::script_charge;
use std::ffi::{c_char, c_int};

/// Lua's `^`.
#[unsafe(no_mangle)]
extern "C" fn script_power(base: f64, exponent: f64) -> f64 {
    libm::pow(base, exponent)
}

/// Returns the number, with every `nan` replaced by one fixed `nan`. Processors differ in its sign, which shows when it is printed.
pub(crate) fn with_one_nan(number: f64) -> f64 {
    if number.is_nan() {
        f64::NAN.copysign(-1.0)
    } else {
        number
    }
}

/// Truncates a number. Out of range, the result is that of most processors.
pub(crate) fn whole(number: f64) -> i64 {
    const RANGE: f64 = (1u64 << 63) as f64;
    if (-RANGE..RANGE).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Like [`whole`], for numbers from 0 to 2^64. Negative numbers wrap around.
pub(crate) fn whole_unsigned(number: f64) -> u64 {
    const HALF: u64 = 1 << 63;
    if number >= HALF as f64 {
        whole(number - HALF as f64) as u64 ^ HALF
    } else {
        whole(number) as u64
    }
}

/// Parses the number at the start of `text` as C does, including `inf`, `nan` and hexadecimal. Returns the number and its length, which is
/// 0 if there is no number.
///
/// # Safety
///
/// A zero byte follows `text`.
pub(crate) unsafe fn parse(text: &[u8]) -> (f64, usize) {
    let start = text.as_ptr().cast::<c_char>();
    let mut end = std::ptr::null_mut();
    // SAFETY: as promised by the caller.
    let number = unsafe { libc::strtod(start, &mut end) };
    (number, end.addr() - start.addr())
}

/// Formatting a whole number takes as long as copying this many bytes. Other numbers need C's function, which takes longer.
const BYTES_FOR_WHOLE: usize = 512;
const BYTES_FOR_FRACTION: usize = 2048;

/// Digits of the number's text in Lua.
const DIGITS: c_int = 14;

/// A number's text with up to 17 digits, without trailing zeros.
pub(crate) struct Text {
    /// The longest text has 24 characters.
    bytes: [u8; 32],
    len: usize,
}

impl Text {
    pub(crate) fn new(number: f64, digits: c_int) -> Self {
        let mut text = Text {
            bytes: [0; 32],
            len: 0,
        };
        if number.fract() == 0.0
            && number.abs() < 10f64.powi(digits)
            && number.to_bits() != (-0.0f64).to_bits()
        {
            // SAFETY: decreases a thread-local number.
            unsafe { script_charge(BYTES_FOR_WHOLE) };
            let mut buffer = itoa::Buffer::new();
            let whole = buffer.format(number as i64);
            text.len = whole.len();
            text.bytes[..whole.len()].copy_from_slice(whole.as_bytes());
            return text;
        }
        // SAFETY: there is room, and the format has a number of digits and a double.
        unsafe {
            script_charge(BYTES_FOR_FRACTION);
            let to = text.bytes.as_mut_ptr().cast();
            text.len =
                libc::snprintf(to, 32, c"%.*g".as_ptr(), digits, with_one_nan(number)) as usize;
        }
        text
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// Writes a number as Lua's `tostring` does, and returns the length.
///
/// # Safety
///
/// There is room for 32 bytes at `to`.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_write_number(to: *mut c_char, number: f64) -> c_int {
    let text = Text::new(number, DIGITS);
    // SAFETY: as promised by the caller. The text is shorter, so that a zero follows it.
    unsafe { std::ptr::copy_nonoverlapping(text.bytes.as_ptr(), to.cast(), text.bytes.len()) };
    text.len as c_int
}
