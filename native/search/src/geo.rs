//! Locations and the distances between them.

use ferric_values::numbers::parse_f64;

/// The radius in meters that Redis's geographic commands use.
const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;

/// Longitude and latitude, in degrees.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    /// `None` if a coordinate is out of range.
    pub fn new(longitude: f64, latitude: f64) -> Option<Point> {
        (longitude.abs() <= 180.0 && latitude.abs() <= 90.0)
            .then_some(Point { longitude, latitude })
    }

    /// Parses a longitude and a latitude, separated by a comma or a space.
    pub fn parse(text: &[u8]) -> Option<Point> {
        let text = text.trim_ascii();
        let (longitude, rest) = text.split_at(text.iter().position(|b| b", ".contains(b))?);
        let rest = rest.trim_ascii();
        let latitude = rest.strip_prefix(b",").unwrap_or(rest).trim_ascii();
        Point::new(parse_f64(longitude)?, parse_f64(latitude)?)
    }

    /// The great-circle distance, by the haversine formula.
    pub fn meters_to(self, other: Point) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let narrowing = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(self.latitude - other.latitude)
            + narrowing * haversine(self.longitude - other.longitude);
        2.0 * EARTH_RADIUS_METERS * sum.sqrt().min(1.0).asin()
    }
}

/// Degrees of latitude that cover a distance, with a margin for rounding.
pub(crate) fn latitude_span(meters: f64) -> f64 {
    (meters / EARTH_RADIUS_METERS).to_degrees() + 1e-9
}

/// Meters in a unit of distance.
pub(crate) fn unit_meters(unit: &[u8]) -> Option<f64> {
    match unit.to_ascii_lowercase().as_slice() {
        b"m" => Some(1.0),
        b"km" => Some(1000.0),
        b"mi" => Some(1609.34),
        b"ft" => Some(0.3048),
        _ => None,
    }
}
