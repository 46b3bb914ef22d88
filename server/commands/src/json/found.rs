//! The matches of a read. A few matches are kept in memory. If there are many, the path is followed again instead.

use keyspace::dataset::Object;
use keyspace::types::json::Json;
use resp::Writer;
use smallvec::SmallVec;

use super::path::Path;
use super::{Rules, document};
use crate::context::ReadContext;
use crate::error::CommandResult;

/// The most matches of a path that are kept.
const MAX_KEPT: usize = 1 << 16;

/// The memory of one kept match.
pub(super) const BYTES_OF_MATCH: usize = 24;

/// The matches of one path in one document.
pub(super) struct Found<'d> {
    root: Json<'d>,
    path: &'d [u8],
    kept: SmallVec<[Json<'d>; 2]>,
    pub(super) count: usize,
}

impl<'d> Found<'d> {
    /// Follows a path, given with its text. `None` if the read [is deferred](ReadContext::defers).
    #[inline]
    pub(super) fn of(
        ctx: &ReadContext<'_>,
        rules: &Rules,
        object: &'d Object<'_>,
        (path, text): (&Path<'_>, &'d [u8]),
    ) -> CommandResult<Option<Self>> {
        let root = document(object)?;
        if root.is_paged() && !path.is_static() && ctx.defers(object.all_work()) {
            return Ok(None);
        }
        let (mut kept, mut count) = (SmallVec::new(), 0);
        path.select(root, rules, &mut |value, _| {
            count += 1;
            if count <= MAX_KEPT {
                kept.push(value);
            }
            Ok(())
        })?;
        let found = Self {
            root,
            path: text,
            kept,
            count,
        };
        let is_deferred =
            found.first().is_some_and(Json::is_paged) && ctx.defers(object.all_work());
        Ok((!is_deferred).then_some(found))
    }

    /// Like [`Self::of`], for a command with one key and one path.
    pub(super) fn of_only(
        ctx: &ReadContext<'_>,
        rules: &Rules,
        object: &'d Object<'_>,
        text: &'d [u8],
    ) -> CommandResult<Option<Self>> {
        rules.meter.allow_for(document(object)?);
        Self::of(ctx, rules, object, (&Path::parse(text, rules)?, text))
    }

    pub(super) fn first(&self) -> Option<Json<'d>> {
        self.kept.first().copied()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.kept.len() * BYTES_OF_MATCH
    }

    pub(super) fn for_each(
        &self,
        rules: &Rules,
        mut visit: impl FnMut(Json<'d>) -> CommandResult,
    ) -> CommandResult {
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
        write: impl Fn(Json<'d>, &mut Writer<'_>),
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
