//! The edges of a polygon in an R-tree. `geo`'s own checks compare all pairs of edges, and their work has no limit.

use geo::coordinate_position::{CoordPos, coord_pos_relative_to_ring};
use geo::line_intersection::{LineIntersection, line_intersection};
use geo::{CoordsIter, Line, LineString, Polygon};
use rstar::primitives::GeomWithData;
use rstar::{AABB, RTree};

/// The most pairs of edges that are compared for each point of a polygon. Only outlines like a dense star need more.
const PAIRS_OF_POINT: usize = 128;
/// Testing a point against this many edges takes as long as comparing one pair.
const EDGES_OF_PAIR: usize = 16;

/// What [`validate`] says when it gives up.
pub(super) const TOO_COMPLEX: &str = "too many holes, or long edges side by side. Simplify it";

/// The number of an edge's ring, and its own number there.
type Place = (usize, usize);

pub(super) struct Edges(RTree<GeomWithData<rstar::primitives::Line<[f64; 2]>, Place>>);

/// The outline, and then the holes.
pub(super) fn rings(polygon: &Polygon) -> impl Iterator<Item = &LineString> {
    std::iter::once(polygon.exterior()).chain(polygon.interiors())
}

fn numbered(polygon: &Polygon) -> impl Iterator<Item = (Line, Place)> {
    rings(polygon)
        .enumerate()
        .flat_map(|(ring, it)| it.lines().zip((0..).map(move |nth| (ring, nth))))
}

impl Edges {
    pub(super) fn of(polygon: &Polygon) -> Self {
        let edges = numbered(polygon).map(|(it, place)| {
            GeomWithData::new(
                rstar::primitives::Line::new(it.start.into(), it.end.into()),
                place,
            )
        });
        Self(RTree::bulk_load(edges.collect()))
    }

    /// The edges whose bounds meet those of a line.
    pub(super) fn near(&self, line: Line) -> impl Iterator<Item = (Line, Place)> {
        let bounds = AABB::from_corners(line.start.into(), line.end.into());
        let found = self.0.locate_in_envelope_intersecting(bounds);
        found.map(|it| (Line::new(it.geom().from, it.geom().to), it.data))
    }
}

/// What is wrong with a polygon. Different rings may touch in one point.
pub(super) fn validate(polygon: &Polygon) -> Result<(), &'static str> {
    let (edges, rings) = (Edges::of(polygon), Vec::from_iter(rings(polygon)));
    let mut left = PAIRS_OF_POINT * polygon.coords_count();
    let mut spend = |pairs: usize| {
        let rest = left.checked_sub(pairs).map(|it| left = it);
        rest.ok_or(TOO_COMPLEX)
    };
    let mut touches = hashbrown::HashMap::new();
    for (edge, (ring, nth)) in numbered(polygon) {
        for (other, (other_ring, other_nth)) in edges.near(edge).filter(|it| it.1 > (ring, nth)) {
            spend(1)?;
            let are_neighbours =
                ring == other_ring && [1, rings[ring].0.len() - 2].contains(&(other_nth - nth));
            match line_intersection(edge, other) {
                None => {}
                Some(LineIntersection::SinglePoint { .. }) if are_neighbours => {}
                Some(_) if are_neighbours => return Err("spikes"),
                // Rings that cross at their corners touch twice.
                Some(LineIntersection::SinglePoint {
                    intersection,
                    is_proper: false,
                }) if ring != other_ring
                    && *touches.entry((ring, other_ring)).or_insert(intersection)
                        == intersection =>
                {
                    spend(PAIRS_OF_POINT / 8)?
                }
                Some(_) => return Err("invalid self-intersections"),
            }
        }
    }
    for (hole, LineString(points)) in rings.iter().enumerate().skip(1) {
        spend(rings.len() + polygon.coords_count() / EDGES_OF_PAIR)?;
        // At most one of two points touches the other ring.
        let is_inside = |ring| {
            points[..2]
                .iter()
                .any(|it| coord_pos_relative_to_ring(*it, ring) == CoordPos::Inside)
        };
        if !is_inside(rings[0]) {
            return Err("interior rings defined outside the outer boundary");
        }
        if (1..rings.len()).any(|other| other != hole && is_inside(rings[other])) {
            return Err("nested interior rings");
        }
    }
    Ok(())
}
