//! Shared code of the commands that change each match separately, and reply with a result for each.

use std::cmp::Reverse;
use std::ops::Range;

use keyspace::types::json::{Json, JsonValue, PAGE_MAX_BYTES, Shape};
use resp::Writer;
use smallvec::SmallVec;

use super::create::Creation;
use super::editor::Editor;
use super::meter::BYTES_COPIED;
use super::path::{self, Child, Path, Ways};
use super::rules::{Rules, V8_8, uncertain};
use super::{NO_KEY, ROOT, check_room, edit, plan};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// A change of one value.
pub(super) enum Change<'v> {
    /// Replaces the value.
    Set(JsonValue),
    /// Replaces a string by a longer one. Holds the new string and the appended suffix.
    Append(JsonValue, Json<'v>),
    /// Inserts these elements at this position.
    Insert(usize, &'v [JsonValue]),
    /// Removes the elements at these positions, the later ones first.
    Remove([Range<usize>; 2]),
}

impl Change<'_> {
    /// Returns the depth of the change below the value, and the most bytes that it adds.
    fn size(&self, old: Json<'_>) -> (usize, usize) {
        match self {
            Self::Set(new) | Self::Append(new, _) => {
                (new.depth(), new.json().bytes().saturating_sub(old.bytes()))
            }
            Self::Remove(_) => (0, 0),
            Self::Insert(_, new) => (
                1 + new.iter().map(JsonValue::depth).max().unwrap_or(0),
                new.iter().map(|value| value.json().bytes()).sum(),
            ),
        }
    }

    /// The memory that the change adds.
    fn memory_bytes(&self, old: Json<'_>) -> usize {
        match self {
            Self::Insert(_, new) => new.iter().map(JsonValue::memory_bytes).sum(),
            _ => self.size(old).1,
        }
    }

    fn apply(self, editor: &mut Editor<'_, '_>, way: &[u32]) {
        match self {
            Self::Set(value) => editor.set(way, value.json()),
            Self::Append(longer, suffix) => editor.append(way, longer.json(), suffix),
            Self::Insert(at, new) => editor.insert(way, at, new),
            Self::Remove(ranges) => editor.remove_elements(way, &ranges),
        }
    }
}

/// A value that a path has matched.
#[derive(Clone, Copy)]
pub(super) struct Match<'a> {
    pub(super) value: Json<'a>,
    /// The match is only being checked, so the result is dropped.
    pub(super) is_trial: bool,
    root: Json<'a>,
    way: &'a [u32],
}

impl Match<'_> {
    pub(super) fn is_element(self) -> bool {
        self.way
            .split_last()
            .is_some_and(|(_, parent)| is_array(self.root, parent))
    }
}

fn is_array(root: Json<'_>, way: &[u32]) -> bool {
    root.at(way).map(Json::shape) == Some(Shape::Array)
}

/// The change of a value, and its result for the reply. `None` if the value has the wrong type.
pub(super) type Plan<'v, R> = CommandResult<Option<(Change<'v>, R)>>;

/// The kind of values that a command changes. It decides the order of the matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Changes {
    /// Numbers or booleans.
    Scalars,
    /// Strings, which are rewritten whole.
    Strings,
    /// Arrays, whose elements keep their positions.
    ArrayEnds,
    /// Arrays, whose elements move. So arrays within them are changed first.
    Arrays,
}

/// A command that changes each match separately.
pub(super) struct EachMatch<'a> {
    pub(super) rules: &'a Rules,
    pub(super) event: &'static str,
    pub(super) changes: Changes,
    pub(super) key: &'a [u8],
    pub(super) path: &'a [u8],
    /// The value from which the command starts in a place that it creates. Without one, it creates none.
    pub(super) seed: Option<Shape<'static>>,
}

/// A result for each match; `None` where the type was wrong.
pub(super) struct Results<R> {
    pub(super) each: SmallVec<Option<R>, 1>,
    pub(super) is_legacy: bool,
    /// The ways to the first and the last match diverge in an array.
    pub(super) part_in_array: bool,
}

