//! The replicated state of CLIENT PAUSE. It is kept with the data, so a node that restarts or joins knows it.

use crate::dataset::Dataset;
use crate::proto::store::Pause;

impl Dataset {
    /// The last pause, as of the last entry executed. It may be over.
    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    /// Whether a pause lasts at the time of the last entry executed.
    #[inline]
    pub fn is_paused(&self) -> bool {
        self.pause.until_ms > self.now_ms()
    }
}
