//! Executes replication entries: the requests that REPLICAOF and its link to the primary put into the log.
//!
//! The position in the primary's stream changes in the same entry as the data, so any leader can resume from it. A link numbers its
//! entries. An entry takes effect only if its link connected last, and all earlier entries of that link were executed. So a lost proposal
//! or a deposed leader can neither leave a hole nor repeat a command.
//!
//! From [`EXACT_LINK`] on, a failed command *stops* the link. No later command is executed, and only REPLICAOF with a new copy starts the
//! link again. Below that level the rest of the entry is executed, as on older members, and the leader stops the link.
//! The same applies to a command that [fails in part](Call::failed_item), with [`PARTIAL_FAILURES`] as the level.
//!
//! The stream's commands stop early, outside a transaction, when the log entry is [full](crate::memory::bounds). The position shows where.
//!
//! In a sharded cluster each Region has a link to one master of a Redis Cluster. A shard command begins the copy, and the Root ends it for
//! all Regions. A write to a slot of another Region fails.
//!
//! A handover of RAFT.SWITCH ends with `FinishHandover`, after which this cluster accepts writes, or with `ForgetHandover`, after which the
//! other server does. For RAFT.SWITCH BACK, `BeginHandover` comes twice: it makes the cluster read-only, and then records the position
//! at which the other server has all writes.
//!
//! The reply is 1, or 0 for an ignored entry, or the first error of the entry's commands.

use base::notify::pubsub::Space;
use commands::args::Args;
use commands::budget;
use commands::key::db_index;
use commands::number::parse_usize;
use commands::traits::ItemFailure;
use resp::{Protocol, Writer};
use storage::ids::DbIndex;
use storage::level::{EXACT_LINK, GUARDED_LINK, Level, PARTIAL_FAILURES};
use storage::proto::command::{PrimaryAction, ReplicationEntry, Request};
use storage::proto::store::{Handover, LinkState, Primary};
use storage::shard::slot_of;

use crate::memory::bounds::is_refused;
use crate::request::framing;
use crate::script::undo::LINKED;
use crate::{ApplyContext, Call, Execution, FULL_BYTES, RegionEvent, database};

/// The most bytes of a key or an error that a message shows.
const SHOWN_BYTES: usize = 200;

/// A command of the primary that enters the log.
pub enum Replicated<'a> {
    /// SELECT.
    Select(DbIndex),
    /// PUBLISH or SPUBLISH, with the channel and the message.
    Publish(Space, &'a [u8], &'a [u8]),
    /// A data command.
    Data(Call<'a>),
}

impl<'a> Replicated<'a> {
    /// Parses a command. `None` if it cannot be executed here.
    pub fn of(args: &'a [&'a [u8]]) -> Option<Self> {
        if let Some(call) = Call::find(args) {
            return call
                .command
                .spec
                .accepts(args.len())
                .then_some(Self::Data(call));
        }
        match (&args.first()?.to_ascii_lowercase()[..], &args[1..]) {
            (b"select", [_]) => db_index(&mut Args::new(args)).ok().map(Self::Select),
            (b"publish", [channel, text]) => Some(Self::Publish(Space::Channels, channel, text)),
            (b"spublish", [channel, text]) => {
                Some(Self::Publish(Space::ShardChannels, channel, text))
            }
            _ => None,
        }
    }
}

impl Call<'_> {
    /// A message for operators: this command of a primary has failed with `error`. It shows no values.
    pub fn describe_failure(&self, error: &[u8]) -> String {
        self.describe_item_failure(0, error)
    }

    /// The position and the error of the first failed item in this command's array reply, which must be in RESP2.
    pub fn failed_item<'r>(&self, reply: &'r [u8]) -> Option<(usize, &'r [u8])> {
        let minus_one = match self.command.traits.item_failure {
            _ if !reply.starts_with(b"*") => return None,
            ItemFailure::Never => return None,
            ItemFailure::Error => None,
            ItemFailure::MinusOne(error) => Some(error.as_bytes()),
        };
        let mut items = first_lines(reply).skip(1).enumerate();
        items.find_map(|(nth, line)| match line {
            [b'-', error @ ..] => Some((nth, error)),
            b":-1" => Some((nth, minus_one?)),
            _ => None,
        })
    }

    fn describe_item_failure(&self, nth: usize, error: &[u8]) -> String {
        let name = self.command.spec.name.to_uppercase().replace('|', " ");
        // Each item of TS.MADD has its own key. The items of other commands share one.
        let key = self.keys().nth(nth).or_else(|| self.keys().next());
        let key = key.map_or(String::new(), |key| format!(" of \"{}\"", shown(key)));
        let error = shown(error.trim_ascii_end());
        format!("{name}{key} fails here with \"{error}\"")
    }
}

