//! One Region's data, with the log that a restart replays and the upkeep that a server does in the background.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use keyspace::dataset::{Checkpoint, Dataset, DatasetOptions, NodeLimits};
use keyspace::skew::ClockSkew;
use parking_lot::RwLock;
use prost::Message;
use resp::{Frame, FrameDecoder, Protocol, Writer};
use state_machine::{Call, Machine, Ran, ReadEffects, framing};
use storage::engine::memory::MemoryEngine;
use storage::ids::{DbIndex, LogIndex, RegionId, Term};
use storage::level::Level;
use storage::proto::command::{RaftCmdRequest, RaftCmdResponse, Request, RequestHeader};
use storage::proto::shard::ChangeSet;
use storage::proto::shard::SlotRange;

/// The time of the entries of [`Replica::submit`].
pub(super) const NOW_MS: u64 = 1_700_000_000_000;

/// The size of the write set at which a fill waits for a checkpoint.
const FILL_BYTES: usize = 1 << 20;

/// More keys than any test has.
const ALL_KEYS: usize = 100_000;

pub(super) struct Replica {
    pub(super) machine: Machine,
    pub(super) engine: Arc<MemoryEngine>,
    log: Vec<Bytes>,
    frozen: Option<Checkpoint>,
    is_memory_only: bool,
}

fn open(region: RegionId, engine: &Arc<MemoryEngine>) -> Machine {
    let options = DatasetOptions {
        hash_seed: *b"0123456789abcdef",
        preload_from_elements: 8,
        ..DatasetOptions::default()
    };
    Machine::new(Arc::new(RwLock::new(
        Dataset::open(region, engine.clone(), options).unwrap(),
    )))
}

impl Replica {
    pub(super) fn new(region: RegionId) -> Self {
        let engine = MemoryEngine::new();
        Self {
            machine: open(region, &engine),
            engine,
            log: Vec::new(),
            frozen: None,
            is_memory_only: false,
        }
    }

    /// From now on, values get no records, as with `memory-only`. A restart saves them first.
    pub(super) fn omit_values(&mut self) {
        self.is_memory_only = true;
        self.warm(ALL_KEYS);
        assert!(self.machine.change().omits_values());
    }

    /// Writes the records of all values, and a checkpoint.
    fn save_values(&mut self) {
        while !self.machine.change().has_all_records() {
            self.machine.change().step_records(false, FILL_BYTES);
            self.advance_checkpoint();
        }
        self.complete_checkpoint();
    }

    /// [`Self::submit`] for one command.
    pub(super) fn run(
        &mut self,
        level: Level,
        max_bytes: usize,
        args: &[impl AsRef<[u8]>],
    ) -> Frame {
        let mut commands = BytesMut::new();
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        framing::push(&mut commands, &args);
        let request = Request {
            commands: commands.freeze(),
            ..Request::default()
        };
        self.submit(level, max_bytes, request)
    }

