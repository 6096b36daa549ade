//! Polygons for GEOSEARCH BYPOLYGON. As in Valkey, an edge is straight on a map of longitudes and
//! latitudes, so none crosses the antimeridian.

use ferric_values::numbers::parse_i64;

use super::areas::{Cells, cells_within};
use super::geohash::Position;
use super::shape::{Bounds, Centre};
use super::units::parse_position;
use crate::context::Args;
use crate::fault::Fault;

/// A closed polygon of at least three vertices.
#[derive(Debug)]
pub struct Polygon {
    vertices: Vec<Position>,
}

impl Polygon {
    /// Parses the vertex count and coordinates, and also returns the remaining arguments.
    ///
    /// # Errors
    /// There are too few vertices, or one is not a valid position.
    pub fn parse<'a>(count: &[u8], args: Args<'a>) -> Result<(Polygon, Args<'a>), Fault> {
        let count = parse_i64(count).ok_or(Fault::error("ERR invalid number of vertices"))?;
        let (coordinates, rest) = usize::try_from(count)
            .ok()
            .filter(|count| *count >= 3)
            .and_then(|count| args.split_at_checked(count.checked_mul(2)?))
            .ok_or(Fault::error("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"))?;
        let vertices =
            coordinates.as_chunks::<2>().0.iter().map(|pair| parse_position(pair[0], pair[1]));
        Ok((Polygon { vertices: vertices.collect::<Result<_, _>>()? }, rest))
    }

    /// The number of vertices, which is the cost of one call of [`Polygon::contains`].
    pub fn vertex_count(&self) -> usize {
        self.vertices.len()
    }

    /// Where distances are measured from: the direction of the sum of the vertices in space.
    pub fn centre(&self) -> Position {
        let [mut x, mut y, mut z] = [0.0; 3];
        for vertex in &self.vertices {
            let (longitude, latitude) =
                (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        let latitude = z.atan2(x.hypot(y)).to_degrees();
        Position { longitude: y.atan2(x).to_degrees(), latitude }
    }

    /// Distinct grid cells that cover the polygon.
    pub fn cells(&self) -> Cells {
        let span = |coordinate: fn(&Position) -> f64| {
            let all = self.vertices.iter().map(coordinate);
            all.fold((f64::MAX, f64::MIN), |(min, max), it| (min.min(it), max.max(it)))
        };
        let (longitudes, latitudes) = (span(|it| it.longitude), span(|it| it.latitude));
        cells_within(Bounds { longitudes, latitudes })
    }

    /// The distance of a position from the centre, if it is inside the polygon.
    pub fn distance_within(&self, centre: &Centre, place: Position) -> Option<f64> {
        self.contains(place).then(|| centre.distance(place))
    }

    /// The even-odd rule: an eastward ray from a point inside crosses an odd number of edges.
    fn contains(&self, place: Position) -> bool {
        let edges = self.vertices.iter().zip(self.vertices.iter().cycle().skip(1));
        let crossed = edges.filter(|(a, b)| {
            let along = (place.latitude - a.latitude) / (b.latitude - a.latitude);
            (a.latitude > place.latitude) != (b.latitude > place.latitude)
                && place.longitude < a.longitude + along * (b.longitude - a.longitude)
        });
        crossed.count() % 2 == 1
    }
}
