//! Estimates how far a pass over a Region's records has come.

use super::RecordFormat;
use crate::ids::SLOT_COUNT;
use crate::keys;

/// The progress of a pass over records in their order. It assumes that all slots have the same size.
#[derive(Clone, Default)]
pub struct ScanProgress {
    slot: u16,
    bytes: u64,
    /// The long strings of the keys so far, which are still to come in the last slot.
    detached_bytes: u64,
}

impl ScanProgress {
    /// The pass has come to this record.
    pub fn reach(&mut self, format: RecordFormat, key: &[u8], value: &[u8]) {
        let Some(slot) = keys::slot_of_record(key) else {
            // System records begin the next Region.
            *self = Self::default();
            return;
        };
        self.slot = slot;
        self.bytes += (key.len() + value.len()) as u64;
        if slot == SLOT_COUNT - 1 {
            self.detached_bytes = self.detached_bytes.saturating_sub(value.len() as u64);
        }
        self.detached_bytes += (format.detached_bytes)(key, value);
    }

    /// From 0 to 99.
    pub fn percent(&self) -> u8 {
        let of_passed_slots = 100 * self.bytes / (self.bytes + self.detached_bytes).max(1);
        (of_passed_slots * u64::from(self.slot) / u64::from(SLOT_COUNT)) as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_follows_the_slots_and_then_the_long_strings() {
        let format = RecordFormat {
            detached_bytes: |_, _| 0,
            live_records: |_| Box::new(|_, _| Ok(true)),
        };
        let pass = |detached_bytes| {
            let mut progress = ScanProgress {
                detached_bytes,
                ..ScanProgress::default()
            };
            [0, SLOT_COUNT / 2, SLOT_COUNT - 1, SLOT_COUNT - 1].map(|slot| {
                progress.reach(format, &keys::data_records(slot, SLOT_COUNT).0, &[0; 1000]);
                progress.percent()
            })
        };
        assert_eq!(pass(0), [0, 50, 99, 99]);
        assert_eq!(pass(2000), [0, 25, 74, 99]);
    }
}
