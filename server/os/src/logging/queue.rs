//! Passes log lines to a thread that writes them, so that a blocked output cannot stop the server.
//!
//! Standard output blocks when a log collector stalls, and a log file blocks when its disk hangs. Normally the caller waits until its line
//! is written, so no line is lost when the process is killed. If that takes too long, callers stop waiting until the queue is empty again.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// How long a caller waits for its line. That is less than a leader's lease.
const WAIT_LIMIT: Duration = Duration::from_millis(100);

/// The most bytes of lines that wait. Further lines are dropped and counted.
const MAX_BYTES: usize = 1 << 20;

#[derive(Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The numbers of lines that were queued, written and dropped so far.
    queued: u64,
    written: u64,
    dropped: u64,
    /// A caller has waited in vain.
    is_blocked: bool,
}

/// The lines that are not written yet.
#[derive(Default)]
pub(super) struct LineQueue {
    state: Mutex<QueueState>,
    has_lines: Condvar,
    has_written: Condvar,
}

impl LineQueue {
    /// Starts the thread that passes each line to `write`. It runs until the process ends.
    pub(super) fn start(write: impl Fn(&[u8]) + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let own = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || own.run(write))?;
        Ok(queue)
    }

    /// Adds a line, or drops it.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.bytes >= MAX_BYTES {
            state.dropped += 1;
            return;
        }
        state.bytes += line.len();
        state.queued += 1;
        state.lines.push_back(line.to_vec());
        self.has_lines.notify_one();
        let number = state.queued;
        let is_waiting = |it: &mut QueueState| it.written < number && !it.is_blocked;
        let waited = (self.has_written).wait_while_for(&mut state, is_waiting, WAIT_LIMIT);
        state.is_blocked |= waited.timed_out() && state.written < number;
    }

    /// Waits until all lines are written, for at most `limit`.
    pub(super) fn flush(&self, limit: Duration) {
        let is_waiting = |it: &mut QueueState| it.written < it.queued;
        (self.has_written).wait_while_for(&mut self.state.lock(), is_waiting, limit);
    }

    /// The number of lines that were dropped.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    fn run(&self, write: impl Fn(&[u8])) {
        let mut reported = 0;
        loop {
            let mut state = self.state.lock();
            self.has_lines
                .wait_while(&mut state, |it| it.lines.is_empty());
            let line = state.lines.pop_front().expect("a line has arrived");
            drop(state);
            write(&line);
            let mut state = self.state.lock();
            state.bytes -= line.len();
            state.written += 1;
            self.has_written.notify_all();
            if state.lines.is_empty() {
                state.is_blocked = false;
                let dropped = state.dropped - std::mem::replace(&mut reported, state.dropped);
                drop(state);
                if dropped > 0 {
                    write(
                        format!(
                            "{dropped} log lines were dropped, because the output was blocked\n"
                        )
                        .as_bytes(),
                    );
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    #[test]
    fn a_blocked_output_drops_and_counts_the_lines_beyond_the_limit() {
        let (output, lines) = sync_channel(0);
        let queue = LineQueue::start(move |line| drop(output.send(line.to_vec())));
        let queue = queue.expect("a thread");
        for number in 0..7 {
            queue.push(&vec![number; MAX_BYTES / 4]);
        }
        assert_eq!(queue.dropped(), 3);
        let first_bytes: Vec<u8> = lines.iter().take(4).map(|line| line[0]).collect();
        assert_eq!(first_bytes, [0, 1, 2, 3]);
        let report = lines.recv().expect("a report");
        assert!(report.starts_with(b"3 log lines were dropped"));
        queue.push(b"next");
        assert_eq!(lines.recv().expect("a line"), b"next");
    }
}
