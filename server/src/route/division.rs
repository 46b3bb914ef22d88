//! Divides a segment among the Regions, and puts the replies back in order. Nothing here does I/O: the simulation drives it too.
//!
//! A segment runs in *waves*. Consecutive commands of one slot each are a wave, in which every Region gets one part, and all parts run side
//! by side. Any other command is a wave of its own. A wave begins when the one before it is answered.
//!
//! A part is executed as a whole, or refused as a whole. Refused commands are divided anew only when all parts are answered. Commands of one
//! slot are always in one part, so none overtakes another.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use commands::spread::{Cover, Join};
use resp::Writer;
use storage::dataset::slot_of;
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::proto::command::{RaftCmdResponse, Request};
use storage::proto::shard::SlotRange;
use storage::shard::Owners;

use super::unit::{self, Unit};
use super::{Answer, replies};
use crate::machine::{self, Reach, batch};
use crate::region::outcome::{self, Failure, Refusal};
use crate::region::segment::{Facts, Segment};

/// What is to be done next for a segment.
pub enum Next {
    /// Run these side by side, and tell [`Division::answer`] of each.
    Parts(Vec<Part>),
    /// Run this command in all Regions, and tell the same.
    Everywhere(Cover, Part),
    /// Run this command in the Root, pass the catalog on, and tell the same.
    Catalog(Part),
    /// All commands have their replies.
    Done(RaftCmdResponse),
}

/// What one Region gets of a wave.
pub struct Part {
    /// The Region.
    pub region: RegionId,
    /// It names the Region and its slots.
    pub segment: Segment,
    /// Which items of the wave it holds.
    items: Vec<usize>,
}

/// A command or transaction of the present wave, or a key of its only command.
struct Item {
    slot: Option<Slot>,
    reply: Option<Bytes>,
}

/// See the module's page.
pub struct Division {
    request: Request,
    units: Vec<Unit>,
    /// The units of the present wave.
    wave: Range<usize>,
    items: Vec<Item>,
    /// One Region at a time (`ordered-pipelines`).
    is_ordered: bool,
    /// A leader has refused several transactions together, perhaps for the sake of one.
    is_one_by_one: bool,
    replies: BytesMut,
    response: RaftCmdResponse,
}

impl Division {
    /// Before the first wave.
    pub fn new(segment: &Segment, is_ordered: bool) -> Self {
        Self {
            request: segment.request.clone(),
            units: unit::all(segment),
            wave: 0..0,
            items: Vec::new(),
            is_ordered,
            is_one_by_one: false,
            replies: BytesMut::new(),
            response: RaftCmdResponse::default(),
        }
    }

    /// What is to be done, by these owners. All parts of the last call must be answered.
    pub fn next(&mut self, owners: &Owners) -> Next {
        while self.items.iter().all(|item| item.reply.is_some()) {
            self.end_wave();
            if self.wave.end == self.units.len() {
                return Next::Done(RaftCmdResponse {
                    replies: self.replies.split().freeze(),
                    ..std::mem::take(&mut self.response)
                });
            }
            self.begin_wave();
        }
        match self.reach() {
            Reach::Everywhere(cover) => Next::Everywhere(cover, self.part(FIRST_REGION, vec![0])),
            Reach::Catalog => Next::Catalog(self.part(FIRST_REGION, vec![0])),
            _ => Next::Parts(
                self.group(owners)
                    .into_iter()
                    .map(|(region, items)| self.part(region, items))
                    .collect(),
            ),
        }
    }

    /// Takes what became of a part. After [`Failure::Elsewhere`] its commands come again.
    pub fn answer(&mut self, part: &Part, answer: Answer) {
        let are_transactions = self.request.transaction.is_some() && part.items.len() > 1;
        match answer {
            Err(Failure::Elsewhere) => {}
            Err(Failure::Refused(Refusal::OutOfMemory | Refusal::DiskFull)) if are_transactions => {
                self.is_one_by_one = true
            }
            Err(failure) => {
                let error = self.error(&failure);
                part.items
                    .iter()
                    .for_each(|at| self.items[*at].reply = Some(error.clone()));
            }
            Ok(response) => {
                self.response.times = response.times.or(self.response.times);
                self.share_out(&part.items, &response.replies);
            }
        }
    }

    /// Answers the refused commands of the wave with an error, because their slots are not found in time.
    pub fn give_up(&mut self, failure: &Failure) {
        let error = self.error(failure);
        for item in &mut self.items {
            item.reply.get_or_insert_with(|| error.clone());
        }
    }

    fn reach(&self) -> Reach {
        self.units[self.wave.start].reach
    }

    /// The framed commands of a unit.
    fn commands(&self, unit: usize) -> &[u8] {
        &self.request.commands[self.units[unit].bytes.clone()]
    }

