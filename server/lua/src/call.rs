//! The state of the running script, for the functions that Lua calls.

use crate::api::Stack;
use crate::ffi::{self, script_get_fuel, script_set_fuel};
use crate::random::Random;
use crate::to_reply::Open;
use crate::{Edition, Host, Stop};
use bytes::BytesMut;
use resp::Protocol;
use std::ffi::{c_int, c_long};

/// Each time this much fuel is used, the host is asked whether the script may go on.
const FUEL_BETWEEN_PAUSES: u64 = 1 << 20;

/// One run of a script. It lives outside the protected call, so it can own values that a Lua error would leak.
pub(crate) struct Call<'a> {
    pub(crate) host: &'a mut dyn Host,
    pub(crate) edition: Edition,
    /// The protocol of the replies to `redis.call`.
    pub(crate) protocol: Protocol,
    pub(crate) random: Random,
    pub(crate) buffers: &'a mut Buffers,
    /// Functions that a library registered while it was loaded; `None` when no library is being loaded.
    pub(crate) registered: Option<Vec<crate::library::Function>>,
    pub(crate) ended: Option<Ended>,
    limit: u64,
    /// The fuel that is not yet in the counter in C.
    reserve: u64,
}

/// Buffers that are reused from one run to the next.
#[derive(Default)]
pub(crate) struct Buffers {
    /// The reply to the command that a script called.
    pub(crate) reply: BytesMut,
    /// The command's arguments: strings on Lua's stack.
    pub(crate) arguments: Vec<&'static [u8]>,
    /// The partly written tables of the script's reply.
    pub(crate) open: Vec<Open>,
}

/// A larger buffer is not kept.
const MAX_KEPT: usize = 1 << 20;

/// Why a script can't go on. `pcall` cannot catch this: each further use of fuel raises the error again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    Stopped,
    UsedUp,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        edition: Edition,
        host: &'a mut dyn Host,
        buffers: &'a mut Buffers,
        fuel: u64,
        seed: u64,
    ) -> Self {
        if buffers.reply.capacity() > MAX_KEPT {
            buffers.reply = BytesMut::new();
        }
        let limit = fuel.min(i64::MAX as u64);
        let first = limit.min(FUEL_BETWEEN_PAUSES);
        // SAFETY: sets a thread-local number.
        unsafe { script_set_fuel(first as c_long) };
        Call {
            host,
            edition,
            protocol: Protocol::Resp2,
            random: Random::new(seed as i32),
            buffers,
            registered: None,
            ended: None,
            limit,
            reserve: limit - first,
        }
    }

    /// The fuel left. Negative if too much was used at once.
    fn fuel_left(&self) -> i64 {
        // SAFETY: reads a thread-local number.
        self.reserve as i64 + unsafe { script_get_fuel() } as i64
    }

    /// The fuel used since the start.
    pub(crate) fn fuel(&self) -> u64 {
        (self.limit as i64 - self.fuel_left()).clamp(0, self.limit as i64) as u64
    }

    /// Ends the script: every further use of fuel is an error.
    pub(crate) fn end(&mut self, why: Ended) {
        self.ended.get_or_insert(why);
        self.limit = self.fuel();
        self.reserve = 0;
        // SAFETY: sets a thread-local number.
        unsafe { script_set_fuel(-1) };
    }

    /// Refills the counter in C, if fuel is left and the host agrees.
    fn go_on(&mut self) {
        let left = self.fuel_left();
        if left < 0 {
            return self.end(Ended::UsedUp);
        }
        if self.host.pause() == Err(Stop) {
            return self.end(Ended::Stopped);
        }
        let next = (left as u64).min(FUEL_BETWEEN_PAUSES);
        self.reserve = left as u64 - next;
        // SAFETY: sets a thread-local number.
        unsafe { script_set_fuel(next as c_long) };
    }
}

/// Lua calls this when its counter is below 0.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn script_used_up(lua: Stack) {
    let call = lua.call();
    if call.ended.is_none() {
        call.go_on();
    }
    if call.ended.is_some() {
        end_script(lua);
    }
}

/// Raises the error that ends a script. No handler is called, because it would need fuel.
pub(crate) fn end_script(lua: Stack) -> ! {
    const ERROR_IN_SCRIPT: c_int = 2;
    lua.push_nil();
    // SAFETY: as for every Lua error: see the module `api`.
    unsafe { ffi::luaD_throw(lua, ERROR_IN_SCRIPT) }
}
