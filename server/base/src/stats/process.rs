//! The operating system's figures for this process and its machine. A figure that is not available is 0.

use std::ffi::CStr;
use std::time::Duration;

use os::system;

/// CPU time that all threads of this process have used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTimes {
    /// In user mode.
    pub user: Duration,
    /// In the kernel.
    pub system: Duration,
}

/// Memory of this process and of the machine, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessMemory {
    /// Resident now.
    pub resident_bytes: u64,
    /// The machine's total memory.
    pub system_bytes: u64,
}

/// Reads the CPU time used so far.
pub fn cpu_times() -> CpuTimes {
    let usage = usage(libc::RUSAGE_SELF);
    CpuTimes {
        user: duration(usage.ru_utime),
        system: duration(usage.ru_stime),
    }
}

/// The blocks that the calling thread has read from devices, and not from the page cache.
pub(super) fn blocks_read_by_thread() -> libc::c_long {
    usage(system::THREAD_USAGE).ru_inblock
}

#[expect(
    unsafe_code,
    reason = "getrusage has no safe form in the standard library"
)]
fn usage(who: libc::c_int) -> libc::rusage {
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: `usage` is valid for a write of an rusage; all zeroes is a valid one if the call fails.
    unsafe {
        libc::getrusage(who, usage.as_mut_ptr());
        usage.assume_init()
    }
}

fn duration(time: libc::timeval) -> Duration {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let micros = u64::try_from(time.tv_usec).unwrap_or(0);
    Duration::from_secs(seconds) + Duration::from_micros(micros)
}

/// Reads the current figures of memory.
pub fn memory() -> ProcessMemory {
    ProcessMemory {
        resident_bytes: system::resident_bytes().unwrap_or(0),
        system_bytes: system::machine_bytes().unwrap_or(0),
    }
}

/// Name, release and machine of the operating system, as `uname -srm` prints them.
#[expect(unsafe_code, reason = "uname has no safe form in the standard library")]
pub fn operating_system() -> String {
    // SAFETY: each field ends with a zero, whether the call fills it or fails.
    let [name, release] = unsafe {
        let mut names: libc::utsname = std::mem::zeroed();
        libc::uname(&raw mut names);
        [names.sysname, names.release]
            .map(|it| CStr::from_ptr(it.as_ptr()).to_string_lossy().into_owned())
    };
    format!("{name} {release} {}", std::env::consts::ARCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_memory_and_uses_cpu() {
        let memory = memory();
        assert!(memory.resident_bytes > 1 << 20);
        assert!(memory.system_bytes > memory.resident_bytes);
        let before = cpu_times();
        let mut sum = 0u64;
        while cpu_times() == before {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(cpu_times().user + cpu_times().system > before.user + before.system);
        assert!(operating_system().contains(std::env::consts::ARCH));
        assert!(matches!(
            operating_system().split(' ').next(),
            Some("Linux" | "Darwin")
        ));
    }
}
