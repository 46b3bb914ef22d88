//! How the reads of a connection see the Region's memory.

use base::acl::databases::DbCount;
use base::notify::tracking::TrackingClient;
use bytes::BytesMut;
use commands::budget;
use commands::context::ReadContext;
use commands::waiting::Ready;
use keyspace::dataset::{Dataset, Fetched, NotedUses, UnreadKey, View};
use keyspace::skew::ClockSkew;
use resp::{Protocol, Writer};
use state_machine::{Call, Caller, LongReadPolicy, Ran, ReadEffects, WARM_FROM, waits};
use storage::ids::DbIndex;
use storage::proto::command::Request;
use storage::random;

use super::Region;
use super::replica::Replica;

/// How reads deal with large collections that are only on disk. By default they load them under the lock.
#[derive(Clone, Copy, Default)]
pub struct OnDisk<'l> {
    /// A read does not load such a collection under the lock. It returns [`Ran::Needs`], and the caller loads it and tries again.
    pub refuse: bool,
    /// The parts that were already fetched for the reads.
    pub fetched: &'l [Fetched],
    /// The bytes that each collection would take in memory, as earlier tries have measured them.
    pub footprints: &'l [(UnreadKey, u64)],
    /// A read of one key may use a fetched part even if the key has changed since the fetch.
    pub as_of_fetch: bool,
}

impl OnDisk<'_> {
    /// Refuses such reads, and has no fetched parts.
    pub const REFUSED: Self = Self {
        refuse: true,
        fetched: &[],
        footprints: &[],
        as_of_fetch: false,
    };
}

/// Runs commands that change nothing, at one moment, in one database.
pub struct CommandReader<'l> {
    /// The time at which the commands run.
    pub now_ms: u64,
    /// The database.
    pub db: DbIndex,
    /// How to treat collections on disk.
    on_disk: OnDisk<'l>,
    /// The work to do after the lock is released: see [`Self::finish`].
    pub effects: ReadEffects,
    /// Which uses of keys are reported to the leader, and the weight of each: see `region::uses`.
    pub(super) noted_uses: (NotedUses, u16),
    /// The state of the generator that gives each command its seed.
    pub(super) random: u64,
    notes_misses: bool,
    pub(super) skew: ClockSkew,
    no_touch: bool,
    /// CLIENT IMPORT-SOURCE. Its writes get no probe, which would miss expired keys.
    pub imports: bool,
}

impl<'l> CommandReader<'l> {
    /// A reader without users, monitors or tracking clients.
    #[inline]
    pub fn plain(now_ms: u64, seed: u64, db: DbIndex, on_disk: OnDisk<'l>) -> Self {
        Self {
            now_ms,
            db,
            on_disk,
            effects: ReadEffects::default(),
            noted_uses: (NotedUses::None, 1),
            random: seed,
            notes_misses: false,
            skew: ClockSkew::default(),
            no_touch: false,
            imports: false,
        }
    }

    /// A reader for the commands of a request, which run now.
    pub fn of(region: &Region, request: &Request, on_disk: OnDisk<'l>) -> Self {
        let db = DbIndex(request.db as u8);
        let mut reader = Self::new(region, db, request.no_touch, on_disk);
        reader.imports = request.imports;
        reader.effects.databases = DbCount::of(request);
        if request.tracks_reads {
            reader.effects.tracking_client =
                TrackingClient::new(&region.store.tracking, request.client);
        }
        if !request.renames.is_empty() {
            reader.effects.renames = state_machine::Renames::of_request(&request.renames);
        }
        let users = &region.store.users;
        if users.version() > 0 {
            reader.effects.caller = Caller::new(users, &users.newest().of_request(&request.user));
        }
        reader
    }

    /// A reader for commands that run now. With `no_touch` they do not count as uses of keys.
    pub fn new(region: &Region, db: DbIndex, no_touch: bool, on_disk: OnDisk<'l>) -> Self {
        let store = &region.store;
        let mut reader = Self::plain(store.time.now_ms(), store.random(), db, on_disk);
        reader.effects.is_monitored = store.called.monitors().is_any();
        reader.effects.databases = store.databases;
        reader.noted_uses = region.uses.to_note(|| store.random());
        reader.notes_misses = region.events().misses_are_wanted();
        (reader.skew, reader.no_touch) = (store.time.skew_at(reader.now_ms), no_touch);
        reader
    }

