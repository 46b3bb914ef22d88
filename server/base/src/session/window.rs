//! How many commands with long replies a connection puts into one entry.
//!
//! All replies of an entry are built before the client reads the first, and their size is not known beforehand. So a connection begins with
//! a few such commands, and sends more at a time while their replies stay short. Read-only batches need no window: they stop when their
//! replies are long.

/// The initial window. Usual pipelines fit from the start.
const FIRST: usize = 16;

/// The largest window. It bounds the harm when short replies are followed by long ones.
const WIDEST: usize = 256;

/// The replies of a full window should take this much.
const TARGET_BYTES: usize = 2 << 20;

/// The most commands with long replies that a connection puts into one entry.
#[derive(Clone, Copy, Debug)]
pub struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Self(FIRST)
    }
}

impl Window {
    /// The number of commands.
    pub fn get(self) -> usize {
        self.0
    }

    /// Adapts to a batch in which `commands` such commands produced `reply_bytes`. Only a full window grows.
    #[inline]
    pub fn learn(&mut self, commands: usize, reply_bytes: usize) {
        if commands >= self.0 || reply_bytes > TARGET_BYTES {
            self.0 = (TARGET_BYTES * commands / reply_bytes.max(1)).clamp(1, WIDEST);
        }
    }
}