/// The matches of a command that cannot fail any more.
struct Checked<'a, 'v, R> {
    ways: Ways,
    /// Further matches, which begin with this value.
    creation: Option<(Creation<'a>, JsonValue)>,
    /// The plan, if there is one match.
    only: Option<(Change<'v>, R)>,
    /// The match whose result is the reply, unless that is the last one.
    replied: Option<usize>,
    part_in_array: bool,
}

impl<'a> EachMatch<'a> {
    /// Takes `key [path]`.
    pub(super) fn parse<'w: 'a>(
        rules: &'a Rules,
        event: &'static str,
        changes: Changes,
        args: &mut Args<'w>,
    ) -> CommandResult<Self> {
        let (key, path) = (args.bytes()?, args.bytes().unwrap_or(ROOT));
        Ok(Self {
            rules,
            event,
            changes,
            key,
            path,
            seed: None,
        })
    }

    /// Changes each match as `decide` says. An error for any of them changes none.
    pub(super) fn run<'v, R>(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        decide: impl Fn(Match<'_>) -> Plan<'v, R>,
    ) -> CommandResult<Results<R>> {
        let Checked {
            mut ways,
            creation,
            mut only,
            replied,
            part_in_array,
        } = plan(ctx, self.rules, self.key, |root| {
            self.check(root.ok_or(NO_KEY)?, &decide)
        })?;
        let mut each = SmallVec::new();
        edit(ctx, self.key, self.event, |editor| {
            if let Some((creation, seed)) = &creation {
                (ways, only) = (creation.create(editor, seed.json()), None);
            }
            let mut order: SmallVec<u32, 2> = (0..ways.len() as u32).collect();
            if self.is_deepest_first() {
                order.sort_by_key(|nth| Reverse(ways.get(*nth as usize).len()));
            }
            each.extend(order.iter().map(|_| None));
            for nth in order {
                let way = ways.get(nth as usize);
                // A match may contain an earlier match, or repeat it. So its change is planned again.
                let again = || {
                    let root = editor.at(&[])?;
                    decide(Match {
                        value: root.at(way)?,
                        is_trial: false,
                        root,
                        way,
                    })
                    .ok()?
                };
                if let Some((change, result)) = only.take().or_else(again) {
                    change.apply(editor, way);
                    each[nth as usize] = Some(result);
                }
            }
        })?;
        if let Some(nth) = replied.filter(|_| creation.is_none()) {
            each.truncate(nth + 1);
        }
        Ok(Results {
            each,
            is_legacy: path::is_legacy(self.path, self.rules),
            part_in_array,
        })
    }

    fn is_deepest_first(&self) -> bool {
        self.changes == Changes::Arrays && self.rules.is_exact
    }

    fn check<'v, R>(
        &self,
        root: Json<'_>,
        decide: &impl Fn(Match<'_>) -> Plan<'v, R>,
    ) -> CommandResult<Checked<'a, 'v, R>> {
        let meter = &self.rules.meter;
        let path = Path::parse(self.path, self.rules)?;
        let ways = path.ways(root, self.rules)?;
        self.rules.check_places(ways.len())?;
        self.check_nested(root, &ways)?;
        let (is_trial, mut only, mut added_bytes) = (ways.len() > 1, None, 0);
        for way in ways.iter() {
            let value = root.at(way).expect("the way leads to a match");
            if let (Changes::Strings, Shape::String(text)) = (self.changes, value.shape()) {
                meter.rewrite(text.len().saturating_sub(PAGE_MAX_BYTES))?;
                // The text is copied twice on its way.
                meter.hold(2 * text.len())?;
                meter.release(2 * text.len());
            }
            let Some((change, result)) = decide(Match {
                value,
                is_trial,
                root,
                way,
            })?
            else {
                continue;
            };
            let (depth, bytes) = change.size(value);
            added_bytes += bytes;
            check_room(root, way.len() + depth, added_bytes, || None)?;
            match is_trial {
                true => meter.store(2 * change.memory_bytes(value))?,
                false => only = Some((change, result)),
            }
        }
        // A value that is matched again has grown meanwhile, and its pages are numbered again.
        meter.work(
            ways.repeats() * (added_bytes / BYTES_COPIED + root.document_bytes() / PAGE_MAX_BYTES),
        )?;
        let part_in_array = is_trial && {
            let (first, last) = (ways.get(0), ways.get(ways.len() - 1));
            is_array(root, &first[..path::common_len(first, last)])
        };
        let replies_one =
            is_trial && self.is_deepest_first() && path::is_legacy(self.path, self.rules);
        let replied = replies_one.then(|| last_in_redis(root, &ways)).flatten();
        Ok(Checked {
            creation: self.check_creation(root, &path, &ways, decide)?,
            ways,
            only,
            replied,
            part_in_array,
        })
    }

