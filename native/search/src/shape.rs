//! The points and polygons of `GEOSHAPE` fields, and how they relate.
//!
//! Relations are computed in the plane. On the sphere, an edge is first replaced by short pieces
//! that follow its great circle, and longitudes continue beyond 180 degrees instead of wrapping.

use ferric_runtime::watchdog;
use ferric_values::numbers::parse_f64;
use geo::line_intersection::LineIntersection;
use geo::sweep::Intersections;
use geo::{
    Area, BoundingRect, Contains, Coord, Geometry, Haversine, InterpolatePoint, Intersects,
    LineString, Point, Polygon, Rect, Relate, Translate,
};

use crate::arguments::keyword;
use crate::error::{Result, invalid};
use crate::limits::MAX_SHAPE_POINTS;

/// The longest piece of an edge on the sphere, in degrees of longitude. It stays within about 15 m
/// of the great circle.
const MAX_PIECE_DEGREES: f64 = 0.25;

/// Larger flat coordinates would overflow in products.
const MAX_FLAT_COORDINATE: f64 = 1e100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coordinates {
    Flat,
    Spherical,
}

impl Coordinates {
    pub fn name(self) -> &'static str {
        if self == Coordinates::Flat { "FLAT" } else { "SPHERICAL" }
    }
}

/// What a document's shape must be with respect to the query's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Within,
    Contains,
    Intersects,
    Disjoint,
}

impl Relation {
    pub fn named(name: &[u8]) -> Option<Relation> {
        match keyword(name).as_str() {
            "WITHIN" => Some(Relation::Within),
            "CONTAINS" => Some(Relation::Contains),
            "INTERSECTS" => Some(Relation::Intersects),
            "DISJOINT" => Some(Relation::Disjoint),
            _ => None,
        }
    }
}

/// Closed rings, of which all but the first are holes. A point is one ring of one coordinate.
pub(crate) type Rings = Vec<Vec<Coord>>;

pub(crate) struct Shape {
    geometry: Geometry,
    bounds: Rect,
}

impl Shape {
    /// Parses a `POINT` or a `POLYGON` in well-known text.
    pub fn parse(text: &[u8], coordinates: Coordinates) -> Result<Shape> {
        let (kind, body) = text.split_at(memchr::memchr(b'(', text).unwrap_or(0));
        let rings = match keyword(kind.trim_ascii()).as_str() {
            "POINT" => vec![vec![parse_point(inside(body)?, coordinates)?]],
            "POLYGON" => parse_rings(inside(body)?, coordinates)?,
            _ => return Err(invalid!("unknown geometry type")),
        };
        let shape = Shape::from_rings(rings).ok_or_else(|| invalid!("invalid geometry"))?;
        if let Geometry::Polygon(polygon) = &shape.geometry {
            watchdog::finite(|| check_polygon(polygon))?;
        }
        Ok(shape)
    }

    /// The inverse of [`Shape::rings`].
    pub fn from_rings(rings: Rings) -> Option<Shape> {
        let mut rings = rings.into_iter().map(LineString::new);
        let outer = rings.next()?;
        let bounds = outer.bounding_rect()?;
        let geometry = match outer.0[..] {
            [point] => Geometry::Point(point.into()),
            _ => Geometry::Polygon(Polygon::new(outer, rings.collect())),
        };
        Some(Shape { geometry, bounds })
    }

    pub fn rings(&self) -> Vec<&[Coord]> {
        match &self.geometry {
            Geometry::Polygon(polygon) => rings_of(polygon).map(|ring| &ring.0[..]).collect(),
            Geometry::Point(point) => vec![std::slice::from_ref(&point.0)],
            _ => Vec::new(),
        }
    }

    pub fn point_count(&self) -> usize {
        self.rings().iter().map(|ring| ring.len()).sum()
    }

    /// The copies of a query's shape that documents are compared with. On the sphere, a document
    /// may be written one turn further east or west.
    pub fn placements(self, coordinates: Coordinates) -> Vec<Shape> {
        let turns: &[f64] = if coordinates == Coordinates::Flat { &[] } else { &[-360.0, 360.0] };
        let turned = |degrees: &f64| Shape {
            geometry: self.geometry.translate(*degrees, 0.0),
            bounds: self.bounds.translate(*degrees, 0.0),
        };
        let mut placements: Vec<Shape> = turns.iter().map(turned).collect();
        placements.push(self);
        placements
    }

    /// Whether the shapes' bounding boxes have a point in common.
    pub fn may_touch(&self, other: &Shape) -> bool {
        self.bounds.intersects(&other.bounds)
    }

    pub fn has(&self, relation: Relation, other: &Shape) -> bool {
        // The general relation builds a graph of both shapes, which a point does not need.
        watchdog::finite(|| match (relation, &self.geometry, &other.geometry) {
            (Relation::Within, Geometry::Point(point), shape)
            | (Relation::Contains, shape, Geometry::Point(point)) => shape.contains(point),
            (Relation::Intersects, Geometry::Point(point), shape)
            | (Relation::Intersects, shape, Geometry::Point(point)) => shape.intersects(point),
            (Relation::Within, own, other) => own.relate(other).is_within(),
            (Relation::Contains, own, other) => own.relate(other).is_contains(),
            (Relation::Intersects, own, other) => own.relate(other).is_intersects(),
            (Relation::Disjoint, ..) => !self.has(Relation::Intersects, other),
        })
    }
}

