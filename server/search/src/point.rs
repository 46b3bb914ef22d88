//! Points on the earth.

use crate::value::parse_number;

/// The radius with which Redis computes distances.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// Redis has no points nearer to the poles.
const MAX_LATITUDE: f64 = 85.051_128_78;

/// The units of a radius, in metres.
pub(crate) const UNITS: &[(&str, f64)] =
    &[("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];

/// A place, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

impl Point {
    /// `None` outside the valid range.
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<Self> {
        (longitude.abs() <= 180.0 && latitude.abs() <= MAX_LATITUDE).then_some(Self {
            longitude,
            latitude,
        })
    }

    /// Parses `longitude,latitude`. A space may stand for the comma.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut numbers = text
            .split(|byte| b", ".contains(byte))
            .filter(|it| !it.is_empty())
            .map(parse_number);
        let point = Self::new(numbers.next()??, numbers.next()??)?;
        numbers.next().is_none().then_some(point)
    }

    /// The haversine distance.
    pub(crate) fn distance_m(self, other: Self) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let shrinking = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(other.latitude - self.latitude)
            + shrinking * haversine(other.longitude - self.longitude);
        2.0 * EARTH_RADIUS_M * sum.sqrt().min(1.0).asin()
    }

    /// The least and the greatest latitude within a radius.
    pub(crate) fn latitudes_within(self, radius_m: f64) -> (f64, f64) {
        let degrees = (radius_m / EARTH_RADIUS_M).to_degrees() + 1e-9;
        (self.latitude - degrees, self.latitude + degrees)
    }
}
