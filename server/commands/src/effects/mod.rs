//! Translates writes into commands for Redis replicas.
//!
//! Members execute a command with the entry's time and seed. A Redis replica has neither, runs no scripts for its primary, and expires no
//! keys. So it gets the *effects*: the command itself if that is enough, and otherwise commands that set the result (`rules`).

pub mod rules;

use bytes::{Bytes, BytesMut};
use keyspace::dataset::{SideEffect, Txn};
use keyspace::skew::ClockSkew;
use resp::{Frame, FrameDecoder, encode_command};
use storage::ids::DbIndex;

use super::spec::{DataCommand, Spec};

/// The bytes of one entry's effects beyond which [`Effects::reserve`] fails.
const MAX_RESERVED_BYTES: usize = 64 << 20;

/// Adds the effects of a write. It may read the data that the write has read or written, and changes nothing.
pub type Rule = fn(&Write<'_>, &mut Txn<'_>, &mut Effects) -> storage::Result<()>;

/// The row of a write that still lacks its [`Rule`]. Tables do not accept it. There is no default, so each new write needs a decision.
pub struct NeedsEffects(pub(crate) DataCommand);

impl NeedsEffects {
    /// Completes the row.
    pub const fn effects(mut self, rule: Rule) -> DataCommand {
        self.0.spec.effects = Some(rule);
        self.0
    }
}

/// The effects of one log entry, in Redis's protocol. They begin with SELECT, so a replica can start at any entry.
#[derive(Default)]
pub struct Effects {
    ended_units: BytesMut,
    /// The effects of the current command, script or transaction.
    unit: BytesMut,
    unit_commands: usize,
    selected: Option<DbIndex>,
    /// Set once an effect is missing.
    are_incomplete: bool,
    /// The same for `ended_units` alone.
    are_ended_incomplete: bool,
}

/// A write that was executed without an error.
pub struct Write<'a> {
    /// Its row.
    pub spec: &'static Spec,
    /// The arguments, the name first.
    pub args: &'a [&'a [u8]],
    /// The encoded reply.
    pub reply: &'a [u8],
    /// It has caused a keyspace event.
    pub has_event: bool,
    /// The clock skew of the entry's time.
    pub skew: ClockSkew,
}

impl Write<'_> {
    /// Its reply.
    pub fn decoded_reply(&self) -> Frame {
        let mut decoder = FrameDecoder::new();
        decoder.push(self.reply);
        decoder.next_frame().ok().flatten().unwrap_or(Frame::Null)
    }

    /// Converts a time of the Region to an argument in Unix milliseconds.
    pub(super) fn unix_ms(&self, at_ms: u64) -> Vec<u8> {
        self.skew.unix_ms(at_ms).max(1).to_string().into_bytes()
    }
}

impl Effects {
    /// Adds a write that `txn` has just executed.
    pub fn add_write(&mut self, write: &Write<'_>, txn: &mut Txn<'_>) -> storage::Result<()> {
        // The write removed expired keys before it changed anything.
        self.add_side_effects(txn);
        match write.spec.effects {
            Some(rule) => rule(write, txn, self),
            None => unreachable!("the row of a write has a rule"),
        }
    }

    /// Adds the [`SideEffect`]s since the last call.
    pub fn add_side_effects(&mut self, txn: &mut Txn<'_>) {
        for SideEffect { db, args } in txn.take_side_effects() {
            self.push(db, &Vec::from_iter(args.iter().map(Vec::as_slice)));
        }
    }

    /// Ends an atomic unit: a command, script or transaction.
    pub fn end_atomic_unit(&mut self) {
        self.are_ended_incomplete = self.are_incomplete;
        let is_transaction = std::mem::take(&mut self.unit_commands) > 1;
        if is_transaction {
            encode_command(&["MULTI"], &mut self.ended_units);
        }
        self.ended_units.extend_from_slice(&self.unit);
        self.unit.clear();
        if is_transaction {
            encode_command(&["EXEC"], &mut self.ended_units);
        }
    }

    /// Drops the effects of the current unit, because it was undone.
    pub fn drop_atomic_unit(&mut self) {
        self.unit.clear();
        (self.unit_commands, self.selected) = (0, None);
        self.are_incomplete = self.are_ended_incomplete;
    }

    /// Whether there is room for an effect that is much larger than its command. If not, replicas need a full copy.
    pub fn reserve(&mut self, bytes: usize) -> bool {
        self.are_incomplete |=
            self.ended_units.len() + self.unit.len() + bytes > MAX_RESERVED_BYTES;
        !self.are_incomplete
    }

    /// Gives up on this entry's effects, so replicas need a full copy.
    pub fn require_full_sync(&mut self) {
        self.are_incomplete = true;
    }

    /// Returns all effects. `None` if there was no room for one of them.
    pub fn finish(mut self) -> Option<Bytes> {
        self.end_atomic_unit();
        (!self.are_incomplete).then(|| self.ended_units.freeze())
    }

    /// Adds a command.
    pub fn push(&mut self, db: DbIndex, args: &[&[u8]]) {
        if self.selected.replace(db) != Some(db) {
            encode_command(&["SELECT", &db.get().to_string()], &mut self.unit);
        }
        encode_command(args, &mut self.unit);
        self.unit_commands += 1;
    }

    /// Adds `name key element...`, unless there is no element.
    pub(crate) fn push_elements<'a>(
        &mut self,
        db: DbIndex,
        name: &'a [u8],
        key: &'a [u8],
        elements: impl Iterator<Item = &'a [u8]>,
    ) {
        let args: Vec<_> = [name, key].into_iter().chain(elements).collect();
        if args.len() > 2 {
            self.push(db, &args);
        }
    }
}
