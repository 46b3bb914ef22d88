//! `os`. Scripts get only `clock`.

use crate::api::{Function, Stack};
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 1] = [(c"clock", clock)];

/// The time since the script began. It is computed from the fuel used, so it is the same on every replica.
extern "C-unwind" fn clock(lua: Stack) -> c_int {
    lua.push_number(lua.call().fuel() as f64 / lua.edition().fuel_per_second() as f64);
    1
}