/// The first line of each frame of a RESP2 reply, nested frames included. The contents of bulk strings are skipped.
fn first_lines(mut reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let end = reply.iter().position(|byte| *byte == b'\n')?;
        let line = reply.split_off(..=end)?.trim_ascii_end();
        if let Some(len) = line.strip_prefix(b"$").and_then(parse_usize) {
            reply.split_off(..len + 2)?;
        }
        Some(line)
    })
}

fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]);
    text.replace(char::is_control, " ")
}

/// The failed commands of a replication entry.
#[derive(Default)]
struct Failures {
    count: u64,
    first: Option<String>,
    /// The first partial failure below [`PARTIAL_FAILURES`]. It appears only in the reply, because older members do not notice it.
    unrecorded: Option<String>,
}

/// Where a replication entry has stopped early.
struct EarlyStop {
    executed: usize,
    db: DbIndex,
}

impl Failures {
    /// Counts a command whose key belongs to another Region.
    fn add_foreign(&mut self, key: &[u8]) {
        self.count += 1;
        self.first = Some(format!(
            "the source moves slots: this master has sent the key \"{}\" of slot {}",
            shown(key),
            slot_of(key).get()
        ));
    }

    /// Counts a failed command, which came after `writes_before` writes of its transaction.
    fn add(&mut self, failure: String, writes_before: usize) {
        self.count += 1;
        self.first.get_or_insert_with(|| match writes_before {
            0 => failure,
            writes => format!(
                "{failure}, so the copy has only the first {writes} writes of a transaction"
            ),
        });
    }

    /// Notes a failure in the reply to `call`. Returns whether the entry ends here.
    fn check(&mut self, call: &Call<'_>, reply: &[u8], writes_before: usize, level: Level) -> bool {
        if let Some(error) = reply.strip_prefix(b"-") {
            self.add(call.describe_failure(error), writes_before);
            return level >= EXACT_LINK;
        }
        let Some((nth, error)) = call.failed_item(reply) else {
            return false;
        };
        let failure = call.describe_item_failure(nth, error);
        if level < PARTIAL_FAILURES {
            self.unrecorded.get_or_insert(failure);
            return false;
        }
        self.add(failure, writes_before);
        true
    }
}

/// Whether a replication entry makes a writable cluster read-only.
fn begins(action: PrimaryAction, reported: &Primary) -> bool {
    match action {
        PrimaryAction::BeginHandover => reported.is_switching_back() && reported.position.is_none(),
        _ => action == PrimaryAction::Follow,
    }
}

/// Whether a replication entry takes effect.
fn counts(
    action: PrimaryAction,
    reported: &Primary,
    known: Option<&Primary>,
    level: Level,
) -> bool {
    let Some(known) = known else {
        return begins(action, reported);
    };
    let is_same = known.is_same_as(reported);
    let is_stopped = level >= EXACT_LINK && known.is_stopped();
    let id = |primary: &Primary| primary.handover.map(|handover| handover.id);
    match action {
        PrimaryAction::Follow => !is_same || is_stopped || known.is_switching_back(),
        PrimaryAction::Leave => true,
        PrimaryAction::Connect | PrimaryAction::Disconnect => is_same && !is_stopped,
        PrimaryAction::Copy | PrimaryAction::Switch | PrimaryAction::Stream => {
            (known.link, known.entries) == (reported.link, reported.entries) && !is_stopped
        }
        PrimaryAction::Stop => known.link == reported.link,
        PrimaryAction::BeginHandover if reported.is_switching_back() => {
            known.handover == reported.handover && reported.position.is_some()
        }
        PrimaryAction::GiveUpHandover if reported.is_switching_back() => id(known) == id(reported),
        PrimaryAction::BeginHandover => is_same && !is_stopped && known.handover.is_none(),
        // A handover that was given up no longer equals the one in the entry.
        PrimaryAction::FinishHandover => known.handover == reported.handover && !is_stopped,
        // Also applies to a forgotten handover: its node may have been slow, and may have made the primary read-only since.
        PrimaryAction::GiveUpHandover => {
            is_same && id(known).is_none_or(|_| id(known) == id(reported))
        }
        PrimaryAction::ForgetHandover => id(known) == id(reported),
        PrimaryAction::Functions => is_same,
    }
}