    #[inline(always)]
    fn view<'d>(&self, dataset: &'d Dataset) -> View<'d> {
        // An entry may have been executed since the clock was read. A time to live that it has set must not seem longer.
        let view = dataset
            .view(self.db, self.now_ms.max(dataset.now_ms()))
            .noting_missed(self.notes_misses)
            .noting_used(self.noted_uses.0);
        match self.no_touch {
            true => view.without_touching(),
            false => view,
        }
    }

    /// Brings the first keys of these commands into the CPU's cache, if there are at least [`WARM_FROM`] commands.
    #[inline]
    pub fn warm<'a>(
        &self,
        dataset: &Dataset,
        commands: impl ExactSizeIterator<Item = &'a [&'a [u8]]>,
    ) {
        if commands.len() >= WARM_FROM {
            dataset
                .view(self.db, self.now_ms)
                .warm_commands(commands.filter_map(state_machine::ahead));
        }
    }

    /// Runs a long script until it ends, tries to write, or is killed.
    pub fn run_for_long(
        &mut self,
        dataset: &Dataset,
        call: Call<'_>,
        policy: LongReadPolicy<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<Ran> {
        let (view, seed) = (self.view(dataset), random::next(&mut self.random));
        call.read_for_long(view, seed, self.skew, policy, &mut self.effects, out)
    }

    /// Runs a script for a moment, to see how it ends. Its reply is dropped, and its keys count as neither used nor tracked.
    pub fn dry_run(mut self, dataset: &Dataset, call: Call<'_>) -> storage::Result<Ran> {
        (self.no_touch, self.effects.tracking_client) = (true, TrackingClient::default());
        let mut reply = BytesMut::new();
        self.run(dataset, call, &mut Writer::new(&mut reply, Protocol::Resp2))
    }

    /// Whether a script or probe finds something to write. That needs no proof that the memory is current: the entry runs it anew.
    pub(crate) fn would_write(self, replica: &impl Replica, call: Call<'_>) -> bool {
        let machine = replica.machine();
        let may_block = machine.may_be_cold() && replica.has_slow_disk();
        !may_block
            && matches!(
                self.dry_run(&machine.dataset().read(), call),
                Ok(Ran::MustWrite)
            )
    }

    /// Whether a blocking command would find data. The check counts as neither a use nor a lookup of its keys.
    pub(crate) fn finds_data(&self, dataset: &Dataset, call: Call<'_>) -> storage::Result<bool> {
        let view = dataset.view(self.db, self.now_ms.max(dataset.now_ms()));
        let context = ReadContext::new(view, 0, self.skew);
        Ok(waits::ready_in(&context, call.args)? == Ready::Something)
    }

    /// Runs one command.
    // Inlined: a view is large, and would be copied from function to function.
    #[inline(always)]
    pub fn run(
        &mut self,
        dataset: &Dataset,
        call: Call<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<Ran> {
        if self.imports && call.probe().is_some() {
            return Ok(Ran::MustWrite);
        }
        let mut view = self.view(dataset);
        if self.on_disk.refuse {
            view = view.without_loading();
        }
        if !self.on_disk.fetched.is_empty() {
            view = view.with_fetched(self.on_disk.fetched, self.on_disk.as_of_fetch);
        }
        let seed = random::next(&mut self.random);
        match call.read(view, seed, self.skew, &mut self.effects, out) {
            Ok(Ran::Needs(_)) if self.needs_too_much(dataset, call) => {
                out.error(&budget::too_large_to_load().to_string());
                Ok(Ran::Answered)
            }
            ran => ran,
        }
    }

    /// Whether the collections that were measured for a command do not fit into memory together.
    #[cold]
    fn needs_too_much(&self, dataset: &Dataset, call: Call<'_>) -> bool {
        let is_named = |it: &UnreadKey| it.db == self.db && call.keys().any(|key| *key == *it.key);
        let named = self
            .on_disk
            .footprints
            .iter()
            .filter(|(it, _)| is_named(it));
        let bytes: u64 = named.map(|(_, bytes)| bytes).sum();
        !call.runs_script() && bytes > dataset.limits().read_load_max_bytes()
    }

    /// Carries out the reads' deferred effects, such as removing the expired keys that they met.
    #[inline]
    pub fn finish(self, region: &Region) {
        let effects = self.effects;
        if region.store.pause.mode().is_none() {
            region.lazy_expiry.remove(&region.router, effects.expired);
        }
        region.events().keep(effects.missed);
        if !effects.used.is_empty() {
            region.uses.note(effects.used, self.noted_uses.1);
        }
        for called in effects.called {
            region.store.called.add(called, &region.store.users.log);
        }
    }
}
