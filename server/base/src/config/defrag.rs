//! The directives of defragmentation.

use super::directives::Directive;
use super::fields::{LONG_MAX, MB, bool_of, int_of, memory_of};

/// When defragmentation runs, and how fast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefragSettings {
    /// `activedefrag`
    pub is_on: bool,
    /// `active-defrag-ignore-bytes`
    pub ignored_bytes: u64,
    /// `active-defrag-threshold-lower`
    pub threshold_percent: u32,
    /// `active-defrag-cycle-max`
    pub cpu_percent: u32,
}

impl Default for DefragSettings {
    fn default() -> Self {
        Self {
            is_on: true,
            ignored_bytes: 16 * MB,
            threshold_percent: 10,
            cpu_percent: 25,
        }
    }
}

impl DefragSettings {
    /// The least waste that is worth a defragmentation of data of this size.
    pub fn threshold_bytes(self, data_bytes: u64) -> u64 {
        let of_data = data_bytes / 100 * u64::from(self.threshold_percent);
        self.ignored_bytes.max(of_data).max(MB)
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "activedefrag",
        "yes",
        bool_of!(defrag.is_on),
        "Enables defragmentation. When keys are deleted or change in size, a few remaining values can keep many pages of memory in use. The \
         server then moves these values in the background, and returns the pages to the operating system. See \
         docs/sizing.md#fragmentation.",
    )
    .run_time(),
    Directive::new(
        "active-defrag-ignore-bytes",
        "16mb",
        memory_of!(defrag.ignored_bytes, 0, LONG_MAX),
        "Defragmentation starts only when it could free about this much memory.",
    )
    .run_time(),
    Directive::new(
        "active-defrag-threshold-lower",
        "10",
        int_of!(defrag.threshold_percent, 0, 1000),
        "Defragmentation starts only when it could free about this percentage of the size of the data.",
    )
    .run_time(),
    Directive::new(
        "active-defrag-cycle-max",
        "25",
        int_of!(defrag.cpu_percent, 1, 99),
        "The percentage of one CPU core that defragmentation may use while it runs.",
    )
    .run_time(),
];
