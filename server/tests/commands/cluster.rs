//! A leader and a follower without a network: every entry is executed by both, and their states must stay equal.

use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commands::context::ReadContext;
use commands::spec::DataCommand;
use keyspace::dataset::{Dataset, DatasetOptions, KeyEvent, MISSED};
use keyspace::skew::ClockSkew;
use keyspace::types::Limits;
use node::route::shard_request;
use parking_lot::RwLock;
use prost::Message;
use resp::{Frame, FrameDecoder, Writer};
use state_machine::{Call, Machine, Ran, ReadEffects, framing, protocol};
use storage::engine::Engine;
use storage::engine::lsm::{LsmEngine, LsmOptions};
use storage::engine::memory::MemoryEngine;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, Term};
use storage::level;
use storage::proto::changes::ChangeRule;
use storage::proto::command::{
    DeleteExpired, RaftCmdRequest, Request, RequestHeader, SeriesDefaults,
};
use storage::proto::shard::ChangeSet;
use storage::proto::shard::shard_command::Action;

use super::private::{key_events, run_privately};

/// How commands reach the data set, and what is below it. What clients see must not depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Reads run on the memory directly, as under a lease; everything stays in memory.
    Direct,
    /// Reads travel in entries too; a checkpoint to the LSM engine and a reopening come between commands.
    Reopened,
    /// Every command runs on a private data set, and the leader gets its change set. With `is_cold`, it is reopened as above.
    Private { is_cold: bool },
    /// As `Direct`, but flat values get no records. A partial checkpoint comes between commands.
    MemoryOnly,
}

impl Mode {
    fn reopens(self) -> bool {
        matches!(self, Self::Reopened | Self::Private { is_cold: true })
    }
}

/// One replica.
struct Replica {
    engine: Arc<dyn Engine>,
    dataset: Arc<RwLock<Dataset>>,
    /// The events that scripts have taken from the data set.
    of_scripts: Vec<KeyEvent>,
}

impl Replica {
    fn open(engine: Arc<dyn Engine>) -> Self {
        Self::open_with(engine, 0)
    }

    fn open_with(engine: Arc<dyn Engine>, longest_work: u64) -> Self {
        let options = DatasetOptions {
            longest_work,
            hash_seed: *b"0123456789abcdef",
            ..DatasetOptions::default()
        };
        let mut dataset = Dataset::open(FIRST_REGION, engine.clone(), options).unwrap();
        dataset.observers_mut().record_events(true);
        Self {
            engine,
            dataset: Arc::new(RwLock::new(dataset)),
            of_scripts: Vec::new(),
        }
    }

    fn apply(&mut self, index: LogIndex, entry: &Bytes, answer: bool) -> Vec<Bytes> {
        let machine = Machine::new(self.dataset.clone());
        let responses = machine.apply(&mut self.dataset.write(), index, Term(1), entry, answer);
        self.of_scripts.extend(key_events(&machine));
        responses
            .unwrap()
            .into_iter()
            .map(|it| it.replies)
            .collect()
    }

    fn take_events(&mut self) -> Vec<KeyEvent> {
        let mut events = std::mem::take(&mut self.of_scripts);
        events.extend(self.dataset.write().observers_mut().take_events());
        // A change set appends the records of each slot separately.
        let dataset = self.dataset.read();
        events.retain(|it| it.kind != MISSED && !dataset.changes().is_stream(it.db, &it.key));
        events
    }

    /// Applies a change set, and loads the collections that it has brought.
    fn release(&self, index: LogIndex, now_ms: u64, changes: &ChangeSet) {
        let mut dataset = self.dataset.write();
        let mut txn = dataset.begin(index, Term(1), now_ms, 0);
        txn.raise_level(level::NEWEST).unwrap();
        txn.apply_changes(changes).unwrap();
        drop(txn);
        while let Some(load) = dataset.next_load().unwrap() {
            let loaded = load.read(|_| ()).unwrap().expect("it fits");
            dataset.install_loaded(loaded).unwrap();
        }
    }

    fn checkpoint(&self) {
        let checkpoint = self.dataset.write().freeze();
        if let Some(checkpoint) = checkpoint {
            let done = checkpoint.run(&*self.engine).unwrap();
            self.dataset.write().checkpoint_done(done);
        }
    }

    /// Takes a step towards omitting flat values, or of a fill.
    fn step_records(&self, may_omit: bool) {
        self.dataset.write().step_records(may_omit, 1 << 20);
        self.checkpoint();
        let mut dataset = self.dataset.write();
        if let Some(cleanup) = dataset.next_cleanup() {
            dataset.cleanup_done(cleanup.run(&*self.engine).unwrap());
        }
    }

    /// Makes everything durable, forgets it, and opens it again.
    fn reopen(&mut self) {
        while !self.dataset.read().has_all_records() {
            self.step_records(false);
        }
        self.checkpoint();
        *self = Self::open(self.engine.clone());
    }
}

