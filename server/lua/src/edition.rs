//! Editions: versions of all the behaviour of this crate that a script could notice.

use crate::api::Stack;
use std::ffi::c_void;

/// A version of how scripts run. Within an edition the globals, the order of `pairs` and the fuel costs never change, so an old log always
/// has the same result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// Reports version 7.2.4, and hashes at most 32 bytes of a string.
    First,
    /// Reports version 7.4.0, has Valkey's global `server`, and hashes whole strings. Instructions, allocations, formats and the values of
    /// replies use fuel too.
    Second,
    /// Reports version 8.8.0. Has `cjson.decode_array_with_array_mt`, and encodes a table with that metatable as an array.
    Third,
    /// As in Redis 8.12, a function replaces an earlier one of its library that has the same name, ignoring case.
    Fourth,
}

impl Edition {
    /// All editions, the oldest first.
    pub const ALL: [Self; 4] = [Self::First, Self::Second, Self::Third, Self::Fourth];

    /// `redis.REDIS_VERSION` and `redis.REDIS_VERSION_NUM`.
    pub const fn redis_version(self) -> (&'static str, i32) {
        match self {
            Self::First => ("7.2.4", 0x0007_0204),
            Self::Second => ("7.4.0", 0x0007_0400),
            Self::Third | Self::Fourth => ("8.8.0", 0x0008_0800),
        }
    }

    /// The fuel that counts as one second. From the second edition on, using it takes 0.2 to 3 seconds on a small server.
    pub const fn fuel_per_second(self) -> u64 {
        match self {
            Self::First => 200_000_000,
            Self::Second | Self::Third | Self::Fourth => 100_000_000,
        }
    }
}

/// Lua calls [`count_instructions`] after this many instructions. Otherwise a long loop body would cost only one unit of fuel.
pub(crate) const COUNTED_INSTRUCTIONS: i32 = 256;

/// Instructions per unit of fuel.
const INSTRUCTIONS_PER_FUEL: usize = 4;

/// Lua's hook.
pub(crate) extern "C-unwind" fn count_instructions(lua: Stack, _: *mut c_void) {
    lua.use_fuel(COUNTED_INSTRUCTIONS as usize / INSTRUCTIONS_PER_FUEL);
}

impl Stack {
    /// The edition of the running state.
    pub(crate) fn edition(self) -> Edition {
        self.call().edition
    }

    /// Uses fuel for work that the first edition does not count.
    #[inline]
    pub(crate) fn use_fuel_since_second(self, fuel: usize) {
        if self.edition() != Edition::First {
            self.use_fuel(fuel);
        }
    }
}
