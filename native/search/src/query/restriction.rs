//! The options of a request that narrow its query: `FILTER`, `GEOFILTER` and `INKEYS`.

use super::Clause;
use super::condition::{FieldName, bound, radius, range};
use super::parse::Parser;
use crate::error::{Result, excerpt, invalid};
use crate::geo::unit_meters;

/// The arguments of one option.
pub(crate) enum Restriction<'a> {
    /// The field, the minimum and the maximum.
    Range(&'a [&'a [u8]; 3]),
    /// The field, the longitude, the latitude, the radius and its unit.
    Radius(&'a [&'a [u8]; 5]),
    Keys(&'a [&'a [u8]]),
}

impl Parser<'_> {
    pub fn restriction(&mut self, restriction: &Restriction<'_>) -> Result<Clause> {
        self.count_clause()?;
        let field = |name: &[u8], kind| self.resolve(&FieldName::outside_query(name), kind);
        Ok(match *restriction {
            Restriction::Range(&[name, min, max]) => {
                let (min, max) = (bound(min, false, true)?, bound(max, false, false)?);
                field(name, "NUMERIC")?.map_or(Clause::Nothing, |field| range(field, min, max))
            }
            Restriction::Radius(&[name, longitude, latitude, distance, unit]) => {
                if unit_meters(unit).is_none() {
                    return Err(invalid!("Unknown distance unit {}", excerpt(unit)));
                }
                radius(field(name, "GEO")?, [longitude, latitude, distance, unit])?
            }
            Restriction::Keys(keys) => Clause::Keys(keys.iter().map(|key| key.to_vec()).collect()),
        })
    }
}
