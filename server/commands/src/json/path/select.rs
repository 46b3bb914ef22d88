//! Follows a path through a document, within a budget of work.

use std::borrow::Cow;

use regex_lite::Regex;
use smallvec::SmallVec;
use storage::types::json::{Json, Shape};

use super::{Path, Step};
use crate::error::{CommandError, CommandResult};

/// The budget of a path, in steps of about 10 ns: these, and more for each byte of the document. So a path may go through a document of
/// any size several times, but `$..*..*..*` ends soon.
const FREE_STEPS: usize = 1 << 20;
const STEPS_PER_BYTE: usize = 16;

/// The steps for a match, besides one for each level of its way. They bound the memory of all matches.
const STEPS_OF_MATCH: usize = 8;

/// The deepest recursion. Only paths within filters can reach it.
const MAX_RECURSION: usize = 384;

/// The position of a child for each level, from the root on.
pub(in crate::json) type Way = SmallVec<[u32; 6]>;

/// Gets each match and the way to it.
pub(super) type Visit<'v, 'd> = dyn FnMut(Json<'d>, &[u32]) + 'v;

/// A position among `len`, counted from the end if negative. The result is within `0..=len`.
pub(in crate::json) fn clamp(index: i64, len: usize) -> usize {
    match usize::try_from(index) {
        Ok(index) => index.min(len),
        Err(_) => len.saturating_sub(index.unsigned_abs() as usize),
    }
}

/// The steps that a path may take on a document.
pub(in crate::json) fn budget(root: Json<'_>) -> usize {
    FREE_STEPS + STEPS_PER_BYTE * root.document_bytes()
}

impl Path<'_> {
    /// Gives each match to `visit`, and returns the steps that this took.
    pub fn select<'d>(&self, root: Json<'d>, visit: &mut Visit<'_, 'd>) -> CommandResult<u64> {
        Walk::run(root, &self.steps, visit)
    }

    /// The values that it matches.
    pub(in crate::json) fn values<'d>(
        &self,
        root: Json<'d>,
    ) -> CommandResult<SmallVec<[Json<'d>; 2]>> {
        let mut values = SmallVec::new();
        self.select(root, &mut |value, _| values.push(value))?;
        Ok(values)
    }

    /// The ways to them.
    pub(in crate::json) fn ways(&self, root: Json<'_>) -> CommandResult<SmallVec<[Way; 1]>> {
        let mut ways = SmallVec::new();
        self.select(root, &mut |_, way| ways.push(Way::from_slice(way)))?;
        Ok(ways)
    }

    /// Of a static path: the way to the object in which its last step looks, if there is one.
    pub(in crate::json) fn parent_object(&self, root: Json<'_>) -> CommandResult<Option<Way>> {
        let (steps, mut found) = (&self.steps[..self.steps.len().saturating_sub(1)], None);
        Walk::run(root, steps, &mut |value, way| {
            found = (value.shape() == Shape::Object).then(|| Way::from_slice(way));
        })?;
        Ok(found)
    }
}

/// A path at work.
pub(super) struct Walk<'d> {
    pub(super) root: Json<'d>,
    way: SmallVec<[u32; 16]>,
    steps_left: usize,
    recursion: usize,
    /// The pattern that was used last, compiled.
    pub(super) pattern: Option<Regex>,
}

impl<'d> Walk<'d> {
    fn run(root: Json<'d>, steps: &[Step<'_>], visit: &mut Visit<'_, 'd>) -> CommandResult<u64> {
        let budget = budget(root);
        let mut walk = Self {
            root,
            way: SmallVec::new(),
            steps_left: budget,
            recursion: 0,
            pattern: None,
        };
        walk.follow(root, steps, visit)?;
        Ok((budget - walk.steps_left) as u64)
    }

    #[inline]
    pub(super) fn pay(&mut self, steps: usize) -> CommandResult {
        self.steps_left = self
            .steps_left
            .checked_sub(steps)
            .ok_or_else(too_much_work)?;
        Ok(())
    }

    /// Visits what `steps` select, from `value` on.
    pub(super) fn follow(
        &mut self,
        value: Json<'d>,
        steps: &[Step<'_>],
        visit: &mut Visit<'_, 'd>,
    ) -> CommandResult {
        let Some((step, rest)) = steps.split_first() else {
            self.pay(STEPS_OF_MATCH + self.way.len())?;
            visit(value, &self.way);
            return Ok(());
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
            Step::Descendants => {
                self.follow(value, rest, visit)?;
                self.children(value, steps, visit)
            }
            Step::Filter(filter) => {
                for (nth, (_, child)) in value.children().enumerate() {
                    if self.deeper(|walk| walk.passes(child, filter))? {
                        self.enter(nth, child, rest, visit)?;
                    }
                }
                Ok(())
            }
        }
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

    /// As in Redis, an index before the first element stands for that one.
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
fn too_much_work() -> CommandError {
    CommandError::reply(
        "ERR the JSON path takes too much work on this document: use fewer '..', wildcards and filters",
    )
}
