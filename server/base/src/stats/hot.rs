//! The heaviest keys, clients and slots of the last 30 to 60 seconds, from samples. Always on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::ids::SLOT_COUNT;
use storage::proto::stats::{HotSpots, Load};
use storage::shard::slot_of;

use super::top::{Measurements, Top};

/// A report covers the window that is open, and the one before it.
const WINDOW: Duration = Duration::from_secs(30);

/// The most names that a report holds for each measure.
pub const MAX_REPORTED: usize = 64;

/// A key that was seen once is not hot.
const LEAST_KEY_REQUESTS: u64 = 2;

/// A slot is reported if a window has at least this many requests for it, and at least the total divided by `SLOT_PARTS`.
const LEAST_SLOT_REQUESTS: u32 = 1000;
const SLOT_PARTS: u64 = 2048;

/// The resources that one command has used.
pub struct CommandUsage<'a> {
    /// The keys that it names. They share its bytes and its time.
    pub keys: &'a [&'a [u8]],
    /// The size of the request and the reply.
    pub bytes: u64,
    /// The execution time.
    pub time_ns: u64,
}

impl CommandUsage<'_> {
    pub(super) fn amounts(&self) -> Measurements {
        Measurements([1, self.bytes, self.time_ns])
    }

    pub(super) fn add_keys_to(&self, top: &mut Top, weight: u64) {
        let parts = self.keys.len() as u64;
        for key in self.keys {
            let share = Measurements([1, self.bytes / parts, self.time_ns / parts]);
            top.add(key, share, weight);
        }
    }
}

#[derive(Default)]
struct HotWindow {
    keys: Top,
    clients: Top,
    /// Requests, by the slot of their first key. Empty until there is one.
    slots: Vec<u32>,
    total: Measurements,
    samples: u64,
}

impl HotWindow {
    fn report(&self, duration: Duration) -> HotSpots {
        HotSpots {
            duration_ms: duration.as_millis() as u64,
            total: Some(self.total.named(Bytes::new())),
            samples: self.samples,
            keys: self.keys.heaviest(MAX_REPORTED),
            clients: self.clients.heaviest(MAX_REPORTED),
            slots: self.busy_slots(),
        }
    }

    fn busy_slots(&self) -> Vec<Load> {
        let [total, ..] = self.total.0;
        let least = (total / SLOT_PARTS).max(LEAST_SLOT_REQUESTS.into());
        let slots = self
            .slots
            .iter()
            .map(|requests| u64::from(*requests))
            .enumerate();
        let busy = slots.filter(|(_, requests)| *requests >= least);
        busy.map(|(slot, requests)| Measurements([requests, 0, 0]).named(slot.to_string().into()))
            .collect()
    }
}

struct Windows {
    open: HotWindow,
    opened: Instant,
    closed: HotSpots,
}

impl Default for Windows {
    fn default() -> Self {
        Self {
            open: HotWindow::default(),
            opened: Instant::now(),
            closed: HotSpots::default(),
        }
    }
}

/// The samples of the open window, and the report of the previous window.
#[derive(Default)]
pub struct Hot(Mutex<Windows>);

impl Hot {
    /// Adds a command of `client` that stands for `weight` commands.
    pub fn add(&self, client: &str, usage: &CommandUsage<'_>, weight: u64) {
        let window = &mut self.0.lock().open;
        usage.add_keys_to(&mut window.keys, weight);
        window
            .clients
            .add(client.as_bytes(), usage.amounts(), weight);
        window.total.add(usage.amounts().times(weight));
        window.samples += 1;
        if let Some(key) = usage.keys.first() {
            window.slots.resize(SLOT_COUNT.into(), 0);
            let requests = &mut window.slots[usize::from(slot_of(key).get())];
            *requests = requests.saturating_add(weight as u32);
        }
    }

    /// Opens the next window when it is time.
    pub fn advance(&self, now: Instant) {
        let windows = &mut *self.0.lock();
        if now >= windows.opened + WINDOW {
            windows.closed = std::mem::take(&mut windows.open).report(now - windows.opened);
            windows.opened = now;
        }
    }

