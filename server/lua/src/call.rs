//! The state of the running script, for the functions that Lua calls.

use crate::api::Stack;
use crate::ffi::{self, script_get_steps, script_set_steps};
use crate::random::Random;
use crate::to_reply::Open;
use crate::{Edition, Host, Stop};
use bytes::BytesMut;
use resp::Protocol;
use std::ffi::{c_int, c_long};

/// After so many steps the host is asked whether the script may go on.
const STEPS_BETWEEN_PAUSES: u64 = 1 << 20;

/// One run of a script. It lives outside the protected call, so it may own what Lua's errors would leak.
pub(crate) struct Call<'a> {
    pub(crate) host: &'a mut dyn Host,
    pub(crate) edition: Edition,
    /// What `redis.call` answers in.
    pub(crate) protocol: Protocol,
    pub(crate) random: Random,
    pub(crate) buffers: &'a mut Buffers,
    /// Functions that a library registered while it was loaded; `None` when no library is being loaded.
    pub(crate) registered: Option<Vec<crate::library::Function>>,
    pub(crate) ended: Option<Ended>,
    limit: u64,
    /// Steps beyond those that C counts down.
    reserve: u64,
}

/// Memory that one run leaves to the next.
#[derive(Default)]
pub(crate) struct Buffers {
    /// The reply to the command that a script called.
    pub(crate) reply: BytesMut,
    /// The command's arguments: strings on Lua's stack.
    pub(crate) arguments: Vec<&'static [u8]>,
    /// Tables of the script's reply of which some elements are written.
    pub(crate) open: Vec<Open>,
}

/// A larger buffer is not kept.
const MAX_KEPT: usize = 1 << 20;

/// Why a script can't go on. No `pcall` catches this: each further step raises the error again.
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
        steps: u64,
        seed: u64,
    ) -> Self {
        if buffers.reply.capacity() > MAX_KEPT {
            buffers.reply = BytesMut::new();
        }
        let limit = steps.min(i64::MAX as u64);
        let first = limit.min(STEPS_BETWEEN_PAUSES);
        // SAFETY: sets a number of this thread.
        unsafe { script_set_steps(first as c_long) };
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

    /// Steps that are left; negative when too many were taken at once.
    fn steps_left(&self) -> i64 {
        // SAFETY: reads a number of this thread.
        self.reserve as i64 + unsafe { script_get_steps() } as i64
    }

    /// Steps taken since the start.
    pub(crate) fn steps(&self) -> u64 {
        (self.limit as i64 - self.steps_left()).clamp(0, self.limit as i64) as u64
    }

    /// Ends the script: every further step is an error.
    pub(crate) fn end(&mut self, why: Ended) {
        self.ended.get_or_insert(why);
        self.limit = self.steps();
        self.reserve = 0;
        // SAFETY: sets a number of this thread.
        unsafe { script_set_steps(-1) };
    }

    /// Lets C count further, if there are steps left and the host agrees.
    fn go_on(&mut self) {
        let left = self.steps_left();
        if left < 0 {
            return self.end(Ended::UsedUp);
        }
        if self.host.pause() == Err(Stop) {
            return self.end(Ended::Stopped);
        }
        let next = (left as u64).min(STEPS_BETWEEN_PAUSES);
        self.reserve = left as u64 - next;
        // SAFETY: sets a number of this thread.
        unsafe { script_set_steps(next as c_long) };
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

/// Raises the error that ends a script. No handler is called: that would be a step.
pub(crate) fn end_script(lua: Stack) -> ! {
    const ERROR_IN_SCRIPT: c_int = 2;
    lua.push_nil();
    // SAFETY: as for every error, see the page of `api`.
    unsafe { ffi::luaD_throw(lua, ERROR_IN_SCRIPT) }
}
