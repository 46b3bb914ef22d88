//! Members from one sorted set to another: ZMOVE BZMOVE ZMOVEMEMBER.

use std::collections::HashSet;
use std::ops::Bound;

use keyspace::dataset::{KeyNeed, RankSelection, RankSpan, Selection, Txn};
use keyspace::types::{Change, Limits, SortedSetRef};
use resp::{Frame, Writer};
use smallvec::SmallVec;

use super::blocking::{FOR_KEYS, score_text};
use super::pop::{End, end, len};
use super::{bounds, needs, zset};
use crate::args::{Args, QUICK_COUNT};
use crate::budget::{self, Budget};
use crate::context::WriteContext;
use crate::effects::{Effects, Write};
use crate::error::{CommandError, CommandResult};
use crate::key_specs::TAKE;
use crate::needs::{KeyNeeds, at_each, nothing};
use crate::number::parse_usize;
use crate::positions::Keys;
use crate::spec::Group;
use crate::take;
use crate::waiting::{self, Blocking};

/// A member and its score.
type Scored = (Vec<u8>, f64);

/// The arguments of all three commands.
struct Move<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    choice: Choice<'a>,
    max_count: usize,
    /// Only for BZMOVE. 0 means no timeout.
    timeout_ms: Option<u64>,
}

/// Which members move.
#[derive(Clone, Copy)]
enum Choice<'a> {
    End(End),
    Scores(Bound<f64>, Bound<f64>),
    /// With XX or NX, also whether the destination must have a member.
    Named(&'a [&'a [u8]], Option<bool>),
}

impl<'a> Move<'a> {
    /// Parses a whole request, the name first.
    fn parse(request: &'a [&'a [u8]]) -> CommandResult<Self> {
        let is = |name: &[u8]| request[0].eq_ignore_ascii_case(name);
        let args = &mut Args::new(request);
        let (source, destination) = (args.bytes()?, args.bytes()?);
        let choice = if is(b"ZMOVEMEMBER") {
            named(args)?
        } else if is(b"ZMOVE") && args.flag("BYSCORE") {
            let ends = args.several(2).map_err(|_| CommandError::arity("zmove"))?;
            let (min, max) = bounds::scores(ends[0], ends[1])?;
            Choice::Scores(min, max)
        } else {
            Choice::End(end(args)?)
        };
        let timeout_ms = is(b"BZMOVE").then(|| waiting::seconds(args)).transpose()?;
        let max_count = match choice {
            _ if args.remaining() == 2 && args.flag("COUNT") => take::positive_count(args)?,
            Choice::End(_) => 1,
            Choice::Scores(..) => usize::MAX,
            Choice::Named(members, _) => members.len(),
        };
        args.finish()?;
        Ok(Self {
            source,
            destination,
            choice,
            max_count,
            timeout_ms,
        })
    }

    /// The ranks of the members that move. They are none if the members are named.
    fn ranks(&self, set: SortedSetRef<'_>) -> std::ops::Range<usize> {
        let all = match self.choice {
            Choice::End(End::Max) => set.len().saturating_sub(self.max_count)..set.len(),
            Choice::End(End::Min) => 0..set.len(),
            Choice::Scores(min, max) => set.ranks_by_score(min, max),
            Choice::Named(..) => 0..0,
        };
        all.start..all.start + all.len().min(self.max_count)
    }

    /// Copies the members that move, in the order of the reply.
    fn choose(&self, txn: &mut Txn<'_>) -> CommandResult<Vec<Scored>> {
        let budget = Budget::of_txn(txn);
        if let Choice::Named(members, must_exist) = self.choice {
            let present = must_exist
                .map(|_| scores_of(txn, self.destination, members))
                .transpose()?;
            let is_allowed =
                |nth: usize| present.as_ref().map(|it| it[nth].is_some()) == must_exist;
            let (scores, mut seen) = (scores_of(txn, self.source, members)?, HashSet::new());
            let found = (0..)
                .zip(members)
                .zip(scores)
                .filter_map(|((nth, member), score)| {
                    let score = score.filter(|_| {
                        is_allowed(nth) && (members.len() == 1 || seen.insert(member))
                    })?;
                    Some((member.to_vec(), score))
                });
            return Ok(found.collect());
        }
        let Some(object) = txn.peek(self.source)? else {
            return Ok(Vec::new());
        };
        let set = zset(&object)?;
        let ranks = self.ranks(set);
        budget::check_taken(budget, set.range(ranks.clone()).map(|(member, _)| member))?;
        let mut members = Vec::from_iter(
            set.range(ranks)
                .map(|(member, score)| (member.to_vec(), score)),
        );
        if matches!(self.choice, Choice::End(End::Max)) {
            members.reverse();
        }
        Ok(members)
    }

    fn remove(&self, ctx: &mut WriteContext<'_, '_>, members: &[Scored]) -> CommandResult {
        let emptied = ctx.txn.edit_zset(self.source, |set, edit| {
            match self.choice {
                Choice::Named(..) => members
                    .iter()
                    .for_each(|(member, _)| _ = set.remove(member, edit)),
                _ => _ = set.remove_ranks(self.ranks(set.as_ref()), edit),
            }
            set.as_ref().is_empty()
        })?;
        let event = match self.choice {
            Choice::End(End::Min) => "zpopmin",
            Choice::End(End::Max) => "zpopmax",
            _ => "zrem",
        };
        ctx.notify_removal(event, self.source, emptied);
        Ok(())
    }

    fn add(&self, txn: &mut Txn<'_>, members: &[Scored]) -> CommandResult {
        if !txn.is_complete() {
            // Only now is it known which members of a cold destination are needed.
            txn.focus([KeyNeed::new(
                self.destination,
                members.iter().map(|(member, _)| &member[..]),
            )]);
        }
        let is_changed = txn.edit_zset(self.destination, |set, edit| {
            set.expect(members.len(), edit);
            let changes = members
                .iter()
                .map(|(member, score)| set.insert(member, *score, edit));
            changes.filter(|it| !matches!(it, Change::None)).count() > 0
        })?;
        if is_changed {
            txn.notify("zadd", self.destination);
        }
        Ok(())
    }
}

