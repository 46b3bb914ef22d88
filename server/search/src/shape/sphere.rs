//! Draws a polygon of the earth on the plane of longitudes and latitudes, where an arc of a great circle is a curve.
//!
//! Meridians and the equator stay exact. Two polygons that share an edge get the same points for it, on every node.

use geo::{Coord, LineString};

use super::Flaw;

/// An edge is cut into straight pieces that stay this near to its arc, in radians. That is 10 cm.
const TOLERANCE: f64 = 1.5e-8;
/// Edges of more than about 100 km would need more pieces, and are less exact.
const MOST_PIECES: f64 = 64.0;
/// The degrees of longitude around the earth.
pub(super) const TURN: f64 = 360.0;

/// Adds the points between the corners of closed rings. Longitudes go on beyond 180 degrees, instead of jumping.
pub(super) fn flatten(rings: &mut [LineString]) -> Result<(), Flaw> {
    let (mut count, mut middle) = (0, None);
    for LineString(ring) in rings.iter_mut().filter(|it| !it.0.is_empty()) {
        let corners = std::mem::take(ring);
        ring.push(near(corners[0], middle.unwrap_or(0.0)));
        for corner in &corners[1..] {
            let from = ring[ring.len() - 1];
            add_edge(from, near(*corner, from.x), ring)?;
            super::check_size(count + ring.len())?;
        }
        let longitudes = ring.iter().map(|it| it.x);
        let (west, east) = (
            longitudes.clone().fold(f64::MAX, f64::min),
            longitudes.fold(f64::MIN, f64::max),
        );
        // The rectangle of a world map has become a line.
        let is_world = west == east && corners.iter().any(|it| it.x != corners[0].x);
        if ring.first() != ring.last() || east - west >= TURN || is_world {
            return Err(Flaw::BeyondLimits("a polygon must not go around a pole or the whole earth. Split it, or use a FLAT field".into()));
        }
        middle.get_or_insert(west.midpoint(east));
        count += ring.len();
    }
    Ok(())
}

/// The same place, at most half a turn from a longitude.
fn near(point: Coord, longitude: f64) -> Coord {
    let x = point.x - TURN * ((point.x - longitude) / TURN).round_ties_even();
    Coord { x, ..point }
}

/// Adds the points of an edge, except for its first.
fn add_edge(from: Coord, to: Coord, ring: &mut Vec<Coord>) -> Result<(), Flaw> {
    let (west, east) = if from.x <= to.x {
        (from, to)
    } else {
        (to, from)
    };
    if east.x - west.x >= TURN / 2.0 || to.y.abs() == 90.0 {
        return Err(Flaw::BeyondLimits(
            "an edge must not touch a pole, or span 180 degrees of longitude".into(),
        ));
    }
    let (width, height) = (
        (east.x - west.x).to_radians(),
        (east.y - west.y).abs().to_radians(),
    );
    let [tan_west, tan_east] = [west, east].map(|it| libm::tan(it.y.to_radians()));
    // An upper estimate of the distance between the arc and its chord. It falls with the square of the pieces.
    let steepest = tan_west.abs().max(tan_east.abs());
    let bulge = width * (width * steepest.min(0.5) + 2.0 * height * steepest) / 8.0;
    let pieces = (bulge / TOLERANCE).sqrt().ceil().min(MOST_PIECES);
    let between = (1..pieces as u32).map(|nth| {
        let share = f64::from(nth) / pieces;
        let tan = tan_west * libm::sin(width * (1.0 - share)) + tan_east * libm::sin(width * share);
        Coord {
            x: west.x + (east.x - west.x) * share,
            y: libm::atan(tan / libm::sin(width)).to_degrees(),
        }
    });
    match from == west {
        true => ring.extend(between),
        false => ring.extend(between.rev()),
    }
    ring.push(to);
    Ok(())
}
