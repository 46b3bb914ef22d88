//! Transparent huge pages, which the system may give to any process.
//!
//! mimalloc is built never to ask for them. If the system enables them for all processes, only the process itself can opt out.
#![expect(unsafe_code, reason = "prctl has no safe form in the standard library")]

use std::io;

/// Turns off transparent huge pages for the process.
pub fn refuse() -> io::Result<()> {
    // SAFETY: sets a flag of the process, and touches no memory.
    match unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_reports_huge_pages_as_disabled() {
        refuse().expect("the system has them");
        // SAFETY: reads a flag.
        let is_refused = unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0, 0, 0, 0) };
        assert_eq!(is_refused, 1);
    }
}