/// The two replicas, and the connection of one client.
pub(crate) struct Cluster {
    leader: Replica,
    follower: Replica,
    mode: Mode,
    index: LogIndex,
    events: Vec<KeyEvent>,
    /// What the leader's clock shows, in milliseconds of Unix time.
    pub(crate) now_ms: u64,
    /// The database of the connection.
    pub(crate) db: u32,
    /// 2 or 3.
    pub(crate) protocol: u32,
    /// The leader's directives `ts-*`.
    pub(crate) series: SeriesDefaults,
    /// The leader's limits, if they are not the defaults.
    pub(crate) limits: Option<Limits>,
}

impl Cluster {
    /// An empty one; the LSM engine works in `dir`.
    pub(crate) fn new(mode: Mode, dir: &Path) -> Self {
        let engine: Arc<dyn Engine> = match mode.reopens() {
            false => MemoryEngine::new(),
            true => Arc::new(LsmEngine::open(dir, LsmOptions::kv()).unwrap()),
        };
        Self {
            leader: Replica::open(engine),
            follower: Replica::open(MemoryEngine::new()),
            mode,
            index: LogIndex(0),
            events: Vec::new(),
            now_ms: 1_700_000_000_000,
            db: 0,
            protocol: 2,
            series: SeriesDefaults::default(),
            limits: None,
        }
    }

    /// Replaces the empty leader with one whose reads may do this much work under the lock.
    pub(crate) fn allow_work(&mut self, longest_work: u64) {
        self.leader = Replica::open_with(MemoryEngine::new(), longest_work);
    }

    /// Executes a command and answers its reply.
    pub(crate) fn run(&mut self, args: &[&[u8]]) -> Frame {
        let call = Call::find(args)
            .unwrap_or_else(|| panic!("{} is not a data command", args[0].escape_ascii()));
        let spec = &call.command.spec;
        assert!(spec.accepts(args.len()), "{} has another arity", spec.name);
        if self.mode == Mode::MemoryOnly {
            self.leader.step_records(true);
        }
        let unchanged = self.probe(call.command, args);
        let replies = if matches!(self.mode, Mode::Direct | Mode::MemoryOnly) && !call.writes() {
            let mut out = BytesMut::new();
            let dataset = self.leader.dataset.read();
            let view = dataset.view(DbIndex(self.db as u8), self.now_ms.max(dataset.now_ms()));
            let mut writer = Writer::new(&mut out, protocol(self.protocol));
            let (seed, mut effects) = (self.index.get(), ReadEffects::default());
            let ran = call.read(view, seed, ClockSkew::default(), &mut effects, &mut writer);
            assert_eq!(ran.unwrap(), Ran::Answered);
            out.freeze()
        } else {
            let commands = framing::of([args]);
            let request = Request {
                db: self.db,
                protocol: self.protocol,
                commands,
                ..Request::default()
            };
            let mut replies = self.propose(RaftCmdRequest {
                requests: vec![request],
                ..Default::default()
            });
            replies.pop().unwrap()
        };
        if let Some((answer, digest)) = unchanged {
            assert_eq!(replies, answer, "{:?} was to change nothing", args);
            let after = self.leader.dataset.read().digest().unwrap();
            assert_eq!(after, digest, "{:?} was to change nothing", args);
        }
        if self.mode.reopens() {
            self.leader.reopen();
        }
        only_frame(&replies)
    }

    /// Adds the rule of a change stream.
    pub(crate) fn add_change_rule(&mut self, rule: ChangeRule) {
        self.propose(RaftCmdRequest {
            requests: vec![shard_request(FIRST_REGION, Action::AddChangeRule(rule), 0)],
            ..Default::default()
        });
    }

    /// The reply to a read in database 0 of the follower, which has all keys in memory.
    pub(crate) fn read_at_follower(&self, args: &[&[u8]]) -> Frame {
        let (dataset, mut out) = (self.follower.dataset.read(), BytesMut::new());
        let view = dataset.view(DbIndex(0), self.now_ms.max(dataset.now_ms()));
        let (effects, mut writer) = (
            &mut ReadEffects::default(),
            Writer::new(&mut out, protocol(2)),
        );
        let ran = (Call::of(args).unwrap()).read(
            view.inspecting(),
            0,
            ClockSkew::default(),
            effects,
            &mut writer,
        );
        assert_eq!(ran.unwrap(), Ran::Answered);
        only_frame(&out)
    }

    /// Whether a read leaves the lock, and goes on with a read snapshot.
    pub(crate) fn takes_long(&self, args: &[&[u8]]) -> bool {
        let (dataset, mut out) = (self.leader.dataset.read(), BytesMut::new());
        let mut effects = ReadEffects {
            may_defer: true,
            ..ReadEffects::default()
        };
        let view = dataset.view(DbIndex(self.db as u8), self.now_ms);
        let mut out = Writer::new(&mut out, protocol(self.protocol));
        let ran =
            Call::of(args)
                .unwrap()
                .read(view, 0, ClockSkew::default(), &mut effects, &mut out);
        ran.unwrap() == Ran::TakesLong
    }

    /// From now on, commands leave their changes unsaved. The keys that are on disk stay there.
    pub(crate) fn stop_reopening(&mut self) {
        self.mode = Mode::Direct;
    }

