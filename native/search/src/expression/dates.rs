//! The functions of Unix times in seconds. All dates are in UTC.

use std::fmt::Write;

use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike, NaiveDateTime};

use super::function::Values;
use super::strings::text;
use crate::error::{Error, Result, excerpt, invalid};
use crate::row::Cell;

pub(super) const DAY_SECONDS: i64 = 86_400;

const DEFAULT_FORMAT: &[u8] = b"%FT%TZ";

/// The year of a parsed time that names none, as in C's `strptime`.
const DEFAULT_YEAR: i64 = 1900;

pub(super) fn time_of(seconds: f64) -> Option<NaiveDateTime> {
    let time = DateTime::from_timestamp(seconds as i64, 0).filter(|_| seconds.is_finite());
    time.map(|time| time.naive_utc())
}

pub(super) fn round_down(time: NaiveDateTime, unit_seconds: i64) -> i64 {
    time.and_utc().timestamp().div_euclid(unit_seconds) * unit_seconds
}

pub(super) fn start_of_month(time: NaiveDateTime) -> i64 {
    round_down(time, DAY_SECONDS) - i64::from(time.day0()) * DAY_SECONDS
}

fn items(format: &[u8]) -> Result<Vec<Item<'_>>> {
    let items = str::from_utf8(format).ok().and_then(|it| StrftimeItems::new(it).parse().ok());
    items.ok_or_else(|| bad_format(format))
}

fn bad_format(format: &[u8]) -> Error {
    invalid!("Invalid time format `{}`", excerpt(format))
}

/// `timefmt`
pub(super) fn format(values: Values<'_>) -> Result<Cell> {
    let format = values.get(1).map_or(Ok(DEFAULT_FORMAT.into()), |cell| text(cell))?;
    let Some(time) = values[0].number().and_then(time_of) else { return Ok(Cell::Undefined) };
    let items = items(&format)?;
    // Redis prints the name that C gives to UTC.
    let items = items.iter().map(|item| match item {
        Item::Fixed(Fixed::TimezoneName) => &Item::Literal("GMT"),
        item => item,
    });
    let mut out = String::new();
    write!(out, "{}", time.and_utc().format_with_items(items)).map_err(|_| bad_format(&format))?;
    Ok(Cell::Text(out.into_bytes().into()))
}

/// `parsetime`. Text after the time is ignored.
pub(super) fn parse(values: Values<'_>) -> Result<Cell> {
    let (input, format) = (text(&values[0])?, text(&values[1])?);
    let (items, mut parsed) = (items(&format)?, Parsed::new());
    let input = str::from_utf8(&input).ok();
    let rest = input.and_then(|it| parse_and_remainder(&mut parsed, it, items.iter()).ok());
    let seconds = rest.and_then(|_| seconds_of(parsed));
    Ok(seconds.map_or(Cell::Undefined, |seconds| Cell::Computed(seconds as f64)))
}

/// Gives the parts that the text has not named their first values.
fn seconds_of(mut parsed: Parsed) -> Option<i64> {
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    if parsed.to_naive_date().is_err() {
        if parsed.year().is_none() && parsed.year_mod_100().is_none() {
            parsed.set_year(DEFAULT_YEAR).ok()?;
        }
        if parsed.ordinal().is_none() {
            parsed.set_month(parsed.month().map_or(1, i64::from)).ok()?;
            parsed.set_day(parsed.day().map_or(1, i64::from)).ok()?;
        }
    }
    let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
    let in_day = hour * 3600 + parsed.minute().unwrap_or(0) * 60 + parsed.second().unwrap_or(0);
    let midnight = parsed.to_naive_date().ok()?.and_hms_opt(0, 0, 0)?.and_utc().timestamp();
    Some(midnight + i64::from(in_day) - i64::from(parsed.offset().unwrap_or(0)))
}
