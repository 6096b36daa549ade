//! Parsing of the units and numbers in geo commands.

use ferric_values::numbers::parse_f64;
use ferric_values::pattern::is_option;

use super::geohash::{LATITUDES, LONGITUDES, Position};
use super::shape::Shape;
use crate::fault::Fault;

/// Metres in a unit.
///
/// # Errors
/// There is no such unit.
pub fn parse_unit(arg: &[u8]) -> Result<f64, Fault> {
    let units = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)];
    let found = units.into_iter().find(|(name, _)| is_option(arg, name));
    found
        .map(|(_, metres)| metres)
        .ok_or(Fault::error("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

/// Parses a longitude and a latitude in degrees.
///
/// # Errors
/// An argument is not a number, or is outside the range of a geohash.
pub fn parse_position(longitude: &[u8], latitude: &[u8]) -> Result<Position, Fault> {
    let number = |arg: &[u8]| parse_f64(arg).ok_or(Fault::error("ERR value is not a valid float"));
    let place = Position { longitude: number(longitude)?, latitude: number(latitude)? };
    if LONGITUDES.contains(&place.longitude) && LATITUDES.contains(&place.latitude) {
        return Ok(place);
    }
    let Position { longitude, latitude } = place;
    Err(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}").into())
}

/// Parses a circle. Also returns the metres per unit of its radius.
///
/// # Errors
/// The radius is negative or not a number, or the unit is unknown.
pub fn parse_circle(radius: &[u8], unit: &[u8]) -> Result<(Shape, f64), Fault> {
    let radius = parse_f64(radius).ok_or(Fault::error("ERR need numeric radius"))?;
    if radius < 0.0 {
        return Err(Fault::error("ERR radius cannot be negative"));
    }
    let metres = parse_unit(unit)?;
    Ok((Shape::Circle { radius: radius * metres }, metres))
}

/// Parses a box. Also returns the metres per unit of its sides.
///
/// # Errors
/// A side is negative or not a number, or the unit is unknown.
pub fn parse_box(width: &[u8], height: &[u8], unit: &[u8]) -> Result<(Shape, f64), Fault> {
    let width = parse_f64(width).ok_or(Fault::error("ERR need numeric width"))?;
    let height = parse_f64(height).ok_or(Fault::error("ERR need numeric height"))?;
    if height < 0.0 || width < 0.0 {
        return Err(Fault::error("ERR height or width cannot be negative"));
    }
    let metres = parse_unit(unit)?;
    Ok((Shape::Box { width: width * metres, height: height * metres }, metres))
}
