//! The operating system's figures for this process and its machine. A figure that is not available is 0.

use std::fs;
use std::time::Duration;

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
    usage(libc::RUSAGE_THREAD).ru_inblock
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

/// Reads memory from `/proc`.
pub fn memory() -> ProcessMemory {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let machine = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    ProcessMemory {
        resident_bytes: kilobytes(&status, "VmRSS:"),
        system_bytes: kilobytes(&machine, "MemTotal:"),
    }
}

/// The value of a `Name:   123 kB` line, in bytes.
fn kilobytes(text: &str, name: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    let digits = value.and_then(|value| value.split_ascii_whitespace().next());
    let number = digits.and_then(|digits| digits.parse::<u64>().ok());
    number.unwrap_or(0) * 1024
}

/// Name, release and machine of the operating system, as `uname -srm` prints them.
pub fn operating_system() -> String {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let name = fs::read_to_string("/proc/sys/kernel/ostype")
        .unwrap_or_else(|_| std::env::consts::OS.to_owned());
    [name.trim(), release.trim(), std::env::consts::ARCH].join(" ")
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
    }

    #[test]
    fn lines_of_proc() {
        assert_eq!(
            kilobytes("VmPeak:\t 9 kB\nVmRSS:\t   12 kB\n", "VmRSS:"),
            12 * 1024
        );
        assert_eq!(kilobytes("", "VmRSS:"), 0);
    }
}
