//! Operations on several sets: SINTER SINTERCARD SINTERSTORE SUNION SUNIONCARD SUNIONSTORE SDIFF SDIFFCARD SDIFFSTORE.
//!
//! The sets are read in place. Only a stored result is copied, because its destination may be one of the inputs.

use std::collections::{BTreeMap, HashSet};
use std::ops::{ControlFlow, Range};

use keyspace::dataset::{Object, View};
use keyspace::types::{Expiring, Item, SetRef};
use resp::Writer;

use super::super::algebra::{Operation, look_up};
use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::number::parse_usize;
use super::super::reply::write_item;
use super::set;
use crate::budget::{self, Budget};
use crate::spec::Group;

/// With more sets than this, SUNION and SDIFF collect members in a hash set, instead of looking them up in each set.
const ASKED_SETS: usize = 3;

/// - SINTER key [key ...]
/// - SUNION key [key ...]
/// - SDIFF key [key ...]
pub(super) fn answer(
    operation: Operation,
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.rest();
    let objects = look_up(&ctx.view, keys, View::lookup, is_source)?;
    if ctx.defers(operation.work().of(&objects)) {
        return Ok(());
    }
    let start = out.mark();
    let mut count = 0;
    run(operation, &ctx.view, &objects, &mut |member| {
        write_item(member, out);
        count += 1;
        ControlFlow::Continue(())
    })?;
    out.set_since(start, count);
    Ok(())
}

