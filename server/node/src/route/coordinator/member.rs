//! A request that waits for a batch, or is in one, and the slots that it needs.

use bytes::Bytes;
use keyspace::dataset::Missing;
use parking_lot::Mutex;
use state_machine::{Call, Reach, framing, transaction};
use storage::ids::{RegionId, Slot};
use storage::proto::command::{Lack, RaftCmdResponse, Request};
use storage::shard::slot_of;

use crate::region::batch::CommandBatch;
use crate::region::header_of;
use crate::route::{RouteResult, routed_command};

/// Receives the result of a request. It must not block.
pub type Callback = Box<dyn FnOnce(RouteResult) + Send>;

/// One connection's consecutive transactions.
pub(super) struct Member {
    pub(super) request: Request,
    pub(super) needs_memory: bool,
    /// What its own node is short of: replicas, or room in the indexes.
    pub(super) own_lack: Lack,
    /// It counts as a write even if it changes nothing. A script does not.
    pub(super) is_write: bool,
    /// The only term in which it may commit; 0 for any.
    pub(super) term: u64,
    /// The keys that it names, watches or has been seen to use, with their databases.
    pub(super) keys: Vec<(u32, Bytes)>,
    /// The slots whose keys it has been seen to list.
    listed: Vec<Slot>,
    pub(super) needs_all: bool,
    /// Never locked: the mutex only makes a member `Sync`.
    callback: Mutex<Callback>,
}

impl Member {
    pub(super) fn new(
        CommandBatch {
            mut request,
            properties,
        }: CommandBatch,
        callback: Callback,
    ) -> Self {
        request.respects_pause.get_or_insert(true);
        let mut member = Self {
            term: header_of(&mut request).map_or(0, |header| header.term),
            needs_memory: properties.needs_memory,
            own_lack: request.lack(),
            is_write: properties.writes && !properties.runs_script,
            request,
            keys: Vec::new(),
            listed: Vec::new(),
            needs_all: false,
            callback: Mutex::new(callback),
        };
        member.find_named_keys();
        member
    }

    fn find_named_keys(&mut self) {
        let (request, none) = (&self.request, Box::default());
        let asked = request.transaction.as_ref().unwrap_or(&none);
        for (db, args) in transaction::commands(request, asked).flatten() {
            if let Some(call) = Call::find(&args) {
                self.keys
                    .extend(call.keys().map(|key| (db, request.commands.slice_ref(key))));
                self.needs_all |= matches!(Reach::of(call), Reach::Everywhere(_));
            }
        }
        let watched = routed_command::watches(asked).flat_map(|it| &it.watched);
        self.keys.extend(watched.map(|it| (it.db, it.key.clone())));
        self.keys.sort_unstable();
        self.keys.dedup();
    }

    /// The Region that it was sent to.
    pub(super) fn region(&self) -> RegionId {
        RegionId(self.request.region)
    }

    /// The slots that it is known to need, unless it needs all.
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        let of_keys = self.keys.iter().map(|(_, key)| slot_of(key));
        of_keys.chain(self.listed.iter().copied())
    }

    /// Adds what a run has missed.
    pub(super) fn learn(&mut self, missing: Missing) {
        self.keys.extend(missing.keys);
        self.listed.extend(missing.slots);
        self.needs_all |= missing.all;
    }

    /// The number of its commands, or of its MULTIs.
    pub(super) fn transactions(&self) -> usize {
        match &self.request.transaction {
            Some(transaction) => 1 + transaction.next.len(),
            None => framing::iter(&self.request.commands).count(),
        }
    }

    /// Whether its node can run it without the coordinator, or can send its transactions one by one.
    pub(super) fn need_not_cross(&self, missing: &Missing) -> bool {
        let declared = || {
            routed_command::declared_reach(
                &self.request.commands,
                self.request.transaction.as_deref(),
            )
        };
        self.transactions() > 1 || !(missing.has_strayed || matches!(declared(), Reach::Across(_)))
    }

    pub(super) fn answer(self, result: RouteResult) {
        self.callback.into_inner()(result);
    }
}

/// The result for a member whose slots cannot be held now. Its node tries again for a while, as during a move.
pub(super) fn try_later() -> RouteResult {
    Ok(RaftCmdResponse {
        elsewhere: Some(Box::default()),
        ..RaftCmdResponse::default()
    })
}