/// Takes `[NX | XX] MEMBERS count member...`, in any order.
fn named<'a>(args: &mut Args<'a>) -> CommandResult<Choice<'a>> {
    let (mut nx, mut xx, mut members) = (false, false, None);
    while !args.is_empty() {
        if !nx && args.flag("NX") {
            nx = true;
        } else if !xx && args.flag("XX") {
            xx = true;
        } else if members.is_none() && args.remaining() > 1 && args.flag("MEMBERS") {
            let count = parse_usize(args.bytes()?).filter(|count| *count > 0);
            let count = count.ok_or(CommandError::of_text(
                "ERR Number of members must be a positive integer",
            ))?;
            let too_few = "ERR The `num-members` parameter must match the number of arguments";
            members = Some(
                args.several(count)
                    .map_err(|_| CommandError::of_text(too_few))?,
            );
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    match members {
        None => Err(CommandError::of_text(
            "ERR Mandatory argument MEMBERS is missing",
        )),
        Some(_) if nx && xx => Err(CommandError::NX_AND_XX),
        Some(members) => Ok(Choice::Named(members, (nx || xx).then_some(xx))),
    }
}

fn scores_of(txn: &mut Txn<'_>, key: &[u8], members: &[&[u8]]) -> CommandResult<Vec<Option<f64>>> {
    let view = txn.view();
    let object = view.peek(key)?;
    let set = object.as_ref().map(zset).transpose()?;
    let score = |member: &&[u8]| set?.score(member, |it| view.element_hash(it));
    Ok(members.iter().map(score).collect())
}

/// - ZMOVE source destination MIN | MAX | BYSCORE min max [COUNT count]
/// - BZMOVE source destination MIN | MAX timeout [COUNT count]
/// - ZMOVEMEMBER source destination [NX | XX] MEMBERS count member [member ...]
pub(super) fn zmove(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let request = Move::parse(args.all())?;
    let source_len = len(ctx, request.source)?;
    let Some(source_len) = source_len.filter(|_| request.source != request.destination) else {
        out.null_array();
        return Ok(());
    };
    len(ctx, request.destination)?;
    let members = request.choose(ctx.txn)?;
    if members.is_empty() {
        out.null_array();
        return Ok(());
    }
    let bytes = members.iter().map(|(member, _)| member.len()).sum();
    budget::reserve_removal(ctx.txn, members.len(), source_len)?;
    budget::reserve(
        ctx.txn,
        budget::to_store(Group::SortedSet, 2 * members.len(), bytes),
    )?;
    request.remove(ctx, &members)?;
    request.add(ctx.txn, &members)?;
    out.array(members.len());
    for (member, score) in &members {
        out.array(2);
        out.bulk(member);
        out.double(*score);
    }
    Ok(())
}

/// How BZMOVE waits.
pub(super) const FOR_SOURCE: Blocking = Blocking {
    keys: Keys::of(&[TAKE]),
    // Nothing ever moves from a key to itself.
    timeout_ms: |args| {
        Move::parse(args)
            .ok()
            .filter(|it| it.source != it.destination)?
            .timeout_ms
    },
    // The members are in the destination.
    put_back: None,
    ..FOR_KEYS
};

/// The most members that a request moves.
pub(super) fn max_count(args: &[&[u8]]) -> usize {
    Move::parse(args).map_or(0, |request| request.max_count)
}

/// Whether a request may move many members.
pub(super) fn may_move_many(args: &[&[u8]]) -> bool {
    max_count(args) > QUICK_COUNT
}

/// The members that move. The handler asks for those of the destination, unless they are named.
pub(super) fn needs<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let keys = args.get(1..3)?;
    let Ok(request) = Move::parse(args) else {
        return Some(at_each(keys, &nothing()));
    };
    let selection = match request.choice {
        Choice::Named(..) => return Some(at_each(keys, &Selection::Elements(args[3..].into()))),
        Choice::End(end) => needs::taken(i64::try_from(request.max_count).ok(), end == End::Min)?,
        Choice::Scores(min, max) => RankSelection::Span {
            span: RankSpan::Scores(min, max),
            most: request.max_count,
            backwards: false,
        },
    };
    let source = KeyNeed {
        key: keys[0],
        selection: Selection::Ranks(selection),
    };
    Some(SmallVec::from([source, KeyNeed::new(keys[1], [])]))
}

/// A ZADD and a ZREM, which replicas older than Redis 8.12 have.
pub(super) fn effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let reply = write.decoded_reply();
    let pairs = reply
        .as_slice()
        .unwrap_or_default()
        .iter()
        .filter_map(Frame::as_slice);
    let moved = Vec::from_iter(
        pairs.filter_map(|it| Some((it.first()?.as_bytes()?, score_text(it.get(1)?)?))),
    );
    let added = moved
        .iter()
        .flat_map(|(member, score)| [&score[..], member]);
    effects.push_elements(txn.db(), b"ZADD", write.args[2], added);
    effects.push_elements(
        txn.db(),
        b"ZREM",
        write.args[1],
        moved.iter().map(|it| it.0),
    );
    Ok(())
}
