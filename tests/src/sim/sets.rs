//! Clients of large sets, whose commands take the slow path: loads, long reads and speculative writes.
//!
//! The sets only grow. So each command must see at least as many members as any command that was answered before it was sent.

use std::rc::Rc;

use resp::Frame;
use storage::proto::command::Request;

use super::clients::request_of;
use super::store::Store;

const SETS_DB: u32 = 9;

/// The number of sets.
pub(super) const SETS: usize = 3;

impl Store {
    /// Sends commands for as long as the node runs.
    pub(super) async fn use_sets(self: Rc<Self>) {
        loop {
            self.scene.rest_ms(1..30 * self.scene.options.stores).await;
            if self.has_load() {
                self.use_set(self.scene.any(0..SETS as u64) as usize).await;
            }
        }
    }

    async fn use_set(self: &Rc<Self>, nth: usize) {
        let (set, new) = (format!("{{set:{nth}}}"), self.scene.tasks.time_ns());
        let lines = match self.scene.any(0..3) {
            0 => vec![
                format!("SADD {set} a{new} b{new} c{new}"),
                format!("SCARD {set}"),
            ],
            1 => vec![format!("SMEMBERS {set}")],
            _ => vec![format!("SUNIONSTORE {set}:copy {set} {set}:copy")],
        };
        let request = Request {
            takes_long: true,
            ..request_of(SETS_DB, &lines)
        };
        let (least, since_ns) = self.scene.jobs.borrow().set_sizes[nth];
        let size = match self.ask(request, lines.len()).await.pop() {
            Some(Frame::Integer(size)) => size as usize,
            Some(Frame::Array(members)) => members.len(),
            Some(Frame::Error(text))
                if text.starts_with(b"UNCERTAIN") || text.ends_with(b"not executed") =>
            {
                return;
            }
            other => panic!("unexpected reply {other:?}"),
        };
        assert!(
            size >= least || self.scene.was_lost_since(&set, since_ns),
            "a set has lost members: {lines:?} saw {size} of {least}"
        );
        let known = &mut self.scene.jobs.borrow_mut().set_sizes[nth];
        if size > known.0 || self.scene.was_lost_since(&set, known.1) {
            *known = (size, new);
        }
    }
}
