//! Changes the command line that `ps` shows. The system reads it from the strings that it has placed, one after another, on the stack.
#![expect(unsafe_code, reason = "the arguments have no safe mutable form")]

use std::ffi::{CStr, OsString, c_char};
use std::os::unix::ffi::OsStrExt as _;

/// Replaces the process's arguments, `given`, by others of the same lengths. No other thread may be running.
pub fn overwrite_arguments(given: &[OsString], shown: &[OsString]) {
    let mut at = first_argument();
    for (given, shown) in given.iter().zip(shown) {
        // SAFETY: `at` points to the first argument, or to the string after one that is not the last.
        let is_there =
            !at.is_null() && unsafe { CStr::from_ptr(at) }.to_bytes() == given.as_bytes();
        if !is_there || given.len() != shown.len() {
            return;
        }
        // SAFETY: the string is writable, has this length, and nothing reads it meanwhile.
        unsafe {
            at.copy_from_nonoverlapping(shown.as_bytes().as_ptr().cast(), shown.len());
            at = at.add(shown.len() + 1);
        }
    }
}

/// The original `argv[0]`.
fn first_argument() -> *mut c_char {
    cfg_select! {
        target_os = "linux" => {
            unsafe extern "C" {
                static program_invocation_name: *mut c_char;
            }
            // SAFETY: glibc and musl both set it before `main`.
            unsafe { program_invocation_name }
        }
        _ => {
            unsafe extern "C" {
                fn _NSGetArgv() -> *mut *mut *mut c_char;
            }
            // SAFETY: it points to `argv`, which has at least its terminating element.
            unsafe { **_NSGetArgv() }
        }
    }
}