/// - SINTERCARD numkeys key [key ...] [LIMIT limit]
/// - SUNIONCARD numkeys key [key ...] [APPROX] [LIMIT limit]
/// - SDIFFCARD numkeys key [key ...] [LIMIT limit]
pub(super) fn count(
    operation: Operation,
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let count = parse_usize(args.bytes()?).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::NUMKEYS)?;
    let keys = args
        .several(count)
        .map_err(|_| CommandError::TOO_FEW_KEYS)?;
    let mut limit = 0;
    while !args.is_empty() {
        // APPROX permits an estimate. The count is exact all the same.
        if operation == Operation::Unite && args.flag("APPROX") {
            continue;
        }
        if args.remaining() < 2 || !args.flag("LIMIT") {
            return Err(CommandError::SYNTAX);
        }
        limit = parse_usize(args.bytes()?).ok_or(CommandError::NEGATIVE_LIMIT)?;
    }
    let objects = look_up(&ctx.view, keys, View::lookup, is_source)?;
    if ctx.defers(operation.work().of(&objects)) {
        return Ok(());
    }
    let mut found = 0;
    run(operation, &ctx.view, &objects, &mut |_| {
        found += 1;
        if found == limit {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    out.integer(found as i64);
    Ok(())
}

/// - SINTERSTORE destination key [key ...]
/// - SUNIONSTORE destination key [key ...]
/// - SDIFFSTORE destination key [key ...]
pub(super) fn store(
    operation: Operation,
    event: &'static str,
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (destination, keys) = (args.bytes()?, args.rest());
    let mut members = ResultMembers::default();
    let flat_entries = ctx.txn.limits().set_max_listpack_entries;
    for key in keys {
        // Removes expired keys, and loads the others into memory for the view.
        ctx.txn.lookup(key)?;
    }
    {
        let view = ctx.txn.view();
        let objects = look_up(&view, keys, View::peek, is_source)?;
        run(operation, &view, &objects, &mut |member| {
            members.push(member);
            match members.needed_bytes() > Budget::of(&view).bytes() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        let is_large = |object: &Object<'_>| object.set().is_some_and(|set| !set.is_flat());
        if members.spans.len() <= flat_entries && objects.iter().flatten().any(is_large) {
            // The order of a large set's members differs between replicas. That of a flat set does not.
            members.sort();
        }
        members.inherit_expiries(operation, &view, &objects);
    }
    budget::reserve(ctx.txn, members.needed_bytes())?;
    let count = members.spans.len();
    let existed = ctx.txn.remove_value(destination, count > 0)?;
    if count > 0 {
        ctx.txn.edit_set(destination, |set, edit| {
            for member in members.iter() {
                set.insert(member, edit);
            }
            for (member, at_ms) in &members.expiries {
                set.set_expiry(member, Some(*at_ms), edit);
            }
        })?;
        ctx.txn.notify(event, destination);
    } else if existed {
        ctx.txn.notify("del", destination);
    }
    out.integer(count as i64);
    Ok(())
}

/// The members of a result, in one buffer.
#[derive(Default)]
struct ResultMembers {
    bytes: Vec<u8>,
    spans: Vec<Range<usize>>,
    expiries: BTreeMap<Vec<u8>, u64>,
}

impl ResultMembers {
    fn push(&mut self, member: Item<'_>) {
        let start = self.bytes.len();
        self.bytes
            .extend_from_slice(member.bytes(&mut itoa::Buffer::new()));
        self.spans.push(start..self.bytes.len());
    }

    /// A member gets its latest expiry in a union, its earliest in an intersection, and that of the first set in a difference.
    fn inherit_expiries(
        &mut self,
        operation: Operation,
        view: &View<'_>,
        objects: &[Option<Object<'_>>],
    ) {
        let (sources, choose): (_, fn(u64, u64) -> u64) = match operation {
            Operation::Unite => (objects, u64::max),
            Operation::Intersect => (objects, u64::min),
            Operation::Subtract => (&objects[..1], u64::min),
        };
        let sets = sources.iter().flatten().filter_map(|it| it.set());
        let mut expiries = BTreeMap::new();
        for set in sets.filter(|set| set.as_fields().is_some()) {
            let mut inherit = |member: &[u8]| {
                if let Some(Some(at_ms)) = set.expiry_of(member, |it| view.element_hash(it)) {
                    let known = expiries.entry(member.to_vec()).or_insert(at_ms);
                    *known = choose(*known, at_ms);
                }
            };
            match operation {
                Operation::Unite => {
                    (set.iter()).for_each(|it| inherit(it.bytes(&mut itoa::Buffer::new())))
                }
                _ => self.iter().for_each(inherit),
            }
        }
        self.expiries = expiries;
    }

    fn needed_bytes(&self) -> usize {
        let count = self.spans.len() + self.expiries.len();
        budget::to_build(Group::Set, count, self.bytes.len())
    }

    fn sort(&mut self) {
        let bytes = &self.bytes;
        let span = |span: &Range<usize>| &bytes[span.clone()];
        self.spans.sort_by(|a, b| span(a).cmp(span(b)));
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.spans.iter().map(|span| &self.bytes[span.clone()])
    }
}

/// Whether an object can be a source.
fn is_source(object: &Object<'_>) -> bool {
    object.set().is_some()
}

/// Receives each member of a result. It may end the search.
type Emit<'e> = dyn FnMut(Item<'_>) -> ControlFlow<()> + 'e;

fn run(
    operation: Operation,
    view: &View<'_>,
    objects: &[Option<Object<'_>>],
    emit: &mut Emit<'_>,
) -> CommandResult {
    let sets = objects.iter().map(|object| object.as_ref().map(set));
    let sets = sets
        .map(Option::transpose)
        .collect::<CommandResult<Vec<_>>>()?;
    let _ = match operation {
        Operation::Intersect => intersect(view, &sets, emit),
        Operation::Unite => unite(view, &sets, emit),
        Operation::Subtract => subtract(view, &sets, emit),
    };
    Ok(())
}

/// A member to look up in sets.
struct Candidate<'m, 'v> {
    member: Item<'m>,
    number: Option<i64>,
    /// Its keyed hash, computed on first use.
    hash: Option<u32>,
    view: &'m View<'v>,
}

impl<'m, 'v> Candidate<'m, 'v> {
    fn new(member: Item<'m>, view: &'m View<'v>) -> Self {
        Self {
            member,
            number: member.int(),
            hash: None,
            view,
        }
    }

    fn is_in(&mut self, set: SetRef<'_>) -> bool {
        if let SetRef::Intset(intset) = set {
            return self.number.is_some_and(|number| intset.contains(number));
        }
        let (hash, view) = (&mut self.hash, self.view);
        set.contains(self.member.bytes(&mut itoa::Buffer::new()), |member| {
            *hash.get_or_insert_with(|| view.element_hash(member))
        })
    }
}

/// Every member of the smallest set that all others have.
fn intersect(view: &View<'_>, sets: &[Option<SetRef<'_>>], emit: &mut Emit<'_>) -> ControlFlow<()> {
    let Some(mut sets) = sets.iter().copied().collect::<Option<Vec<_>>>() else {
        return ControlFlow::Continue(());
    };
    sets.sort_by_key(|set| set.len());
    let Some((smallest, others)) = sets.split_first() else {
        return ControlFlow::Continue(());
    };
    for member in smallest.iter() {
        let mut wanted = Candidate::new(member, view);
        if others.iter().all(|set| wanted.is_in(*set)) {
            emit(member)?;
        }
    }
    ControlFlow::Continue(())
}

/// The key under which a member is remembered: its number if it is an integer, otherwise its bytes.
fn identity(member: Item<'_>) -> (Option<i64>, &[u8]) {
    match (member.int(), member) {
        (Some(number), _) => (Some(number), &[]),
        (None, Item::Bytes(bytes)) => (None, bytes),
        (None, Item::Int(number)) => (Some(number), &[]),
    }
}

/// Every member of each set that no set before it has.
fn unite(view: &View<'_>, sets: &[Option<SetRef<'_>>], emit: &mut Emit<'_>) -> ControlFlow<()> {
    let sets: Vec<SetRef<'_>> = sets.iter().copied().flatten().collect();
    if sets.len() > ASKED_SETS {
        let mut found = HashSet::new();
        for member in sets.iter().flat_map(|set| set.iter()) {
            if found.insert(identity(member)) {
                emit(member)?;
            }
        }
        return ControlFlow::Continue(());
    }
    for (nth, set) in sets.iter().enumerate() {
        for member in set.iter() {
            let mut wanted = Candidate::new(member, view);
            if !sets[..nth].iter().any(|set| wanted.is_in(*set)) {
                emit(member)?;
            }
        }
    }
    ControlFlow::Continue(())
}

/// Every member of the first set that no other has.
fn subtract(view: &View<'_>, sets: &[Option<SetRef<'_>>], emit: &mut Emit<'_>) -> ControlFlow<()> {
    let Some((Some(first), others)) = sets.split_first() else {
        return ControlFlow::Continue(());
    };
    let mut others: Vec<SetRef<'_>> = others.iter().copied().flatten().collect();
    // The largest is the most likely to have a member.
    others.sort_by_key(|set| std::cmp::Reverse(set.len()));
    let remembered = others.iter().map(|set| set.len()).sum::<usize>();
    if others.len() > ASKED_SETS && remembered < first.len().saturating_mul(others.len()) {
        let left_out: HashSet<_> = others
            .iter()
            .flat_map(|set| set.iter().map(identity))
            .collect();
        for member in first.iter() {
            if !left_out.contains(&identity(member)) {
                emit(member)?;
            }
        }
        return ControlFlow::Continue(());
    }
    for member in first.iter() {
        let mut wanted = Candidate::new(member, view);
        if !others.iter().any(|set| wanted.is_in(*set)) {
            emit(member)?;
        }
    }
    ControlFlow::Continue(())
}
