//! Finds the grid cells that can contain the members within a shape.

use smallvec::SmallVec;

use super::geohash::{Cell, LATITUDES, LONGITUDES, Position, STEPS};
use super::shape::{Bounds, Shape};

/// Half of the equator's length on the Web Mercator projection, in metres.
const HALF_EQUATOR: f64 = 20_037_726.37;

/// Latitudes beyond which cells are so narrow that coarser ones are needed, in degrees.
const NARROW: f64 = 66.0;
const NARROWER: f64 = 80.0;

/// The cells of a search.
pub type Cells = SmallVec<Cell, 9>;

/// Column and row offsets of the neighbouring cells, in search order. The order shows in unsorted
/// replies, so it matches Redis.
const NEIGHBOURS: [(i32, i32); 8] =
    [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// The cells that cover a shape around `centre`: the centre's cell and the neighbours that the
/// shape reaches, on a grid whose cells are about as large as the shape.
pub fn cells(shape: Shape, centre: Position) -> Cells {
    let bounds = shape.bounds(centre);
    let (west, east) = bounds.longitudes;
    let (south, north) = bounds.latitudes;
    let mut middle = Cell::of(centre, steps(shape.reach(), centre.latitude));
    let reaches = |middle: Cell| {
        let latitudes = |rows| middle.moved(0, rows).edges().latitudes;
        let longitudes = |columns| middle.moved(columns, 0).edges().longitudes;
        latitudes(1).1 >= north
            && latitudes(-1).0 <= south
            && longitudes(1).1 >= east
            && longitudes(-1).0 <= west
    };
    if middle.step > 1 && !reaches(middle) {
        middle = Cell::of(centre, middle.step - 1);
    }
    let edges = middle.edges();
    let needed = |(columns, rows): (i32, i32)| {
        let beyond = rows > 0 && edges.latitudes.1 > north
            || rows < 0 && edges.latitudes.0 < south
            || columns > 0 && edges.longitudes.1 > east
            || columns < 0 && edges.longitudes.0 < west;
        middle.step < 2 || !beyond
    };
    let mut cells = Cells::from([middle]);
    for (columns, rows) in NEIGHBOURS.into_iter().filter(|offset| needed(*offset)) {
        let cell = middle.moved(columns, rows);
        // On a coarse grid, two neighbours can be the same cell. One that equals the middle cell is
        // kept anyway, as in Redis.
        if cells.len() == 1 || cells.last() != Some(&cell) {
            cells.push(cell);
        }
    }
    cells
}

/// At most four distinct cells that cover these bounds: those of its corners, in the finest grid
/// whose cells are larger than it.
pub fn cells_within(
    Bounds { longitudes: (west, east), latitudes: (south, north) }: Bounds,
) -> Cells {
    let corners = [(west, south), (east, south), (west, north), (east, north)]
        .map(|(longitude, latitude)| Position { longitude, latitude });
    let is_larger = |step: &u32| {
        let edges = Cell::of(corners[0], *step).edges();
        edges.longitudes.1 - edges.longitudes.0 > east - west
            && edges.latitudes.1 - edges.latitudes.0 > north - south
    };
    let step = (1..=STEPS).rev().find(is_larger).unwrap_or(1);
    let mut cells = Cells::new();
    for corner in corners {
        // The eastern and northern ends of the map belong to no cell.
        let inside = Position {
            longitude: corner.longitude.min(LONGITUDES.end() - 1e-9),
            latitude: corner.latitude.min(LATITUDES.end() - 1e-9),
        };
        let cell = Cell::of(inside, step);
        if !cells.contains(&cell) {
            cells.push(cell);
        }
    }
    cells
}

/// Bits per coordinate of a grid whose cells are no smaller than a shape that extends `reach`
/// metres.
fn steps(reach: f64, latitude: f64) -> u32 {
    if reach == 0.0 {
        return STEPS;
    }
    let (mut steps, mut reach) = (1, reach);
    while reach < HALF_EQUATOR {
        reach *= 2.0;
        steps += 1;
    }
    // So that the cells around the middle cover the shape in most cases.
    steps -= 2;
    if latitude.abs() > NARROW {
        steps -= 1;
    }
    if latitude.abs() > NARROWER {
        steps -= 1;
    }
    steps.clamp(1, STEPS as i32) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::shape::Centre;
    use super::*;

    #[test]
    fn grids() {
        for (reach, latitude, expected) in [
            (0.0, 0.0, 26),
            (1e-9, 0.0, 26),
            (100.0, 0.0, 17),
            (100.0, 70.0, 16),
            (100.0, -85.0, 15),
            (1e8, 0.0, 1),
        ] {
            assert_eq!(steps(reach, latitude), expected, "{reach} {latitude}");
        }
    }

    proptest! {
        #[test]
        fn cells_cover_every_position_in_a_circle(
            longitude in -170.0..170.0, latitude in -60.0..60.0, radius in 1.0..200_000.0,
            east in -1.0..1.0, north in -1.0..1.0
        ) {
            let centre = Position { longitude, latitude };
            let degrees = radius / 60_000.0;
            let place =
                Position { longitude: longitude + east * degrees, latitude: latitude + north * degrees };
            let shape = Shape::Circle { radius };
            prop_assume!(shape.distance_within(&Centre::of(centre), place).is_some());
            let score = place.score();
            let within = |cell: &Cell| (cell.scores().0..cell.scores().1).contains(&score);
            prop_assert!(cells(shape, centre).iter().any(within));
        }
    }
}