/// The record of a link that `error` has stopped.
fn stopped(known: Primary, error: String) -> Primary {
    Primary {
        link: 0,
        state: LinkState::Down.into(),
        failed_commands: known.failed_commands.max(1),
        error,
        ..known
    }
}

impl Execution<'_, '_> {
    pub(crate) fn replication_entry(
        &mut self,
        request: &Request,
        entry: &ReplicationEntry,
    ) -> storage::Result<()> {
        let (reported, known) = (
            entry.reported.clone().unwrap_or_default(),
            self.txn.dataset().primary(),
        );
        let is_sharded = self.txn.dataset().shard().is_sharded();
        let counts = !(is_sharded && begins(entry.action(), &reported))
            && counts(entry.action(), &reported, known, self.txn.level());
        if counts {
            let known = known.cloned().unwrap_or_default();
            let primary = self.advance(request, entry, reported, known)?;
            self.txn.set_primary(primary);
            self.context.invalidations.notify(&mut self.txn);
            self.machine.note_primary(self.txn.dataset());
        }
        if self.replies.is_empty() {
            Writer::new(&mut self.replies, Protocol::Resp2).integer(counts.into());
        }
        Ok(())
    }

    /// Executes a replication entry that takes effect. Returns the new record of the primary.
    fn advance(
        &mut self,
        request: &Request,
        entry: &ReplicationEntry,
        reported: Primary,
        mut known: Primary,
    ) -> storage::Result<Option<Primary>> {
        match entry.action() {
            PrimaryAction::Leave | PrimaryAction::FinishHandover => {
                self.txn.leave_primary();
                return Ok(None);
            }
            PrimaryAction::Follow => {
                known = self.end_link(reported, known);
                if let Some(position) = &mut known.position {
                    position.is_replaceable = self.txn.level() >= GUARDED_LINK;
                }
            }
            PrimaryAction::Connect | PrimaryAction::Disconnect if known.is_switching_back() => {}
            PrimaryAction::Connect | PrimaryAction::Disconnect => {
                known = self.end_link(reported, known);
            }
            PrimaryAction::Stop => {
                self.txn.clear_staging();
                known = stopped(known, reported.error);
            }
            PrimaryAction::Copy | PrimaryAction::Switch | PrimaryAction::Stream => {
                known = self.take_data(request, entry, reported, known)?;
            }
            PrimaryAction::BeginHandover if reported.is_switching_back() => known = reported,
            PrimaryAction::BeginHandover => known.handover = reported.handover,
            PrimaryAction::GiveUpHandover => {
                known.handover = reported.handover.map(|handover| Handover {
                    is_given_up: true,
                    ..handover
                });
            }
            // Port 0 names no server, so the cluster stays read-only and keeps its data.
            PrimaryAction::ForgetHandover if known.is_switching_back() => {
                known = Primary {
                    host: known.host,
                    ..Primary::default()
                };
            }
            PrimaryAction::ForgetHandover => known.handover = None,
            PrimaryAction::Functions => drop(self.run_replicated(request, DbIndex(0), false)?),
        }
        Ok(Some(known))
    }

    /// Replaces the present link with `reported`. Keeps the position: after a failover at the source, another server may have the same stream.
    fn end_link(&mut self, reported: Primary, mut known: Primary) -> Primary {
        self.txn.clear_staging();
        if self.txn.level() >= EXACT_LINK && known.is_stopped() {
            // The last replication entry may be partly executed, so no position describes the data.
            (known.position, known.failed_commands) = (None, 0);
        }
        let keeps_handover = known.is_same_as(&reported) && !known.is_switching_back();
        Primary {
            term: self.txn.dataset().apply_state().applied_term,
            handover: known.handover.filter(|_| keeps_handover),
            position: known.position,
            heard_ms: known.heard_ms,
            failed_commands: known.failed_commands,
            ..reported
        }
    }