    /// Both windows together.
    pub fn report(&self) -> HotSpots {
        let windows = self.0.lock();
        let (open, closed) = (
            windows.open.report(windows.opened.elapsed()),
            windows.closed.clone(),
        );
        drop(windows);
        HotSpots {
            duration_ms: open.duration_ms + closed.duration_ms,
            ..sum(&[open, closed])
        }
    }
}

/// Merges the reports of several nodes, over the longest of their durations. Shorter ones are scaled up, so that rates are right.
pub fn merge(mut reports: Vec<HotSpots>) -> HotSpots {
    let duration_ms = reports
        .iter()
        .map(|report| report.duration_ms)
        .max()
        .unwrap_or(0);
    // A node that has just started had no load before, so its report is not scaled.
    for report in reports
        .iter_mut()
        .filter(|report| u128::from(report.duration_ms) >= WINDOW.as_millis())
    {
        let factor = duration_ms as f64 / report.duration_ms as f64;
        for load in report
            .keys
            .iter_mut()
            // Scaling must not make a second request out of one.
            .filter(|key| key.requests >= LEAST_KEY_REQUESTS)
            .chain(&mut report.clients)
            .chain(&mut report.slots)
            .chain(&mut report.total)
        {
            for figure in [&mut load.requests, &mut load.bytes, &mut load.time_ns] {
                *figure = (*figure as f64 * factor) as u64;
            }
        }
    }
    let mut all = sum(&reports);
    all.keys.retain(|key| key.requests >= LEAST_KEY_REQUESTS);
    HotSpots { duration_ms, ..all }
}

fn sum(reports: &[HotSpots]) -> HotSpots {
    let by_name = |loads_of: fn(&HotSpots) -> &[Load]| -> Vec<Load> {
        let mut sums = BTreeMap::<Bytes, Measurements>::new();
        for load in reports.iter().flat_map(loads_of) {
            sums.entry(load.name.clone())
                .or_default()
                .add(Measurements::of(load));
        }
        sums.into_iter()
            .map(|(name, sum)| sum.named(name))
            .collect()
    };
    HotSpots {
        duration_ms: 0,
        total: by_name(|report| report.total.as_slice()).pop(),
        samples: reports.iter().map(|report| report.samples).sum(),
        keys: by_name(|report| &report.keys),
        clients: by_name(|report| &report.clients),
        slots: by_name(|report| &report.slots),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USAGE: CommandUsage<'_> = CommandUsage {
        keys: &[b"a", b"b"],
        bytes: 100,
        time_ns: 10,
    };

    #[test]
    fn load_is_forgotten_after_two_windows() {
        let hot = Hot::default();
        (0..3).for_each(|_| hot.add("shop", &USAGE, 1));
        let start = Instant::now();
        hot.advance(start + WINDOW);
        hot.add("shop", &USAGE, 1);
        let report = hot.report();
        assert_eq!((report.keys[0].requests, report.keys[0].bytes), (4, 200));
        assert_eq!(report.clients[0].bytes, 400);
        hot.advance(start + 2 * WINDOW);
        assert_eq!(hot.report().keys[0].requests, 1);
    }

    #[test]
    fn few_samples_are_not_scaled_up() {
        let hot = Hot::default();
        for (key, samples) in [("once", 1), ("seldom", 3), ("often", 100)] {
            let keys = &[key.as_bytes()];
            (0..samples).for_each(|_| hot.add(key, &CommandUsage { keys, ..USAGE }, 500));
        }
        let merged = merge(vec![hot.report()]);
        let requests = |loads: &[Load]| Vec::from_iter(loads.iter().map(|it| it.requests));
        // By name: often, once, seldom.
        assert_eq!(requests(&merged.keys), [50_000, 3]);
        assert_eq!(requests(&merged.clients), [50_000, 1, 3]);
    }

    #[test]
    fn rates_of_stores_add_up() {
        let ten_a_second = |seconds: u64| {
            let hot = Hot::default();
            (0..seconds).for_each(|_| hot.add("shop", &USAGE, 10));
            HotSpots {
                duration_ms: 1000 * seconds,
                ..hot.report()
            }
        };
        let merged = merge(vec![ten_a_second(30), ten_a_second(60)]);
        assert_eq!(
            (merged.duration_ms, merged.keys[0].requests),
            (60_000, 1200)
        );
    }
}
