//! Dates of the Gregorian calendar in UTC. The conversions are H. Hinnant's "chrono-compatible
//! low-level date algorithms".

/// Days from 0000-03-01 to 1970-01-01, and in 400 years.
const EPOCH_DAY: i64 = 719_468;
const ERA_DAYS: i64 = 146_097;

/// Days since 1970-01-01.
pub fn days_of_date(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    year.div_euclid(400) * ERA_DAYS + of_era * 365 + of_era / 4 - of_era / 100 + of_year - EPOCH_DAY
}

/// The year, month and day of a count of days since 1970-01-01.
pub fn date_of_days(days: i64) -> (i64, i64, i64) {
    let (era, of_era) = ((days + EPOCH_DAY).div_euclid(ERA_DAYS), (days + EPOCH_DAY) % ERA_DAYS);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let from_march = (5 * of_year + 2) / 153;
    let month = (from_march + 2) % 12 + 1;
    (era * 400 + year + i64::from(month <= 2), month, of_year - (153 * from_march + 2) / 5 + 1)
}

/// Unix milliseconds as RFC 3339 writes them, rounded down to the second.
pub fn show(unix_ms: u64) -> String {
    let seconds = (unix_ms / 1000) as i64;
    let (year, month, day) = date_of_days(seconds / 86_400);
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_days_correspond() {
        assert_eq!(show(1_709_210_096_999), "2024-02-29T12:34:56Z");
        assert_eq!(show(0), "1970-01-01T00:00:00Z");
        for days in 0..50_000 {
            let (year, month, day) = date_of_days(days);
            assert_eq!(days_of_date(year, month, day), days);
        }
    }
}