fn rings_of(polygon: &Polygon) -> impl Iterator<Item = &LineString> {
    std::iter::once(polygon.exterior()).chain(polygon.interiors())
}

/// The text between its outer parentheses.
fn inside(text: &[u8]) -> Result<&[u8]> {
    let inner = text.trim_ascii().strip_prefix(b"(").and_then(|rest| rest.strip_suffix(b")"));
    inner.ok_or_else(|| invalid!("invalid geometry: a parenthesis is missing"))
}

fn parse_point(text: &[u8], coordinates: Coordinates) -> Result<Coord> {
    let mut numbers = text.split(u8::is_ascii_whitespace).filter(|part| !part.is_empty());
    let (max_x, max_y) = match coordinates {
        Coordinates::Flat => (MAX_FLAT_COORDINATE, MAX_FLAT_COORDINATE),
        Coordinates::Spherical => (180.0, 90.0),
    };
    let mut next = |max: f64| numbers.next().and_then(parse_f64).filter(|it| it.abs() <= max);
    match (next(max_x), next(max_y), numbers.next()) {
        (Some(x), Some(y), None) => Ok(Coord { x, y }),
        _ => Err(invalid!("invalid geometry: a point needs two coordinates within their range")),
    }
}

fn parse_rings(text: &[u8], coordinates: Coordinates) -> Result<Rings> {
    let (mut rings, mut room): (Rings, _) = (Vec::new(), MAX_SHAPE_POINTS);
    for text in text.trim_ascii().split_inclusive(|byte| *byte == b')') {
        let text = text.trim_ascii();
        let points = inside(text.strip_prefix(b",").unwrap_or(text))?.split(|byte| *byte == b',');
        let points = points.take(room + 1).map(|point| parse_point(point, coordinates));
        let mut ring = points.collect::<Result<Vec<_>>>()?;
        ring.push(ring[0]);
        ring.dedup();
        if ring.len() < 4 && ring.len() <= room {
            return Err(invalid!("invalid geometry: a ring needs three points"));
        }
        if coordinates == Coordinates::Spherical {
            let near = rings.first().map_or(ring[0].x, |outer| middle_longitude(outer));
            ring = follow_great_circles(&ring, near, room)?;
        }
        room = room.checked_sub(ring.len()).ok_or_else(too_many_points)?;
        rings.push(ring);
    }
    Ok(rings)
}

fn too_many_points() -> crate::Error {
    invalid!("the shape has more than {MAX_SHAPE_POINTS} points")
}

fn middle_longitude(ring: &[Coord]) -> f64 {
    let longitudes = || ring.iter().map(|point| point.x);
    longitudes().fold(f64::MAX, f64::min).midpoint(longitudes().fold(f64::MIN, f64::max))
}

/// Moves a point by whole turns, to within half a turn of a longitude.
fn turned_toward(point: Coord, longitude: f64) -> Coord {
    let turns = ((longitude - point.x) / 360.0).round_ties_even();
    Coord { x: point.x + 360.0 * turns, ..point }
}

fn follow_great_circles(ring: &[Coord], near: f64, max_points: usize) -> Result<Vec<Coord>> {
    let mut start = turned_toward(ring[0], near);
    let mut path = vec![start];
    for end in &ring[1..] {
        let end = turned_toward(*end, start.x);
        // Both directions of an edge must give the same points, or neighbors would overlap.
        let (west, east) = if start.x <= end.x { (start, end) } else { (end, start) };
        let pieces = ((east.x - west.x) / MAX_PIECE_DEGREES).ceil() as usize;
        let between = (1..pieces).map(|piece| {
            let ratio = piece as f64 / pieces as f64;
            let point = Haversine.point_at_ratio_between(Point(west), Point(east), ratio);
            turned_toward(point.0, west.x.midpoint(east.x))
        });
        if start.x <= end.x {
            path.extend(between)
        } else {
            path.extend(between.rev())
        }
        path.push(end);
        start = end;
        if path.len() > max_points {
            return Err(too_many_points());
        }
    }
    if path.first() != path.last() || path.iter().any(|it| !(it.x + it.y).is_finite()) {
        return Err(invalid!("invalid geometry: a polygon must not enclose a pole"));
    }
    path.dedup();
    Ok(path)
}

/// Relations are only defined for polygons whose edges do not cross. The library's own check takes
/// quadratic time.
fn check_polygon(polygon: &Polygon) -> Result<()> {
    let crosses = |(_, _, meeting): (_, _, LineIntersection<f64>)| {
        !matches!(meeting, LineIntersection::SinglePoint { is_proper: false, .. })
    };
    // In a simple ring, each edge only meets its two neighbors.
    let touches_itself = |ring: &LineString| {
        Intersections::from_iter(ring.lines()).nth(ring.lines().len()).is_some()
    };
    if Intersections::from_iter(rings_of(polygon).flat_map(LineString::lines)).any(crosses)
        || rings_of(polygon).any(touches_itself)
    {
        return Err(invalid!("invalid geometry: its edges cross"));
    }
    let outer = Polygon::new(polygon.exterior().clone(), Vec::new());
    let is_outside = |hole: &LineString| !hole.0[..2].iter().all(|it| outer.intersects(it));
    if polygon.unsigned_area() <= 0.0 || polygon.interiors().iter().any(is_outside) {
        return Err(invalid!("invalid geometry: it has no area, or a hole is outside it"));
    }
    Ok(())
}