    /// The places to create beside the matches at `ways`, and their first value.
    fn check_creation<'v, R>(
        &self,
        root: Json<'_>,
        path: &Path<'a>,
        ways: &Ways,
        decide: &impl Fn(Match<'_>) -> Plan<'v, R>,
    ) -> CommandResult<Option<(Creation<'a>, JsonValue)>> {
        let Some(seed) = self.seed.filter(|_| self.rules.creates_beside(ways.len())) else {
            return Ok(None);
        };
        let seed = JsonValue::of(seed);
        let trial = decide(Match {
            value: seed.json(),
            is_trial: true,
            root: seed.json(),
            way: &[],
        });
        let planned = trial.as_ref().ok().and_then(Option::as_ref);
        let size = planned.map_or((0, 0), |(change, _)| change.size(seed.json()));
        // A wrong operand is an error only if a place needs it.
        let creation = Creation::find(root, path, size, self.rules)?;
        creation.map(|it| trial.map(|_| (it, seed))).transpose()
    }

    /// Other modules change an outer array first, and then miss the inner ones.
    fn check_nested(&self, root: Json<'_>, ways: &Ways) -> CommandResult {
        let may_miss = match self.changes {
            Changes::Scalars | Changes::Strings => false,
            Changes::ArrayEnds => self.rules.is_valkey(),
            Changes::Arrays => self.rules.is_valkey() || self.rules.is_redis_before(V8_8),
        };
        if !may_miss {
            return Ok(());
        }
        let mut arrays = ways.clone();
        arrays.retain(|way| is_array(root, way));
        uncertain(
            arrays.are_nested(),
            "a path that matches arrays within each other",
        )
    }
}

/// The array that Redis changes last. At each level Redis visits names in order, then indexes backwards, and then the parent.
fn last_in_redis(root: Json<'_>, ways: &Ways) -> Option<usize> {
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    enum Turn<N> {
        Name(N),
        Number(Reverse<usize>),
        Parent,
    }
    let turn = |child| match child {
        Child::Element(nth) => Turn::Number(Reverse(nth)),
        Child::Member(name) => match str::from_utf8(&name).map(str::parse) {
            Ok(Ok(number)) => Turn::Number(Reverse(number)),
            _ => Turn::Name(name),
        },
    };
    let turns = |nth: &usize| {
        path::children_on(root, ways.get(*nth))
            .map(turn)
            .chain([Turn::Parent])
            .collect::<Vec<_>>()
    };
    (0..ways.len())
        .filter(|nth| is_array(root, ways.get(*nth)))
        .max_by_key(turns)
}

impl<R> Results<R> {
    /// Writes an array of all results, or only the last result for a legacy path. `lack` is the error if there is no result.
    pub(super) fn write(
        self,
        lack: CommandError,
        out: &mut Writer<'_>,
        write: impl Fn(R, &mut Writer<'_>),
    ) -> CommandResult {
        if self.is_legacy {
            write(
                self.each.into_iter().flatten().next_back().ok_or(lack)?,
                out,
            );
            return Ok(());
        }
        out.array(self.each.len());
        for result in self.each {
            match result {
                Some(result) => write(result, out),
                None => out.null(),
            }
        }
        Ok(())
    }
}

/// Writes a length.
pub(super) fn write_len(len: usize, out: &mut Writer<'_>) {
    out.integer(len as i64);
}