    /// Executes a replication entry that carries commands of the primary.
    fn take_data(
        &mut self,
        request: &Request,
        entry: &ReplicationEntry,
        reported: Primary,
        mut known: Primary,
    ) -> storage::Result<Primary> {
        let action = entry.action();
        known.entries += 1;
        known.heard_ms = self.txn.now_ms();
        if action == PrimaryAction::Copy {
            self.run_replicated(request, database(request.db)?.staging(), false)?;
            known.set_state(LinkState::Copying);
            (known.copied_bytes, known.copy_bytes) = (reported.copied_bytes, reported.copy_bytes);
            return Ok(known);
        }
        if action == PrimaryAction::Switch {
            self.txn.switch_to_staging()?;
            self.machine.backlog.end();
            known.failed_commands = 0;
        }
        let json_module = reported.position.as_ref().and_then(|it| it.json_module);
        self.txn.set_json_module(json_module);
        let may_stop = !entry.stream_bytes.is_empty();
        let (failures, stop) = self.run_replicated(request, database(request.db)?, may_stop)?;
        self.txn.set_json_module(None);
        known.failed_commands += failures.count;
        if let Some(error) = failures.first.filter(|_| self.txn.level() >= EXACT_LINK) {
            return Ok(stopped(known, error));
        }
        known.set_state(LinkState::Up);
        known.position = reported.position;
        if let Some((stop, position)) = stop.zip(known.position.as_mut()) {
            let left = entry.stream_bytes.iter().skip(stop.executed);
            position.offset -= left.map(|bytes| u64::from(*bytes)).sum::<u64>();
            position.db = stop.db.get().into();
        }
        Ok(known)
    }

    /// Executes the primary's commands, beginning in `db`. The first failure becomes the reply.
    fn run_replicated(
        &mut self,
        request: &Request,
        mut db: DbIndex,
        may_stop: bool,
    ) -> storage::Result<(Failures, Option<EarlyStop>)> {
        let context = ApplyContext {
            is_of_primary: true,
            makes_replies: true,
            effects: self.context.effects.filter(|_| !db.is_staging()),
            ..self.context
        };
        let (mut reply, mut failures) = (bytes::BytesMut::new(), Failures::default());
        // The writes so far of the open transaction, if there is one.
        let mut executed_writes = None::<usize>;
        let mut stop = None;
        self.txn.suspend_expiry(true);
        for (executed, args) in framing::iter(&request.commands).enumerate() {
            if executed_writes.is_none() {
                if may_stop && executed > 0 && self.txn.reserved_bytes() >= FULL_BYTES {
                    stop = Some(EarlyStop { executed, db });
                    break;
                }
                self.txn.record_captured()?;
                self.txn.begin_atomic_unit();
            }
            let args = args?;
            match Replicated::of(&args) {
                Some(Replicated::Select(selected)) => db = selected,
                Some(Replicated::Publish(space, channel, text)) => {
                    let (channel, text) = (channel.into(), text.into());
                    context.events.gather_so_far(&mut self.txn);
                    context.events.publish(vec![RegionEvent::Message {
                        space,
                        channel,
                        text,
                    }]);
                }
                Some(Replicated::Data(call)) => {
                    let shard = self.txn.dataset().shard();
                    if let Some(key) = call.keys().find(|key| !shard.serves_key(key)) {
                        failures.add_foreign(key);
                        break;
                    }
                    if call.links_elsewhere(
                        self.txn.dataset(),
                        db,
                        self.txn.expiry_ms(),
                        self.txn.series_defaults(),
                    )? {
                        let failure = call.describe_failure(LINKED.as_bytes());
                        failures.add(failure, executed_writes.unwrap_or(0));
                        break;
                    }
                    reply.clear();
                    self.txn.make_room();
                    self.txn.select(db);
                    let mut out = Writer::new(&mut reply, Protocol::Resp2);
                    let Call { command, args, .. } = call;
                    let checked = budget::check_load(&mut self.txn, command, args).and_then(|()| {
                        budget::reserve_small_collections(&mut self.txn, command, args)
                    });
                    if !is_refused(checked, &mut out)? {
                        call.apply(&mut self.txn, &context, &mut out)?;
                    }
                    let writes_before = executed_writes.unwrap_or(0);
                    if failures.check(&call, &reply, writes_before, self.txn.level()) {
                        break;
                    }
                    executed_writes = executed_writes.map(|writes| writes + 1);
                }
                None if args[0] == b"MULTI" => executed_writes = Some(0),
                None if args[0] == b"EXEC" => executed_writes = None,
                None => {
                    let name = args[0].escape_ascii().to_string();
                    return Err(storage::Error::corrupt("command of the primary", name));
                }
            }
        }
        self.txn.suspend_expiry(false);
        if let Some(error) = failures.first.as_ref().or(failures.unrecorded.as_ref()) {
            Writer::new(&mut self.replies, Protocol::Resp2).error(error);
        }
        Ok((failures, stop))
    }
}