    /// Executes a request at `level`, and returns its first reply. `max_bytes` is `command-max-memory`, or 0 for no limit.
    pub(super) fn submit(&mut self, level: Level, max_bytes: usize, request: Request) -> Frame {
        let response = self.append(&RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: NOW_MS,
                command_max_bytes: max_bytes as u64,
                ..RequestHeader::default()
            }),
            raise_level: level.0,
            requests: vec![request],
            ..RaftCmdRequest::default()
        });
        let mut decoder = FrameDecoder::new();
        decoder.push(&response.replies);
        decoder.next_frame().unwrap().unwrap()
    }

    /// The response to the entry's last request.
    pub(super) fn append(&mut self, entry: &RaftCmdRequest) -> RaftCmdResponse {
        self.append_all(entry).pop().unwrap_or_default()
    }

    pub(super) fn append_all(&mut self, entry: &RaftCmdRequest) -> Vec<RaftCmdResponse> {
        self.log.push(entry.encode_to_vec().into());
        self.execute(self.log.len())
    }

    /// Applies a change set in place of an entry. A restart cannot replay it, so a checkpoint must come first.
    pub(super) fn release(&mut self, now_ms: u64, changes: &ChangeSet) {
        self.log.push(Bytes::new());
        let (index, mut dataset) = (LogIndex(self.log.len() as u64), self.machine.change());
        dataset
            .begin(index, Term(1), now_ms, 0)
            .apply_changes(changes)
            .unwrap();
    }

    fn execute(&self, index: usize) -> Vec<RaftCmdResponse> {
        let (machine, data) = (&self.machine, &self.log[index - 1]);
        machine
            .apply(
                &mut machine.change(),
                LogIndex(index as u64),
                Term(1),
                data,
                true,
            )
            .unwrap()
    }

    /// As under a lease: what is only on disk stays there.
    pub(super) fn read(&self, db: u8, now_ms: u64, call: Call<'_>) -> Bytes {
        let (dataset, mut reply) = (self.machine.dataset().read(), BytesMut::new());
        let mut out = Writer::new(&mut reply, Protocol::Resp2);
        let ran = call.read(
            dataset.view(DbIndex(db), now_ms),
            1,
            ClockSkew::default(),
            &mut ReadEffects::default(),
            &mut out,
        );
        assert_eq!(ran.unwrap(), Ran::Answered);
        reply.freeze()
    }

    /// Ends the checkpoint under way, or begins one.
    pub(super) fn advance_checkpoint(&mut self) {
        let mut dataset = self.machine.change();
        let Some(checkpoint) = self.frozen.take() else {
            self.frozen = dataset.freeze();
            return;
        };
        dataset.checkpoint_done(checkpoint.run(&*self.engine).unwrap());
        if let Some(cleanup) = dataset.next_cleanup() {
            dataset.cleanup_done(cleanup.run(&*self.engine).unwrap());
        }
    }

    fn complete_checkpoint(&mut self) {
        for _ in 0..2 + usize::from(self.frozen.is_some()) {
            self.advance_checkpoint();
        }
    }

    /// Writes a checkpoint. Unless values are omitted, it leaves all keys on disk only.
    pub(super) fn cool(&mut self) {
        self.complete_checkpoint();
        if !self.is_memory_only {
            self.machine.change().drop_all_clean();
        }
    }

    /// From now on, no collection fits into memory.
    pub(super) fn leave_no_room(&self) {
        let mut dataset = self.machine.change();
        let limits = NodeLimits {
            maxmemory_bytes: 2,
            ..*dataset.limits()
        };
        dataset.set_limits(limits);
    }

    /// Loads about this many keys.
    pub(super) fn warm(&self, keys: usize) {
        let mut dataset = self.machine.change();
        dataset.load_again();
        dataset.promote(keys, false).unwrap();
        dataset.load_next(keys).unwrap();
        while let Some(load) = dataset.next_load().unwrap() {
            dataset
                .install_loaded(load.read(|_| ()).unwrap().expect("it fits"))
                .unwrap();
        }
        if self.is_memory_only {
            // It waits while keys are cold, such as those of a move that has not ended.
            dataset.step_records(true, FILL_BYTES);
        }
    }

    /// Opens the last checkpoint and replays the log, which must lead to the same state.
    pub(super) fn restart(&mut self) {
        let state = |machine: &Machine| {
            let mut dataset = machine.change();
            (
                dataset.shard().to_state(),
                dataset.count_keys_in(&[SlotRange::ALL]),
                dataset.check(Default::default()).unwrap(),
            )
        };
        let before = state(&self.machine);
        if self.is_memory_only {
            self.save_values();
        }
        (self.machine, self.frozen) = (open(self.machine.shard().region(), &self.engine), None);
        let saved = self.machine.change().apply_state().applied_index as usize;
        for index in saved + 1..=self.log.len() {
            self.execute(index);
        }
        assert_eq!(state(&self.machine), before, "after a replay");
        if self.is_memory_only {
            self.warm(ALL_KEYS);
        }
    }
}
