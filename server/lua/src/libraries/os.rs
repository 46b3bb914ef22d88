//! `os`. Scripts get only `clock`.

use crate::api::{Function, Stack};
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 1] = [(c"clock", clock)];

/// About as many as a processor takes.
const STEPS_PER_SECOND: f64 = 200_000_000.0;

/// The time since the script began, from its steps: so it is the same on every replica.
extern "C-unwind" fn clock(lua: Stack) -> c_int {
    lua.push_number(lua.call().steps() as f64 / STEPS_PER_SECOND);
    1
}
