//! Gathers consecutive data commands of a pipeline into a batch.

use std::cell::RefCell;
use std::time::Duration;

use base::acl::DEFAULT_USER;
use base::acl::databases::DbCount;
use base::session::{Session, Window};
use bytes::{Bytes, BytesMut};
use commands::budget::{self, Budget};
use commands::error::CommandResult;
use commands::hash::import::Fieldsets;
use commands::spec::{Flags, Group};
use commands::traits::Time;
use state_machine::{Call, Reach, framing};
use storage::ids::DbIndex;
use storage::level::Level;
use storage::proto::command::{Lack, Request};

use crate::region::Region;
use crate::region::batch::{BatchProperties, CommandBatch, MAX_BATCH_BYTES, may_name_database};
use crate::route::Regions;
use crate::services::{Shared, good_replicas};

/// The most bytes reserved for a batch in advance. The estimate uses the first command: those of a pipeline are nearly always alike.
const ROOM_BYTES: usize = 16 << 10;

/// The most scripts that a single node executes without a change of thread. More scripts run in parallel with the parsing thread.
const QUICK_SCRIPTS: usize = 4;

/// The short batches of a thread share buffers of this size. A blocked client keeps the whole of one alive.
const SHARED_BYTES: usize = 2 << 10;

thread_local! {
    /// The unused rest of the newest shared buffer.
    static SPARE: RefCell<BytesMut> = RefCell::default();
}

/// An empty buffer for a batch of about this size.
fn room(bytes: usize) -> BytesMut {
    if bytes > SHARED_BYTES / 4 {
        return BytesMut::with_capacity(bytes);
    }
    SPARE.with_borrow_mut(|spare| {
        if spare.capacity() < bytes {
            *spare = BytesMut::with_capacity(SHARED_BYTES);
        }
        let rest = spare.split_off(bytes);
        std::mem::replace(spare, rest)
    })
}

/// Gathers a batch.
#[derive(Default)]
pub(super) struct BatchBuilder {
    framed: BytesMut,
    /// The most commands that may be added.
    expected: usize,
    properties: BatchProperties,
    arguments: usize,
    /// Commands that count for the [`Window`].
    pub(super) in_window: usize,
    is_sharded: bool,
    may_be_cold: bool,
    takes_long: bool,
    /// On a single node, no other node waits for the thread that executes a script, and most scripts are quick.
    is_alone: bool,
    /// On a single node: no collection is large, and no key is on disk.
    are_values_small: bool,
    lacks_replicas: bool,
    databases: DbCount,
    /// There are fewer databases than usual, and a command may name one.
    sends_databases: bool,
    needs_level: Level,
    /// `rename-command` for scripts.
    renames: Bytes,
    /// A command may change a search index, which its Region allows only some users.
    may_redefine_index: bool,
    /// The fieldsets that the next command sees.
    fieldsets: Fieldsets,
    /// `command-max-memory`. It is looked up only if there are fieldsets.
    max_bytes: usize,
}

impl BatchBuilder {
    /// The batch of one blocking command, or one part of an upload. They need none of the node's state that [`Self::on`] adds.
    pub(super) fn one(call: Call<'_>, session: &Session) -> CommandBatch {
        let mut builder = Self {
            expected: 1,
            ..Self::default()
        };
        builder.push(call);
        builder.finish(session)
    }

    /// A builder for up to `commands` commands, with the current state of this node and of the session.
    pub(super) fn on(shared: &Shared, session: &Session, commands: usize) -> Self {
        let mut builder = Self {
            may_be_cold: shared.regions.any(Region::may_be_cold),
            is_sharded: shared.regions.is_sharded(),
            lacks_replicas: good_replicas::are_too_few(shared),
            databases: shared.store.databases,
            is_alone: !shared.regions.is_sharded() && shared.regions.root().is_alone(),
            expected: commands,
            renames: shared.registry.renames().for_request(),
            ..Self::default()
        };
        builder.are_values_small =
            builder.is_alone && !builder.may_be_cold && !shared.regions.root().has_large_keys();
        if session.fieldsets.memory_bytes() > 0 {
            *builder.fieldsets_mut(shared) = session.fieldsets.clone();
        }
        builder
    }

    /// The fieldsets for the commands that are added from now on.
    #[cold]
    pub(super) fn fieldsets_mut(&mut self, shared: &Shared) -> &mut Fieldsets {
        self.max_bytes = shared.store.config.load().command_max_bytes();
        &mut self.fieldsets
    }

