//! The functions that expressions can call.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use chrono::{Datelike, NaiveDateTime};

use super::{boolean, number};
use super::{dates, strings};
use crate::arguments::keyword;
use crate::error::{Result, invalid, unsupported};
use crate::geo::Point;
use crate::limits::MAX_EXPRESSION_TERMS;
use crate::row::Cell;
use crate::words::fold;

/// The values of a call's arguments.
pub(super) type Values<'a> = &'a [Cow<'a, Cell>];

#[derive(Clone, Copy)]
#[expect(clippy::enum_variant_names, reason = "each is a function of one type")]
pub(crate) enum Function {
    OfNumber(fn(f64) -> f64),
    /// Of a Unix time in seconds.
    OfTime(fn(NaiveDateTime) -> i64),
    /// Is undefined if one of its values is absent.
    OfPresent(fn(Values<'_>) -> Result<Cell>),
    OfAny(fn(Values<'_>) -> Result<Cell>),
}

impl Function {
    /// A function and the number of its arguments.
    pub fn named(name: &[u8]) -> Result<(Function, RangeInclusive<usize>)> {
        use Function::{OfAny, OfNumber, OfPresent, OfTime};
        Ok(match keyword(name).as_str() {
            "EXISTS" => (OfAny(|values| Ok(boolean(!values[0].is_missing()))), 1..=1),
            "ABS" => (OfNumber(f64::abs), 1..=1),
            "CEIL" => (OfNumber(f64::ceil), 1..=1),
            "EXP" => (OfNumber(f64::exp), 1..=1),
            "FLOOR" => (OfNumber(f64::floor), 1..=1),
            "LOG" => (OfNumber(f64::ln), 1..=1),
            "LOG2" => (OfNumber(f64::log2), 1..=1),
            "SQRT" => (OfNumber(f64::sqrt), 1..=1),
            "TO_NUMBER" => (OfNumber(|number| number), 1..=1),
            "TO_STR" => (OfPresent(strings::to_str), 1..=1),
            "LOWER" => (OfPresent(|values| Ok(strings::change_case(&values[0], fold))), 1..=1),
            "UPPER" => (OfPresent(|it| Ok(strings::change_case(&it[0], strings::upper))), 1..=1),
            "STRLEN" => (OfPresent(strings::length), 1..=1),
            "STARTSWITH" => (OfPresent(strings::starts_with), 2..=2),
            "CONTAINS" => (OfPresent(strings::contains), 2..=2),
            "SUBSTR" => (OfPresent(strings::substring), 3..=3),
            "SPLIT" => (OfPresent(strings::split), 1..=3),
            "FORMAT" => (OfAny(strings::format), 1..=MAX_EXPRESSION_TERMS),
            "TIMEFMT" => (OfPresent(dates::format), 1..=2),
            "PARSETIME" => (OfPresent(dates::parse), 2..=2),
            "MINUTE" => (OfTime(|time| dates::round_down(time, 60)), 1..=1),
            "HOUR" => (OfTime(|time| dates::round_down(time, 3600)), 1..=1),
            "DAY" => (OfTime(|time| dates::round_down(time, dates::DAY_SECONDS)), 1..=1),
            "MONTH" => (OfTime(dates::start_of_month), 1..=1),
            "YEAR" => (OfTime(|time| time.year().into()), 1..=1),
            "MONTHOFYEAR" => (OfTime(|time| time.month0().into()), 1..=1),
            "DAYOFYEAR" => (OfTime(|time| time.ordinal0().into()), 1..=1),
            "DAYOFMONTH" => (OfTime(|time| time.day().into()), 1..=1),
            "DAYOFWEEK" => (OfTime(|time| time.weekday().num_days_from_sunday().into()), 1..=1),
            "GEODISTANCE" => (OfPresent(geo_distance), 2..=4),
            _ => return Err(unsupported("Function", name)),
        })
    }

    /// There must be as many values as [`Function::named`] says.
    pub fn call(self, values: Values<'_>) -> Result<Cell> {
        Ok(match self {
            Function::OfAny(function) => function(values)?,
            _ if values.iter().any(|value| value.is_absent()) => Cell::Undefined,
            Function::OfPresent(function) => function(values)?,
            Function::OfNumber(function) => Cell::Computed(function(number(&values[0])?)),
            // As in Redis, there is no result for a time before 1970.
            Function::OfTime(function) => (values[0].number())
                .filter(|seconds| *seconds >= 0.0)
                .and_then(dates::time_of)
                .map_or(Cell::Undefined, |time| Cell::Computed(function(time) as f64)),
        })
    }
}

/// Meters between two locations, each given as one text or as two numbers.
fn geo_distance(mut values: Values<'_>) -> Result<Cell> {
    let mut take_point = || {
        let first = values.split_off_first()?;
        match first.number() {
            Some(longitude) => Point::new(longitude, values.split_off_first()?.number()?),
            None => Point::parse(&first.text()?),
        }
    };
    match (take_point(), take_point()) {
        (Some(a), Some(b)) if values.is_empty() => {
            Ok(Cell::Computed((a.meters_to(b) * 100.0).round() / 100.0))
        }
        _ => Err(invalid!("Bad arguments for geodistance: expected two locations")),
    }
}
