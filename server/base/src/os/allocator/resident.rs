//! The resident memory of the process, and its target.

/// The target as a fraction of `maxmemory`. The process may exceed `maxmemory` by a quarter, mostly left for growth between two checks.
const TARGET_PARTS: (u64, u64) = (17, 16);
/// Below this the program alone would leave no room for data.
const LEAST_MAXMEMORY_BYTES: u64 = 32 << 20;

/// The most resident memory to aim for with this `maxmemory`. `None` if there is no limit, or it leaves no room for data.
pub fn target_bytes(maxmemory: u64) -> Option<u64> {
    (maxmemory >= LEAST_MAXMEMORY_BYTES).then_some(maxmemory / TARGET_PARTS.1 * TARGET_PARTS.0)
}

/// Resident memory of the process; `None` if the system does not report it.
pub fn bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kilobytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kilobytes * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resident_size_is_read_from_the_system() {
        assert!(bytes().is_some_and(|bytes| bytes > 100_000));
    }
}
