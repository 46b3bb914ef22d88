//! The matches of a read, or the values of its projection. A few matches are kept in memory. If there are many, the path is followed again instead.

use keyspace::dataset::Object;
use keyspace::types::json::Json;
use resp::Writer;
use smallvec::SmallVec;

use super::path::{Item, Path, Query};
use super::{Rules, document};
use crate::context::ReadContext;
use crate::error::CommandResult;

/// The most matches of a path that are kept.
const MAX_KEPT: usize = 1 << 16;

/// The memory of one kept match.
pub(super) const BYTES_OF_MATCH: usize = 24;

/// The parser of a command, which decides whether it accepts projections.
pub(super) type Parse = for<'a> fn(&'a [u8], &Rules) -> CommandResult<Query<'a>>;

/// The parser of the commands that refuse projections.
pub(super) fn only_path<'a>(text: &'a [u8], rules: &Rules) -> CommandResult<Query<'a>> {
    Path::parse(text, rules).map(Query::Path)
}

/// The matches of one path in one document.
pub(super) struct Found<'d> {
    root: Json<'d>,
    path: &'d [u8],
    kept: SmallVec<Json<'d>, 2>,
    /// The values of a projection, in place of `kept`.
    computed: Vec<Item<'d>>,
    pub(super) count: usize,
    /// The reply describes one value. That of a projection is always a list.
    pub(super) is_legacy: bool,
}

impl<'d> Found<'d> {
    /// Follows a path, given with its text. `None` if the read [is deferred](ReadContext::defers).
    #[inline]
    pub(super) fn of(
        ctx: &ReadContext<'_>,
        rules: &Rules,
        object: &'d Object<'_>,
        (query, text): (&Query<'_>, &'d [u8]),
    ) -> CommandResult<Option<Self>> {
        let root = document(object)?;
        let is_static = matches!(query, Query::Path(path) if path.is_static());
        if root.is_paged() && !is_static && ctx.defers(object.all_work()) {
            return Ok(None);
        }
        let (mut kept, mut computed, mut count) = (SmallVec::new(), Vec::new(), 0);
        let mut is_legacy = false;
        if let Some(path) = query.path() {
            is_legacy = path.is_legacy;
            path.select(root, rules, &mut |value, _| {
                count += 1;
                if count <= MAX_KEPT {
                    kept.push(value);
                }
                Ok(())
            })?;
        }
        if let Some(projection) = query.projection().filter(|_| count == 0) {
            (computed, _) = projection.compute(root, rules)?;
            (count, is_legacy) = (computed.len(), false);
        }
        let found = Self {
            root,
            path: text,
            kept,
            computed,
            count,
            is_legacy,
        };
        let is_deferred =
            found.first().is_some_and(Json::is_paged) && ctx.defers(object.all_work());
        Ok((!is_deferred).then_some(found))
    }

    /// Like [`Self::of`], for a command with one key and one path. `parse` is [`Query::parse`] or [`only_path`].
    pub(super) fn of_only(
        ctx: &ReadContext<'_>,
        rules: &Rules,
        object: &'d Object<'_>,
        (parse, text): (Parse, &'d [u8]),
    ) -> CommandResult<Option<Self>> {
        rules.meter.allow_for(document(object)?);
        Self::of(ctx, rules, object, (&parse(text, rules)?, text))
    }

    /// The first match of a path.
    pub(super) fn first(&self) -> Option<Json<'d>> {
        self.kept.first().copied()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let computed = self.computed.iter().map(Item::memory_bytes);
        self.kept.len() * BYTES_OF_MATCH + computed.sum::<usize>()
    }

    pub(super) fn for_each(
        &self,
        rules: &Rules,
        mut visit: impl FnMut(Json<'_>) -> CommandResult,
    ) -> CommandResult {
        if !self.computed.is_empty() {
            return self.computed.iter().map(Item::json).try_for_each(visit);
        }
        if self.count == self.kept.len() {
            return self.kept.iter().copied().try_for_each(visit);
        }
        // The search has already been counted.
        let rules = rules.unmetered();
        Path::parse(self.path, &rules)?
            .select(self.root, &rules, &mut |value, _| visit(value))
            .map(drop)
    }

    /// Writes an array with a reply for each match.
    pub(super) fn write_each(
        &self,
        rules: &Rules,
        out: &mut Writer<'_>,
        write: impl Fn(Json<'_>, &mut Writer<'_>),
    ) -> CommandResult {
        let start = out.mark();
        out.array(self.count);
        self.for_each(rules, |value| {
            write(value, out);
            rules.meter.work(value.search_steps())?;
            rules.meter.check_reply(out.since(start).len())
        })
    }

    /// Counts the work of visiting each match and all its descendants.
    pub(super) fn pay_for_contents(&self, rules: &Rules) -> CommandResult {
        match self.count {
            2.. if rules.meter.is_on => {
                self.for_each(rules, |value| rules.meter.search(value.bytes()))
            }
            _ => Ok(()),
        }
    }
}
