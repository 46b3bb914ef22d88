//! The members that a geo search needs, derived from its arguments. If a large sorted set is only on disk, the search reads only the
//! members in the cells that cover the shape.

use std::any::Any;
use std::cell::RefCell;
use std::sync::Arc;

use keyspace::dataset::{ElementNames, KeyNeed, RankSelection, Search, Searched, Selection};
use keyspace::types::Limits;
use smallvec::SmallVec;

use super::super::args::Args;
use super::super::needs::{KeyNeeds, members_after_flags};
use super::super::zset::add::Rules;
use super::cell;
use super::options::{Command, Options, Within};
use super::shape::{Form, Shape};

/// A shape around a point, or around a member.
#[derive(Clone, Debug, PartialEq)]
struct Near {
    centre: Option<cell::Point>,
    form: Form,
    unit_m: f64,
}

impl Near {
    fn shape(&self, around: Option<f64>) -> Option<Shape> {
        Some(Shape {
            centre: self.centre.or_else(|| around.map(cell::Point::of_score))?,
            form: self.form.clone(),
            unit_m: self.unit_m,
        })
    }
}

impl Search for Near {
    fn spans(&self, around: Option<f64>) -> Vec<(f64, f64)> {
        let cells = self.shape(around).map(|shape| shape.cells());
        let cells = cells.into_iter().flatten();
        cells.map(|cell| cell.scores()).collect()
    }

    fn edge_spans(&self, around: Option<f64>) -> Vec<(f64, f64)> {
        let cells = self
            .shape(around)
            .map(|shape| Shape::edge_cells(&shape.cells()));
        let cells = cells.into_iter().flatten();
        cells.map(|cell| cell.scores()).collect()
    }

    fn finds(&self, around: Option<f64>, score: f64) -> bool {
        let point = cell::Point::of_score(score);
        let shape = self.shape(around);
        shape.is_some_and(|shape| shape.distance_within_m(point).is_some())
    }

    fn is_same(&self, other: &dyn Search) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }
}

/// GEOADD
pub(super) fn added<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let mut rules = Rules::default();
    members_after_flags(args, |args| rules.take_basic(args), 2)
}

/// GEOSEARCH
pub(super) fn search<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 1, Command::Search)
}

/// GEOSEARCHSTORE: the source, which follows the destination.
pub(super) fn stored_search<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 2, Command::SearchStore)
}

/// GEORADIUS
pub(super) fn radius<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 1, Command::Radius)
}

/// GEORADIUS_RO
pub(super) fn radius_read<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 1, Command::RadiusRead)
}

/// GEORADIUSBYMEMBER
pub(super) fn radius_by_member<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 1, Command::RadiusByMember)
}

/// GEORADIUSBYMEMBER_RO
pub(super) fn radius_by_member_read<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(args, 1, Command::RadiusByMemberRead)
}

/// The needs of a search in the sorted set whose key is at position `at`.
fn found<'a>(args: &[&'a [u8]], at: usize, command: Command) -> Option<KeyNeeds<'a>> {
    let &key = args.get(at)?;
    // Members that the arguments name are looked up one by one, wherever they lie.
    let members = RefCell::new(Vec::new());
    let within = Within {
        exists: true,
        knows_polygons: true,
        place: &|member| {
            members.borrow_mut().push(Box::from(member));
            Some(cell::Point::of_score(0.0))
        },
    };
    let options = Options::parse(&mut Args::after(args, at), within, command);
    let near = options.ok().and_then(|options| {
        let shape = options.shape()?;
        let near = Near {
            centre: members.borrow().is_empty().then_some(shape.centre),
            form: shape.form,
            unit_m: shape.unit_m,
        };
        Some((near, options.enough()))
    });
    let members = members.into_inner();
    let selection = match near {
        Some((near, enough)) => Selection::Ranks(RankSelection::Search(Searched {
            members,
            by: Arc::new(near),
            enough,
        })),
        // An error is returned only after the members named before it were looked up.
        None => Selection::Elements(named_in(args, &members)),
    };
    Some(SmallVec::from([KeyNeed { key, selection }]))
}

/// Returns the arguments that equal one of `members`.
fn named_in<'a>(args: &[&'a [u8]], members: &[Box<[u8]>]) -> ElementNames<'a> {
    let is_named = |arg: &&&[u8]| members.iter().any(|member| **member == ***arg);
    args.iter().filter(is_named).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::data_commands;

    fn selection(command: &str) -> Option<(Vec<u8>, Selection<ElementNames<'_>>)> {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let row = data_commands().by_name(args[0]).expect("a data command");
        let needs = row.needs(&args, &Limits::default())?;
        assert_eq!(needs.len(), 1);
        Some((needs[0].key.to_vec(), needs[0].selection.clone()))
    }

    fn searched(command: &str) -> Searched {
        match selection(command) {
            Some((key, Selection::Ranks(RankSelection::Search(searched)))) if key == b"k" => {
                searched
            }
            other => panic!("{command}: {other:?}"),
        }
    }

    #[test]
    fn a_search_looks_into_cells_around_a_point_or_a_member() {
        let point = searched("geosearch k fromlonlat 13.4 38.1 byradius 10 km asc count 5");
        assert_eq!((point.members.len(), point.enough), (0, None));
        assert!((1..=9).contains(&point.by.spans(None).len()));
        let there = cell::Point {
            longitude: 13.4,
            latitude: 38.1,
        };
        assert!(point.by.finds(None, there.score()));
        assert!(!point.by.finds(None, 0.0));

        let member = searched("geosearchstore d k frommember m bybox 3 4 mi count 5 any");
        assert_eq!(member.members, [Box::from(&b"m"[..])]);
        assert_eq!(member.enough, Some(5));
        assert!(member.by.spans(None).is_empty());
        let spans = member.by.spans(Some(there.score()));
        let holds = |&(min, max): &(f64, f64)| (min..max).contains(&there.score());
        assert!(spans.iter().any(holds));

        for (same, other) in [
            ("georadius k 1 2 3 m", "georadius_ro k 1 2 3 m withdist"),
            (
                "georadiusbymember k m 3 km store d",
                "geosearch k byradius 3 km frommember m",
            ),
        ] {
            assert_eq!(searched(same), searched(other));
        }
        let other = searched("georadius k 1 2 4 m");
        assert_ne!(searched("georadius k 1 2 3 m"), other);
    }

    #[test]
    fn wrong_arguments_are_refused_after_the_members_before_them() {
        let named =
            |members: &[&'static [u8]]| Selection::Elements(members.iter().copied().collect());
        for (command, members) in [
            (
                "geosearch k frommember m byradius x km",
                &[b"m" as &[u8]][..],
            ),
            ("geosearch k fromlonlat 1 2 byradius x km", &[]),
            ("georadiusbymember k m x km", &[b"m"]),
        ] {
            assert_eq!(selection(command).unwrap().1, named(members), "{command}");
        }
    }
}