    /// Takes the read snapshot of a query by label. Returns a function that runs the query on it.
    pub(crate) fn snapshot<'a>(&self, args: &'a [&'a [u8]]) -> impl Fn() -> Frame + use<'a> {
        let (call, db, now_ms) = (Call::of(args).unwrap(), DbIndex(0), self.now_ms);
        let mut dataset = self.leader.dataset.write();
        let keys = (call.command.traits.query.unwrap().keys)(&dataset.view(db, now_ms), args);
        let keys = std::collections::BTreeSet::from_iter(keys.unwrap());
        let keys = Vec::from_iter(keys.iter().map(Vec::as_slice));
        let snapshot = dataset.read_snapshot_with_pages(db, &[], &keys);
        let mut snapshot = snapshot.unwrap().expect("it needs no load");
        snapshot.index_labels();
        move || {
            let (view, mut out) = (snapshot.dataset().view(db, now_ms), BytesMut::new());
            let (effects, mut writer) = (
                &mut ReadEffects::default(),
                Writer::new(&mut out, protocol(2)),
            );
            let ran = call.read(view, 0, ClockSkew::default(), effects, &mut writer);
            assert_eq!(ran.unwrap(), Ran::Answered);
            only_frame(&out)
        }
    }

    /// If the command's probe says that it would change nothing: the answer that it tells, and the digest of the state.
    fn probe(&self, command: &DataCommand, args: &[&[u8]]) -> Option<(Bytes, u64)> {
        let probe = command.traits.probe.filter(|probe| probe.is_for(args))?;
        let dataset = self.leader.dataset.read();
        let view = dataset.view(DbIndex(self.db as u8), self.now_ms.max(dataset.now_ms()));
        let context = ReadContext::new(view, self.index.get(), ClockSkew::default());
        let answer = (probe.ask)(&context, args).unwrap()?;
        if !context.view.take_expired().is_empty() {
            // The write will remove them.
            return None;
        }
        let mut out = BytesMut::new();
        answer.write(&mut Writer::new(&mut out, protocol(self.protocol)));
        Some((out.freeze(), dataset.digest().unwrap()))
    }

    /// One round of active expiry: what the leader finds expired is deleted by an entry.
    pub(crate) fn expire(&mut self) -> usize {
        // As after opening: only what is in memory is looked at.
        while self.leader.dataset.write().load_next(100).unwrap() {}
        let keys = self.leader.dataset.read().expired(self.now_ms, 100);
        let count = keys.len();
        self.propose(RaftCmdRequest {
            delete_expired: Some(DeleteExpired { keys }),
            ..Default::default()
        });
        count
    }

    fn propose(&mut self, mut entry: RaftCmdRequest) -> Vec<Bytes> {
        entry.raise_level = level::NEWEST.0;
        self.index = self.index.next();
        let seed = self.index.get();
        entry.header = Some(RequestHeader {
            now_ms: self.now_ms,
            seed,
            series: self.series.for_entry(),
            limits: self.limits.map(Into::into),
            may_run_again: true,
            ..Default::default()
        });
        let is_private = matches!(self.mode, Mode::Private { .. })
            && entry.requests.iter().any(|it| !it.commands.is_empty());
        let ran = is_private.then(|| run_privately(&self.leader.dataset, &entry));
        let entry = Bytes::from(entry.encode_to_vec());
        assert!(
            self.follower.apply(self.index, &entry, false).is_empty(),
            "nobody waits at the follower"
        );
        let replies = match ran.flatten() {
            Some((replies, changes)) => {
                self.leader.release(self.index, self.now_ms, &changes);
                replies
            }
            None => self.leader.apply(self.index, &entry, true),
        };
        self.check();
        replies
    }

    /// Both replicas have the same state, and had the same events.
    fn check(&mut self) {
        let (of_leader, mut events) = (self.leader.take_events(), self.follower.take_events());
        assert_eq!(of_leader, events, "in entry {}", self.index);
        self.events.append(&mut events);
        let digest = |replica: &Replica| replica.dataset.read().digest().unwrap();
        assert_eq!(
            digest(&self.leader),
            digest(&self.follower),
            "after entry {}",
            self.index
        );
    }

    /// Fills the leader's disk, and compares what it then holds with the follower.
    pub(crate) fn check_fill(&mut self) {
        assert!(self.leader.dataset.read().omits_values());
        self.leader.reopen();
        self.check();
    }

    /// The payload of a key in database 0, with the links to other keys that DUMP omits.
    pub(crate) fn whole_payload(&self, key: &[u8]) -> Vec<u8> {
        let dataset = self.leader.dataset.read();
        let view = dataset.view(Default::default(), self.now_ms);
        keyspace::rdb::dump(&view.peek(key).unwrap().expect("a key"))
    }

    /// What happened to keys since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<KeyEvent> {
        std::mem::take(&mut self.events)
    }
}

fn only_frame(bytes: &[u8]) -> Frame {
    let mut decoder = FrameDecoder::new();
    decoder.push(bytes);
    let frame = decoder.next_frame().unwrap().unwrap();
    assert!(
        decoder.is_idle(),
        "more than one reply: {}",
        bytes.escape_ascii()
    );
    frame
}
