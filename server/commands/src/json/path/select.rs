//! Follows a path through a document, within a budget of work.

use std::borrow::Cow;
use std::collections::BTreeMap;

use keyspace::types::json::{Json, PAGE_MAX_BYTES, Shape};
use smallvec::SmallVec;

use super::operand::Operand;
use super::pattern::Pattern;
use super::{Filter, Path, Step, Ways};
use crate::error::{CommandError, CommandResult};
use crate::json::rules::{Rules, uncertain};

/// The fuel of a path, in units of about 10 ns: this base, plus more for each byte of the document. So a path may traverse a document of
/// any size several times, but `$..*..*..*` ends soon.
const FREE_STEPS: usize = 1 << 20;
pub(in crate::json) const STEPS_PER_BYTE: usize = 16;

/// Comparing this many bytes costs one unit of fuel.
pub(super) const BYTES_PER_STEP: usize = 32;

/// The fuel for a match, plus one unit for each level of its way.
const STEPS_OF_MATCH: usize = 8;

/// The deepest recursion. Only filters and projections can reach it.
const MAX_RECURSION: usize = 384;

/// Gets each match and the way to it. An error ends the search.
pub(super) type Visit<'v, 'd> = dyn FnMut(Json<'d>, &[u32]) -> CommandResult + 'v;

/// A position among `len`, counted from the end if negative. The result is within `0..=len`.
pub(in crate::json) fn clamp(index: i64, len: usize) -> usize {
    match usize::try_from(index) {
        Ok(index) => index.min(len),
        Err(_) => len.saturating_sub(index.unsigned_abs() as usize),
    }
}

/// The fuel that a path may use on a document.
pub(in crate::json) fn budget(root: Json<'_>) -> usize {
    FREE_STEPS + STEPS_PER_BYTE * root.document_bytes()
}

impl Path<'_> {
    /// Calls `visit` for each match, and returns the fuel used.
    pub fn select<'d>(
        &self,
        root: Json<'d>,
        rules: &Rules,
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult<u64> {
        self.run(root, &self.steps, rules, visit)
    }

    /// The ways to the matches of a write. Valkey changes each match only once.
    pub(in crate::json) fn ways(&self, root: Json<'_>, rules: &Rules) -> CommandResult<Ways> {
        let ways = self.ways_if(root, &self.steps, rules, |_| true)?;
        // Only a filter in Valkey can match the root.
        let has_root = !self.steps.is_empty() && ways.iter().next() == Some(&[]);
        uncertain(has_root, "a filter that matches the root").map(|()| ways)
    }

    /// The ways to the objects that lack `name`, which is the path's last step.
    pub(in crate::json) fn lacking(
        &self,
        root: Json<'_>,
        name: &[u8],
        rules: &Rules,
    ) -> CommandResult<Ways> {
        let lacks =
            |value: Json<'_>| value.shape() == Shape::Object && value.member(name).is_none();
        self.ways_before(1, root, rules, lacks)
    }

    /// The ways to the wanted matches of the path without its last `count` steps.
    pub(in crate::json) fn ways_before(
        &self,
        count: usize,
        root: Json<'_>,
        rules: &Rules,
        is_wanted: impl Fn(Json<'_>) -> bool,
    ) -> CommandResult<Ways> {
        self.ways_if(
            root,
            &self.steps[..self.steps.len() - count],
            rules,
            is_wanted,
        )
    }

    fn ways_if(
        &self,
        root: Json<'_>,
        steps: &[Step<'_>],
        rules: &Rules,
        is_wanted: impl Fn(Json<'_>) -> bool,
    ) -> CommandResult<Ways> {
        let mut ways = Ways::default();
        self.run(root, steps, rules, &mut |value, way| {
            if is_wanted(value) {
                // The first match counts with the arguments.
                if !ways.is_empty() {
                    rules.meter.note_match(way.len())?;
                }
                ways.push(way);
            }
            Ok(())
        })?;
        let pages_bytes = ways.len().saturating_sub(1) * PAGE_MAX_BYTES;
        rules
            .meter
            .rewrite(pages_bytes.min(root.document_bytes()))?;
        Ok(if rules.is_valkey() {
            ways.distinct()
        } else {
            ways
        })
    }

    fn run<'d>(
        &self,
        root: Json<'d>,
        steps: &[Step<'_>],
        rules: &Rules,
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult<u64> {
        let mut walk = Walk::new(root, rules);
        walk.follow(root, steps, visit)?;
        let taken = walk.steps_taken();
        if !self.is_static() {
            rules.meter.search(taken)?;
        }
        Ok(taken as u64)
    }
}

/// The state of following one path.
pub(super) struct Walk<'d, 'r> {
    pub(super) root: Json<'d>,
    pub(super) rules: &'r Rules,
    way: SmallVec<u32, 16>,
    budget: usize,
    steps_left: usize,
    recursion: usize,
    /// The pattern that was used last.
    pub(super) pattern: Option<Pattern>,
    /// The small results of [invariant](super::Term::Invariant) terms. Without them, `$[?(@ > avg($))]` would take quadratic time.
    pub(super) invariants: BTreeMap<usize, Operand<'d>>,
}

impl<'d, 'r> Walk<'d, 'r> {
    pub(super) fn new(root: Json<'d>, rules: &'r Rules) -> Self {
        let budget = budget(root).min(rules.meter.max_steps);
        Self {
            root,
            rules,
            way: SmallVec::new(),
            budget,
            steps_left: budget,
            recursion: 0,
            pattern: None,
            invariants: BTreeMap::new(),
        }
    }

    pub(super) fn steps_taken(&self) -> usize {
        self.budget - self.steps_left
    }

    #[inline]
    pub(super) fn pay(&mut self, steps: usize) -> CommandResult {
        self.steps_left = self
            .steps_left
            .checked_sub(steps)
            .ok_or_else(too_much_work)?;
        Ok(())
    }

    /// Visits the values that `steps` select, starting at `value`.
    pub(super) fn follow(
        &mut self,
        value: Json<'d>,
        steps: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        let Some((step, rest)) = steps.split_first() else {
            self.pay(STEPS_OF_MATCH + self.way.len())?;
            return visit(value, &self.way);
        };
        match step {
            Step::Name(name) => self.members(value, std::slice::from_ref(name), rest, visit),
            Step::Names(names) => self.members(value, names, rest, visit),
            Step::Index(index) => self.elements(value, &[*index], rest, visit),
            Step::Indexes(indexes) => self.elements(value, indexes, rest, visit),
            Step::Slice { .. } if value.shape() != Shape::Array => Ok(()),
            &Step::Slice { start, end, stride } => {
                self.pay(value.search_steps())?;
                let len = value.len();
                let positions = clamp(start, len)..clamp(end, len);
                self.pay(positions.len())?;
                let children = value.children_from(positions.start);
                let mut selected = positions.zip(children).step_by(stride);
                selected.try_for_each(|(nth, (_, child))| self.enter(nth, child, rest, visit))
            }
            Step::All => self.children(value, rest, visit),
            Step::Descendants if self.rules.is_valkey() && value.is_empty() => Ok(()),
            Step::Descendants => {
                self.follow(value, rest, visit)?;
                self.children(value, steps, visit)
            }
            Step::Filter(filter) => self.filtered(value, filter, rest, visit),
            Step::Ambiguous(ambiguous) => {
                self.pay(value.search_steps() + ambiguous.name().len() / BYTES_PER_STEP)?;
                let member = value.member(ambiguous.name());
                member.map_or(Ok(()), |_| Err(ambiguous.found()))
            }
            Step::Check(older) => {
                self.follow(value, older, &mut |_, _| Ok(()))?;
                self.follow(value, rest, visit)
            }
        }
    }

    fn filtered(
        &mut self,
        value: Json<'d>,
        filter: &Filter<'_>,
        rest: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        let is_array = value.shape() == Shape::Array;
        // Valkey tests the elements of an array, but any other value itself.
        if self.rules.is_valkey() && !is_array {
            uncertain(
                value.member(b"").is_some(),
                "a filter on an object with an empty name",
            )?;
            if !self.deeper(|walk| walk.passes(value, filter))? {
                return Ok(());
            }
            return self.deeper(|walk| walk.follow(value, rest, visit));
        }
        for (nth, (_, child)) in value.children().enumerate() {
            if self.deeper(|walk| walk.passes(child, filter))? {
                uncertain(
                    !is_array && self.rules.has_path_faults(),
                    "a filter on an object",
                )?;
                self.enter(nth, child, rest, visit)?;
            }
        }
        Ok(())
    }

    fn members(
        &mut self,
        object: Json<'d>,
        names: &[Cow<'_, [u8]>],
        rest: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        for name in names {
            self.pay(object.search_steps() + name.len() / 32)?;
            if let Some((nth, member)) = object.member(name) {
                self.enter(nth, member, rest, visit)?;
            }
        }
        Ok(())
    }

    /// As in Redis, an index before the first element means the first element. In Valkey it matches nothing.
    fn elements(
        &mut self,
        array: Json<'d>,
        indexes: &[i64],
        rest: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        if array.shape() != Shape::Array {
            return Ok(());
        }
        for &index in indexes {
            self.pay(array.search_steps())?;
            if self.rules.is_valkey() && index < -(array.len() as i64) {
                continue;
            }
            let nth = usize::try_from(index).unwrap_or_else(|_| clamp(index, array.len()));
            if let Some(element) = array.child(nth) {
                self.enter(nth, element, rest, visit)?;
            }
        }
        Ok(())
    }

    fn children(
        &mut self,
        value: Json<'d>,
        steps: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        let mut children = value.children().enumerate();
        children.try_for_each(|(nth, (_, child))| self.enter(nth, child, steps, visit))
    }

    #[inline]
    fn enter(
        &mut self,
        nth: usize,
        child: Json<'d>,
        steps: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        self.way.push(nth as u32);
        self.deeper(|walk| walk.follow(child, steps, visit))?;
        self.way.pop();
        Ok(())
    }

    /// Takes one step, on a deeper level of the recursion.
    #[inline]
    pub(super) fn deeper<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> CommandResult<T>,
    ) -> CommandResult<T> {
        self.pay(1)?;
        self.recursion += 1;
        if self.recursion > MAX_RECURSION {
            return Err(too_much_work());
        }
        let result = run(self);
        self.recursion -= 1;
        result
    }
}

#[cold]
pub(in crate::json) fn too_much_work() -> CommandError {
    CommandError::reply(
        "ERR the JSON path takes too much work on this document: use fewer '..', wildcards and filters",
    )
}
