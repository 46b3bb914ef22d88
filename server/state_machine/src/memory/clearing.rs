//! Makes room in memory for a collection that is being loaded, and for a reply that holds all of it.
//!
//! Other objects are dropped from memory to make room, based on the data set's accounting. But dropped objects leave holes: the allocator
//! cannot release a page that still holds live data. Releasing free pages also takes time. So the load waits for resident memory to fall,
//! and more objects are dropped meanwhile. Only the requesting client notices.

use std::thread;
use std::time::Duration;

use keyspace::dataset::Headroom;
use os::allocator;
use os::allocator::resident;
use os::system;

use crate::Machine;

/// The memory still needed, as a ratio to the bytes read. The object is accounted for only when it is complete, and the reply follows.
const TO_COME_PARTS: (u64, u64) = (5, 2);

/// The share of that need which becomes resident, as a multiple of the bytes read: the reply, and as much of the object again.
const RESIDENT_TO_COME_PARTS: u64 = 2;

/// The most objects dropped each time the lock is taken.
const DROPPED_AT_ONCE: usize = 256;

/// The most rounds of dropping between two chunks that are read. Other clients may fill the freed memory meanwhile.
const MOST_DROPS: usize = 64;

/// The interval between checks of resident memory. Freed memory returns to the system after about twice this time.
const WAIT: Duration = Duration::from_millis(5);

/// How long a load may wait for each megabyte that it has read. Reading a megabyte takes about as long.
const TIMEOUT_PER_MB: Duration = Duration::from_millis(16);
const MAX_TIMEOUT: Duration = Duration::from_millis(250);

/// Makes room while a collection is read.
pub struct Clearing<'m> {
    machine: &'m Machine,
    headroom: Headroom,
    /// Bytes of elements read so far.
    read: u64,
    /// Extra bytes to drop, because resident memory fell by less than was dropped.
    more: u64,
    waited: Duration,
}

impl<'m> Clearing<'m> {
    /// Starts with nothing read.
    pub fn new(machine: &'m Machine) -> Self {
        Self {
            machine,
            headroom: machine.dataset().read().capacity().headroom(),
            read: 0,
            more: 0,
            waited: Duration::ZERO,
        }
    }

    /// Makes room. Call it after every chunk, with the bytes read so far.
    pub fn has_read(&mut self, bytes: u64) {
        self.read = bytes;
        let dataset = self.machine.dataset();
        let maxmemory = dataset.read().capacity().process_limit_bytes();
        if maxmemory == 0 {
            return;
        }
        self.drop_others();
        let Some(target) = resident::target_bytes(maxmemory) else {
            return;
        };
        let most = target.saturating_sub(bytes.saturating_mul(RESIDENT_TO_COME_PARTS));
        while let Some(over) = resident_above(most) {
            if self.waited >= timeout(bytes) {
                break;
            }
            thread::sleep(WAIT);
            self.waited += WAIT;
            self.more += over / 2;
            self.drop_others();
        }
    }

    /// Reserves free memory for the `bytes` read so far, in place of [`Self::has_read`]. Drops nothing.
    pub(super) fn reserve(&mut self, bytes: u64) {
        self.read = bytes;
        self.headroom.set(bytes);
    }

    /// Keeps room for the reply alone, once the object is accounted for.
    pub fn for_reply(mut self) -> Headroom {
        self.headroom.set(self.read);
        self.headroom
    }

    /// Keeps room for both the reply and the object, if the object is not accounted for.
    pub fn for_all(mut self) -> Headroom {
        self.headroom.set(to_come(self.read));
        self.headroom
    }

    fn drop_others(&mut self) {
        self.headroom
            .set(to_come(self.read).saturating_add(self.more));
        self.machine.pressure().ask_others_for_room();
        for _ in 0..MOST_DROPS {
            if self.machine.change().drop_cold(DROPPED_AT_ONCE) == 0 {
                break;
            }
        }
        allocator::ask_all();
        allocator::collect_if_asked();
    }
}

fn to_come(read: u64) -> u64 {
    read.saturating_mul(TO_COME_PARTS.0) / TO_COME_PARTS.1
}

fn timeout(read: u64) -> Duration {
    let megabytes = read as f64 / f64::from(1 << 20);
    TIMEOUT_PER_MB.mul_f64(megabytes).min(MAX_TIMEOUT)
}

/// The bytes of resident memory above `most`, if any.
fn resident_above(most: u64) -> Option<u64> {
    let over = system::resident_bytes()?.saturating_sub(most);
    (over > 0).then_some(over)
}
