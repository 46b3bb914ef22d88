//! Polygons. As in Valkey, an edge is a straight line in longitude and latitude, so none crosses the 180th meridian.

use super::cell::Point;
use super::shape::{Bounds, degrees, radians};

/// The most vertices; a polygon with more is refused. Each place within the bounds is tested against each edge.
pub(super) const MAX_VERTICES: usize = 4096;

/// Testing this many edges is as much work as checking one place.
const EDGES_PER_PLACE: usize = 256;

/// At least three vertices. The last one is joined to the first.
#[derive(Debug, PartialEq)]
pub(super) struct Polygon {
    vertices: Vec<Point>,
    pub(super) bounds: Bounds,
}

impl Polygon {
    pub(super) fn new(vertices: Vec<Point>) -> Self {
        let longitudes = || vertices.iter().map(|vertex| vertex.longitude);
        let latitudes = || vertices.iter().map(|vertex| vertex.latitude);
        let bounds = Bounds {
            west: longitudes().fold(f64::MAX, f64::min),
            south: latitudes().fold(f64::MAX, f64::min),
            east: longitudes().fold(f64::MIN, f64::max),
            north: latitudes().fold(f64::MIN, f64::max),
        };
        Self { vertices, bounds }
    }

    /// The point of the globe above the mean of the vertices in space. Distances count from it.
    pub(super) fn centre(&self) -> Point {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for vertex in &self.vertices {
            let (longitude, latitude) = (radians(vertex.longitude), radians(vertex.latitude));
            x += libm::cos(latitude) * libm::cos(longitude);
            y += libm::cos(latitude) * libm::sin(longitude);
            z += libm::sin(latitude);
        }
        Point {
            longitude: degrees(libm::atan2(y, x)),
            latitude: degrees(libm::atan2(z, (x * x + y * y).sqrt())),
        }
    }

    /// Whether a ray from the point to the east crosses an odd number of edges.
    pub(super) fn contains(&self, point: Point) -> bool {
        let crosses = |(from, to): &(&Point, &Point)| {
            let (width, height) = (to.longitude - from.longitude, to.latitude - from.latitude);
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && point.longitude
                    < from.longitude + width * (point.latitude - from.latitude) / height
        };
        let edges = self.vertices.iter().cycle().skip(1).zip(&self.vertices);
        self.bounds.contains(point) && edges.filter(crosses).count() % 2 == 1
    }

    /// The work of testing one place, relative to testing it against a circle.
    pub(super) fn weight(&self) -> usize {
        1 + self.vertices.len() / EDGES_PER_PLACE
    }
}
