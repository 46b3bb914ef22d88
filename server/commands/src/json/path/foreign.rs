//! Paths whose matches on another server are [`uncertain`].

use keyspace::types::json::Json;

use super::{Child, Filter, Operator, Path, Step, Term, Ways, children_on};
use crate::error::CommandResult;
use crate::json::rules::{Rules, V2_4, V8_6, uncertain};

/// The memory overhead of the text of a way.
const BYTES_OF_TEXT: usize = 48;

impl Path<'_> {
    /// Makes the checks that do not depend on the document.
    pub(super) fn check_foreign(&self, text: &[u8], rules: &Rules) -> CommandResult {
        let has_other_escapes = rules.is_valkey() || rules.is_redis_before(V8_6);
        uncertain(
            has_other_escapes && text.contains(&b'\\'),
            "a backslash in a path",
        )?;
        uncertain(
            rules.is_redis_before(V2_4) && !self.is_static(),
            "a path that searches",
        )?;
        if !rules.is_valkey() {
            return Ok(());
        }
        let is_odd =
            text.contains(&0) || text.ends_with(b" ") || self.is_legacy && text.starts_with(b"$");
        uncertain(is_odd, "this spelling of a path")?;
        for pair in self.steps.windows(2) {
            match pair {
                [Step::All, Step::Filter(_)] => {
                    uncertain(true, "a filter right behind a wildcard")?
                }
                [Step::Indexes(_), _] => uncertain(true, "a step behind a list of indexes")?,
                [Step::All | Step::Descendants, Step::Name(name)] => {
                    uncertain(
                        name.starts_with(b"$"),
                        "a name with $ behind .. or a wildcard",
                    )?;
                }
                _ => {}
            }
        }
        let is_complex =
            |step: &Step<'_>| matches!(step, Step::Filter(filter) if !filter.is_simple());
        uncertain(
            self.steps.iter().any(is_complex),
            "a filter that does more than compare @ or its members with constants",
        )
    }
}

impl Filter<'_> {
    fn is_simple(&self) -> bool {
        match self {
            Self::Any(filters) | Self::All(filters) => filters.iter().all(Self::is_simple),
            Self::Exists(Term::Current(steps)) => matches!(steps[..], [Step::Name(_)]),
            Self::Compare(Term::Current(steps), operator, Term::Literal(_))
            | Self::Compare(Term::Literal(_), operator, Term::Current(steps)) => {
                *operator != Operator::Matches && matches!(steps[..], [] | [Step::Name(_)])
            }
            _ => false,
        }
    }
}

impl Term<'_> {
    /// Whether the term is a path that cannot match an element of an array.
    pub(super) fn selects_no_element(&self) -> bool {
        let is_name = |step: &Step<'_>| matches!(step, Step::Name(_) | Step::Names(_));
        match self {
            Self::Current(steps) => steps.last().is_some_and(is_name),
            Self::Root(steps) => steps.last().is_none_or(is_name),
            _ => false,
        }
    }
}

impl Ways {
    /// RedisJSON drops nested matches by comparing their paths as texts, and may drop too many. `self` must hold outermost ways.
    pub(in crate::json) fn check_prefixes(&self, root: Json<'_>, rules: &Rules) -> CommandResult {
        if !rules.has_path_faults() || self.len() < 2 {
            return Ok(());
        }
        let mut texts = Vec::new();
        for way in self.iter() {
            let steps = children_on(root, way).map(|child| match child {
                Child::Element(nth) => nth.to_string().into_bytes().into(),
                Child::Member(name) => name,
            });
            let text = steps.collect::<Vec<_>>().join(&b',');
            rules.meter.hold(BYTES_OF_TEXT + text.len())?;
            texts.push(text);
        }
        texts.sort_unstable();
        texts.dedup();
        uncertain(
            texts.windows(2).any(|pair| pair[1].starts_with(&pair[0])),
            "a match whose name or index begins with that of another one, as 10 does with 1",
        )
    }
}
