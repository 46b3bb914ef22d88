//! The points and polygons of GEOSHAPE fields. The crate `wkt` reads them, and `geo` has the exact predicates.
//!
//! All shapes lie in a plane: [`sphere`] draws those of the earth on that of longitudes and latitudes.

mod edges;
mod relation;
mod sphere;

use geo::{BoundingRect, Coord, CoordsIter, LineString, Polygon, Rect};
use wkt::Wkt;

pub(crate) use self::relation::{Relation, Target};

/// The most points of a shape, and of all shapes of a document.
pub(crate) const MAX_POINTS: usize = 1 << 16;
const MAX_TEXT_BYTES: usize = 4 << 20;
/// The predicates are exact only while products of coordinates neither overflow nor underflow.
const MAGNITUDES: std::ops::Range<f64> = 1e-100..1e100;

/// What the coordinates of a field mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinateSystem {
    /// X and Y.
    Flat,
    /// Longitude and latitude. An edge is the shortest way between its ends.
    Spherical,
}

impl CoordinateSystem {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        match self {
            Self::Flat => "FLAT",
            Self::Spherical => "SPHERICAL",
        }
    }
}

/// Why a text gives no shape.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Flaw {
    #[error("{0}")]
    Malformed(String),
    /// The shape may be valid, but TinyKV cannot work with it.
    #[error("{0}")]
    BeyondLimits(String),
}

impl From<&str> for Flaw {
    fn from(reason: &str) -> Self {
        Self::Malformed(reason.to_owned())
    }
}

/// A point or a polygon.
pub(crate) struct Shape {
    pub(crate) bounds: Rect,
    /// `None` for a point, which is all of its bounds.
    polygon: Option<Box<Polygon>>,
}

impl Shape {
    /// Reads WKT. A shape must pass [`Self::validate`] before it is compared.
    pub(crate) fn parse(text: &[u8], system: CoordinateSystem) -> Result<Self, Flaw> {
        let coordinate = |it: &wkt::types::Coord| coordinate(it, system);
        let mut rings = Vec::new();
        match read(text)? {
            Wkt::Point(point) => {
                let point = coordinate(point.coord().ok_or(TOO_FEW_POINTS)?)?;
                return Ok(Self {
                    bounds: Rect::new(point, point),
                    polygon: None,
                });
            }
            Wkt::Polygon(polygon) => {
                for ring in polygon.rings() {
                    let points = ring.coords().iter().map(coordinate);
                    let mut ring: LineString = points.collect::<Result<_, _>>()?;
                    ring.close();
                    rings.push(ring);
                }
            }
            _ => return Err(UNKNOWN_TYPE.into()),
        }
        if system == CoordinateSystem::Spherical {
            sphere::flatten(&mut rings)?;
        }
        for LineString(points) in &mut rings {
            points.dedup();
            points.shrink_to_fit();
        }
        if rings.is_empty() || rings.iter().any(|it| it.0.len() < 4) {
            return Err(TOO_FEW_POINTS.into());
        }
        let polygon = Polygon::new(rings.remove(0), rings.into_boxed_slice().into());
        check_size(polygon.coords_count())?;
        Ok(Self {
            bounds: polygon.bounding_rect().expect("it has points"),
            polygon: Some(polygon.into()),
        })
    }

    /// Refuses a polygon that has no clear inside.
    pub(crate) fn validate(&self) -> Result<(), Flaw> {
        let outcome = self.polygon.as_deref().map_or(Ok(()), edges::validate);
        outcome.map_err(|it| match it {
            edges::TOO_COMPLEX => Flaw::BeyondLimits(format!("the shape has {it}")),
            _ => Flaw::Malformed(format!("invalid geometry: Geometry has {it}")),
        })
    }

    pub(crate) fn points(&self) -> usize {
        self.polygon.as_ref().map_or(1, |it| it.coords_count())
    }

    pub(crate) fn bytes(&self) -> usize {
        let of_polygon = |it: &Polygon| {
            size_of_val(it) + size_of_val(it.interiors()) + self.points() * size_of::<Coord>()
        };
        size_of::<Self>() + self.polygon.as_deref().map_or(0, of_polygon)
    }

    /// A point of its outline.
    fn first_point(&self) -> Coord {
        let polygon = self.polygon.as_ref();
        polygon.map_or(self.bounds.min(), |it| it.exterior()[0])
    }
}

const UNKNOWN_TYPE: &str = "Should start with 'POLYGON' or 'POINT'";
const TOO_FEW_POINTS: &str = "invalid geometry: Geometry has too few points";

fn check_size(points: usize) -> Result<(), Flaw> {
    match points > MAX_POINTS {
        true => Err(Flaw::BeyondLimits(format!(
            "a shape may have {MAX_POINTS} points at most. Simplify it"
        ))),
        false => Ok(()),
    }
}

fn read(text: &[u8]) -> Result<Wkt, Flaw> {
    if text.len() > MAX_TEXT_BYTES {
        return Err(Flaw::BeyondLimits(format!(
            "a shape may have {} MB at most",
            MAX_TEXT_BYTES >> 20
        )));
    }
    let text = text.trim_ascii();
    // The library would follow nested collections to any depth.
    let name = text
        .split(|it| !it.is_ascii_alphabetic())
        .next()
        .unwrap_or_default();
    if !name.eq_ignore_ascii_case(b"POLYGON") && !name.eq_ignore_ascii_case(b"POINT") {
        return Err(UNKNOWN_TYPE.into());
    }
    check_size(text.split(|it| *it == b',').count())?;
    let malformed = |reason| {
        Flaw::Malformed(format!(
            "{reason}. Expected WKT, such as POINT(1 2) or POLYGON((0 0, 0 1, 1 1, 0 0))"
        ))
    };
    let shape = String::from_utf8_lossy(text)
        .parse()
        .map_err(|_| malformed("Syntax error"))?;
    // It ignores all that follows the shape.
    let mut depth = 0;
    let end = text.iter().position(|it| {
        depth += i32::from(*it == b'(') - i32::from(*it == b')');
        *it == b')' && depth == 0
    });
    match end.is_some_and(|it| it + 1 < text.len()) {
        true => Err(malformed("Text follows the shape")),
        false => Ok(shape),
    }
}

fn coordinate(point: &wkt::types::Coord, system: CoordinateSystem) -> Result<Coord, Flaw> {
    let (x, y) = (point.x + 0.0, point.y + 0.0);
    let is_valid = |it: f64| it == 0.0 || MAGNITUDES.contains(&it.abs());
    if point.z.is_some() || point.m.is_some() {
        Err("a point must have two coordinates".into())
    } else if !is_valid(x) || !is_valid(y) {
        let reason = format!("the point {x:e} {y:e} is out of range");
        Err(match x.is_finite() && y.is_finite() {
            true => Flaw::BeyondLimits(reason),
            false => Flaw::Malformed(reason),
        })
    } else if system == CoordinateSystem::Spherical && (x.abs() > 360.0 || y.abs() > 90.0) {
        Err(Flaw::Malformed(format!(
            "{x} {y} is no longitude and latitude. Swap them, or use a FLAT field"
        )))
    } else {
        Ok(Coord { x, y })
    }
}