    /// Adds a command.
    #[inline]
    pub(super) fn push(&mut self, call: Call<'_>) {
        match call.command.traits.names_fieldset {
            true => self.push_with_fieldset(call),
            false => self.push_resolved(call),
        }
    }

    #[cold]
    fn push_with_fieldset(&mut self, call: Call<'_>) {
        // Each short command of a transaction may repeat a large fieldset. Stop copying once `check_size` is sure to refuse the batch.
        let fieldsets = match self.framed.len() > self.max_bytes.max(MAX_BATCH_BYTES) {
            true => Fieldsets::default(),
            false => self.fieldsets.clone(),
        };
        let args = &fieldsets.resolve(call.args);
        self.push_resolved(Call { args, ..call });
    }

    fn push_resolved(&mut self, call: Call<'_>) {
        let Call { command, args, .. } = call;
        if self.properties.commands == 0 {
            let bytes = self.expected * framing::size_bytes(args);
            self.framed = room(bytes.min(ROOM_BYTES));
        }
        framing::push(&mut self.framed, args);
        self.properties.add(call);
        self.arguments += args.len();
        self.may_redefine_index |= command.traits.redefines_index.is_some();
        self.in_window += usize::from(self.counts_for_window(call));
        self.sends_databases |= !self.databases.is_all() && may_name_database(call);
        let is_quick = || {
            self.is_alone
                && (matches!(command.traits.time, Time::SeldomLong)
                    || (call.runs_script() && self.expected <= QUICK_SCRIPTS)
                    || (self.are_values_small && command.is_bounded_by_its_values(args)))
        };
        self.takes_long |= command.takes_long(args) && !is_quick();
        self.needs_level = self.needs_level.max(command.needs_level(args));
    }

    /// The number of commands so far.
    pub(super) fn commands(&self) -> usize {
        self.properties.commands
    }

    /// Whether any of them writes.
    pub(super) fn writes(&self) -> bool {
        self.properties.writes
    }

    /// Whether another command with these arguments would make the batch too large.
    pub(super) fn is_full_for(&self, args: &[&[u8]]) -> bool {
        let is_too_slow =
            self.may_be_cold && self.arguments + args.len() > framing::MAX_COLD_ARGUMENTS;
        let is_too_long = self.framed.len() + framing::size_bytes(args) > MAX_BATCH_BYTES;
        self.properties.commands > 0 && (is_too_slow || is_too_long)
    }

    /// Reads count. Writes do not, because an entry stops at large replies. But with several Regions, writes that add no data count too.
    #[inline]
    fn counts_for_window(&self, call: Call<'_>) -> bool {
        !call.writes() || (self.is_sharded && !call.command.spec.flags.has(Flags::DENYOOM))
    }

    /// Whether the batch, with `next` added, would write and exceed the window.
    #[inline]
    pub(super) fn exceeds(&self, window: Window, next: Call<'_>) -> bool {
        self.in_window >= window.get()
            && (self.properties.writes || next.writes())
            && (self.in_window > window.get() || self.counts_for_window(next))
    }

    /// Returns the batch, marked with this connection's settings.
    pub(super) fn finish(self, session: &Session) -> CommandBatch {
        let mut request = Request {
            commands: self.framed.freeze(),
            takes_long: self.takes_long,
            needs_level: self.needs_level.0,
            ..Request::default()
        };
        session.mark(&mut request);
        let user = session.login.user.name();
        let uses_index = self.properties.uses_index || self.may_redefine_index;
        if (self.properties.runs_script || uses_index) && user != DEFAULT_USER {
            request.user = user.clone();
        }
        if self.properties.runs_script {
            request.renames = self.renames;
            if self.lacks_replicas {
                request.set_lack(Lack::Replicas);
            }
        }
        if self.sends_databases {
            request.databases = self.databases.get().into();
        }
        CommandBatch {
            request,
            properties: self.properties,
        }
    }
}

/// Whether a command names all its keys, and needs no route or wait of its own. It then runs the same way as a transaction by itself.
pub(super) fn is_ordinary(regions: &Regions, call: Call<'_>) -> bool {
    call.command.timeout_ms(call.args).is_none() && is_ordinary_or_blocks(regions, call)
}