    /// The arguments of the wave's only command.
    fn args(&self) -> batch::Arguments<'_> {
        batch::iter(self.commands(self.wave.start))
            .flatten()
            .next()
            .unwrap_or_default()
    }

    fn begin_wave(&mut self) {
        let start = self.wave.end;
        self.wave = start..start + unit::wave_len(&self.units[start..]);
        let open = |slot| Item { slot, reply: None };
        self.items = match self.reach() {
            Reach::Divided(join) => self.args()[1..]
                .iter()
                .step_by(join.args_per_key())
                .map(|key| open(Some(slot_of(key))))
                .collect(),
            _ => self.units[self.wave.clone()]
                .iter()
                .map(|unit| open(unit.slot()))
                .collect(),
        };
        if let Reach::Refused(text) = self.reach() {
            self.give_up(&Failure::Refused(Refusal::Sharded(text)));
        }
    }

    /// The items without a reply, by Region.
    fn group(&self, owners: &Owners) -> Vec<(RegionId, Vec<usize>)> {
        let is_ordered = self.is_ordered && !matches!(self.reach(), Reach::Divided(_));
        let open = self
            .items
            .iter()
            .enumerate()
            .filter(|(_, item)| item.reply.is_none());
        let mut groups: Vec<(RegionId, Vec<usize>)> = Vec::new();
        for (at, item) in open.take(if self.is_one_by_one { 1 } else { usize::MAX }) {
            let region = unit::region_of(item.slot, owners);
            match groups.iter().position(|(other, _)| *other == region) {
                Some(group) => groups[group].1.push(at),
                None if is_ordered && !groups.is_empty() => break,
                None => groups.push((region, vec![at])),
            }
        }
        groups
    }

    fn part(&self, region: RegionId, items: Vec<usize>) -> Part {
        let mut segment = match self.reach() {
            Reach::Divided(join) => self.of_keys(join, &items),
            _ => self.of_units(&items),
        };
        let request = &mut segment.request;
        request.region = region.get();
        request.slots = Vec::with_capacity(items.len());
        request.slots.extend(
            items
                .iter()
                .filter_map(|at| self.items[*at].slot)
                .map(SlotRange::of),
        );
        request.slots.dedup();
        Part {
            region,
            segment,
            items,
        }
    }

    fn of_units(&self, items: &[usize]) -> Segment {
        let units = || items.iter().map(|at| self.wave.start + at);
        let mut commands =
            BytesMut::with_capacity(units().map(|unit| self.commands(unit).len()).sum());
        let (mut request, mut facts, mut next) =
            (self.request.clone(), Facts::default(), Vec::new());
        for unit in units() {
            if request.transaction.is_some() && facts.commands > 0 {
                next.push(facts.commands as u32);
            }
            commands.extend_from_slice(self.commands(unit));
            facts.extend(self.units[unit].facts);
        }
        if let Some(transaction) = &mut request.transaction {
            transaction.next = next;
        }
        request.commands = commands.freeze();
        Segment { request, facts }
    }

    fn of_keys(&self, join: Join, items: &[usize]) -> Segment {
        let (args, width, mut commands) = (self.args(), join.args_per_key(), BytesMut::new());
        let own = items.iter().flat_map(|at| &args[1 + at * width..][..width]);
        batch::push(
            &mut commands,
            &args[..1].iter().chain(own).copied().collect::<Vec<_>>(),
        );
        Segment {
            request: Request {
                commands: commands.freeze(),
                ..self.request.clone()
            },
            facts: self.units[self.wave.start].facts,
        }
    }

    /// Gives each item its reply. Where several keys have one reply, the first gets it.
    fn share_out(&mut self, items: &[usize], all: &Bytes) {
        let has_elements = self.reach() == Reach::Divided(Join::Values) && !replies::is_error(all);
        let (mut elements, mut whole) = (replies::of_array(all), replies::iter(all));
        for at in items {
            let reply = if has_elements {
                elements.next()
            } else {
                whole.next()
            };
            self.items[*at].reply = Some(all.slice_ref(reply.unwrap_or_default()));
        }
    }

    fn end_wave(&mut self) {
        let own = self
            .items
            .iter()
            .filter_map(|item| item.reply.as_deref())
            .filter(|reply| !reply.is_empty());
        let mut out = Writer::new(&mut self.replies, machine::protocol(self.request.protocol));
        match self.units[self.wave.clone()] {
            [
                Unit {
                    reach: Reach::Divided(join),
                    facts,
                    ..
                },
            ] => write_joined(join, facts.writes, own, &mut out),
            _ => own.for_each(|reply| out.raw(reply)),
        }
    }

    fn error(&self, failure: &Failure) -> Bytes {
        let mut error = BytesMut::new();
        outcome::write(
            failure,
            1,
            &mut Writer::new(&mut error, machine::protocol(self.request.protocol)),
        );
        error.freeze()
    }
}

/// Writes the one reply of a command that several Regions have run.
pub(super) fn write_joined<'r>(
    join: Join,
    writes: bool,
    parts: impl Iterator<Item = &'r [u8]> + Clone,
    out: &mut Writer<'_>,
) {
    let may_be_done = |reply: &[u8]| !replies::is_error(reply) || reply.starts_with(b"-UNCERTAIN");
    match (parts.clone().find(|reply| replies::is_error(reply)), join) {
        // Its own code would tell the client that nothing was written.
        (Some(error), _) if writes && parts.clone().any(may_be_done) => {
            let start = b"UNCERTAIN the command may have been executed for only some of its keys. One Region answered: ";
            out.error_bytes(&[start, error[1..].trim_ascii_end()].concat());
        }
        (Some(error), _) => out.raw(error),
        (None, Join::Values) => {
            out.array(parts.clone().count());
            parts.for_each(|value| out.raw(value));
        }
        (None, Join::Sum) => out.integer(parts.filter_map(replies::count).sum::<usize>() as i64),
        (None, Join::Pairs) => out.ok(),
    }
}
