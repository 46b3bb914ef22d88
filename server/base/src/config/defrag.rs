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
    /// `active-defrag-threshold-upper`
    pub urgent_percent: u32,
    /// `active-defrag-cycle-min`
    pub least_cpu_percent: u32,
    /// `active-defrag-cycle-max`
    pub most_cpu_percent: u32,
}

impl Default for DefragSettings {
    fn default() -> Self {
        Self {
            is_on: true,
            ignored_bytes: 16 * MB,
            threshold_percent: 10,
            urgent_percent: 30,
            least_cpu_percent: 15,
            most_cpu_percent: 75,
        }
    }
}

impl DefragSettings {
    /// The least waste that is worth a defragmentation of data of this size.
    pub fn threshold_bytes(self, data_bytes: u64) -> u64 {
        let of_data = data_bytes / 100 * u64::from(self.threshold_percent);
        self.ignored_bytes.max(of_data).max(MB)
    }

    /// The percentage of a core that defragmentation may use. It rises from the lower threshold to the upper one.
    pub fn cpu_percent(self, waste_bytes: u64, data_bytes: u64) -> u32 {
        let lower_bytes = self.threshold_bytes(data_bytes);
        let upper_bytes = (data_bytes / 100 * u64::from(self.urgent_percent)).max(lower_bytes + MB);
        let least = self.least_cpu_percent.min(self.most_cpu_percent);
        let beyond_bytes = waste_bytes.clamp(lower_bytes, upper_bytes) - lower_bytes;
        let more =
            u64::from(self.most_cpu_percent - least) * beyond_bytes / (upper_bytes - lower_bytes);
        least + more as u32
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
        "active-defrag-threshold-upper",
        "30",
        int_of!(defrag.urgent_percent, 0, 1000),
        "Defragmentation runs at its full speed when it could free this percentage of the size of the data.",
    )
    .run_time(),
    Directive::new(
        "active-defrag-cycle-min",
        "15",
        int_of!(defrag.least_cpu_percent, 1, 99),
        "The percentage of one CPU core that defragmentation may use at the lower threshold.",
    )
    .run_time(),
    Directive::new(
        "active-defrag-cycle-max",
        "75",
        int_of!(defrag.most_cpu_percent, 1, 99),
        "The percentage of one CPU core that defragmentation may use at the upper threshold. Commands wait while it works, for less than a \
         millisecond at a time.",
    )
    .run_time(),
];

#[cfg(test)]
mod tests {
    use super::{DefragSettings, MB};

    #[test]
    fn the_speed_rises_with_the_waste() {
        let settings = DefragSettings::default();
        let speed = |waste_mb| settings.cpu_percent(waste_mb * MB, 1000 * MB);
        assert_eq!([0, 100, 200, 300, 5000].map(speed), [15, 15, 45, 75, 75]);
        let limited = DefragSettings {
            most_cpu_percent: 5,
            ..settings
        };
        assert_eq!(limited.cpu_percent(u64::MAX, 0), 5);
    }
}