/// Whether a command is [ordinary](is_ordinary), except that it may block.
pub(super) fn is_ordinary_or_blocks(regions: &Regions, call: Call<'_>) -> bool {
    let Call { command, args, .. } = call;
    let is_special = call.runs_script()
        || call.is_search()
        || call.uses_index()
        || command.uses_links(args)
        || command.traits.follows_elements
        || command.spec.flags.has(Flags::NO_MULTI);
    !is_special
        && call.keys().next().is_some()
        && (!regions.is_sharded() || matches!(Reach::of(call), Reach::Slot(_)))
}

/// Whether all commands of a batch are [ordinary](is_ordinary).
pub(super) fn are_ordinary(regions: &Regions, batch: &CommandBatch) -> bool {
    !Call::any(&batch.request, |call| !is_ordinary(regions, call))
}

/// Refuses a huge write before it enters the log, which holds its arguments even if it fails. Such a batch is one command or transaction.
#[inline]
pub(super) fn check_size(shared: &Shared, batch: &CommandBatch) -> CommandResult {
    /// The request is in the connection's buffer, in its entry, and in the log's engine.
    const COPIES: usize = 3;
    let commands = &batch.request.commands;
    if commands.len() <= MAX_BATCH_BYTES || batch.reads_only() {
        return Ok(());
    }
    let stored = |args: framing::Arguments<'_>| {
        let write = Call::find(&args).filter(Call::writes);
        budget::of_arguments(
            write.map_or(Group::Generic, |it| it.command.spec.group),
            &args,
        )
    };
    let stored: usize = framing::iter(commands).flatten().map(stored).sum();
    Budget::new(shared.store.config.load().command_max_bytes())
        .check(COPIES * commands.len() + stored)
}

/// Separates the commands that run without the lock from the writes of their pipeline. Otherwise a long read would run in the writes'
/// entry, and the speculative execution of SUNIONSTORE or the like would miss the writes.
pub(super) struct LongFinder {
    is_on: bool,
}

/// The batch boundary, relative to the next command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchBoundary {
    /// Not here.
    Later,
    /// Before the command.
    Before,
    /// Right after the command.
    After,
}

/// How long the finder waits for the lock, once. A follower may be executing a long entry, and its clients need not wait for that.
const FINDER_TIMEOUT: Duration = Duration::from_millis(10);

impl LongFinder {
    /// For a pipeline of this many commands.
    pub(super) fn new(regions: &Regions, commands: usize) -> Self {
        let is_on = commands > 1 && regions.any(Region::has_large_keys);
        Self { is_on }
    }

    /// Where the batch ends if `next` follows, judging by this node's memory.
    #[inline]
    pub(super) fn cut(
        &mut self,
        regions: &Regions,
        db: DbIndex,
        batch: &BatchBuilder,
        next: Call<'_>,
    ) -> BatchBoundary {
        // The cost of a query by label does not depend on the size of any one key.
        if (batch.properties.writes && next.uses_index())
            || (batch.properties.uses_index && next.writes())
        {
            return BatchBoundary::Before;
        }
        if !self.is_on || !(batch.properties.writes || next.writes()) {
            return BatchBoundary::Later;
        }
        let mut reads = framing::iter(&batch.framed).flatten();
        let is_long_read = |args: framing::Arguments<'_>| {
            Call::find(&args).is_some_and(|call| self.is_long(regions, db, call))
        };
        if !batch.properties.writes && reads.any(is_long_read) {
            return BatchBoundary::Before;
        }
        match (self.is_long(regions, db, next), batch.properties.commands) {
            (false, _) => BatchBoundary::Later,
            (true, 0) => BatchBoundary::After,
            (true, _) => BatchBoundary::Before,
        }
    }

    fn is_long(&mut self, regions: &Regions, db: DbIndex, call: Call<'_>) -> bool {
        // Removals are frequent and seldom long. They are checked only once, before they are proposed.
        let is_removal = call.writes() && call.command.traits.overwrites.is_none();
        let region = (self.is_on && !is_removal)
            .then(|| regions.of_call(call))
            .flatten();
        let Some(region) = region.filter(|region| region.may_be_long(call)) else {
            return false;
        };
        let dataset = region.try_memory(FINDER_TIMEOUT);
        self.is_on = dataset.is_some();
        dataset.is_some_and(|dataset| call.is_long(dataset.view(db, dataset.now_ms())))
    }
}
