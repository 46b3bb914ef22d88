//! Compares the shape of a query with those of documents.

use geo::coordinate_position::CoordPos;
use geo::line_intersection::line_intersection;
use geo::{Coord, CoordinatePosition, Intersects, MapCoords, Polygon, Relate};

use super::edges::{Edges, rings};
use super::{CoordinateSystem, Shape, sphere};
use crate::error::{Error, Result};
use crate::source::Meter;

/// The work and the memory for each point of a polygon that is validated, or compared by [`Relate`].
const POINT_NS: u64 = 2000;
const POINT_BYTES: usize = 300;

/// How a document's shape must lie to that of the query. FT.EXPLAIN shows the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Contains = 1,
    Within = 2,
    Disjoint = 3,
    Intersects = 4,
}

impl Relation {
    pub(crate) const NAMES: [(&str, Self); 4] = [
        ("CONTAINS", Self::Contains),
        ("WITHIN", Self::Within),
        ("DISJOINT", Self::Disjoint),
        ("INTERSECTS", Self::Intersects),
    ];
}

/// How the outlines of two shapes meet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    None,
    Touch,
    Cross,
}

/// The shape of a query.
pub(crate) struct Target {
    pub(crate) shape: Shape,
    edges: Option<Edges>,
    /// The same place has several longitudes.
    shifts: &'static [f64],
}

impl Target {
    pub(crate) fn parse(
        text: &[u8],
        system: CoordinateSystem,
        meter: &mut Meter<'_>,
    ) -> Result<Self> {
        let invalid = |reason| {
            Error::coded(
                "SEARCH_VALUE_BAD",
                format!("Error querying geoshape index: {reason}"),
            )
        };
        meter.spend(text.len(), 50)?;
        let shape = Shape::parse(text, system).map_err(invalid)?;
        meter.spend(shape.points(), POINT_NS)?;
        meter.hold(shape.points() * POINT_BYTES)?;
        shape.validate().map_err(invalid)?;
        Ok(Self {
            edges: shape.polygon.as_deref().map(Edges::of),
            shape,
            shifts: match system {
                CoordinateSystem::Flat => &[0.0],
                CoordinateSystem::Spherical => &[
                    0.0,
                    sphere::TURN,
                    -sphere::TURN,
                    2.0 * sphere::TURN,
                    -2.0 * sphere::TURN,
                ],
            },
        })
    }

    /// Whether a document's shape contains this one, lies within it, or else intersects it.
    pub(crate) fn meets(
        &self,
        other: &Shape,
        relation: Relation,
        meter: &mut Meter<'_>,
    ) -> Result<bool> {
        for &x in self.shifts {
            let shift = |it: Coord| it + Coord { x, y: 0.0 };
            let bounds = other.bounds.map_coords(shift);
            if !bounds.intersects(&self.shape.bounds) {
                continue;
            }
            meter.spend(other.points(), 2)?;
            let shifted = (x != 0.0).then(|| Shape {
                bounds,
                polygon: other.polygon.as_ref().map(|it| it.map_coords(shift).into()),
            });
            let (own, other) = (&self.shape, shifted.as_ref().unwrap_or(other));
            let contact = self.contact(other, meter)?;
            let meets = match relation {
                Relation::Contains => is_within(own, other, contact, meter)?,
                Relation::Within => is_within(other, own, contact, meter)?,
                Relation::Intersects | Relation::Disjoint => {
                    contact != Contact::None
                        || position(own.first_point(), other, meter)? != CoordPos::Outside
                        || position(other.first_point(), own, meter)? != CoordPos::Outside
                }
            };
            if meets {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A point has no outline.
    fn contact(&self, other: &Shape, meter: &mut Meter<'_>) -> Result<Contact> {
        let (Some(edges), Some(polygon)) = (&self.edges, &other.polygon) else {
            return Ok(Contact::None);
        };
        let mut contact = Contact::None;
        for line in rings(polygon).flat_map(geo::LineString::lines) {
            meter.spend(1, 100)?;
            for (edge, _) in edges.near(line) {
                meter.spend(1, 100)?;
                match line_intersection(line, edge) {
                    Some(it) if it.is_proper() => return Ok(Contact::Cross),
                    Some(_) => contact = Contact::Touch,
                    None => {}
                }
            }
        }
        Ok(contact)
    }
}

/// As in Redis, nothing lies inside a point.
fn position(point: Coord, shape: &Shape, meter: &mut Meter<'_>) -> Result<CoordPos> {
    meter.spend(shape.points(), 3)?;
    Ok(match &shape.polygon {
        Some(polygon) => polygon.coordinate_position(&point),
        None if point == shape.first_point() => CoordPos::OnBoundary,
        None => CoordPos::Outside,
    })
}

fn is_within(
    inner: &Shape,
    outer: &Shape,
    contact: Contact,
    meter: &mut Meter<'_>,
) -> Result<bool> {
    match (contact, inner.polygon.as_deref(), outer.polygon.as_deref()) {
        (Contact::Cross, ..) => Ok(false),
        // No edges cross, so the library has to round no new point.
        (Contact::Touch, Some(a), Some(b)) => {
            let points = inner.points() + outer.points();
            meter.spend(points, POINT_NS)?;
            meter.hold(points * POINT_BYTES)?;
            meter.release(points * POINT_BYTES);
            Ok(a.relate(b).is_within())
        }
        (.., polygon) => {
            for hole in polygon.into_iter().flat_map(Polygon::interiors) {
                if position(hole[0], inner, meter)? == CoordPos::Inside {
                    return Ok(false);
                }
            }
            Ok(position(inner.first_point(), outer, meter)? == CoordPos::Inside)
        }
    }
}
